//! Frames of a session's actor stream, which carries messages between application actors.

use super::frame::{Frame, FrameError, HEADER_BYTES, Header, frames};
use crate::{ActorName, List, TooLong};
use bytes::Bytes;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use std::fmt;

/// The maximum application actors per node. Each is notified of every peer, so the costs multiply.
pub const ACTORS_MAX: usize = 64;
/// The maximum encoded message size, enough for a long document. A message this large blocks later
/// ones for four round trips.
pub const PAYLOAD_BYTES_MAX: usize = 256 * 1024;
/// The size of the type fingerprint that precedes a message.
pub const FINGERPRINT_BYTES: usize = 8;
/// The envelope overhead (two names, an id and lengths), rounded up. Also the per-message queue
/// cost.
const ENVELOPE_BYTES: usize = 128;

/// A type fingerprint followed by a postcard value. Logs show only the length.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Payload(#[serde(deserialize_with = "bounded")] pub Bytes);

fn bounded<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Bytes, D::Error> {
    let bytes = Bytes::deserialize(deserializer)?;
    TooLong::check(bytes.len(), FINGERPRINT_BYTES + PAYLOAD_BYTES_MAX).map_err(D::Error::custom)?;
    Ok(bytes)
}

impl fmt::Debug for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Payload({} bytes)", self.0.len())
    }
}

/// A message between two actors. Their nodes are implied by the stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Envelope {
    pub from: ActorName,
    pub to: ActorName,
    pub body: Body,
}

/// The contents of an envelope.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Body {
    /// A message that expects no reply.
    Tell(Payload),
    /// A message that expects a reply with this id.
    Ask(u64, Payload),
    /// The reply to the ask with this id.
    Reply(u64, Payload),
    /// A delivery failure, with the id of the ask or `None` for a tell.
    Rejected(Option<u64>, Rejection),
}

/// Why a message was not handled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Rejection {
    /// The actor is not running, or is not shared with this network.
    NoActor,
    MailboxFull,
    /// The actor expects a different version of the message type.
    Incompatible,
    /// There is no stream to the node.
    Unreachable,
    /// The send queue is full.
    Busy,
}

impl Envelope {
    /// The approximate size in bytes, for queue accounting.
    #[must_use]
    pub const fn weight(&self) -> usize {
        match &self.body {
            Body::Tell(it) | Body::Ask(_, it) | Body::Reply(_, it) => ENVELOPE_BYTES + it.0.len(),
            Body::Rejected(..) => ENVELOPE_BYTES,
        }
    }

    /// The rejection to send back, if any. The asker detects a lost reply itself, and rejections
    /// are never rejected.
    #[must_use]
    pub const fn rejected(&self, why: Rejection) -> Option<Self> {
        let id = match self.body {
            Body::Ask(id, _) => Some(id),
            Body::Tell(_) => None,
            Body::Reply(..) | Body::Rejected(..) => return None,
        };
        Some(Self {
            from: self.to,
            to: self.from,
            body: Body::Rejected(id, why),
        })
    }
}

/// A node's running actors, each with a number that changes on restart.
pub type Directory = List<(ActorName, u64), ACTORS_MAX>;

/// A frame of an actor stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ActorFrame {
    /// The actors that the sender shares with this network. Sent first and after every change.
    Directory(Directory),
    Envelope(Envelope),
    /// Requests a single `Down` for this child. Directories do not list children.
    Watch(ActorName),
    /// A watched child has exited, or was not running when the watch arrived.
    Down((ActorName, bool)),
}

// Child names are twice as long.
frames!(ActorFrame, PAYLOAD_BYTES_MAX + 2 * ENVELOPE_BYTES, {
    1 => Directory(Directory),
    2 => Envelope(Envelope),
    3 => Watch(ActorName),
    4 => Down((ActorName, bool)),
});

/// Decodes the complete frames at the start of `bytes`. Returns them and the number of bytes
/// consumed.
///
/// # Errors
/// Fails on a malformed frame, in which case the stream must be reset.
pub fn decode_frames(bytes: &[u8]) -> Result<(Vec<ActorFrame>, usize), FrameError> {
    let (mut frames, mut rest) = (Vec::new(), bytes);
    while let Some((head, after)) = rest.split_first_chunk::<HEADER_BYTES>() {
        let header = Header::parse(*head, ActorFrame::BYTES_MAX)?;
        let Some((body, next)) = after.split_at_checked(header.body) else {
            break;
        };
        frames.extend(ActorFrame::decode_body(header.kind, body)?);
        rest = next;
    }
    Ok((frames, bytes.len() - rest.len()))
}

/// Encodes frames into one contiguous buffer.
///
/// # Errors
/// Fails if a frame is too large, in which case nothing may be sent.
pub fn encode_frames(frames: &[ActorFrame]) -> Result<Vec<u8>, FrameError> {
    let mut bytes = Vec::with_capacity(frames.iter().map(Frame::encoded_len).sum());
    for frame in frames {
        frame.encode_into(&mut bytes)?;
    }
    Ok(bytes)
}
