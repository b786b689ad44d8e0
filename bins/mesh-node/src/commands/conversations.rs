//! `mesh-node conversations`: what the chat page of a node keeps.

use super::answer_of;
use super::node_of;
use crate::cli::ConversationsCommand;
use crate::print::Output;
use anyhow::Result;
use messages::Speaker;
use node::control::{Kept, Request, Response};
use serde_json::json;
use std::path::Path;

pub(super) fn run(home: &Path, command: ConversationsCommand) -> Result<Output> {
    let (node, what) = match command {
        ConversationsCommand::List { node } => (node, Kept::List),
        ConversationsCommand::Show { id, node } => (node, Kept::Read(id)),
        ConversationsCommand::Delete { id } => (None, Kept::Delete(id)),
    };
    let node = node
        .as_deref()
        .map(|node| node_of(home, node))
        .transpose()?;
    let answer = answer_of(home, node, &Request::Conversations(what))?;
    if let Response::Conversations(list) = &answer {
        let lines = list.iter().map(|it| format!("{} {}", it.id, it.title));
        return Ok(Output::new(json!({ "conversations": list }), lines));
    }
    let Response::Turns(turns) = &answer else {
        return Ok(Output::new(json!({ "deleted": true }), ["deleted"]));
    };
    let mut lines = Vec::new();
    for turn in turns {
        lines.push(match turn.role {
            Speaker::User => "User:",
            Speaker::Assistant => "Model:",
        });
        lines.extend(turn.content.lines());
        lines.push("");
    }
    Ok(Output::new(json!({ "messages": turns }), lines))
}
