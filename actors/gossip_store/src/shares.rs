//! Accounts for capacity usage per ticket and author.
//!
//! A ticket holder can sign any number of ids into the network and fill the quota of each. At
//! capacity, eviction therefore targets the heaviest author of the heaviest ticket, so that no
//! author displaces one that uses less.

use messages::{NodeId, TicketKey};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The units used by one ticket's authors.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Share {
    pub(crate) units: usize,
    authors: BTreeSet<(usize, NodeId)>,
}

/// The units used by all authors.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Shares {
    by_ticket: BTreeMap<Option<TicketKey>, Share>,
    weights: BTreeSet<(usize, Option<TicketKey>)>,
    pub(crate) units: usize,
}

impl Share {
    /// The author using the most units. Ties go to the greatest id.
    pub(crate) fn heaviest(&self) -> Option<NodeId> {
        self.authors.last().map(|(_, author)| *author)
    }
}

impl Shares {
    /// Updates the units used by an author under a ticket.
    pub(crate) fn change(
        &mut self,
        (author, ticket): (NodeId, Option<TicketKey>),
        from: usize,
        to: usize,
    ) {
        if from == to {
            return;
        }
        let share = self.by_ticket.entry(ticket).or_default();
        self.weights.remove(&(share.units, ticket));
        share.authors.remove(&(from, author));
        if to > 0 {
            share.authors.insert((to, author));
        }
        share.units = share.units + to - from;
        self.units = self.units + to - from;
        match share.units {
            0 => drop(self.by_ticket.remove(&ticket)),
            units => drop(self.weights.insert((units, ticket))),
        }
    }

    /// A ticket's share, if its authors use any units.
    pub(crate) fn of(&self, ticket: Option<TicketKey>) -> Option<&Share> {
        self.by_ticket.get(&ticket)
    }

    /// The share of the ticket using the most units.
    pub(crate) fn largest(&self) -> Option<&Share> {
        let (_, ticket) = self.weights.last()?;
        self.of(*ticket)
    }

    pub(crate) fn invariants(&self, room: usize) {
        assert!(self.units <= room, "authors take more room than there is");
        let shares = self.by_ticket.values();
        let authors = shares.flat_map(|share| share.authors.iter());
        let taken: usize = authors.map(|(units, _)| units).sum();
        assert_eq!(self.units, taken, "room that nobody has");
    }
}
