//! Network members and their display names.

use crate::limits::{NAMED_MAX, RELAYS_MAX};
use crate::{Basis, List, Name, NetworkId, NodeId, Predecessor, Rank, Relay, TicketKey, Wall};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The roster's view of a network and its members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MembersFact {
    /// The network's name, or empty if no member publishes one.
    pub name: Name,
    /// Whether members invited by this node may invite others. Applies only to owners.
    pub members_invite: bool,
    /// The relays that carry packets.
    pub relays: List<Relay, RELAYS_MAX>,
    /// This node first, then connected members, then the rest.
    pub members: List<MemberFact, NAMED_MAX>,
    /// Owners that have left.
    pub departed: Vec<NodeId>,
    /// Whether this node's membership has provably ended. Not serialised.
    #[serde(skip)]
    pub is_out: bool,
    /// Revoked tickets, with their revocation times. Not serialised.
    #[serde(skip)]
    pub revoked: Vec<(TicketKey, Wall)>,
    /// The members' network locations. Not serialised.
    #[serde(skip)]
    pub places: Box<crate::lan::Places>,
}

/// A member computer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberFact {
    pub node: NodeId,
    /// The name in the member's signed ticket.
    pub person: Name,
    /// The self-reported computer name.
    pub computer: Name,
    pub rank: Rank,
    /// The tickets that the membership depends on.
    pub basis: Basis,
    /// When the membership expires.
    pub expires: Option<Wall>,
    /// Whether the member is connected, or is this node.
    pub is_here: bool,
    /// The person whom an owner invited: this one, or one who invited it in turn.
    pub account: Name,
    /// The people on whose memberships this one depends.
    pub inviters: crate::Inviters,
    /// The memberships that its ticket continues, according to the issuer. Not serialised.
    #[serde(skip)]
    pub predecessors: Vec<Predecessor>,
    /// The tickets that this node has seen it use before its current one. Not serialised.
    #[serde(skip)]
    pub earlier: Vec<EarlierTicket>,
    /// When this node first saw it connected under its ticket, in this run. Not serialised.
    #[serde(skip)]
    pub since: Option<Wall>,
}

/// A ticket that a member had before. The order of the fields is part of a stored format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EarlierTicket {
    pub basis: Basis,
    /// The memberships that it continued. Guests who came through those are still the member's.
    pub predecessors: Vec<Predecessor>,
}

impl MemberFact {
    fn label(&self) -> String {
        match (&*self.person, &*self.computer) {
            ("", "") => self.node.short(),
            ("", computer) => computer.to_owned(),
            (person, "") => format!("{person}/{}", self.node.short()),
            (person, computer) => format!("{person}/{computer}"),
        }
    }
}

/// Display names of the known nodes and networks. Node names are unique.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Names {
    nodes: BTreeMap<NodeId, String>,
    networks: BTreeMap<NetworkId, String>,
}

/// Why a name does not resolve to exactly one node or network.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotFound {
    #[error("no name or id starts with that. `mesh-node status` lists them.")]
    Unknown,
    /// All of these names match.
    #[error("that matches several names ({}). Enter more of the name.", .0.join(", "))]
    Several(Vec<String>),
}

impl Names {
    /// Collects the names in these networks. A node in several gets its most descriptive name.
    pub fn of<'a>(networks: impl IntoIterator<Item = (NetworkId, &'a MembersFact)>) -> Self {
        let mut names = Self::default();
        for (network, fact) in networks {
            if !fact.name.is_empty() {
                names.networks.insert(network, fact.name.to_string());
            }
            for member in &fact.members {
                let label = names.nodes.entry(member.node).or_default();
                let has_name = !member.person.is_empty() || !member.computer.is_empty();
                if label.is_empty() || has_name && !label.contains('/') {
                    *label = member.label();
                }
            }
        }
        tell_apart(&mut names.nodes, NodeId::short);
        tell_apart(&mut names.networks, NetworkId::short);
        names
    }

    pub fn add_former(&mut self, node: NodeId, name: String) {
        self.nodes.entry(node).or_insert(name);
    }

    /// A node's display name, such as `carla/laptop`, or else its short id.
    #[must_use]
    pub fn node(&self, node: NodeId) -> String {
        let known = self.nodes.get(&node).cloned();
        known.unwrap_or_else(|| node.short())
    }

    /// A network's name, or else its short id.
    #[must_use]
    pub fn network(&self, network: NetworkId) -> String {
        let known = self.networks.get(&network).cloned();
        known.unwrap_or_else(|| network.short())
    }

    /// All named nodes.
    pub fn nodes(&self) -> impl Iterator<Item = (NodeId, &str)> {
        let all = self.nodes.iter().map(|(node, name)| (*node, &**name));
        all.filter(|(node, name)| *name != node.short())
    }

    /// Resolves a name, an id, or a prefix of either among these nodes.
    pub fn find_node(
        &self,
        text: &str,
        among: impl IntoIterator<Item = NodeId>,
    ) -> Result<NodeId, NotFound> {
        let among = among.into_iter().map(|node| (node, self.node(node)));
        text.parse().or_else(|_| find(text, among.collect()))
    }

    /// Strict resolution for granting rights. An attacker could pick a name that matches better
    /// than the intended one, so only a full `person/computer` takes precedence over other matches.
    pub fn find_only_node(
        &self,
        text: &str,
        among: impl IntoIterator<Item = NodeId>,
    ) -> Result<NodeId, NotFound> {
        let fits = |node: &NodeId| self.find_node(text, [*node]) == Ok(*node);
        let found = Vec::from_iter(among.into_iter().filter(fits));
        let folded = text.trim().to_lowercase();
        let is_whole =
            |it: &&NodeId| folded.contains('/') && self.node(**it).to_lowercase() == folded;
        match (&found[..], found.iter().find(is_whole)) {
            ([], _) => Err(NotFound::Unknown),
            ([node], _) | (_, Some(node)) => Ok(*node),
            (_, None) => {
                let names = found
                    .iter()
                    .take(MATCHES_SHOWN_MAX)
                    .map(|node| self.node(*node));
                Err(NotFound::Several(names.collect()))
            }
        }
    }

    /// Resolves a name, an id, or a prefix of either among these networks.
    pub fn find_network(
        &self,
        text: &str,
        among: impl IntoIterator<Item = NetworkId>,
    ) -> Result<NetworkId, NotFound> {
        let among = among.into_iter().map(|id| (id, self.network(id)));
        text.parse().or_else(|_| find(text, among.collect()))
    }
}

