//! Stages as files in the folder `stages` of a home: those that a helper has fetched, and on
//! Windows, whose C library reads only real files, all others.

use messages::wire::stage::Span;
use messages::{ModelId, NodeId};
use models::gguf::{Layout, Table, View};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufReader, Write};
use std::path::{Path, PathBuf};

/// A stage: its bytes, and the files that they are of.
#[derive(Clone, Debug)]
pub(crate) struct Source {
    pub(crate) view: View,
    pub(crate) files: Vec<PathBuf>,
}

impl Source {
    pub(super) fn of_file(path: PathBuf, length: u64) -> Self {
        Self {
            view: View::whole(length),
            files: vec![path],
        }
    }

    /// Checks a helper's stage, and finds its embeddings.
    pub(super) fn check(&self) -> Result<(Layout, Table), String> {
        let reader = self
            .view
            .open(&self.files)
            .map_err(|error| error.to_string())?;
        let layout = Layout::read(&mut [reader])?;
        let table = layout
            .table(self.view.len())
            .ok_or("the stage has no embeddings")?;
        Ok((layout, table))
    }

    /// The same as llama.cpp can read it on this system.
    pub(super) fn readable(self, home: &Path, name: &str) -> Result<Self, String> {
        if cfg!(unix) || self.view == View::whole(self.view.len()) {
            return Ok(self);
        }
        self.written(home, name)
    }

    /// The same as a file of this name, which is written once.
    fn written(&self, home: &Path, name: &str) -> Result<Self, String> {
        let (path, length) = (path(home, name), self.view.len());
        if !has(&path, length) {
            let unfinished = prepare(&path, length)?;
            let written = self.view.open(&self.files).and_then(|reader| {
                let mut file = File::create(&unfinished)?;
                io::copy(&mut BufReader::with_capacity(1 << 20, reader), &mut file)?;
                finish(&file, &path)
            });
            written.map_err(|error| format!("{}: {error}", path.display()))?;
        }
        Ok(Self::of_file(path, length))
    }
}

/// A stage that is being fetched.
pub(super) struct Incoming {
    path: PathBuf,
    file: File,
    written: u64,
    length: u64,
    _awake: Box<dyn Send + Sync>,
}

impl Incoming {
    /// Keeps what an earlier connection has fetched.
    pub(super) fn open(path: PathBuf, length: u64) -> Result<Self, String> {
        let unfinished = prepare(&path, length)?;
        let opened = File::options().append(true).create(true).open(&unfinished);
        let file = opened.map_err(unwritten)?;
        // After a crash of the system, the last bytes may be anything.
        let there = file.metadata().map_err(unwritten)?.len().min(length);
        let written = (there / SYNC_BYTES).saturating_sub(1) * SYNC_BYTES;
        let cut = File::options().write(true).open(&unfinished);
        cut.and_then(|it| it.set_len(written)).map_err(unwritten)?;
        Ok(Self {
            path,
            file,
            written,
            length,
            _awake: Box::new(platform::sleep::stay_awake()),
        })
    }

    pub(super) const fn written(&self) -> u64 {
        self.written
    }

    /// Returns itself until the file is complete.
    pub(super) fn append(mut self, piece: &[u8]) -> Result<Option<Self>, String> {
        self.file.write_all(piece).map_err(unwritten)?;
        let before = self.written;
        self.written += piece.len() as u64;
        if self.written >= self.length {
            finish(&self.file, &self.path).map_err(unwritten)?;
            return Ok(None);
        }
        if self.written / SYNC_BYTES > before / SYNC_BYTES {
            self.file.sync_data().map_err(unwritten)?;
        }
        Ok(Some(self))
    }
}

fn unwritten(error: io::Error) -> String {
    format!("it cannot write its part: {error}")
}

/// The beginning of the names of stages that were fetched from a node. What one node has sent is
/// never used for another.
pub(super) fn fetched_from(owner: NodeId, model: ModelId) -> String {
    format!("{owner}-{}-", &model.to_string()[..32])
}

/// How the name of a stage ends. That of a first stage is the same in all releases.
pub(super) fn ending(Span { first, layers }: Span) -> String {
    match first {
        0 => layers.to_string(),
        _ => format!("{layers}-from-{first}"),
    }
}

/// The layers of the newest stage whose name begins so, if there is one or a part of one.
pub(super) fn span_of(home: &Path, beginning: &str) -> Option<Span> {
    let span = |path: &PathBuf| {
        let ending = path.file_stem()?.to_str()?.strip_prefix(beginning)?;
        let (layers, first) = ending.split_once("-from-").unwrap_or((ending, "0"));
        Some(Span {
            first: first.parse().ok()?,
            layers: layers.parse().ok()?,
        })
    };
    newest_first(&home.join(FOLDER)).iter().find_map(span)
}

pub(super) fn path(home: &Path, name: &str) -> PathBuf {
    home.join(FOLDER).join(format!("{name}.stage"))
}

pub(super) fn has(path: &Path, length: u64) -> bool {
    fs::metadata(path).is_ok_and(|facts| facts.len() == length)
}

