//! The protocol between a split model's owner and a helper. It uses one stream on a dedicated
//! connection. Each frame is a four-byte length followed by a body, as in a session.
//!
//! A helper computes a stage, which is a range of the model's layers, and returns one hidden-state
//! row per token. The first stage receives token ids. Later stages also receive the previous
//! stage's rows.

use crate::limits::{NAME_BYTES_MAX, REASON_BYTES_MAX};
use crate::{Digest, Label, List, ModelId};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The ALPN for stages.
pub const STAGE_ALPN: &[u8] = b"mesh-node/stage/4";
/// The maximum row or file data per frame. Frames double as keepalives, and a 200 kbit/s path
/// delivers one within the timeout.
pub const PIECE_BYTES: usize = 64 << 10;
/// The maximum frame size, which fits a piece or the largest call.
pub const FRAME_BYTES_MAX: usize = PIECE_BYTES + 64;
/// The maximum tokens per call, matching llama.cpp's largest usual batch.
pub const TOKENS_MAX: usize = 512;
/// The maximum sequences per model, matching llama.cpp's limit.
pub const SLOTS_MAX: usize = 256;
/// The maximum tokens per sequence, matching the request limit.
pub const CONTEXT_MAX: u32 = 131_072;
/// The maximum snapshots per recurrent layer. Each copies the layer's state, and longer drafts are
/// rarely accepted.
pub const SNAPSHOTS_MAX: u32 = 8;
/// The maximum changes per call. Each sequence may end, be saved and restart.
pub const CHANGES_MAX: usize = 8 * SLOTS_MAX;

/// Encodes frames with their length prefixes.
#[must_use]
pub fn encode(frames: &[impl Serialize]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for body in frames.iter().map(super::files::encode) {
        bytes.extend(u32::try_from(body.len()).unwrap_or(u32::MAX).to_le_bytes());
        bytes.extend(body);
    }
    bytes
}

/// A frame from the owner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ToHelper {
    /// The first frame: requests the helper's offer for a model.
    Ask(Ask),
    /// A keepalive.
    Alive,
    /// Requests this many bytes, to measure the path.
    Echo(u32),
    /// The next chunk of the stage file.
    Piece(Bytes),
    /// Runs a computation. The next call is sent only after the complete reply.
    Call(Call),
    /// Loads a stage.
    Load(Stage),
    /// The next chunk of input rows for the next call.
    Rows(Bytes),
    /// The next call has no tokens, and its rows are this part of an image.
    Picture(Box<Picture>),
    /// Stands for a received frame that this version does not understand. It stays the last.
    Unknown,
}

/// A frame from the helper.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FromHelper {
    /// The final frame: the reason for refusing, phrased to follow the helper's name.
    Refused(Label<REASON_BYTES_MAX>),
    /// The response to `Ask`.
    Offer(Offer),
    /// A keepalive, sent while making progress or idle.
    Alive,
    /// The response to `Echo`.
    Echo(Bytes),
    /// Requests the stage file from this offset.
    Fetch(u64),
    /// The stage is loaded. Helpers with equal digests produce identical results.
    Loaded(Digest),
    /// All or part of the reply to a call.
    Reply(Reply),
    /// The final frame, in response to `Ask`: the helper has this many bytes of memory but lends
    /// none.
    NotLent(u64),
}

/// An owner's request for help with a model.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ask {
    pub model: ModelId,
    /// The model's name, which the helper may use to find a local copy.
    pub name: Label<NAME_BYTES_MAX>,
    /// Its architecture, which a helper of another release may lack. Empty without a model.
    pub architecture: Label<NAME_BYTES_MAX>,
    /// The benchmark for the helper to run, or `None` if the owner already has a plan.
    pub sample: Option<Sample>,
}

impl Ask {
    /// The placeholder model id for a query about memory only.
    pub const NO_MODEL: ModelId = ModelId([0; 32]);
}

/// Synthetic layers that mimic a model's computation, for benchmarking.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sample {
    /// The ggml type id of the weights.
    pub kind: u32,
    /// The hidden size, in values per row.
    pub width: u32,
    /// The number of layers.
    pub layers: u32,
}

/// The resources that a computer offers for a stage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    /// The available memory in bytes.
    pub room: u64,
    pub is_gpu: bool,
    /// Single-token throughput in weight bytes per second, or 0 without a sample.
    pub speed: u64,
    pub holdings: Holdings,
}

/// Model data that a helper already has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holdings {
    /// Whether the helper appears to have the original model files.
    pub has_model: bool,
    /// The most recently fetched stage.
    pub fetched: Option<Span>,
}

