//! How a node joins by a ticket, and what the issuer stores of a ticket.

use bytes::Bytes;
use ed25519_dalek::{Signer as _, SigningKey};
use messages::limits::GRANT_NAME_BYTES_MAX;
use messages::ports::store::{Key, Table};
use messages::{
    Credential, Delegated, Digest, Grant, Joined, Label, List, Mark, NodeId, Right, Signature,
    SignedGrant, Ticket, TicketKey, Wall,
};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Tickets that an owner may have issued: one for each member of a large network, and then some.
pub const ISSUED_MAX: usize = 4_096;
/// Tickets that a controller may have issued, and so revoked: a household, a class, a lab.
pub const BY_CONTROLLER_MAX: usize = 256;

/// Makes a joiner's credential from a ticket: the ticket's secret signs the joiner's id.
#[must_use]
pub fn join(ticket: &Ticket, joiner: NodeId) -> Credential {
    let grant = &ticket.grant;
    let secret = SigningKey::from_bytes(&ticket.secret);
    let signature = secret.sign(&grant.grant.joining_bytes(joiner));
    let joined = Joined {
        grant: grant.clone(),
        signature: Signature::from_bytes(&signature.to_bytes()),
    };
    match &ticket.right {
        Right::Member => Credential::Ticket(Arc::new(joined)),
        Right::Controller => Credential::Controller(Arc::new(joined)),
        Right::Delegated(delegate) => Credential::Delegated(Arc::new(Delegated {
            delegate: (**delegate).clone(),
            joined,
        })),
    }
}

/// The credential of the node that begins a network with this secret key. Its ticket is the same at
/// each start, whatever the person is called.
#[must_use]
pub fn founder(network_secret: &[u8; 32], node: NodeId, person: &str) -> Credential {
    let key = SigningKey::from_bytes(network_secret);
    let secret = Digest::of("mesh-node founder v1", &[network_secret]).0;
    let grant = Grant {
        owner: NodeId(key.verifying_key().to_bytes()),
        label: Label::default(),
        ticket: TicketKey(SigningKey::from_bytes(&secret).verifying_key().to_bytes()),
        name: Mark::Founder.name(person),
        issued: Wall(0),
        expires: None,
    };
    let signature = Signature::from_bytes(&key.sign(&grant.controller_bytes()).to_bytes());
    let ticket = Ticket {
        grant: SignedGrant { grant, signature },
        secret,
        issuer: node,
        addrs: List::new(),
        right: Right::Controller,
        relays: List::new(),
    };
    join(&ticket, node)
}

/// A ticket as its issuer stores it. The order of the fields is part of the stored format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Issued {
    /// The name that the issuer gave the ticket.
    pub name: Label<GRANT_NAME_BYTES_MAX>,
    /// When the ticket was made.
    pub made: Wall,
    /// When the memberships by the ticket end.
    pub expires: Option<Wall>,
    /// Whether the ticket makes controllers.
    pub controls: bool,
    /// If the issuer is a controller: the ticket that made it one.
    pub right: Option<TicketKey>,
}

impl Issued {
    /// A ticket of the owner that makes plain members.
    #[must_use]
    pub fn of(grant: &Grant) -> Self {
        Self {
            name: grant.name.clone(),
            made: grant.issued,
            expires: grant.expires,
            controls: false,
            right: None,
        }
    }

    /// Whether the ticket admits no new computers, although those that joined stay.
    #[must_use]
    pub fn is_closed(&self, now: Wall) -> bool {
        Mark::of(&self.name).is_closed(now)
    }
}

/// The row by which the owner of a network knows a ticket for members, for programs that prepare a
/// home.
#[must_use]
pub fn ticket_row(grant: &Grant) -> (Key, Option<Bytes>) {
    let key = Key {
        network: grant.network(),
        table: Table::Issued,
        row: Bytes::copy_from_slice(&grant.ticket.0),
    };
    let value = postcard::to_stdvec(&Issued::of(grant));
    (key, value.ok().map(Bytes::from))
}
