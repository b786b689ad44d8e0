//! Which nodes the relay serves: members of the networks whose owners have its secret.
//!
//! This module is pure: [`crate::admission`] writes what must be durable.

use crate::meetings::Meetings;
use membership::{
    Revocations, ed25519, is_countersigned, is_open_or_known, verify_credential, verify_revocation,
};
use messages::wire::Deny;
use messages::{
    Credential, Digest, Grant, Meeting, Micros, NetworkId, NodeId, Pass, Proof, SignedRecord,
    TicketKey, Wall, network_of,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[cfg(test)]
pub(crate) mod tests;

/// The networks of one relay: those of a community's members.
const NETWORKS_MAX: usize = 1_024;
/// The nodes that may be connected at once: each costs some 100 KiB of buffers.
const CONNECTED_MAX: usize = 4_096;
/// The connections of one node, each with its own rate limit: an old one may end after a new one
/// has begun.
const CONNECTIONS_MAX: u32 = 3;
/// Anybody who reaches the relay can cause refusals, so they have one line an hour.
const LOGGED_EVERY: Micros = Micros::from_secs(3_600);
/// Nodes whose proofs are remembered: those that are connected, and others while there is room.
const NODES_MAX: usize = 4 * CONNECTED_MAX;

/// Why a node is not served, or gets no answer about a code: what its user reads.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NotServed {
    #[error(
        "the relay serves only members of networks that it knows; an owner must give its whole \
         address, with the part after #"
    )]
    NoMember,
    #[error("the relay and this computer run incompatible versions: update the older one")]
    OtherVersion,
    /// The node has no valid proof, and this is wrong with one that it showed.
    #[error("{0}")]
    Denied(Deny),
    #[error("the inviting computer is not connected to the relay: start mesh-node there")]
    NoHost,
    #[error("the relay serves as many nodes as it can: try later")]
    Full,
    #[error("this node is connected several times already")]
    ConnectedTooOften,
    #[error("too many codes are open: try again in a few minutes")]
    TooManyCodes,
    #[error("too many nodes ask for codes: try again in a minute")]
    TooManyQuestions,
    #[error("no member offers a ticket for this code: ask for a new code")]
    NoSuchCode,
}

/// The networks that the relay serves, as they are stored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Networks(BTreeMap<NetworkId, Network>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Network {
    owner: NodeId,
    revoked: Revocations,
}

/// The nodes that are served, and their proofs.
#[derive(Debug)]
pub(crate) struct Gate {
    secret: Digest,
    pub(crate) networks: Networks,
    /// The valid proofs that nodes have shown: one for each network.
    proofs: BTreeMap<NodeId, BTreeMap<NetworkId, Credential>>,
    /// Open connections of each node.
    connected: BTreeMap<NodeId, u32>,
    /// Nodes that have no proof yet, and connect to get one.
    meetings: Meetings,
    refusals: Refusals,
}

/// The nodes that were not served, for the log.
#[derive(Debug, Default)]
struct Refusals {
    count: u64,
    last: Option<(NodeId, NotServed)>,
    logged: Option<Wall>,
}

/// The result of reading a pass.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Read {
    /// Whether the networks must be written.
    pub(crate) changed: bool,
    /// The nodes whose connections end.
    pub(crate) cut: Vec<NodeId>,
    /// The nodes that are no members of a network that the relay knows, and why.
    pub(crate) denied: Vec<(NodeId, NotServed)>,
}

fn digest(secret: [u8; 16]) -> Digest {
    Digest::of("mesh-relay secret v1", &[&secret])
}

/// The network of a credential, and its owner; not verified yet.
fn network_and_owner(node: NodeId, credential: &Credential) -> (NetworkId, NodeId) {
    match (credential, credential.joined()) {
        (_, Some(joined)) => (joined.grant.grant.network(), joined.grant.grant.owner),
        (Credential::Owner { label }, None) => (network_of(node, label), node),
        // Only an owner has joined without a ticket.
        (Credential::Ticket(_) | Credential::Controller(_) | Credential::Delegated(_), None) => {
            (network_of(node, ""), node)
        }
    }
}

