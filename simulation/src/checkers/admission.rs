//! No peer is served before its admission or after its revocation.
//!
//! The checker verifies credentials independently. Once a node receives the owner's signed
//! revocation, it has [`REVOKED_WITHIN_US`] to stop serving the peer. A link that has closed admits
//! only those that some node admitted in time.

use super::deadlines::Deadlines;
use super::{Checker, EventContext, Findings, Seen};
use crate::event::{NodeIndex, Time};
use crate::world::World;
use ed25519_dalek::VerifyingKey;
use kernel::{Mail, TraceEvent};
use messages::inference_worker::{Input as Worker, Sink};
use messages::peer_session::{Input as Session, Verdict};
use messages::ports::store::{Asker, Command as Stored, Table};
use messages::ports::stream::Command as OfStream;
use messages::roster::Input as Roster;
use messages::wire::{Deny, JobReply};
use messages::{
    Address, Credential, Joined, Kind, Message, NetworkId, NodeId, Signature, SignedRecord,
    StreamId, TicketKey, Token, Wall, key_under, network_of,
};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// How long a node may keep serving a ticket after learning of its revocation.
const REVOKED_WITHIN_US: Time = 1_000_000;
/// The recheck interval while a session has yet to process its disconnect message.
const CUT_RECHECK_US: Time = 100_000;
/// The time for the slowest session to drain a full mailbox: 5,120 messages at 6 ms each.
const CUT_MAX: Time = 31_000_000;
/// The hops from revocation to disconnect: roster, session and transport. On a busy node, each may
/// wait one scheduling round.
const STEPS: Time = 3;

type Pair = (NodeIndex, NetworkId, NodeId);

#[derive(Default)]
pub(super) struct Admission {
    /// Sessions whose peer the roster has admitted.
    admitted: BTreeSet<Pair>,
    /// Each peer's most recently presented credential.
    shown: BTreeMap<Pair, Credential>,
    /// Cached verification results: the expiry of each valid credential.
    verified: BTreeMap<(NetworkId, NodeId, Option<TicketKey>), Option<Wall>>,
    /// The memberships that some node has admitted.
    joined: BTreeSet<(NetworkId, NodeId, Option<TicketKey>)>,
    /// The peer that opened each stream.
    streams: BTreeMap<(NodeIndex, StreamId), (NetworkId, NodeId)>,
    /// The time at which each node learned of each revocation.
    revoked: BTreeMap<(NodeIndex, NetworkId, TicketKey), Time>,
    /// Revocations with a write in flight.
    writing: BTreeMap<(NodeIndex, NetworkId, Token), Vec<TicketKey>>,
    /// For each busy node: when it was last busy, and its round length.
    busy: BTreeMap<NodeIndex, (Time, Time)>,
    /// The deadlines for revocations to take effect.
    due: Deadlines<(NetworkId, TicketKey), REVOKED_WITHIN_US>,
}

impl Checker for Admission {
    fn see(&mut self, at: &EventContext, seen: &Seen<'_>, found: &mut Findings) {
        for (_, message) in seen.told() {
            self.told(at, message, found);
        }
        if let Seen::Step(who, _, event) = seen {
            if let TraceEvent::Message(message) = event {
                self.takes(at, message, found);
            } else if let TraceEvent::Start | TraceEvent::Exit(_) = event
                && let Address::Session(network, peer) = who
            {
                self.admitted.remove(&(at.node, *network, *peer));
            }
        } else if let Seen::Takes(Address::Stream(stream), Mail::Message(message)) = seen {
            if let Message::Stream(_, OfStream::Reply(reply)) = message
                && let JobReply::Accepted(_) | JobReply::Tokens(_) = reply
            {
                self.served(at, *stream, found);
            }
        } else if let Seen::Leaf(Address::Stream(stream), false) = seen {
            self.streams.remove(&(at.node, *stream));
        } else if matches!(seen, Seen::Dies) {
            self.dies(at.node);
        } else if let Seen::Thaws(slept) = seen {
            self.due.thaws(at.time, at.node, *slept);
        }
    }

