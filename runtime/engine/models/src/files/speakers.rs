//! Finds the speaker diarisation model, which all Whisper models on a node share.

use super::{Stamp, downloads_folder};
use std::path::{Path, PathBuf};

/// The speaker model's file: the official Resemblyzer package.
pub const SPEAKERS_FILE: &str = "Resemblyzer-0.1.4-py3-none-any.whl";
/// Its subdirectory in the downloads. The name cannot clash with an organisation's.
pub const SPEAKERS_FOLDER: &str = "_speakers";

/// Finds the speaker model in the home's downloads or `models` directory.
#[must_use]
pub fn speaker_model(home: &Path) -> Option<PathBuf> {
    let downloaded = downloads_folder(home).join(SPEAKERS_FOLDER);
    let folders = [downloaded, home.join(platform::home::MODELS)];
    let mut files =
        (folders.iter()).filter_map(|it| platform::files::whole(&it.join(SPEAKERS_FILE)).ok());
    files.find(|file| file.is_file() && file.to_str().is_some())
}

/// The speaker model, with its file's size and modification time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SpeakerModel {
    /// The file path.
    pub path: PathBuf,
    stamp: Stamp,
}

impl SpeakerModel {
    /// Finds the speaker model in `home`.
    pub fn of(home: &Path) -> Option<Self> {
        let path = speaker_model(home)?;
        let stamp = Stamp::of(&path).ok()?;
        Some(Self { path, stamp })
    }
}
