//! `POST /api/bench`: measures a model for as long as the browser listens.

use crate::WebPage;
use crate::maintenance::Pieces;
use axum::Extension;
use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use driver_api::server::{ApiError, Listener, Sent};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;

/// Lines that wait for a slow browser. Further progress is dropped, and the last line has a place.
const LINES_MAX: usize = 8;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Wanted {
    model: Option<String>,
}

/// The answer is lines of JSON: `step` and `percent`, and at last `report` or `error`.
pub(crate) async fn run(
    State(at): State<Listener>,
    Extension(page): Extension<WebPage>,
    Sent(Wanted { model }): Sent<Wanted>,
) -> Result<Response, ApiError> {
    let turn = Arc::clone(&at.gate.management).try_acquire_owned();
    let turn =
        turn.map_err(|_| ApiError::overloaded("mesh-node is busy. Try again in a moment."))?;
    let (front, (sender, lines)) = (at.gate.front.clone(), mpsc::channel(LINES_MAX));
    spawn_blocking(move || {
        let send = |json: Value| drop(sender.try_send(Bytes::from(format!("{json}\n"))));
        let config = front.config();
        let report = page.commands.bench(model.as_deref(), &mut |progress| {
            if sender.capacity() > 1 {
                send(json!(progress));
            }
            !sender.is_closed() && !config.ready.is_stopping()
        });
        send(match report {
            Ok(report) => json!({ "report": report.json() }),
            Err(why) => json!({ "error": why.to_string() }),
        });
        drop(turn);
    });
    let headers = [
        (header::CONTENT_TYPE, "application/x-ndjson"),
        (header::CACHE_CONTROL, "no-store"),
    ];
    Ok((headers, Body::new(Pieces(lines))).into_response())
}
