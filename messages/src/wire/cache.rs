//! The protocol for transferring a conversation's KV cache between providers.
//!
//! The requester sends a [`Permit`] to the source and references it in the target's job. The target
//! then connects to the source with [`CACHE_ALPN`], and sends each [`Question`] on its own stream.

use crate::{DeviceId, Digest, ModelId, NodeId, RequestId, Token};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The ALPN for cache transfers.
pub const CACHE_ALPN: &[u8] = b"mesh-node/cache/1";
/// The minimum conversation length to transfer. Shorter ones are quick to prefill again.
pub const TOKENS_MIN: u32 = 512;
/// The maximum piece size, about 8 ms on a gigabit link.
pub const PIECE_BYTES_MAX: u32 = 1 << 20;
/// The maximum number of requests in flight per copy. With full-size pieces, this saturates a
/// gigabit path with a 60 ms round trip.
pub const QUESTIONS_MAX: usize = 8;

/// The requester's single-use authorisation for one node to copy a conversation's cache from
/// another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Permit {
    /// The cache's location.
    pub source: Source,
    /// The only node that may use the permit.
    pub target: NodeId,
    pub model: ModelId,
    /// The conversation's tenant. The source's session binds it to the requester, as for a job.
    pub tenant: Digest,
    /// The conversation's last request that the source worked on.
    pub request: RequestId,
}

/// The location of a cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    pub node: NodeId,
    /// The device that holds the cache.
    pub device: DeviceId,
    /// Identifies the permit.
    pub token: Token,
}

impl Source {
    #[must_use]
    pub const fn question(self, part: Part) -> Question {
        Question {
            device: self.device,
            token: self.token,
            part,
        }
    }
}

/// A job's cache transfer options.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transfer {
    /// Set if the job only fills the cache and samples no tokens.
    pub follow: Option<Follow>,
    /// Where to copy the cache from.
    pub source: Option<Source>,
}

/// Why a provider follows an answer that another provider is generating.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Follow {
    /// The follower is about to take over.
    Move,
    /// The follower takes over if the primary is lost. Any other job preempts it.
    Standby,
}

/// A request from the target to the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Question {
    /// The source's device.
    pub device: DeviceId,
    /// Identifies the permit.
    pub token: Token,
    /// The requested operation.
    pub part: Part,
}

/// The steps of a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Part {
    /// Redeems the permit.
    Offer(Need),
    /// Requests a range of the offered bytes.
    Piece(Span),
    /// Abandons the rest of the copy.
    Close,
}

/// The target's requirements for a usable cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Need {
    /// A digest of the model, the engine's format and the cache type.
    pub format: Digest,
    /// The number of conversation tokens that the target already has cached.
    pub known: u32,
}

impl Need {
    /// Whether a cache of this many tokens is worth copying. Caches can only be copied whole.
    #[must_use]
    pub fn is_met_by(&self, tokens: u32) -> bool {
        tokens.saturating_sub(self.known) >= (TOKENS_MIN / 2).max(tokens / 16)
    }
}

/// A byte range within a cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Span {
    /// The offset of the first byte.
    pub offset: u64,
    /// The length, at most [`PIECE_BYTES_MAX`].
    pub length: u32,
}

impl Span {
    /// The exclusive end offset.
    #[must_use]
    pub const fn end(self) -> u64 {
        self.offset.saturating_add(self.length as u64)
    }

    /// A digest of `bytes`, bound to this range and permit token.
    #[must_use]
    pub fn digest(self, token: Token, bytes: &[u8]) -> Digest {
        let place = [token.0, self.offset, self.end()].map(u64::to_le_bytes);
        Digest::of("mesh-node piece of a cache v1", &[&place.concat(), bytes])
    }
}

/// A response from the source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// The cache is ready to be copied.
    Offer(Offer),
    /// The requested bytes, preceded by their [`Span::digest`].
    Piece(Digest, Piece),
    /// Other copies are in progress. The permit remains valid.
    Busy,
    /// The source has no such permit for this node. It may still be in flight.
    Unknown,
    /// There is nothing, or nothing left, to copy.
    Refused,
}

/// Cache data. It encodes the conversation, so logs show only its length.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Piece(pub Bytes);

impl std::fmt::Debug for Piece {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Piece({} bytes)", self.0.len())
    }
}

/// The size of a cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    /// The size in tokens.
    pub tokens: u32,
    /// The size in bytes.
    pub bytes: u64,
}
