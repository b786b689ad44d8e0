//! The single admission check: whether a peer is a member, and whether this node still is. The
//! `membership` crate verifies the signatures.

use crate::eviction::{NoRoom, SlotResult};
use crate::identity::Identity;
use crate::members::capabilities_of;
use crate::tickets::{Tickets, ended_with};
use bytes::Bytes;
use membership::{
    Issued, Revocations, revoked_ticket, verify_credential, verify_record, verify_revocation,
};
use messages::peer_session::Verdict;
use messages::roster::Seed;
use messages::wire::{Deny, Introduction};
use messages::{
    Capabilities, Credential, Grant, Kind, Label, Mark, NodeId, Rank, RecordClass, SignedRecord,
    TicketKey, Wall,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Gate {
    revoked: Revocations,
    /// The tickets that this node has issued.
    tickets: Tickets,
    refused: Option<Refused>,
    /// Whether new revocations still need to be checked against the successors.
    is_changed: bool,
    /// Successors issued by another owner whose origin is revoked.
    orphans: BTreeSet<TicketKey>,
}

/// Why this node itself is refused.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Refused {
    /// An unproven claim by a member. Members can lie, so this only stops dials to that member.
    Claimed(Deny),
    /// This node verified the refusal, or it came from the owner.
    Proven(Deny),
}

/// How this node's own membership has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub(crate) enum OwnMembership {
    Unchanged,
    Ended,
    Restored,
}

/// When a peer's admission expires, or why it is denied.
pub(crate) type Admission = Result<Option<Wall>, Deny>;

/// The reason that a removed node gives its peers. `Revoked` would refer to their own tickets.
pub(crate) fn no_longer_a_member() -> Deny {
    Deny::Protocol(Label::truncated("the refusing node is no longer a member"))
}

/// Why data from a peer or from the disk is skipped.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Skipped {
    #[error("an introduction has no valid record")]
    NotAnAdvert,
    #[error("a record is not signed by its author")]
    Forged,
    #[error("an introduced node is not a member: {0}")]
    NotAMember(Deny),
    #[error("there is no room for an introduced member")]
    NoRoom,
    #[error("a revocation is forged, or the list of revocations is full")]
    Revocation,
    #[error("an author's proof of membership is not valid")]
    NoProof,
    #[error("a call is signed by a key that may not speak for the member")]
    Call,
    #[error("a member gives a credential that it may not give")]
    Renewal,
    #[error("a member gives countersignatures that do not count")]
    Countersignature,
    #[error("a row of the database cannot be read")]
    Row,
}

/// Checks on other nodes.
impl Gate {
    pub(crate) const fn revoked(&self) -> &Revocations {
        &self.revoked
    }

    pub(crate) const fn tickets(&self) -> &Tickets {
        &self.tickets
    }

    /// Adds a ticket once it is durable.
    pub(crate) fn add_ticket(&mut self, ticket: TicketKey, issued: Issued) {
        self.tickets.add(ticket, issued);
    }

    /// Whether a credential makes a peer a member, as far as this node knows.
    pub(crate) fn judge(
        &self,
        node: &Identity,
        peer: NodeId,
        credential: &Credential,
        now: Wall,
    ) -> Admission {
        if peer == node.seed.me {
            return Err(Deny::BadCredential);
        }
        let until = verify_credential(&node.check(), node.seed.network, peer, credential, now)?;
        let shared = self.own_revoked_ticket(&node.seed);
        let is_void = self.revoked.voids(credential)
            || self.tickets.is_unknown(&node.seed, credential)
            || shared.is_some_and(|ticket| credential.depends_on(ticket));
        if is_void {
            Err(Deny::Revoked)
        } else {
            Ok(until)
        }
    }

    /// The verdict while stored revocations are still loading. Only known revocations are decisive.
    pub(crate) fn judge_early(&self, credential: &Credential) -> Verdict {
        kernel::sometimes!(true, "roster: it judges before the roster has loaded");
        if !self.revoked.voids(credential) {
            return Verdict::Unknown;
        }
        kernel::sometimes!(
            true,
            "roster: it knows of a revocation before the roster has loaded"
        );
        Verdict::Deny(Deny::Revoked)
    }

    /// Verifies an introduction, cheapest check first. Returns the member to evict to make `room`,
    /// if any, and the author's capabilities.
    pub(crate) fn check_introduction(
        &self,
        node: &Identity,
        entry: &Introduction,
        now: Wall,
        room: impl FnOnce() -> SlotResult,
    ) -> Result<(Option<NodeId>, Capabilities), Skipped> {
        let evicted = if self.revoked.voids(&entry.credential) {
            Err(Skipped::NotAMember(Deny::Revoked))
        } else {
            room().map_err(|NoRoom| Skipped::NoRoom)
        };
        kernel::sometimes!(
            evicted.is_err(),
            "roster: an introduction is not worth a verification"
        );
        let (evicted, record) = (evicted?, &entry.record.record);
        let is_advert = record.network == node.seed.network
            && record.kind == Kind::CAPABILITIES
            && record.class == RecordClass::Public
            && record.id.is_empty();
        let capabilities = capabilities_of(&entry.record).filter(|_| is_advert);
        let capabilities = capabilities.ok_or(Skipped::NotAnAdvert)?;
        let check = node.check();
        if !verify_record(&check, &entry.record) {
            return Err(Skipped::Forged);
        }
        let (network, author) = (record.network, record.author);
        verify_credential(&check, network, author, &entry.credential, now)
            .map_err(Skipped::NotAMember)?;
        Ok((evicted, capabilities))
    }