/// A range of layers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Span {
    /// The index of the first layer.
    pub first: u32,
    /// The number of layers.
    pub layers: u32,
}

impl Span {
    /// The half-open range `first..end`.
    #[must_use]
    pub const fn between(first: u32, end: u32) -> Self {
        let layers = end.saturating_sub(first);
        Self { first, layers }
    }

    /// The exclusive end index.
    #[must_use]
    pub const fn end(self) -> u32 {
        self.first.saturating_add(self.layers)
    }

    /// Whether this range fully contains `other`.
    #[must_use]
    pub const fn contains(self, other: Self) -> bool {
        self.first <= other.first && other.end() <= self.end()
    }
}

/// Formats the range as one-based and inclusive: `1 to 12`.
impl std::fmt::Display for Span {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} to {}", self.first.saturating_add(1), self.end())
    }
}

/// A range of a model's layers and the dimensions of their cache.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stage {
    /// The layers.
    pub span: Span,
    /// The maximum tokens per sequence.
    pub context: u32,
    /// The number of sequences.
    pub slots: u32,
    /// Whether each sequence has its own KV cache cells, rather than all sharing one context's
    /// worth.
    pub exact: bool,
    /// The number of earlier states that a recurrent layer keeps for rolling back rejected draft
    /// tokens.
    pub snapshots: u32,
    /// The size of the stage file.
    pub bytes: u64,
}

/// A batch of image embedding rows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Picture {
    /// The sequence.
    pub slot: u16,
    /// The sequence length before this batch.
    pub position: u32,
    /// The sequence length afterwards. In some models, several rows share a position.
    pub end: u32,
    /// Whether attention is causal.
    pub is_causal: bool,
    /// Each row's position. M-RoPE models use all four values, and other models only the first.
    pub places: List<[u32; 4], TOKENS_MAX>,
}

/// One forward pass on a helper.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Call {
    /// Sequence changes since the last call. They are applied even if the call fails.
    pub changes: List<Change, CHANGES_MAX>,
    /// The tokens to process, each appended to its sequence.
    pub tokens: List<Token, TOKENS_MAX>,
    /// Whether the owner has already processed these tokens, and so needs no output rows.
    pub is_replay: bool,
}

/// A token in a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    /// The vocabulary id.
    pub id: u32,
    /// The token's sequence.
    pub slot: u16,
    /// The position in that sequence.
    pub position: u32,
    /// Whether the token ends a batch. Identical results require identical batch boundaries.
    pub ends_batch: bool,
}

/// A change to a sequence. A helper that lacks the data keeps a shorter prefix, never wrong tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// Truncates the sequence to a prefix.
    Keep {
        /// The sequence.
        slot: u16,
        /// The number of tokens.
        count: u32,
    },
    /// Replaces the sequence with a prefix of another sequence.
    Copy {
        /// The source sequence.
        from: u16,
        /// The destination sequence.
        slot: u16,
        /// The number of tokens.
        count: u32,
    },
    /// Saves the sequence's state, which may be evicted when memory runs short.
    Save {
        /// The sequence.
        slot: u16,
        /// The saved state's key.
        key: u64,
    },
    /// Replaces the sequence with a prefix of a saved state.
    Restore {
        /// The sequence.
        slot: u16,
        /// The saved state's key.
        key: u64,
        /// The number of tokens.
        count: u32,
    },
}

/// The reply to a call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// The next chunk of output rows, as little-endian 32-bit values. More frames follow.
    Rows(Bytes),
    /// All tokens were processed and all rows sent.
    Done,
    /// Nothing was processed, because a sequence is missing earlier tokens. Holds each sequence's
    /// length.
    Behind(List<u32, SLOTS_MAX>),
    /// The KV cache filled up before all tokens were processed.
    Full,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::files::encode;

    #[test]
    fn largest_call_and_piece_fit_in_frame() {
        let (slot, count) = (u16::MAX, u32::MAX);
        let key = u64::MAX;
        let token = Token {
            id: count,
            slot,
            position: count,
            ends_batch: true,
        };
        let call = ToHelper::Call(Call {
            changes: List::truncated([Change::Restore { slot, key, count }; CHANGES_MAX]),
            tokens: List::truncated([token; TOKENS_MAX]),
            is_replay: true,
        });
        let rows = FromHelper::Reply(Reply::Rows(vec![0; PIECE_BYTES].into()));
        assert!(encode(&call).len().max(encode(&rows).len()) <= FRAME_BYTES_MAX);
    }
}
