//! Derives from the topology which core nodes must connect, and which must be served.

#[cfg(test)]
pub(super) mod tests;

use super::FaultHistory;
use crate::checkers::parts_of;
use crate::event::NodeIndex;
use crate::network::Reach;
use crate::{Mesh, Nat};
use messages::Neighbourhood;
use std::collections::BTreeSet;

/// The healed part of a mesh.
pub(super) struct Core {
    /// The nodes that must make progress.
    pub(super) members: Vec<NodeIndex>,
    /// Nodes that are healed too, but whose membership was revoked.
    pub(super) revoked: Vec<NodeIndex>,
    /// The nodes whose address has changed.
    moved: BTreeSet<NodeIndex>,
    engines: Vec<NodeIndex>,
    /// The NATs, and the nodes behind each.
    boxes: Vec<(Vec<NodeIndex>, Nat)>,
    has_reflection: bool,
    has_relay: bool,
    /// Whether sessions are bounded, so that a full mesh is not required.
    pub(super) is_bounded: bool,
}

impl Core {
    /// Builds a core from these nodes, separating revoked nodes from members.
    pub(super) fn new(mesh: &Mesh, nodes: &[NodeIndex], fault_history: &FaultHistory) -> Self {
        let plan = &mesh.world.plan;
        let is_out = |node: &NodeIndex| fault_history.revoked.contains(node);
        let (revoked, members) = nodes.iter().copied().partition(is_out);
        Self {
            members,
            revoked,
            moved: fault_history.moved.clone(),
            engines: plan.engines.clone(),
            boxes: plan.net.boxes.clone(),
            has_reflection: plan.net.reflection,
            has_relay: plan.net.relay.is_some(),
            is_bounded: plan.neighbourhood != Neighbourhood::DEFAULT
                || plan.nodes > mesh.world.full_max(),
        }
    }

    /// The nodes behind the same NAT as this one, ordered by private address.
    fn behind_same_nat(&self, node: NodeIndex) -> Vec<NodeIndex> {
        let mut boxes = self.boxes.iter().map(|(inside, _)| inside);
        let inside = boxes.find(|inside| inside.contains(&node));
        inside.cloned().unwrap_or_else(|| vec![node])
    }

    fn nats(&self, node: NodeIndex) -> Vec<Nat> {
        let here = self
            .boxes
            .iter()
            .filter(|(inside, _)| inside.contains(&node));
        here.map(|(_, nat)| *nat).collect()
    }

    /// Whether a node's external address has changed. Nodes behind one NAT move together.
    fn has_moved(&self, node: NodeIndex) -> bool {
        let behind_same_nat = self.behind_same_nat(node);
        behind_same_nat.iter().any(|node| self.moved.contains(node))
    }

    /// All healed nodes.
    pub(super) fn all(&self) -> Vec<NodeIndex> {
        let all = self.members.iter().chain(&self.revoked);
        all.copied().collect()
    }

    /// Whether two nodes in the healed core must be able to connect.
    ///
    /// With a relay, all nodes connect. Otherwise [`Reach`] decides whether a dial succeeds. The
    /// dialler must also know the address: either the owner supplies it, or it is unchanged.
    /// External addresses are only learnt from the owner, and must not change.
    pub(super) fn must_meet(&self, one: NodeIndex, two: NodeIndex) -> bool {
        let owner = self.members.contains(&0);
        let finds = |from: NodeIndex, to: NodeIndex| {
            if self.has_relay {
                return !self.is_misled(from, to);
            }
            // Nodes behind the same NAT use private addresses, so they connect if they can learn of
            // each other.
            let at_home = self.behind_same_nat(from).contains(&to);
            let there = if at_home { Vec::new() } else { self.nats(to) };
            match Reach::through(&self.nats(from), &there, self.has_reflection) {
                Reach::Known => at_home || owner || !self.moved.contains(&to),
                Reach::Learnt => {
                    let stays = !self.has_moved(from) && !self.has_moved(to);
                    owner && stays && !self.is_misled(from, to)
                }
                Reach::Never => false,
            }
        };
        finds(one, two) || finds(two, one)
    }

