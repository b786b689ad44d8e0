//! Downloads as the page, its managers and `pull --json` see them.

use messages::downloader::{Downloads, Failure, Progress, Status};
use serde_json::{Value, json};

/// The downloads, as the page has them.
#[must_use]
pub fn downloads_json(downloads: &Downloads) -> Value {
    json!(DownloadList::new(downloads))
}

/// The progress of a download, as the page and `pull --json` have it.
#[must_use]
pub fn progress_json(progress: &Progress) -> Value {
    json!(DownloadProgress::new(progress))
}

driver_api::replies! {
    /// All of them.
    pub struct DownloadList(downloads: &Downloads) {
        downloads: Vec<DownloadRow> = downloads.all.iter().map(DownloadRow::new).collect(),
        stored: bool = !downloads.is_unsaved,
    }

    struct DownloadRow(status: &Status) {
        asked: String = status.asked.clone(),
        state: &'static str = match status.end {
            None => "running",
            Some(Ok(_)) => "done",
            Some(Err(_)) => "failed",
        },
        #[serde(skip_serializing_if = "Option::is_none")]
        progress: Option<Option<DownloadProgress>> =
            status.end.is_none().then(|| status.progress.as_ref().map(DownloadProgress::new)),
        #[serde(skip_serializing_if = "Option::is_none")]
        model: Option<String> = status.end.iter().flatten().next().map(|it| it.name.clone()),
        #[serde(skip_serializing_if = "Option::is_none")]
        why: Option<String> = failure(status).map(ToString::to_string),
        #[serde(skip_serializing_if = "Option::is_none")]
        too_large: Option<TooLarge> = match failure(status) {
            Some(Failure::TooLarge { repo, bytes, .. }) => Some(TooLarge::new(repo, *bytes)),
            _ => None,
        },
    }

    struct TooLarge(repository: &str, bytes: u64) {
        repository: String = repository.to_owned(),
        bytes: u64 = bytes,
    }

    struct DownloadProgress(progress: &Progress) {
        model: String = progress.title.clone(),
        done: u64 = progress.done,
        bytes: u64 = progress.bytes,
        bytes_per_second: u64 = progress.bytes_per_second,
        seconds_left: Option<u64> = progress.seconds_left(),
        warning: Option<String> = progress.warning.clone(),
    }
}

fn failure(status: &Status) -> Option<&Failure> {
    status.end.as_ref()?.as_ref().err()
}
