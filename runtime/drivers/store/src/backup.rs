//! A backup: all of a home but its models and caches, in one tar file.
//!
//! ```text
//! mesh-node-backup   "1\n": the format's version
//! state              the export of the database
//! home/…             each file of the entries of `Kind::Data`, and the files with API keys
//! checksum           a digest of all names and contents before it, in hexadecimal
//! ```

mod restore;
#[cfg(test)]
mod tests;

pub use restore::{Restored, import_state, restore};

use crate::home::private_folder;
use crate::{Database, ExportError, HomeError, KEY_FILE, STATE_BYTES_MAX, read_key, replace};
use messages::{Digest, NodeId};
use platform::home::{ENTRIES, EXPORTS, Kind, kind_of};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};

const VERSION_ENTRY: &str = "mesh-node-backup";
const VERSION: &[u8] = b"1\n";
const STATE_ENTRY: &str = "state";
const CHECKSUM_ENTRY: &str = "checksum";
const HOME_FOLDER: &str = "home/";
/// One file is in memory at a time, and the database is the largest.
const FILE_BYTES_MAX: u64 = STATE_BYTES_MAX as u64;
/// A picture of a chat lies three folders deep. Links may lead in a circle.
const DEPTH_MAX: usize = 16;

/// Why a backup is not made or not restored.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The home cannot be used.
    #[error(transparent)]
    Home(#[from] HomeError),
    /// Its key or its state cannot be used.
    #[error(transparent)]
    Export(#[from] ExportError),
    /// A file of the home cannot be read.
    #[error("{}: {source}", path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
    /// The backup cannot be written or read.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The file is something else.
    #[error("this file is not a backup of mesh-node. Check that it is the right file.")]
    Foreign,
    /// The file was cut short or changed.
    #[error("this backup is damaged. Use another copy.")]
    Damaged,
    /// A newer program wrote the file.
    #[error("this backup was made by a newer mesh-node. Restore it with that version.")]
    Newer,
    /// The home belongs to another node.
    #[error(
        "this folder belongs to computer {here}, but the backup is from computer {node}. Choose \
         another folder with `--home`, or add `--replace`, which moves the files of {here} into \
         the folder `replaced`."
    )]
    OtherNode {
        /// The node of the home.
        here: NodeId,
        /// The node of the backup.
        node: NodeId,
    },
}

/// What a backup has, and what it lacks.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Written {
    /// The number of the home's files in it.
    pub files: usize,
    /// The entries of the home that no node has written.
    pub left_out: Vec<String>,
}

/// The digest of the entries so far.
#[derive(Default)]
struct Checksum(Digest);

impl Checksum {
    fn add(&mut self, name: &str, content: &[u8]) {
        self.0 = Digest::of(
            "mesh-node backup v1",
            &[&self.0.0, name.as_bytes(), content],
        );
    }
}

struct Writer<W: Write> {
    archive: tar::Builder<W>,
    checksum: Checksum,
    files: usize,
}

impl<W: Write> Writer<W> {
    fn add(&mut self, name: &str, content: &[u8]) -> io::Result<()> {
        self.checksum.add(name, content);
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o600);
        self.archive.append_data(&mut header, name, content)
    }

    /// Adds a file or a folder of the home. A running node may delete either meanwhile.
    fn add_entry(&mut self, home: &Path, name: &str, depth: usize) -> Result<(), BackupError> {
        let path = home.join(name);
        let unreadable = |source| BackupError::Unreadable {
            path: path.clone(),
            source,
        };
        match read_entry(&path, depth) {
            Ok(Entry::File(content)) => {
                self.files += 1;
                Ok(self.add(&format!("{HOME_FOLDER}{name}"), &content)?)
            }
            Ok(Entry::Folder(names)) => (names.iter())
                .try_for_each(|inner| self.add_entry(home, &format!("{name}/{inner}"), depth + 1)),
            // A link may lead to a disk that is not mounted.
            Err(error) if error.kind() == ErrorKind::NotFound && !path.is_symlink() => Ok(()),
            Err(error) => Err(unreadable(error)),
        }
    }
}

