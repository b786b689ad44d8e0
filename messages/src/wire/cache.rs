//! How the cache of a conversation moves between two providers.
//!
//! The asker sends the source a [`Permit`], and names that permit in the target's job. The target
//! then connects to the source with [`CACHE_ALPN`], and sends each [`Question`] on its own stream.

use crate::{DeviceId, Digest, ModelId, NodeId, RequestId, Token};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The protocol's name in the TLS handshake.
pub const CACHE_ALPN: &[u8] = b"mesh-node/cache/1";
/// A shorter conversation is read again in moments, so its cache does not move.
pub const TOKENS_MIN: u32 = 512;
/// The largest piece. A gigabit network carries it in 8 ms.
pub const PIECE_BYTES_MAX: u32 = 1 << 20;
/// The unanswered questions of one copy. With the largest pieces they fill a gigabit path whose
/// round trip is 60 ms.
pub const QUESTIONS_MAX: usize = 8;

/// The asker's consent that one computer copies one conversation from another, once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Permit {
    /// Where the cache is.
    pub source: Source,
    /// The only node that may use the permit.
    pub target: NodeId,
    /// The model.
    pub model: ModelId,
    /// The conversation's tenant. The source's session binds it to the asker, as in a job.
    pub tenant: Digest,
    /// The last request of the conversation that the source has worked on.
    pub request: RequestId,
}

/// Where a target finds a cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    /// The node.
    pub node: NodeId,
    /// Its device.
    pub device: DeviceId,
    /// Identifies the permit.
    pub token: Token,
}

impl Source {
    /// A question to this source.
    #[must_use]
    pub const fn question(self, part: Part) -> Question {
        Question {
            device: self.device,
            token: self.token,
            part,
        }
    }
}

/// What a job does with caches. Only nodes that announce `Hello::CACHES` get either field.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transfer {
    /// Set if the job only fills the cache, and draws no token.
    pub follow: Option<Follow>,
    /// Where the cache can be copied from.
    pub source: Option<Source>,
}

/// Why a provider follows an answer that another one writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Follow {
    /// It is about to take over.
    Move,
    /// It takes over if the other one is lost. Any other job displaces this one.
    Standby,
}

/// A target's question.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Question {
    /// The source's device.
    pub device: DeviceId,
    /// Identifies the permit.
    pub token: Token,
    /// What is asked for.
    pub part: Part,
}

/// The steps of a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Part {
    /// Uses the permit.
    Offer(Need),
    /// Asks for some of the offered bytes.
    Piece(Span),
    /// Gives up the rest.
    Close,
}

/// Which cache is of use to a target.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Need {
    /// A digest of the model, the engine's format and the cache type.
    pub format: Digest,
    /// The tokens of the conversation that the target has already.
    pub known: u32,
}

impl Need {
    /// Whether a cache of so many tokens saves enough. It can only be copied whole.
    #[must_use]
    pub fn is_met_by(&self, tokens: u32) -> bool {
        tokens.saturating_sub(self.known) >= (TOKENS_MIN / 2).max(tokens / 16)
    }
}

/// A range of a cache's bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Span {
    /// The first byte.
    pub offset: u64,
    /// At most [`PIECE_BYTES_MAX`].
    pub length: u32,
}

impl Span {
    /// The offset after its last byte.
    #[must_use]
    pub const fn end(self) -> u64 {
        self.offset.saturating_add(self.length as u64)
    }

    /// The digest of these bytes at this place of one copy.
    #[must_use]
    pub fn digest(self, token: Token, bytes: &[u8]) -> Digest {
        let place = [token.0, self.offset, self.end()].map(u64::to_le_bytes);
        Digest::of("mesh-node piece of a cache v1", &[&place.concat(), bytes])
    }
}

/// A source's answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// The cache is ready to be copied.
    Offer(Offer),
    /// Some bytes, after their [`Span::digest`].
    Piece(Digest, Piece),
    /// Other copies are running. The permit is still valid.
    Busy,
    /// There is no such permit for this node. It may still be on its way.
    Unknown,
    /// There is nothing to copy, or nothing more.
    Refused,
}

/// Bytes of a cache. They contain the conversation, so logs show only their number.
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
    /// Its tokens.
    pub tokens: u32,
    /// Its bytes.
    pub bytes: u64,
}
