//! `mesh-node conversations`: the chats that the page has saved, and the computers that share them.

use super::{answer_of, client, node_of, other_answer};
use crate::cli::{ConversationsCommand, Selection};
use crate::print::Output;
use anyhow::{Result, bail};
use messages::{NodeId, Speaker, Turn};
use node::commands::{Linked, Outcome, composed};
use node::control::{Kept, Request, Response};
use serde_json::{Value, json};
use std::path::Path;

pub(super) fn run(home: &Path, command: ConversationsCommand) -> Result<Output> {
    let id_of = |text: String| text.trim().to_lowercase();
    let client = client(home);
    Ok(match command {
        ConversationsCommand::List { node: None } => list(home)?,
        ConversationsCommand::List { node } => ask(home, node, Kept::List)?,
        ConversationsCommand::Show { id, node: None } => show(home, id_of(id))?,
        ConversationsCommand::Show { id, node } => ask(home, node, Kept::Read(id_of(id)))?,
        ConversationsCommand::Delete { id } => ask(home, None, Kept::Delete(id_of(id)))?,
        ConversationsCommand::Folder { id, name } => {
            let name = composed(&name.unwrap_or_default());
            client.order(&Request::Conversations(Kept::SetFolder(id_of(id), name)))?;
            Output::new(json!({ "done": true }), ["Done."])
        }
        ConversationsCommand::Link { code } if code.is_empty() => {
            let made = client.link_code()?;
            let command = format!("  mesh-node conversations link {}", made.value.code);
            let how = "Run this on your other computer. The code works once, for ten minutes.";
            let warning = "Do not give it to anyone else: that computer gets all of your chats.";
            Output::of(&made, [how, &command, warning])
        }
        ConversationsCommand::Link { code } => computers(&client.link(&code.concat())?),
        ConversationsCommand::Unlink { computer } => computers(&client.unlink(&computer)?),
        ConversationsCommand::Computers => computers(&client.linked()?),
        ConversationsCommand::Copies { are_kept } => computers(&client.set_copies(are_kept)?),
        ConversationsCommand::Pull(selection) => move_to(home, selection, None)?,
        ConversationsCommand::Push { selection, to } => {
            let to = match (to, &client.linked()?.value.computers[..]) {
                (Some(text), _) => client.linked_computer(&text)?,
                (None, [only]) => only.id,
                (None, []) => client.linked_computer("")?,
                (None, several) => {
                    let names = Vec::from_iter(several.iter().map(|it| &*it.name)).join(", ");
                    bail!("Choose a computer with `--to`: {names}.")
                }
            };
            move_to(home, selection, Some(to))?
        }
    })
}

fn ask(home: &Path, node: Option<String>, what: Kept) -> Result<Output> {
    let node = node.map(|node| node_of(home, &node)).transpose()?;
    let answer = answer_of(home, node, &Request::Conversations(what))?;
    if let Response::Conversations(list) = &answer {
        let lines = list.iter().map(|it| format!("{} {}", it.id, it.title));
        return Ok(Output::new(json!({ "conversations": list }), lines));
    }
    let Response::Turns(turns) = &answer else {
        return Ok(Output::new(json!({ "deleted": true }), ["deleted"])
            .unsaved(answer == Response::Unsaved));
    };
    let messages = Vec::from_iter(turns.iter().map(|it| json!(it)));
    Ok(Output::new(
        json!({ "messages": messages }),
        lines_of(&messages),
    ))
}

/// All messages that these requests give, each from so many on.
fn read_all(home: &Path, page: impl Fn(u32) -> Kept) -> Result<Vec<Turn>> {
    let mut all = Vec::new();
    loop {
        let request = Request::Conversations(page(all.len().try_into()?));
        let Response::Turns(more) = client(home).ask(&request)? else {
            return Err(other_answer());
        };
        if more.is_empty() {
            return Ok(all);
        }
        all.extend(more);
    }
}

/// The messages of the current branch or of the others, with the `rounds` of those that have calls.
fn read_branch(home: &Path, id: &str, others: bool) -> Result<Vec<Value>> {
    let id = || id.to_owned();
    let turns = read_all(home, |skip| Kept::ReadFrom {
        id: id(),
        skip,
        others,
    })?;
    let calls = read_all(home, |skip| Kept::CallsFrom {
        id: id(),
        skip,
        others,
    })?;
    let mut messages = Vec::from_iter(turns.iter().map(|it| json!(it)));
    for (message, calls) in messages.iter_mut().zip(calls) {
        if let Ok(rounds) = serde_json::from_str(&calls.content) {
            message["rounds"] = rounds;
        }
    }
    Ok(messages)
}

fn show(home: &Path, id: String) -> Result<Output> {
    let messages = read_branch(home, &id, false)?;
    let (others, mut lines) = (read_branch(home, &id, true)?, lines_of(&messages));
    let mut json = json!({ "messages": messages });
    if !others.is_empty() {
        lines.extend(["In other versions of this chat:", ""].map(str::to_owned));
        lines.extend(lines_of(&others));
        json["others"] = json!(others);
    }
    Ok(Output::new(json, lines))
}

