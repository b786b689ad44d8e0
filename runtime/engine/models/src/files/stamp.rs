//! Tells whether a file has changed, without reading it.

use std::path::Path;
use std::time::SystemTime;
use std::{fs, io};

/// A file's size and times.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stamp {
    pub(super) length: u64,
    pub(super) modified: Option<SystemTime>,
    /// Unix's change time in nanoseconds, which `cp -p` and `rsync` cannot set.
    pub(super) changed: i128,
}

impl From<fs::Metadata> for Stamp {
    fn from(facts: fs::Metadata) -> Self {
        #[cfg(unix)]
        let changed = {
            use std::os::unix::fs::MetadataExt;
            i128::from(facts.ctime()) * 1_000_000_000 + i128::from(facts.ctime_nsec())
        };
        #[cfg(not(unix))]
        let changed = 0;
        Self {
            length: facts.len(),
            modified: facts.modified().ok(),
            changed,
        }
    }
}

impl Stamp {
    pub(super) fn of(path: &Path) -> io::Result<Self> {
        fs::metadata(path).map(Self::from)
    }

    /// The stamp of a file that exists only in a plan.
    pub(super) fn planned(length: u64) -> Self {
        Self {
            length,
            ..Self::default()
        }
    }
}
