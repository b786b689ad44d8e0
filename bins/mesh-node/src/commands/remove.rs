//! `mesh-node remove`: ends the membership of a person, or of one computer.

use super::client;
use crate::cli::Remove as Arguments;
use crate::print::{self, Output};
use anyhow::{Result, ensure};
use node::operations::{Error, Guest, Remove};
use std::io::{self, IsTerminal};
use std::path::Path;

const REVOKED: &str = "The ticket or link that they joined with no longer works, even for other \
                       computers that share it. Create a new one to add a computer.";

pub(super) fn run(home: &Path, arguments: &Arguments) -> Result<Output> {
    let is_said = arguments.keep_guests || arguments.with_guests;
    let mut asked = Remove {
        network: arguments.of.network.clone(),
        name: arguments.name.clone(),
        keep_guests: is_said.then_some(arguments.keep_guests),
        keep: arguments.keep.clone(),
    };
    let outcome = match client(home).run(asked.clone()) {
        Err(Error::GuestsUndecided(guests)) if io::stdin().is_terminal() => {
            (asked.keep_guests, asked.keep) = (Some(false), who_stays(&asked.name, &guests)?);
            client(home).run(asked)?
        }
        outcome => outcome?,
    };
    let removal = &outcome.value;
    let stays = |name: &String| match removal.codes.iter().find(|it| it.name == *name) {
        Some(it) => format!(
            "{name} is offline. To stay in the network, it must run: mesh-node join {}",
            it.code
        ),
        None => format!("{name} stays, with a new invitation."),
    };
    let last = if removal.removed.is_empty() {
        "The invitation was revoked.".to_owned()
    } else {
        format!(
            "Removed from {}: {}.",
            removal.network,
            removal.removed.join(", ")
        )
    };
    let mut output = Output::of(&outcome, removal.stayed.iter().map(stays).chain([last]));
    output
        .notes
        .extend((!removal.removed.is_empty()).then(|| REVOKED.to_owned()));
    Ok(output)
}

/// Asks about each guest, and returns the ids of those who stay.
fn who_stays(host: &str, guests: &[Guest]) -> Result<Vec<String>> {
    let all = Vec::from_iter(guests.iter().map(|it| &*it.name)).join(", ");
    print::note(&format!(
        "Removing {host} would also remove these guests: {all}."
    ));
    let mut staying = Vec::new();
    for guest in guests {
        let answer = print::ask(&format!("Keep {}? [Y/n]", guest.name))?;
        ensure!(!answer.is_empty(), "Nobody was removed.");
        if !answer.trim().to_lowercase().starts_with('n') {
            staying.push(guest.node.to_string());
        }
    }
    Ok(staying)
}
