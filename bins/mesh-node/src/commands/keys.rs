//! `mesh-node keys`.

use super::client;
use super::rules::in_words;
use crate::cli::{Keys, KindOfKey, NewKey};
use crate::print::Output;
use anyhow::{Context, Result};
use messages::access::NamedKey;
use node::ApiKey;
use node::lending::{Key, KeyKind, Limit};
use node::operations::{AddKey, AddNetworkKey, KeyRow, ListKeys, RevokeKey, name_of};
use node::store::random_bytes;
use serde_json::json;
use std::path::Path;

pub(super) fn run(home: &Path, command: &Keys) -> Result<Output> {
    match command {
        Keys::New(new) => create(home, new),
        Keys::List => {
            let outcome = client(home).run(ListKeys {})?;
            Ok(Output::of(&outcome, outcome.value.keys.iter().map(line)))
        }
        Keys::Revoke { name } => {
            let json = json!({ "revoked": name_of(name)?.folded() });
            Ok(Output::of(
                &client(home)
                    .run(RevokeKey { name: name.clone() })?
                    .map(|_| json),
                ["revoked"],
            ))
        }
    }
}

fn line(key: &KeyRow) -> String {
    let kind = key.kind.map(|it| it.name().to_owned());
    let network = key
        .network
        .as_ref()
        .map(|it| format!("on the entries of {it}"));
    let parts = [
        (key.kind != Some(KeyKind::Metrics)).then(|| in_words(key.limit)),
        kind,
        network,
    ];
    format!(
        "{}: {}",
        key.name,
        Vec::from_iter(parts.into_iter().flatten()).join(", ")
    )
}

fn create(home: &Path, new: &NewKey) -> Result<Output> {
    let name = name_of(&new.name)?.folded();
    let random = random_bytes().context("Could not get random numbers from the system")?;
    let digits: Vec<String> = random[..20].iter().map(|it| format!("{it:02x}")).collect();
    let text = format!("{}{}", Key::PREFIX, digits.concat());
    let key = NamedKey {
        digest: ApiKey::digest_of(&text),
        kind: match new.kind {
            KindOfKey::Standard => KeyKind::Standard,
            KindOfKey::Personal => KeyKind::Personal,
            KindOfKey::Background => KeyKind::Background,
            KindOfKey::Metrics => KeyKind::Metrics,
        },
    };
    let limit = Limit {
        requests_per_day: new.per_day.requests_per_day,
        tokens_per_day: new.per_day.tokens_per_day,
    };
    let created = |name| {
        let limit = in_words(limit);
        format!("Created the key {name} ({limit}). Copy it now: it will not be shown again.")
    };
    if new.network_wide {
        let network = new.network.clone();
        let id = client(home).get(AddNetworkKey {
            network,
            name,
            key,
            limit,
        })?;
        let output = Output::new(json!({ "name": id, "key": text }), [text]).note(created(id));
        return Ok(
            output.note("It works on each computer that has run `mesh-node network set entry on`.")
        );
    }
    let proxy_keys = client(home).rules()?.rules.proxy_keys != Some(false);
    let added = client(home).run(AddKey {
        name: name.clone(),
        key,
        limit,
    })?;
    let added = added.map(|_| json!({ "name": name, "key": text }));
    let mut output = Output::of(&added, [text]).note(created(name));
    output.json["proxy_keys"] = proxy_keys.into();
    Ok(match proxy_keys {
        true => output,
        false => output.note("Requests through a proxy need no key, because proxy-keys is off."),
    })
}
