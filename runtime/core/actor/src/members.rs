//! The members of an actor's networks, as reported by the observer.

use messages::limits::NAMED_MAX;
use messages::{Digest, MemberFact, NetworkId, NetworkView, NodeId, Predecessor, app};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Another computer in an actor's networks.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Member {
    /// The name on the member's ticket. Unverified: any inviter can choose any name.
    pub person: String,
    /// The computer's self-reported name.
    pub computer: String,
    /// Whether this node has `auto-gossip` off in every network shared with the member, or is
    /// suspended.
    pub is_isolated: bool,
    /// Whether this node was restored from a backup whose access its user has yet to confirm.
    pub is_suspended: bool,
    /// Whether it is connected in any shared network. Otherwise its tickets may be outdated.
    pub is_connected: bool,
    /// An id for each of the member's memberships. A new ticket yields a new id.
    pub memberships: BTreeSet<u64>,
    /// This node's membership ids in the networks shared with the member.
    pub own_memberships: BTreeSet<u64>,
    /// `memberships`, and ids that a ticket shares with those that it claims to continue.
    /// [`Members::follow`] checks that claim.
    pub lineage: BTreeSet<u64>,
    /// The same for `own_memberships`.
    pub own_lineage: BTreeSet<u64>,
}

/// The tickets under which a computer was given a right. See [`Members::follow`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tenures(BTreeMap<NetworkId, messages::Tenure>);

/// The other computers in an actor's networks, connected or not.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Members {
    views: BTreeMap<NetworkId, NetworkView>,
    /// The networks that must report before a node can be considered absent.
    awaited: BTreeSet<NetworkId>,
    /// The nodes that most recently left a network, capped at `NAMED_MAX`.
    departed: VecDeque<NodeId>,
}

/// A network that has rejected this node is treated as having no members.
const fn is_joined(view: &NetworkView) -> bool {
    !view.standing.is_refused || view.standing.has_sessions
}

/// Whether a view lists all members of its network.
fn is_complete(view: &NetworkView) -> bool {
    view.members.members.len() + view.members.departed.len() < NAMED_MAX
}

fn ids_in(view: &NetworkView) -> BTreeSet<NodeId> {
    let others = view.others().iter().filter(|_| is_joined(view));
    others.map(|member| member.node).collect()
}

fn number(view: &NetworkView, member: &MemberFact) -> u64 {
    let basis = postcard::to_stdvec(&member.basis).unwrap_or_default();
    Digest::of("mesh-node membership", &[&view.id.0, &basis]).short()
}

fn own_number(view: &NetworkView) -> Option<u64> {
    Some(number(view, view.members.members.first()?))
}

fn lineage(view: &NetworkView, member: &MemberFact) -> Vec<u64> {
    let own = member.basis.as_predecessor(member.node);
    let id = |it: Predecessor| {
        let bytes = postcard::to_stdvec(&it).unwrap_or_default();
        Digest::of("mesh-node lineage", &[&view.id.0, &bytes]).short()
    };
    let ids = own.chain(member.predecessors.iter().copied()).map(id);
    ids.chain([number(view, member)]).collect()
}

fn own_lineage(view: &NetworkView) -> Vec<u64> {
    let own = view.members.members.first();
    own.map(|it| lineage(view, it)).unwrap_or_default()
}

impl Members {
    pub(crate) fn new(seed: &app::Seed) -> Self {
        let all = seed.all_networks.iter().flatten().copied();
        Self {
            views: BTreeMap::new(),
            awaited: all.chain([seed.network]).collect(),
            departed: VecDeque::new(),
        }
    }

    pub(crate) fn update(&mut self, view: NetworkView) {
        let present = ids_in(&view);
        self.departed.retain(|node| !present.contains(node));
        if let Some(before) = self.views.get(&view.id)
            && (is_complete(&view) || !is_joined(&view))
        {
            self.departed.extend(ids_in(before).difference(&present));
            let excess = self.departed.len().saturating_sub(NAMED_MAX);
            self.departed.drain(..excess);
        }
        self.views.insert(view.id, view);
    }

    fn joined(&self) -> impl Iterator<Item = &NetworkView> {
        self.views.values().filter(|view| is_joined(view))
    }

    /// The ids of all known members, up to 1,023 per network with priority for connected ones.
    #[must_use]
    pub fn ids(&self) -> BTreeSet<NodeId> {
        self.views.values().flat_map(ids_in).collect()
    }

