//! What the chat page can offer this browser: computers, tools, and the standing instructions.

use crate::{WebPage, maintenance};
use axum::extract::State;
use axum::http::request::Parts;
use axum::response::Response;
use axum::routing::{delete, post, put};
use axum::{Extension, Router};
use driver_api::server::{ApiError, Caller, Listener, Sent, Side, ok};
use messages::Digest;
use platform::{durable, home};
use serde::Deserialize;
use serde_json::{Value, json};
use std::{fs, io};
use tokio::task::spawn_blocking;

/// Standing instructions are part of every prompt.
const STANDING_BYTES_MAX: usize = 32 << 10;

pub(crate) fn routes() -> Router<Listener> {
    Router::new()
        .route("/chat/options", post(options))
        .route("/chat/instructions", put(set_standing))
        .route("/chat/folder", post(check_folder))
        .route("/chat/approved", delete(forget_approved))
}

const fn is_owner(at: &Listener) -> bool {
    matches!(at.side, Side::Console | Side::Phone)
}

fn not_saved(error: &io::Error) -> ApiError {
    ApiError::new(
        507,
        "not_kept",
        &format!("A setting could not be read or saved: {error}"),
    )
}

/// `mine` has the ids for "only mine". The node's own user also gets `computers` and `standing`,
/// and `tools` in a browser on this computer. A server's `digest` changes with its settings.
async fn options(
    State(at): State<Listener>,
    Extension(page): Extension<WebPage>,
    parts: Parts,
) -> Result<Response, ApiError> {
    let has_tools = maintenance::check(&at, &parts).await.is_ok();
    let read = spawn_blocking(move || {
        let (turns, names) = (page.turns(), at.gate.port.directory().names());
        let mine = Vec::from_iter(turns.mine(is_owner(&at)).iter().map(ToString::to_string));
        let mut all = json!({ "mine": mine });
        if is_owner(&at) {
            let computer = |(id, name): (messages::NodeId, _)| json!([id.to_string(), name]);
            all["computers"] = names.nodes().map(computer).collect();
            all["standing"] = match fs::read(turns.home.join(home::INSTRUCTIONS)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => "".into(),
                read => String::from_utf8_lossy(&read.map_err(|it| not_saved(&it))?).into(),
            };
        }
        if has_tools {
            let servers = turns.tools.servers.iter().map(|(name, server)| {
                let settings = json!(server).to_string();
                let digest = Digest::of("mesh-node MCP server", &[settings.as_bytes()]).short();
                json!({ "name": name, "digest": format!("{digest:x}") })
            });
            let folders = ["~/Documents", "~/Downloads", "~/Desktop"].into_iter();
            let folders = folders.filter(|it| turns.tools.folder(it, &turns.home).is_ok());
            all["tools"] = json!({
                "servers": Vec::from_iter(servers),
                "folders": Vec::from_iter(folders),
                "approved": turns.approved.count(),
            });
        }
        Ok::<Value, ApiError>(all)
    });
    Ok(ok(&read.await.map_err(|_| ApiError::lost())??))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Text {
    text: String,
}

async fn set_standing(
    State(at): State<Listener>,
    Extension(page): Extension<WebPage>,
    Extension(caller): Extension<Caller>,
    Sent(Text { text }): Sent<Text>,
) -> Result<Response, ApiError> {
    // They also steer chats with tools.
    if matches!(caller, Caller::Phone { manages: false }) {
        let message = "This phone can only chat. Change the standing instructions on the computer.";
        return Err(ApiError::new(403, "chat_only", message));
    }
    if !is_owner(&at) {
        return Err(ApiError::new(
            403,
            "not_owner",
            "Only this computer's user can set these.",
        ));
    }
    if text.len() > STANDING_BYTES_MAX {
        return Err(ApiError::value(
            "text",
            "Standing instructions can have at most 32 KiB.",
        ));
    }
    let file = page.turns().home.join(home::INSTRUCTIONS);
    let written = spawn_blocking(move || durable::replace(&file, text.as_bytes())).await;
    (written.map_err(|_| ApiError::lost())?).map_err(|it| not_saved(&it))?;
    Ok(ok(&json!({ "done": true })))
}

/// Answers with the `folder` that a text means, or with `why` tools cannot use it.
async fn check_folder(
    State(at): State<Listener>,
    Extension(page): Extension<WebPage>,
    parts: Parts,
    Sent(Text { text }): Sent<Text>,
) -> Result<Response, ApiError> {
    maintenance::check(&at, &parts).await?;
    let found = spawn_blocking(move || page.turns().tools.folder(&text, &page.turns().home));
    Ok(ok(&match found.await.map_err(|_| ApiError::lost())? {
        Ok(folder) => json!({ "folder": folder.display().to_string() }),
        Err(why) => json!({ "why": why.to_string() }),
    }))
}

async fn forget_approved(
    State(at): State<Listener>,
    Extension(page): Extension<WebPage>,
    parts: Parts,
) -> Result<Response, ApiError> {
    maintenance::check(&at, &parts).await?;
    let cleared = spawn_blocking(move || page.turns().approved.clear()).await;
    (cleared.map_err(|_| ApiError::lost())?).map_err(|it| not_saved(&it))?;
    Ok(ok(&json!({ "done": true })))
}