    fn after(&mut self, world: &World, node: NodeIndex, found: &mut Findings) {
        if let Some(round) = world.busy.get(&node) {
            self.busy.insert(node, (world.time, *round));
        }
        while let Some((node, (network, ticket))) = self.due.over(world) {
            let Some(since) = self.revoked.get(&(node, network, ticket)).copied() else {
                continue;
            };
            let end = self.end_of(node, since);
            if end > world.time {
                self.due.set(end, node, (network, ticket));
                continue;
            }
            let by_it = self.admitted.iter().filter(|pair| {
                let shown = self.shown.get(*pair);
                let by_it = shown.is_some_and(|shown| shown.depends_on(ticket));
                pair.0 == node && pair.1 == network && by_it
            });
            for (_, _, peer) in by_it {
                let late = world.time >= since + CUT_MAX;
                if !late && is_about_to_be_cut(world, node, (network, *peer)) {
                    // A slow actor must first work through the earlier messages in its mailbox.
                    self.due
                        .set(world.time + CUT_RECHECK_US, node, (network, ticket));
                } else {
                    let peer = found.name(*peer);
                    let what = format!("it still admits {peer}, whose ticket was revoked");
                    found.report(node, what);
                }
            }
        }
    }
}

/// Whether the disconnect message is still queued in the session's mailbox.
fn is_about_to_be_cut(world: &World, node: NodeIndex, peer: (NetworkId, NodeId)) -> bool {
    let who = Address::Session(peer.0, peer.1);
    let boot = world.nodes[node].boot.as_ref();
    let mailbox = boot.and_then(|boot| boot.mailboxes.get(&who));
    let cut = Session::Cut(Deny::Revoked);
    let is_cut =
        |mail: &Mail| matches!(mail, Mail::Message(Message::Session(_, _, input)) if *input == cut);
    mailbox.is_some_and(|mailbox| mailbox.mail.iter().any(is_cut))
}

impl Admission {
    fn dies(&mut self, node: NodeIndex) {
        self.admitted.retain(|(of, ..)| *of != node);
        self.shown.retain(|(of, ..), _| *of != node);
        self.streams.retain(|(of, _), _| *of != node);
        // After a restart, the node reloads only the durable revocations.
        self.revoked.retain(|(of, ..), _| *of != node);
        self.writing.retain(|(of, ..), _| *of != node);
        self.due.dies(node);
    }

    /// The deadline to stop serving a peer whose revocation the node learned of at `since`.
    fn end_of(&self, node: NodeIndex, since: Time) -> Time {
        let busy = self.busy.get(&node).filter(|(last, _)| *last >= since);
        since + REVOKED_WITHIN_US + busy.map_or(0, |(_, round)| STEPS * round)
    }

    /// Observes a message being processed.
    fn takes(&mut self, at: &EventContext, message: &Message, found: &Findings) {
        if let Message::Session(network, peer, input) = message {
            let pair = (at.node, *network, *peer);
            if let Session::Verdict(Verdict::Admit { .. }) = input {
                self.admitted.insert(pair);
            } else if let Session::Verdict(Verdict::Deny(_)) | Session::Cut(_) = input {
                self.admitted.remove(&pair);
            }
        } else if let Message::Roster(network, input) = message {
            self.roster_takes(at, *network, input, found);
        }
    }

