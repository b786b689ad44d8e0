//! The downloads of the page. They go on when it is closed, and after a restart of the node.

use axum::extract::State;
use axum::response::Response;
use driver_api::server::{ApiError, Gate, Listener, Sent, ask_downloader, ok};
use messages::downloader::{Downloads, Progress, Request, Status};
use serde::Deserialize;
use serde_json::{Value, json};

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Wanted {
    model: String,
    /// Whether it is to end, and to leave the list.
    #[serde(default)]
    forget: bool,
}

/// `GET /api/downloads`.
pub(crate) async fn list(State(at): State<Listener>) -> Result<Response, ApiError> {
    ask(&at.gate, Request::List).await
}

/// `POST /api/downloads`.
pub(crate) async fn change(
    State(at): State<Listener>,
    Sent(Wanted { model, forget }): Sent<Wanted>,
) -> Result<Response, ApiError> {
    let request = if forget {
        Request::Forget(model)
    } else {
        Request::Start(model)
    };
    ask(&at.gate, request).await
}

async fn ask(gate: &Gate, asked: Request) -> Result<Response, ApiError> {
    Ok(ok(&downloads_json(&ask_downloader(gate, asked).await?)))
}

/// The downloads, as the page has them.
#[must_use]
pub fn downloads_json(downloads: &Downloads) -> Value {
    let all: Vec<Value> = downloads.all.iter().map(status_json).collect();
    json!({ "downloads": all, "stored": !downloads.is_unsaved })
}

fn status_json(status: &Status) -> Value {
    let asked = &status.asked;
    match &status.end {
        None => {
            let progress = status.progress.as_ref().map(progress_json);
            json!({ "asked": asked, "state": "running", "progress": progress })
        }
        Some(Ok(model)) => json!({ "asked": asked, "state": "done", "model": model.name }),
        Some(Err(why)) => {
            let mut json = json!({ "asked": asked, "state": "failed", "why": why.to_string() });
            if let messages::downloader::Failure::TooLarge { repo, bytes, .. } = why {
                json["too_large"] = json!({ "repository": repo, "bytes": bytes });
            }
            json
        }
    }
}

/// The progress of a download, as the page and `pull --json` have it.
#[must_use]
pub fn progress_json(progress: &Progress) -> Value {
    json!({
        "model": progress.title,
        "done": progress.done,
        "bytes": progress.bytes,
        "bytes_per_second": progress.bytes_per_second,
        "seconds_left": progress.seconds_left(),
        "warning": progress.warning,
    })
}
