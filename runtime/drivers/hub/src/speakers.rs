//! The download of the speaker model. Its makers publish it on PyPI, and not on the hub.

use data_encoding::HEXLOWER;
use messages::ports::fetcher::{DownloadPlan, RemoteFile};
use models::{SPEAKERS_FILE, SPEAKERS_FOLDER};
use sha2::{Digest, Sha256};
use std::fs;
use std::path::Path;

/// What users call the speaker model.
pub const SPEAKERS: &str = "speakers";

/// Where the speaker model is published, and what it must be.
#[derive(Clone, Debug)]
pub struct SpeakersSource {
    pub(crate) server: String,
    pub(crate) bytes: u64,
    pub(crate) sha256: String,
}

const FOLDER_AT_SERVER: &str =
    "packages/d9/b5/d897d5de5b2123a1ad5d32e8e007d83f76582f5c32c60992577263bd7c7e";

impl Default for SpeakersSource {
    fn default() -> Self {
        Self {
            server: "https://files.pythonhosted.org".to_owned(),
            bytes: 15_747_704,
            sha256: "8f12eb2f1a9982d32e8db7856de754709b59c93a77bcf0ff536584b619a9dd1f".to_owned(),
        }
    }
}

impl SpeakersSource {
    /// Whether a file on this disk is the model.
    pub(crate) fn is_at(&self, path: &Path) -> bool {
        let is_it = |bytes: Vec<u8>| HEXLOWER.encode(&Sha256::digest(bytes)) == self.sha256;
        fs::metadata(path).is_ok_and(|it| it.len() == self.bytes) && fs::read(path).is_ok_and(is_it)
    }

    pub(crate) fn plan(&self) -> DownloadPlan {
        DownloadPlan {
            title: "the speaker model".to_owned(),
            warning: None,
            repo: Some(FOLDER_AT_SERVER.to_owned()),
            folder: SPEAKERS_FOLDER.to_owned(),
            files: vec![RemoteFile {
                path: SPEAKERS_FILE.to_owned(),
                bytes: self.bytes,
                sha256: Some(self.sha256.clone()),
            }],
            weights: 1,
        }
    }
}
