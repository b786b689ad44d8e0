//! The frames between the driver and its child: a length of four bytes, then postcard.
//!
//! Both ends are the same binary, so nothing is versioned. The child reads files of unknown
//! authors, and one of them may take it over: the parent decodes its frames like those of an
//! untrusted peer.
#![expect(missing_docs, reason = "the comment on a frame describes its fields")]

use crate::config::{Room, Rooms, Run};
use crate::gguf::{CacheType, Heads, Table, View};
use crate::ipc::bench;
use crate::ipc::process::Device;
use crate::kernels::{KernelSet, KernelSetup, Timing};
use crate::plan::Speculation;
use bytes::Bytes;
use messages::limits::REASON_BYTES_MAX;
use messages::ports::cache::Export;
use messages::ports::engine::{Command, Event};
use messages::splitter::Pass;
use messages::wire::stage::Reply;
use messages::{Digest, Label, List, ModelId, RequestId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::io::{ErrorKind, Read};

/// A message to the child.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ToChild {
    /// The first frame, sent once: load this model.
    Load(Box<(Setup, ModelSetup)>),
    /// A command of the worker, except Attach.
    Command(Command),
    /// The first frame, instead of Load: report the devices that can compute, and end.
    List,
    /// The first frame, instead of Load: drop all privileges, report what holds, and end.
    Confine,
    /// A pass of the owner, to a helper's process. So many bytes of its rows follow in pieces.
    Pass(Pass, usize),
    /// A part of the helper's reply, to the owner's process.
    Reply(Reply),
    /// The first frame, instead of Load: turn a file of `length` bytes into a text of at most
    /// `most`, and end.
    Document { length: usize, most: usize },
    /// The first frame, instead of Load: turn a picture of so many bytes into a JPEG, and end.
    Picture(usize),
    /// A part of the files that follow a job, or of a document.
    Piece(Bytes),
    /// Whether other models of the device have jobs. Then it computes only when it has the turn.
    Shares(bool),
    /// It may run one computation.
    Turn,
    /// The disk has this state of a conversation.
    OnDisk(Saved),
    /// A part of the state that it has asked for. An empty one ends it, even if parts are missing.
    State(Bytes),
    /// The last frame: end all jobs, and send the states of conversations.
    Export,
    /// The first frame, instead of Load: measure this model, and end.
    Bench(Box<(Setup, ModelSetup)>, bench::Task),
}

/// What decides whether a conversation is of use to a prompt.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outline {
    pub tenant: Digest,
    pub tokens: Vec<i32>,
    /// How many of them were its last prompt.
    pub prompt: usize,
    /// The fewest of them that it can be cut back to without a checkpoint.
    pub floor: usize,
    /// With exact results, the index from which its tokens were read one by one.
    pub singly: usize,
    /// The last request that has worked on it. A permit names it by this.
    pub request: Option<RequestId>,
}

/// What is known of a conversation's state without reading it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Saved {
    pub outline: Outline,
    /// The tokens and bytes of each checkpoint. They follow the state, and count in `bytes`.
    pub checkpoints: Vec<(usize, usize)>,
    pub bytes: u64,
    /// The type of its cache, and the layers that GPUs have computed. It is of use only to a
    /// process with the same.
    pub layout: (CacheType, u32),
    /// Which processes on other computers can use it; `None` if it cannot move.
    pub format: Option<Digest>,
}

impl Saved {
    /// Its name. Both sides derive it, so a child can ask for a state that is still being written.
    pub fn key(&self) -> u64 {
        let encoded = postcard::to_extend(self, Vec::new()).unwrap_or_default();
        Digest::of("mesh-node saved state", &[&encoded]).short()
    }

    /// What precedes its bytes on the way to another computer.
    pub fn head(&self) -> Bytes {
        let head = Head {
            tokens: self.outline.tokens.clone(),
            prompt: self.outline.prompt,
            floor: self.outline.floor,
            singly: self.outline.singly,
            checkpoints: self.checkpoints.clone(),
        };
        postcard::to_extend(&head, Vec::new())
            .unwrap_or_default()
            .into()
    }
}

/// The first part of a cache that moves, with the fields of [`Outline`] and [`Saved`]. Other
/// computers read it, so a change needs a new digest of the format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    pub tokens: Vec<i32>,
    pub prompt: usize,
    pub floor: usize,
    pub singly: usize,
    pub checkpoints: Vec<(usize, usize)>,
}

impl Outline {
    /// Whether a permit names this conversation, and its target would gain from a copy.
    pub fn is_asked_for(&self, export: &Export) -> bool {
        let tokens = u32::try_from(self.tokens.len()).unwrap_or(0);
        (self.tenant, self.request) == (export.tenant, Some(export.request))
            && export.need.is_met_by(tokens)
    }
}

