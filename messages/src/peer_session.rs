//! Messages to a peer session.

use crate::bounded::{Label, List};
use crate::limits::{INTRODUCTIONS_MAX, MODELS_MAX, REASON_BYTES_MAX};
use crate::ports::transport::{PathInfo, Traffic};
use crate::wire::{ControlFrame, Deny, Gossip, Introduction, Load, SpareCapacity};
use crate::{
    Accepting, Class, Coalesce, Countersignatures, Credential, DeviceId, Job, LinkId, ModelAdvert,
    ModelId, NetworkId, NodeId, Proof, RequestId, SignedRecord, StreamId, Wall,
};
use serde::{Deserialize, Serialize};

/// A session's startup parameters.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Seed {
    pub network: NetworkId,
    pub me: NodeId,
    /// This node's boot number.
    pub boot: u64,
    /// The peer, authenticated by TLS.
    pub peer: NodeId,
    /// This node's proof of membership.
    pub proof: Proof,
    /// The initial connection.
    pub link: LinkId,
    /// Whether this side dialled the connection.
    pub dialled: bool,
    /// Whether this node has application actors in the network.
    pub has_actors: bool,
}

/// A message to a session.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Input {
    /// From the roster: another connection to the same peer.
    Link {
        link: LinkId,
        /// Whether this side dialled.
        dialled: bool,
    },
    /// From the transport: a connection was lost.
    LinkDown { link: LinkId, why: LinkLoss },
    /// From the transport: a decoded, size-checked control frame. If the mailbox is full, the
    /// transport closes the session's link rather than leave a gap in the stream.
    Frame {
        /// The connection that it arrived on.
        link: LinkId,
        frame: ControlFrame,
    },
    /// From the transport: a malformed control frame. The control stream is reset.
    BadFrame {
        /// The connection that it arrived on.
        link: LinkId,
        /// The decoding error.
        why: Label<REASON_BYTES_MAX>,
    },
    /// From the transport: the current path to the peer.
    Path {
        link: LinkId,
        path: PathInfo,
        traffic: Traffic,
    },
    /// From the transport: a job from the peer. Its stream waits until a worker accepts the job or
    /// it is rejected.
    Inbound {
        /// The local end of the job's stream.
        stream: StreamId,
        link: LinkId,
        job: Box<Job>,
    },
    /// From the transport: the requested job stream is open.
    Opened {
        /// The local end of the stream.
        stream: StreamId,
        request: RequestId,
        attempt: u32,
    },
    /// From the transport: a job stream could not be opened.
    OpenFailed {
        request: RequestId,
        attempt: u32,
        /// Whether the peer's stream limit was reached. Otherwise the link is down.
        is_full: bool,
    },
    /// From the roster: the verdict on the peer's credential.
    Verdict(Verdict),
    /// From the roster: members to introduce to the peer.
    Introduce(List<Introduction, INTRODUCTIONS_MAX>),
    /// From the roster: a revocation to forward.
    Revoke(Box<SignedRecord>),
    /// From the roster: this node's proof. It is sent to the peer if that has yet to judge it.
    Credential(Box<Proof>),
    /// From the roster: a replacement credential for the peer.
    Renew(Box<Credential>),
    /// From the roster: countersignatures for the peer.
    Countersign(Countersignatures),
    /// From the roster: this node's load.
    Load(Load),
    /// From the roster: this node's models with their devices, and whether members may use them.
    Serves(Vec<(ModelId, DeviceId)>, Accepting),
    /// From the roster: the peer's models according to its records. Its capabilities record holds
    /// only a few.
    Offers(List<ModelAdvert, MODELS_MAX>),
    /// From the roster: the peer's membership has ended.
    Cut(Deny),
    /// From the roster: this node lost an address. Connections that the peer dialled cannot
    /// migrate.
    Moved,
    /// From the roster: this node has enough neighbours, so close the session unless it is in use.
    Release,
    /// From a request: open a job stream to the peer.
    Open { request: RequestId, job: Box<Job> },
    /// From the gossip store: send this to the peer.
    Gossip(Box<Gossip>),
    /// From the router: members with capacity for a job of the peer's that was queued or rejected.
    Room(SpareCapacity),
    /// The node is shutting down.
    Leave,
    /// From a request: the peer may send one of its KV caches to another node.
    Permit(Box<crate::wire::cache::Permit>),
    /// From the waker: ask the peer to wake this member.
    Wake(NodeId),
    /// From a request: a helper prefills the first layers of its job at the peer.
    Helper(Box<crate::wire::prefill::Link>),
}

/// The roster's verdict on a credential.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    /// The peer is a member.
    Admit {
        /// When the membership expires, if ever.
        until: Option<Wall>,
    },
    /// The peer is not a member.
    Deny(Deny),
    /// The roster is still loading. Retry shortly.
    Unknown,
}

/// Why a connection was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum LinkLoss {
    #[error("it closed the connection")]
    ClosedByPeer,
    /// The transport's idle timeout expired.
    #[error("it stopped responding")]
    TimedOut,
    /// The connection was reset, or the transport restarted.
    #[error("the connection was reset")]
    Reset,
    #[error("this computer closed the connection")]
    ClosedHere,
    /// This side dropped the connection because the peer overran its buffers.
    #[error("it sent more than this computer could handle")]
    Overrun,
}

/// Why a session ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Ended {
    LinkLost(LinkLoss),
    /// The peer rejected us. If the denial is final, redialling with the same credential is futile.
    DeniedByPeer(Deny),
    /// We rejected the peer.
    DeniedHere(Deny),
    /// The peer announced that it is leaving.
    Left,
}

impl Input {
    #[must_use]
    pub fn class(&self) -> Class {
        match self {
            Self::Load(_) => Class::Coalesce(Coalesce::Load),
            Self::Path { .. } => Class::Coalesce(Coalesce::Path),
            Self::Inbound { job, .. } | Self::Open { job, .. } => Class::Data(job_weight(job)),
            Self::Frame { frame, .. } => Class::Frame(frame.weight()),
            Self::Gossip(gossip) => Class::Frame(gossip.weight()),
            Self::Room(_) | Self::Permit(_) | Self::Wake(_) | Self::Helper(_) => Class::Data(256),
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
            | Self::Countersign(_)
            | Self::Serves(..)
            | Self::Offers(_)
            | Self::Cut(_)
            | Self::Moved
            | Self::Release
            | Self::Leave => Class::Control,
        }
    }
}

/// A job's approximate size in bytes, for queue accounting.
pub(crate) fn job_weight(job: &Job) -> usize {
    512 + job.prompt.len() + job.resume.len() * 4 + job.options.weight()
}
