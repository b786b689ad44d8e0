//! The frames between the driver and its child: a length of four bytes, then postcard.
//!
//! Both ends are the same binary, so nothing is versioned. The child reads files of unknown
//! authors, and one of them may take it over: the parent decodes its frames like those of an
//! untrusted peer.

use crate::config::{Room, Run};
use crate::gguf::{Table, View};
use crate::process::Device;
use bytes::Bytes;
use messages::limits::REASON_BYTES_MAX;
use messages::ports::engine::{Command, Event};
use messages::wire::stage::{Call, Reply};
use messages::{Label, List, ModelId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::io::{ErrorKind, Read};
use tokio::io::{AsyncRead, AsyncReadExt};

/// A message to the child.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum ToChild {
    /// The first frame, sent once: load these models.
    Load(Box<Setup>),
    /// A command of the worker, except Attach.
    Command(Command),
    /// The first frame, instead of Load: report the devices that can compute, and end.
    List,
    /// The first frame, instead of Load: drop all privileges, report what holds, and end.
    Confine,
    /// A call of the owner, to a helper's process.
    Call(Call),
    /// A part of the helper's reply, to the owner's process.
    Reply(Reply),
    /// The first frame, instead of Load: turn a file of `length` bytes into a text of at most
    /// `most`, and end.
    Document { length: usize, most: usize },
    /// A part of the files that follow a job, or of a document.
    Piece(Bytes),
}

/// The frames of a file.
pub(crate) fn pieces(file: &[u8]) -> impl Iterator<Item = ToChild> {
    let pieces = file.chunks(PIECE_BYTES);
    pieces.map(|piece| ToChild::Piece(Bytes::copy_from_slice(piece)))
}

/// The configuration of the child.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Setup {
    /// The maximum number of tokens that one computation reads.
    pub(crate) chunk: u32,
    /// The names of the GPUs that it computes on; if there are none, the processor computes.
    pub(crate) gpus: Vec<String>,
    /// The folder in which a GPU's driver keeps what it has compiled.
    pub(crate) cache: Option<String>,
    pub(crate) models: Vec<ModelSetup>,
    /// Whether the user has turned the sandbox off.
    pub(crate) is_unconfined: bool,
}

/// One model, with the metadata of its file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ModelSetup {
    pub(crate) id: ModelId,
    /// All files of the model. llama.cpp is told the first.
    pub(crate) parts: Vec<String>,
    pub(crate) room: Room,
    pub(crate) template: Option<String>,
    pub(crate) run: Run,
    /// Bytes that stay free on each GPU.
    pub(crate) spare: u64,
    /// Bytes for the states of ended jobs.
    pub(crate) state_cache: u64,
    pub(crate) purpose: Purpose,
    /// Whether it turns speech into text.
    pub(crate) hears: bool,
    /// The file with which it sees.
    pub(crate) projector: Option<String>,
    /// Whether its first request loads it, and not the start of the process.
    pub(crate) waits: bool,
    /// The layers that are computed here, if the model is split.
    pub(crate) stage: Option<StageSetup>,
}

/// What a model does with a text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Purpose {
    /// It continues the text.
    Generate,
    /// It turns the text into a vector.
    Embed,
    /// It scores how well a document matches a query.
    Rerank,
}

impl Purpose {
    /// Whether the model reads a text in one computation, and draws no tokens.
    #[cfg(feature = "llama")]
    pub(crate) fn pools(self) -> bool {
        self != Self::Generate
    }
}

impl Setup {
    /// All files that the child reads.
    #[cfg(feature = "llama")]
    pub(crate) fn files(&self) -> impl Iterator<Item = &String> {
        let models = self.models.iter();
        models.flat_map(|model| model.parts.iter().chain(&model.projector))
    }
}

/// A stage of a split model.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StageSetup {
    /// Its file, in ranges of the model's files.
    pub(crate) view: View,
    /// The embeddings of a helper; nothing at the owner.
    pub(crate) table: Option<Table>,
}

