//! Tickets (signed, scoped, expiring, revocable invitations) and the credentials derived from them.
//!
//! A ticket holds a grant signed by the network's owner, and the ticket's own secret key. The
//! joiner signs its node id with that key. Any member can verify the result offline, and no other
//! node can present it, because TLS authenticates the node id. This module only defines the data
//! and does no signing or verification.
//!
//! The owner may delegate admission. A node that joins with a *controller* ticket can issue and
//! revoke its own tickets, each of which carries proof of its authority. It cannot create
//! controllers or revoke tickets issued by others. When its own ticket expires or is revoked, all
//! dependent memberships end too.

use crate::bounded::{Label, List};
use crate::limits::{ADDRS_MAX, NAME_BYTES_MAX, RELAYS_MAX};
use crate::{Digest, NetworkId, NodeId, Relay, Signature, TicketKey, Wall, base32, read_whole};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

/// The version byte of a plain member ticket issued by the owner.
const VERSION: u8 = 1;
/// The version byte of a ticket that also carries the joiner's role and the issuer's authority.
const VERSION_OF_RIGHT: u8 = 2;
/// The version byte of a ticket that also carries the network's relays.
const VERSION_OF_RELAYS: u8 = 3;
/// The maximum ticket size before base32 encoding: two signed grants, keys, sixteen addresses and
/// four relays.
const TICKET_BYTES_MAX: usize = 2048;

/// An error from parsing a ticket.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TicketError {
    /// Invalid base32, truncated or mistyped.
    #[error(
        "This is not a complete invitation. Enter all 8 digits of the code, or copy and paste the \
         whole invitation again."
    )]
    Damaged,
    /// The format version is not supported.
    #[error(
        "This invitation needs a newer version of mesh-node (it uses format {0}). Update mesh-node."
    )]
    Version(u8),
}

/// The membership granted to the holder of the ticket's secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    pub owner: NodeId,
    /// The label that identifies the network among the owner's networks.
    pub label: Label<NAME_BYTES_MAX>,
    /// The ticket's public key, which identifies it in revocations.
    pub ticket: TicketKey,
    /// The owner's name for the ticket.
    pub name: Label<{ crate::limits::GRANT_NAME_BYTES_MAX }>,
    /// When the ticket was issued.
    pub issued: Wall,
    /// When the membership expires. If absent, it lasts until revoked.
    pub expires: Option<Wall>,
}

impl Grant {
    /// The network that this grant admits to.
    #[must_use]
    pub fn network(&self) -> NetworkId {
        network_of(self.owner, &self.label)
    }

    /// The bytes that the owner signs.
    #[must_use]
    pub fn signing_bytes(&self) -> Vec<u8> {
        let fields = postcard::to_stdvec(self).unwrap_or_default();
        Digest::of("mesh-node grant v1", &[&fields]).0.to_vec()
    }

    /// The bytes that the owner signs for a controller ticket.
    #[must_use]
    pub fn controller_bytes(&self) -> Vec<u8> {
        let fields = postcard::to_stdvec(self).unwrap_or_default();
        Digest::of("mesh-node controller v1", &[&fields]).0.to_vec()
    }

    /// The bytes that a controller signs. They include `by`, the controller's own ticket, so
    /// readmitting a controller with a new ticket does not readmit its earlier guests.
    #[must_use]
    pub fn guest_bytes(&self, by: TicketKey) -> Vec<u8> {
        let fields = postcard::to_stdvec(self).unwrap_or_default();
        Digest::of("mesh-node guest v1", &[&fields, &by.0])
            .0
            .to_vec()
    }

    /// The bytes that a joiner signs with the ticket's secret key.
    #[must_use]
    pub fn joining_bytes(&self, joiner: NodeId) -> Vec<u8> {
        let grant = self.signing_bytes();
        Digest::of("mesh-node join v1", &[&grant, &joiner.0])
            .0
            .to_vec()
    }
}

/// Derives a network id from its owner and label, so no other key can claim it.
#[must_use]
pub fn network_of(owner: NodeId, label: &str) -> NetworkId {
    NetworkId(Digest::of("mesh-node network v1", &[&owner.0, label.as_bytes()]).0)
}

/// The revocation key of a controller-issued ticket. It includes the controller's id, so a
/// revocation by another node does not match.
#[must_use]
pub fn key_under(controller: NodeId, ticket: TicketKey) -> TicketKey {
    TicketKey(Digest::of("mesh-node delegated v1", &[&controller.0, &ticket.0]).0)
}

/// A grant and its signature.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedGrant {
    pub grant: Grant,
    /// The signature of `grant.owner` or of the issuing controller.
    pub signature: Signature,
}

