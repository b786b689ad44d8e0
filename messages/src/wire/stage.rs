//! What the owner of a split model and a helper tell each other, on a connection of their own. It
//! has one stream, and each frame is a length of four bytes and a postcard value.
//!
//! A helper computes a range of the model's layers, its stage. It returns one row of numbers for
//! each token, the hidden state. The first stage gets token ids; later ones also get the rows of
//! the stage before them.
//!
//! Version 1 has only first stages and no pictures. Later versions add variants, and change none.

use crate::limits::{NAME_BYTES_MAX, REASON_BYTES_MAX};
use crate::{Digest, Label, List, ModelId};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The ALPN of version 1.
pub const STAGE_ALPN_V1: &[u8] = b"mesh-node/stage/1";
/// The ALPN of version 2.
pub const STAGE_ALPN_V2: &[u8] = b"mesh-node/stage/2";
/// The ALPN of version 3. An owner offers all, and a helper takes the newest one that it knows.
pub const STAGE_ALPN: &[u8] = b"mesh-node/stage/3";
/// The architectures that this release computes and a helper of version 2 does not.
pub const ANNOUNCED_ARCHITECTURES: [&str; 1] = ["granitemoe"];
/// Architectures in one announcement: more than llama.cpp has.
pub const ARCHITECTURES_MAX: usize = 256;
/// Bytes of rows or of a file in one frame. Each frame is a sign of life, and a path of 200 kbit/s
/// carries one before the other end is given up.
pub const PIECE_BYTES: usize = 64 << 10;
/// Bytes of a frame: a piece, or the largest call.
pub const FRAME_BYTES_MAX: usize = PIECE_BYTES + 64;
/// Tokens of one call: llama.cpp's largest usual batch.
pub const TOKENS_MAX: usize = 512;
/// Sequences of a model: llama.cpp's own limit.
pub const SLOTS_MAX: usize = 256;
/// Tokens of one sequence: the limit of a request.
pub const CONTEXT_MAX: u32 = 131_072;
/// Snapshots of a recurrent layer. Each is a copy of its states, and more guesses are rarely right.
pub const SNAPSHOTS_MAX: u32 = 8;
/// Changes before one call: each sequence may end, be saved, and begin again.
pub const CHANGES_MAX: usize = 8 * SLOTS_MAX;

/// The bytes of these frames on the stream.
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
    /// The first frame: what the helper can offer for this model.
    Ask(Ask),
    /// The owner is still there.
    Alive,
    /// Asks for so many bytes, to measure the path.
    Echo(u32),
    /// Has a helper of version 1 load its stage.
    LoadV1(StageV1),
    /// The next bytes of the stage's file.
    Piece(Bytes),
    /// Has the helper compute. The next call follows the whole reply.
    Call(Call),
    /// Version 2: has the helper load its stage.
    Load(Stage),
    /// Version 2: the next bytes of the rows that go into the next call.
    Rows(Bytes),
    /// Version 2: the next call has no tokens, and reads its rows as this part of a picture.
    Picture(Box<Picture>),
}

/// A frame from the helper.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FromHelper {
    /// The last frame: why it does not help, as a clause that follows its name.
    Refused(Label<REASON_BYTES_MAX>),
    /// The answer to Ask.
    Offer(Offer),
    /// It makes progress, or has nothing to do.
    Alive,
    /// The answer to Echo.
    Echo(Bytes),
    /// It lacks the stage's file from this byte on.
    Fetch(u64),
    /// The stage is in memory. Identical results depend on the digest.
    Loaded(Digest),
    /// The reply to a call, or a part of it.
    Reply(Reply),
    /// The last frame, in answer to Ask: it has so many bytes of memory, and its user lends none.
    NotLent(u64),
    /// Version 2: it comes before Offer, and tells the owner that the helper has that version.
    Holds(Holdings),
    /// Version 3: it comes before Holds, and names the architectures that the helper computes
    /// beyond those of version 2.
    Architectures(List<Label<NAME_BYTES_MAX>, ARCHITECTURES_MAX>),
}

/// The model for which an owner looks for a helper.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ask {
    /// Its id.
    pub model: ModelId,
    /// Its name, under which the helper may have its file.
    pub name: Label<NAME_BYTES_MAX>,
    /// What the helper measures its speed with; nothing if the owner has its plan already.
    pub sample: Option<Sample>,
}

impl Ask {
    /// The model of a question that is only about the memory.
    pub const NO_MODEL: ModelId = ModelId([0; 32]);
}

/// Made-up layers that are computed like those of a model.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sample {
    /// ggml's number for the type of the weights.
    pub kind: u32,
    /// Numbers of a row.
    pub width: u32,
    /// The number of layers.
    pub layers: u32,
}

/// What a computer has for a stage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    /// Bytes of memory.
    pub room: u64,
    /// Whether that is the memory of GPUs.
    pub is_gpu: bool,
    /// Bytes of weights that it computes in a second, for one token; 0 without a sample.
    pub speed: u64,
    /// The number of layers of a first stage whose file it has fetched before.
    pub fetched: Option<u32>,
}

/// What a helper need not fetch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holdings {
    /// Whether it seems to have the model's own files.
    pub has_model: bool,
    /// The stage whose file it has fetched last.
    pub fetched: Option<Span>,
}

