//! Per-ticket and per-introducer member quotas, and the eviction policy.
//!
//! A ticket holder can sign any number of ids into the network, and all of them verify as members.
//! So only a lasting session earns trust. A disconnected member that never had one is *known
//! indirectly*, whether it was introduced or connected by itself, and counts against the quotas of
//! its ticket and its first introducer. Connected members are not counted: sessions are bounded
//! elsewhere.

use messages::limits::MEMBERS_MAX;
use messages::{Micros, Mono, NodeId, TicketKey};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A member's first introducer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Via {
    /// Known from an earlier incarnation of this roster.
    #[default]
    Before,
    /// The member connected before it was introduced.
    Itself,
    Peer(NodeId),
}

/// A member's ticket and introducer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Provenance {
    /// The ticket that the member's credential derives from.
    pub(crate) ticket: Option<TicketKey>,
    pub(crate) via: Via,
}

/// How a member counts towards the quotas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Presence {
    Here,
    /// Disconnected, but has had a lasting session.
    Lasted,
    Indirect,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NoRoom;

/// The member to evict to make room, or `None` if there is a free slot.
pub(crate) type SlotResult = Result<Option<NodeId>, NoRoom>;

/// Members ordered by the time of their last change, oldest first.
type Row = BTreeSet<(Mono, NodeId)>;

/// A peer's dial priority: trusted peers are dialled before those known indirectly.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Standing {
    /// Whether the peer has had a lasting session or was added by a user.
    pub(crate) trusted: bool,
    /// The peer's key in the fair dial queue. Trusted peers are grouped by ticket only.
    pub(crate) provenance: Provenance,
}

/// Disconnected members, indexed by ticket and introducer.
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
    /// Introduced members that are connected or have had a lasting session.
    real: usize,
}

impl Tally {
    /// Adds a member, or removes one that was added with the same values.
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

    /// Removes empty entries.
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

    /// Finds a slot for an indirectly known member, evicting from a larger share if necessary.
    /// `full` means that the table has no free slot.
    pub(crate) fn room(&self, provenance: Provenance, full: bool) -> SlotResult {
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

    /// The indirectly known member to evict in favour of one that has been connected.
    pub(crate) fn least(&self) -> Option<NodeId> {
        self.last_indirect(self.largest_share()?.0)
    }

    /// Picks a victim for a connected member with this ticket. Evicts from the ticket with the most
    /// members: indirectly known ones first, then the longest absent. A trusted member of the same
    /// ticket is evicted only after a day's absence, since the ticket holder can mint new ids.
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

    /// The weight of a provenance with `len` members. Its share grows with each member of its
    /// introducer that proves real, so Sybil introducers weigh more than one whose members respond.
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

    /// The newest member of the ticket's heaviest provenance, if this one would still be lighter
    /// after growing by one.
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

/// A provenance's member count relative to its share.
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

/// The newest member. Older members keep their slots.
fn last(row: &Row) -> Option<NodeId> {
    row.last().map(|(_, peer)| *peer)
}

/// Maximum indirectly known members per ticket. Fits a 1,000-node network admitted by one reusable
/// ticket. With a lower limit, a new node would drop members that are never reintroduced; a higher
/// one would let Sybil identities cost each node more than about 1 MB. Members of larger networks
/// are learnt on contact, and revoking a ticket removes its Sybils.
pub(crate) const BY_TICKET_MAX: usize = 1_024;
/// Maximum indirectly known members per introducer, across all tickets. Fits a large network
/// introduced by a new node's first contact, yet it takes eight Sybil introducers to fill the
/// table.
pub(crate) const BY_INTRODUCER_MAX: usize = MEMBERS_MAX / 8;
/// Absence after which a member may be evicted from a full table for another with the same ticket.
/// A machine that is off overnight keeps its slot, and an evicted member can always reconnect.
const AWAY_MAX: Micros = Micros::from_secs(24 * 60 * 60);
