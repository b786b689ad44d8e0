//! The members of a network as users know them: by name.

use crate::limits::{NAMED_MAX, RELAYS_MAX};
use crate::{Basis, List, Name, NetworkId, NodeId, Predecessor, Rank, Relay, TicketKey, Wall};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A network and its members, as its roster knows them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MembersFact {
    /// What the network is called; empty where no member says so.
    pub name: Name,
    /// Whether this node's invitations let members invite, if it is an owner.
    pub members_invite: bool,
    /// The relays that carry packets.
    pub relays: List<Relay, RELAYS_MAX>,
    /// This node, then those that are connected, then others.
    pub members: List<MemberFact, NAMED_MAX>,
    /// The owners who have left. Released programs decode this type, so this does not cross the
    /// control socket.
    #[serde(skip)]
    pub departed: Vec<NodeId>,
    /// When each connected member's ticket was issued, and what it replaces. It does not cross the
    /// control socket.
    #[serde(skip)]
    pub issued: Vec<(NodeId, Wall, Option<Predecessor>)>,
    /// When each revoked ticket was revoked. It does not cross the control socket.
    #[serde(skip)]
    pub revoked: Vec<(TicketKey, Wall)>,
    /// Where the members are. It does not cross the control socket.
    #[serde(skip)]
    pub places: Box<crate::lan::Places>,
}

/// A computer of a network.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberFact {
    /// Its id.
    pub node: NodeId,
    /// The name in its signed ticket.
    pub person: Name,
    /// What it calls itself.
    pub computer: Name,
    /// What it may do.
    pub rank: Rank,
    /// The tickets that its membership ends with.
    pub basis: Basis,
    /// When that ends by itself.
    pub expires: Option<Wall>,
    /// Whether it has a session with this node, or is this node.
    pub is_here: bool,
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

/// The names of the nodes and networks that one node knows. No two nodes have the same.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Names {
    nodes: BTreeMap<NodeId, String>,
    networks: BTreeMap<NetworkId, String>,
}

/// Why a text stands for no single node or network.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotFound {
    /// Nothing fits.
    #[error("no name or id starts with that. `mesh-node status` lists them.")]
    Unknown,
    /// These fit.
    #[error("that matches several names ({}). Enter more of the name.", .0.join(", "))]
    Several(Vec<String>),
}

impl Names {
    /// The names in these networks. A node that is in several has the name that says most.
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

    /// Adds the name that a former member had.
    pub fn add_former(&mut self, node: NodeId, name: String) {
        self.nodes.entry(node).or_insert(name);
    }

    /// What a node is called: `carla/laptop`, or the beginning of its id.
    #[must_use]
    pub fn node(&self, node: NodeId) -> String {
        let known = self.nodes.get(&node).cloned();
        known.unwrap_or_else(|| node.short())
    }

    /// What a network is called, or the beginning of its id.
    #[must_use]
    pub fn network(&self, network: NetworkId) -> String {
        let known = self.networks.get(&network).cloned();
        known.unwrap_or_else(|| network.short())
    }

    /// All nodes that have a name.
    pub fn nodes(&self) -> impl Iterator<Item = (NodeId, &str)> {
        let all = self.nodes.iter().map(|(node, name)| (*node, &**name));
        all.filter(|(node, name)| *name != node.short())
    }

    /// The one of these nodes that a user means by a name, an id, or a beginning of either.
    ///
    /// # Errors
    /// [`NotFound`].
    pub fn find_node(
        &self,
        text: &str,
        among: impl IntoIterator<Item = NodeId>,
    ) -> Result<NodeId, NotFound> {
        let among = among.into_iter().map(|node| (node, self.node(node)));
        text.parse().or_else(|_| find(text, among.collect()))
    }

    /// The same where a name grants something. A member could take a name that fits better than
    /// the one that is meant, so only a whole `person/computer` goes before other matches.
    ///
    /// # Errors
    /// [`NotFound`].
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
                let names = found.iter().take(SHOWN).map(|node| self.node(*node));
                Err(NotFound::Several(names.collect()))
            }
        }
    }

    /// The same for networks.
    ///
    /// # Errors
    /// [`NotFound`].
    pub fn find_network(
        &self,
        text: &str,
        among: impl IntoIterator<Item = NetworkId>,
    ) -> Result<NetworkId, NotFound> {
        let among = among.into_iter().map(|id| (id, self.network(id)));
        text.parse().or_else(|_| find(text, among.collect()))
    }
}

/// Equal names get letters of their ids: four, or ten where somebody has sought the same four.
fn tell_apart<Id: Copy + Ord>(names: &mut BTreeMap<Id, String>, short: fn(&Id) -> String) {
    let mut equal: BTreeMap<String, Vec<Id>> = BTreeMap::new();
    for (id, name) in &*names {
        equal.entry(name.to_lowercase()).or_default().push(*id);
    }
    for ids in equal.into_values().filter(|ids| ids.len() > 1) {
        let begins = ids.iter().map(|id| short(id)[..LETTERS].to_owned());
        let is_enough = begins.collect::<BTreeSet<_>>().len() == ids.len();
        for id in ids {
            let (name, id) = (names.entry(id).or_default(), short(&id));
            name.push('~');
            name.push_str(if is_enough { &id[..LETTERS] } else { &id });
        }
    }
}

fn find<Id: Copy + ToString>(text: &str, among: BTreeMap<Id, String>) -> Result<Id, NotFound> {
    let text = text.trim().to_lowercase();
    let fit = |(id, name): (&Id, &String)| {
        let (name, is_id) = (name.to_lowercase(), id.to_string().starts_with(&text));
        let parts = [&*name].into_iter().chain(name.split(['/', '~']));
        // A node may call itself as another's id begins: that counts as much as the id.
        if is_id && text.len() >= ID_LETTERS || parts.clone().any(|part| part == text) {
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
    let names = found.iter().take(SHOWN).map(|(_, name)| (*name).clone());
    Err(NotFound::Several(names.collect()))
}

const LETTERS: usize = 4;
/// So many letters of an id are hardly the beginning of a name.
const ID_LETTERS: usize = 6;
/// Names in an error.
const SHOWN: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;

    fn names(members: &[(u8, &str, &str)]) -> Names {
        let member = |(byte, person, computer): &(u8, &str, &str)| MemberFact {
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
    fn a_name_that_fits_better_takes_no_grant_from_the_member_that_is_meant() {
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
    fn equal_names_are_told_apart_and_any_unique_beginning_finds_a_node() {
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