/// A range of layers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Span {
    /// The index of the first one.
    pub first: u32,
    /// Their number.
    pub layers: u32,
}

impl Span {
    /// The layers from one index up to another, which is not among them.
    #[must_use]
    pub const fn between(first: u32, end: u32) -> Self {
        let layers = end.saturating_sub(first);
        Self { first, layers }
    }

    /// The index behind its last layer.
    #[must_use]
    pub const fn end(self) -> u32 {
        self.first.saturating_add(self.layers)
    }

    /// Whether it has all layers of another one.
    #[must_use]
    pub const fn contains(self, other: Self) -> bool {
        self.first <= other.first && other.end() <= self.end()
    }
}

/// As users count: `1 to 12`.
impl std::fmt::Display for Span {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} to {}", self.first.saturating_add(1), self.end())
    }
}

/// Some layers of a model, and the room for their caches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stage {
    /// The layers.
    pub span: Span,
    /// Tokens of one sequence.
    pub context: u32,
    /// The number of sequences.
    pub slots: u32,
    /// Whether each sequence has cells of its own. Otherwise all share those of one.
    pub exact: bool,
    /// Earlier states that a recurrent layer keeps, so that wrong guesses can be taken back.
    pub snapshots: u32,
    /// Bytes of its file.
    pub bytes: u64,
}

/// A [`Stage`] that begins with the first layer, and has no snapshots.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StageV1 {
    layers: u32,
    context: u32,
    slots: u32,
    exact: bool,
    bytes: u64,
}

impl From<StageV1> for Stage {
    fn from(old: StageV1) -> Self {
        Self {
            span: Span::between(0, old.layers),
            context: old.context,
            slots: old.slots,
            exact: old.exact,
            snapshots: 0,
            bytes: old.bytes,
        }
    }
}

impl Stage {
    /// The frame that loads it: that of version 1, if that can say it.
    #[must_use]
    pub const fn frame(self) -> ToHelper {
        if self.span.first > 0 || self.snapshots > 0 {
            return ToHelper::Load(self);
        }
        ToHelper::LoadV1(StageV1 {
            layers: self.span.layers,
            context: self.context,
            slots: self.slots,
            exact: self.exact,
            bytes: self.bytes,
        })
    }
}

/// A batch of a picture's rows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Picture {
    /// Its sequence.
    pub slot: u16,
    /// The length that the sequence has before it.
    pub position: u32,
    /// The length that it has afterwards. In some models several rows share a position.
    pub end: u32,
    /// Whether a row sees only those before it.
    pub is_causal: bool,
    /// The position of each row. Models with M-RoPE use all four numbers, and others the first.
    pub places: List<[u32; 4], TOKENS_MAX>,
}

/// One computation of the helper.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Call {
    /// What has happened to the sequences since the last call. It is applied in any case.
    pub changes: List<Change, CHANGES_MAX>,
    /// The tokens to read. Each is the next one of its sequence.
    pub tokens: List<Token, TOKENS_MAX>,
    /// Whether the owner has read them before, and needs no rows.
    pub is_replay: bool,
}

/// A token of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    /// Its number in the vocabulary.
    pub id: u32,
    /// Its sequence.
    pub slot: u16,
    /// Its position there.
    pub position: u32,
    /// Whether it is the last one of a batch. Identical results need the same batches.
    pub ends_batch: bool,
}

/// A change of a sequence. A helper that lacks what it needs keeps less, never anything else.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// It keeps its first tokens.
    Keep {
        /// The sequence.
        slot: u16,
        /// The number of tokens.
        count: u32,
    },
    /// It becomes the first tokens of another one.
    Copy {
        /// The other sequence.
        from: u16,
        /// The sequence.
        slot: u16,
        /// The number of tokens.
        count: u32,
    },
    /// Its state is kept for as long as there is room.
    Save {
        /// The sequence.
        slot: u16,
        /// The number of the state.
        key: u64,
    },
    /// It becomes the first tokens of a saved state.
    Restore {
        /// The sequence.
        slot: u16,
        /// The number of the state.
        key: u64,
        /// The number of tokens.
        count: u32,
    },
}

/// The reply to a call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// The next bytes of the rows: numbers of 32 bits, the lowest byte first. More follows.
    Rows(Bytes),
    /// All tokens are read, and all rows are sent.
    Done,
    /// Nothing is read, because a sequence lacks earlier tokens. These are the lengths of all.
    Behind(List<u32, SLOTS_MAX>),
    /// The cells are full, and not all tokens are read.
    Full,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::files::encode;

    #[test]
    fn the_largest_call_and_a_piece_fit_a_frame() {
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

    #[test]
    fn a_first_stage_is_loaded_with_the_bytes_of_version_1() {
        let stage = Stage {
            span: Span::between(0, 7),
            context: 99,
            slots: 4,
            exact: true,
            snapshots: 0,
            bytes: 100,
        };
        assert_eq!(encode(&stage.frame()), [3, 7, 99, 4, 1, 100]);
        assert!(matches!(stage.frame(), ToHelper::LoadV1(old) if Stage::from(old) == stage));
        assert_eq!(encode(&FromHelper::NotLent(5)), [7, 5]);
    }
}