/// Where a model is, and how much of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Placed {
    /// The maximum number of tokens of a request with its answer.
    pub(crate) context: u32,
    /// The number of layers that are wholly on the GPUs.
    pub(crate) layers: u32,
    /// The number of layers of the model.
    pub(crate) layers_all: u32,
    /// Bytes of the GPUs' memory that are in use, by this model and by others, and all of them.
    pub(crate) memory: Option<(u64, u64)>,
    /// Whether its projector is loaded.
    pub(crate) sees: bool,
}

/// A message from the child. `model` is the index of a model in its [`Setup`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum FromChild {
    /// It loads a model. So much of it is in memory.
    Loading { model: u16, permille: u16 },
    /// It serves a model from this place, or cannot load it for this reason. Identical results
    /// depend on the build: versions and processor features.
    Loaded {
        model: u16,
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
    /// The owner's process needs its helper.
    Call(Call),
    /// A part of the reply of a helper's process.
    Reply(Reply),
    /// The text of a document and what it lacks, or why there is none.
    Document(Result<(String, Vec<String>), String>),
}

/// A frame with its length before it.
pub(crate) fn encode<T: Serialize>(message: &T) -> Result<Vec<u8>, &'static str> {
    let mut frame = postcard::to_extend(message, vec![0; LENGTH_BYTES]).map_err(|_| MALFORMED)?;
    let length = u32::try_from(frame.len() - LENGTH_BYTES).unwrap_or(u32::MAX);
    body_length(length, FRAME_BYTES_MAX)?;
    frame[..LENGTH_BYTES].copy_from_slice(&length.to_le_bytes());
    Ok(frame)
}

/// The length of a frame's body, from the number before it.
pub(crate) fn body_length(length: u32, max: usize) -> Result<usize, &'static str> {
    let length = usize::try_from(length).ok();
    length.filter(|length| *length <= max).ok_or(TOO_LONG)
}

/// The body of the next frame; nothing if the other end is closed.
pub(crate) fn receive(mut socket: impl Read, max: usize) -> Result<Option<Vec<u8>>, String> {
    let mut length = [0; LENGTH_BYTES];
    match socket.read_exact(&mut length) {
        Ok(()) => {}
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(None),
        Err(error) => return Err(error.to_string()),
    }
    let mut body = vec![0; body_length(u32::from_le_bytes(length), max)?];
    let read = socket.read_exact(&mut body);
    read.map(|()| Some(body)).map_err(|error| error.to_string())
}

/// The next frame of a child; nothing if it has ended.
pub(crate) async fn read_frame(
    pipe: &mut (impl AsyncRead + Unpin),
) -> Result<Option<FromChild>, &'static str> {
    let Ok(length) = pipe.read_u32_le().await else {
        return Ok(None);
    };
    let mut body = vec![0; body_length(length, FRAME_BYTES_MAX)?];
    let read = pipe.read_exact(&mut body).await.ok();
    read.map(|_| decode(&body)).transpose()
}

/// Decodes a frame's body, which must be one whole message.
pub(crate) fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T, &'static str> {
    match postcard::take_from_bytes(body) {
        Ok((message, [])) => Ok(message),
        Ok(_) | Err(_) => Err(MALFORMED),
    }
}

const TOO_LONG: &str = "a frame of the engine's process is too long";
const MALFORMED: &str = "a frame of the engine's process is malformed";
/// The number of bytes of the length before each frame.
const LENGTH_BYTES: usize = 4;
/// A job with the longest prompt (960 KiB) and the longest resume log (131,072 ids of up to five
/// bytes), or the templates of many models, with room for the rest.
pub(crate) const FRAME_BYTES_MAX: usize = 4 * 1024 * 1024;
/// A part of a file: small beside the limit of a frame, and large beside its cost.
const PIECE_BYTES: usize = 256 * 1024;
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
        assert_eq!(body_length(u32::MAX, FRAME_BYTES_MAX), Err(TOO_LONG));
        assert_eq!(decode::<FromChild>(&[9, 9, 9]), Err(MALFORMED));
        let too_many = decode::<FromChild>(&[0, 7, 7, 7]);
        assert_eq!(too_many, Err(MALFORMED));
        assert_eq!(decode::<FromChild>(&[]), Err(MALFORMED));
        let long = vec![0_u8; FRAME_BYTES_MAX + 1];
        assert_eq!(encode(&long), Err(TOO_LONG));
    }
}
