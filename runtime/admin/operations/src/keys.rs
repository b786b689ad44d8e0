//! Named API keys, of this computer or of a whole network.

use crate::network_limits::{limits_in, publish_for_lender};
use crate::rules::{edit_rules, set_rule};
use crate::{Done, Error, Node, Outcome, name_of, operations};
use lending::key_fact;
use messages::access::NamedKey;
use messages::lending::{KEYS_MAX, Key, KeyKind, Limit};
use messages::{Name, SharedKey};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Revocations are kept for ever. With the deleted keys, they may take half of the records that an
/// owner can publish.
const ISSUED_MAX: usize = 1_024;

operations! { node, asked;
    /// Add a key that only this computer accepts.
    json "add_key" AddKey { name: Name, key: NamedKey, limit: Limit } -> Done, Local
        => add_key(node, &asked.name, asked.key, asked.limit);
    /// Add a key that every entry of a network accepts, and return its id.
    json "add_network_key" AddNetworkKey {
        network: Option<String>, name: Name, key: NamedKey, limit: Limit
    } -> Name, Local => add_network_key(node, &asked);
    /// List the keys. A network's are shown on its owners and entries, while they run.
    json "keys" ListKeys {} -> KeyList, Owner => keys(node);
    /// Revoke this computer's key of that name, or else a network's.
    json "revoke_key" RevokeKey { name: String } -> Done, Owner => revoke_key(node, &asked.name);
}

/// The keys of this computer and of its networks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KeyList {
    /// This computer's own come first.
    pub keys: Vec<KeyRow>,
}

/// A key, without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KeyRow {
    /// Its name in usage and logs.
    pub name: Name,
    /// Its daily limit.
    #[serde(flatten)]
    pub limit: Limit,
    /// Absent for a standard key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kind: Option<KeyKind>,
    /// The name of the network whose entries accept it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub network: Option<String>,
}

/// Whether `name` is a network-wide key's id, or the name that the key was given.
fn is_named(id: &Name, name: &Name) -> bool {
    id == name || id.rsplit_once('.').is_some_and(|it| it.0 == &**name)
}

fn exists(name: &Name) -> Error {
    Error::Refused(format!(
        "A key named {name} already exists. Revoke it first, or choose another name."
    ))
}

/// Adds a key that only this computer accepts.
pub(crate) fn add_key(
    node: &Node,
    name: &Name,
    key: NamedKey,
    limit: Limit,
) -> Result<Outcome<Done>, Error> {
    let NamedKey { digest, kind } = key;
    let edited = edit_rules(node, |rules| {
        if rules
            .keys
            .insert(name.clone(), Key { digest, limit })
            .is_some()
        {
            return Err(exists(name));
        }
        if rules.keys.len() > KEYS_MAX {
            return Err(Error::Refused(format!(
                "A computer can have at most {KEYS_MAX} API keys."
            )));
        }
        rules.key_kinds.remove(name);
        (rules.key_kinds).extend((kind != KeyKind::Standard).then(|| (name.clone(), kind)));
        Ok(())
    })?;
    let warning = platform::home::is_restored(&node.home).then(|| {
        "After a restore, keys work only once you have run `mesh-node access keep`.".to_owned()
    });
    Ok(Outcome::done().unsaved(edited.is_unsaved).warn(warning))
}

/// Adds a key that every entry of a network accepts, and returns its id.
fn add_network_key(node: &Node, asked: &AddNetworkKey) -> Result<Name, Error> {
    let (network, name, key, limit) = (
        asked.network.as_deref(),
        &asked.name,
        asked.key,
        asked.limit,
    );
    network.map(|it| node.ensure_one_network(it)).transpose()?;
    let network = node.meant_network(network)?;
    let (before, most) = (limits_in(node, network.id)?, SharedKey::NAME_BYTES_MAX);
    let refuse = |why| Err(Error::Refused(why));
    if !network.me.rank.is_owner() {
        return refuse(format!(
            "Only an owner of {} can make its keys.",
            network.name()
        ));
    } else if name.len() > most {
        return refuse(format!(
            "The name of a network's key can have at most {most} bytes."
        ));
    } else if before.keys.keys().any(|id| is_named(id, name)) {
        return Err(exists(name));
    } else if before.keys.len() >= KEYS_MAX || before.keys.len() + before.revoked_keys >= ISSUED_MAX
    {
        return refuse(format!(
            "A network can have {KEYS_MAX} keys at once, and {ISSUED_MAX} including revoked \
             ones."
        ));
    }
    let id = SharedKey::id(name, key.digest);
    let key = Some(key);
    let fact = key_fact(&id, Some(SharedKey { key, limit }));
    let after = publish_for_lender(node, network.id, fact, |it| it.keys.contains_key(&id))?;
    if !after.keys.contains_key(&id) {
        publish_for_lender(node, network.id, key_fact(&id, None), |_| true)?;
        return refuse("The key did not take effect. Restart mesh-node, and try again.".to_owned());
    }
    Ok(id)
}

/// Lists the keys. A network's are shown on its owners and entries, while they run.
pub(crate) fn keys(node: &Node) -> Result<Outcome<KeyList>, Error> {
    let status = node.rules()?;
    let own = status.rules.keys.iter().map(|(name, key)| KeyRow {
        name: name.clone(),
        limit: key.limit,
        kind: status.rules.key_kinds.get(name).copied(),
        network: None,
    });
    let mut keys = Vec::from_iter(own);
    for (id, shared) in status
        .networks
        .into_iter()
        .filter(|it| !it.1.keys.is_empty())
    {
        let network = node.network(id)?;
        if network.me.rank.is_owner() || status.rules.entry == Some(id) {
            keys.extend(shared.keys.into_iter().map(|(name, it)| {
                KeyRow {
                    name,
                    limit: it.limit,
                    kind: it
                        .key
                        .map(|it| it.kind)
                        .filter(|it| *it != KeyKind::Standard),
                    network: Some(network.name()),
                }
            }));
        }
    }
    Ok(Outcome::new(KeyList { keys }))
}

/// Revokes this computer's key of that name, or else a network's.
pub(crate) fn revoke_key(node: &Node, name: &str) -> Result<Outcome<Done>, Error> {
    let (name, mut is_own) = (name_of(name)?.folded(), false);
    let edited = set_rule(node, |rules| is_own = rules.keys.remove(&name).is_some())?;
    let shared =
        (edited.networks.iter()).flat_map(|(network, it)| it.keys.keys().map(|id| (*network, id)));
    let found = Vec::from_iter(shared.filter(|(_, id)| is_named(id, &name)));
    if is_own {
        let warning = found
            .first()
            .map(|(_, id)| format!("The network's key {id} is still valid."));
        return Ok(Outcome::done().unsaved(edited.is_unsaved).warn(warning));
    }
    let [(network, id)] = found[..] else {
        let count = if found.is_empty() {
            "no"
        } else {
            "more than one"
        };
        return Err(Error::Refused(format!(
            "There is {count} key named {name}. Run `mesh-node keys list` to see the keys. \
             Those of a network are known only while mesh-node runs."
        )));
    };
    let network = node.network(network)?;
    if !network.me.rank.is_owner() {
        return Err(Error::Refused(format!(
            "Only an owner of {} can revoke {id}. To refuse all of that network's keys here, \
             run `mesh-node network set entry off`.",
            network.name()
        )));
    }
    let fact = key_fact(id, None);
    publish_for_lender(node, network.id, fact, |it| !it.keys.contains_key(id))?;
    Ok(Outcome::done())
}
