//! Which computers are the user's own.
//!
//! Two computers are linked by a code that one shows and the other is given. Its first part is the
//! beginning of the first computer's id, which proves that one. Its second part is a secret that
//! goes only there, which proves the other. Linked computers share their lists, so a third needs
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
/// Time enough to walk to the other computer.
const CODE_LASTS: Duration = Duration::from_secs(600);
/// Wrong secrets that one computer may try, and all together. There are 2^30 secrets.
const TRIES_EACH: u8 = 3;
const TRYING_MAX: usize = 256;
/// 50 bits of an id. Finding a key that matches takes centuries of processor time.
const ID_LETTERS: usize = 10;
const SECRET_LETTERS: usize = 6;
/// The letters of ids.
const ALPHABET: &[u8; 32] = b"abcdefghijklmnopqrstuvwxyz234567";

/// The higher count stays, and at equal counts the removal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Standing {
    count: u64,
    is_removed: bool,
    /// The computer that it was linked to by a code.
    sponsor: Option<NodeId>,
}

/// What linked computers agree on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Shared {
    standings: BTreeMap<NodeId, Standing>,
    pub(crate) copies: Register<bool>,
}

/// A linked computer's membership, as this one has last seen it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Seen {
    person: String,
    memberships: BTreeSet<u64>,
    own_memberships: BTreeSet<u64>,
    is_absent: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Group {
    pub(crate) shared: Shared,
    /// Links that have ended for this computer alone, each with its count at that time.
    dropped: BTreeMap<NodeId, u64>,
    seen: BTreeMap<NodeId, Seen>,
}

impl Group {
    fn standing(&self, node: NodeId) -> Standing {
        let known = self.shared.standings.get(&node);
        known.copied().unwrap_or_default()
    }

    pub(crate) fn has_link(&self, node: NodeId) -> bool {
        let standing = self.standing(node);
        !standing.is_removed && standing.count > self.dropped.get(&node).copied().unwrap_or(0)
    }

    /// Whether any link is left, even to a computer that is absent.
    pub(crate) fn has_links(&self, me: NodeId) -> bool {
        let mut all = self.shared.standings.keys();
        all.any(|node| *node != me && self.has_link(*node))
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
            if (is_known || has_room) && (*node != from || standing.is_removed) {
                let own = self.shared.standings.entry(*node).or_default();
                *own = (*own).max(*standing);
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

    /// The unknown computers whose link goes back to a removed one. Its next user may have made it.
    fn sponsored_by_removed(&self, theirs: &Shared) -> Vec<NodeId> {
        let is_unknown = |node: &NodeId| !self.shared.standings.contains_key(node);
        let sponsor = |node: &NodeId| {
            let standing = theirs.standings.get(node).filter(|_| is_unknown(node));
            standing?.sponsor
        };
        let is_suspect = |node: &NodeId| {
            // The first two computers have sponsored each other.
            let mut chain = std::iter::successors(sponsor(node), sponsor).take(COMPUTERS_MAX);
            chain.any(|it| self.standing(it).is_removed)
        };
        let all = theirs.standings.keys().copied();
        all.filter(is_suspect).collect()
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
        let have_met =
            self.shared.standings.contains_key(&peer) || theirs.standings.contains_key(&me);
        let mut others = theirs.standings.iter().filter(|(node, _)| **node != peer);
        let has_links = [self.has_links(me), others.any(|(_, it)| !it.is_removed)];
        for (side, node, other) in [(0, me, peer), (1, peer, me)] {
            let told = theirs.standings.remove(&node).unwrap_or_default();
            let mut standing = told.max(self.standing(node));
            // A higher count would hide that a computer which is off has ended its link.
            let adds_newcomer = !have_met && has_links[side] && !has_links[1 - side];
            if confirms && !adds_newcomer {
                standing.count = standing.count.saturating_add(1);
                standing.sponsor = Some(other);
            }
            standing.is_removed = false;
            self.shared.standings.insert(node, standing);
        }
        for node in theirs.standings.keys().chain([&peer]) {
            self.dropped.remove(node);
        }
        self.seen.remove(&peer);
        self.merge(me, peer, &theirs);
    }

    /// Ends a computer's link for all.
    pub(crate) fn remove(&mut self, node: NodeId) {
        let standing = self.shared.standings.entry(node).or_default();
        standing.count = standing.count.saturating_add(REMOVAL_STEP);
        standing.is_removed = true;
    }

    /// Ends all links of this computer. Each of the others learns that when it next asks.
    pub(crate) fn leave(&mut self, me: NodeId) {
        for node in Vec::from_iter(self.shared.standings.keys().copied()) {
            if node != me {
                self.drop_link(node);
            }
        }
    }

    fn drop_link(&mut self, node: NodeId) {
        self.dropped.insert(node, self.standing(node).count);
    }

    /// What a computer is told whose link has ended: its count, and whether it has ended for all.
    pub(crate) fn ended(&self, node: NodeId) -> Option<(u64, bool)> {
        let standing = self.shared.standings.get(&node)?;
        (!self.has_link(node)).then_some((standing.count, standing.is_removed))
    }

    /// Takes that from a linked computer, which may not have heard of a later link.
    pub(crate) fn on_ended(&mut self, (me, peer): (NodeId, NodeId), count: u64, is_for_all: bool) {
        if count >= self.standing(me).count {
            match is_for_all {
                true => self.leave(me),
                // Computers that it has never met would otherwise keep it.
                false => self.remove(peer),
            }
        }
    }

    /// Ends the link of a computer, this one too, that returns with a new invitation: it may
    /// have another user. A ticket that is only renewed keeps its name, and leaves no gap.
    pub(crate) fn follow(&mut self, me: NodeId, members: &Members) {
        let all = self.shared.standings.keys().copied();
        let linked = Vec::from_iter(all.filter(|node| *node != me && self.has_link(*node)));
        self.seen.retain(|node, _| linked.contains(node));
        for node in linked {
            let Some(member) = members.get(node) else {
                if let Some(seen) = self.seen.get_mut(&node) {
                    seen.is_absent |= members.lacks(node);
                }
                continue;
            };
            let now = Seen {
                person: member.person,
                memberships: member.memberships,
                own_memberships: member.own_memberships,
                is_absent: false,
            };
            let is_new = |before: &Seen| {
                let has_new_ticket = before.memberships.is_disjoint(&now.memberships);
                has_new_ticket && (before.is_absent || before.person != now.person)
            };
            let was_invited_again = |before: &Seen| {
                before.is_absent && before.own_memberships.is_disjoint(&now.own_memberships)
            };
            if self.seen.get(&node).is_some_and(is_new) {
                // A computer that was off has seen no gap, and has to be told.
                self.remove(node);
            } else if self.seen.get(&node).is_some_and(was_invited_again) {
                // The others may all have been off.
                self.drop_link(node);
            } else {
                self.seen.insert(node, now);
            }
        }
    }
}

/// A code that this computer shows. It ends with the incarnation.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Code {
    secret: String,
    until: Duration,
    tries: BTreeMap<NodeId, u8>,
    /// That computer may repeat it, in case the reply was lost.
    used_by: Option<NodeId>,
}

impl Code {
    pub(crate) fn new(random: u64, now: Duration) -> Self {
        let letter = |byte: &u8| char::from(ALPHABET[usize::from(byte % 32)]);
        Self {
            secret: random.to_le_bytes()[..SECRET_LETTERS]
                .iter()
                .map(letter)
                .collect(),
            until: now + CODE_LASTS,
            tries: BTreeMap::new(),
            used_by: None,
        }
    }

