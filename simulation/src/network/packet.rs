//! The packets that travel through the network.

use super::Network;
use crate::drivers::transport::actors::Part;
use crate::drivers::transport::decode;
use crate::event::NodeIndex;
use messages::ports::transport::DialError;
use messages::wire::cache::{self, Answer, Question};
use messages::wire::latest::{ControlFrame, Gossip};
use messages::{NetworkId, NodeId, StreamId, Token};
use std::net::SocketAddrV4;

/// The way of a connection's first packet, if it did not go through the relay. Its answer takes the
/// same way back.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Way {
    /// The dialler's address, as the other side sees it.
    pub(crate) seen: SocketAddrV4,
    /// The address that was dialled.
    pub(crate) dialled: SocketAddrV4,
}

/// A control frame on its way.
#[derive(Clone, Debug)]
pub(crate) enum OnWire {
    /// The encoded frame.
    Bytes(Vec<u8>),
    /// The frame itself, and its encoded size. Nothing encodes or decodes it, so the nodes of a
    /// bare world share what they send each other.
    Frame(Box<ControlFrame>, usize),
}

impl OnWire {
    pub(crate) const fn len(&self) -> usize {
        match self {
            Self::Bytes(bytes) => bytes.len(),
            Self::Frame(_, len) => *len,
        }
    }
}

/// What a packet carries.
#[derive(Clone, Debug)]
pub(crate) enum Body {
    /// A handshake with this node begins. TLS proves both sides.
    Dial { wanted: NodeId, way: Option<Way> },
    /// Somebody answers it: accepts the connection, or not.
    Answer {
        way: Option<Way>,
        verdict: Result<(), DialError>,
    },
    /// A control frame of a session.
    Control { network: NetworkId, frame: OnWire },
    /// A job stream begins with its request. `stream` is the asking side's id of it.
    JobOpen {
        network: NetworkId,
        stream: StreamId,
        bytes: Vec<u8>,
    },
    /// A reply on a job stream, to the asking side.
    JobReply { stream: StreamId, bytes: Vec<u8> },
    /// The asking side has read this many bytes: the stream's window moves on.
    JobRead { stream: StreamId, bytes: usize },
    /// The serving side finished or reset the stream.
    JobEnd { stream: StreamId },
    /// The asking side reset the stream.
    JobCancel { stream: StreamId },
    /// A part of an actor stream. `number` is the id at the side that has opened it.
    Actors {
        network: NetworkId,
        number: Token,
        part: Part,
    },
    /// A question about a cache, or its answer.
    Cache(Question, Option<Answer>),
    /// The connection is closed.
    Close,
}

#[derive(Clone, Debug)]
pub(crate) struct Packet {
    pub(crate) from: NodeIndex,
    pub(crate) to: NodeIndex,
    /// The connection's id in the world; each end has its own link id for it.
    pub(crate) connection: u64,
    pub(crate) body: Body,
}

/// The size of a packet without a frame.
const BARE_BYTES: u64 = 64;

/// The order that a packet keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Channel {
    /// None: the packet belongs to no stream.
    Loose,
    /// The order of the control stream.
    Control,
    /// The order of a job stream.
    Job(u64),
}

impl Packet {
    pub(super) const fn channel(&self) -> Channel {
        match &self.body {
            Body::JobOpen { stream, .. }
            | Body::JobReply { stream, .. }
            | Body::JobEnd { stream }
            | Body::JobCancel { stream } => Channel::Job(stream.0),
            // No job stream has such an id.
            Body::Actors { number, .. } => Channel::Job(!number.0),
            Body::Cache(question, _) => Channel::Job(question.token.0),
            // A close follows what was sent before it: the driver flushes first.
            Body::Control { .. } | Body::Close => Channel::Control,
            Body::Dial { .. } | Body::Answer { .. } | Body::JobRead { .. } => Channel::Loose,
        }
    }

    /// Bytes of the frame in it.
    pub(super) fn bytes(&self) -> u64 {
        match &self.body {
            Body::Control { frame, .. } => frame.len() as u64,
            Body::Actors {
                part: Part::Bytes(bytes),
                ..
            }
            | Body::JobOpen { bytes, .. }
            | Body::JobReply { bytes, .. } => bytes.len() as u64,
            Body::Cache(question, Some(Answer::Piece(..)))
                if let cache::Part::Piece(span) = question.part =>
            {
                span.length as u64
            }
            Body::Dial { .. }
            | Body::Cache(..)
            | Body::Answer { .. }
            | Body::JobRead { .. }
            | Body::JobEnd { .. }
            | Body::JobCancel { .. }
            | Body::Actors { .. }
            | Body::Close => BARE_BYTES,
        }
    }

    /// Whether it is an unrequested update about records.
    pub(super) fn is_update(&self) -> bool {
        let Body::Control { frame, .. } = &self.body else {
            return false;
        };
        let frame = match frame {
            OnWire::Frame(frame, _) => Some(ControlFrame::clone(frame)),
            OnWire::Bytes(bytes) => decode(bytes).ok().flatten(),
        };
        let Some(ControlFrame::Gossip(gossip)) = frame else {
            return false;
        };
        matches!(
            *gossip,
            Gossip::Update(_) | Gossip::RootDigests(_) | Gossip::Tree(..)
        )
    }
}

impl Network {
    pub(super) fn count(&mut self, packet: &Packet) {
        self.packets += 1;
        self.bytes += packet.bytes();
        if let Some(sent) = self.sent_by.get_mut(packet.from) {
            *sent += packet.bytes();
        }
        if let Some(count) = self.counted.get_mut(&(packet.from, packet.to)) {
            *count += 1;
        }
    }
}
