//! Daily limits that hold for a whole network.

use crate::accounts::invitees_named;
use crate::error::Error;
use crate::network::Network;
use crate::node::{Node, now};
use crate::operations;
use crate::outcome::{Outcome, text};
use crate::records::publish_once;
use crate::rules::{SetLimit, account_of, limit_after, why_unused};
use messages::gossip_store::Fact;
use messages::lender::NetworkLimits;
use messages::lending::{Account, Limit, PERSONS_MAX, Used};
use messages::{Name, NetworkId, SharedLimit, Wall};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// The lender hears of a record within milliseconds, unless an actor restarts.
const APPLY_POLLS: u32 = 100;
const APPLY_POLL: Duration = Duration::from_millis(30);

operations! { node, asked;
    /// Set a daily limit for a whole network. Only its owners can. Without a figure, read them.
    #[derive(Default)]
    #[serde(default)]
    task "network_limit" SetNetworkLimit {
        /// Without one: the network that this computer has joined, or else its own.
        network: Option<String>,
        /// For whom, and how much.
        limit: SetLimit,
        /// Whether the person gets the network's default limit instead.
        unset: bool,
    } -> NetworkWideLimits, Owner => set_network_limit(node, &asked);
}

/// The limits of one network, as this computer's user may see them: owners see everybody's, and
/// others their own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NetworkWideLimits {
    /// The network.
    #[serde(with = "text")]
    #[schemars(with = "String")]
    pub network: NetworkId,
    /// Its name.
    pub name: String,
    /// For each person who has no other limit.
    pub everybody: Limit,
    /// Those who have, by their names in lower case.
    pub persons: BTreeMap<Name, Limit>,
    /// What all computers together have served each person with a limit today.
    pub used: BTreeMap<Name, Used>,
}

impl NetworkWideLimits {
    fn new(network: &Network, mut limits: NetworkLimits) -> Self {
        if !network.me.rank.is_owner() {
            // An invitee is held to its host's limit or to its own.
            let own = [&network.me.account, &network.me.person];
            let own = own.map(|it| Account::Person(it.folded()).name());
            limits.persons.retain(|name, _| own.contains(name));
            limits.used.retain(|name, _| own.contains(name));
        }
        Self {
            network: network.id,
            name: network.name(),
            everybody: limits.everybody,
            persons: limits.persons,
            used: limits.used,
        }
    }
}

/// What the user may see of these limits. A network whose actors are restarting is left out.
pub(crate) fn visible_limits(
    node: &Node,
    all: Vec<(NetworkId, NetworkLimits)>,
) -> Vec<NetworkWideLimits> {
    let visible = |(id, limits)| Some(NetworkWideLimits::new(&node.network(id).ok()?, limits));
    all.into_iter().filter_map(visible).collect()
}

pub(crate) fn limits_in(node: &Node, network: NetworkId) -> Result<NetworkLimits, Error> {
    let mut all = node.rules()?.networks.into_iter();
    let found = all.find(|(id, _)| *id == network);
    Ok(found.map(|(_, limits)| limits).unwrap_or_default())
}

/// Sets a limit for a whole network. Without a figure it reads the limits.
pub(crate) fn set_network_limit(
    node: &Node,
    asked: &SetNetworkLimit,
) -> Result<Outcome<NetworkWideLimits>, Error> {
    if let Some(text) = &asked.network {
        node.ensure_one_network(text)?;
    }
    let network = node.meant_network(asked.network.as_deref())?;
    let (set, before) = (&asked.limit, limits_in(node, network.id)?);
    let has_figure = set.requests_per_day.or(set.tokens_per_day).is_some();
    if set.keep_other && !has_figure && !asked.unset {
        return Ok(Outcome::new(NetworkWideLimits::new(&network, before)));
    }
    if !network.me.rank.is_owner() {
        return Err(Error::NotOwner(network.name()));
    }
    let person = set.person.as_deref().map(account_of).transpose()?;
    let own = person.as_ref().and_then(|it| before.persons.get(it));
    match &person {
        Some(name) if &**name == Account::GUESTS => return Err(Error::GuestsAreLocal),
        Some(name) if asked.unset && own.is_none() => return Err(Error::NoLimit(name.clone())),
        Some(_) if own.is_none() && before.persons.len() >= PERSONS_MAX => {
            return Err(Error::TooManyLimits);
        }
        Some(_) | None => {}
    }
    let limit = limit_after(*own.unwrap_or(&before.everybody), set);
    let named = person.as_ref().filter(|_| !asked.unset);
    let choose = |it| invitees_named(node, it, Some(network.id), before.invitees.get(it));
    let (invitees, warning) = named.map(choose).unwrap_or_default();
    let value = SharedLimit {
        invitees: invitees.unwrap_or_default(),
        // Another owner's clock may be ahead.
        chosen: now().max(Wall(before.chosen.0.saturating_add(1))),
        limit: (!asked.unset).then_some(limit),
    };
    let fact = lending::limit_fact(person.as_ref(), &value);
    let after = publish_for_lender(node, network.id, fact, |it| it.chosen >= value.chosen)?;
    let unused = || why_unused(node, &person?, &node.rules().ok()?.rules);
    let unused = warning.or_else(unused);
    let outcome = Outcome::new(NetworkWideLimits::new(&network, after));
    Ok(outcome.warn(unused))
}

/// Publishes a record, and waits briefly until the lender has applied it.
pub(crate) fn publish_for_lender(
    node: &Node,
    network: NetworkId,
    fact: Fact,
    is_applied: impl Fn(&NetworkLimits) -> bool,
) -> Result<NetworkLimits, Error> {
    publish_once(node, network, fact)?;
    for _ in 0..APPLY_POLLS {
        let limits = limits_in(node, network)?;
        if is_applied(&limits) {
            return Ok(limits);
        }
        std::thread::sleep(APPLY_POLL);
    }
    limits_in(node, network)
}
