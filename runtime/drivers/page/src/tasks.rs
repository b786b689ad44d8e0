//! The page's tasks. Each is a command that the command line has too, carried out by the same code.

use crate::WebPage;
use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use commands::{Command, Right};
use driver_api::server::{ApiError, Listener, Sent, Side, ok, qr_code};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use std::borrow::Cow;
use std::sync::Arc;
use tokio::task::spawn_blocking;

/// The longest link of an invitation has a quarter of this.
const COMMAND_BYTES_MAX: usize = 16 << 10;

/// Runs one, and answers with what its command prints with `--json`. A link in
/// it comes with its QR code.
pub(crate) async fn run(
    State(at): State<Listener>,
    Extension(page): Extension<WebPage>,
    Sent(command): Sent<Command>,
) -> Result<Response, ApiError> {
    if serde_json::to_vec(&command).is_ok_and(|it| it.len() > COMMAND_BYTES_MAX) {
        let why = format!("A name or a code can have at most {COMMAND_BYTES_MAX} bytes.");
        return Err(refused("too_long", &why));
    }
    let is_link = |id: &str| id.trim().to_lowercase().starts_with("link:");
    let changes_links = matches!(command, Command::Unlink { .. } | Command::Copies { .. })
        || matches!(&command, Command::RevokeAccess { id } if is_link(id));
    if at.is_public && changes_links {
        let why = commands::Error::NotLocal;
        return Err(refused(why.code(), &why.to_string()));
    }
    let right = if at.side == Side::Phone {
        Right::Owner
    } else {
        Right::Local
    };
    let Ok(turn) = Arc::clone(&at.gate.management).try_acquire_owned() else {
        return Err(ApiError::overloaded(
            "mesh-node is handling too many changes. Try again in a moment.",
        ));
    };
    let answer = spawn_blocking(move || (page.commands.run_as(right, &command), turn).0).await;
    let answer = answer.map_err(|_| ApiError::lost())?;
    if answer.is_err() && at.gate.front.config().ready.is_stopping() {
        return Err(ApiError::overloaded(
            "mesh-node is stopping. Try again later.",
        ));
    }
    let mut answer = answer.map_err(|why| refused(why.code(), &why.to_string()))?;
    // Capitals take the least room in a QR code, and an invitation may be written in them.
    let invitation = answer["link"].as_str().map(str::to_uppercase);
    if let Some(link) = invitation.or_else(|| answer["links"][0].as_str().map(str::to_owned)) {
        answer["qr"] = qr_code(&link);
    }
    Ok(ok(&answer))
}

/// Every failed task has the code `refused`, and its own code as the reason.
pub(crate) fn refused(code: &'static str, message: &str) -> ApiError {
    ApiError::new(409, "refused", message).because(code)
}

/// Describes the reply: the output of one of the operations.
pub(crate) struct TaskOutput;

impl JsonSchema for TaskOutput {
    fn schema_name() -> Cow<'static, str> {
        "TaskOutput".into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let outputs = Command::outputs(generator).into_iter();
        let outputs = outputs.map(|(name, mut schema)| {
            // Some generators reject the schema `true` in a list.
            json_schema!({ "title": name, "allOf": [schema.ensure_object()] })
        });
        json_schema!({
            "description": "It may also have `warning`, `stored` (false until saved) and `qr`.",
            "anyOf": Vec::from_iter(outputs),
        })
    }
}
