//! The frames between the driver and its child: a four-byte length, then a postcard body.
//!
//! Both ends are the same binary, so the protocol is unversioned. The child parses untrusted files
//! and could be compromised, so the parent treats its frames as untrusted.
#![expect(missing_docs, reason = "the comment on a frame describes its fields")]

use crate::config::{Allocation, Rooms, Run};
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
    /// Loads this model. Sent once, as the first frame.
    Load(Box<(Setup, ModelSetup)>),
    /// Any worker command except Attach.
    Command(Command),
    /// Lists the compute devices and exits. Sent instead of Load.
    List,
    /// Drops all privileges, reports the restrictions and exits. Sent instead of Load.
    Confine,
    /// A pass from the owner to a helper, with the byte length of the rows that follow in pieces.
    Pass(Pass, usize),
    /// A chunk of a helper's reply, forwarded to the owner's process.
    Reply(Reply),
    /// Extracts up to `most` bytes of text from a file of `length` bytes and exits. Sent instead of
    /// Load.
    Document { length: usize, most: usize },
    /// Converts an image of this many bytes to JPEG and exits. Sent instead of Load.
    Picture(usize),
    /// A chunk of a job's attachments or of a document.
    Piece(Bytes),
    /// Whether other models on the device have jobs. If so, the child must wait for its turn.
    Shares(bool),
    /// Grants a turn to run one batch.
    Turn,
    /// Announces a conversation state that is saved on disk.
    OnDisk(Saved),
    /// A chunk of a requested state. An empty chunk ends the transfer, even if it is incomplete.
    State(Bytes),
    /// Ends all jobs and exports the conversation states. This is the last frame.
    Export,
    /// Benchmarks this model and exits. Sent instead of Load.
    Bench(Box<(Setup, ModelSetup)>, bench::Task),
    /// Compares the setup's GPU with the processor and exits. Sent instead of Load.
    Check(Box<Setup>),
}

/// The metadata for matching a cached conversation against a prompt.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outline {
    pub tenant: Digest,
    pub tokens: Vec<i32>,
    /// The length of the last prompt, in tokens.
    pub prompt: usize,
    /// The shortest length to which the cache can be truncated without a checkpoint.
    pub floor: usize,
    /// In exact mode, the index from which tokens were decoded one at a time.
    pub singly: usize,
    /// The last request that used the conversation. Permits refer to it by this id.
    pub request: Option<RequestId>,
}

/// The metadata of a saved conversation state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Saved {
    pub outline: Outline,
    /// Each checkpoint's token count and size. Checkpoints follow the state and count in `bytes`.
    pub checkpoints: Vec<(usize, usize)>,
    pub bytes: u64,
    /// The KV cache type and GPU layer count. Only a process that matches both can use the state.
    pub layout: (CacheType, u32),
    /// Identifies compatible processes on other computers. `None` if the state is not portable.
    pub format: Option<Digest>,
}

impl Saved {
    /// The state's key. Both sides derive it, so a child can request a state that is still being
    /// written.
    pub fn key(&self) -> u64 {
        let encoded = postcard::to_extend(self, Vec::new()).unwrap_or_default();
        Digest::of("mesh-node saved state", &[&encoded]).short()
    }

    /// The header that precedes the state when it is sent to another computer.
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

/// The header of a transferred cache, with fields from [`Outline`] and [`Saved`]. Other computers
/// parse it, so any change requires a new format digest.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    pub tokens: Vec<i32>,
    pub prompt: usize,
    pub floor: usize,
    pub singly: usize,
    pub checkpoints: Vec<(usize, usize)>,
}

impl Outline {
    /// Whether the permit refers to this conversation and its target would benefit from a copy.
    pub fn is_asked_for(&self, export: &Export) -> bool {
        let tokens = u32::try_from(self.tokens.len()).unwrap_or(0);
        (self.tenant, self.request) == (export.tenant, Some(export.request))
            && export.need.is_met_by(tokens)
    }
}

