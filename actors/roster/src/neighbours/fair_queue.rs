//! A fair queue of scheduled dials, in which no ticket or introducer can starve the others.

use crate::eviction::{Provenance, Via};
use messages::{Mono, NodeId, TicketKey};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

/// Identifies a subqueue. Failed peers are queued separately, so that a new peer does not wait
/// behind many unresponsive ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct QueueKey {
    pub(super) provenance: Provenance,
    pub(super) failed: bool,
}

/// Round-robins over tickets, and over introducers within a ticket, so that Sybil identities delay
/// other peers by only one dial.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct FairQueue {
    rows: BTreeMap<QueueKey, BTreeSet<(Mono, NodeId)>>,
    last_ticket: Option<TicketKey>,
    /// The last subqueue served for each ticket with queued dials.
    last_row: BTreeMap<Option<TicketKey>, QueueKey>,
}

impl FairQueue {
    pub(super) fn insert(&mut self, place: QueueKey, at: Mono, peer: NodeId) {
        self.rows.entry(place).or_default().insert((at, peer));
    }

    pub(super) fn remove(&mut self, place: QueueKey, at: Mono, peer: NodeId) {
        let Some(row) = self.rows.get_mut(&place) else {
            return;
        };
        row.remove(&(at, peer));
        if row.is_empty() {
            self.rows.remove(&place);
            if self.rows_of(place.provenance.ticket).next().is_none() {
                self.last_row.remove(&place.provenance.ticket);
            }
        }
    }

    pub(super) fn len(&self) -> usize {
        self.rows.values().map(BTreeSet::len).sum()
    }

    /// The earliest due time among tickets that may be dialled.
    pub(super) fn first(&self, open: impl Fn(Option<TicketKey>) -> bool) -> Option<Mono> {
        let rows = self.rows.iter();
        let rows = rows.filter(|(place, _)| open(place.provenance.ticket));
        rows.filter_map(|(_, row)| Some(row.first()?.0)).min()
    }

    /// Picks the next due peer without removing it. Prefers the ticket with the fewest dials in
    /// flight, round-robin on ties. Within a subqueue, picks the earliest peer or a random one.
    pub(super) fn next(
        &mut self,
        now: Mono,
        draw: Option<u64>,
        in_flight: impl Fn(Option<TicketKey>) -> Option<usize>,
    ) -> Option<NodeId> {
        let last = self.last_ticket;
        let due = self.rows.iter().filter(|(_, row)| is_due(row, now));
        let tickets: BTreeSet<_> = due.map(|(place, _)| place.provenance.ticket).collect();
        let open = |ticket| Some((in_flight(ticket)?, ticket <= last, ticket));
        let (_, _, ticket) = tickets.into_iter().filter_map(open).min()?;
        let last = self.last_row.get(&ticket).copied();
        let due = self.rows_of(ticket).filter(|(_, row)| is_due(row, now));
        let (_, place, peer) = due
            .filter_map(|(place, row)| Some((Some(*place) <= last, *place, pick(row, now, draw)?)))
            .min()?;
        self.last_ticket = ticket;
        self.last_row.insert(ticket, place);
        Some(peer)
    }

    fn rows_of(
        &self,
        ticket: Option<TicketKey>,
    ) -> impl Iterator<Item = (&QueueKey, &BTreeSet<(Mono, NodeId)>)> {
        let via = Via::default();
        let provenance = Provenance { ticket, via };
        let from = QueueKey {
            provenance,
            failed: false,
        };
        let rows = self.rows.range((Bound::Included(from), Bound::Unbounded));
        rows.take_while(move |(place, _)| place.provenance.ticket == ticket)
    }
}

fn is_due(row: &BTreeSet<(Mono, NodeId)>, now: Mono) -> bool {
    row.first().is_some_and(|(at, _)| *at <= now)
}

fn pick(row: &BTreeSet<(Mono, NodeId)>, now: Mono, draw: Option<u64>) -> Option<NodeId> {
    let Some(draw) = draw else {
        return row.first().map(|(_, peer)| *peer);
    };
    let due = row.iter().take_while(|(at, _)| *at <= now);
    let count = u64::try_from(due.clone().count()).unwrap_or(u64::MAX);
    let chosen = draw.checked_rem(count)?;
    let chosen = usize::try_from(chosen).unwrap_or_default();
    due.map(|(_, peer)| *peer).nth(chosen)
}

#[cfg(test)]
mod tests {
    use super::{FairQueue, QueueKey};
    use crate::eviction::{Provenance, Via};
    use messages::{Mono, NodeId, TicketKey};

    #[test]
    fn round_robins_tickets_with_no_dials_in_flight() {
        let mut queue = FairQueue::default();
        for peer in 0..6 {
            let ticket = Some(TicketKey([peer % 3; 32]));
            let via = Via::default();
            let place = QueueKey {
                provenance: Provenance { ticket, via },
                failed: false,
            };
            queue.insert(place, Mono(0), NodeId([peer; 32]));
        }
        let dialled = [(); 6].map(|()| queue.next(Mono(0), None, |_| Some(0)));
        let expected = [0, 1, 2, 0, 1, 2].map(|peer| Some(NodeId([peer; 32])));
        assert_eq!(dialled, expected);
    }
}
