//! `mesh-node send` and `mesh-node transfers`.

use super::client;
use crate::cli::{Send, TransfersCommand};
use crate::print::{self, Output};
use anyhow::{Result, bail};
use node::operations::{
    Accept, Cancel, ListTransfers, Node, Outcome, ReadTransfer, Receiver, SendFile, Transfer,
    receivers,
};
use std::io::{self, IsTerminal, Write};
use std::path::Path;
use std::time::Duration;

/// How often a command that waits asks for the progress.
const POLL: Duration = Duration::from_millis(100);

pub(super) fn send(home: &Path, arguments: &Send, as_json: bool) -> Result<Output> {
    let client = client(home);
    let to = choose(
        &arguments.person,
        receivers(&client, &arguments.person)?,
        as_json,
    )?;
    let offered = client.run(SendFile::new(&arguments.file, to.id)?)?;
    let Transfer { name, bytes, .. } = &offered.value;
    let said = format!("Offered {name} ({}) to {}.", size(*bytes), to.name);
    if arguments.no_wait {
        return Ok(Output::of(&offered, [said]));
    }
    if !as_json {
        print::note(&format!(
            "{said} If you press Ctrl-C, it continues in the background."
        ));
    }
    follow(&client, offered, as_json)
}

/// A name proves nothing, so the user decides if it fits several computers.
fn choose(text: &str, mut fitting: Vec<Receiver>, as_json: bool) -> Result<Receiver> {
    fitting.sort_by(|a, b| a.name.cmp(&b.name));
    if let [only] = &fitting[..] {
        return Ok(only.clone());
    }
    if as_json || !io::stdin().is_terminal() || !io::stderr().is_terminal() {
        let names = Vec::from_iter(fitting.iter().map(|it| &*it.name)).join(", ");
        bail!("{text} matches several computers: {names}. Name one of them.");
    }
    for (at, it) in fitting.iter().enumerate() {
        let state = if it.is_online { "" } else { " (offline)" };
        print::note(&format!("  {}. {}{state}", at + 1, it.name));
    }
    let answer = print::ask("Which computer should get it? Enter its number:")?;
    let number = answer.trim().trim_end_matches('.').parse::<usize>().ok();
    match number.and_then(|it| fitting.get(it.checked_sub(1)?)) {
        Some(chosen) => Ok(chosen.clone()),
        None => bail!("That is not one of the numbers. Nothing was sent."),
    }
}

pub(super) fn run(home: &Path, command: Option<TransfersCommand>, as_json: bool) -> Result<Output> {
    let client = client(home);
    let changed = match command {
        None => return list(&client),
        Some(TransfersCommand::Decline { id }) => client.run(Cancel { id })?,
        Some(TransfersCommand::Accept { id, no_wait: true }) => client.run(Accept { id })?,
        Some(TransfersCommand::Accept { id, .. }) => {
            return follow(&client, client.run(Accept { id })?, as_json);
        }
    };
    Ok(Output::of(&changed, [line(&changed.value)]))
}

fn list(client: &Node) -> Result<Output> {
    let listed = client.run(ListTransfers {})?;
    let all = &listed.value.transfers;
    let mut lines = Vec::from_iter(all.iter().map(line));
    if all.is_empty() {
        lines.push(
            "No files were sent or offered. `mesh-node send FILE PERSON` sends one.".to_owned(),
        );
    }
    let output = Output::of(&listed, lines);
    Ok(
        match all.iter().find(|it| it.incoming && it.state == "offered") {
            Some(Transfer { id, .. }) => output.note(format!(
                "To take a file, run `mesh-node transfers accept {id}`. `decline` refuses it."
            )),
            None => output,
        },
    )
}

fn line(it: &Transfer) -> String {
    let direction = if it.incoming { "from" } else { "to" };
    let Transfer {
        id, name, computer, ..
    } = it;
    format!(
        "{id} {name} ({}) {direction} {computer}: {}",
        size(it.bytes),
        state(it)
    )
}

fn state(it: &Transfer) -> String {
    let state = match (&*it.state, &it.path) {
        ("offered", _) if it.incoming => "Waiting for your answer.".to_owned(),
        ("offered", _) => "Waiting for an answer.".to_owned(),
        ("accepted", _) => format!("{} of {}.", size(it.done), size(it.bytes)),
        ("done", Some(path)) => format!("Saved as {path}"),
        ("done", None) => "Sent.".to_owned(),
        ("declined", _) => "Declined.".to_owned(),
        ("cancelled", _) => "Cancelled.".to_owned(),
        _ => "Failed.".to_owned(),
    };
    Vec::from_iter([state].into_iter().chain(it.reason.clone())).join(" ")
}

/// Shows the progress until the transfer has ended: live in a terminal, and else at each tenth.
fn follow(client: &Node, mut now: Outcome<Transfer>, as_json: bool) -> Result<Output> {
    let (is_live, mut shown) = (!as_json && io::stderr().is_terminal(), None);
    while !now.value.has_ended() {
        let it = &now.value;
        let tenth = it.done.saturating_mul(10).checked_div(it.bytes);
        let step = Some((it.state.clone(), tenth, it.reason.clone()));
        if is_live {
            let _ = write!(
                io::stderr(),
                "\r\u{1b}[K{}",
                node::escape_controls(&state(it))
            );
        } else if !as_json && step != shown {
            print::note(&state(it));
        }
        shown = step;
        std::thread::sleep(POLL);
        now = client.run(ReadTransfer { id: it.id.clone() })?;
    }
    if is_live {
        let _ = write!(io::stderr(), "\r\u{1b}[K");
    }
    let mut output = Output::of(&now, [state(&now.value)]);
    if now.value.state != "done" {
        (output.faults, output.is_failure) = (std::mem::take(&mut output.lines), true);
    }
    Ok(output)
}

fn size(bytes: u64) -> String {
    match bytes {
        1 => "1 byte".to_owned(),
        0..1_000 => format!("{bytes} bytes"),
        1_000..1_000_000 => format!("{} kB", bytes / 1_000),
        _ => hub::gigabytes(bytes),
    }
}