/// Makes room for a file. Returns the path at which it is written, where a part of it may be.
fn prepare(path: &Path, length: u64) -> Result<PathBuf, String> {
    let (folder, unfinished) = (
        path.parent().unwrap_or(path),
        path.with_extension(UNFINISHED),
    );
    fs::create_dir_all(folder).map_err(|error| format!("{}: {error}", folder.display()))?;
    let others = newest_first(folder)
        .into_iter()
        .filter(|it| *it != unfinished);
    for old in others.skip(FILES_MAX - 1) {
        // Windows keeps one that is in use.
        let _ = fs::remove_file(old);
    }
    let there = fs::metadata(&unfinished).map_or(0, |facts| facts.len());
    let needed = length.saturating_sub(there).saturating_add(DISK_SPARE);
    match platform::files::free_space(folder) {
        Ok(free) if free < needed => {
            let [free, needed] = [free, needed].map(split::size);
            Err(format!(
                "its disk has {free} free, but its part needs {needed}"
            ))
        }
        Ok(_) | Err(_) => Ok(unfinished),
    }
}

/// Gives a file that is complete its name.
fn finish(file: &File, path: &Path) -> io::Result<()> {
    file.sync_all()?;
    fs::rename(path.with_extension(UNFINISHED), path)
}

/// Deletes the files of stages. They are fetched or written again when they are needed.
pub fn remove_stages(home: &Path) {
    // There may be none, and Windows keeps one that is in use.
    let _ = fs::remove_dir_all(home.join(FOLDER));
}

/// The nodes from which stages were fetched.
pub(super) fn owners(home: &Path) -> BTreeSet<NodeId> {
    let paths = newest_first(&home.join(FOLDER));
    paths.iter().filter_map(|path| owner_of(path)).collect()
}

/// Deletes the stages that were fetched from these nodes.
pub(super) fn remove_of(home: &Path, owners: &BTreeSet<NodeId>) {
    let paths = newest_first(&home.join(FOLDER)).into_iter();
    for path in paths.filter(|path| owner_of(path).is_some_and(|it| owners.contains(&it))) {
        // Windows keeps one that is in use: the caller tries again.
        let _ = fs::remove_file(path);
    }
}

fn owner_of(path: &Path) -> Option<NodeId> {
    let (owner, _) = path.file_name()?.to_str()?.split_once('-')?;
    owner.parse().ok()
}

fn newest_first(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
    paths.sort_by_cached_key(|path| fs::metadata(path).and_then(|it| it.modified()).ok());
    paths.reverse();
    paths
}

const FOLDER: &str = platform::home::STAGES;
const UNFINISHED: &str = "unfinished";
/// Two stages, and on Windows the sample that measures the computer. Each may have many gigabytes.
const FILES_MAX: usize = 3;
/// Bytes after which a fetch is made durable. One that continues repeats at most twice as many.
const SYNC_BYTES: u64 = 64 << 20;
/// What a disk keeps free for the node's database and for other programs.
const DISK_SPARE: u64 = 256 << 20;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::forge::Forge;
    use crate::forge::Home;

    #[test]
    fn a_stage_of_a_model_in_several_files_is_written_once_and_old_ones_make_room() {
        let home = Home::new("stage-files");
        let layout_of = |name: &str, parts: Vec<Forge>| {
            let paths = (0..parts.len()).map(|at| home.0.join(format!("{name}{at}")));
            let paths: Vec<PathBuf> = paths.collect();
            (paths.iter().zip(parts)).for_each(|(path, it)| fs::write(path, it.bytes()).unwrap());
            let mut opened: Vec<File> = paths.iter().map(|it| File::open(it).unwrap()).collect();
            let view = Layout::read(&mut opened)
                .unwrap()
                .stage(Span::between(0, 1))
                .unwrap();
            Source { view, files: paths }
        };
        let one = layout_of("one", vec![Forge::tiny(1)]);
        let three = layout_of("three", Forge::tiny(1).split(3));
        let bytes = |source: &Source, name: &str| {
            let written = source.written(&home.0, name).unwrap();
            assert_eq!(written.check().unwrap().1, source.check().unwrap().1);
            fs::read(&written.files[0]).unwrap()
        };
        assert_eq!(bytes(&one, "a-1"), bytes(&three, "b-1"));
        assert_eq!(
            [span_of(&home.0, "a-"), span_of(&home.0, "c-")],
            [Some(Span::between(0, 1)), None]
        );
        let middle = Span::between(4, 12);
        bytes(&one, &format!("c-{}", ending(middle)));
        assert_eq!(span_of(&home.0, "c-"), Some(middle));
        bytes(&one, "d-1");
        assert_eq!(newest_first(&home.0.join(FOLDER)).len(), FILES_MAX);
        fs::remove_file(&one.files[0]).unwrap();
        assert!(one.written(&home.0, "d-1").is_ok());
        let why = prepare(&path(&home.0, "huge"), u64::MAX).unwrap_err();
        assert!(why.starts_with("its disk has "), "{why}");
        remove_stages(&home.0);
        assert_eq!(span_of(&home.0, "d-"), None);
    }
}
