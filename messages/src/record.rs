//! Replicated records: one signed register per (network, kind, author, id).

pub(crate) mod brief;
mod capabilities;
mod condition;
mod details;
mod fields;
mod key;
mod limits;
mod lineage;
mod placement;
mod shared;

pub use capabilities::{Accepting, BadAccepting, Capabilities, ModelAdvert, Title};
pub use condition::{Condition, Hold};
pub use details::{Abilities, ModelDetails, SplitDetails};
pub use key::{BadPrefix, Prefix, RecordKey};
pub use limits::{SharedKey, SharedLimit, SharedUsage};
pub use lineage::Lineage;
pub use placement::{Budget, CopyState, Holding, Holdings, Target};
pub use shared::{PromptTools, SharedPrompt, ToolMode, ToolPermission};

use crate::bounded::Label;
use crate::limits::NAME_BYTES_MAX;
use crate::{Digest, NetworkId, NodeId};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

/// An error from encoding or decoding a record.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// The value is too large. Holds the actual and maximum sizes in bytes.
    #[error("a record of {0} bytes, where at most {1} are allowed")]
    TooLarge(usize, usize),
    /// The value is not a valid field list.
    #[error("the record's value is not a list of fields")]
    Malformed,
}

/// An ed25519 signature.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Signature([u8; 32], [u8; 32]);

impl Signature {
    /// Converts from the 64-byte RFC 8032 encoding.
    #[must_use]
    pub fn from_bytes(bytes: &[u8; 64]) -> Self {
        let (mut r, mut s) = ([0; 32], [0; 32]);
        r.copy_from_slice(&bytes[..32]);
        s.copy_from_slice(&bytes[32..]);
        Self(r, s)
    }

    /// Converts to the 64-byte RFC 8032 encoding.
    #[must_use]
    pub fn to_bytes(self) -> [u8; 64] {
        let mut bytes = [0; 64];
        bytes[..32].copy_from_slice(&self.0);
        bytes[32..].copy_from_slice(&self.1);
        bytes
    }
}

impl fmt::Debug for Signature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Signature({:02x}{:02x}…)", self.0[0], self.0[1])
    }
}

/// A hybrid logical clock: max(own wall, this key's last + 1), in microseconds.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Stamp(pub u64);

/// Determines which nodes may store a record. Covered by the signature.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum RecordClass {
    /// Every member, always.
    Public,
    /// Only members that have sharing enabled.
    OptIn,
}

/// A record's type. Unknown kinds are stored and forwarded according to their class.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Kind(pub u16);

impl Kind {
    /// A node's models and addresses: [`Capabilities`].
    pub const CAPABILITIES: Self = Self(1);
    /// A ticket revoked by its owner. The id is the ticket's key.
    pub const REVOCATION: Self = Self(2);
    /// A node's stored sessions, by title.
    pub const SESSION_CATALOG: Self = Self(3);
    /// A named system prompt.
    pub const PROMPT: Self = Self(4);
    /// What a tool may do without asking the user.
    pub const TOOL_PERMISSION: Self = Self(5);
    /// A model that the author serves to members: [`Capabilities`] with only that model. The id is
    /// the model's.
    pub const MODEL: Self = Self(6);
    /// A provider's addresses: [`Capabilities`] with only the addresses.
    pub const ADDRESSES: Self = Self(7);
    /// A network-wide daily limit: [`SharedLimit`]. Valid only if published by an owner.
    pub const LIMIT: Self = Self(8);
    /// A person's usage of one computer, counted against a network-wide limit: [`SharedUsage`].
    pub const USAGE: Self = Self(9);
    /// A part of a model's [`crate::preset::Preset`].
    pub const PRESET: Self = Self(10);
    /// A network-wide API key, or its revocation: [`SharedKey`].
    pub const KEY: Self = Self(11);
    /// How many copies of a model the network keeps: [`Target`]. Valid only from an owner.
    pub const TARGET: Self = Self(12);
    /// A computer's disk budget and its copies of targets: [`Holdings`].
    pub const HOLDINGS: Self = Self(13);

    /// Whether the placer reads records of this kind.
    #[must_use]
    pub const fn is_for_placer(self) -> bool {
        matches!(self, Self::TARGET | Self::HOLDINGS | Self::MODEL)
    }

    /// Whether the lender reads records of this kind.
    #[must_use]
    pub const fn is_for_lender(self) -> bool {
        matches!(self, Self::LIMIT | Self::USAGE | Self::KEY)
    }

    /// Whether this kind is part of a provider's offer, whose records are published together.
    #[must_use]
    pub const fn is_offer(self) -> bool {
        matches!(self, Self::MODEL | Self::ADDRESSES | Self::PRESET)
    }
}

/// The signed contents of a register.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// The only network in which the record is valid.
    pub network: NetworkId,
    /// Determines which nodes may store the record.
    pub class: RecordClass,
    pub kind: Kind,
    /// The only writer of this register.
    pub author: NodeId,
    /// The id among the author's registers of this kind.
    pub id: Label<NAME_BYTES_MAX>,
    /// Orders the records within the register.
    pub stamp: Stamp,
    /// The value, or `None` for a deletion.
    pub value: Option<Bytes>,
}

impl Record {
    /// The bytes to sign: a domain-separated digest of all fields.
    #[must_use]
    pub fn signing_bytes(&self) -> Vec<u8> {
        let value = self.value.as_deref().unwrap_or_default();
        let header = (
            (self.network, self.class, self.kind, self.author),
            (&self.id, self.stamp, self.value.is_some()),
        );
        let header = postcard::to_stdvec(&header).unwrap_or_default();
        Digest::of("mesh-node record v1", &[&header, value])
            .0
            .to_vec()
    }
}

/// A record with its author's signature. Clones share memory, so sending it to a hundred neighbours
/// needs only one copy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedRecord(Arc<Sealed>);

/// The contents of a [`SignedRecord`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sealed {
    pub record: Record,
    /// The signature, made with the key `record.author`.
    pub signature: Signature,
}

impl SignedRecord {
    /// Pairs a record with a signature, without verifying it.
    #[must_use]
    pub fn new(record: Record, signature: Signature) -> Self {
        Self(Arc::new(Sealed { record, signature }))
    }
}

impl Deref for SignedRecord {
    type Target = Sealed;

    fn deref(&self) -> &Sealed {
        &self.0
    }
}

/// Copies the record on write if it is shared.
impl DerefMut for SignedRecord {
    fn deref_mut(&mut self) -> &mut Sealed {
        Arc::make_mut(&mut self.0)
    }
}

#[cfg(test)]
mod tests;
