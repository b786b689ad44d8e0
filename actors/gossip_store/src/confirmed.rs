//! Authors whom the roster does not keep, each with the proof that it belongs.
//!
//! A network may have more members than a node ever meets. When there are more than are kept, an
//! author of the ticket with the most authors is evicted. Anyone with a ticket can sign any number
//! of ids into the network, but takes no place from authors whose ticket has fewer. It does take
//! places from authors of the same ticket, because it can make ids that are smaller than theirs:
//! the ticket's owner has to revoke it.

use crate::neighbours::Resync;
use crate::registers::{Ground, Registers};
use crate::shares::Shares;
use messages::limits::MEMBERS_MAX;
use messages::{Credential, NodeId, TicketKey, Wall};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Authors besides those that the roster keeps: as many again.
pub(crate) const CONFIRMED_MAX: usize = MEMBERS_MAX;

/// An author is rejected: its ticket is revoked, or there are too many authors, and its ticket has
/// more of them than others.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct NoPlace;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Confirmed {
    most: usize,
    authors: BTreeMap<NodeId, Credential>,
    /// Each author takes one unit.
    shares: Shares,
    by_end: BTreeSet<(Wall, NodeId)>,
    /// Revoked tickets: as many as the roster keeps.
    revoked: BTreeSet<TicketKey>,
    /// Authors whose row is out of date.
    changed: BTreeSet<NodeId>,
}

impl Confirmed {
    pub(crate) fn new(most: usize) -> Self {
        Self {
            most,
            ..Self::default()
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.authors.len()
    }

    pub(crate) fn get(&self, author: NodeId) -> Option<&Credential> {
        self.authors.get(&author)
    }

    /// Loads the authors of an earlier incarnation. The row of an author that is rejected, or
    /// evicted for another one, is deleted.
    pub(crate) fn load(&mut self, rows: Vec<(NodeId, Credential)>, registers: &mut Registers) {
        let written: Vec<NodeId> = rows.iter().map(|(author, _)| *author).collect();
        for (author, credential) in rows {
            self.confirm(author, credential, registers);
        }
        for author in written {
            if self.authors.contains_key(&author) {
                self.changed.remove(&author);
            } else {
                self.changed.insert(author);
            }
        }
    }

    /// The roster has no room for a member any more. The member's records still count.
    pub(crate) fn evict(&mut self, member: NodeId, proof: Credential, from: &mut Registers) {
        if from.count_of(member) > 0 {
            self.confirm(member, proof, from);
        }
        from.withdraw(member, Ground::Member);
    }

    /// Admits an author to the registers if there is room. Returns whether the author is admitted.
    pub(crate) fn confirm(&mut self, id: NodeId, proof: Credential, to: &mut Registers) -> bool {
        let ticket = proof.ticket();
        let Ok(evicted) = self.add(id, proof) else {
            return false;
        };
        if let Some(evicted) = evicted {
            kernel::sometimes!(true, "gossip store: an author is evicted for another");
            to.withdraw(evicted, Ground::Confirmed);
        }
        to.admit(id, Ground::Confirmed, ticket);
        true
    }

    /// Adds an author; returns the one that is evicted for it.
    ///
    /// # Errors
    /// There is no place for it.
    pub(crate) fn add(
        &mut self,
        author: NodeId,
        credential: Credential,
    ) -> Result<Option<NodeId>, NoPlace> {
        if self.is_revoked(&credential) {
            return Err(NoPlace);
        }
        if let Some(known) = self.authors.get(&author) {
            if known.outlasts(&credential) {
                return Ok(None);
            }
            self.remove(author);
        }
        let ticket = credential.ticket();
        let evicted = if self.authors.len() < self.most {
            None
        } else {
            Some(self.whom_to_evict(author, ticket).ok_or(NoPlace)?)
        };
        if let Some(evicted) = evicted {
            self.remove(evicted);
        }
        if let Some(end) = credential.expires() {
            self.by_end.insert((end, author));
        }
        self.shares.change((author, ticket), 0, 1);
        self.authors.insert(author, credential);
        self.changed.insert(author);
        Ok(evicted)
    }

    /// Chooses the author to evict: the greatest id of the ticket with the most authors, or of its
    /// own ticket if that has as many. So nodes that learn of the same authors in another order
    /// keep the same ones of a ticket.
    fn whom_to_evict(&self, author: NodeId, ticket: Option<TicketKey>) -> Option<NodeId> {
        let (largest, own) = (self.shares.largest()?, self.shares.of(ticket));
        if own.map_or(0, |own| own.units) + 1 < largest.units {
            return largest.heaviest();
        }
        own?.heaviest().filter(|greatest| author < *greatest)
    }

    fn is_revoked(&self, credential: &Credential) -> bool {
        let tickets = [credential.ticket(), credential.own_ticket()];
        tickets.iter().flatten().any(|it| self.revoked.contains(it))
    }

    fn remove(&mut self, author: NodeId) {
        if let Some(credential) = self.authors.remove(&author) {
            if let Some(end) = credential.expires() {
                self.by_end.remove(&(end, author));
            }
            self.shares.change((author, credential.ticket()), 1, 0);
            self.changed.insert(author);
        }
    }

    /// Notes revoked tickets, and withdraws the authors that joined by them. Each incarnation of
    /// the roster sends the tickets again: only new ones cost a look at all authors.
    pub(crate) fn revoke(&mut self, tickets: Vec<TicketKey>, from: &mut Registers) -> Resync {
        let known = self.revoked.len();
        self.revoked.extend(tickets);
        if self.revoked.len() == known {
            return Resync::NONE;
        }
        let revoked = |(author, of): (&NodeId, _)| self.is_revoked(of).then_some(*author);
        let gone: Vec<NodeId> = self.authors.iter().filter_map(revoked).collect();
        for author in &gone {
            kernel::sometimes!(true, "gossip store: a confirmed author is revoked");
            self.remove(*author);
            from.withdraw(*author, Ground::Confirmed);
        }
        // An author may belong by another ticket.
        Resync::all_if(!gone.is_empty())
    }

    /// Withdraws the authors whose membership has expired. They may belong by newer tickets.
    pub(crate) fn expire(&mut self, now: Wall, from: &mut Registers) -> Resync {
        let mut resync = Resync::NONE;
        while let Some(&(_, author)) = self.by_end.first().filter(|(end, _)| *end <= now) {
            kernel::sometimes!(true, "gossip store: a membership that was confirmed ends");
            self.remove(author);
            from.withdraw(author, Ground::Confirmed);
            resync = Resync::All;
        }
        resync
    }

    pub(crate) fn next_end(&self) -> Option<Wall> {
        self.by_end.first().map(|(end, _)| *end)
    }

    pub(crate) fn take_changed(&mut self, most: usize) -> BTreeSet<NodeId> {
        self.changed.extract_if(.., |_| true).take(most).collect()
    }

    pub(crate) fn mark_changed(&mut self, authors: BTreeSet<NodeId>) {
        self.changed.extend(authors);
    }

    pub(crate) fn invariants(&self) {
        self.shares.invariants(self.most);
        let count = self.shares.units;
        assert_eq!(self.authors.len(), count, "authors that no ticket counts");
    }
}
