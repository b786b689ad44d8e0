//! Messages to the worker of a device.

use crate::ports::engine;
use crate::request_proxy::Flow;
use crate::wire::cache;
use crate::{Address, Class, DeviceId, Job, Message, NetworkId, NodeId, RequestId, StreamId};
use crate::{ports::stream, request_proxy, wire::latest::JobReply};
use serde::{Deserialize, Serialize};

/// What a worker is built from.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Seed {
    /// This node.
    pub me: NodeId,
    /// The device.
    pub device: DeviceId,
    /// Jobs that may decode at once.
    pub slots: u32,
    /// Jobs that may wait; one more is refused as Busy.
    pub queue_max: u32,
    /// Jobs of one origin node that may decode or wait; one more is refused as Busy.
    pub per_origin_max: u32,
    /// Whether a scheduler stands between the worker and the engine's driver.
    pub has_scheduler: bool,
}

impl Seed {
    /// The actor that takes the worker's commands.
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
    /// From a session (for a peer) or a request (of this node): run this job.
    Job {
        /// Where the replies go.
        sink: Sink,
        /// The job.
        job: Box<Job>,
        /// Whether the owner lets members run only one job at a time, and queue none.
        limited: bool,
        /// The network through which a peer has sent it.
        network: Option<NetworkId>,
    },
    /// From a sink: its buffer is full, or has room again.
    Sink {
        /// The sink.
        sink: Sink,
        /// Full or ready.
        flow: Flow,
    },
    /// From a request of this node: its attempt is over. (A peer resets its stream.)
    Cancel {
        /// The sink that needs no more replies.
        sink: Sink,
        /// The attempt.
        attempt: u32,
    },
    /// From a catalog publisher: report to it what this device serves, now and on change.
    Attach(NetworkId),
    /// From the engine.
    Engine(engine::Event),
    /// From the node: it leaves. Running jobs end, waiting and new ones are refused.
    Drain,
    /// From a request of this node, at each multiple of [`READ_EVERY`]: it has read so many tokens.
    Read {
        /// The sink.
        sink: Sink,
        /// The tokens, resumed ones included.
        tokens: u32,
    },
    /// From a request of this node, or from the session with its asker: a node may copy a cache.
    Permit {
        /// That session. The permit ends with it.
        session: Option<(NetworkId, NodeId)>,
        /// The permit.
        permit: Box<cache::Permit>,
    },
    /// From the transport: an admitted peer asks for a cache.
    Asked(NodeId, cache::Question),
    /// From the transport: a peer's answer to this worker's question.
    Answered(NodeId, cache::Question, cache::Answer),
}

/// A request of this node reports its progress after so many tokens. The worker sends at most twice
/// as many ahead, which is half of what the request's mailbox holds.
pub const READ_EVERY: u32 = 128;

/// Where a job's replies go.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Sink {
    /// To a peer.
    Stream(StreamId),
    /// To a request of this node.
    Proxy(RequestId),
}

impl Sink {
    /// Its address: when that actor goes down, the job is cancelled.
    #[must_use]
    pub const fn address(self) -> Address {
        match self {
            Self::Stream(stream) => Address::Stream(stream),
            Self::Proxy(request) => Address::Proxy(request),
        }
    }

    /// The message that carries a reply there.
    #[must_use]
    pub const fn reply(self, reply: JobReply) -> Message {
        match self {
            Self::Stream(stream) => Message::Stream(stream, stream::Command::Reply(reply)),
            Self::Proxy(request) => Message::Proxy(request, request_proxy::Input::Reply(reply)),
        }
    }
}

impl Input {
    /// Its delivery class.
    #[must_use]
    pub fn class(&self) -> Class {
        match self {
            Self::Job { job, .. } => Class::Data(crate::peer_session::job_weight(job)),
            Self::Permit { .. } | Self::Asked(..) => Class::Data(256),
            // The worker's own window limits the bytes of answers.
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