    /// Verifies a peer's revocation and returns its ticket. Known revocations skip verification and
    /// return `None`.
    pub(crate) fn check_revocation(
        &self,
        node: &Identity,
        record: &SignedRecord,
    ) -> Result<Option<TicketKey>, Skipped> {
        let (network, owner) = (node.seed.network, node.seed.owner);
        if revoked_ticket(network, owner, record).is_some_and(|of| self.revoked.contains(&of)) {
            kernel::sometimes!(true, "roster: a revocation comes again");
            return Ok(None);
        }
        if !self.revoked.has_room_for(record) {
            kernel::sometimes!(true, "roster: too many revocations");
            return Err(Skipped::Revocation);
        }
        let ticket = verify_revocation(&node.check(), network, owner, record);
        kernel::sometimes!(ticket.is_none(), "roster: a revocation is forged");
        ticket.map(Some).ok_or(Skipped::Revocation)
    }

    /// Detects a ticket that the owner signed but has no record of. Records it, and returns its
    /// grant and a revocation. Other members verify credentials without the owner, so they would
    /// otherwise serve the peer until the ticket expires.
    pub(crate) fn check_unknown(
        &mut self,
        node: &Identity,
        peer: NodeId,
        credential: &Credential,
        now: Wall,
    ) -> Option<(Grant, SignedRecord)> {
        if !self.tickets.is_unknown(&node.seed, credential) || self.revoked.voids(credential) {
            return None;
        }
        verify_credential(&node.check(), node.seed.network, peer, credential, now).ok()?;
        let grant = &credential.by_owner()?.grant.grant;
        let record = node.revocation(now, grant.ticket, Bytes::new())?;
        if !self.revoked.has_room_for(&record) {
            return None;
        }
        kernel::sometimes!(true, "roster: an unknown ticket is revoked");
        self.tickets.remember(grant);
        Some((grant.clone(), record))
    }

    /// Restores a revocation from the database.
    pub(crate) fn restore(&mut self, ticket: TicketKey, record: &SignedRecord) {
        self.revoked.add(ticket, record);
        self.is_changed = true;
    }

    /// Returns the tickets that depend on those revoked since the last call.
    pub(crate) fn take_dependent(&mut self) -> Vec<TicketKey> {
        if !std::mem::take(&mut self.is_changed) {
            return Vec::new();
        }
        let mut ended = std::mem::take(&mut self.orphans);
        ended.extend(self.tickets.to_revoke(&self.revoked));
        ended.retain(|ticket| !self.revoked.contains(ticket));
        Vec::from_iter(ended)
    }

    /// When a member is removed, an owner revokes its successor ticket, whoever issued it: the
    /// other owner may never return.
    pub(crate) fn note_ended(&mut self, node: &Identity, member: &Credential) {
        if let Some((ticket, origin)) = member.ticket().zip(member.origin())
            && node.is_owner()
        {
            (self.orphans).extend(ended_with(&self.revoked, ticket, &origin));
        }
    }

    /// An owner also revokes a void replacement that it is shown, because its holder's guests name
    /// only that ticket. Its issuer may never return.
    pub(crate) fn note_void(
        &mut self,
        node: &Identity,
        peer: NodeId,
        shown: &Credential,
        now: Wall,
    ) {
        let Some(grant) = shown.by_owner().map(|it| &it.grant.grant) else {
            return;
        };
        if node.is_owner()
            && self.revoked.is_void_replacement(grant.ticket, &grant.name)
            && verify_credential(&node.check(), node.seed.network, peer, shown, now).is_ok()
        {
            self.orphans
                .extend([grant.ticket, grant.ticket.of_guests()]);
            self.is_changed = true;
        }
    }

    /// Applies a verified revocation.
    pub(crate) fn revoke(
        &mut self,
        node: &Identity,
        ticket: TicketKey,
        record: &SignedRecord,
    ) -> OwnMembership {
        debug_assert!(
            verify_record(&node.check(), record),
            "only what was verified takes effect"
        );
        self.restore(ticket, record);
        let own = &node.seed.credential;
        if own.depends_on(ticket)
            || self.revoked.is_of_a_group(&ticket) && self.revoked.ends_group(own)
        {
            return self.end(Deny::Revoked);
        }
        OwnMembership::Unchanged
    }
}

