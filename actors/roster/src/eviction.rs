//! How many members one ticket, and one introducer, may have here, and which are evicted.
//!
//! The holder of a ticket can sign any number of ids into its network, and each of them verifies as
//! a member. So only a session that lasted earns a place. A member that is not connected and never
//! had such a session is *known indirectly*, whether others introduced it or it connected itself,
//! and has a share by ticket and by first introducer. Connected members are not counted: their
//! sessions are bounded elsewhere.

use messages::limits::MEMBERS_MAX;
use messages::{Micros, Mono, NodeId, TicketKey};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Who introduced a member first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Via {
    /// An earlier incarnation of this roster learnt of it.
    #[default]
    Before,
    /// The member connected before anybody introduced it.
    Itself,
    Peer(NodeId),
}

/// The ticket and the introducer by which a member is known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Provenance {
    /// The ticket that its credential was made from.
    pub(crate) ticket: Option<TicketKey>,
    pub(crate) via: Via,
}

/// How a member is counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Presence {
    Here,
    /// The member is not connected, and had a session that lasted.
    Lasted,
    Indirect,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NoRoom;

/// The member that is evicted for another; nothing where a place is free.
pub(crate) type Room = Result<Option<NodeId>, NoRoom>;

/// Members by the time of their last change: the latest comes last.
type Row = BTreeSet<(Mono, NodeId)>;

/// How a peer is known: trusted peers are dialled before those known indirectly.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Standing {
    /// Whether the peer had a session that lasted, or a user named it.
    pub(crate) trusted: bool,
    /// The peer's row in the queue of dials. Trusted peers take turns by ticket alone.
    pub(crate) provenance: Provenance,
}

