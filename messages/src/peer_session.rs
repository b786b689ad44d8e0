//! Messages to the session with one peer.

use crate::bounded::{Label, List};
use crate::limits::{INTRODUCTIONS_MAX, MODELS_MAX, REASON_BYTES_MAX};
use crate::ports::transport::{PathInfo, Traffic};
use crate::wire::latest::{ControlFrame, Deny, Gossip, Introduction, Load, Room};
use crate::{
    Accepting, Class, Coalesce, Credential, DeviceId, Job, LinkId, ModelAdvert, ModelId, NetworkId,
    NodeId, RequestId, SignedRecord, StreamId, Wall,
};
use serde::{Deserialize, Serialize};

/// What a session is built from.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Seed {
    /// The network.
    pub network: NetworkId,
    /// This node.
    pub me: NodeId,
    /// The number of this node's boot.
    pub boot: u64,
    /// The peer, as TLS proved.
    pub peer: NodeId,
    /// The proof of this node's membership.
    pub credential: Credential,
    /// The connection that it begins on.
    pub link: LinkId,
    /// Whether this side dialled it.
    pub dialled: bool,
    /// Whether this node has application actors in the network.
    pub has_actors: bool,
}

/// A message to a session.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Input {
    /// From the roster: another connection to the same peer.
    Link {
        /// The connection.
        link: LinkId,
        /// Whether this side dialled.
        dialled: bool,
    },
    /// From the transport: a connection is gone.
    LinkDown {
        /// The connection.
        link: LinkId,
        /// Why.
        why: LinkLoss,
    },
    /// From the transport: a control frame, decoded and bounded. Where the mailbox has no room for
    /// one, the transport ends the link for this session: a gap in the stream would be worse.
    Frame {
        /// The connection that it came on.
        link: LinkId,
        /// The frame.
        frame: ControlFrame,
    },
    /// From the transport: bytes that are no control frame. The control stream is reset.
    BadFrame {
        /// The connection that they came on.
        link: LinkId,
        /// What is wrong with them.
        why: Label<REASON_BYTES_MAX>,
    },
    /// From the transport: how the peer is reached.
    Path {
        /// The connection.
        link: LinkId,
        /// How.
        path: PathInfo,
        /// What it has carried.
        traffic: Traffic,
    },
    /// From the transport: the peer asks for a job. The stream waits until a worker serves it or
    /// the job is refused.
    Inbound {
        /// This end of its stream.
        stream: StreamId,
        /// The connection.
        link: LinkId,
        /// The job.
        job: Box<Job>,
    },
    /// From the transport: a job stream that was asked for is open.
    Opened {
        /// This end of it.
        stream: StreamId,
        /// The request.
        request: RequestId,
        /// The attempt.
        attempt: u32,
    },
    /// From the transport: a job stream could not be opened.
    OpenFailed {
        /// The request.
        request: RequestId,
        /// The attempt.
        attempt: u32,
        /// Whether the peer's stream limit is the reason. Otherwise the link is gone.
        is_full: bool,
    },
    /// From the roster: the verdict on the peer's credential.
    Verdict(Verdict),
    /// From the roster: members to name to the peer.
    Introduce(List<Introduction, INTRODUCTIONS_MAX>),
    /// From the roster: a revocation to pass on.
    Revoke(Box<SignedRecord>),
    /// From the roster: this node's credential. If it is another one, the peer is shown it.
    Credential(Box<Credential>),
    /// From the roster: another credential for the peer.
    Renew(Box<Credential>),
    /// From the roster: how busy this node is.
    Load(Load),
    /// From the roster: what this node serves, and on which device, and whether its owner lets
    /// members use it.
    Serves(Vec<(ModelId, DeviceId)>, Accepting),
    /// From the roster: the models that the peer serves by its records. Its capabilities record has
    /// room for a few only.
    Offers(List<ModelAdvert, MODELS_MAX>),
    /// From the roster: the peer is no member any more.
    Cut(Deny),
    /// From the roster: an address of this node is gone. Peers that it has not dialled cannot
    /// follow it.
    Moved,
    /// From the roster: this node has enough neighbours; end, unless the session is in use.
    Release,
    /// From a request: open a job stream to the peer.
    Open {
        /// The request.
        request: RequestId,
        /// The job.
        job: Box<Job>,
    },
    /// From the gossip store: send this to the peer.
    Gossip(Box<Gossip>),
    /// From the router: who has room for a job of the peer that waits here, or was refused.
    Room(Room),
    /// From the node: it leaves.
    Leave,
    /// From a request: the peer may give one of its caches to another node.
    Permit(Box<crate::wire::cache::Permit>),
    /// From the waker: ask the peer to wake this member.
    Wake(NodeId),
}

/// The roster's answer to a credential.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    /// A member, until this wall time where one is given.
    Admit {
        /// When the membership ends by itself.
        until: Option<Wall>,
    },
    /// Not a member.
    Deny(Deny),
    /// The roster cannot tell yet (it is loading): ask again after a moment.
    Unknown,
}

/// Why a connection is gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum LinkLoss {
    /// The peer closed it.
    #[error("it closed the connection")]
    ClosedByPeer,
    /// Nothing arrived for the transport's idle time.
    #[error("it stopped responding")]
    TimedOut,
    /// It was reset, or the transport restarted.
    #[error("the connection was reset")]
    Reset,
    /// This side closed it.
    #[error("this computer closed the connection")]
    ClosedHere,
    /// The peer sent more than this side had room for, and this side gave the connection up.
    #[error("it sent more than this computer could handle")]
    Overrun,
}

/// Why a session ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Ended {
    /// The connection was lost.
    LinkLost(LinkLoss),
    /// The peer refused us: dialling again with the same credential is pointless where it is final.
    DeniedByPeer(Deny),
    /// We refused the peer.
    DeniedHere(Deny),
    /// The peer announced that it leaves.
    Left,
}

impl Input {
    /// Its delivery class.
    #[must_use]
    pub fn class(&self) -> Class {
        match self {
            Self::Load(_) => Class::Coalesce(Coalesce::Load),
            Self::Path { .. } => Class::Coalesce(Coalesce::Path),
            Self::Inbound { job, .. } | Self::Open { job, .. } => Class::Data(job_weight(job)),
            Self::Frame { frame, .. } => Class::Frame(frame.weight()),
            Self::Gossip(gossip) => Class::Frame(gossip.weight()),
            Self::Room(_) | Self::Permit(_) | Self::Wake(_) => Class::Data(256),
            Self::Link { .. }
            | Self::LinkDown { .. }
            | Self::BadFrame { .. }
            | Self::Opened { .. }
            | Self::OpenFailed { .. }
            | Self::Verdict(_)
            | Self::Introduce(_)
            | Self::Revoke(_)
            | Self::Credential(_)
            | Self::Renew(_)
            | Self::Serves(..)
            | Self::Offers(_)
            | Self::Cut(_)
            | Self::Moved
            | Self::Release
            | Self::Leave => Class::Control,
        }
    }
}

/// About how many bytes a job takes in a queue.
pub(crate) fn job_weight(job: &Job) -> usize {
    512 + job.prompt.len() + job.resume.len() * 4 + job.options.weight()
}
