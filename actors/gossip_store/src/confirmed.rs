//! Authors outside the roster, each with its proof of membership.
//!
//! A network may have more members than a node ever meets. At capacity, an author is evicted from
//! the ticket with the most authors. A ticket holder can sign any number of ids into the network,
//! but cannot displace authors whose ticket has fewer. It can displace authors of the same ticket
//! by generating smaller ids, in which case the ticket's owner must revoke it.

use crate::neighbours::Resync;
use crate::registers::{Ground, Registers};
use crate::shares::Shares;
use messages::limits::MEMBERS_MAX;
use messages::{Credential, NodeId, TicketKey, Wall};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum authors outside the roster: the same as the roster's own limit.
pub(crate) const CONFIRMED_MAX: usize = MEMBERS_MAX;

/// An author was rejected because its ticket is revoked, or because the table is full and its
/// ticket has more authors than others.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct AuthorRejected;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Confirmed {
    most: usize,
    authors: BTreeMap<NodeId, Credential>,
    /// Per-ticket accounting, at one unit per author.
    shares: Shares,
    by_end: BTreeSet<(Wall, NodeId)>,
    /// Revoked tickets, bounded by the roster's own list.
    revoked: BTreeSet<TicketKey>,
    /// Authors whose database row is stale.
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

    /// Loads the authors saved by an earlier incarnation. Rows of rejected or evicted authors are
    /// deleted.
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

    /// Takes over a member evicted from the roster, so that its records stay valid.
    pub(crate) fn evict(&mut self, member: NodeId, proof: Credential, from: &mut Registers) {
        if from.count_of(member) > 0 {
            self.confirm(member, proof, from);
        }
        from.withdraw(member, Ground::Member);
    }

    /// Admits an author to the registers if capacity allows. Returns whether it was admitted.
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

    /// Adds an author and returns the author evicted for it, if any.
    ///
    /// # Errors
    /// The author's ticket is revoked, or the table is full and no author can be evicted.
    pub(crate) fn add(
        &mut self,
        author: NodeId,
        credential: Credential,
    ) -> Result<Option<NodeId>, AuthorRejected> {
        if self.is_revoked(&credential) {
            return Err(AuthorRejected);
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
            Some(self.whom_to_evict(author, ticket).ok_or(AuthorRejected)?)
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

    /// Picks the author to evict: the greatest id of the ticket with the most authors, or of the
    /// newcomer's ticket on a tie. Nodes therefore keep the same authors of a ticket regardless of
    /// arrival order.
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

    /// Records revoked tickets and withdraws the authors that joined with them. The roster resends
    /// the tickets after each restart, so only new ones trigger a full scan.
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
        // An author may still be a member through another ticket.
        Resync::all_if(!gone.is_empty())
    }

    /// Withdraws authors whose membership has expired. They may hold newer tickets.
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
