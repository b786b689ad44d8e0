//! The members of an actor's networks, as the observer has reported them.

use messages::limits::NAMED_MAX;
use messages::{Digest, NetworkId, NetworkView, NodeId, app};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Another computer in an actor's networks.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Member {
    /// The name in its ticket. Anybody who may invite can write any name.
    pub person: String,
    /// What it calls itself.
    pub computer: String,
    /// Whether `auto-gossip` is off here in every network that the two have in common.
    pub is_isolated: bool,
    /// A number for each of its memberships. A new ticket gives a new number.
    pub memberships: BTreeSet<u64>,
}

/// The other computers in an actor's networks, connected or not.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Members {
    views: BTreeMap<NetworkId, NetworkView>,
    /// The networks that must have reported before a node counts as absent.
    awaited: BTreeSet<NetworkId>,
}

impl Members {
    pub(crate) fn new(seed: &app::Seed) -> Self {
        let all = seed.all_networks.iter().flatten().copied();
        Self {
            views: BTreeMap::new(),
            awaited: all.chain([seed.network]).collect(),
        }
    }

    pub(crate) fn update(&mut self, view: NetworkView) {
        self.views.insert(view.id, view);
    }

    /// A network that has refused this node has no members for it.
    fn joined(&self) -> impl Iterator<Item = &NetworkView> {
        let views = self.views.values();
        views.filter(|view| !view.standing.is_refused || view.standing.has_sessions)
    }

    /// The ids of all that are known: up to 1,023 of each network, the connected ones first.
    #[must_use]
    pub fn ids(&self) -> BTreeSet<NodeId> {
        let all = self.joined().flat_map(NetworkView::others);
        all.map(|member| member.node).collect()
    }

    /// The member with this id, if it is known.
    #[must_use]
    pub fn get(&self, node: NodeId) -> Option<Member> {
        let mut found = None;
        for view in self.joined() {
            let Some(fact) = view.others().iter().find(|it| it.node == node) else {
                continue;
            };
            let member = found.get_or_insert_with(|| Member {
                person: fact.person.to_string(),
                computer: fact.computer.to_string(),
                is_isolated: true,
                memberships: BTreeSet::new(),
            });
            member.is_isolated &= !view.sharing.gossips;
            let basis = postcard::to_stdvec(&fact.basis).unwrap_or_default();
            let membership = Digest::of("mesh-node membership", &[&view.id.0, &basis]);
            member.memberships.insert(membership.short());
        }
        found
    }

    /// Whether a node is in none of the networks, as after a removal, or has not been heard of.
    /// This is false while a network is loading, and if one has more members than are listed.
    #[must_use]
    pub fn lacks(&self, node: NodeId) -> bool {
        let has_all = self.awaited.iter().all(|it| self.views.contains_key(it));
        let is_whole = |view: &NetworkView| {
            view.members.members.len() + view.members.departed.len() < NAMED_MAX
        };
        has_all && self.joined().all(is_whole) && self.get(node).is_none()
    }
}
