//! The calls that the user has approved with "Always". The file has only their digests, so it keeps
//! nothing of a deleted chat. It is never published. All of this blocks.

use platform::{Locked, durable};
use std::path::PathBuf;
use std::sync::Mutex;
use std::{fs, io};

/// The file is read for each call. Beyond this the oldest ones are asked about again.
const APPROVED_MAX: usize = 1_000;

#[derive(Debug)]
pub(crate) struct Approved(Mutex<PathBuf>);

/// A file that cannot be read approves nothing.
fn read(file: &PathBuf) -> Vec<String> {
    serde_json::from_slice(&fs::read(file).unwrap_or_default()).unwrap_or_default()
}

impl Approved {
    pub(super) const fn new(file: PathBuf) -> Self {
        Self(Mutex::new(file))
    }

    pub(crate) fn count(&self) -> usize {
        read(&self.0.locked()).len()
    }

    pub(super) fn has(&self, digest: &String) -> bool {
        read(&self.0.locked()).contains(digest)
    }

    pub(super) fn add(&self, digest: String) -> io::Result<()> {
        let file = self.0.locked();
        let mut all = read(&file);
        all.retain(|it| *it != digest);
        all.insert(0, digest);
        all.truncate(APPROVED_MAX);
        durable::replace(&file, &serde_json::to_vec(&all)?)
    }

    pub(crate) fn clear(&self) -> io::Result<()> {
        durable::replace(&self.0.locked(), b"[]")
    }
}