fn lines_of(messages: &[Value]) -> Vec<String> {
    let text = |it: &Value| it.as_str().unwrap_or_default().to_owned();
    let mut lines = Vec::new();
    for message in messages {
        let is_user = message["role"] == json!(Speaker::User);
        lines.push(if is_user { "User:" } else { "Model:" }.to_owned());
        for round in message["rounds"].as_array().into_iter().flatten() {
            lines.extend(text(&round["text"]).lines().map(str::to_owned));
            for call in round["calls"].as_array().into_iter().flatten() {
                let [name, arguments, state, result] =
                    ["name", "arguments", "state", "result"].map(|it| text(&call[it]));
                lines.push(format!(
                    "Tool call ({}): {name} {arguments}",
                    state.replace('_', " ")
                ));
                lines.extend(result.lines().map(|it| format!("  {it}")));
            }
        }
        lines.extend(text(&message["content"]).lines().map(str::to_owned));
        lines.push(String::new());
    }
    lines
}

pub(super) fn overview(home: &Path) -> Result<Vec<Value>> {
    let Response::Overview(json) = client(home).ask(&Request::Conversations(Kept::Overview))?
    else {
        return Err(other_answer());
    };
    Ok(serde_json::from_str(&json)?)
}

fn list(home: &Path) -> Result<Output> {
    let all = overview(home)?;
    let names = client(home).snapshot()?.snapshot.names();
    let line = |entry: &Value| {
        let text = |key: &str| entry[key].as_str();
        let place = text("computer").and_then(|id| id.parse().ok());
        let notes = [
            text("folder").map(|name| format!("in {name}")),
            text("branch_of").map(|id| format!("branch of {id}")),
            place.map(|node| format!("on {}", names.node(node))),
        ];
        let notes = Vec::from_iter(notes.into_iter().flatten()).join(", ");
        let line = [text("id"), text("title")]
            .map(Option::unwrap_or_default)
            .join(" ");
        if notes.is_empty() {
            line
        } else {
            format!("{line} ({notes})")
        }
    };
    let lines = Vec::from_iter(all.iter().map(line));
    Ok(Output::new(json!({ "conversations": all }), lines))
}

fn computers(linked: &Outcome<Linked>) -> Output {
    let Linked {
        computers,
        copies,
        missing,
        fault,
    } = &linked.value;
    if computers.is_empty() {
        let none = "No other computer is linked and in your networks. `mesh-node conversations \
                    link` links one.";
        return Output::of(linked, [none]);
    }
    let mut lines = vec!["Your chats are shared with:".to_owned()];
    lines.extend(computers.iter().map(|it| match it.state {
        "isolated" => format!("  {} (paused, because auto-gossip is off)", it.name),
        "suspended" => format!(
            "  {} (suspended until you run `mesh-node access keep`)",
            it.name
        ),
        "unlinked" => format!("  {} (has lost the link; link it again)", it.name),
        state => format!("  {} ({state})", it.name),
    }));
    lines.push(match (copies, missing) {
        _ if computers.iter().any(|it| it.state == "unlinked") => {
            "A computer that has lost the link gets no chats and no copies.".to_owned()
        }
        (true, 0) => "Each computer keeps a copy of every chat.".to_owned(),
        (true, _) => format!("Each computer keeps a copy of every chat. Still to copy: {missing}."),
        (false, _) => "A chat opens only while the computer that has it is online. `mesh-node \
                       conversations copies on` keeps copies everywhere."
            .to_owned(),
    });
    lines.extend(fault.clone());
    Output::of(linked, lines)
}

fn move_to(home: &Path, selection: Selection, to: Option<NodeId>) -> Result<Output> {
    let Selection {
        mut ids, folder, ..
    } = selection;
    if ids.is_empty() {
        let wanted = folder
            .as_ref()
            .map(|name| composed(name.trim()).to_lowercase());
        let is_meant = |entry: &&Value| {
            let own = entry["folder"].as_str().map(str::to_lowercase);
            entry["own"] == true && (wanted.is_none() || own == wanted)
        };
        let all = overview(home)?;
        ids = (all.iter().filter(is_meant))
            .filter_map(|it| Some(it["id"].as_str()?.to_owned()))
            .collect();
        if let Some(name) = folder.filter(|_| ids.is_empty()) {
            bail!("There is no folder called {name}.");
        }
    }
    let moved = client(home).move_chats(&ids, to)?;
    let place = match to {
        Some(node) => client(home).snapshot()?.snapshot.names().node(node),
        None => "this computer".to_owned(),
    };
    let (count, all) = (moved.value.moved, moved.value.moved + moved.value.failed);
    let mut output = Output::of(&moved, [format!("Moved {count} of {all} to {place}.")]);
    output.faults.extend(moved.value.reason);
    output.is_failure = count < all;
    Ok(output)
}