/// The frames of a file.
pub fn pieces(file: &[u8]) -> impl Iterator<Item = ToChild> {
    let pieces = file.chunks(PIECE_BYTES);
    pieces.map(|piece| ToChild::Piece(Bytes::copy_from_slice(piece)))
}

/// The configuration of the child.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Setup {
    /// The maximum number of tokens that one computation reads.
    pub chunk: u32,
    /// The names of the GPUs that it computes on; if there are none, the processor computes.
    pub gpus: Vec<String>,
    /// The folder in which a GPU's driver keeps what it has compiled.
    pub cache: Option<String>,
    /// The bytes that the parent's disk has for conversations.
    pub disk_cache: u64,
    /// All files that it may read.
    pub files: Vec<String>,
    /// Whether the user has turned the sandbox off.
    pub is_unconfined: bool,
    pub kernels: KernelSetup,
}

/// One model, with the metadata of its file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ModelSetup {
    pub id: ModelId,
    /// All files of the model. llama.cpp is told the first.
    pub parts: Vec<String>,
    pub rooms: Rooms,
    pub template: Option<String>,
    pub run: Run,
    /// Bytes that stay free on each GPU.
    pub spare: u64,
    /// Bytes for checkpoints, and for conversations that have left the context.
    pub state_cache: u64,
    pub purpose: Purpose,
    /// Whether it turns speech into text.
    pub hears: bool,
    /// The file with which it sees.
    pub projector: Option<String>,
    /// The file with which it tells speakers apart.
    pub speakers: Option<String>,
    pub heads: Heads,
    pub speculation: Speculation,
    /// The earlier recurrent states that it keeps if it guesses.
    pub snapshots: u32,
    pub draft: Option<DraftSetup>,
    /// The layers that are computed here, if the model is split.
    pub stage: Option<StageSetup>,
}

/// What a model does with a text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Purpose {
    /// It continues the text.
    Generate,
    /// It turns the text into a vector.
    Embed,
    /// It scores how well a document matches a query.
    Rerank,
}

impl Purpose {
    /// Whether the model reads a text in one computation, and draws no tokens.
    pub fn pools(self) -> bool {
        self != Self::Generate
    }
}

impl ModelSetup {
    /// All files that its process reads.
    pub fn files(&self) -> Vec<String> {
        let draft = self.draft.iter().flat_map(|draft| &draft.path);
        let all = self.parts.iter().chain(&self.projector).chain(draft);
        all.chain(&self.speakers).cloned().collect()
    }
}

/// What guesses tokens for a model.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DraftSetup {
    /// Its file; nothing for layers of the model's own.
    pub path: Option<String>,
    pub kind: DraftKind,
    /// The memory that it takes.
    pub bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DraftKind {
    /// A whole model with the same vocabulary.
    Model,
    /// Layers that continue from the model's hidden state (MTP).
    Head,
    /// The same, but they read the model's cache and have none of their own.
    SharingHead,
}

/// A stage of a split model.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StageSetup {
    /// Its file, in ranges of the model's files.
    pub view: View,
    /// The embeddings of a helper; nothing at the owner.
    pub table: Option<Table>,
    /// The number of helpers before the owner's stage.
    pub helpers: u32,
}

/// Where a model is, and how much of it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placed {
    pub room: Room,
    /// Whether its draft model or its MTP head is loaded.
    pub drafts: bool,
    /// The number of layers that are wholly on the GPUs.
    pub layers: u32,
    /// The number of layers of the model.
    pub layers_all: u32,
    /// Bytes of the GPUs' memory that are in use, by this model and by others, and all of them.
    pub memory: Option<(u64, u64)>,
    /// Whether its projector is loaded.
    pub sees: bool,
    /// Whether its speaker model is loaded.
    pub diarizes: bool,
    /// Those of our kernels that have computed its first token. A stage has computed none.
    pub kernels: KernelSet,
    /// The result, if the process has timed the kernels.
    pub timing: Option<Timing>,
}