/// Splits a file into frames.
pub fn pieces(file: &[u8]) -> impl Iterator<Item = ToChild> {
    let pieces = file.chunks(PIECE_BYTES);
    pieces.map(|piece| ToChild::Piece(Bytes::copy_from_slice(piece)))
}

/// The child's configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Setup {
    /// The maximum batch size in tokens.
    pub chunk: u32,
    /// The names of the GPUs to use. If empty, the child runs on the CPU.
    pub gpus: Vec<String>,
    /// The directory where the GPU driver caches compiled kernels.
    pub cache: Option<String>,
    /// The parent's disk budget for saved conversations, in bytes.
    pub disk_cache: u64,
    /// The files that the child may read.
    pub files: Vec<String>,
    /// Whether the user has disabled the sandbox.
    pub is_unconfined: bool,
    pub kernels: KernelSetup,
}

/// A model to load, with its metadata.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ModelSetup {
    pub id: ModelId,
    /// The model's files. Only the first is passed to llama.cpp.
    pub parts: Vec<String>,
    pub rooms: Rooms,
    pub template: Option<String>,
    pub run: Run,
    /// Bytes to leave free on each GPU.
    pub spare: u64,
    /// Bytes for checkpoints and for conversations evicted from the context.
    pub state_cache: u64,
    pub purpose: Purpose,
    /// Whether this is a speech-to-text model.
    pub hears: bool,
    /// The vision projector's path.
    pub projector: Option<String>,
    /// The diarisation model's path.
    pub speakers: Option<String>,
    pub heads: Heads,
    pub speculation: Speculation,
    /// The number of recurrent state snapshots to keep when speculating.
    pub snapshots: u32,
    pub draft: Option<DraftSetup>,
    /// The local stage, if the model is split.
    pub stage: Option<StageSetup>,
}

/// The task that a model performs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Purpose {
    /// Text generation.
    Generate,
    /// Text embedding.
    Embed,
    /// Scoring documents against a query.
    Rerank,
}

impl Purpose {
    /// Whether the model processes its input in one batch and samples no tokens.
    pub fn pools(self) -> bool {
        self != Self::Generate
    }
}

impl ModelSetup {
    /// All files that the model's process reads.
    pub fn files(&self) -> Vec<String> {
        let draft = self.draft.iter().flat_map(|draft| &draft.path);
        let all = self.parts.iter().chain(&self.projector).chain(draft);
        all.chain(&self.speakers).cloned().collect()
    }
}

/// The drafter for speculative decoding.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DraftSetup {
    /// The drafter's path, or `None` for the model's built-in MTP layers.
    pub path: Option<String>,
    pub kind: DraftKind,
    /// The memory required, in bytes.
    pub bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DraftKind {
    /// A standalone model with the same vocabulary.
    Model,
    /// MTP layers that take the main model's hidden state as input.
    Head,
    /// MTP layers that also read the main model's KV cache instead of keeping their own.
    SharingHead,
}

/// A stage of a split model.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StageSetup {
    /// The stage's virtual file, backed by ranges of the model's files.
    pub view: View,
    /// A helper's embedding table, or `None` on the owner.
    pub table: Option<Table>,
    /// The number of helpers before the owner's stage.
    pub helpers: u32,
}

/// The placement and memory allocation of a loaded model.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placed {
    pub room: Allocation,
    /// Whether the draft model or MTP head is loaded.
    pub drafts: bool,
    /// The number of layers fully offloaded to GPUs.
    pub layers: u32,
    /// The total number of layers.
    pub layers_all: u32,
    /// Used and total GPU memory in bytes, including other models' usage.
    pub memory: Option<(u64, u64)>,
    /// Whether the vision projector is loaded.
    pub sees: bool,
    /// Whether the diarisation model is loaded.
    pub diarizes: bool,
    /// The custom kernels that ran for the first token. Empty for a stage.
    pub kernels: KernelSet,
    /// The kernel timings, if this process measured them.
    pub timing: Option<Timing>,
}