impl Gate {
    pub(crate) fn new(secret: [u8; 16], networks: Networks) -> Self {
        Self {
            secret: digest(secret),
            networks,
            proofs: BTreeMap::new(),
            connected: BTreeMap::new(),
            meetings: Meetings::default(),
            refusals: Refusals::default(),
        }
    }

    /// Accepts the parts of a pass that verify.
    pub(crate) fn read(&mut self, pass: &Pass, now: Wall) -> Read {
        let mut read = Read::default();
        // Digests are compared, so that the time taken reveals nothing about the secret.
        let may_bring = pass.secret.is_some_and(|it| digest(it) == self.secret);
        for (node, proof) in &pass.members {
            match self.take(*node, proof, may_bring, now) {
                Ok(is_new) => read.changed |= is_new,
                Err(why) => read.denied.push((*node, why)),
            }
        }
        for record in &pass.revocations {
            if let Some(cut) = self.revoke(record) {
                read.changed = true;
                read.cut.extend(cut);
            }
        }
        read
    }

    /// Answers a question about a code; `None` admits a guest that comes to meet a member.
    pub(crate) fn meet(
        &mut self,
        node: NodeId,
        question: Meeting,
        now: Wall,
    ) -> Result<Option<String>, NotServed> {
        match question {
            Meeting::Offer {
                digits,
                node: member,
                proof,
            } => {
                let (network, _) = network_and_owner(member, &proof.credential);
                let is_valid = self.networks.0.contains_key(&network)
                    && self.verify(network, member, &proof, now).is_ok();
                if !is_valid {
                    return Err(NotServed::NoMember);
                }
                self.meetings.offer(member, digits, now)?;
                Ok(Some(Pass::read_at(now)))
            }
            Meeting::Seek { .. } if self.meetings.expects(node, now) => {
                self.enter(node, now).map(|()| None)
            }
            Meeting::Seek { digits } => {
                let members = self.meetings.seek(node, &digits, now)?;
                Ok(Some(Meeting::found(&members)))
            }
        }
    }

    fn verify(
        &self,
        network: NetworkId,
        node: NodeId,
        proof: &Proof,
        now: Wall,
    ) -> Result<(), NotServed> {
        let of = &proof.credential;
        if (self.networks.0.get(&network)).is_some_and(|known| known.revoked.voids(of)) {
            return Err(NotServed::Denied(Deny::Revoked));
        }
        verify_credential(&ed25519, network, node, of, now).map_err(NotServed::Denied)?;
        let known = |node| self.proofs.get(&node)?.get(&network);
        // A removed countersigner counts here: the holder needs the relay to find another.
        let is_in_time = is_open_or_known(node, of, now, known)
            || is_countersigned(&ed25519, network, (node, proof), |_| true);
        match (is_in_time, of.is_closed(now)) {
            (true, _) => Ok(()),
            (false, true) => Err(NotServed::Denied(Deny::Expired)),
            (false, false) => Err(NotServed::NoHost),
        }
    }

    /// Accepts a credential if it is valid. Returns whether its network is new.
    ///
    /// # Errors
    /// Why the node is no member of a network that the relay knows.
    fn take(
        &mut self,
        node: NodeId,
        proof: &Proof,
        may_bring: bool,
        now: Wall,
    ) -> Result<bool, NotServed> {
        let of = &proof.credential;
        let (network, owner) = network_and_owner(node, of);
        let is_new = !self.networks.0.contains_key(&network);
        if is_new && (!may_bring || self.networks.0.len() >= NETWORKS_MAX) {
            return Ok(false);
        }
        self.verify(network, node, proof, now)?;
        if is_new {
            let revoked = Revocations::default();
            self.networks.0.insert(network, Network { owner, revoked });
        }
        if self.proofs.len() >= NODES_MAX && !self.proofs.contains_key(&node) {
            // Nodes that reconnect show their pass again.
            let connected = &self.connected;
            self.proofs.retain(|node, _| connected.contains_key(node));
        }
        let proofs = self.proofs.entry(node).or_default();
        if proofs.get(&network).is_none_or(|known| of.outlasts(known)) {
            proofs.insert(network, of.clone());
        }
        Ok(is_new)
    }

