//! A file that is underway: it is digested and brought to the disk while it grows.
//!
//! Its name ends in `.part`. Whoever writes it holds a lock on it, so that a second download waits
//! for the first one and shares its result.

use data_encoding::HEXLOWER;
use messages::Digest;
use messages::wire::files::FileHasher;
use sha2::{Digest as _, Sha256};
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Read, Seek, Write};
use std::path::{Path, PathBuf};
use std::thread::{self, JoinHandle};

/// The beginning of a file, with the digests of what is there.
#[derive(Debug)]
pub(crate) struct Part {
    file: File,
    /// The length of the whole file.
    length: u64,
    done: u64,
    /// Only where a hub names this digest.
    sha256: Option<Sha256>,
    hasher: FileHasher,
    /// The thread that waits for the disk, and the length at which it began.
    flushing: Option<JoinHandle<io::Result<()>>>,
    flushed: u64,
}

impl Part {
    /// Goes on with what an earlier command has left in the file.
    pub(crate) fn resume(file: File, length: u64, has_sha256: bool) -> io::Result<Self> {
        let mut part = Self {
            file,
            length,
            done: 0,
            sha256: has_sha256.then(Sha256::new),
            hasher: FileHasher::new(length),
            flushing: None,
            flushed: 0,
        };
        let mut buffer = vec![0; BUFFER];
        while let count @ 1.. = part.file.read(&mut buffer)? {
            part.digest(&buffer[..count]);
        }
        if part.done > length {
            // It is another version of the file.
            part.clear()?;
        }
        Ok(part)
    }

    /// The number of bytes that are there.
    pub(crate) const fn done(&self) -> u64 {
        self.done
    }

    pub(crate) fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all(bytes)?;
        self.digest(bytes);
        let is_free = self.flushing.as_ref().is_none_or(JoinHandle::is_finished);
        if is_free && self.done >= self.flushed + FLUSH_EVERY {
            self.join()?;
            let file = self.file.try_clone()?;
            self.flushing = Some(thread::spawn(move || file.sync_data()));
            self.flushed = self.done;
        }
        Ok(())
    }

    /// Begins again.
    pub(crate) fn clear(&mut self) -> io::Result<()> {
        self.file.set_len(0)?;
        self.file.rewind()?;
        (self.done, self.flushed) = (0, 0);
        self.sha256 = self.sha256.take().map(|_| Sha256::new());
        self.hasher = FileHasher::new(self.length);
        Ok(())
    }

    /// The digest that hubs name, if it is computed.
    pub(crate) fn sha256(&self) -> Option<String> {
        Some(HEXLOWER.encode(&self.sha256.clone()?.finalize()))
    }

    /// Waits until all is on the disk. Returns the digest by which nodes know the file.
    pub(crate) fn finish(&mut self) -> io::Result<Digest> {
        self.join()?;
        self.file.sync_all()?;
        Ok(self.hasher.finish())
    }

    /// The system reports an error of the disk once, so the thread's result counts.
    fn join(&mut self) -> io::Result<()> {
        let ended = self.flushing.take().map(JoinHandle::join);
        ended.and_then(Result::ok).unwrap_or(Ok(()))
    }

    fn digest(&mut self, bytes: &[u8]) {
        if let Some(sha256) = &mut self.sha256 {
            sha256.update(bytes);
        }
        self.hasher.update(bytes);
        self.done += bytes.len() as u64;
    }
}

impl Drop for Part {
    /// The thread shares the lock on the file, which the next attempt needs.
    fn drop(&mut self) {
        let _ = self.join();
    }
}

/// The name of a file while it is underway.
pub(crate) fn part_of(place: &Path) -> PathBuf {
    let mut name = place.as_os_str().to_owned();
    name.push(".part");
    name.into()
}

/// The name that a file which is underway will have.
pub(crate) fn place_of(part: &Path) -> Option<PathBuf> {
    (part.extension()? == "part").then(|| part.with_extension(""))
}

/// The bytes that are there of a file, whole or in part.
pub(crate) fn bytes_at(place: &Path) -> u64 {
    let length = |path: &Path| fs::metadata(path).map_or(0, |facts| facts.len());
    length(place).max(length(&part_of(place)))
}

/// Whether a download is writing a file in this folder now.
#[must_use]
pub fn is_busy(folder: &Path) -> bool {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.map(|entry| entry.path()).any(|it| is_locked(&it))
}

/// Whether a download is writing this file now.
pub(crate) fn is_locked(file: &Path) -> bool {
    let part = place_of(file).and_then(|_| OpenOptions::new().write(true).open(file).ok());
    matches!(
        part.map(|it| it.try_lock()),
        Some(Err(TryLockError::WouldBlock))
    )
}

/// Bytes that are read at once.
pub(crate) const BUFFER: usize = 256 << 10;
/// Bytes after which the disk is told to write: otherwise it begins when the download is over.
const FLUSH_EVERY: u64 = 32 << 20;