/// A message from the child.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum FromChild {
    /// The progress of loading the model into memory.
    Loading { permille: u16 },
    /// The model's placement, or the reason that loading failed. `build` lists the versions and CPU
    /// features that identical results depend on.
    Loaded {
        placed: Result<Placed, NotLoaded>,
        build: Label<BUILD_BYTES_MAX>,
    },
    /// The reply to List: the compute devices, each flagged if it duplicates an earlier one.
    Devices(List<(Device, bool), DEVICES_MAX>),
    /// Any event for the worker except Ready and Failed.
    Event(Event),
    /// The reply to Confine: the enforced and unenforced restrictions.
    Confined {
        holds: List<Label<REASON_BYTES_MAX>, RULES_MAX>,
        lacks: List<Label<REASON_BYTES_MAX>, RULES_MAX>,
    },
    /// A pass that the owner's process needs its helpers to run.
    Pass(Pass),
    /// A chunk of the rows for the next pass.
    Rows(Bytes),
    /// A chunk of a helper process's reply.
    Reply(Reply),
    /// A document's text and its omissions.
    Document(String, Vec<String>),
    /// The converted JPEG.
    Picture(Bytes),
    /// The file cannot be decoded, for this reason.
    Undecodable(String),
    /// The child has work and is waiting for its turn.
    WantsTurn,
    /// The child has finished its turn.
    TurnOver,
    /// Requests the state with this key from disk.
    Fetch(u64),
    /// Starts a state to be saved to disk.
    Saved(Saved),
    /// A chunk of the state being saved.
    State(Bytes),
    /// All states have been exported.
    Exported,
    /// The number of tokens drafted since startup, and the number accepted.
    Guessed { all: u64, right: u64 },
    /// Part of the reply to Bench.
    Bench(bench::Event),
    /// The reply to Check: an operation that the GPU computes wrongly, if there is one.
    Checked(Option<Label<REASON_BYTES_MAX>>),
    /// The owner's process has processed an End, so no later pass contains that job.
    Ended,
}

/// Why a model has not loaded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NotLoaded {
    pub why: Label<REASON_BYTES_MAX>,
    /// Whether a GPU that was listed is missing in this process: its driver has not started.
    pub lacks_gpu: bool,
}

/// Encodes a length-prefixed frame.
pub fn encode<T: Serialize>(message: &T) -> Result<Vec<u8>, FrameError> {
    let mut frame =
        postcard::to_extend(message, vec![0; LENGTH_BYTES]).map_err(|_| FrameError::Malformed)?;
    let length = u32::try_from(frame.len() - LENGTH_BYTES).unwrap_or(u32::MAX);
    body_length(length, FRAME_BYTES_MAX)?;
    frame[..LENGTH_BYTES].copy_from_slice(&length.to_le_bytes());
    Ok(frame)
}

/// Validates a frame's length prefix against `max`.
pub fn body_length(length: u32, max: usize) -> Result<usize, FrameError> {
    let length = usize::try_from(length).ok();
    length
        .filter(|length| *length <= max)
        .ok_or(FrameError::TooLong)
}

/// Reads the next frame's body, or returns `None` at EOF.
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

/// Decodes a frame's body, which must contain exactly one message.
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

/// The size of a frame's length prefix.
const LENGTH_BYTES: usize = 4;
/// Fits a job with the longest prompt (960 KiB) and resume log (131,072 ids of up to five bytes),
/// or a chat template, with headroom.
pub const FRAME_BYTES_MAX: usize = 4 * 1024 * 1024;
/// The file chunk size: well below the frame limit, but enough to amortise frame overhead.
pub const PIECE_BYTES: usize = 256 * 1024;
/// Each saved state holds a file open.
pub const STATES_MAX: usize = 64;
/// llama.cpp supports up to 16 GPUs.
pub(crate) const DEVICES_MAX: usize = 32;
/// One rule each for files, system calls and limits, doubled for headroom.
pub(crate) const RULES_MAX: usize = 6;
/// llama.cpp's CPU feature string is a few hundred bytes long.
pub(crate) const BUILD_BYTES_MAX: usize = 1_024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_malformed_and_oversized_frames() {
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
