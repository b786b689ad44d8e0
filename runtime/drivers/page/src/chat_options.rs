//! What the chat page can offer this browser: computers, tools, and the standing instructions.

use crate::{WebPage, maintenance};
use axum::Extension;
use axum::extract::State;
use axum::http::request::Parts;
use axum::response::Response;
use driver_api::server::{Acknowledgement, Api, ApiError, Caller, Listener, Sent, Side, done, ok};
use messages::Digest;
use platform::{durable, home};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::{fs, io};
use tokio::task::spawn_blocking;

/// Standing instructions are part of every prompt.
const STANDING_BYTES_MAX: usize = 32 << 10;

pub(crate) fn routes() -> Api {
    Api::default()
        .route("POST /chat/options", "Read what a chat can use.", options)
        .reply::<ChatOptions>()
        .route(
            "PUT /chat/instructions",
            "Set standing instructions.",
            set_standing,
        )
        .body::<Text>()
        .reply::<Acknowledgement>()
        .route(
            "POST /chat/folder",
            "Check a folder for tools.",
            check_folder,
        )
        .body::<Text>()
        .reply::<FolderCheck>()
        .route(
            "DELETE /chat/approved",
            "Forget approved calls.",
            forget_approved,
        )
        .reply::<Acknowledgement>()
}

#[derive(Default, Serialize, JsonSchema)]
struct ChatOptions {
    /// The computers that "only mine" allows.
    mine: Vec<String>,
    /// Ids and names, for the node's own user.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Vec<(String, String)>")]
    computers: Option<Vec<(String, String)>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    standing: Option<String>,
    /// Only in a browser on this computer.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "OfferedTools")]
    tools: Option<OfferedTools>,
}

#[derive(Serialize, JsonSchema)]
struct OfferedTools {
    servers: Vec<ToolServer>,
    folders: Vec<&'static str>,
    approved: usize,
}

#[derive(Serialize, JsonSchema)]
struct ToolServer {
    name: String,
    /// Changes with the server's settings.
    digest: String,
}

/// The folder that a text means, or why tools cannot use it.
#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum FolderCheck {
    Folder(String),
    Why(String),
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

async fn options(
    State(at): State<Listener>,
    Extension(page): Extension<WebPage>,
    parts: Parts,
) -> Result<Response, ApiError> {
    let has_tools = maintenance::check(&at, &parts).is_ok();
    let read = spawn_blocking(move || {
        let (turns, names) = (page.turns(), at.gate.port.directory().names());
        let mine = Vec::from_iter(turns.mine(is_owner(&at)).iter().map(ToString::to_string));
        let mut all = ChatOptions {
            mine,
            ..ChatOptions::default()
        };
        if is_owner(&at) {
            let computer = |(id, name): (messages::NodeId, &str)| (id.to_string(), name.to_owned());
            all.computers = Some(names.nodes().map(computer).collect());
            all.standing = Some(match fs::read(turns.home.join(home::INSTRUCTIONS)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => "".into(),
                read => String::from_utf8_lossy(&read.map_err(|it| not_saved(&it))?).into(),
            });
        }
        if has_tools {
            let servers = turns.tools.servers.iter().map(|(name, server)| {
                let settings = json!(server).to_string();
                let digest = Digest::of("mesh-node MCP server", &[settings.as_bytes()]).short();
                ToolServer {
                    name: name.clone(),
                    digest: format!("{digest:x}"),
                }
            });
            let folders = ["~/Documents", "~/Downloads", "~/Desktop"].into_iter();
            let folders = folders.filter(|it| turns.tools.folder(it, &turns.home).is_ok());
            all.tools = Some(OfferedTools {
                servers: servers.collect(),
                folders: folders.collect(),
                approved: turns.approved.count(),
            });
        }
        Ok::<_, ApiError>(all)
    });
    Ok(ok(&read.await.map_err(|_| ApiError::lost())??))
}

#[derive(Deserialize, JsonSchema)]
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
    if at.is_public {
        let message = "Change the standing instructions on the computer itself.";
        return Err(ApiError::new(403, "not_local", message));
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
    Ok(done())
}

async fn check_folder(
    State(at): State<Listener>,
    Extension(page): Extension<WebPage>,
    parts: Parts,
    Sent(Text { text }): Sent<Text>,
) -> Result<Response, ApiError> {
    maintenance::check(&at, &parts)?;
    let found = spawn_blocking(move || page.turns().tools.folder(&text, &page.turns().home));
    Ok(ok(&match found.await.map_err(|_| ApiError::lost())? {
        Ok(folder) => FolderCheck::Folder(folder.display().to_string()),
        Err(why) => FolderCheck::Why(why.to_string()),
    }))
}

async fn forget_approved(
    State(at): State<Listener>,
    Extension(page): Extension<WebPage>,
    parts: Parts,
) -> Result<Response, ApiError> {
    maintenance::check(&at, &parts)?;
    let cleared = spawn_blocking(move || page.turns().approved.clear()).await;
    (cleared.map_err(|_| ApiError::lost())?).map_err(|it| not_saved(&it))?;
    Ok(done())
}