/// Appends an id prefix to duplicate names: four characters, or ten if those collide too.
fn tell_apart<Id: Copy + Ord>(names: &mut BTreeMap<Id, String>, short: fn(&Id) -> String) {
    let mut equal: BTreeMap<String, Vec<Id>> = BTreeMap::new();
    for (id, name) in &*names {
        equal.entry(name.to_lowercase()).or_default().push(*id);
    }
    for ids in equal.into_values().filter(|ids| ids.len() > 1) {
        let begins = ids.iter().map(|id| short(id)[..SUFFIX_CHARS].to_owned());
        let is_enough = begins.collect::<BTreeSet<_>>().len() == ids.len();
        for id in ids {
            let (name, id) = (names.entry(id).or_default(), short(&id));
            name.push('~');
            name.push_str(if is_enough { &id[..SUFFIX_CHARS] } else { &id });
        }
    }
}

fn find<Id: Copy + ToString>(text: &str, among: BTreeMap<Id, String>) -> Result<Id, NotFound> {
    let text = text.trim().to_lowercase();
    let fit = |(id, name): (&Id, &String)| {
        let (name, is_id) = (name.to_lowercase(), id.to_string().starts_with(&text));
        let parts = [&*name].into_iter().chain(name.split(['/', '~']));
        // An id prefix ties with an exact name, since a node could name itself after another's id.
        if is_id && text.len() >= ID_PREFIX_CHARS_MIN || parts.clone().any(|part| part == text) {
            return 2;
        }
        u8::from(is_id || parts.into_iter().any(|part| part.starts_with(&text)))
    };
    let best = among.iter().map(fit).max().filter(|fit| *fit > 0);
    let best = best.filter(|_| !text.is_empty()).ok_or(NotFound::Unknown)?;
    let found: Vec<_> = among.iter().filter(|it| fit(*it) == best).collect();
    if let [(id, _)] = found[..] {
        return Ok(*id);
    }
    let names = found
        .iter()
        .take(MATCHES_SHOWN_MAX)
        .map(|(_, name)| (*name).clone());
    Err(NotFound::Several(names.collect()))
}

const SUFFIX_CHARS: usize = 4;
/// An id prefix of this length is unlikely to match a name by accident.
const ID_PREFIX_CHARS_MIN: usize = 6;
/// Maximum names listed in an error.
const MATCHES_SHOWN_MAX: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;

    fn names(members: &[(u8, &str, &str)]) -> Names {
        let member = |(byte, person, computer): &(u8, &str, &str)| MemberFact {
            account: Default::default(),
            inviters: Default::default(),
            predecessors: Vec::new(),
            earlier: Vec::new(),
            since: None,
            node: NodeId([*byte; 32]),
            person: Name::new(person),
            computer: Name::new(computer),
            rank: Rank::Member,
            basis: Basis::default(),
            expires: None,
            is_here: true,
        };
        let fact = MembersFact {
            members: List::truncated(members.iter().map(member)),
            ..MembersFact::default()
        };
        Names::of([(NetworkId([0; 32]), &fact)])
    }

    #[test]
    fn closer_name_match_cannot_hijack_grant() {
        let names = names(&[
            (1, "ben", "desktop"),
            (2, "eve", "desk"),
            (3, "ben", "desktop2"),
        ]);
        let find = |text| names.find_only_node(text, (1..=3).map(|byte| NodeId([byte; 32])));
        assert!(matches!(find("desk"), Err(NotFound::Several(_))));
        assert_eq!(find("Ben/desktop"), Ok(NodeId([1; 32])));
        assert_eq!(find("ev"), Ok(NodeId([2; 32])));
        assert_eq!(find("x"), Err(NotFound::Unknown));
    }

    #[test]
    fn disambiguates_duplicates_and_resolves_prefixes() {
        let node = |byte| NodeId([byte; 32]);
        let id = node(1).short();
        let names = names(&[
            (1, "carla", "laptop"),
            (2, "Carla", "Laptop"),
            (3, "ben", "desk"),
            (4, "benedikt", ""),
            (5, "", &id),
        ]);
        let first = format!("carla/laptop~{}", &id[..4]);
        assert_eq!(names.node(node(1)), first);
        assert_eq!(names.node(node(4)), format!("benedikt/{}", node(4).short()));
        assert_eq!(names.node(node(9)), node(9).short());
        let find = |text: &str| names.find_node(text, (1..=5).map(node));
        for (text, byte) in [
            (&*first, 1),
            ("BEN", 3),
            ("bene", 4),
            ("de", 3),
            ("ben/d", 3),
            (&node(2).short()[..3], 2),
            (&node(9).to_string(), 9),
        ] {
            assert_eq!(find(text), Ok(node(byte)), "{text}");
        }
        for text in ["carla", "be", &id] {
            assert!(matches!(find(text), Err(NotFound::Several(_))), "{text}");
        }
        assert_eq!(
            [find("x"), find(" ")],
            [const { Err(NotFound::Unknown) }; 2]
        );
    }
}
