//! Whom the names in `with` stand for: the file `helpers.json` of the home.
//!
//! A member chooses the name of its computer, and whoever may invite chooses the name of a person.
//! So a name is resolved once, among the members of all networks, absent ones too. The outcome is
//! kept, a refusal as well: nobody becomes a helper by taking a name later.

#[cfg(test)]
pub(crate) mod tests;

use driver_store::replace;
use messages::{MemberFact, Micros, Mono, Name, Names, NetworkId, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// One network of this node.
#[derive(Debug)]
pub(crate) struct Network<'a> {
    pub(crate) id: NetworkId,
    /// All members but this node.
    pub(crate) others: &'a [MemberFact],
    /// False if it has `accepting busy`.
    pub(crate) is_open: bool,
    /// False while this node has joined it, but has not met any member yet.
    pub(crate) is_known: bool,
}

/// The computers that a name stands for, and the network whose members may stand by for them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Pin {
    pub(crate) network: NetworkId,
    pub(crate) nodes: Vec<NodeId>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Outcome {
    Pinned(Pin),
    Ambiguous(BTreeSet<NodeId>),
    Unknown,
}

#[derive(Debug)]
pub(crate) struct HelperNames {
    path: PathBuf,
    /// By the names in lower case. An error if the file cannot be read: no name counts then.
    outcomes: Result<BTreeMap<String, Outcome>, String>,
    is_unsaved: bool,
    /// What each new name would stand for, and since when.
    pending: BTreeMap<String, (Outcome, Mono)>,
    /// The first name that each computer was seen with, while a name is pending.
    first_seen: BTreeMap<NodeId, Name>,
    /// For each name in use: whether it stands for somebody, and a sentence for the user.
    shown: BTreeMap<String, (bool, String)>,
}

