//! Files that are whole at every moment, even if the power fails: they hold the old content or all
//! of the new.

use crate::files;
use std::ffi::OsString;
use std::fs::{self, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

/// Replaces the content of a file durably. Its permissions stay; a new file can be used by its
/// owner alone. If the path is a symbolic link, the file that it points to is replaced.
///
/// # Errors
/// The system's. The file is whole: it has the old bytes or the new ones.
pub fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let path = match files::whole(path) {
        Err(error) if error.kind() == ErrorKind::NotFound && !path.is_symlink() => {
            std::path::absolute(path)?
        }
        found => found?,
    };
    System.replace(&path, bytes)
}

/// The same through a temporary file that the caller names, and without following a link.
///
/// # Errors
/// As for [`replace`].
pub fn replace_through(temporary: &Path, path: &Path, bytes: &[u8]) -> io::Result<()> {
    System.replace_through(temporary, path, bytes)
}

/// Creates a file that only its owner can use, durably. A power cut may leave a part of it, which
/// its reader has to detect.
///
/// # Errors
/// [`ErrorKind::AlreadyExists`] if something has that name, which stays; the system's.
pub fn create(path: &Path, bytes: &[u8]) -> io::Result<()> {
    System.create(&std::path::absolute(path)?, bytes)
}

/// The operations that a durable file needs. Tests stop a disk at each of them.
pub trait Disk {
    /// Creates and writes a file that does not exist, or leaves none. It gets the permissions of
    /// `like`, if that exists.
    fn write(&self, path: &Path, bytes: &[u8], like: &Path) -> io::Result<()>;
    /// Makes the bytes of a file durable, or the names in a folder.
    fn sync(&self, path: &Path) -> io::Result<()>;
    /// Renames a file, which replaces any file with the new name.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Deletes a file.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// [`replace`], for a path without links.
    fn replace(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        self.replace_through(&beside(path), path, bytes)
    }

    /// [`replace_through`].
    fn replace_through(&self, beside: &Path, path: &Path, bytes: &[u8]) -> io::Result<()> {
        // An earlier attempt may have been cut off.
        match self.remove(beside) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
        let written = self
            .write(beside, bytes, path)
            .and_then(|()| self.sync(beside))
            .and_then(|()| self.rename(beside, path));
        if written.is_err() {
            // The file may hold a part of a secret. The first error is the one to report.
            let _ = self.remove(beside);
        }
        written?;
        self.sync(path.parent().unwrap_or(path))
    }

    /// [`create`], for an absolute path.
    fn create(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        self.write(path, bytes, path)?;
        let written = self
            .sync(path)
            .and_then(|()| self.sync(path.parent().unwrap_or(path)));
        if written.is_err() {
            let _ = self.remove(path);
        }
        written
    }
}

/// The name of the temporary file. No other program uses it, so an existing file is deleted.
fn beside(path: &Path) -> PathBuf {
    let mut name = OsString::from(".");
    name.push(path.file_name().unwrap_or_default());
    name.push(crate::home::UNFINISHED);
    path.with_file_name(name)
}

/// The system's own disk.
#[derive(Debug)]
pub struct System;

impl Disk for System {
    fn write(&self, path: &Path, bytes: &[u8], like: &Path) -> io::Result<()> {
        let mut new = OpenOptions::new();
        let new = new.write(true).create_new(true);
        let mut file = files::open_private(new, path)?;
        if let Ok(like) = fs::metadata(like) {
            files::take_permissions(&file, &like)?;
        }
        let written = file.write_all(bytes);
        if written.is_err() {
            let _ = fs::remove_file(path);
        }
        written
    }

    fn sync(&self, path: &Path) -> io::Result<()> {
        files::sync(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }
}
