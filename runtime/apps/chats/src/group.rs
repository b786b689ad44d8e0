//! Which computers are the user's own.
//!
//! Two computers are linked by a code. Linked computers share their lists, so a third needs only
//! one code.

use crate::record::Register;
use crate::{Error, NodeId};
use actor::Members;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Computers of one person. Each syncs with each.
pub(crate) const COMPUTERS_MAX: usize = 16;
/// Computers that are remembered, the unlinked ones too. Further ones are not taken.
const STANDINGS_MAX: usize = 1_024;
/// What a removal adds to a count. A link adds one, so links that were made without knowing of the
/// removal do not undo it.
const REMOVAL_STEP: u64 = 1 << 16;

/// The higher count stays, and at equal counts the removal.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Standing {
    count: u64,
    is_removed: bool,
    /// The computers that it was linked to by a code, since its last removal.
    sponsors: BTreeSet<NodeId>,
}

static UNKNOWN: Standing = Standing {
    count: 0,
    is_removed: false,
    sponsors: BTreeSet::new(),
};

impl Standing {
    fn confirm(&mut self, sponsor: NodeId) {
        self.count = self.count.saturating_add(1);
        if self.sponsors.len() >= COMPUTERS_MAX {
            self.sponsors.pop_first();
        }
        self.sponsors.insert(sponsor);
    }
}

/// What linked computers agree on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Shared {
    standings: BTreeMap<NodeId, Standing>,
    pub(crate) copies: Register<bool>,
}

impl Shared {
    fn standing(&self, node: NodeId) -> &Standing {
        self.standings.get(&node).unwrap_or(&UNKNOWN)
    }
}

/// What a computer is told whose link has ended. A later link raises the count that is named.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Ended {
    /// It was unlinked from all computers, at this count.
    Removed(u64),
    /// The computer that answers has left, at this count of its own.
    Left(u64),
}

/// A linked computer's membership, as this one has last seen it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Seen {
    person: String,
    /// Empty until the two have met under this link.
    memberships: BTreeSet<u64>,
    own_memberships: BTreeSet<u64>,
    is_absent: bool,
}

/// A link that has ended for this computer alone: the counts of both at that time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Dropped {
    own: u64,
    theirs: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Group {
    pub(crate) shared: Shared,
    dropped: BTreeMap<NodeId, Dropped>,
    seen: BTreeMap<NodeId, Seen>,
}

impl Group {
    fn standing(&self, node: NodeId) -> &Standing {
        self.shared.standing(node)
    }

    pub(crate) fn has_link(&self, node: NodeId) -> bool {
        let standing = self.standing(node);
        !standing.is_removed && standing.count > self.dropped.get(&node).map_or(0, |it| it.theirs)
    }

    /// The linked computers besides `me`, even those that are absent.
    pub(crate) fn links(&self, me: NodeId) -> impl Iterator<Item = NodeId> {
        let all = self.shared.standings.keys().copied();
        all.filter(move |node| *node != me && self.has_link(*node))
    }

    /// A linked computer does not count while it is in none of the networks.
    pub(crate) fn is_own(&self, node: NodeId) -> bool {
        self.has_link(node) && !self.seen.get(&node).is_some_and(|it| it.is_absent)
    }

    /// The linked computers besides `me`.
    pub(crate) fn others(&self, me: NodeId) -> impl Iterator<Item = NodeId> {
        let all = self.shared.standings.keys().copied();
        all.filter(move |node| *node != me && self.is_own(*node))
    }

    /// A number that grows whenever a computer is unlinked.
    pub(crate) fn removals(&self, node: NodeId) -> u64 {
        self.standing(node).count / REMOVAL_STEP
    }

    /// Ends the link of a computer whose membership has had a gap, for all.
    pub(crate) fn remove_reinvited(&mut self, node: NodeId) {
        self.remove(node);
    }

    /// What another computer is told. It does not learn of links that have ended here alone.
    pub(crate) fn export(&self, me: NodeId) -> Shared {
        let mut shared = self.shared.clone();
        (shared.standings).retain(|node, it| *node == me || it.is_removed || self.is_own(*node));
        shared
    }

    /// Takes what a linked computer has exported.
    pub(crate) fn merge(&mut self, me: NodeId, from: NodeId, theirs: &Shared) {
        self.shared.copies.merge(&theirs.copies);
        let suspects = self.sponsored_by_removed(theirs);
        for (node, standing) in &theirs.standings {
            let has_room = self.shared.standings.len() < STANDINGS_MAX
                && (standing.is_removed || self.others(me).count() < 2 * COMPUTERS_MAX);
            let is_known = self.shared.standings.contains_key(node);
            // A computer cannot outbid its own removal.
            let is_valid =
                (*node != from || standing.is_removed) && standing.sponsors.len() <= COMPUTERS_MAX;
            if (is_known || has_room) && is_valid && standing > self.standing(*node) {
                // What was seen under a link that has ended would end the new one.
                if standing.count / REMOVAL_STEP > self.removals(*node) {
                    self.seen.remove(node);
                }
                self.shared.standings.insert(*node, standing.clone());
            }
        }
        for node in suspects {
            if self.has_link(node) {
                self.remove(node);
            }
        }
        if self.standing(me).is_removed {
            self.leave(me);
        }
    }

