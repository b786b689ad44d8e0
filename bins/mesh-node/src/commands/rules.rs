//! Rules for what one lends: `mesh-node pause`, `resume`, `lend-memory`, `limit` and `keys`.

use super::view::name_of;
use super::{answer_if_running, config};
use crate::cli::{Keys, LimitCommand, PerDay};
use crate::print::Output;
use anyhow::{Context, Error, Result, ensure};
use node::ApiKey;
use node::control::Request;
use node::lending::{KEYS_MAX, Key, Limit, PERSONS_MAX, Rules};
use node::store::random_bytes;
use serde_json::{Value, json};
use std::path::Path;

pub(super) fn read(home: &Path) -> Result<Rules> {
    node::read_rules(home).map_err(Error::msg)
}

/// Changes the rules. They hold at once where the node runs.
pub(super) fn edit(home: &Path, change: impl FnOnce(&mut Rules) -> Result<()>) -> Result<Rules> {
    let _edit = config::begin(home)?;
    let before = read(home)?;
    let mut rules = before.clone();
    change(&mut rules)?;
    if rules != before {
        node::write_rules(home, &rules).map_err(Error::msg)?;
        let told = answer_if_running(home, &Request::Rules);
        told.context("the change is saved, and holds from the node's next start on")?;
    }
    Ok(rules)
}

pub(super) fn pause(home: &Path, is_paused: bool) -> Result<Output> {
    let rules = edit(home, |rules| {
        rules.is_paused = is_paused;
        Ok(())
    })?;
    let line = match (is_paused, rules.when_idle) {
        (true, _) => {
            "paused: no member of any network can use this computer until `mesh-node resume`"
        }
        (false, true) => "resumed: members can use this computer while you do not",
        (false, false) => "resumed: members can use this computer, as each network's settings say",
    };
    Ok(Output::new(json!({ "paused": is_paused }), [line]))
}

pub(super) fn lend_memory(home: &Path, size: Option<&str>) -> Result<Output> {
    let memory = match size.map(str::trim) {
        None => read(home)?.memory,
        Some(off) if off.eq_ignore_ascii_case("off") || off == "0" => None,
        Some(size) => {
            let bytes = crate::llama::bytes(size)
                .ok()
                .filter(|bytes| *bytes >= 1 << 20);
            Some(
                bytes
                    .context("write a whole number with its unit, as in 20GiB or 500MiB, or off")?,
            )
        }
    };
    if size.is_some() {
        edit(home, |rules| {
            rules.memory = memory;
            Ok(())
        })?;
        if memory.is_none() {
            node::remove_stages(home);
        }
    }
    let line = match memory.map(node::size) {
        Some(size) => format!("members may borrow {size} of memory, for parts of their models"),
        None => "members may borrow no memory".to_owned(),
    };
    Ok(Output::new(json!({ "memory": memory }), [line]))
}

pub(super) fn limit(home: &Path, command: &LimitCommand) -> Result<Output> {
    let person = command.person.as_deref().map(name_of).transpose()?;
    let person = person.map(|name| name.folded());
    let is_change = command.per_day.is_set() || command.none || command.unset || command.only;
    let rules = edit(home, |rules| {
        let everybody = rules.everybody;
        let limit = match person {
            _ if !is_change => return Ok(()),
            Some(person) if command.unset => {
                let had = rules.persons.remove(&person);
                return had
                    .map(drop)
                    .with_context(|| format!("{person} has no limit of their own"));
            }
            Some(person) => rules.persons.entry(person).or_insert(everybody),
            None => &mut rules.everybody,
        };
        let kept = if command.per_day.is_set() && !command.only {
            *limit
        } else {
            Limit::default()
        };
        *limit = command.per_day.over(kept);
        let most = PERSONS_MAX;
        ensure!(
            rules.persons.len() <= most,
            "at most {most} persons have a limit of their own"
        );
        Ok(())
    })?;
    let persons = rules.persons.iter();
    let lines = persons.map(|(name, limit)| format!("{name}: {}", in_words(*limit)));
    let rest = if rules.persons.is_empty() {
        "each person"
    } else {
        "each other person"
    };
    let lines = lines.chain([format!("{rest}: {}", in_words(rules.everybody))]);
    let json = json!({
        "everybody": rules.everybody,
        "persons": rules.persons,
        "paused": rules.is_paused,
        "when_idle": rules.when_idle,
    });
    Ok(Output::new(json, lines))
}

impl PerDay {
    const fn is_set(&self) -> bool {
        self.requests_per_day.is_some() || self.tokens_per_day.is_some()
    }

    fn over(&self, limit: Limit) -> Limit {
        Limit {
            requests_per_day: self.requests_per_day.or(limit.requests_per_day),
            tokens_per_day: self.tokens_per_day.or(limit.tokens_per_day),
        }
    }
}

fn in_words(limit: Limit) -> String {
    match (limit.requests_per_day, limit.tokens_per_day) {
        (None, None) => "no limit".to_owned(),
        (Some(requests), None) => format!("{requests} requests a day"),
        (None, Some(tokens)) => format!("{tokens} tokens a day"),
        (Some(requests), Some(tokens)) => format!("{requests} requests and {tokens} tokens a day"),
    }
}

pub(super) fn keys(home: &Path, command: &Keys) -> Result<Output> {
    match command {
        Keys::New { name, per_day } => {
            let name = name_of(name)?.folded();
            let random = random_bytes().context("the system gives no random numbers")?;
            let digits: Vec<String> = random[..20].iter().map(|it| format!("{it:02x}")).collect();
            let text = format!("{}{}", Key::PREFIX, digits.concat());
            let (digest, limit) = (ApiKey::digest_of(&text), per_day.over(Limit::default()));
            edit(home, |rules| {
                let before = rules.keys.insert(name.clone(), Key { digest, limit });
                ensure!(
                    before.is_none(),
                    "there is a key {name} already: revoke it first"
                );
                ensure!(
                    rules.keys.len() <= KEYS_MAX,
                    "a node has at most {KEYS_MAX} keys"
                );
                Ok(())
            })?;
            let output = Output::new(json!({ "name": name, "key": text }), [text]);
            Ok(output.note(format!(
                "The key {name} is shown only now: {}.",
                in_words(limit)
            )))
        }
        Keys::List => {
            let keys = read(home)?.keys;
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
            edit(home, |rules| {
                let none = || format!("there is no key {name}: `mesh-node keys list` shows them");
                rules.keys.remove(&name).map(drop).with_context(none)
            })?;
            Ok(Output::new(json!({ "revoked": name }), ["revoked"]))
        }
    }
}