    /// A local user's revocation counts only once it is durable. It is not acknowledged before
    /// then, so the user retries if it is lost.
    fn roster_takes(
        &mut self,
        at: &EventContext,
        network: NetworkId,
        input: &Roster,
        found: &Findings,
    ) {
        let tickets: Vec<TicketKey> = if let Roster::Revoked { from, record } = input {
            let by_other = found.index(*from) != Some(at.node);
            let ticket = by_other.then(|| withdrawn(network, record));
            ticket.flatten().into_iter().collect()
        } else if let Roster::Committed(token) = input {
            let written = self.writing.remove(&(at.node, network, *token));
            written.unwrap_or_default()
        } else if let Roster::Loaded(items) = input {
            items
                .iter()
                .filter_map(|(key, _)| revoked_row(key))
                .collect()
        } else {
            return;
        };
        for ticket in tickets {
            if let Entry::Vacant(entry) = self.revoked.entry((at.node, network, ticket)) {
                entry.insert(at.time);
                let due = at.time + REVOKED_WITHIN_US;
                self.due.set(due, at.node, (network, ticket));
            }
        }
    }

    /// Observes a message being sent.
    fn told(&mut self, at: &EventContext, message: &Message, found: &mut Findings) {
        if let Message::Roster(network, Roster::Judge { peer, proof }) = message {
            let pair = (at.node, *network, *peer);
            self.shown.insert(pair, proof.credential.clone());
        } else if let Message::Session(network, peer, input) = message {
            if let Session::Verdict(Verdict::Admit { .. }) = input {
                self.judged(at, (at.node, *network, *peer), found);
            } else if let Session::Inbound { stream, .. } = input {
                self.streams.insert((at.node, *stream), (*network, *peer));
            }
        } else if let Message::Worker(_, Worker::Job { sink, .. }) = message {
            if let Sink::Stream(stream) = sink {
                self.begun(at, *stream, found);
            }
        } else if let Message::Store(Stored::Commit {
            asker: Asker::Roster(network),
            token,
            writes,
        }) = message
        {
            let rows = writes.iter().filter(|(_, value)| value.is_some());
            let tickets: Vec<_> = rows.filter_map(|(key, _)| revoked_row(key)).collect();
            if !tickets.is_empty() {
                self.writing.insert((at.node, *network, *token), tickets);
            }
        }
    }

    /// Checks the credential of a peer that the roster has just admitted.
    fn judged(&mut self, at: &EventContext, pair: Pair, found: &mut Findings) {
        let (node, network, peer) = pair;
        let Some(shown) = self.shown.get(&pair) else {
            let peer = found.name(peer);
            return found.report(node, format!("it admits {peer}, which has shown nothing"));
        };
        let ticket = shown.own_ticket();
        let verified = self.verified.entry((network, peer, ticket));
        let until = *verified.or_insert_with(|| verify(network, peer, shown));
        let known = self.revoked_since(node, network, shown);
        let is_new = self.joined.insert((network, peer, ticket));
        let is_closed = |it: &Joined| it.grant.grant.mark().is_closed(at.now.wall);
        if is_new && shown.joined().is_some_and(is_closed) {
            let peer = found.name(peer);
            found.report(node, format!("it admits {peer}, whose link had closed"));
        } else if until.is_none_or(|until| until <= at.now.wall) {
            let peer = found.name(peer);
            found.report(node, format!("it admits {peer}, whose credential is void"));
        } else if known.is_some_and(|since| since < at.time) {
            let peer = found.name(peer);
            found.report(node, format!("it admits {peer}, whose ticket was revoked"));
        }
    }

    /// When the node first learned that a ticket behind this credential was revoked.
    fn revoked_since(
        &self,
        node: NodeIndex,
        network: NetworkId,
        shown: &Credential,
    ) -> Option<Time> {
        let tickets = [shown.ticket(), shown.own_ticket()].into_iter().flatten();
        let known = tickets.filter_map(|ticket| self.revoked.get(&(node, network, ticket)));
        known.min().copied()
    }

    /// Checks that a job arriving at a worker comes from an admitted peer.
    fn begun(&self, at: &EventContext, stream: StreamId, found: &mut Findings) {
        let Some((network, peer)) = self.streams.get(&(at.node, stream)) else {
            return;
        };
        if !self.admitted.contains(&(at.node, *network, *peer)) {
            let what = format!("it serves {}, which it has not admitted", found.name(*peer));
            found.report(at.node, what);
        }
    }

