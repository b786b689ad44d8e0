//! The downloads of the page. They go on when it is closed, and after a restart of the node.

use axum::extract::State;
use axum::response::Response;
use driver_api::server::{ApiError, Gate, Listener, Sent, ask_downloader, ok};
use messages::downloader::Request;
use operations::downloads_json;
use schemars::JsonSchema;
use serde::Deserialize;

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Wanted {
    model: String,
    /// Whether it is to end, and to leave the list.
    #[serde(default)]
    forget: bool,
}

pub(crate) async fn list(State(at): State<Listener>) -> Result<Response, ApiError> {
    ask(&at.gate, Request::List).await
}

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
