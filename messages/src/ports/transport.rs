//! The endpoint. Events are the [`crate::roster::Input`] and [`crate::peer_session::Input`]
//! variants that name the transport as their sender.

use super::actor_stream;
use crate::bounded::{Label, List};
use crate::limits::{ADDRS_MAX, REASON_BYTES_MAX, RELAYS_MAX};
use crate::wire::cache;
use crate::wire::files::FileQuestion;
use crate::wire::latest::{ControlFrame, Deny};
use crate::{
    Class, Credential, DeviceId, Job, LinkId, Micros, NetworkId, NodeId, QueryId, Relay, RequestId,
    SignedRecord,
};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;

/// A command to the transport.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Command {
    /// Carry this network: answer with `Bound`, and take streams that name it.
    Attach(NetworkId),
    /// Stop carrying it.
    Detach(NetworkId),
    /// Be reachable at these relays and look for peers there: they replace those named before.
    Relays {
        /// The network.
        network: NetworkId,
        /// The relays.
        relays: List<Relay, RELAYS_MAX>,
        /// The proof of this node's membership, for relays that serve members alone.
        credential: Box<Credential>,
        /// Whether this node's user chose relays that anybody may use.
        is_public_by_choice: bool,
    },
    /// Count the jobs of a peer that is about to be admitted for this person.
    Person {
        /// The network.
        network: NetworkId,
        /// The peer.
        peer: NodeId,
        /// The name in its signed ticket.
        person: crate::Name,
    },
    /// From the lender: whether the owner needs the computer, so that running answers should move.
    Held(bool),
    /// Tell the network's relays that tickets were revoked.
    Revoked {
        /// The network.
        network: NetworkId,
        /// The revocations, signed by the issuers.
        records: Vec<SignedRecord>,
    },
    /// Connect. An existing connection to the peer is used, and a dial that is underway starts
    /// again if there is a new address. Answered by `LinkUp` or `DialFailed`.
    Dial {
        /// The network.
        network: NetworkId,
        /// The peer.
        peer: NodeId,
        /// Its addresses: with the network's relays the only ones that may receive a packet.
        addrs: List<SocketAddr, ADDRS_MAX>,
    },
    /// Give this ticket, once, to a node on the local network that knows the code. Answered to the
    /// control socket.
    Offer {
        /// Names the answer.
        query: QueryId,
        /// Eight digits.
        code: Label<8>,
        /// The ticket's text.
        ticket: String,
    },
    /// Ask a connected peer what the control socket is asked. Answered to the control socket.
    Ask {
        /// Names the answer.
        query: QueryId,
        /// The peer.
        peer: NodeId,
        /// The question, as the control socket has it.
        request: Bytes,
    },
    /// Ask a connected peer about the files of a model. Answered to the control socket.
    Fetch {
        /// Names the answer.
        query: QueryId,
        /// The peer.
        peer: NodeId,
        /// The question.
        question: FileQuestion,
    },
    /// The same for the downloader, which gets the answer.
    Download(Box<crate::downloader::Question>),
    /// From the splitter or the stage host.
    Stage(super::stage_link::Command),
    /// Answer a peer's question, which came as [`Asked`](super::control::Command::Asked).
    Answer {
        /// The question.
        ask: u64,
        /// The answer, as the control socket has it.
        response: Bytes,
    },
    /// Send on the network's control stream of a link; the first one opens it.
    Send {
        /// The connection.
        link: LinkId,
        /// The network.
        network: NetworkId,
        /// The frame.
        frame: Box<ControlFrame>,
    },
    /// Open a job stream. Answered to the session by `Opened` or `OpenFailed`; replies and the end
    /// go to the request. Never waits for the peer's stream limit: that is `OpenFailed`.
    Open {
        /// The connection.
        link: LinkId,
        /// The network.
        network: NetworkId,
        /// The peer, whose session is answered.
        peer: NodeId,
        /// The request.
        request: RequestId,
        /// The job: the stream's first frame.
        job: Box<Job>,
    },
    /// The session is over: its streams close, and the link with its last session. What was sent
    /// before is flushed first, for at most a second.
    Close {
        /// The connection.
        link: LinkId,
        /// The network.
        network: NetworkId,
        /// What the peer is told.
        why: Label<REASON_BYTES_MAX>,
    },
    /// From the exchange.
    Actors(actor_stream::Stream, actor_stream::Command),
    /// From the exchange: reset all actor streams, because it may have lost track of some.
    ResetActors,
    /// From the worker of this device: ask a peer for a cache. The worker gets the answer.
    AskForCache(DeviceId, NodeId, cache::Question),
    /// From a worker: answer that question of a peer.
    GiveCache(NodeId, cache::Question, cache::Answer),
    /// From the locator: this node's port is also reached at the router's public address.
    Outside(Option<std::net::Ipv4Addr>),
}

/// Why a dial led to no session. The last two are the roster's, and come after a handshake.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum DialError {
    /// No address was given.
    #[error("no address is known")]
    NoAddress,
    /// Nobody answered in time.
    #[error("it does not answer at any known address")]
    TimedOut,
    /// Another node answered.
    #[error("a different computer answers at its addresses")]
    WrongPeer,
    /// The peer refused the connection.
    #[error("it refused the connection")]
    Refused,
    /// The endpoint is closed or restarts.
    #[error("the transport restarted")]
    Closed,
    /// The peer does not admit this node.
    #[error("it does not admit this computer: {0}")]
    Denied(Deny),
    /// This node does not admit the peer.
    #[error("this computer does not admit it: {0}")]
    NotAdmitted(Deny),
}

/// How bytes reach a peer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum PathKind {
    /// Not known, or not at all.
    #[default]
    None,
    /// From address to address.
    Direct,
    /// Through a relay.
    Relayed,
}

/// A path and its quality.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PathInfo {
    /// What sort of path.
    pub kind: PathKind,
    /// The peer's address, where the path is direct.
    pub addr: Option<SocketAddr>,
    /// Round-trip time.
    pub rtt: Micros,
}

/// Bytes that a connection has carried.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Traffic {
    /// To the peer.
    pub sent: u64,
    /// From it.
    pub received: u64,
}

impl Command {
    /// Its delivery class.
    #[must_use]
    pub fn class(&self) -> Class {
        match self {
            Self::Open { job, .. } => Class::Data(crate::peer_session::job_weight(job)),
            // The mailbox's reserve stays free for heartbeats. The window limits the bytes.
            Self::Actors(_, actor_stream::Command::Write(_)) => Class::Data(0),
            Self::Actors(..)
            | Self::ResetActors
            | Self::AskForCache(..)
            | Self::GiveCache(..)
            | Self::Outside(_)
            | Self::Attach(_)
            | Self::Detach(_)
            | Self::Relays { .. }
            | Self::Person { .. }
            | Self::Held(_)
            | Self::Revoked { .. }
            | Self::Offer { .. }
            | Self::Ask { .. }
            | Self::Fetch { .. }
            | Self::Download(_)
            | Self::Stage(_)
            | Self::Answer { .. }
            | Self::Dial { .. }
            | Self::Send { .. }
            | Self::Close { .. } => Class::Control,
        }
    }
}