enum Entry {
    File(Vec<u8>),
    Folder(Vec<String>),
}

fn read_entry(path: &Path, depth: usize) -> io::Result<Entry> {
    let facts = fs::metadata(path)?;
    if facts.is_dir() && depth < DEPTH_MAX {
        let mut names = Vec::new();
        for entry in fs::read_dir(path)? {
            let name = entry?
                .file_name()
                .into_string()
                .ok()
                .filter(|it| is_plain(it));
            names.push(name.ok_or_else(|| {
                io::Error::other("it contains a file name that does not work on all systems")
            })?);
        }
        names.sort();
        return Ok(Entry::Folder(names));
    }
    if !facts.is_file() || facts.len() > FILE_BYTES_MAX {
        let most = FILE_BYTES_MAX >> 20;
        return Err(io::Error::other(format!(
            "it is not a file, or is larger than {most} MiB"
        )));
    }
    let mut content = Vec::new();
    File::open(path)?
        .take(FILE_BYTES_MAX)
        .read_to_end(&mut content)?;
    Ok(Entry::File(content))
}

/// Whether a name stays in its folder on every system.
fn is_plain(name: &str) -> bool {
    !["", ".", ".."].contains(&name) && !name.contains(['/', '\\', ':'])
}

/// Whether a backup may have a file at this path below the home.
fn is_carried(path: &str) -> bool {
    let first = path
        .split('/')
        .next()
        .unwrap_or_default()
        .to_ascii_lowercase();
    path.split('/').all(is_plain) && kind_of(&first).is_none_or(|kind| kind == Kind::Data)
}

/// Where a running node leaves the export of its database for the request with this number.
#[must_use]
pub fn export_path(home: &Path, number: u64) -> PathBuf {
    home.join(EXPORTS).join(format!("state-{number}"))
}

/// Writes that export.
pub fn export_running(home: &Path, database: &Database, number: u64) -> Result<(), ExportError> {
    let lost = || HomeError::LostKey {
        path: home.join(KEY_FILE),
    };
    let sealed = database.state()?.seal(&read_key(home)?.ok_or_else(lost)?)?;
    let path = export_path(home, number);
    private_folder(&home.join(EXPORTS))?;
    Ok(replace(&path, &sealed).map_err(HomeError::io(&path))?)
}

/// Writes the backup of a home, whose node may be running. `state` is the export of its database,
/// and `key_files` are the files below the home that its settings name.
///
/// # Errors
/// [`BackupError`]. What was written is no backup then.
pub fn write(
    home: &Path,
    state: &[u8],
    key_files: &[String],
    out: impl Write,
) -> Result<Written, BackupError> {
    let mut writer = Writer {
        archive: tar::Builder::new(out),
        checksum: Checksum::default(),
        files: 0,
    };
    writer.add(VERSION_ENTRY, VERSION)?;
    writer.add(STATE_ENTRY, state)?;
    let data = ENTRIES.iter().filter(|(_, kind)| *kind == Kind::Data);
    let key_files = key_files
        .iter()
        .map(String::as_str)
        .filter(|it| is_carried(it));
    for name in data.map(|(name, _)| *name).chain(key_files.clone()) {
        writer.add_entry(home, name, 0)?;
    }
    let checksum = writer.checksum.0.to_string();
    writer.add(CHECKSUM_ENTRY, checksum.as_bytes())?;
    writer.archive.into_inner()?.flush()?;
    let names = fs::read_dir(home)?.flatten().map(|it| it.file_name());
    let names = names.map(|name| name.to_string_lossy().into_owned());
    let is_left_out = |name: &String| {
        kind_of(name).is_none()
            && key_files
                .clone()
                .all(|it| it.split('/').next() != Some(name))
    };
    let mut left_out: Vec<String> = names.filter(is_left_out).collect();
    left_out.sort();
    let files = writer.files;
    Ok(Written { files, left_out })
}
