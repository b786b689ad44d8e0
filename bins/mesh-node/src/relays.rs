//! Relays of the node's own network: from the flag, or the file.

use crate::cli::Serve;
use crate::file::{File, place};
use anyhow::{Result, anyhow, ensure};
use messages::limits::RELAYS_MAX;
use messages::{RelayAccess, Serves};
use node::public_relays;
use std::path::Path;

#[cfg(test)]
mod tests;

/// Stands for the relays that anybody may use.
pub(crate) const PUBLIC: &str = "public";

/// The relays that are to be used. Errors name the flag, or the file and its key.
pub(crate) fn chosen(home: &Path, file: &File, serve: &Serve) -> Result<Vec<RelayAccess>> {
    let is_flag = !serve.relays.is_empty();
    let texts = if is_flag { &serve.relays } else { &file.relays };
    let at = || place(home, is_flag, if is_flag { "relay" } else { "relays" });
    let mut chosen: Vec<RelayAccess> = Vec::new();
    for text in texts {
        for access in named(text).map_err(|why| anyhow!("{}: {why}", at()))? {
            if !chosen
                .iter()
                .any(|known| known.relay.url == access.relay.url)
            {
                chosen.push(access);
            }
        }
    }
    // Relays of Nostr and STUN servers carry no packets: some public ones make room for them.
    let calls = chosen.iter().filter(|of| !of.relay.is_carrier()).count();
    if texts.iter().any(|text| is_public(text)) && chosen.len() - calls <= RELAYS_MAX {
        chosen.sort_by_key(|of| of.relay.is_carrier());
        chosen.truncate(RELAYS_MAX);
    }
    ensure!(
        chosen.len() <= RELAYS_MAX,
        "{}: a network can have at most {RELAYS_MAX} relays. `{PUBLIC}` counts as {}.",
        at(),
        public_relays().len()
    );
    Ok(chosen)
}

fn named(text: &str) -> Result<Vec<RelayAccess>> {
    if is_public(text) {
        let open = |relay| RelayAccess {
            relay,
            secret: None,
        };
        return Ok(public_relays().into_iter().map(open).collect());
    }
    Ok(vec![text.parse()?])
}

fn is_public(text: &str) -> bool {
    text.trim().eq_ignore_ascii_case(PUBLIC)
}

/// Warns what the operators of public relays see of a node that uses them. A relay of Nostr sees
/// less: `docs/guides/relay.md` says what.
pub(crate) fn log_relay_visibility(relays: &[RelayAccess]) {
    let open = |of: &&RelayAccess| of.relay.serves == Serves::Anybody && of.relay.is_carrier();
    let names: Vec<&str> = relays
        .iter()
        .filter(open)
        .map(|of| &*of.relay.url)
        .collect();
    let known = public_relays();
    for of in relays.iter().filter(open) {
        if !known.contains(&of.relay) {
            tracing::warn!(
                "{} is used as a public relay: if it is your own mesh-relay, use its full address, \
                 including the part after #",
                &*of.relay.url
            );
        }
    }
    if !names.is_empty() {
        tracing::warn!(
            "the operator of {} sees the addresses of this network's members, and when and how \
             much they send to each other, but never the content",
            names.join(", ")
        );
    }
}
