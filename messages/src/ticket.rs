//! Tickets: signed, scoped, expiring, revocable invitations, and the credentials made from them.
//!
//! A ticket holds a grant that the network's owner signed and the secret half of the ticket's own
//! key. The joiner signs its node id with that secret: any member verifies the result offline, and
//! nobody else can present it, because TLS proves the node id. This module has the data only: it
//! signs and verifies nothing.
//!
//! The owner may delegate admission: a node that joins by a ticket that makes *controllers* issues
//! tickets of its own, adds to each the proof of its right, and revokes them. It makes no
//! controllers, and cannot withdraw tickets that others issued. When its own ticket ends, so does
//! all that depends on it.

use crate::base32;
use crate::bounded::{Label, List};
use crate::limits::{ADDRS_MAX, NAME_BYTES_MAX, RELAYS_MAX};
use crate::{Digest, NetworkId, NodeId, Relay, Signature, TicketKey, Wall, read_whole};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

/// The first byte of a ticket by which the owner lets in a member.
const VERSION: u8 = 1;
/// The first byte of a ticket that also contains what it makes of the joiner, and by what right.
const VERSION_OF_RIGHT: u8 = 2;
/// The first byte of a ticket that contains the network's relays as well.
const VERSION_OF_RELAYS: u8 = 3;
/// Bytes of a ticket before base32: two grants with their signatures, keys, sixteen addresses and
/// four relays.
const TICKET_BYTES_MAX: usize = 2048;

/// Why a text is not a ticket.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TicketError {
    /// Not base32, cut short or mistyped.
    #[error(
        "This is not a complete invitation. Enter all 8 digits of the code, or copy and paste the \
         whole invitation again."
    )]
    Damaged,
    /// A form that this program does not know.
    #[error(
        "This invitation needs a newer version of mesh-node (it uses format {0}). Update mesh-node."
    )]
    Version(u8),
}

/// What the owner grants to the holder of the ticket's secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// The network's owner.
    pub owner: NodeId,
    /// Which of the owner's networks.
    pub label: Label<NAME_BYTES_MAX>,
    /// The ticket's public key: what a revocation names.
    pub ticket: TicketKey,
    /// What the owner calls it.
    pub name: Label<NAME_BYTES_MAX>,
    /// When it was made.
    pub issued: Wall,
    /// When the membership that it grants ends; absent: when it is revoked.
    pub expires: Option<Wall>,
}

impl Grant {
    /// The network that it opens.
    #[must_use]
    pub fn network(&self) -> NetworkId {
        network_of(self.owner, &self.label)
    }

    /// What the owner signs.
    #[must_use]
    pub fn signing_bytes(&self) -> Vec<u8> {
        let fields = postcard::to_stdvec(self).unwrap_or_default();
        Digest::of("mesh-node grant v1", &[&fields]).0.to_vec()
    }

    /// What the owner signs where the ticket makes a controller.
    #[must_use]
    pub fn controller_bytes(&self) -> Vec<u8> {
        let fields = postcard::to_stdvec(self).unwrap_or_default();
        Digest::of("mesh-node controller v1", &[&fields]).0.to_vec()
    }

    /// What a controller signs. `by` is the ticket that makes it one: where it becomes a controller
    /// again by another ticket, its earlier guests do not become members again.
    #[must_use]
    pub fn guest_bytes(&self, by: TicketKey) -> Vec<u8> {
        let fields = postcard::to_stdvec(self).unwrap_or_default();
        Digest::of("mesh-node guest v1", &[&fields, &by.0])
            .0
            .to_vec()
    }

    /// What the ticket's secret signs for a joiner.
    #[must_use]
    pub fn joining_bytes(&self, joiner: NodeId) -> Vec<u8> {
        let grant = self.signing_bytes();
        Digest::of("mesh-node join v1", &[&grant, &joiner.0])
            .0
            .to_vec()
    }
}

/// The network of an owner's label: nobody else can own it.
#[must_use]
pub fn network_of(owner: NodeId, label: &str) -> NetworkId {
    NetworkId(Digest::of("mesh-node network v1", &[&owner.0, label.as_bytes()]).0)
}

