//! `mesh-node conversations`: the chats that the page has saved, and the computers that share them.

use super::{client, node_of};
use crate::cli::{ConversationsCommand, Selection};
use crate::print::Output;
use anyhow::{Result, bail};
use messages::{NodeId, Speaker};
use node::operations::{
    Copies, FindLinked, Link, LinkStep, Linked, MoveChats, Moved, Outcome, ReadLinked, Unlink,
    composed,
};
use node::{ChatOverview, DeleteChat, ListChats, ReadChat, ReadWholeChat, SetFolder};
use serde_json::{Value, json};
use std::path::Path;

/// The ids that fit into one call.
const MOVED_MAX: usize = 1_000;

pub(super) fn run(home: &Path, command: ConversationsCommand) -> Result<Output> {
    let id_of = |text: String| text.trim().to_lowercase();
    let client = client(home);
    Ok(match command {
        ConversationsCommand::List { node: None } => list(home)?,
        ConversationsCommand::List { node: Some(peer) } => {
            let list = client
                .run_at(Some(node_of(home, &peer)?), ListChats {})?
                .value;
            let lines = list.iter().map(|it| format!("{} {}", it.id, it.title));
            Output::new(json!({ "conversations": list }), lines)
        }
        ConversationsCommand::Show { id, node: None } => show(home, id_of(id))?,
        ConversationsCommand::Show {
            id,
            node: Some(peer),
        } => {
            let turns = client.run_at(Some(node_of(home, &peer)?), ReadChat { id: id_of(id) })?;
            let messages = Vec::from_iter(turns.value.iter().map(|it| json!(it)));
            Output::new(json!({ "messages": messages }), lines_of(&messages))
        }
        ConversationsCommand::Delete { id } => {
            let deleted = client.run(DeleteChat { id: id_of(id) })?;
            Output::of(&deleted.map(|_| json!({ "deleted": true })), ["deleted"])
        }
        ConversationsCommand::Folder { id, name } => {
            let (id, name) = (id_of(id), composed(&name.unwrap_or_default()));
            client.run(SetFolder { id, name })?;
            Output::new(json!({ "done": true }), ["Done."])
        }
        ConversationsCommand::Link { code } => {
            let code = (!code.is_empty()).then(|| code.concat());
            link(client.run(Link { code })?)
        }
        ConversationsCommand::Unlink { computer } => computers(&client.run(Unlink { computer })?),
        ConversationsCommand::Computers => computers(&client.run(ReadLinked {})?),
        ConversationsCommand::Copies { are_kept } => {
            computers(&client.run(Copies { on: are_kept })?)
        }
        ConversationsCommand::Pull(selection) => move_to(home, selection, None)?,
        ConversationsCommand::Push { selection, to } => {
            let to = match (to, &client.get(ReadLinked {})?.computers[..]) {
                (Some(text), _) => client.get(FindLinked { text })?,
                (None, [only]) => only.id,
                (None, []) => client.get(FindLinked {
                    text: String::new(),
                })?,
                (None, several) => {
                    let names = Vec::from_iter(several.iter().map(|it| &*it.name)).join(", ");
                    bail!("Choose a computer with `--to`: {names}.")
                }
            };
            move_to(home, selection, Some(to))?
        }
    })
}

fn link(step: Outcome<LinkStep>) -> Output {
    let made = match step.value.clone() {
        LinkStep::Done(linked) => return computers(&step.map(|_| linked)),
        LinkStep::Code(made) => made,
    };
    let command = format!("  mesh-node conversations link {}", made.code);
    let how = "Run this on your other computer. The code works once, for ten minutes.";
    let warning = "Do not give it to anyone else: that computer gets all of your chats.";
    Output::of(&step, [how, &command, warning])
}

fn show(home: &Path, id: String) -> Result<Output> {
    let chat = client(home).run(ReadWholeChat { id })?;
    let mut lines = lines_of(&chat.value.messages);
    if !chat.value.others.is_empty() {
        lines.extend(["In other versions of this chat:", ""].map(str::to_owned));
        lines.extend(lines_of(&chat.value.others));
    }
    Ok(Output::of(&chat, lines))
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

fn list(home: &Path) -> Result<Output> {
    let all = client(home).get(ChatOverview {})?;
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
    lines.extend(computers.iter().map(|it| match &*it.state {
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
        let all = client(home).get(ChatOverview {})?;
        ids = (all.iter().filter(is_meant))
            .filter_map(|it| Some(it["id"].as_str()?.to_owned()))
            .collect();
        if let Some(name) = folder.filter(|_| ids.is_empty()) {
            bail!("There is no folder called {name}.");
        }
    }
    let mut moved = Outcome::from(Moved::default());
    for ids in ids.chunks(MOVED_MAX).map(<[_]>::to_vec) {
        let (all, part) = (&mut moved.value, client(home).get(MoveChats { ids, to })?);
        (all.moved, all.failed) = (all.moved + part.moved, all.failed + part.failed);
        all.reason = all.reason.take().or(part.reason);
    }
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
