//! Space that a home holds back, so that a revocation can be stored on a full disk.
//!
//! The space is released for one write, and what is left is claimed again at once. Otherwise a log
//! or another program would take it before the next revocation.

use crate::home::RESERVE;
use crate::{Locked, files};
use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind, Read};
use std::path::Path;
use std::sync::Mutex;

/// Many times what the largest list of keys or a commit to the database needs.
const BYTES: u64 = 1 << 20;

/// Keeps one thread from claiming the space that another has released.
static RELEASED: Mutex<()> = Mutex::new(());

/// How much of the reserve a write may use.
#[derive(Clone, Copy, Debug)]
pub enum Share {
    /// For what the user decides.
    All,
    /// For what can grow without the user, such as the members' records.
    Half,
}

/// Whether an error means that there is no space.
#[must_use]
pub fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded
    )
}

/// Gives a home its reserve, or as much of it as fits.
pub fn create(home: &Path) {
    let mut options = OpenOptions::new();
    let options = options.append(true).create(true);
    if files::open_private(options, &home.join(RESERVE)).is_ok() {
        let _released = RELEASED.locked();
        let _ = claim(home);
    }
}

/// Runs a write to `folder`. If it lacks space and the folder has a reserve, runs it again with
/// a share of that space.
pub fn write<T, E>(
    folder: &Path,
    share: Share,
    lacks_space: impl Fn(&E) -> bool,
    write: impl Fn() -> Result<T, E>,
) -> Result<T, E> {
    let mut result = write();
    let _released = RELEASED.locked();
    if result.as_ref().is_err_and(lacks_space) && release(folder, share).is_ok() {
        result = write();
    }
    // After any write, because the user may have freed some space since the last one.
    let _ = claim(folder);
    result
}

fn release(home: &Path, share: Share) -> io::Result<()> {
    let file = File::options().write(true).open(home.join(RESERVE))?;
    file.set_len(match share {
        Share::All => 0,
        Share::Half => file.metadata()?.len().min(BYTES / 2),
    })?;
    // Some file systems reuse blocks only after their release is durable.
    file.sync_all()
}

fn claim(home: &Path) -> io::Result<u64> {
    let mut file = File::options().append(true).open(home.join(RESERVE))?;
    let missing = BYTES.saturating_sub(file.metadata()?.len());
    // Zeros would take no space on a file system that compresses.
    let noise = blake3::Hasher::new().finalize_xof();
    io::copy(&mut noise.take(missing), &mut file)
}
