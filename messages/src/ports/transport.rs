//! The endpoint. Events are the [`crate::roster::Input`] and [`crate::peer_session::Input`]
//! variants that name the transport as their sender.

use super::actor_stream;
use crate::bounded::{Label, List};
use crate::limits::{ADDRS_MAX, REASON_BYTES_MAX, RELAYS_MAX};
use crate::wire::cache;
use crate::wire::files::FileQuestion;
use crate::wire::{ControlFrame, Deny};
use crate::{
    Class, DeviceId, Job, LinkId, Micros, NetworkId, NodeId, Proof, QueryId, Relay, RequestId,
    SignedRecord,
};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;

/// A command to the transport.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Command {
    /// Start serving this network: reply with `Bound`, and accept its streams.
    Attach(NetworkId),
    /// Stop serving this network.
    Detach(NetworkId),
    /// Listen and look for peers at these relays, replacing the previous set.
    Relays {
        network: NetworkId,
        relays: List<Relay, RELAYS_MAX>,
        /// This node's proof of membership, for members-only relays.
        proof: Box<Proof>,
        /// Whether the user explicitly chose public relays.
        is_public_by_choice: bool,
    },
    /// Charge a peer's jobs to this person. Sent just before the peer is admitted.
    Person {
        network: NetworkId,
        peer: NodeId,
        /// The name in the peer's signed ticket.
        person: crate::Name,
    },
    /// From the lender: whether the owner needs the computer, so that running jobs should migrate.
    Held(bool),
    /// Notify the network's relays of revoked tickets.
    Revoked {
        network: NetworkId,
        /// The revocations, signed by the issuers.
        records: Vec<SignedRecord>,
    },
    /// Connect to a peer, reusing any existing connection. A dial in progress restarts if there is
    /// a new address. Answered by `LinkUp` or `DialFailed`.
    Dial {
        network: NetworkId,
        peer: NodeId,
        /// The peer's addresses. Packets are sent only to these and to the network's relays.
        addrs: List<SocketAddr, ADDRS_MAX>,
    },
    /// Offer this ticket once to a node on the local network that knows the code. The response goes
    /// to the control socket.
    Offer {
        query: QueryId,
        /// The eight-digit code.
        code: Label<8>,
        /// The encoded ticket.
        ticket: String,
    },
    /// Send a control request to a connected peer. The response goes to the control socket.
    Ask {
        query: QueryId,
        peer: NodeId,
        /// The request, in the control socket's encoding.
        request: Bytes,
    },
    /// Query a connected peer for a model's files. The response goes to the control socket.
    Fetch {
        query: QueryId,
        peer: NodeId,
        question: FileQuestion,
    },
    /// Like `Fetch`, but the response goes to the downloader.
    Download(Box<crate::downloader::Question>),
    /// From the splitter or the stage host.
    Stage(super::stage_link::Command),
    /// Respond to a peer's request that arrived as [`Asked`](super::control::Command::Asked).
    Answer {
        ask: u64,
        /// The response, in the control socket's encoding.
        response: Bytes,
    },
    /// Send a frame on a link's control stream for this network. The first frame opens the stream.
    Send {
        link: LinkId,
        network: NetworkId,
        frame: Box<ControlFrame>,
    },
    /// Open a job stream. The session gets `Opened` or `OpenFailed`; replies and the end of the
    /// stream go to the request. Fails immediately if the peer's stream limit is reached.
    Open {
        link: LinkId,
        network: NetworkId,
        /// The peer, whose session gets the response.
        peer: NodeId,
        request: RequestId,
        /// The job, sent as the stream's first frame.
        job: Box<Job>,
    },
    /// Close a session's streams, and the link if no other session uses it. Pending data is flushed
    /// first, for at most one second.
    Close {
        link: LinkId,
        network: NetworkId,
        /// The reason sent to the peer.
        why: Label<REASON_BYTES_MAX>,
    },
    /// From the exchange.
    Actors(actor_stream::Stream, actor_stream::Command),
    /// From the exchange: reset all actor streams, because it may have lost track of some.
    ResetActors,
    /// From this device's worker: request a KV cache from a peer. The worker gets the response.
    AskForCache(DeviceId, NodeId, cache::Question),
    /// From a worker: respond to a peer's cache request.
    GiveCache(NodeId, cache::Question, cache::Answer),
    /// From the locator: this node's port is also reachable at the NAT's public address.
    Outside(Option<std::net::Ipv4Addr>),
}

/// Why a dial produced no session. `Denied` and the later variants come from a handshake.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum DialError {
    #[error("no address is known")]
    NoAddress,
    #[error("it does not answer at any known address")]
    TimedOut,
    /// A different node answered.
    #[error("a different computer answers at its addresses")]
    WrongPeer,
    #[error("it refused the connection")]
    Refused,
    /// The endpoint is closed or restarting.
    #[error("the transport restarted")]
    Closed,
    /// The peer does not admit this node.
    #[error("it does not admit this computer: {0}")]
    Denied(Deny),
    /// This node does not admit the peer.
    #[error("this computer does not admit it: {0}")]
    NotAdmitted(Deny),
    /// The peer has an older wire version.
    #[error("it needs an update of mesh-node")]
    PeerOutdated,
    /// The peer has a newer wire version.
    #[error("it has a newer mesh-node, so this computer needs an update")]
    PeerNewer,
}

/// The kind of network path to a peer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum PathKind {
    /// Unknown or unreachable.
    #[default]
    None,
    Direct,
    Relayed,
}

/// A path and its quality.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PathInfo {
    pub kind: PathKind,
    /// The peer's address, if the path is direct.
    pub addr: Option<SocketAddr>,
    pub rtt: Micros,
}

/// A connection's byte counters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Traffic {
    pub sent: u64,
    pub received: u64,
}

impl Command {
    #[must_use]
    pub fn class(&self) -> Class {
        match self {
            Self::Open { job, .. } => Class::Data(crate::peer_session::job_weight(job)),
            // Keep the mailbox reserve free for heartbeats. The window already bounds the bytes.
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
