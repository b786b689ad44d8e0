//! Health, readiness and metrics, and the node's snapshot that they come from.

use crate::api::{Listener, ok, reply};
use crate::error::ApiError;
use crate::in_progress::Gate;
use crate::models::Models;
use axum::extract::State;
use axum::http::Uri;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use messages::Message;
use messages::observer::{self, ModelFact, ModelState, Snapshot};
use messages::ports::transport::PathKind;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// How long a status question waits: the observer answers within microseconds, and restarts within
/// milliseconds.
const SNAPSHOT_WAIT: Duration = Duration::from_secs(2);

/// The process answers: that is all.
pub(crate) async fn health() -> Response {
    ok(&json!({ "status": "ok" }))
}

pub(crate) async fn ready(State(at): State<Listener>, uri: Uri) -> Response {
    let query = form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes());
    let (mut wanted, models) = (query.filter(|it| it.0 == "model"), at.gate.front.models());
    let why_not = at.gate.front.config().ready.why_not();
    match why_not.or_else(|| wanted.find_map(|(_, model)| why_not_served(&models, &model))) {
        // Anybody can ask there, and the details name models and actors.
        None if at.is_public && at.gate.front.last_table().keys.is_some() => {
            ok(&json!({ "ready": true }))
        }
        _ if at.is_public => reply(503, json!({ "ready": false }).to_string()),
        None => {
            let loading = loading(&at.gate).await.into_iter();
            let loading = loading.map(|(model, text)| json!({ "model": model, "text": text }));
            ok(&json!({ "ready": true, "loading": loading.collect::<Vec<_>>() }))
        }
        Some(reason) => {
            let body = json!({ "ready": false, "reason": reason });
            reply(503, body.to_string())
        }
    }
}

/// A model counts as served if a request would load it, or wake its computer.
fn why_not_served(models: &Models, model: &str) -> Option<String> {
    models
        .find(model)
        .is_none()
        .then(|| match models.percent_read(model) {
            Some(percent) => format!("the model is loading, {percent} %"),
            None => "no connected computer serves the model".to_owned(),
        })
}

/// The models that this node will serve, and how much of each is read.
pub(crate) async fn loading(gate: &Gate) -> Vec<(String, String)> {
    let snapshot = snapshot(gate).await.unwrap_or_default();
    let files = snapshot.devices().flat_map(|(id, _)| snapshot.files(id));
    let files = files.filter(|file| file.state == ModelState::Loading);
    // The rest of the text may have the file's path, which is for its owner.
    let progress = |file: &ModelFact| file.text.split(';').next().map(str::to_owned);
    let files = files.map(|it| (it.name.to_string(), progress(it).unwrap_or_default()));
    files.collect()
}

pub(crate) async fn metrics(State(at): State<Listener>) -> Result<Response, ApiError> {
    let gate = &at.gate;
    let snapshot = snapshot(gate).await?;
    let (work, requests) = (gate.port.directory().work(false), gate.in_progress());
    let text = gate.front.metrics().render(&snapshot, &work, &requests);
    Ok(([(CONTENT_TYPE, OPEN_METRICS)], text).into_response())
}

const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// The node as it is. The observer itself is asked: those who watch a node see it whatever becomes
/// of its control socket.
pub async fn snapshot(gate: &Gate) -> Result<Arc<Snapshot>, ApiError> {
    let (query, asker) = (gate.front.mint_query(), observer::Asker::Gateway);
    let mut snapshots = gate.snapshots.subscribe();
    gate.port
        .tell(Message::Observer(observer::Input::Query { query, asker }));
    // The answer to a later query is newer, and so serves this one too.
    let answered = snapshots.wait_for(|(answered, _)| *answered >= query);
    match timeout(SNAPSHOT_WAIT, answered).await {
        Ok(Ok(answer)) => Ok(Arc::clone(&answer.1)),
        Ok(Err(_)) | Err(_) => Err(ApiError::overloaded(
            "The status is not available right now. Try again in a moment.",
        )),
    }
}

/// The name of a kind of path, in metrics and in JSON.
pub const fn path_name(kind: PathKind) -> &'static str {
    match kind {
        PathKind::Direct => "direct",
        PathKind::Relayed => "relayed",
        PathKind::None => "none",
    }
}
