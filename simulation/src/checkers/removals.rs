//! A removal either completes or remains in progress. The steward revokes only the tickets in its
//! row, only after issuing replacements, and deletes the row only once the revocations are durable.
//! A replacement ticket never has more rights or a later expiry than the original.

use super::{Checker, EventContext, Findings, Seen};
use crate::event::NodeIndex;
use crate::world::World;
use bytes::Bytes;
use kernel::TraceEvent;
use messages::ports::store::{Asker, Command, Key, Table};
use messages::roster::{AdminRequest, Input as Roster};
use messages::steward::{Change, Input, RosterAnswer};
use messages::{Address, MemberFact, Message, NetworkId, NodeId, QueryId, Rank, Ticket, TicketKey};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(super) struct Removals(BTreeMap<NodeIndex, Steward>);

/// The writes, reads and requests of one steward incarnation.
#[derive(Default)]
struct Steward {
    rows: BTreeMap<Key, Change>,
    /// The ticket targeted by each revocation request.
    revocations: BTreeMap<QueryId, TicketKey>,
    /// Tickets that stay valid because the roster rejected a step.
    excused: BTreeSet<TicketKey>,
    /// The changes whose rows were deleted during this event.
    deleted: Vec<Change>,
    /// The last reported state of each member.
    members: BTreeMap<(NetworkId, NodeId), MemberFact>,
}

impl Steward {
    fn on_row(&mut self, key: &Key, value: Option<&Bytes>) {
        match value.and_then(|value| messages::read_whole(value)) {
            Some(change) => drop(self.rows.insert(key.clone(), change)),
            None => self.deleted.extend(self.rows.remove(key)),
        }
    }

    fn on_input(&mut self, input: &Input) {
        if let Input::Loaded(_, rows) = input {
            for (key, value) in rows {
                if !self.rows.contains_key(key) {
                    self.on_row(key, Some(value));
                }
            }
        } else if let Input::Network(view) = input {
            let members = view.others().iter();
            self.members
                .extend(members.map(|it| ((view.id, it.node), it.clone())));
        } else if let Input::Roster(query, answer) = input {
            match (self.revocations.get(query), answer) {
                (Some(ticket), RosterAnswer::Failed(_)) => drop(self.excused.insert(*ticket)),
                (None, RosterAnswer::Failed(_) | RosterAnswer::Later(_)) => {
                    // If issuing replacement tickets fails, a removal may end without revoking
                    // anything.
                    let renewing = self.rows.values().filter(|it| !it.renewals.is_empty());
                    (self.excused).extend(renewing.flat_map(|it| it.revocations.iter()));
                }
                _ => {}
            }
        }
    }

    /// Checks the replacement ticket for a remaining member and returns any violation.
    fn fault_of_replacement(&self, peer: NodeId, ticket: &str) -> Option<&'static str> {
        // A change without revocations is a promotion requested by an owner.
        let removals = self.rows.values().filter(|it| !it.revocations.is_empty());
        removals
            .flat_map(|it| it.renewals.iter())
            .find(|it| it.node == peer)?;
        let ticket = Ticket::parse(ticket).ok()?;
        let old = self.members.get(&(ticket.grant.grant.network(), peer))?;
        let new = membership::join(&ticket, peer);
        // Guests and members have the same rights.
        if new.rank() > old.rank.max(Rank::Member) {
            return Some("a replacement ticket has more rights than the old one");
        }
        let outlasts = old.expires.is_some_and(|end| !new.is_over(end));
        outlasts.then_some("a replacement ticket expires later than the old one")
    }

    /// Returns the violation, if any, of revoking this ticket now.
    fn fault_of(&self, ticket: TicketKey) -> Option<&'static str> {
        let rows = || (self.rows.values()).filter(|it| it.revocations.contains(&ticket));
        if rows().next().is_none() {
            return Some("it revokes a ticket that none of its rows names");
        }
        let is_early = rows().all(|it| !it.renewals.is_empty());
        is_early.then_some("it revokes a ticket before those who stay have new ones")
    }
}

impl Checker for Removals {
    fn see(&mut self, at: &EventContext, seen: &Seen<'_>, found: &mut Findings) {
        if let Seen::Step(Address::Steward, _, event) = seen {
            let steward = self.0.entry(at.node).or_default();
            if matches!(event, TraceEvent::Start) {
                *steward = Steward::default();
            } else if let TraceEvent::Message(message) = event
                && let Message::Steward(input) = &**message
            {
                steward.on_input(input);
            }
        }
        for (_, message) in seen.told().filter(|(who, _)| *who == Address::Steward) {
            let steward = self.0.entry(at.node).or_default();
            if let Message::Store(Command::Commit { writes, .. }) = message {
                for (key, value) in writes {
                    steward.on_row(key, value.as_ref());
                }
            } else if let Message::Roster(_, Roster::Admin { query, request }) = message
                && let AdminRequest::TicketRevoke { ticket } = request
            {
                steward.revocations.insert(*query, *ticket);
                steward.excused.remove(ticket);
                if let Some(fault) = steward.fault_of(*ticket) {
                    found.report(at.node, fault);
                }
            } else if let Message::Roster(_, Roster::Admin { request, .. }) = message
                && let AdminRequest::Renew { peer, ticket } = request
                && let Some(fault) = steward.fault_of_replacement(*peer, ticket)
            {
                found.report(at.node, fault);
            }
        }
    }

    fn after(&mut self, world: &World, node: NodeIndex, found: &mut Findings) {
        let Some(steward) = self.0.get_mut(&node) else {
            return;
        };
        for change in std::mem::take(&mut steward.deleted) {
            let rows = world.nodes[node].disk.load(Asker::Roster(change.network));
            let is_settled = |ticket: &TicketKey| {
                let mut keys = rows.iter().map(|(key, _)| key);
                steward.excused.contains(ticket)
                    || keys.any(|key| key.table == Table::Revoked && *key.row == ticket.0)
            };
            if !change.revocations.iter().all(is_settled) {
                found.report(node, "it forgets a removal that is not on its disk");
            }
        }
    }
}
