//! The page's tasks. Each is a command that the command line has too, carried out by the same code.

use crate::WebPage;
use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use driver_api::server::{ApiError, Listener, Sent, Side, ok, qr_code};
use operations::{Caller, Copies, Operation, RevokeAccess, Task, Unlink};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use std::borrow::Cow;

/// The longest link of an invitation has a quarter of this.
const COMMAND_BYTES_MAX: usize = 16 << 10;

/// Runs one, and answers with what its command prints with `--json`. A link in
/// it comes with its QR code.
pub(crate) async fn run(
    State(at): State<Listener>,
    Extension(page): Extension<WebPage>,
    Sent(task): Sent<Task>,
) -> Result<Response, ApiError> {
    if task.input.to_string().len() > COMMAND_BYTES_MAX {
        let why = format!("A name or a code can have at most {COMMAND_BYTES_MAX} bytes.");
        return Err(refused("too_long", &why));
    }
    let is_link = |id: &str| id.trim().to_lowercase().starts_with("link:");
    let changes_links = matches!(task.name, Unlink::NAME | Copies::NAME)
        || task.name == RevokeAccess::NAME && task.input["id"].as_str().is_some_and(is_link);
    if at.is_public && changes_links {
        let why = operations::Error::NotLocal;
        return Err(refused(why.own_code(), &why.to_string()));
    }
    let caller = match at.side == Side::Phone {
        true => Caller::Phone,
        false => Caller::Local,
    };
    let run = move |node: &operations::Node| task.run(&node.called_by(caller));
    let answer = crate::management::run(&at.gate, &page.node, run).await?;
    if answer.is_err() && at.gate.front.config().ready.is_stopping() {
        return Err(ApiError::overloaded(
            "mesh-node is stopping. Try again later.",
        ));
    }
    let mut answer = answer.map_err(|why| refused(why.own_code(), &why.to_string()))?;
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
        let outputs = Task::outputs(generator).into_iter();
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