/// A message from the child.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum FromChild {
    /// It loads its model. So much of it is in memory.
    Loading { permille: u16 },
    /// It serves its model from this place, or cannot load it for this reason. Identical results
    /// depend on the build: versions and processor features.
    Loaded {
        placed: Result<Placed, Label<REASON_BYTES_MAX>>,
        build: Label<BUILD_BYTES_MAX>,
    },
    /// The answer to List: the devices that can compute, and whether each of them came before under
    /// another name.
    Devices(List<(Device, bool), DEVICES_MAX>),
    /// An event for the worker, except Ready and Failed.
    Event(Event),
    /// The answer to Confine: what the system enforces, and what it does not.
    Confined {
        holds: List<Label<REASON_BYTES_MAX>, RULES_MAX>,
        lacks: List<Label<REASON_BYTES_MAX>, RULES_MAX>,
    },
    /// The owner's process needs its helpers.
    Pass(Pass),
    /// The next bytes of the rows of its next pass.
    Rows(Bytes),
    /// A part of the reply of a helper's process.
    Reply(Reply),
    /// The text of a document and what it lacks, or why there is none.
    Document(Result<(String, Vec<String>), String>),
    /// A picture as a JPEG, or why there is none.
    Picture(Result<Bytes, String>),
    /// It has something to compute, and waits for its turn.
    WantsTurn,
    /// It has used its turn.
    TurnOver,
    /// It needs the state with this key from the disk.
    Fetch(u64),
    /// A state for the disk begins.
    Saved(Saved),
    /// A part of that state.
    State(Bytes),
    /// There are no more states.
    Exported,
    /// So many tokens were guessed since it started, and so many of those were right.
    Guessed { all: u64, right: u64 },
    /// A part of the answer to Bench.
    Bench(bench::Event),
}

/// A frame with its length before it.
pub fn encode<T: Serialize>(message: &T) -> Result<Vec<u8>, FrameError> {
    let mut frame =
        postcard::to_extend(message, vec![0; LENGTH_BYTES]).map_err(|_| FrameError::Malformed)?;
    let length = u32::try_from(frame.len() - LENGTH_BYTES).unwrap_or(u32::MAX);
    body_length(length, FRAME_BYTES_MAX)?;
    frame[..LENGTH_BYTES].copy_from_slice(&length.to_le_bytes());
    Ok(frame)
}

/// The length of a frame's body, from the number before it.
pub fn body_length(length: u32, max: usize) -> Result<usize, FrameError> {
    let length = usize::try_from(length).ok();
    length
        .filter(|length| *length <= max)
        .ok_or(FrameError::TooLong)
}

/// The body of the next frame; nothing if the other end is closed.
pub fn receive(mut socket: impl Read, max: usize) -> Result<Option<Vec<u8>>, FrameError> {
    let mut length = [0; LENGTH_BYTES];
    match socket.read_exact(&mut length) {
        Ok(()) => {}
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(None),
        Err(error) => return Err(FrameError::Pipe(error.to_string())),
    }
    let mut body = vec![0; body_length(u32::from_le_bytes(length), max)?];
    let read = socket.read_exact(&mut body);
    read.map(|()| Some(body))
        .map_err(|error| FrameError::Pipe(error.to_string()))
}

/// Decodes a frame's body, which must be one whole message.
pub fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T, FrameError> {
    match postcard::take_from_bytes(body) {
        Ok((message, [])) => Ok(message),
        Ok(_) | Err(_) => Err(FrameError::Malformed),
    }
}

/// Why a frame cannot be written or read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "each variant's message describes it")]
pub enum FrameError {
    #[error("a frame of the engine's process is too long")]
    TooLong,
    #[error("a frame of the engine's process is malformed")]
    Malformed,
    #[error("{0}")]
    Pipe(String),
}

/// A process reports its failure to the node as text.
impl From<FrameError> for String {
    fn from(error: FrameError) -> Self {
        error.to_string()
    }
}

/// The number of bytes of the length before each frame.
const LENGTH_BYTES: usize = 4;
/// A job with the longest prompt (960 KiB) and the longest resume log (131,072 ids of up to five
/// bytes), or a model's template, with room for the rest.
pub const FRAME_BYTES_MAX: usize = 4 * 1024 * 1024;
/// A part of a file: small beside the limit of a frame, and large beside its cost.
pub const PIECE_BYTES: usize = 256 * 1024;
/// Each state keeps a file open.
pub const STATES_MAX: usize = 64;
/// llama.cpp takes 16 GPUs.
pub(crate) const DEVICES_MAX: usize = 32;
/// One each for files, system calls and limits, and room for as many again.
pub(crate) const RULES_MAX: usize = 6;
/// llama.cpp's line about the processor's features takes some hundred bytes.
pub(crate) const BUILD_BYTES_MAX: usize = 1_024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_no_frame_is_refused() {
        assert_eq!(
            body_length(u32::MAX, FRAME_BYTES_MAX),
            Err(FrameError::TooLong)
        );
        assert_eq!(decode::<FromChild>(&[9, 9, 9]), Err(FrameError::Malformed));
        let too_many = decode::<FromChild>(&[0, 7, 7, 7]);
        assert_eq!(too_many, Err(FrameError::Malformed));
        assert_eq!(decode::<FromChild>(&[]), Err(FrameError::Malformed));
        let long = vec![0_u8; FRAME_BYTES_MAX + 1];
        assert_eq!(encode(&long), Err(FrameError::TooLong));
    }
}