/// The members that are not connected, by ticket and introducer.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Tally {
    indirect: BTreeMap<Provenance, Row>,
    tickets: BTreeMap<Option<TicketKey>, OfTicket>,
    introducers: BTreeMap<NodeId, OfIntroducer>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct OfTicket {
    indirect: usize,
    lasted: Row,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct OfIntroducer {
    indirect: usize,
    /// Introduced members that are connected or had a session that lasted.
    real: usize,
}

impl Tally {
    /// Counts a member, or removes one that was counted with the same values.
    pub(crate) fn count(
        &mut self,
        (provenance, presence): (Provenance, Presence),
        member: (Mono, NodeId),
        more: bool,
    ) {
        let change = |count: &mut usize| *count = if more { *count + 1 } else { *count - 1 };
        let change_row = |row: &mut Row| {
            if more {
                row.insert(member)
            } else {
                row.remove(&member)
            }
        };
        let of_ticket = self.tickets.entry(provenance.ticket).or_default();
        match presence {
            Presence::Here => {}
            Presence::Lasted => drop(change_row(&mut of_ticket.lasted)),
            Presence::Indirect => {
                change(&mut of_ticket.indirect);
                change_row(self.indirect.entry(provenance).or_default());
            }
        }
        if let Via::Peer(via) = provenance.via {
            let of_introducer = self.introducers.entry(via).or_default();
            change(match presence {
                Presence::Indirect => &mut of_introducer.indirect,
                Presence::Here | Presence::Lasted => &mut of_introducer.real,
            });
        }
        self.prune(provenance);
    }

    /// Removes entries that count nobody.
    fn prune(&mut self, provenance: Provenance) {
        if self
            .indirect
            .get(&provenance)
            .is_some_and(BTreeSet::is_empty)
        {
            self.indirect.remove(&provenance);
        }
        let of_ticket = self.tickets.get(&provenance.ticket);
        if of_ticket.is_some_and(|of| of.indirect == 0 && of.lasted.is_empty()) {
            self.tickets.remove(&provenance.ticket);
        }
        if let Via::Peer(via) = provenance.via {
            let of_introducer = self.introducers.get(&via);
            if of_introducer.is_some_and(|of| of.indirect == 0 && of.real == 0) {
                self.introducers.remove(&via);
            }
        }
    }

    /// The place of one more that is known indirectly: a free one, or that of a member of a larger
    /// share. `full`: the table has no free one.
    pub(crate) fn room(&self, provenance: Provenance, full: bool) -> Room {
        if self.of_introducer(provenance).indirect >= BY_INTRODUCER_MAX {
            kernel::sometimes!(true, "roster: an introducer's share is spent");
            return Err(NoRoom);
        }
        let of_ticket = self
            .tickets
            .get(&provenance.ticket)
            .map_or(0, |of| of.indirect);
        if of_ticket < BY_TICKET_MAX && !full {
            return Ok(None);
        }
        kernel::sometimes!(
            of_ticket >= BY_TICKET_MAX,
            "roster: a ticket's share is spent"
        );
        let victim = match self.largest_share() {
            Some((ticket, count)) if of_ticket < BY_TICKET_MAX && of_ticket + 1 < count => {
                self.last_indirect(ticket)
            }
            Some(_) | None => self.last_of_heavier(provenance),
        };
        victim.map(Some).ok_or(NoRoom)
    }

    /// The member known indirectly that is evicted for one that was connected.
    pub(crate) fn least(&self) -> Option<NodeId> {
        self.last_indirect(self.largest_share()?.0)
    }

    /// The member that is evicted for a connected one by this ticket: of the ticket with the most
    /// members, first one known indirectly, then the one that was away the longest. Of its own
    /// ticket's members, one of which a session lasted is evicted only after a day away: the holder
    /// of the ticket can mint newcomers.
    pub(crate) fn to_evict(&self, ticket: Option<TicketKey>, now: Mono) -> Option<NodeId> {
        let count = |of: &OfTicket| of.indirect + of.lasted.len();
        let own = self.tickets.get(&ticket).map_or(0, count);
        let others = self.tickets.iter().map(|(ticket, of)| (*ticket, count(of)));
        let largest = others.max_by_key(|(_, count)| *count);
        let other = largest.filter(|(_, count)| own < *count);
        let from = other.map_or(ticket, |(ticket, _)| ticket);
        let away = || {
            let longest = self.tickets.get(&from)?.lasted.first();
            longest.filter(|(since, _)| other.is_some() || now.since(*since) >= AWAY_MAX)
        };
        self.last_indirect(from).or_else(|| {
            let (_, peer) = away()?;
            kernel::sometimes!(
                other.is_none(),
                "roster: a member that is long away is evicted"
            );
            Some(*peer)
        })
    }

    fn largest_share(&self) -> Option<(Option<TicketKey>, usize)> {
        let counts = self
            .tickets
            .iter()
            .map(|(ticket, of)| (*ticket, of.indirect));
        counts.max_by_key(|(_, count)| *count)
    }

    fn of_introducer(&self, provenance: Provenance) -> OfIntroducer {
        let of = match provenance.via {
            Via::Peer(via) => self.introducers.get(&via),
            Via::Before | Via::Itself => None,
        };
        of.copied().unwrap_or_default()
    }

    /// The weight of a provenance with so many members. Its share grows with the members its
    /// introducer named that turned out to be real: many Sybil introducers of one ticket weigh more
    /// than one whose members answer.
    fn weight(&self, provenance: Provenance, len: usize) -> Weight {
        let real = self.of_introducer(provenance).real;
        Weight { len, of: 1 + real }
    }

    fn heaviest(&self, ticket: Option<TicketKey>) -> Option<(Weight, &Row)> {
        let via = Via::default();
        let provenances = self.indirect.range(Provenance { ticket, via }..);
        provenances
            .take_while(|(provenance, _)| provenance.ticket == ticket)
            .map(|(provenance, row)| (self.weight(*provenance, row.len()), row))
            .max_by(|(one, _), (other, _)| one.compare(other))
    }

    /// The last member of the ticket's heaviest provenance, if this one stays lighter with one
    /// more.
    fn last_of_heavier(&self, provenance: Provenance) -> Option<NodeId> {
        let mine = self.indirect.get(&provenance).map_or(0, BTreeSet::len);
        let mine = self.weight(provenance, mine + 1);
        let heaviest = self.heaviest(provenance.ticket);
        let heavier = heaviest.filter(|(weight, _)| mine.compare(weight).is_lt())?;
        last(heavier.1)
    }

    fn last_indirect(&self, ticket: Option<TicketKey>) -> Option<NodeId> {
        last(self.heaviest(ticket)?.1)
    }

    pub(crate) fn invariants(&self) {
        let mut by_ticket = self.tickets.values();
        let within = by_ticket.all(|of| of.indirect <= BY_TICKET_MAX);
        assert!(within, "a ticket has more than its share");
        let mut by_introducer = self.introducers.values();
        let within = by_introducer.all(|of| of.indirect <= BY_INTRODUCER_MAX);
        assert!(within, "an introducer has more than its share");
        let indirect: usize = self.indirect.values().map(BTreeSet::len).sum();
        let by_ticket: usize = self.tickets.values().map(|of| of.indirect).sum();
        assert_eq!(
            indirect, by_ticket,
            "the provenances are not the tickets' shares"
        );
    }
}

/// Members of a provenance in proportion to its share.
#[derive(Clone, Copy, Debug)]
struct Weight {
    len: usize,
    of: usize,
}

impl Weight {
    fn compare(&self, other: &Self) -> std::cmp::Ordering {
        (self.len * other.of).cmp(&(other.len * self.of))
    }
}

/// The member that came last: those that were known before keep their places.
fn last(row: &Row) -> Option<NodeId> {
    row.last().map(|(_, peer)| *peer)
}

/// Members known indirectly by one ticket: a network of a thousand nodes that one reusable ticket
/// admitted fits in. With less, a newcomer would drop members that nobody introduces again; with
/// more, Sybil identities would cost every node more than they do: some 1 MB. A larger network is
/// learnt as its members are met, and Sybil identities go when their ticket is revoked.
pub(crate) const BY_TICKET_MAX: usize = 1_024;
/// Members known indirectly by one introducer, whatever their tickets: a large network that a
/// newcomer's first contact names fits in it, and eight Sybil introducers do not fill the table.
pub(crate) const BY_INTRODUCER_MAX: usize = MEMBERS_MAX / 8;
/// After this time away, a member may be evicted for one by its own ticket, if there is no room: a
/// machine that is off for the night keeps its place. An evicted member may always come back by
/// itself.
const AWAY_MAX: Micros = Micros::from_secs(24 * 60 * 60);
