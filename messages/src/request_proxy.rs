//! Messages to a request in progress.

use crate::bounded::{Label, List};
use crate::limits::{NAME_BYTES_MAX, REASON_BYTES_MAX};
use crate::preset::{Given, Stops};
use crate::router::{Choice, NoRoute, NodeFilter, OTHERS_MAX, Other};
use crate::shared_prefill::{Chain, NoHelper};
use crate::unserved::EngineError;
use crate::wire::JobReply;
use crate::{
    Audience, Class, DailyLimit, Digest, Micros, NodeId, Options, Prompt, Refusal, RequestId,
    StreamId, TraceContext, Wall,
};
use serde::{Deserialize, Serialize};

/// The first attempt number for follower jobs, chosen not to collide with regular attempts.
pub const FOLLOWERS_FROM: u32 = 1 << 31;
/// The first attempt number for the jobs of prefill helpers, which are followers too.
pub const HELPERS_FROM: u32 = 3 << 30;

/// Startup parameters for a request actor.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Seed {
    pub request: RequestId,
    /// The client's trace, or a new one, with the request's span as parent.
    pub trace: TraceContext,
    /// The client's span, for exported traces. Not serialised, because no actor reads it.
    #[serde(skip)]
    pub parent: Option<TraceContext>,
    pub me: NodeId,
    /// The model's name or digest, as the client gave it.
    pub model: Label<NAME_BYTES_MAX>,
    pub prompt: Prompt,
    /// The arrival time. Every attempt renders the chat template with this time.
    pub arrived: Wall,
    /// The temperature in millionths, from 0 to 2,000,000.
    pub temperature_e6: u32,
    /// Top-p in millionths, from 1 to 1,000,000.
    pub top_p_e6: u32,
    /// The client's sampling seed. Random if absent.
    pub seed: Option<u64>,
    /// The maximum number of output tokens. If absent, the context length is the limit.
    pub max_tokens: Option<u32>,
    /// Stop sequences, which are excluded from the output.
    pub stops: Stops,
    pub options: Options,
    /// The parameters that the client set explicitly. The model's preset overrides the others.
    pub given: Given,
    /// The names of ignored client fields, for the request's step log.
    pub ignored: Label<REASON_BYTES_MAX>,
    /// The key's name and the client's own request id, for the step log.
    pub client: Label<REASON_BYTES_MAX>,
    /// The client's provider filter.
    pub wish: Option<NodeFilter>,
    /// The computers allowed to see the request.
    pub audience: Audience,
    /// Whether to report each provider to the gateway before sending it the job. Otherwise
    /// providers that do not accept are reported later.
    pub names_early: bool,
    /// Constraints on model selection, if the client requested `auto`.
    pub auto: Option<crate::router::Auto>,
    /// The salt that isolates prefix caching between tenants.
    pub tenant: Digest,
    /// The client's timeout between tokens.
    pub silence: Micros,
}

/// A message to a request.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Input {
    /// From the router: the result of a routing query.
    Routed {
        /// The attempt that sent the query.
        attempt: u32,
        /// The provider, or why there is none.
        choice: Result<Box<Choice>, NoRoute>,
        /// A subset of the rejected providers, for display in consoles.
        others: List<Other, OTHERS_MAX>,
    },
    /// From a session: the job's stream is open.
    Opened {
        attempt: u32,
        /// The local end of the stream.
        stream: StreamId,
    },
    /// From a session: the stream could not be opened.
    NotOpened { attempt: u32, why: NotOpened },
    /// From a stream or a worker: the provider's reply.
    Reply(JobReply),
    /// From a stream: the job upload is still making progress.
    Sending { attempt: u32 },
    /// From a stream: the stream has ended.
    StreamEnded { attempt: u32 },
    /// From a session: the provider is not answering pings. Its engine may still be running, but no
    /// replies arrive.
    Silent { attempt: u32 },
    /// From the gateway: the client disconnected.
    ClientGone,
    /// From the gateway: backpressure from the client's buffer has started or ended.
    Client(Flow),
    /// From the gateway: the last chunk is buffered for the client, so the next may be sent.
    Taken,
    /// From the gateway: restrict the request to this audience from now on.
    Narrow(Audience),
    /// From the router: the helpers for this attempt's prefill, or why there are none.
    Helpers {
        attempt: u32,
        chain: Result<Box<Chain>, NoHelper>,
    },
}

/// A backpressure signal from a bounded queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Flow {
    /// Pause until `Ready`.
    Full,
    /// Resume sending.
    Ready,
}

