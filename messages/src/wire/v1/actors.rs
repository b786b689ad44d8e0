//! Frames of a session's actor stream: the messages between application actors.

use super::frame::{Frame, FrameError, HEADER_BYTES, Header, frames};
use crate::{ActorName, List, TooLong};
use bytes::Bytes;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use std::fmt;

/// Application actors of one node. Each is told of every peer, so the cost is their product.
pub const ACTORS_MAX: usize = 64;
/// One encoded message: a long document. It holds up the messages behind it for four round trips.
pub const PAYLOAD_BYTES_MAX: usize = 256 * 1024;
/// The fingerprint before it.
pub const FINGERPRINT_BYTES: usize = 8;
/// Two names, an id and the lengths, rounded up. It also stands for a message's place in a queue.
const ENVELOPE_BYTES: usize = 128;

/// A fingerprint of a value's type, and the value in postcard. Logs show only its length.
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

/// One message between two actors. The stream says which nodes they are on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Envelope {
    /// The sender.
    pub from: ActorName,
    /// The receiver.
    pub to: ActorName,
    /// What it carries.
    pub body: Body,
}

/// What an envelope carries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Body {
    /// A message that expects no reply.
    Tell(Payload),
    /// A message that expects a reply with this id.
    Ask(u64, Payload),
    /// That reply.
    Reply(u64, Payload),
    /// A message was not handled: the ask with this id, or else a tell.
    Rejected(Option<u64>, Rejection),
}

/// Why a message was not handled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Rejection {
    /// No such actor runs there, or it is not shared with this network.
    NoActor,
    /// The actor's mailbox is full.
    MailboxFull,
    /// The actor has another version of the message's type.
    Incompatible,
    /// There is no stream to the node.
    Unreachable,
    /// Too much is waiting to be sent.
    Busy,
}

impl Envelope {
    /// About how many bytes it takes in a queue.
    #[must_use]
    pub const fn weight(&self) -> usize {
        match &self.body {
            Body::Tell(it) | Body::Ask(_, it) | Body::Reply(_, it) => ENVELOPE_BYTES + it.0.len(),
            Body::Rejected(..) => ENVELOPE_BYTES,
        }
    }

    /// The notice for its sender. A lost reply shows at the asker, and a notice gets no notice.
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

/// The actors that run on a node, each with a number that changes when it restarts.
pub type Directory = List<(ActorName, u64), ACTORS_MAX>;

/// A frame of an actor stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ActorFrame {
    /// The actors that the sender shares with this network: first, and at each change.
    Directory(Directory),
    /// A message.
    Envelope(Envelope),
    /// Asks for one `Down` of this child. Directories do not list children.
    Watch(ActorName),
    /// A watched child has ended, or else it did not run when it was watched.
    Down((ActorName, bool)),
}

// The names of children are twice as long.
frames!(ActorFrame, PAYLOAD_BYTES_MAX + 2 * ENVELOPE_BYTES, {
    1 => Directory(Directory),
    2 => Envelope(Envelope),
    3 => Watch(ActorName),
    4 => Down((ActorName, bool)),
});

/// Decodes the whole frames at the start of `bytes`. Returns them, and the bytes that they took.
///
/// # Errors
/// The bytes are no frames: the stream is to be reset.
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

/// Encodes frames one after the other, in one piece of memory.
///
/// # Errors
/// A frame is too large: nothing may be sent.
pub fn encode_frames(frames: &[ActorFrame]) -> Result<Vec<u8>, FrameError> {
    let mut bytes = Vec::with_capacity(frames.iter().map(Frame::encoded_len).sum());
    for frame in frames {
        frame.encode_into(&mut bytes)?;
    }
    Ok(bytes)
}