/// A proof of membership bound to a node id, verifiable offline.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Credential {
    /// The peer owns the network, whose id derives from the peer's id and this label.
    Owner {
        /// The label that the network was created with.
        label: Label<NAME_BYTES_MAX>,
    },
    /// The peer joined with a member ticket. Clones share the allocation.
    Ticket(Arc<Joined>),
    /// The peer joined with a controller ticket.
    Controller(Arc<Joined>),
    /// The peer joined with a ticket issued by a controller.
    Delegated(Arc<Delegated>),
}

/// A node that issues tickets on the owner's behalf, with proof of its authority.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delegate {
    pub controller: NodeId,
    /// The proof that the node is a controller.
    pub by: Joined,
}

/// The membership proof of a node admitted by a controller.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delegated {
    /// The ticket's issuer.
    pub delegate: Delegate,
    /// The member's grant, signed by the controller.
    pub joined: Joined,
}

/// A ticket holder's proof of membership.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Joined {
    pub grant: SignedGrant,
    /// The ticket's signature over the peer's node id.
    pub signature: Signature,
}

impl Credential {
    /// The credential of a node that joined with a ticket.
    #[must_use]
    pub fn by_ticket(grant: SignedGrant, signature: Signature) -> Self {
        Self::Ticket(Arc::new(Joined { grant, signature }))
    }

    /// The holder's grant and its proof of possession of the ticket.
    #[must_use]
    pub fn joined(&self) -> Option<&Joined> {
        match self {
            Self::Owner { .. } => None,
            Self::Ticket(joined) | Self::Controller(joined) => Some(joined),
            Self::Delegated(held) => Some(&held.joined),
        }
    }

    /// The owner-signed grant at the root of the chain: the holder's own, or its controller's.
    #[must_use]
    pub fn by_owner(&self) -> Option<&Joined> {
        match self {
            Self::Owner { .. } => None,
            Self::Ticket(joined) | Self::Controller(joined) => Some(joined),
            Self::Delegated(held) => Some(&held.delegate.by),
        }
    }

    /// The owner-issued ticket at the root of the chain. All members admitted by one controller
    /// depend on the controller's ticket and share its limits.
    #[must_use]
    pub fn ticket(&self) -> Option<TicketKey> {
        self.by_owner().map(|joined| joined.grant.grant.ticket)
    }

    /// The key that revokes the holder's own ticket without affecting its issuer.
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

    /// Whether revoking `ticket` invalidates this credential.
    #[must_use]
    pub fn depends_on(&self, ticket: TicketKey) -> bool {
        self.basis().depends_on(ticket)
    }

    /// The earliest expiry in the credential's chain.
    #[must_use]
    pub fn expires(&self) -> Option<Wall> {
        let own = self.joined()?.grant.grant.expires;
        let above = match self {
            Self::Owner { .. } | Self::Ticket(_) | Self::Controller(_) => None,
            Self::Delegated(held) => held.delegate.by.grant.grant.expires,
        };
        own.into_iter().chain(above).min()
    }

    /// Whether this credential expires no earlier than `other`.
    #[must_use]
    pub fn outlasts(&self, other: &Self) -> bool {
        let end = |of: &Self| of.expires().unwrap_or(Wall(u64::MAX));
        end(self) >= end(other)
    }

    /// Whether the membership has expired.
    #[must_use]
    pub fn is_over(&self, now: Wall) -> bool {
        self.expires().is_some_and(|end| end <= now)
    }
}

/// The role that a ticket grants, and its signer.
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

/// An invitation, shared as a single lowercase base32 string.
#[derive(Clone, PartialEq, Eq)]
pub struct Ticket {
    pub grant: SignedGrant,
    /// The ticket's secret key. Anyone who holds it can join.
    pub secret: [u8; 32],
    /// The node to connect to first.
    pub issuer: NodeId,
    /// The issuer's addresses.
    pub addrs: List<SocketAddr, ADDRS_MAX>,
    /// The role that the ticket grants.
    pub right: Right,
    /// Relays for members that cannot connect directly.
    pub relays: List<Relay, RELAYS_MAX>,
}

/// A ticket's fields, except its right and relays.
type Body = (SignedGrant, [u8; 32], NodeId, List<SocketAddr, ADDRS_MAX>);

impl Ticket {
    /// The key that revokes every membership granted by this ticket.
    #[must_use]
    pub fn key(&self) -> TicketKey {
        let ticket = self.grant.grant.ticket;
        match &self.right {
            Right::Member | Right::Controller => ticket,
            Right::Delegated(delegate) => key_under(delegate.controller, ticket),
        }
    }

    /// Formats the ticket as a link.
    #[must_use]
    pub fn link(&self) -> String {
        format!("mesh-node://join/{self}")
    }

    /// Parses a ticket or link, ignoring case and stray characters added by email and chat apps.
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

impl std::str::FromStr for Ticket {
    type Err = TicketError;

    fn from_str(text: &str) -> Result<Self, TicketError> {
        Self::parse(text)
    }
}

impl fmt::Display for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let body = (&self.grant, self.secret, self.issuer, &self.addrs);
        // The lowest form that fits all fields is the shortest.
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