    pub(crate) fn text(&self, me: NodeId) -> String {
        let letters = Vec::from_iter(format!("{}{}", me.short(), self.secret).chars());
        Vec::from_iter(letters.chunks(4).map(String::from_iter)).join("-")
    }

    pub(crate) fn redeem(&mut self, peer: NodeId, secret: &str, now: Duration) -> bool {
        if self.tries.len() >= TRYING_MAX && !self.tries.contains_key(&peer) {
            return false;
        }
        let tries = self.tries.entry(peer).or_default();
        let is_open = now < self.until && self.used_by.is_none_or(|it| it == peer);
        let is_right = is_open && *tries < TRIES_EACH && secret == self.secret;
        *tries = tries.saturating_add((!is_right).into());
        if is_right {
            self.used_by = Some(peer);
        }
        is_right
    }

    /// The beginning of an id, and the secret. Case, spaces, dashes, and digits that look like
    /// letters do not matter.
    pub(crate) fn parse(text: &str) -> Result<(String, String), Error> {
        let letter = |typed: char| match typed.to_ascii_lowercase() {
            '0' => 'o',
            '1' => 'l',
            '8' => 'b',
            other => other,
        };
        let mut id = String::from_iter(text.chars().filter(|it| it.is_alphanumeric()).map(letter));
        if id.len() != ID_LETTERS + SECRET_LETTERS || !id.bytes().all(|it| ALPHABET.contains(&it)) {
            return Err(Error::InvalidCode);
        }
        let secret = id.split_off(ID_LETTERS);
        Ok((id, secret))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODES: [NodeId; 3] = [NodeId([1; 32]), NodeId([2; 32]), NodeId([3; 32])];

    #[test]
    fn a_code_works_for_one_computer_for_ten_minutes_however_it_is_typed() {
        let ([a, b, c], now) = (NODES, Duration::ZERO);
        let mut code = Code::new(0x0e0b_0103_0405, now);
        let typed = code
            .text(a)
            .to_uppercase()
            .replace('-', " \u{2013} ")
            .replace('O', "0");
        let (id, secret) = Code::parse(&format!("\u{feff}{typed}\n")).unwrap();
        assert_eq!(id, a.short());
        for text in ["", "4821-9037", "éééé-éééé", &typed[1..]] {
            assert_eq!(Code::parse(text), Err(Error::InvalidCode));
        }
        assert!((0..TRIES_EACH).all(|_| !code.redeem(c, "aaaaaa", now)));
        assert!(!code.redeem(c, &secret, now), "it has had its tries");
        assert!(code.redeem(b, &secret, now) && code.redeem(b, &secret, now));
        assert!(!code.redeem(a, &secret, now) && !code.redeem(b, &secret, CODE_LASTS));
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
        let (count, is_for_all) = at_b.ended(c).unwrap();
        at_c.on_ended((c, b), count, is_for_all);
        assert_eq!((at_b.is_own(c), at_c.others(c).count()), (false, 0));

        at_b.link((b, c), &at_c.export(c), true);
        at_c.link((c, b), &at_b.export(b), false);
        at_c.on_ended((c, a), count, is_for_all);
        at_a.merge(a, b, &at_b.export(b));
        assert!(at_a.is_own(c) && at_c.is_own(a));
    }
}