    /// The unknown computers whose link goes back to a removed one, and that no linked one has
    /// confirmed. The removed computer's next user may have added them.
    fn sponsored_by_removed(&self, theirs: &Shared) -> BTreeSet<NodeId> {
        let is_removed = |node: NodeId| {
            let own = self.standing(node);
            own.is_removed && own.max(theirs.standing(node)).is_removed
        };
        let all = theirs.standings.iter();
        let unknown = all.filter(|(node, _)| !self.shared.standings.contains_key(node));
        let unconfirmed =
            unknown.filter(|(_, it)| !it.sponsors.iter().any(|it| self.has_link(*it)));
        let mut suspects = BTreeSet::new();
        // No chain of links is longer.
        for _ in 0..COMPUTERS_MAX {
            for (node, standing) in unconfirmed.clone() {
                let mut sponsors = standing.sponsors.iter();
                if sponsors.any(|it| is_removed(*it) || suspects.contains(it)) {
                    suspects.insert(*node);
                }
            }
        }
        suspects
    }

    /// Checks that two groups together are not too many.
    pub(crate) fn check_room(
        &self,
        me: NodeId,
        peer: NodeId,
        theirs: &Shared,
    ) -> Result<(), Error> {
        let linked = theirs.standings.iter().filter(|(_, it)| !it.is_removed);
        let all = linked.map(|(node, _)| *node).chain([me, peer]);
        let count = BTreeSet::from_iter(all.chain(self.others(me))).len();
        (count <= COMPUTERS_MAX)
            .then_some(())
            .ok_or(Error::TooManyComputers(COMPUTERS_MAX))
    }

    /// Links a computer that has proved itself by a code, and all that are linked to it. The one
    /// that has shown the code `confirms`: it raises the counts above every earlier removal.
    pub(crate) fn link(&mut self, (me, peer): (NodeId, NodeId), theirs: &Shared, confirms: bool) {
        let mut theirs = theirs.clone();
        for (node, other) in [(me, peer), (peer, me)] {
            let told = theirs.standings.remove(&node).unwrap_or_default();
            let mut standing = told.max(self.standing(node).clone());
            standing.is_removed = false;
            if confirms {
                standing.confirm(other);
            }
            self.shared.standings.insert(node, standing);
        }
        for node in theirs.standings.keys().chain([&peer]) {
            // What was seen under the link that has ended would end the new one.
            if self.dropped.remove(node).is_some() {
                self.seen.remove(node);
            }
        }
        self.seen.remove(&peer);
        self.merge(me, peer, &theirs);
    }

    /// Ends a computer's link for all, because the user says so. The clock puts this above an
    /// earlier removal and link that this computer has not heard of.
    pub(crate) fn unlink(&mut self, node: NodeId, unix_time: Duration) {
        let standing = self.remove(node);
        standing.count = (standing.count).max(unix_time.as_secs().saturating_mul(REMOVAL_STEP));
    }

    /// Ends a computer's link for all.
    fn remove(&mut self, node: NodeId) -> &mut Standing {
        // It would end the next link too.
        self.seen.remove(&node);
        let standing = self.shared.standings.entry(node).or_default();
        standing.count = standing.count.saturating_add(REMOVAL_STEP);
        standing.is_removed = true;
        standing.sponsors.clear();
        standing
    }

    /// Ends all links of this computer. Each of the others learns that when it next asks.
    pub(crate) fn leave(&mut self, me: NodeId) {
        for node in Vec::from_iter(self.shared.standings.keys().copied()) {
            if node != me {
                self.drop_link(me, node);
            }
        }
    }

    fn drop_link(&mut self, me: NodeId, node: NodeId) {
        let [own, theirs] = [me, node].map(|it| self.standing(it).count);
        self.dropped.insert(node, Dropped { own, theirs });
    }

    /// What a computer is told if its link has ended.
    pub(crate) fn ended(&self, node: NodeId) -> Option<Ended> {
        let standing = self.standing(node);
        if standing.is_removed {
            return Some(Ended::Removed(standing.count));
        }
        let dropped = self.dropped.get(&node).filter(|_| !self.has_link(node));
        dropped.map(|it| Ended::Left(it.own))
    }

    /// Takes that from a linked computer, which may not have heard of a later link. Returns whether
    /// this computer is the removed one.
    pub(crate) fn on_ended(&mut self, me: NodeId, peer: NodeId, ended: Ended) -> bool {
        match ended {
            Ended::Removed(count) if count >= self.standing(me).count => {
                self.leave(me);
                return true;
            }
            // For all, because computers that it has never met would otherwise keep it.
            Ended::Left(count) if count >= self.standing(peer).count => {
                self.remove(peer);
            }
            Ended::Removed(_) | Ended::Left(_) => {}
        }
        false
    }

