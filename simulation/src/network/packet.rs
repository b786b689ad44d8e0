//! Simulated packets.

use super::Network;
use crate::drivers::transport::actors::Part;
use crate::drivers::transport::decode;
use crate::event::NodeIndex;
use messages::ports::transport::DialError;
use messages::wire::cache::{self, Answer, Question};
use messages::wire::{ControlFrame, Gossip};
use messages::{NetworkId, NodeId, StreamId, Token};
use std::net::SocketAddrV4;

/// The direct route of a connection's initial packet. The reply takes the same route back.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Way {
    /// The dialler's address as seen by the acceptor.
    pub(crate) seen: SocketAddrV4,
    /// The address that was dialled.
    pub(crate) dialled: SocketAddrV4,
}

/// A control frame in transit.
#[derive(Clone, Debug)]
pub(crate) enum OnWire {
    /// The encoded frame.
    Bytes(Vec<u8>),
    /// The unencoded frame and its encoded size. Skipping the codec lets the nodes of a bare world
    /// share the data they exchange.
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

#[derive(Clone, Debug)]
pub(crate) enum Body {
    /// Starts a handshake with this node. TLS authenticates both sides.
    Dial {
        wanted: NodeId,
        way: Option<Way>,
    },
    /// The handshake reply, which accepts or rejects the connection.
    Answer {
        way: Option<Way>,
        verdict: Result<(), DialError>,
    },
    Control {
        network: NetworkId,
        frame: OnWire,
    },
    /// Opens a job stream with its request. `stream` is the requester's id for it.
    JobOpen {
        network: NetworkId,
        stream: StreamId,
        bytes: Vec<u8>,
    },
    /// A reply on a job stream, sent to the requester.
    JobReply {
        stream: StreamId,
        bytes: Vec<u8>,
    },
    /// The requester has read this many bytes, which advances the flow control window.
    JobRead {
        stream: StreamId,
        bytes: usize,
    },
    /// The provider finished or reset the stream.
    JobEnd {
        stream: StreamId,
    },
    /// The requester reset the stream.
    JobCancel {
        stream: StreamId,
    },
    /// Part of an actor stream. `number` is the id assigned by the side that opened it.
    Actors {
        network: NetworkId,
        number: Token,
        part: Part,
    },
    /// A cache query, or its response.
    Cache(Question, Option<Answer>),
    Close,
}

#[derive(Clone, Debug)]
pub(crate) struct Packet {
    pub(crate) from: NodeIndex,
    pub(crate) to: NodeIndex,
    /// The global connection id. Each end also has its own link id.
    pub(crate) connection: u64,
    pub(crate) body: Body,
}

/// The size of a packet without a frame.
const BARE_BYTES: u64 = 64;

/// The ordering domain of a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Channel {
    /// Unordered: the packet belongs to no stream.
    Loose,
    /// Ordered within the control stream.
    Control,
    /// Ordered within a job stream.
    Job(u64),
}

impl Packet {
    pub(super) const fn channel(&self) -> Channel {
        match &self.body {
            Body::JobOpen { stream, .. }
            | Body::JobReply { stream, .. }
            | Body::JobEnd { stream }
            | Body::JobCancel { stream } => Channel::Job(stream.0),
            // The inverted id cannot collide with a job stream's.
            Body::Actors { number, .. } => Channel::Job(!number.0),
            Body::Cache(question, _) => Channel::Job(question.token.0),
            // A close is ordered after earlier frames, because the driver flushes first.
            Body::Control { .. } | Body::Close => Channel::Control,
            Body::Dial { .. } | Body::Answer { .. } | Body::JobRead { .. } => Channel::Loose,
        }
    }

    /// The payload size in bytes.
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

    /// Whether this is an unsolicited record update.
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
