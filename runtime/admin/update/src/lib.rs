//! Updates an installed package from its signed releases.
//!
//! 1. [`Package::newer_release`] verifies the latest manifest.
//! 2. [`Package::stage`] verifies and unpacks the archives beside the running version.
//! 3. The caller stops the node.
//! 4. [`Staged::try_out`] runs the new program on a snapshot of the home.
//! 5. [`Staged::activate`] points `current` at it.
//!
//! Replacing `current` is the only step that affects the next start, and it is atomic. An update
//! can therefore be killed at any point, and needs no recovery.

mod fixed_path;
mod package;
mod releases;
mod trial;
mod versions;

#[cfg(test)]
mod tests;

pub use fixed_path::original_of;
pub use package::Package;
pub use releases::Release;
pub use semver::Version;
pub use trial::{TRIAL_FLAG, TRIAL_MODELS, TRIAL_PASSED, Trial};
pub use versions::Staged;

use std::io;
use std::path::{Path, PathBuf};

/// Why an update failed. The installed version and the node's data are unchanged.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The program has no description of its releases.
    #[error(
        "This copy of mesh-node was built from source, so it cannot update itself. In its clone, \
         run `git pull` and `make install`."
    )]
    FromSource,
    /// Something else owns the program's files.
    #[error("This copy of mesh-node cannot update itself. {advice}")]
    NotOurs {
        /// How to update it instead.
        advice: String,
    },
    /// A file could not be fetched.
    #[error("Could not download {url}: {why}")]
    Download {
        /// The file's address.
        url: String,
        /// The cause.
        why: String,
    },
    /// Neither the package's key nor its successor signed the manifest.
    #[error("The release's signature is not valid, so nothing was installed. Try again later.")]
    Signature,
    /// The manifest is authentic, but has a later format.
    #[error("This version is too old to read the latest release. Install that release by hand.")]
    Format,
    /// The server offers a version before the installed one.
    #[error("The server offers version {offered}, which is older than this one ({installed}).")]
    Older {
        /// The manifest's version.
        offered: Version,
        /// The package's version.
        installed: Version,
    },
    /// The release does not have this file yet.
    #[error("{0} has not been published yet. Try again in a few hours.")]
    Unpublished(String),
    /// This file does not match the manifest.
    #[error("{0} differs from the published file, so nothing was installed.")]
    Changed(String),
    /// Another process is staging a version in the same installation.
    #[error("Another update is running. Wait until it has finished.")]
    Busy,
    /// The download or the trial was cancelled.
    #[error("The update was cancelled.")]
    Cancelled,
    /// The new program failed its trial, for this reason.
    #[error("The new version does not work on this computer, so the current one stays: {0}")]
    Trial(String),
    /// There is no room for this path.
    #[error("There is not enough disk space for {0}. Free some space, then try again.")]
    DiskFull(PathBuf),
    /// Any other failure of the file system.
    #[error("Could not use {0}: {1}")]
    Io(PathBuf, io::Error),
}

impl Error {
    fn io(path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |error| match platform::reserve::is_full(&error) {
            true => Self::DiskFull(path.to_owned()),
            false => Self::Io(path.to_owned(), error),
        }
    }
}

/// Deletes a folder when dropped. If that fails, its next user deletes it.
#[derive(Debug)]
struct TempFolder(PathBuf);

impl TempFolder {
    /// Creates the folder, replacing what a killed update has left there.
    fn new(path: PathBuf) -> Result<Self, Error> {
        if path.exists() {
            std::fs::remove_dir_all(&path).map_err(Error::io(&path))?;
        }
        platform::files::make_folder(&path).map_err(Error::io(&path))?;
        Ok(Self(path))
    }
}

impl Drop for TempFolder {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}