/// The key by which a revocation names a ticket that a controller issued. It contains the
/// controller's id, so that a revocation by another node does not match.
#[must_use]
pub fn key_under(controller: NodeId, ticket: TicketKey) -> TicketKey {
    TicketKey(Digest::of("mesh-node delegated v1", &[&controller.0, &ticket.0]).0)
}

/// A grant and its signature.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedGrant {
    /// What is granted.
    pub grant: Grant,
    /// Verifies under `grant.owner`, or under the controller that issued the ticket.
    pub signature: Signature,
}

/// Proof of membership that names a node id. Verified offline.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Credential {
    /// The peer owns the network: its id and this label give the network's id.
    Owner {
        /// The label that the network was made with.
        label: Label<NAME_BYTES_MAX>,
    },
    /// The peer held a ticket. Clones share the same memory.
    Ticket(Arc<Joined>),
    /// The peer held a ticket that makes controllers.
    Controller(Arc<Joined>),
    /// The peer held a ticket that a controller issued.
    Delegated(Arc<Delegated>),
}

/// A node that issues tickets in the owner's place, and the proof of its right.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delegate {
    /// The controller.
    pub controller: NodeId,
    /// The proof that it is one.
    pub by: Joined,
}

/// What the holder of a controller's ticket proves its membership by.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delegated {
    /// Who issued the ticket.
    pub delegate: Delegate,
    /// What it grants, under the controller's signature.
    pub joined: Joined,
}

/// What the holder of a ticket proves its membership by.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Joined {
    /// What the owner granted.
    pub grant: SignedGrant,
    /// The ticket's signature over the peer's node id.
    pub signature: Signature,
}

impl Credential {
    /// The credential of a node that joined by a ticket.
    #[must_use]
    pub fn by_ticket(grant: SignedGrant, signature: Signature) -> Self {
        Self::Ticket(Arc::new(Joined { grant, signature }))
    }

    /// The grant of its holder, and the proof that the holder had the ticket.
    #[must_use]
    pub fn joined(&self) -> Option<&Joined> {
        match self {
            Self::Owner { .. } => None,
            Self::Ticket(joined) | Self::Controller(joined) => Some(joined),
            Self::Delegated(held) => Some(&held.joined),
        }
    }

    /// The owner's grant on which it depends: that of its holder, or of the controller who let the
    /// holder in.
    #[must_use]
    pub fn by_owner(&self) -> Option<&Joined> {
        match self {
            Self::Owner { .. } => None,
            Self::Ticket(joined) | Self::Controller(joined) => Some(joined),
            Self::Delegated(held) => Some(&held.delegate.by),
        }
    }

    /// The owner's ticket on which it depends: all members that one controller lets in depend on
    /// the controller's ticket, and share the limits of one ticket.
    #[must_use]
    pub fn ticket(&self) -> Option<TicketKey> {
        self.by_owner().map(|joined| joined.grant.grant.ticket)
    }

    /// The key by which a revocation ends the ticket that its holder joined by, and nothing above
    /// it.
    #[must_use]
    pub fn own_ticket(&self) -> Option<TicketKey> {
        match self {
            Self::Owner { .. } | Self::Ticket(_) | Self::Controller(_) => self.ticket(),
            Self::Delegated(held) => {
                let ticket = held.joined.grant.grant.ticket;
                Some(key_under(held.delegate.controller, ticket))
            }
        }
    }

    /// Whether it ends with this ticket.
    #[must_use]
    pub fn depends_on(&self, ticket: TicketKey) -> bool {
        self.basis().depends_on(ticket)
    }

    /// When the membership ends by itself: no later than what it depends on.
    #[must_use]
    pub fn expires(&self) -> Option<Wall> {
        let own = self.joined()?.grant.grant.expires;
        let above = match self {
            Self::Owner { .. } | Self::Ticket(_) | Self::Controller(_) => None,
            Self::Delegated(held) => held.delegate.by.grant.grant.expires,
        };
        own.into_iter().chain(above).min()
    }

