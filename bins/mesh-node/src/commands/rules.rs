//! Rules for what one lends: `mesh-node pause`, `resume`, `lend-memory` and `limit`.

use super::client;
use crate::cli::LimitCommand;
use crate::print::Output;
use anyhow::Result;
use messages::Name;
use node::lending::Limit;
use node::operations::{LendMemory, NetworkWideLimits, Pause, SetLimit, SetNetworkLimit, Unlimit};
use std::collections::BTreeMap;
use std::path::Path;

pub(super) fn pause(home: &Path, is_paused: bool) -> Result<Output> {
    let outcome = client(home).run(Pause { paused: is_paused })?;
    let line = match (is_paused, outcome.value.when_idle) {
        (true, _) => {
            "paused: no member or guest can use this computer until you run `mesh-node resume`"
        }
        (false, true) => "resumed: members can use this computer while you are not using it",
        (false, false) => {
            "resumed: members can use this computer, subject to each network's settings"
        }
    };
    Ok(Output::of(&outcome, [line]))
}

/// A shell makes two words of `20 GB`.
pub(super) fn lend_memory(home: &Path, words: &[String]) -> Result<Output> {
    let size = (!words.is_empty()).then(|| words.join(" "));
    let outcome = client(home).run(LendMemory { size })?;
    let line = match outcome.value.memory.map(node::size) {
        Some(size) => format!("Members may borrow {size} of memory to run parts of their models."),
        None => "Members may not borrow memory.".to_owned(),
    };
    Ok(Output::of(&outcome, [line]))
}

pub(super) fn limit(home: &Path, command: &LimitCommand) -> Result<Output> {
    let limit = SetLimit {
        person: command.person.clone(),
        requests_per_day: command.per_day.requests_per_day,
        tokens_per_day: command.per_day.tokens_per_day,
        keep_other: !(command.none || command.only),
    };
    if command.network_wide {
        let outcome = client(home).run(SetNetworkLimit {
            network: command.network.clone(),
            limit,
            unset: command.unset,
        })?;
        return Ok(Output::of(&outcome, network_lines(&outcome.value)));
    }
    let outcome = match command.person.clone() {
        Some(person) if command.unset => client(home).run(Unlimit { person })?,
        Some(_) | None => client(home).run(limit)?,
    };
    let limits = &outcome.value;
    let mut lines = limit_lines(&limits.persons, limits.everybody);
    lines.extend(limits.networks.iter().flat_map(network_lines));
    Ok(Output::of(&outcome, lines))
}

fn limit_lines(persons: &BTreeMap<Name, Limit>, everybody: Limit) -> Vec<String> {
    let own = persons
        .iter()
        .map(|(name, limit)| format!("{name}: {}", in_words(*limit)));
    let rest = if persons.is_empty() {
        "each person"
    } else {
        "everyone else"
    };
    own.chain([format!("{rest}: {}", in_words(everybody))])
        .collect()
}

fn network_lines(limits: &NetworkWideLimits) -> Vec<String> {
    let used = limits.used.iter().map(|(name, used)| {
        format!(
            "used today by {name}: {} requests and {} tokens",
            used.requests,
            used.tokens()
        )
    });
    let rows = limit_lines(&limits.persons, limits.everybody)
        .into_iter()
        .chain(used);
    let head = format!("On all computers of {} together:", limits.name);
    [head]
        .into_iter()
        .chain(rows.map(|row| format!("  {row}")))
        .collect()
}

pub(super) fn in_words(limit: Limit) -> String {
    match (limit.requests_per_day, limit.tokens_per_day) {
        (None, None) => "no limit".to_owned(),
        (Some(requests), None) => format!("{requests} requests a day"),
        (None, Some(tokens)) => format!("{tokens} tokens a day"),
        (Some(requests), Some(tokens)) => format!("{requests} requests and {tokens} tokens a day"),
    }
}
