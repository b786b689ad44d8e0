//! Rules for what one lends: `mesh-node pause`, `resume`, `lend-memory`, `limit` and `keys`.

use super::client;
use crate::cli::{Keys, LimitCommand};
use crate::print::Output;
use anyhow::{Context, Result, ensure};
use messages::Name;
use node::ApiKey;
use node::commands::{NetworkWideLimits, SetLimit, SetNetworkLimit, name_of};
use node::lending::{KEYS_MAX, Key, Limit};
use node::store::random_bytes;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::Path;

pub(super) fn pause(home: &Path, is_paused: bool) -> Result<Output> {
    let outcome = client(home).pause(is_paused)?;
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
    let outcome = client(home).lend_memory(size.as_deref())?;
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
        let outcome = client(home).set_network_limit(&SetNetworkLimit {
            network: command.network.clone(),
            limit,
            unset: command.unset,
        })?;
        return Ok(Output::of(&outcome, network_lines(&outcome.value)));
    }
    let outcome = match &command.person {
        Some(person) if command.unset => client(home).unset_limit(person)?,
        Some(_) | None => client(home).set_limit(&limit)?,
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

fn in_words(limit: Limit) -> String {
    match (limit.requests_per_day, limit.tokens_per_day) {
        (None, None) => "no limit".to_owned(),
        (Some(requests), None) => format!("{requests} requests a day"),
        (None, Some(tokens)) => format!("{tokens} tokens a day"),
        (Some(requests), Some(tokens)) => format!("{requests} requests and {tokens} tokens a day"),
    }
}

/// Turns `proxy-keys` on, unless the owner has made a choice. It is a change of its own, because a
/// running node of an earlier release takes the key but not this setting.
fn with_proxy_keys(home: &Path, chosen: Option<bool>, output: Output) -> Output {
    let mut output = match chosen.ok_or_else(|| client(home).set_proxy_keys(true)) {
        Ok(true) => output,
        Ok(false) => {
            output.note("Requests through a proxy need no key, because proxy-keys is off.")
        }
        Err(Ok(_)) => output.note(
            "From now on, requests that a proxy forwards need a key. Programs on this computer do \
             not, and neither does a proxy that adds no header such as X-Forwarded-For. To undo \
             this, run `mesh-node network set proxy-keys off`.",
        ),
        Err(Err(_)) => {
            return output.warn(
                "Requests through a proxy still need no key. Restart mesh-node, then run \
                 `mesh-node network set proxy-keys on`.",
            );
        }
    };
    output.json["proxy_keys"] = chosen.unwrap_or(true).into();
    output
}

pub(super) fn keys(home: &Path, command: &Keys) -> Result<Output> {
    match command {
        Keys::New { name, per_day } => {
            let name = name_of(name)?.folded();
            let random = random_bytes().context("Could not get random numbers from the system")?;
            let digits: Vec<String> = random[..20].iter().map(|it| format!("{it:02x}")).collect();
            let text = format!("{}{}", Key::PREFIX, digits.concat());
            let digest = ApiKey::digest_of(&text);
            let limit = Limit {
                requests_per_day: per_day.requests_per_day,
                tokens_per_day: per_day.tokens_per_day,
            };
            let edited = client(home).edit_rules(|rules| {
                let before = rules.keys.insert(name.clone(), Key { digest, limit });
                ensure!(
                    before.is_none(),
                    "A key named {name} already exists. Revoke it first, or choose another name."
                );
                ensure!(
                    rules.keys.len() <= KEYS_MAX,
                    "A computer can have at most {KEYS_MAX} API keys."
                );
                Ok(())
            })?;
            let output = Output::new(json!({ "name": name, "key": text }), [text]);
            let output = output.unsaved(edited.is_unsaved);
            let output = output.note(format!(
                "Created the key {name} ({}). Copy it now: it will not be shown again.",
                in_words(limit)
            ));
            Ok(with_proxy_keys(home, edited.rules.proxy_keys, output))
        }
        Keys::List => {
            let keys = client(home).rules()?.rules.keys;
            let row = |(name, key): (&_, &Key)| {
                let mut row = json!(key.limit);
                row["name"] = json!(name);
                row
            };
            let rows: Vec<Value> = keys.iter().map(row).collect();
            let lines = keys
                .iter()
                .map(|(name, key)| format!("{name}: {}", in_words(key.limit)));
            Ok(Output::new(json!({ "keys": rows }), lines))
        }
        Keys::Revoke { name } => {
            let name = name_of(name)?.folded();
            let edited = client(home).edit_rules(|rules| {
                let none = || {
                    format!(
                        "There is no key named {name}. Run `mesh-node keys list` to see the keys."
                    )
                };
                rules.keys.remove(&name).map(drop).with_context(none)
            })?;
            Ok(Output::new(json!({ "revoked": name }), ["revoked"]).unsaved(edited.is_unsaved))
        }
    }
}