    /// Ends the link of a computer, this one too, that returns with a new invitation: it may
    /// have another user. A renewed ticket keeps its name, and leaves no gap or names the old one.
    /// Returns whether this computer is the removed one.
    pub(crate) fn follow(&mut self, me: NodeId, members: &Members) -> bool {
        let mut was_removed = false;
        let linked = Vec::from_iter(self.links(me));
        self.seen.retain(|node, _| linked.contains(node));
        for node in linked {
            let Some(member) = members.get(node) else {
                let Some(seen) = self.seen.get_mut(&node).filter(|_| members.lacks(node)) else {
                    continue;
                };
                seen.is_absent = true;
                // Until the two met again, a chat would seem to be deleted on both.
                if seen.own_memberships.is_disjoint(&members.own_lineage()) {
                    self.drop_link(me, node);
                    // Deletions that wait for another linked computer still go there.
                    was_removed |= self.links(me).next().is_none();
                }
                continue;
            };
            // A link that was made elsewhere may be newer than the ticket that is known here.
            let has_met = (self.seen.get(&node)).is_some_and(|it| !it.memberships.is_empty());
            let is_current = has_met || member.is_connected;
            let now = Seen {
                person: member.person,
                memberships: BTreeSet::from_iter(member.lineage.into_iter().filter(|_| is_current)),
                own_memberships: member.own_lineage,
                is_absent: false,
            };
            let is_new = |before: &Seen| {
                before.is_absent && before.memberships.is_disjoint(&now.memberships)
                    || before.person != now.person
                        && before.memberships.is_disjoint(&member.memberships)
            };
            let was_invited_again = |before: &Seen| {
                before.is_absent && before.own_memberships.is_disjoint(&now.own_memberships)
            };
            if has_met && self.seen.get(&node).is_some_and(is_new) {
                // A computer that was off has seen no gap, and has to be told.
                self.remove(node);
            } else if self.seen.get(&node).is_some_and(was_invited_again) {
                // The others may all have been off.
                self.drop_link(me, node);
                was_removed = true;
            } else {
                self.seen.insert(node, now);
            }
        }
        was_removed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODES: [NodeId; 3] = [NodeId([1; 32]), NodeId([2; 32]), NodeId([3; 32])];

    #[test]
    fn sponsors_are_bounded_and_end_with_a_removal() {
        let [a, b, c] = NODES;
        let mut group = Group::default();
        for number in 10..50 {
            group.link((c, NodeId([number; 32])), &Shared::default(), true);
        }
        assert_eq!(group.standing(c).sponsors.len(), COMPUTERS_MAX);
        let mut forged = group.export(c);
        forged.standings.get_mut(&c).unwrap().sponsors.insert(b);
        let mut other = Group::default();
        other.merge(a, b, &forged);
        assert!(!other.has_link(c));
        assert!(group.remove(c).sponsors.is_empty());
    }

    #[test]
    fn an_absence_under_an_ended_link_does_not_end_the_next() {
        let [a, b, c] = NODES;
        let [mut at_a, mut at_b] = [(); 2].map(|()| Group::default());
        at_a.link((a, c), &Shared::default(), true);
        at_b.merge(b, a, &at_a.export(a));
        let absent = Seen {
            person: "ben".to_owned(),
            memberships: [1].into(),
            own_memberships: [2].into(),
            is_absent: true,
        };
        at_b.seen.insert(c, absent);
        at_b.merge(b, a, &at_a.export(a));
        assert!(!at_b.is_own(c));
        at_a.remove(c);
        at_a.link((a, c), &Shared::default(), true);
        at_b.merge(b, a, &at_a.export(a));
        assert!(at_b.is_own(c));
    }

    #[test]
    fn a_removed_computer_cannot_outbid_its_removal_but_can_be_linked_again() {
        let [a, b, c] = NODES;
        let [mut at_a, mut at_b, mut at_c] = [(); 3].map(|()| Group::default());
        for (peer, group) in [(b, &mut at_b), (c, &mut at_c)] {
            at_a.link((a, peer), &group.export(peer), true);
            group.link((peer, a), &at_a.export(a), false);
        }
        at_b.merge(b, a, &at_a.export(a));
        assert_eq!(Vec::from_iter(at_b.others(b)), [a, c]);
        at_a.remove(c);
        let mut forged = at_c.export(c);
        forged.standings.get_mut(&c).unwrap().count = 99 * REMOVAL_STEP;
        at_b.merge(b, c, &forged);
        at_b.merge(b, a, &at_a.export(a));
        let ended = at_b.ended(c).unwrap();
        assert!(at_c.on_ended(c, b, ended));
        assert_eq!((at_b.is_own(c), at_c.others(c).count()), (false, 0));

        at_b.link((b, c), &at_c.export(c), true);
        at_c.link((c, b), &at_b.export(b), false);
        assert!(!at_c.on_ended(c, a, ended));
        at_a.merge(a, b, &at_b.export(b));
        assert!(at_a.is_own(c) && at_c.is_own(a));
    }
}