/// Why a request failed, worded for logs and consoles. The gateway maps it to a status code or an
/// error event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Failure {
    /// No live node advertises the model.
    #[error("no connected computer has the model")]
    UnknownModel,
    /// Prompt and answer exceed the model's context.
    #[error("too long for the model")]
    ContextExceeded {
        /// The context length in tokens.
        context: u32,
        /// The prompt length in tokens.
        prompt: u32,
    },
    /// Every provider is full.
    #[error("all computers with the model are busy")]
    Busy { retry_after_ms: u32 },
    /// The engine does not support a requested feature.
    #[error("the engine does not support this request")]
    Unsupported(Label<NAME_BYTES_MAX>),
    /// The request's audience excludes every provider.
    #[error("no allowed computer has the model")]
    OutsideAudience,
    /// The request gave up after provider failures.
    #[error("{why}")]
    ProvidersLost {
        /// The number of providers tried.
        attempts: u32,
        /// Why no further provider was tried.
        why: GaveUp,
        /// The last provider's engine error, if any. Only the client sees it, because it may
        /// quote the prompt.
        #[serde(skip)]
        engine_error: Option<EngineError>,
    },
    #[error("the model did not respond in time")]
    DeadlineExceeded,
    #[error("an internal error on this computer")]
    Internal,
    /// This node is shutting down, and the answer did not finish in time.
    #[error("mesh-node is stopping")]
    Stopping,
    /// The model was served in the named network, where this node's membership has ended.
    #[error("this computer is no longer a member of the model's network")]
    NotMember(Label<NAME_BYTES_MAX>),
    /// This node's user has reached the daily limit at every provider.
    #[error("{0}")]
    Limited(DailyLimit),
    /// Some providers report a daily limit, and another is paused or temporarily unavailable.
    #[error("{0} on one computer, and the others are paused or busy")]
    LimitedOrPaused(DailyLimit),
    /// A guest sent the request while this node's owner has lending paused.
    #[error("this computer is paused")]
    Paused,
    /// The client's key was revoked while its request was in progress.
    #[error("the key was revoked")]
    KeyRevoked,
    /// The client's in-flight requests have reserved the rest of its limit.
    #[error("requests in progress have reserved the rest of the limit")]
    Reserved,
    /// The named computer has the model but did not wake in time.
    #[error("the computer that has the model did not wake")]
    NotWoken(crate::Name),
    /// The gateway has found that the finished answer breaks this rule.
    #[error("the answer does not match its schema")]
    BreaksSchema(Label<NAME_BYTES_MAX>),
}

/// Why a stream to a provider could not be opened.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NotOpened {
    /// The local session with the provider rejected the job.
    Refused(Refusal),
    /// This node has reached its job limit at the provider.
    Full,
    /// The provider is not responding.
    Unanswered,
}

/// Why a request stopped failing over.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum GaveUp {
    /// The router has no other provider.
    #[error("no other computer is available")]
    NoneLeft,
    /// The provider's answer cannot be resumed elsewhere.
    #[error("no other computer can continue it")]
    NotResumable,
    /// Too many providers failed, so the request itself may be at fault.
    #[error("too many computers failed")]
    TooManyFailed,
    /// Providers accept the request but make no progress.
    #[error("it made no progress for too long")]
    NoProgress,
    /// The last provider's membership of the network has ended.
    #[error("the computer that was answering is no longer a member of the network")]
    Removed,
}

impl Input {
    #[must_use]
    pub const fn attempt(&self) -> Option<u32> {
        match self {
            Self::Reply(reply) => Some(reply.attempt()),
            Self::Routed { attempt, .. }
            | Self::Helpers { attempt, .. }
            | Self::Opened { attempt, .. }
            | Self::NotOpened { attempt, .. }
            | Self::Sending { attempt }
            | Self::StreamEnded { attempt }
            | Self::Silent { attempt } => Some(*attempt),
            Self::ClientGone | Self::Client(_) | Self::Taken | Self::Narrow(_) => None,
        }
    }

    #[must_use]
    pub fn class(&self) -> Class {
        match self {
            Self::Reply(reply) if reply.is_last() => Class::Control,
            Self::Reply(reply) => Class::Data(reply.weight()),
            Self::Routed { .. }
            | Self::Helpers { .. }
            | Self::Opened { .. }
            | Self::NotOpened { .. }
            | Self::Sending { .. }
            | Self::StreamEnded { .. }
            | Self::Silent { .. }
            | Self::ClientGone
            | Self::Client(_)
            | Self::Narrow(_)
            | Self::Taken => Class::Control,
        }
    }
}
