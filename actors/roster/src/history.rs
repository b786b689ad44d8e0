//! The tickets that members had before their current ones, so that a removal can end those too.
//!
//! It outlives a member's row: a computer whose ticket has ended may return with another one.

use messages::{EarlierTicket, List, NodeId, Stamp, TicketKey};
use serde::{Deserialize, Serialize};

/// Few computers ever change their link, and revoked ones are forgotten.
const ENTRIES_MAX: usize = 512;
/// So that one computer cannot displace the others.
const PER_NODE_MAX: usize = 16;

/// The order of the fields is part of the stored format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct History {
    /// Counts the changes. An import keeps the row with the higher stamp.
    stamp: Stamp,
    /// The newest first.
    entries: List<(NodeId, EarlierTicket), ENTRIES_MAX>,
}

impl History {
    pub(crate) fn of(&self, node: NodeId) -> Vec<EarlierTicket> {
        let own = self.entries.iter().filter(|it| it.0 == node);
        own.map(|it| it.1.clone()).collect()
    }

    /// Returns whether it is new.
    pub(crate) fn add(&mut self, node: NodeId, ticket: EarlierTicket) -> bool {
        let entry = (node, ticket);
        if self.entries.contains(&entry) {
            return false;
        }
        let mut own = 0;
        let has_room = |it: &(NodeId, EarlierTicket)| {
            own += usize::from(it.0 == node);
            it.0 != node || own <= PER_NODE_MAX
        };
        let all = [entry].into_iter().chain(self.entries.to_vec());
        self.set(all.filter(has_room));
        true
    }

    /// Returns whether anything was forgotten.
    pub(crate) fn forget(&mut self, revoked: &[TicketKey]) -> bool {
        let has_ended =
            |it: &(NodeId, EarlierTicket)| revoked.iter().any(|key| it.1.basis.depends_on(*key));
        let kept = Vec::from_iter(self.entries.iter().filter(|it| !has_ended(it)).cloned());
        let has_some = kept.len() < self.entries.len();
        if has_some {
            self.set(kept.into_iter());
        }
        has_some
    }

    /// Takes the stored row, and keeps what was seen while that was loading.
    pub(crate) fn restore(&mut self, stored: Self) {
        let seen = std::mem::replace(self, stored);
        for (node, ticket) in seen.entries.iter().rev() {
            self.add(*node, ticket.clone());
        }
    }

    fn set(&mut self, entries: impl Iterator<Item = (NodeId, EarlierTicket)>) {
        self.stamp = Stamp(self.stamp.0.saturating_add(1));
        self.entries = List::truncated(entries);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn basis(byte: u8) -> EarlierTicket {
        let own = Some(TicketKey([byte; 32]));
        let basis = messages::Basis {
            own,
            by_owner: own,
            origin: None,
        };
        EarlierTicket {
            basis,
            predecessors: Vec::new(),
        }
    }

    #[test]
    fn keeps_the_newest_of_each_computer_until_they_are_revoked() {
        let (mut history, [one, two]) = (History::default(), [1, 2].map(|it| NodeId([it; 32])));
        assert!(history.add(two, basis(200)) && !history.add(two, basis(200)));
        for byte in 0..40 {
            history.add(one, basis(byte));
        }
        assert_eq!(history.of(one), Vec::from_iter((24..40).rev().map(basis)));
        assert_eq!(history.of(two), [basis(200)]);
        let revoked = [TicketKey([200; 32])];
        assert!(history.forget(&revoked) && !history.forget(&revoked));
        assert_eq!(history.of(two), []);
    }
}