impl HelperNames {
    pub(crate) fn open(home: &Path) -> Self {
        let path = home.join(platform::home::HELPERS);
        let read = match std::fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(BTreeMap::new()),
            read => read.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)),
        };
        let damaged = |error| format!("{}: {error}. Delete it and restart", path.display());
        Self {
            outcomes: read.map_err(damaged),
            path,
            is_unsaved: false,
            pending: BTreeMap::new(),
            first_seen: BTreeMap::new(),
            shown: BTreeMap::new(),
        }
    }

    /// The pins of those of these names that stand for somebody, in their order.
    pub(crate) fn resolve(
        &mut self,
        now: Mono,
        named: &[String],
        networks: &[Network<'_>],
        names: &Names,
    ) -> Vec<Pin> {
        let mut pins = Vec::new();
        for written in named {
            let text = fold(written);
            let outcome = self.outcome(now, &text, networks, names);
            let sentence = match &self.outcomes {
                Ok(_) => describe(written.trim(), outcome.as_ref(), networks, names),
                Err(why) => why.clone(),
            };
            let is_pinned = matches!(outcome, Some(Outcome::Pinned(_)));
            self.shown.insert(text, (is_pinned, sentence));
            if let Some(Outcome::Pinned(pin)) = outcome {
                pins.push(pin);
            }
        }
        if self.pending.is_empty() {
            self.first_seen.clear();
        }
        if let Some(outcomes) = self.outcomes.as_ref().ok().filter(|_| self.is_unsaved) {
            // On a full disk the outcome holds in memory, and the next call tries again.
            let json = serde_json::to_vec(outcomes).unwrap_or_default();
            self.is_unsaved = replace(&self.path, &json).is_err();
        }
        pins
    }

    /// `None` until the members have been known for long enough to decide.
    fn outcome(
        &mut self,
        now: Mono,
        text: &str,
        networks: &[Network<'_>],
        names: &Names,
    ) -> Option<Outcome> {
        let is_left = |pin: &Pin| networks.iter().all(|network| network.id != pin.network);
        let outcome = match (self.outcomes.as_ref().ok()?.get(text), text.parse()) {
            // The same computers may be in a network that has taken the place of the old one.
            (Some(Outcome::Pinned(pin)), _) if is_left(pin) => by_ids(networks, &pin.nodes)?,
            (Some(known), _) => return Some(known.clone()),
            // Nobody can take a whole id, so its computer may join at any time.
            (None, Ok(id)) => by_ids(networks, &[id])?,
            (None, Err(_)) => self.settle(now, text, networks, names)?,
        };
        let outcomes = self.outcomes.as_mut().ok()?;
        if outcomes.len() >= OUTCOMES_MAX {
            outcomes.retain(|text, _| self.shown.contains_key(text));
        }
        outcomes.insert(text.to_owned(), outcome.clone());
        self.is_unsaved = true;
        Some(outcome)
    }

    fn settle(
        &mut self,
        now: Mono,
        text: &str,
        networks: &[Network<'_>],
        names: &Names,
    ) -> Option<Outcome> {
        let members = networks.iter().flat_map(|network| network.others);
        for member in members.filter(|member| !member.computer.is_empty()) {
            let first = self.first_seen.entry(member.node);
            first.or_insert_with(|| member.computer.clone());
        }
        // A computer that is renamed meanwhile counts under its first name.
        let is_meant = |member: &MemberFact| {
            let first = self.first_seen.get(&member.node);
            let computer = first.unwrap_or(&member.computer);
            let is_label = *computer == member.computer && fold(&names.node(member.node)) == text;
            is_label || bears(text, member, computer)
        };
        let is_person = |member: &MemberFact| *member.person.folded() == *text;
        let mut outcome = choose(networks, is_meant, is_person);
        if let Outcome::Pinned(pin) = &outcome
            && is_outsider(pin, networks)
            && !pin.nodes.iter().all(|node| is_id(text, *node))
        {
            outcome = Outcome::Ambiguous(pin.nodes.iter().copied().collect());
        }
        let is_complete = networks.iter().all(|network| network.is_known);
        let since = match self.pending.get(text) {
            Some((before, since)) if *before == outcome && is_complete => *since,
            Some(_) | None => now,
        };
        let wait = match outcome {
            Outcome::Unknown => UNKNOWN_AFTER,
            Outcome::Pinned(_) | Outcome::Ambiguous(_) => SETTLED_AFTER,
        };
        self.pending.insert(text.to_owned(), (outcome, since));
        (now.since(since) >= wait).then(|| self.pending.remove(text).map(|it| it.0))?
    }

    pub(crate) fn sentences(&self) -> Vec<String> {
        self.shown.values().map(|(_, text)| text.clone()).collect()
    }

    /// Why none of these names stands for anybody, if that is so.
    pub(crate) fn why_unresolved(&self, named: &[String]) -> Option<String> {
        let shown = Vec::from_iter(named.iter().filter_map(|text| self.shown.get(&fold(text))));
        let (_, first) = shown.first().filter(|_| !shown.iter().any(|it| it.0))?;
        Some(first.clone())
    }
}

fn fold(text: &str) -> String {
    text.trim().to_lowercase()
}

/// Whether a text is a member's person, its computer, both of them, or the beginning of its id. No
/// kind goes before another, because anybody who may invite can choose each of the names.
fn bears(text: &str, member: &MemberFact, computer: &Name) -> bool {
    let (person, computer) = (member.person.folded(), computer.folded());
    *person == *text
        || *computer == *text
        || text.split_once('/') == Some((&person, &computer))
        || is_id(text, member.node)
}

fn is_id(text: &str, node: NodeId) -> bool {
    text.len() >= ID_LEAST && node.to_string().starts_with(text)
}

/// Whether a pin is in a closed network, although this node has an open one with members. The user
/// may well mean a computer that has not joined the open one yet.
fn is_outsider(pin: &Pin, networks: &[Network<'_>]) -> bool {
    let mut open = networks
        .iter()
        .filter(|it| it.is_open && !it.others.is_empty());
    open.clone().count() > 0 && open.all(|network| network.id != pin.network)
}

fn by_ids(networks: &[Network<'_>], nodes: &[NodeId]) -> Option<Outcome> {
    let outcome = choose(networks, |it| nodes.contains(&it.node), |_| true);
    matches!(outcome, Outcome::Pinned(_)).then_some(outcome)
}

/// One computer, or the computers of a person who joined by one invitation. If these are in several
/// networks, the smallest open one counts: its members may stand by.
fn choose(
    networks: &[Network<'_>],
    is_meant: impl Fn(&MemberFact) -> bool,
    is_person: impl Fn(&MemberFact) -> bool,
) -> Outcome {
    let all = networks.iter().flat_map(|network| network.others);
    let nodes: BTreeSet<NodeId> = all.filter(|it| is_meant(it)).map(|it| it.node).collect();
    let has_all = |network: &&Network<'_>| {
        let meant = Vec::from_iter(network.others.iter().filter(|it| is_meant(it)));
        let is_one_person = |it: &&MemberFact| is_person(it) && it.basis.own == meant[0].basis.own;
        meant.len() == nodes.len() && (meant.len() == 1 || meant.iter().all(is_one_person))
    };
    let smallest =
        (networks.iter().filter(has_all)).min_by_key(|it| (!it.is_open, it.others.len(), it.id));
    match smallest {
        _ if nodes.is_empty() => Outcome::Unknown,
        Some(network) => Outcome::Pinned(Pin {
            network: network.id,
            nodes: nodes.into_iter().collect(),
        }),
        None => Outcome::Ambiguous(nodes),
    }
}

fn describe(
    written: &str,
    outcome: Option<&Outcome>,
    networks: &[Network<'_>],
    names: &Names,
) -> String {
    let list = |nodes: &mut dyn Iterator<Item = &NodeId>| {
        let named = nodes.map(|node| format!("{} ({})", names.node(*node), node.short()));
        Vec::from_iter(named.take(SHOWN_MAX)).join(", ")
    };
    match outcome {
        Some(Outcome::Pinned(Pin { network, nodes })) => {
            let (nodes, network) = (list(&mut nodes.iter()), names.network(*network));
            format!("{written} is {nodes} in the network {network}")
        }
        Some(Outcome::Ambiguous(nodes)) => format!(
            "{written} is ambiguous, so nobody gets the model. Write the id that you mean: {}",
            list(&mut nodes.iter())
        ),
        Some(Outcome::Unknown) => format!(
            "no member was called {written} when the name was first used. Write the computer's id \
             instead: `mesh-node members` shows it"
        ),
        None => match networks.iter().find(|network| !network.is_known) {
            Some(network) => format!(
                "{written} cannot be looked up until a member of the network {} is reached",
                names.network(network.id)
            ),
            None => format!("looking for a member called {written}"),
        },
    }
}

/// Letters of an id that no name is likely to be the beginning of.
const ID_LEAST: usize = 6;
/// How long a match must stay the same: a node that has just joined is still hearing of members.
const SETTLED_AFTER: Micros = Micros::from_secs(2);
/// The same for no match. It is longer, because a mistake costs the user an edit.
const UNKNOWN_AFTER: Micros = Micros::from_secs(15);
/// Names that are kept. Beyond this number, only those in use stay.
const OUTCOMES_MAX: usize = 256;
/// Computers in one sentence of the status.
const SHOWN_MAX: usize = 4;