    /// Looks up a member by id.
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
                is_suspended: true,
                is_connected: false,
                memberships: BTreeSet::new(),
                own_memberships: BTreeSet::new(),
                lineage: BTreeSet::new(),
                own_lineage: BTreeSet::new(),
            });
            let is_suspended = view.sharing.suspended != messages::Suspended::Nothing;
            member.is_suspended &= is_suspended;
            member.is_connected |= fact.is_here;
            member.is_isolated &= !view.sharing.gossips || is_suspended;
            member.memberships.insert(number(view, fact));
            member.own_memberships.extend(own_number(view));
            member.lineage.extend(lineage(view, fact));
            member.own_lineage.extend(own_lineage(view));
        }
        found
    }

    /// This node's membership ids, including in networks that currently reject it.
    #[must_use]
    pub fn own_memberships(&self) -> BTreeSet<u64> {
        self.views.values().filter_map(own_number).collect()
    }

    /// [`Self::own_memberships`], and ids that a ticket shares with those that it continues.
    #[must_use]
    pub fn own_lineage(&self) -> BTreeSet<u64> {
        self.views.values().flat_map(own_lineage).collect()
    }

    /// Follows a right that a node was given under these tickets. Binds it to the node's other
    /// memberships too while one of them holds. Returns false if its membership has had a gap.
    pub fn follow(&self, node: NodeId, Tenures(held): &mut Tenures) -> bool {
        let (mut kept, mut new, mut has_ended) = (BTreeMap::new(), BTreeMap::new(), false);
        for view in self.joined() {
            let fact = view.others().iter().find(|it| it.node == node);
            let Some(fact) = fact.filter(|it| it.is_here) else {
                continue;
            };
            match held.get(&view.id).map(|it| it.follow(fact, &view.members)) {
                Some(Some(tenure)) => _ = kept.insert(view.id, tenure),
                Some(None) => has_ended = true,
                None => _ = new.insert(view.id, messages::Tenure::of(fact)),
            }
        }
        let is_valid = !has_ended || !kept.is_empty();
        if is_valid {
            held.extend(kept.into_iter().chain(new));
        }
        is_valid
    }

    /// Whether a node is in none of the networks, as after a removal or if it was never seen.
    /// Always false while a network is loading. If any member list is truncated, this is true only
    /// for a node that was seen leaving another network.
    #[must_use]
    pub fn lacks(&self, node: NodeId) -> bool {
        let is_certain = self.joined().all(is_complete) || self.departed.contains(&node);
        self.is_loaded() && is_certain && self.get(node).is_none()
    }

    /// Whether every network has reported since the actor started.
    #[must_use]
    pub fn is_loaded(&self) -> bool {
        self.awaited.iter().all(|it| self.views.contains_key(it))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use messages::{Basis, List, MembersFact, Name, Rank, Sharing, Standing};
    use std::ops::Range;

    fn node(number: usize) -> NodeId {
        NodeId(Digest::of("node", &[&number.to_le_bytes()]).0)
    }

    fn view(network: u8, others: Range<usize>) -> NetworkView {
        let member = |number| MemberFact {
            account: Default::default(),
            inviters: Default::default(),
            predecessors: Vec::new(),
            earlier: Vec::new(),
            since: None,
            node: node(number),
            person: Name::default(),
            computer: Name::default(),
            rank: Rank::Member,
            basis: Basis::default(),
            expires: None,
            is_here: false,
        };
        NetworkView {
            id: NetworkId([network; 32]),
            all: Vec::new(),
            members: MembersFact {
                members: List::truncated([0].into_iter().chain(others).map(member)),
                ..MembersFact::default()
            },
            standing: Standing::default(),
            sharing: Sharing {
                suspended: messages::Suspended::Nothing,
                budget: messages::Budget::default(),
                is_open: true,
                shares_files: true,
                gossips: true,
            },
        }
    }

    #[test]
    fn detects_removal_despite_truncated_member_list() {
        let mut members = Members::default();
        members.update(view(1, 1..3));
        members.update(view(2, 100..5_000));
        members.update(view(1, 1..2));
        members.update(view(2, 101..5_000));
        let lacks = [1, 2, 3, 100].map(|it| members.lacks(node(it)));
        assert_eq!(lacks, [false, true, false, false]);

        members.update(view(2, 2..5_000));
        members.update(view(2, 101..5_000));
        assert!(!members.lacks(node(2)), "it has been seen in the large one");
    }

    #[test]
    fn keeps_only_recent_departures() {
        let mut members = Members::default();
        for round in 0..10 {
            members.update(view(1, 1 + round * 500..501 + round * 500));
        }
        assert_eq!(members.departed.len(), NAMED_MAX);
        assert!(members.departed.contains(&node(4_500)));
    }
}