/// This node's own membership.
impl Gate {
    /// Whether this node's membership has provably ended.
    pub(crate) const fn is_out(&self) -> bool {
        matches!(self.refused, Some(Refused::Proven(_)))
    }

    /// This node's ticket, if provably revoked. Peers that joined with the same ticket or through
    /// the same controller are out too, and may not learn it from anyone else.
    pub(crate) fn own_revoked_ticket(&self, seed: &Seed) -> Option<TicketKey> {
        let is_revoked = self.refused == Some(Refused::Proven(Deny::Revoked));
        seed.credential.ticket().filter(|_| is_revoked)
    }

    /// The user-facing reason why this node is refused.
    pub(crate) fn why_refused(&self, seed: &Seed) -> Option<String> {
        let (Refused::Claimed(why) | Refused::Proven(why)) = self.refused.as_ref()?;
        // Only communities have a name, and their members never see tickets.
        if *why == Deny::Revoked && !seed.name.is_empty() {
            return Some(
                "you are no longer a member. Ask the community's operator to admit you again."
                    .to_owned(),
            );
        }
        if *why == Deny::Revoked {
            let why = "you were removed from the network. Ask a member for a new invitation.";
            return Some(why.to_owned());
        }
        Some(why.to_string())
    }

    /// Handles a peer's claim that this node's ticket is revoked or expired.
    pub(crate) fn denied(
        &mut self,
        node: &Identity,
        now: Wall,
        by: NodeId,
        why: Deny,
    ) -> OwnMembership {
        let seed = &node.seed;
        // With clock skew, either side may be wrong, so the peer is retried later.
        let is_proven = if why == Deny::Expired {
            seed.credential.is_over(now)
        } else {
            by == node.founder || self.revoked.voids(&seed.credential)
        };
        if is_proven {
            return self.end(why);
        }
        kernel::sometimes!(
            self.refused.is_none(),
            "roster: a member claims without proof that this node is none"
        );
        self.refused.get_or_insert(Refused::Claimed(why));
        OwnMembership::Unchanged
    }

    /// Admission by a peer clears an unproven claim. Only the owner can clear a proven refusal.
    pub(crate) fn admitted(&mut self, node: &Identity, now: Wall, by: NodeId) {
        if self.own_fault(&node.seed, now).is_none() && (!self.is_out() || by == node.founder) {
            self.refused = None;
        }
    }

    /// Whether to accept a credential offered by a member. Only members that can already remove
    /// this node may offer one; any other controller could make it a guest and then remove it.
    pub(crate) fn takes(
        &self,
        node: &Identity,
        (from, rank): (NodeId, Rank),
        given: &Credential,
        now: Wall,
    ) -> bool {
        let (seed, own) = (&node.seed, node.seed.credential.basis());
        let may_give = match (given, given.mark()) {
            (Credential::Delegated(held), _) => {
                let is_host = |ticket| own.by_owner != own.own && own.by_owner == Some(ticket);
                let host = held.delegate.by.grant.grant.ticket;
                let was_host = own.origin.is_some_and(|it| it.depends_on(host));
                // A host's own inviters can end this membership too.
                let is_above = seed.credential.inviters().has_ticket(host);
                held.delegate.controller == from && (is_host(host) || was_host || is_above)
            }
            (_, Mark::Successor(origin)) => own.own == Some(origin.guest),
            (_, Mark::Founder) => false,
            _ => rank.is_owner(),
        };
        may_give
            && !node.is_owner()
            && !self.revoked.voids(given)
            && verify_credential(&node.check(), seed.network, seed.me, given, now).is_ok()
    }

    /// Clears refusals of the previous credential after a renewal.
    pub(crate) fn renewed(&mut self) -> OwnMembership {
        let was_refused = self.refused.take();
        was_refused.map_or(OwnMembership::Unchanged, |_| OwnMembership::Restored)
    }

    /// Checks this node's own credential, so that a removed node stops dialling.
    pub(crate) fn check_own(&mut self, seed: &Seed, now: Wall) -> OwnMembership {
        let fault = self.own_fault(seed, now);
        let mut change = OwnMembership::Unchanged;
        if fault != Some(Deny::Expired) && self.refused == Some(Refused::Proven(Deny::Expired)) {
            kernel::sometimes!(true, "roster: a clock that was ahead is set right");
            (self.refused, change) = (None, OwnMembership::Restored);
        }
        match fault {
            Some(why) if !self.is_out() => self.end(why),
            Some(_) | None => change,
        }
    }

    fn own_fault(&self, seed: &Seed, now: Wall) -> Option<Deny> {
        if seed.credential.is_over(now) {
            return Some(Deny::Expired);
        }
        let is_void = self.revoked.voids(&seed.credential);
        is_void.then_some(Deny::Revoked)
    }

    fn end(&mut self, why: Deny) -> OwnMembership {
        kernel::sometimes!(true, "roster: this node is a member no more");
        self.refused = Some(Refused::Proven(why));
        OwnMembership::Ended
    }
}
