//! Finds the model that tells speakers apart. All Whisper models of a node share it.

use super::{Stamp, downloads_folder};
use std::path::{Path, PathBuf};

/// The file of the speaker model: Resemblyzer's package, as its makers publish it.
pub const SPEAKERS_FILE: &str = "Resemblyzer-0.1.4-py3-none-any.whl";
/// Its folder among the downloads. No organisation has such a name.
pub const SPEAKERS_FOLDER: &str = "_speakers";

/// The speaker model of a home, if it was downloaded or put into the folder `models`.
#[must_use]
pub fn speaker_model(home: &Path) -> Option<PathBuf> {
    let downloaded = downloads_folder(home).join(SPEAKERS_FOLDER);
    let folders = [downloaded, home.join(platform::home::MODELS)];
    let mut files =
        (folders.iter()).filter_map(|it| platform::files::whole(&it.join(SPEAKERS_FILE)).ok());
    files.find(|file| file.is_file() && file.to_str().is_some())
}

/// The speaker model in one state of its file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SpeakerModel {
    /// Its file.
    pub path: PathBuf,
    stamp: Stamp,
}

impl SpeakerModel {
    /// The one in a home.
    pub fn of(home: &Path) -> Option<Self> {
        let path = speaker_model(home)?;
        let stamp = Stamp::of(&path).ok()?;
        Some(Self { path, stamp })
    }
}
