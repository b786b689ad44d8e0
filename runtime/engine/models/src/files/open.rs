//! Tells whether the files that a process has mapped into memory were written to. It keeps the
//! weights of a file that is deleted, moved or replaced, so this follows handles and not paths.

use super::Stamp;
use messages::Digest;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

/// Other weights differ nearly everywhere.
const SAMPLES: u64 = 16;
const SAMPLE_BYTES: u64 = 4_096;

/// A model's files, as they were when they were opened.
#[derive(Debug)]
pub struct OpenFiles(Vec<OpenFile>);

/// This file was written to while it was open.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{} has changed", .0.display())]
pub struct Overwritten(PathBuf);

#[derive(Debug)]
struct OpenFile {
    path: PathBuf,
    file: File,
    stamp: Stamp,
    samples: Digest,
}

impl OpenFiles {
    /// Leaves out the files that cannot be read, because no process can load those.
    pub(super) fn new<'a>(paths: impl Iterator<Item = &'a PathBuf>) -> Self {
        Self(paths.flat_map(|it| OpenFile::new(it)).collect())
    }

    /// Names the first file that was written to.
    pub fn not_overwritten(&self) -> Result<(), Overwritten> {
        let is_overwritten = |it: &&OpenFile| it.is_overwritten().unwrap_or(false);
        let changed = |it: &OpenFile| Err(Overwritten(it.path.clone()));
        self.0.iter().find(is_overwritten).map_or(Ok(()), changed)
    }
}

impl OpenFile {
    fn new(path: &Path) -> io::Result<Self> {
        let file = File::open(path)?;
        let stamp = Stamp::from(file.metadata()?);
        Ok(Self {
            path: path.to_owned(),
            samples: samples(&file, stamp.length)?,
            file,
            stamp,
        })
    }

    fn is_overwritten(&self) -> io::Result<bool> {
        let (old, new) = (self.stamp, Stamp::from(self.file.metadata()?));
        if (old.length, old.modified) != (new.length, new.modified) {
            return Ok(true);
        }
        // A new name or mode looks like a write whose time was set back. The library hashes the
        // whole file in both cases, but that takes too long for a running answer.
        Ok(old != new && samples(&self.file, new.length)? != self.samples)
    }
}

fn samples(mut file: &File, length: u64) -> io::Result<Digest> {
    let mut bytes = Vec::new();
    for at in 0..=SAMPLES {
        let start = length.saturating_sub(SAMPLE_BYTES) * at / SAMPLES;
        file.seek(SeekFrom::Start(start))?;
        file.take(SAMPLE_BYTES).read_to_end(&mut bytes)?;
    }
    Ok(Digest::of("mesh-node file samples", &[&bytes]))
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;
    use crate::gguf::forge::Home;
    use std::fs;

    #[test]
    fn only_a_write_counts_also_under_another_name_and_with_the_old_time() {
        let home = Home::new("open-files");
        let (path, moved) = (home.0.join("model"), home.0.join("moved"));
        fs::write(&path, "one").unwrap();
        let (open, old) = (
            OpenFiles::new([&path].into_iter()),
            path.metadata().unwrap(),
        );
        std::thread::sleep(std::time::Duration::from_millis(20));
        fs::set_permissions(&path, old.permissions()).unwrap();
        assert_eq!(open.not_overwritten(), Ok(()));
        fs::rename(&path, &moved).unwrap();
        fs::write(&path, "another file").unwrap();
        assert_eq!(open.not_overwritten(), Ok(()));
        fs::write(&moved, "two").unwrap();
        let file = File::options().write(true).open(&moved).unwrap();
        file.set_modified(old.modified().unwrap()).unwrap();
        let why = open.not_overwritten().unwrap_err().to_string();
        assert!(why.ends_with("model has changed"), "{why}");
    }
}
