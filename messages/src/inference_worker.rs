//! Messages to a device's worker.

use crate::ports::engine;
use crate::request_proxy::Flow;
use crate::wire::cache;
use crate::{Address, Class, DeviceId, Job, Message, NetworkId, NodeId, RequestId, StreamId};
use crate::{ports::stream, request_proxy, wire::JobReply};
use serde::{Deserialize, Serialize};

/// A worker's startup parameters.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Seed {
    pub me: NodeId,
    pub device: DeviceId,
    /// Maximum concurrently decoding jobs.
    pub slots: u32,
    /// Maximum queued jobs. Further jobs are rejected as Busy.
    pub queue_max: u32,
    /// Maximum running or queued jobs per origin node. Further jobs are rejected as Busy.
    pub per_origin_max: u32,
    /// Whether a scheduler sits between the worker and the engine driver.
    pub has_scheduler: bool,
}

impl Seed {
    /// The actor that receives the worker's engine commands.
    #[must_use]
    pub const fn engine(&self) -> Address {
        match self.has_scheduler {
            true => Address::Scheduler(self.device),
            false => Address::Engine(self.device),
        }
    }
}

/// A message to a worker.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Input {
    /// From a peer's session or a local request: run this job.
    Job {
        /// The destination for replies.
        sink: Sink,
        job: Box<Job>,
        /// Whether the owner limits members to one job at a time, with no queueing.
        limited: bool,
        /// The network on which a peer's job arrived.
        network: Option<NetworkId>,
    },
    /// From a sink: its buffer is full or has drained.
    Sink { sink: Sink, flow: Flow },
    /// From a local request: cancel the attempt. A peer resets its stream instead.
    Cancel { sink: Sink, attempt: u32 },
    /// From a catalog publisher: subscribes to the models that this device serves.
    Attach(NetworkId),
    /// From the engine.
    Engine(engine::Event),
    /// The node is shutting down: running jobs end, and queued and new ones are rejected.
    Drain,
    /// From a local request, every [`READ_EVERY`] tokens: acknowledges the tokens consumed.
    Read {
        sink: Sink,
        /// The token count, including resumed tokens.
        tokens: u32,
    },
    /// From a local request or the requester's session: a node may copy a KV cache.
    Permit {
        /// The requester's session. The permit expires when it closes.
        session: Option<(NetworkId, NodeId)>,
        permit: Box<cache::Permit>,
    },
    /// From the transport: an admitted peer requests a KV cache.
    Asked(NodeId, cache::Question),
    /// From the transport: a peer's response to this worker's cache request.
    Answered(NodeId, cache::Question, cache::Answer),
    /// From a local request or the requester's session: a helper prefills a job's first layers.
    Link(Box<crate::wire::prefill::Link>),
}

/// The number of tokens between a local request's acknowledgements. The worker sends at most twice
/// this many ahead, which is half the request's mailbox capacity.
pub const READ_EVERY: u32 = 128;

/// The destination for a job's replies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Sink {
    /// A stream to a peer.
    Stream(StreamId),
    /// A local request.
    Proxy(RequestId),
}

impl Sink {
    /// The sink's address. The job is cancelled if that actor exits.
    #[must_use]
    pub const fn address(self) -> Address {
        match self {
            Self::Stream(stream) => Address::Stream(stream),
            Self::Proxy(request) => Address::Proxy(request),
        }
    }

    /// Wraps a reply in a message to the sink.
    #[must_use]
    pub const fn reply(self, reply: JobReply) -> Message {
        match self {
            Self::Stream(stream) => Message::Stream(stream, stream::Command::Reply(reply)),
            Self::Proxy(request) => Message::Proxy(request, request_proxy::Input::Reply(reply)),
        }
    }
}

impl Input {
    #[must_use]
    pub fn class(&self) -> Class {
        match self {
            Self::Job { job, .. } => Class::Data(crate::peer_session::job_weight(job)),
            Self::Permit { .. } | Self::Asked(..) | Self::Link(_) => Class::Data(256),
            // Response bytes are already bounded by the worker's window.
            Self::Answered(..)
            | Self::Sink { .. }
            | Self::Read { .. }
            | Self::Cancel { .. }
            | Self::Attach(_)
            | Self::Engine(_)
            | Self::Drain => Class::Control,
        }
    }
}
