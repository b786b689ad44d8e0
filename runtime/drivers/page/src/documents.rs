//! Converts the files of the chat page that a browser cannot read: a document into text, and a
//! picture into a JPEG.

use axum::Extension;
use axum::extract::{Request, State};
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use driver_api::NodeAccess;
use driver_api::body::{self, Holds};
use driver_api::server::{ApiError, Arrival, Listener, ok};
use std::sync::Arc;
use tokio::task::spawn_blocking;

/// Some 1,500 pages, which a chat searches. It fits one frame from the process that reads them.
pub(crate) const TEXT_BYTES_MAX: usize = 3 << 20;

driver_api::replies! {
    pub(crate) struct Extracted(text: String, left_out: Vec<String>) {
        text: String = text,
        /// Warnings about parts that could not be read.
        left_out: Vec<String> = left_out,
    }
}

pub(crate) async fn read(
    State(at): State<Listener>,
    Extension(arrival): Extension<Arrival>,
    request: Request,
) -> Result<Response, ApiError> {
    let read = convert(&at, &arrival, request, |node, file| {
        node.document(file, TEXT_BYTES_MAX)
    });
    let read = read.await?;
    let (text, left_out) =
        read.map_err(|why| ApiError::new(400, "unreadable_document", &why.to_string()))?;
    Ok(ok(&Extracted::new(text, left_out)))
}

/// Only Safari decodes HEIC.
pub(crate) async fn convert_picture(
    State(at): State<Listener>,
    Extension(arrival): Extension<Arrival>,
    request: Request,
) -> Result<Response, ApiError> {
    let jpeg = convert(&at, &arrival, request, |node, file| node.picture(file)).await?;
    let jpeg = jpeg.map_err(|why| ApiError::new(400, "unreadable_picture", &why.to_string()))?;
    Ok(([(CONTENT_TYPE, "image/jpeg")], jpeg).into_response())
}

async fn convert<T: Send + 'static>(
    at: &Listener,
    arrival: &Arrival,
    request: Request,
    work: fn(&dyn NodeAccess, &[u8]) -> T,
) -> Result<T, ApiError> {
    let config = at.gate.front.config();
    let allowed = at.gate.tabs.check(arrival.id, &arrival.account).await;
    allowed.map_err(ApiError::denied)?;
    let (file, room) = body::read(request, at, Holds::File(config.limits.pictures_bytes)).await?;
    let turn = Arc::clone(&at.gate.documents).try_acquire_owned();
    let turn = turn.map_err(|_| {
        ApiError::overloaded("This computer is still reading other files. Try again in a moment.")
    })?;
    let node = Arc::clone(&config.node);
    let read = spawn_blocking(move || {
        let _held = (turn, room);
        work(&*node, &file)
    });
    read.await.map_err(|_| ApiError::lost())
}
