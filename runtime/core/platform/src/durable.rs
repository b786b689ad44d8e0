//! Atomic, durable file writes. After a power failure a file holds either its old contents or all
//! of the new.

use crate::{files, reserve};
use std::ffi::OsString;
use std::fs::{self, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

/// Replaces a file's contents durably, preserving its permissions. A new file is private to its
/// owner. If the path is a symlink, its target is replaced. A file at the top of a home may use its
/// [`reserve`].
///
/// # Errors
/// Returns any I/O error. The file then holds either the old or the new contents.
pub fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let path = match files::whole(path) {
        Err(error) if error.kind() == ErrorKind::NotFound && !path.is_symlink() => {
            std::path::absolute(path)?
        }
        found => found?,
    };
    let folder = path.parent().unwrap_or(&path);
    reserve::write(folder, reserve::Share::All, reserve::is_full, || {
        System.replace(&path, bytes)
    })
}

/// Replaces a file durably via the given temporary file, without following symlinks.
pub fn replace_through(temporary: &Path, path: &Path, bytes: &[u8]) -> io::Result<()> {
    System.replace_through(temporary, path, bytes)
}

/// Durably creates a file private to its owner. A power failure may leave it truncated, which the
/// reader must detect.
///
/// # Errors
/// [`ErrorKind::AlreadyExists`] if the path exists, leaving it untouched, or any other I/O error.
pub fn create(path: &Path, bytes: &[u8]) -> io::Result<()> {
    System.create(&std::path::absolute(path)?, bytes)
}

/// File operations behind durable writes, so that tests can inject a failure at each one.
pub trait Disk {
    /// Writes a new file, removing it on failure. Copies the permissions of `like` if that exists.
    fn write(&self, path: &Path, bytes: &[u8], like: &Path) -> io::Result<()>;
    /// Fsyncs a file or directory.
    fn sync(&self, path: &Path) -> io::Result<()>;
    /// Renames a file, overwriting the destination.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Deletes a file.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Implements [`replace`] for a path without symlinks.
    fn replace(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        self.replace_through(&beside(path), path, bytes)
    }

    /// Implements [`replace_through`].
    fn replace_through(&self, beside: &Path, path: &Path, bytes: &[u8]) -> io::Result<()> {
        // An interrupted attempt may have left the temporary file behind.
        match self.remove(beside) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
        let written = self
            .write(beside, bytes, path)
            .and_then(|()| self.sync(beside))
            .and_then(|()| self.rename(beside, path));
        if written.is_err() {
            // The file may contain part of a secret. Report the original error.
            let _ = self.remove(beside);
        }
        written?;
        self.sync(path.parent().unwrap_or(path))
    }

    /// Implements [`create`] for an absolute path.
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

/// The temporary file's path. No other program uses it, so it is safe to delete.
fn beside(path: &Path) -> PathBuf {
    let mut name = OsString::from(".");
    name.push(path.file_name().unwrap_or_default());
    name.push(crate::home::UNFINISHED);
    path.with_file_name(name)
}

/// The real file system.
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