    /// Checks output sent to a peer. Streams survive session restarts, so no session is required,
    /// but no stream may outlive a revocation.
    fn served(&self, at: &EventContext, stream: StreamId, found: &mut Findings) {
        let Some((network, peer)) = self.streams.get(&(at.node, stream)) else {
            return;
        };
        let shown = self.shown.get(&(at.node, *network, *peer));
        let since = shown.and_then(|shown| self.revoked_since(at.node, *network, shown));
        if since.is_some_and(|since| at.time > self.end_of(at.node, since)) {
            let what = format!("it serves {}, whose ticket was revoked", found.name(*peer));
            found.report(at.node, what);
        }
    }
}

/// The ticket that this record revokes, if its author is authorised: the owner for any ticket, a
/// controller for its own.
fn withdrawn(network: NetworkId, signed: &SignedRecord) -> Option<TicketKey> {
    let record = &signed.record;
    let author = record.author;
    let ticket = record.id.parse::<TicketKey>().ok();
    let ticket = ticket.filter(|_| record.kind == Kind::REVOCATION)?;
    let controls = || {
        let (key, joined) =
            postcard::from_bytes::<(TicketKey, Joined)>(record.value.as_ref()?).ok()?;
        let by = Credential::Controller(Arc::new(joined));
        verify(network, author, &by).filter(|_| key_under(author, key) == ticket)
    };
    let may = network_of(author, "") == network || controls().is_some();
    let is_signed = signed_by(&author.0, &record.signing_bytes(), &signed.signature);
    (may && is_signed).then_some(ticket)
}

fn revoked_row(key: &messages::ports::store::Key) -> Option<TicketKey> {
    let bytes = <[u8; 32]>::try_from(key.row.as_ref()).ok()?;
    (key.table == Table::Revoked).then_some(TicketKey(bytes))
}

/// Verifies a peer's credential and returns its expiry, or `None` if it is invalid.
fn verify(network: NetworkId, peer: NodeId, credential: &Credential) -> Option<Wall> {
    let held_by = |peer: NodeId, joined: &Joined| {
        let grant = &joined.grant.grant;
        grant.network() == network
            && signed_by(
                &grant.ticket.0,
                &grant.joining_bytes(peer),
                &joined.signature,
            )
    };
    let granted = |issuer: NodeId, bytes: &[u8], joined: &Joined| {
        signed_by(&issuer.0, bytes, &joined.grant.signature)
    };
    let controls = |peer: NodeId, joined: &Joined| {
        let grant = &joined.grant.grant;
        held_by(peer, joined) && granted(grant.owner, &grant.controller_bytes(), joined)
    };
    let holds = match credential {
        Credential::Owner { label } => network_of(peer, label) == network,
        Credential::Ticket(joined) => {
            let grant = &joined.grant.grant;
            held_by(peer, joined) && granted(grant.owner, &grant.signing_bytes(), joined)
        }
        Credential::Controller(joined) => controls(peer, joined),
        Credential::Delegated(held) => {
            let (joined, issuer) = (&held.joined, held.delegate.controller);
            let right = held.delegate.by.grant.grant.ticket;
            held_by(peer, joined)
                && granted(issuer, &joined.grant.grant.guest_bytes(right), joined)
                && controls(issuer, &held.delegate.by)
        }
    };
    holds.then(|| credential.expires().unwrap_or(Wall(u64::MAX)))
}

fn signed_by(key: &[u8; 32], bytes: &[u8], signature: &Signature) -> bool {
    let signature = ed25519_dalek::Signature::from_bytes(&signature.to_bytes());
    VerifyingKey::from_bytes(key).is_ok_and(|key| key.verify_strict(bytes, &signature).is_ok())
}