    /// Whether the ticket of a grant was revoked in its own network: owners may revoke any key in
    /// theirs.
    pub(crate) fn has_revoked(&self, grant: &Grant) -> bool {
        let network = self.networks.0.get(&grant.network());
        network.is_some_and(|network| network.revoked.contains(&grant.ticket))
    }

    /// The nodes that lose their last proof; `None` if the revocation is known or refused.
    fn revoke(&mut self, record: &SignedRecord) -> Option<Vec<NodeId>> {
        let network = record.record.network;
        let known = self.networks.0.get_mut(&network)?;
        let ticket = record.record.id.parse().ok()?;
        if known.revoked.contains(&ticket) || !known.revoked.has_room_for(record) {
            return None;
        }
        let ticket = verify_revocation(&ed25519, network, known.owner, record)?;
        known.revoked.add(ticket, record);
        Some(self.drop_proofs(|of, proof| of == network && proof.depends_on(ticket)))
    }

    /// Connected nodes that must not be served any more: their proof has expired, or they connected
    /// just as their ticket was revoked.
    pub(crate) fn expire(&mut self, now: Wall) -> Vec<NodeId> {
        self.drop_proofs(|_, proof| proof.is_over(now));
        let connected = self.connected.keys().copied();
        connected
            .filter(|node| !self.proofs.contains_key(node) && !self.meetings.expects(*node, now))
            .collect()
    }

    fn drop_proofs(&mut self, is_void: impl Fn(NetworkId, &Credential) -> bool) -> Vec<NodeId> {
        let mut cut = Vec::new();
        self.proofs.retain(|node, proofs| {
            proofs.retain(|network, proof| !is_void(*network, proof));
            if proofs.is_empty() {
                cut.push(*node);
            }
            !proofs.is_empty()
        });
        cut
    }

    /// Whether a node has shown a valid proof.
    fn serves(&self, node: NodeId, now: Wall) -> bool {
        let mut proofs = self.proofs.get(&node).into_iter().flatten();
        proofs.any(|(_, proof)| !proof.is_over(now))
    }

    /// Registers a connection of a node.
    pub(crate) fn enter(&mut self, node: NodeId, now: Wall) -> Result<(), NotServed> {
        if !self.serves(node, now) && !self.meetings.expects(node, now) {
            return Err(NotServed::NoMember);
        }
        if self.connected.len() >= CONNECTED_MAX && !self.connected.contains_key(&node) {
            return Err(NotServed::Full);
        }
        let connections = self.connected.entry(node).or_default();
        if *connections >= CONNECTIONS_MAX {
            return Err(NotServed::ConnectedTooOften);
        }
        *connections += 1;
        Ok(())
    }

    /// Remembers for the log that a node was refused.
    pub(crate) fn refused(&mut self, node: NodeId, why: NotServed) {
        self.refusals.count += 1;
        self.refusals.last = Some((node, why));
    }

    /// A line for the log on the nodes that were refused since the last one, if it is time for it.
    pub(crate) fn refusals(&mut self, now: Wall) -> Option<String> {
        let refusals = &mut self.refusals;
        let last = refusals.logged;
        if last.is_some_and(|at| now.since(at) < LOGGED_EVERY) {
            return None;
        }
        let (node, why) = refusals.last.take()?;
        refusals.logged = Some(now);
        let (count, node) = (std::mem::take(&mut refusals.count), node.short());
        Some(format!(
            "connections refused: {count}; the last one, of {node}: {why}"
        ))
    }

    pub(crate) fn leave(&mut self, node: NodeId) {
        if let Some(left) = self.connected.get_mut(&node) {
            *left -= 1;
            if *left == 0 {
                self.connected.remove(&node);
                // Its proofs stay: it may return with an earlier pass, and its guests need them.
                self.meetings.leave(node);
            }
        }
    }

    /// The tickets by which the connected nodes belong to their networks.
    pub(crate) fn tickets(&self) -> BTreeMap<NodeId, Vec<TicketKey>> {
        let proofs = self.proofs.iter();
        let connected = proofs.filter(|(node, _)| self.connected.contains_key(node));
        let tickets = connected.map(|(node, proofs)| {
            let tickets = proofs.values().filter_map(Credential::ticket);
            (*node, tickets.collect())
        });
        tickets.collect()
    }

    pub(crate) fn connected(&self) -> usize {
        self.connected.len()
    }
}