    /// Whether it ends no sooner than another credential.
    #[must_use]
    pub fn outlasts(&self, other: &Self) -> bool {
        let end = |of: &Self| of.expires().unwrap_or(Wall(u64::MAX));
        end(self) >= end(other)
    }

    /// Whether the membership has ended by itself.
    #[must_use]
    pub fn is_over(&self, now: Wall) -> bool {
        self.expires().is_some_and(|end| end <= now)
    }
}

/// What a ticket makes of the joiner, and who signs that.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Right {
    /// A member, signed by the owner.
    #[default]
    Member,
    /// A controller, signed by the owner.
    Controller,
    /// A member, signed by a controller.
    Delegated(Box<Delegate>),
}

/// An invitation as it is handed over: one lowercase base32 word.
#[derive(Clone, PartialEq, Eq)]
pub struct Ticket {
    /// What is granted.
    pub grant: SignedGrant,
    /// The secret half of the ticket's key: its holder can join.
    pub secret: [u8; 32],
    /// The node to connect to first.
    pub issuer: NodeId,
    /// The addresses.
    pub addrs: List<SocketAddr, ADDRS_MAX>,
    /// What the ticket makes of the joiner.
    pub right: Right,
    /// The relays for members that cannot reach each other directly.
    pub relays: List<Relay, RELAYS_MAX>,
}

/// A ticket's fields, except its right and relays.
type Body = (SignedGrant, [u8; 32], NodeId, List<SocketAddr, ADDRS_MAX>);

impl Ticket {
    /// The key by which a revocation ends all that it grants.
    #[must_use]
    pub fn key(&self) -> TicketKey {
        let ticket = self.grant.grant.ticket;
        match &self.right {
            Right::Member | Right::Controller => ticket,
            Right::Delegated(delegate) => key_under(delegate.controller, ticket),
        }
    }

    /// Its text as a link.
    #[must_use]
    pub fn link(&self) -> String {
        format!("mesh-node://join/{self}")
    }

    /// Reads a ticket's text or link, in either case, without the characters that mails and chats
    /// add.
    ///
    /// # Errors
    /// [`TicketError`], with what to do.
    pub fn parse(text: &str) -> Result<Self, TicketError> {
        let text = base32::pasted(text, TICKET_BYTES_MAX * 2).ok_or(TicketError::Damaged)?;
        let text = text.to_ascii_lowercase();
        let text = text.strip_prefix("meshnodejoin").unwrap_or(&text);
        let bytes = base32::decode_checked(text).ok_or(TicketError::Damaged)?;
        let (version, body) = bytes.split_first().ok_or(TicketError::Damaged)?;
        let read: Option<(Body, Right, _)> = match *version {
            VERSION => read_whole(body).map(|body| (body, Right::Member, List::new())),
            VERSION_OF_RIGHT => read_whole(body).map(|(body, right)| (body, right, List::new())),
            VERSION_OF_RELAYS => read_whole(body),
            other => return Err(TicketError::Version(other)),
        };
        let ((grant, secret, issuer, addrs), right, relays) = read.ok_or(TicketError::Damaged)?;
        Ok(Self {
            grant,
            secret,
            issuer,
            addrs,
            right,
            relays,
        })
    }
}

impl fmt::Display for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let body = (&self.grant, self.secret, self.issuer, &self.addrs);
        // The oldest form that holds all fields: older programs can read it.
        let (version, body) = match (&self.right, &self.relays[..]) {
            (Right::Member, []) => (VERSION, postcard::to_stdvec(&body)),
            (right, []) => (VERSION_OF_RIGHT, postcard::to_stdvec(&(body, right))),
            (right, relays) => {
                let whole = (body, right, relays);
                (VERSION_OF_RELAYS, postcard::to_stdvec(&whole))
            }
        };
        let body = body.map_err(|_| fmt::Error)?;
        f.write_str(&base32::encode_checked(&[&[version], &body[..]].concat()))
    }
}

impl fmt::Debug for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ticket")
            .field("grant", &self.grant)
            .field("issuer", &self.issuer)
            .finish()
    }
}

#[cfg(test)]
mod tests;
