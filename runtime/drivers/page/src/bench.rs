//! Measures a model for as long as the browser listens.

use crate::WebPage;
use crate::maintenance::Pieces;
use axum::Extension;
use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use driver_api::server::{ApiError, Listener, Sent};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;

/// Lines that wait for a slow browser. Further progress is dropped, and the last line has a place.
const LINES_MAX: usize = 8;

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Wanted {
    model: Option<String>,
}

/// Lines with progress, and then one with the result.
#[derive(Serialize, JsonSchema)]
#[serde(untagged)]
pub(crate) enum BenchLine {
    Progress {
        step: &'static str,
        percent: u8,
    },
    Report {
        #[schemars(with = "operations::BenchReport")]
        report: Value,
    },
    Error {
        error: String,
    },
}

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
        let send =
            |line: BenchLine| drop(sender.try_send(Bytes::from(format!("{}\n", json!(line)))));
        let config = front.config();
        let report = page.node.bench(model.as_deref(), &mut |progress| {
            if sender.capacity() > 1 {
                let (step, percent) = (progress.step, progress.percent);
                send(BenchLine::Progress { step, percent });
            }
            !sender.is_closed() && !config.ready.is_stopping()
        });
        send(match report {
            Ok(report) => BenchLine::Report {
                report: report.json(),
            },
            Err(why) => BenchLine::Error {
                error: why.to_string(),
            },
        });
        drop(turn);
    });
    let headers = [
        (header::CONTENT_TYPE, "application/x-ndjson"),
        (header::CACHE_CONTROL, "no-store"),
    ];
    Ok((headers, Body::new(Pieces(lines))).into_response())
}
