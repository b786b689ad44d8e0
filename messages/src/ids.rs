//! Identifier newtypes. They are compared as bytes or numbers, never as text.

use crate::base32;
use data_encoding::HEXLOWER_PERMISSIVE;
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;

/// An error from parsing an id.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IdError {
    /// The length is not 64 (hex), 52 (base32) or 57 (base32 with checksum).
    #[error("expected 57 base32 characters (or 52 without the checksum, or 64 hex digits)")]
    Shape,
    /// The length is valid, but a character or the checksum is wrong.
    #[error("the id has a wrong character or a wrong checksum: copy it again")]
    Checksum,
}

/// Compares eight bytes at a time for speed, since ids are the keys of every address table.
#[inline]
fn cmp_32(one: &[u8; 32], other: &[u8; 32]) -> Ordering {
    let (one, _) = one.as_chunks::<8>();
    let (other, _) = other.as_chunks::<8>();
    for (one, other) in one.iter().zip(other) {
        if one != other {
            return u64::from_be_bytes(*one).cmp(&u64::from_be_bytes(*other));
        }
    }
    Ordering::Equal
}

macro_rules! bytes_id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
        pub struct $name(pub [u8; 32]);

        impl PartialOrd for $name {
            #[inline]
            fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
                Some(self.cmp(other))
            }
        }

        impl Ord for $name {
            #[inline]
            fn cmp(&self, other: &Self) -> Ordering {
                cmp_32(&self.0, &other.0)
            }
        }

        impl $name {
            /// The first ten characters, for logs.
            #[must_use]
            pub fn short(&self) -> String {
                let mut text = base32::encode(&self.0[..8]);
                text.truncate(10);
                text
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&base32::encode_checked(&self.0))
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}({})", stringify!($name), self.short())
            }
        }

        impl FromStr for $name {
            type Err = IdError;
            fn from_str(text: &str) -> Result<Self, IdError> {
                parse_32(text).map(Self)
            }
        }
    };
}

bytes_id! {
    /// A node: its ed25519 public key. Prints as lowercase base32 with a 5-character checksum.
    NodeId
}
bytes_id! {
    /// A set of nodes that admit each other. Derived from its owner's key and a label.
    NetworkId
}
bytes_id! {
    /// A model: the digest of its weights and everything else that affects output, except sampling.
    ModelId
}
bytes_id! {
    /// The public half of a ticket.
    TicketKey
}
bytes_id! {
    /// The Nostr public key to which relays deliver a node's calls: a secp256k1 x coordinate.
    NostrKey
}

fn parse_32(text: &str) -> Result<[u8; 32], IdError> {
    let text = text.trim();
    let bytes = match text.len() {
        57 => base32::decode_checked(text),
        52 => base32::decode(text),
        64 => HEXLOWER_PERMISSIVE.decode(text.as_bytes()).ok(),
        _ => return Err(IdError::Shape),
    };
    bytes
        .and_then(|bytes| bytes.try_into().ok())
        .ok_or(IdError::Checksum)
}

/// One client request. Never reused on a node, because the boot counter is durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RequestId {
    /// The boot number of the originating node.
    pub boot: u64,
    /// The sequence number within that boot, starting at 1.
    pub n: u64,
}

impl RequestId {
    /// The request's trace span id: the low 32 bits of both numbers.
    #[must_use]
    pub const fn span(self) -> u64 {
        self.boot << 32 | self.n & 0xffff_ffff
    }
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.boot, self.n)
    }
}

macro_rules! counter_id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(
            Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash,
            Serialize, Deserialize,
        )]
        pub struct $name(pub u64);
    };
}

counter_id! {
    /// The local id of a QUIC connection. Assigned by the transport; never reused within a boot.
    LinkId
}
counter_id! {
    /// The local id of a job stream. Assigned by the transport; never reused within a boot.
    StreamId
}
counter_id! {
    /// Correlates a request with its response within one node.
    QueryId
}
counter_id! {
    /// Correlates a durable write with its confirmation.
    Token
}

/// One GPU or other device that runs an engine on this node.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct DeviceId(pub u16);

impl DeviceId {
    /// The device for the model that a [`Group`](crate::group::Group) runs. It always exists,
    /// because workers cannot be added later, but is omitted from reports while it has no model.
    pub const GROUP: Self = Self(499);
}

/// Identifies one attempt of a request at the worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct JobId {
    /// The node that received the client's request.
    pub origin: NodeId,
    /// The request's id on that node.
    pub request: RequestId,
    /// The attempt number, starting at 1.
    pub attempt: u32,
}

#[cfg(test)]
mod tests;
