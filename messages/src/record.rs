//! Replicated records: one signed register per (network, kind, author, id).

mod capabilities;
mod condition;
mod details;
mod fields;
mod key;
mod limits;
mod lineage;
mod shared;

pub use capabilities::{Accepting, BadAccepting, Capabilities, ModelAdvert, Title};
pub use condition::{Condition, Hold};
pub(crate) use details::codec::{brief, whole};
pub use details::{Abilities, ModelDetails, SplitDetails};
pub use key::{BadPrefix, Prefix, RecordKey};
pub use limits::{SharedLimit, SharedUsage};
pub use lineage::Lineage;
pub use shared::{PromptTools, SharedPrompt, ToolMode, ToolPermission};

use crate::bounded::Label;
use crate::limits::NAME_BYTES_MAX;
use crate::{Digest, NetworkId, NodeId};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

/// Why a record cannot be built or read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// The value would have so many bytes, where the second number is the most.
    #[error("a record of {0} bytes, where at most {1} are allowed")]
    TooLarge(usize, usize),
    /// The bytes are no list of fields.
    #[error("the record's value is not a list of fields")]
    Malformed,
}

/// An ed25519 signature.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Signature([u8; 32], [u8; 32]);

impl Signature {
    /// From the 64 bytes of RFC 8032.
    #[must_use]
    pub fn from_bytes(bytes: &[u8; 64]) -> Self {
        let (mut r, mut s) = ([0; 32], [0; 32]);
        r.copy_from_slice(&bytes[..32]);
        s.copy_from_slice(&bytes[32..]);
        Self(r, s)
    }

    /// The 64 bytes of RFC 8032.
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

/// Who may hold a record. Signed with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum RecordClass {
    /// Every member, always.
    Public,
    /// Members that share, while they share.
    OptIn,
}

/// What a record is about. Unknown kinds are kept and passed on by class.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Kind(pub u16);

impl Kind {
    /// What a node can serve and where it is reached: [`Capabilities`].
    pub const CAPABILITIES: Self = Self(1);
    /// A ticket that its owner revoked; the id is the ticket's key.
    pub const REVOCATION: Self = Self(2);
    /// The sessions that a node keeps, by title.
    pub const SESSION_CATALOG: Self = Self(3);
    /// A system prompt with its name.
    pub const PROMPT: Self = Self(4);
    /// What a tool may do without asking the user.
    pub const TOOL_PERMISSION: Self = Self(5);
    /// A model that its author serves to members: [`Capabilities`] with that model alone. The id is
    /// the model's.
    pub const MODEL: Self = Self(6);
    /// Where an author that serves models is reached: [`Capabilities`] with its addresses alone.
    pub const ADDRESSES: Self = Self(7);
    /// A daily limit for the whole network: [`SharedLimit`]. Only those of owners count.
    pub const LIMIT: Self = Self(8);
    /// What a computer has served a person who has such a limit: [`SharedUsage`].
    pub const USAGE: Self = Self(9);
    /// A part of a model's [`crate::preset::Preset`].
    pub const PRESET: Self = Self(10);

    /// Whether the lender reads records of this kind.
    #[must_use]
    pub const fn is_for_lender(self) -> bool {
        matches!(self, Self::LIMIT | Self::USAGE)
    }

    /// Whether it is a part of what a node offers to members: a provider publishes all of it
    /// together.
    #[must_use]
    pub const fn is_offer(self) -> bool {
        matches!(self, Self::MODEL | Self::ADDRESSES | Self::PRESET)
    }
}

/// One register's content, as its author signs it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// The only network that it is valid in.
    pub network: NetworkId,
    /// Who may hold it.
    pub class: RecordClass,
    /// What it is about.
    pub kind: Kind,
    /// The only writer of this register.
    pub author: NodeId,
    /// Which of the author's registers of this kind.
    pub id: Label<NAME_BYTES_MAX>,
    /// Order within the register.
    pub stamp: Stamp,
    /// The value; nothing where it was deleted.
    pub value: Option<Bytes>,
}

impl Record {
    /// What the author signs: the context, then every field.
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

/// A record and its author's signature. Clones share the same memory: a node that sends it to a
/// hundred neighbours holds it once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedRecord(Arc<Sealed>);

/// What a [`SignedRecord`] holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sealed {
    /// The record.
    pub record: Record,
    /// The author's signature: verifies under `record.author`.
    pub signature: Signature,
}

impl SignedRecord {
    /// A record with this signature, which is not verified here.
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

/// Changes a copy where clones share the record.
impl DerefMut for SignedRecord {
    fn deref_mut(&mut self) -> &mut Sealed {
        Arc::make_mut(&mut self.0)
    }
}

#[cfg(test)]
mod tests;
