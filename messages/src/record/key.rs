//! Register keys and key prefixes.

use super::{Kind, Record};
use crate::{Digest, NodeId};
use serde::{Deserialize, Serialize};
use std::fmt;

/// Identifies a register within its network: the digest of kind, author and id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RecordKey(pub [u8; 32]);

impl RecordKey {
    /// Derives the key of an author's register.
    #[must_use]
    pub fn of(kind: Kind, author: NodeId, id: &str) -> Self {
        let kind = kind.0.to_le_bytes();
        let parts: [&[u8]; 3] = [&kind, &author.0, id.as_bytes()];
        Self(Digest::of("mesh-node record key v1", &parts).0)
    }

    /// The nibble at zero-based `depth`, or zero past the end of the key.
    #[must_use]
    pub fn nibble(&self, depth: u8) -> usize {
        let byte = self.0.get(usize::from(depth / 2)).copied().unwrap_or(0);
        usize::from(if depth.is_multiple_of(2) {
            byte >> 4
        } else {
            byte & 15
        })
    }
}

impl fmt::Debug for RecordKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RecordKey({:02x}{:02x}…)", self.0[0], self.0[1])
    }
}

impl Record {
    #[must_use]
    pub fn key(&self) -> RecordKey {
        RecordKey::of(self.kind, self.author, &self.id)
    }
}

/// A key prefix, which identifies a node in the 16-way tree.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "(u8, u64)", into = "(u8, u64)")]
pub struct Prefix {
    depth: u8,
    /// The nibbles, most significant first, padded with zeros.
    path: u64,
}

/// The depth is out of range, or the path has nibbles beyond it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("no place in a tree of at most {} levels", Prefix::DEPTH_MAX)]
pub struct BadPrefix;

impl Prefix {
    /// The maximum tree depth. Random keys never approach it at a network's maximum key count, and
    /// forcing two keys to collide at this depth takes 2^32 attempts.
    pub const DEPTH_MAX: u8 = 16;
    /// The empty prefix, which matches all keys.
    pub const ROOT: Self = Self { depth: 0, path: 0 };

    /// The prefix length in nibbles.
    #[must_use]
    pub const fn depth(self) -> u8 {
        self.depth
    }

    /// The child prefix for `nibble`, or `self` at the maximum depth.
    #[must_use]
    pub fn child(self, nibble: u8) -> Self {
        if self.depth == Self::DEPTH_MAX {
            return self;
        }
        let shift = 60 - 4 * u32::from(self.depth);
        Self {
            depth: self.depth + 1,
            path: self.path | (u64::from(nibble & 15) << shift),
        }
    }

    /// The nibble at zero-based `depth`.
    #[must_use]
    pub fn nibble(self, depth: u8) -> usize {
        let shift = 60 - 4 * u32::from(depth.min(Self::DEPTH_MAX - 1));
        usize::try_from((self.path >> shift) & 15).unwrap_or(0)
    }

    /// The smallest and largest keys with this prefix.
    #[must_use]
    pub fn range(self) -> (RecordKey, RecordKey) {
        let below = u64::MAX.checked_shr(4 * u32::from(self.depth)).unwrap_or(0);
        let (mut least, mut greatest) = ([0; 32], [0xff; 32]);
        least[..8].copy_from_slice(&self.path.to_be_bytes());
        greatest[..8].copy_from_slice(&(self.path | below).to_be_bytes());
        (RecordKey(least), RecordKey(greatest))
    }
}

impl TryFrom<(u8, u64)> for Prefix {
    type Error = BadPrefix;

    fn try_from((depth, path): (u8, u64)) -> Result<Self, BadPrefix> {
        if depth > Self::DEPTH_MAX {
            return Err(BadPrefix);
        }
        let used = 4 * u32::from(depth);
        let rest = path.checked_shl(used).unwrap_or(0);
        match rest {
            0 => Ok(Self { depth, path }),
            _ => Err(BadPrefix),
        }
    }
}

impl From<Prefix> for (u8, u64) {
    fn from(prefix: Prefix) -> Self {
        (prefix.depth, prefix.path)
    }
}

impl fmt::Debug for Prefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Prefix(")?;
        (0..self.depth).try_for_each(|depth| write!(f, "{:x}", self.nibble(depth)))?;
        f.write_str(")")
    }
}

#[cfg(test)]
mod tests;
