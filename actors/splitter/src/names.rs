//! Resolves the names in `with` to computers. Results are stored in the home's `helpers.json`.
//!
//! Members choose their computer's name, and inviters choose a person's name. A name is therefore
//! resolved only once, against the members of all networks, including offline ones. The result is
//! stored even if it is a refusal, so nobody can become a helper by claiming a name later.

#[cfg(test)]
mod tests;

use messages::ports::DriverError;
use messages::ports::split_store::{Pin, Resolution, Resolutions};
use messages::{MemberFact, Micros, Mono, Name, Names, NetworkView, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct HelperNames {
    /// An error if the file is unreadable, in which case no name resolves.
    resolutions: Result<Resolutions, DriverError>,
    is_changed: bool,
    pending: BTreeMap<String, Pending>,
    /// Each computer's first observed name, kept while a resolution is pending.
    first_seen: BTreeMap<NodeId, Name>,
    /// The status shown to the user for each name in use.
    shown: BTreeMap<String, Shown>,
}

/// The tentative resolution of a new name.
#[derive(Debug, Serialize, Deserialize)]
struct Pending {
    resolution: Resolution,
    /// When it becomes final if unchanged. `None` while a network's members are unknown.
    final_at: Option<Mono>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Shown {
    is_pinned: bool,
    sentence: String,
}

impl HelperNames {
    pub(crate) const fn new(resolutions: Result<Resolutions, DriverError>) -> Self {
        Self {
            resolutions,
            is_changed: false,
            pending: BTreeMap::new(),
            first_seen: BTreeMap::new(),
            shown: BTreeMap::new(),
        }
    }

    /// Resolves `named` in order and returns the pins of the names that match.
    pub(crate) fn resolve(
        &mut self,
        now: Mono,
        named: &[String],
        networks: &[NetworkView],
        names: &Names,
    ) -> Vec<Pin> {
        let mut pins: Vec<Pin> = Vec::new();
        for written in named {
            let text = fold(written);
            let mut resolution = self.resolution(now, &text, networks, names);
            if let Some(Resolution::Pinned(pin)) = &mut resolution
                && let Some(network) = networks.iter().find(|it| it.id == pin.network)
                && pin.tenures.update(&pin.nodes, &network.members)
                && let Ok(all) = &mut self.resolutions
            {
                all.insert(text.clone(), Resolution::Pinned(pin.clone()));
                self.is_changed = true;
            }
            let mut sentence = match &self.resolutions {
                Ok(_) => describe(written.trim(), resolution.as_ref(), networks, names),
                Err(why) => why.to_string(),
            };
            if let (Some(Resolution::Pinned(pin)), Some(first)) = (&resolution, pins.first())
                && pin.network != first.network
            {
                sentence.push_str(", but is not used: all helpers must be in the same network");
            }
            let mut is_pinned = matches!(resolution, Some(Resolution::Pinned(_)));
            if let Some(Resolution::Pinned(pin)) = &resolution
                && let Some(network) = networks.iter().find(|it| it.id == pin.network)
                && (pin.nodes.iter()).all(|it| pin.tenures.has_lapsed(*it, &network.members))
            {
                is_pinned = false;
                sentence = format!(
                    "{} has been out of the network, and is no helper any more. To choose it \
                     again, delete `helpers.json` and restart",
                    written.trim()
                );
            }
            let shown = Shown {
                is_pinned,
                sentence,
            };
            self.shown.insert(text, shown);
            if let Some(Resolution::Pinned(pin)) = resolution {
                pins.push(pin);
            }
        }
        if self.pending.is_empty() {
            self.first_seen.clear();
        }
        pins
    }

    /// The earliest time at which one of these pending names becomes final.
    pub(crate) fn due(&self, named: &[String]) -> Option<Mono> {
        let pending = named.iter().filter_map(|it| self.pending.get(&fold(it)));
        pending.filter_map(|it| it.final_at).min()
    }

    /// Discards pending matches, since they may have changed while unobserved.
    pub(crate) fn restart_pending(&mut self) {
        self.pending.clear();
    }

    /// Whether a name was resolved since the last call.
    pub(crate) const fn take_changed(&mut self) -> bool {
        std::mem::replace(&mut self.is_changed, false)
    }

    pub(crate) fn resolutions(&self) -> Resolutions {
        self.resolutions.clone().unwrap_or_default()
    }

    /// `None` until membership has been known for long enough to decide.
    fn resolution(
        &mut self,
        now: Mono,
        text: &str,
        networks: &[NetworkView],
        names: &Names,
    ) -> Option<Resolution> {
        let is_left = |pin: &Pin| networks.iter().all(|network| network.id != pin.network);
        let resolution = match (self.resolutions.as_ref().ok()?.get(text), text.parse()) {
            // The same computers may be in a network that replaced the old one.
            (Some(Resolution::Pinned(pin)), _) if is_left(pin) => by_ids(networks, &pin.nodes)?,
            (Some(known), _) => return Some(known.clone()),
            // A full id cannot be spoofed, so its computer may join at any time.
            (None, Ok(id)) => by_ids(networks, &[id])?,
            (None, Err(_)) => self.settle(now, text, networks, names)?,
        };
        let all = self.resolutions.as_mut().ok()?;
        if all.len() >= RESOLUTIONS_MAX {
            all.retain(|text, _| self.shown.contains_key(text));
        }
        all.insert(text.to_owned(), resolution.clone());
        self.is_changed = true;
        Some(resolution)
    }

    fn settle(
        &mut self,
        now: Mono,
        text: &str,
        networks: &[NetworkView],
        names: &Names,
    ) -> Option<Resolution> {
        let members = networks.iter().flat_map(NetworkView::others);
        for member in members.filter(|member| !member.computer.is_empty()) {
            let first = self.first_seen.entry(member.node);
            first.or_insert_with(|| member.computer.clone());
        }
        // A computer renamed in the meantime is matched by its first name.
        let is_meant = |member: &MemberFact| {
            let first = self.first_seen.get(&member.node);
            let computer = first.unwrap_or(&member.computer);
            let is_label = *computer == member.computer && fold(&names.node(member.node)) == text;
            is_label || bears(text, member, computer)
        };
        let is_person = |member: &MemberFact| *member.person.folded() == *text;
        let mut resolution = choose(networks, is_meant, is_person);
        if let Resolution::Pinned(pin) = &resolution
            && is_outsider(pin, networks)
            && !pin.nodes.iter().all(|node| is_id(text, *node))
        {
            resolution = Resolution::Ambiguous(pin.nodes.iter().copied().collect());
        }
        let wait = match resolution {
            Resolution::Unknown => UNKNOWN_AFTER,
            Resolution::Pinned(_) | Resolution::Ambiguous(_) => SETTLED_AFTER,
        };
        let before = self.pending.remove(text);
        let before = before.filter(|it| it.resolution == resolution);
        let final_at = before.and_then(|it| it.final_at).unwrap_or(now + wait);
        let final_at = networks.iter().all(is_known).then_some(final_at);
        if final_at.is_some_and(|at| at <= now) {
            return Some(resolution);
        }
        let pending = Pending {
            resolution,
            final_at,
        };
        self.pending.insert(text.to_owned(), pending);
        None
    }

    pub(crate) fn sentences(&self) -> Vec<String> {
        self.shown.values().map(|it| it.sentence.clone()).collect()
    }

    /// If none of these names resolves, returns the reason.
    pub(crate) fn why_unresolved(&self, named: &[String]) -> Option<String> {
        let shown = Vec::from_iter(named.iter().filter_map(|text| self.shown.get(&fold(text))));
        let first = shown
            .first()
            .filter(|_| !shown.iter().any(|it| it.is_pinned))?;
        Some(first.sentence.clone())
    }
}

/// False if this node has joined the network but not yet seen any member.
fn is_known(network: &NetworkView) -> bool {
    network.standing.is_own || network.standing.is_refused || !network.others().is_empty()
}

fn fold(text: &str) -> String {
    text.trim().to_lowercase()
}

/// Whether `text` matches a member's person name, computer name, both, or id prefix. None takes
/// precedence, because any inviter can choose each of these names.
fn bears(text: &str, member: &MemberFact, computer: &Name) -> bool {
    let (person, computer) = (member.person.folded(), computer.folded());
    *person == *text
        || *computer == *text
        || text.split_once('/') == Some((&person, &computer))
        || is_id(text, member.node)
}

fn is_id(text: &str, node: NodeId) -> bool {
    text.len() >= ID_PREFIX_MIN && node.to_string().starts_with(text)
}

/// Whether a pin is in a closed network although this node has an open one with members. The user
/// may mean a computer that has not joined the open one yet.
fn is_outsider(pin: &Pin, networks: &[NetworkView]) -> bool {
    let mut open = networks
        .iter()
        .filter(|it| it.sharing.is_open && !it.others().is_empty());
    open.clone().count() > 0 && open.all(|network| network.id != pin.network)
}

fn by_ids(networks: &[NetworkView], nodes: &[NodeId]) -> Option<Resolution> {
    let resolution = choose(networks, |it| nodes.contains(&it.node), |_| true);
    matches!(resolution, Resolution::Pinned(_)).then_some(resolution)
}

/// Resolves to one computer, or to one person's computers that share an invitation. If they are in
/// several networks, picks the smallest open one.
fn choose(
    networks: &[NetworkView],
    is_meant: impl Fn(&MemberFact) -> bool,
    is_person: impl Fn(&MemberFact) -> bool,
) -> Resolution {
    let all = networks.iter().flat_map(NetworkView::others);
    let nodes: BTreeSet<NodeId> = all.filter(|it| is_meant(it)).map(|it| it.node).collect();
    let has_all = |network: &&NetworkView| {
        let meant = Vec::from_iter(network.others().iter().filter(|it| is_meant(it)));
        let is_one_person = |it: &&MemberFact| is_person(it) && it.basis.own == meant[0].basis.own;
        meant.len() == nodes.len() && (meant.len() == 1 || meant.iter().all(is_one_person))
    };
    let smallest = (networks.iter().filter(has_all))
        .min_by_key(|it| (!it.sharing.is_open, it.others().len(), it.id));
    match smallest {
        _ if nodes.is_empty() => Resolution::Unknown,
        Some(network) => Resolution::Pinned(Pin {
            network: network.id,
            nodes: nodes.into_iter().collect(),
            tenures: messages::Tenures::default(),
        }),
        None => Resolution::Ambiguous(nodes),
    }
}

fn describe(
    written: &str,
    resolution: Option<&Resolution>,
    networks: &[NetworkView],
    names: &Names,
) -> String {
    let list = |nodes: &mut dyn Iterator<Item = &NodeId>| {
        let named = nodes.map(|node| format!("{} ({})", names.node(*node), node.short()));
        Vec::from_iter(named.take(SHOWN_MAX)).join(", ")
    };
    match resolution {
        Some(Resolution::Pinned(Pin { network, nodes, .. })) => {
            let (nodes, network) = (list(&mut nodes.iter()), names.network(*network));
            format!("{written} is {nodes} in the network {network}")
        }
        Some(Resolution::Ambiguous(nodes)) => format!(
            "{written} is ambiguous, so no computer gets the model. Use one of these ids with \
             `--with`: {}",
            list(&mut nodes.iter())
        ),
        Some(Resolution::Unknown) => format!(
            "no member was called {written} when the name was first used. Use the computer's id \
             instead, which `mesh-node members` shows"
        ),
        None => match networks.iter().find(|network| !is_known(network)) {
            Some(network) => format!(
                "{written} cannot be looked up until a member of the network {} is reached",
                names.network(network.id)
            ),
            None => format!("looking for a member called {written}"),
        },
    }
}

/// Minimum id prefix length, so that a name is unlikely to match by accident.
const ID_PREFIX_MIN: usize = 6;
/// How long a match must be stable. A newly joined node is still discovering members.
const SETTLED_AFTER: Micros = Micros::from_secs(2);
/// How long a name must stay unmatched. Longer, because the user must undo a wrong result.
const UNKNOWN_AFTER: Micros = Micros::from_secs(15);
/// Maximum stored resolutions. Beyond this, unused names are dropped.
const RESOLUTIONS_MAX: usize = 256;
/// Maximum computers listed in one status message.
const SHOWN_MAX: usize = 4;