    /// Whether a LAN neighbour has the same private address as `to`, which is behind another NAT.
    /// If that neighbour is up, it replies first and the dial fails.
    fn is_misled(&self, node: NodeIndex, to: NodeIndex) -> bool {
        let place = self.behind_same_nat(to).iter().position(|node| *node == to);
        let same = place.and_then(|place| self.behind_same_nat(node).get(place).copied());
        // A node never mistakes itself for a peer.
        let answers = |it: NodeIndex| it != node && it != to && self.all().contains(&it);
        !self.nats(to).is_empty() && same.is_some_and(answers)
    }

    /// Whether the core has exactly the required sessions.
    pub(super) fn agrees(&self, mesh: &Mesh) -> bool {
        self.apart(mesh).is_empty() && self.wrongly_met(mesh).is_empty()
    }

    /// Members that have a session with a revoked node although they, or a connected member, know
    /// of the revocation. Members may not know of it if the owner is absent.
    pub(super) fn wrongly_met(&self, mesh: &Mesh) -> Vec<(NodeIndex, NodeIndex)> {
        let active = |one, two| mesh.is_active(one, two);
        let mut wrong = Vec::new();
        for gone in &self.revoked {
            let knows = |node: &NodeIndex| mesh.knows_revoked(*node, *gone);
            let told: Vec<_> = self.members.iter().copied().filter(knows).collect();
            for member in &self.members {
                let is_told =
                    |by: &NodeIndex| by == member || active(*member, *by) && active(*by, *member);
                if (active(*member, *gone) || active(*gone, *member)) && told.iter().any(is_told) {
                    wrong.push((*member, *gone));
                }
            }
        }
        wrong
    }

    /// Core pairs that lack a required session. If sessions are bounded, the members that are
    /// disconnected from the first one.
    pub(super) fn apart(&self, mesh: &Mesh) -> Vec<(NodeIndex, NodeIndex)> {
        let core = &self.members;
        let must = |pair: &(NodeIndex, NodeIndex)| self.must_meet(pair.0, pair.1);
        if self.is_bounded {
            let active = |one: usize, two: usize| mesh.is_active(core[one], core[two]);
            let parts = parts_of(core.len(), |one, two| active(one, two) && active(two, one));
            let lost = core.iter().zip(parts).filter(|(_, part)| *part > 0);
            return lost
                .map(|(node, _)| (core[0], *node))
                .filter(must)
                .collect();
        }
        let pairs = core
            .iter()
            .flat_map(|one| core.iter().map(move |two| (*one, *two)));
        pairs
            .filter(|(one, two)| one != two && !mesh.is_active(*one, *two))
            .filter(must)
            .collect()
    }

    /// Whether a core node must be served or must not be. `None` if either is allowed.
    pub(super) fn is_served(&self, mesh: &Mesh, node: NodeIndex) -> Option<bool> {
        let serves = |one: &&NodeIndex| self.engines.contains(one);
        if self.revoked.contains(&node) {
            // Other revoked nodes, and members cut off from the owner, may not know of the
            // revocation.
            let own = self.engines.contains(&node);
            let revoked = self.revoked.iter();
            let connected = self
                .members
                .iter()
                .filter(|one| mesh.is_active(node, **one));
            let any = revoked.chain(connected).any(|one| serves(&one));
            return if own || !any { Some(own) } else { None };
        }
        let mut lost = self.revoked.iter().filter(serves);
        if lost.any(|provider| mesh.is_active(node, *provider)) {
            // The node has not learnt of the revocation.
            return None;
        }
        let mut providers = self.members.iter().filter(serves).peekable();
        if providers.peek().is_none() {
            return Some(false);
        }
        // In a bounded neighbourhood, the node may have no provider as a neighbour.
        let near =
            |one: &NodeIndex| *one == node || (!self.is_bounded && self.must_meet(*one, node));
        providers.any(near).then_some(true)
    }
}
