//! Messages to a request in progress.

use crate::bounded::{Label, List};
use crate::limits::{NAME_BYTES_MAX, REASON_BYTES_MAX};
use crate::preset::{Given, Stops};
use crate::router::{Choice, NoRoute, OTHERS_MAX, Other, Wish};
use crate::wire::latest::JobReply;
use crate::{
    Audience, Class, DailyLimit, Digest, Micros, NodeId, Options, Prompt, Refusal, RequestId,
    StreamId, TraceContext, Wall,
};
use serde::{Deserialize, Serialize};

/// The text of [`Failure::Unsupported`] when the request's audience excludes every provider.
pub const NONE_ALLOWED: &str = "The chosen computers cannot run this model by themselves right \
                                now. Choose another model, or allow more computers.";

/// Jobs that only follow an answer are numbered from here on, apart from the request's attempts.
pub const FOLLOWERS_FROM: u32 = 1 << 31;

/// What a request is built from.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Seed {
    /// Its id.
    pub request: RequestId,
    /// The client's trace, or one of its own, under the request's span.
    pub trace: TraceContext,
    /// The client's own span, for exported traces. No actor reads it, so nothing keeps it.
    #[serde(skip)]
    pub parent: Option<TraceContext>,
    /// This node.
    pub me: NodeId,
    /// The model's name or digest, as the client gave it.
    pub model: Label<NAME_BYTES_MAX>,
    /// The prompt.
    pub prompt: Prompt,
    /// When it arrived: the chat template's time in every attempt.
    pub arrived: Wall,
    /// 0 to 2,000,000.
    pub temperature_e6: u32,
    /// 1 to 1,000,000.
    pub top_p_e6: u32,
    /// The client's seed; absent: drawn.
    pub seed: Option<u64>,
    /// Tokens of the answer at most; absent: up to the context's end.
    pub max_tokens: Option<u32>,
    /// Texts that end the answer and are not part of it.
    pub stops: Stops,
    /// Further options of the answer.
    pub options: Options,
    /// Which of these the client has set. The model's preset overrides the others.
    pub given: Given,
    /// The names of the client's fields that have no effect, for the request's steps.
    pub ignored: Label<REASON_BYTES_MAX>,
    /// Which computer the client wants.
    pub wish: Option<Wish>,
    /// Who may see it.
    pub audience: Audience,
    /// Whether the gateway is told of each computer before that gets the request. Otherwise those
    /// that do not answer are named later.
    pub names_early: bool,
    /// What the model `auto` may be, if the client has asked for that.
    pub auto: Option<crate::router::Auto>,
    /// Salts prefix reuse.
    pub tenant: Digest,
    /// How long the client waits for the next token.
    pub silence: Micros,
}

/// A message to a request.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Input {
    /// From the router: the answer to a query.
    Routed {
        /// The attempt that asked.
        attempt: u32,
        /// The provider, or why there is none.
        choice: Result<Box<Choice>, NoRoute>,
        /// Some of the providers that were not chosen, for consoles.
        others: List<Other, OTHERS_MAX>,
    },
    /// From a session: the job's stream is open.
    Opened {
        /// The attempt.
        attempt: u32,
        /// This end of it.
        stream: StreamId,
    },
    /// From a session: no stream was opened.
    NotOpened {
        /// The attempt.
        attempt: u32,
        /// Why.
        why: NotOpened,
    },
    /// From a stream or a worker: the provider's reply.
    Reply(JobReply),
    /// From a stream: the job is still being sent, and some of it has arrived.
    Sending {
        /// The attempt.
        attempt: u32,
    },
    /// From a stream: nothing more will come.
    StreamEnded {
        /// The attempt.
        attempt: u32,
    },
    /// From a session: the provider's node does not answer pings. Its engine may work, but none of
    /// its replies arrive.
    Silent {
        /// The attempt.
        attempt: u32,
    },
    /// From the gateway: the client went away.
    ClientGone,
    /// From the gateway: the client's buffer is full, or has room again.
    Client(Flow),
    /// From the gateway: the last text is in the client's buffer, and the next may be sent.
    Taken,
    /// From the gateway: from now on, only these may see the request.
    Narrow(Audience),
}

/// Whether a bounded queue takes more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Flow {
    /// Stop until Ready.
    Full,
    /// Go on.
    Ready,
}

/// Why a request failed, as the log and consoles say it. The gateway turns it into a status or an
/// error event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Failure {
    /// No live node advertises such a model.
    #[error("no connected computer has the model")]
    UnknownModel,
    /// Prompt and answer exceed the model's context.
    #[error("too long for the model")]
    ContextExceeded {
        /// Tokens of context.
        context: u32,
        /// Tokens of the prompt.
        prompt: u32,
    },
    /// Every provider is full.
    #[error("all computers with the model are busy")]
    Busy {
        /// Milliseconds after which to ask again.
        retry_after_ms: u32,
    },
    /// The request asks for what the engine cannot do.
    #[error("the engine does not support this request")]
    Unsupported(Label<NAME_BYTES_MAX>),
    /// Providers failed, and no other one is tried.
    #[error("{why}")]
    ProvidersLost {
        /// How many were tried.
        attempts: u32,
        /// Why no other one.
        why: GaveUp,
        /// What the last provider's engine said, if it failed. It is for the client alone: released
        /// consoles decode this type, and an engine may quote the prompt.
        #[serde(skip)]
        engine_error: Option<Label<REASON_BYTES_MAX>>,
    },
    /// No token came in time.
    #[error("the model did not respond in time")]
    DeadlineExceeded,
    /// A defect of this node.
    #[error("an internal error on this computer")]
    Internal,
    /// This node stops, and the answer did not end in time.
    #[error("mesh-node is stopping")]
    Stopping,
    /// It was served in the network of this name, and this node is no member there any more.
    #[error("this computer is no longer a member of the model's network")]
    NotMember(Label<NAME_BYTES_MAX>),
    /// Each provider has given this node's person all that it gives in a day.
    #[error("{0}")]
    Limited(DailyLimit),
    /// Some providers name a limit, and another one is paused or unavailable for now.
    #[error("{0} on one computer, and the others are paused or busy")]
    LimitedOrPaused(DailyLimit),
    /// A guest asks while this node's owner lends nothing.
    #[error("this computer is paused")]
    Paused,
    /// The client's key was revoked while its request was in progress.
    #[error("the key was revoked")]
    KeyRevoked,
    /// The client's running requests may use up the rest of its limit.
    #[error("requests in progress have reserved the rest of the limit")]
    Reserved,
    /// The computer of this name has the model, and did not wake in time.
    #[error("the computer that has the model did not wake")]
    NotWoken(crate::Name),
}

/// Why no stream to a provider opens.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NotOpened {
    /// This node's session with the provider refuses the job.
    Refused(Refusal),
    /// The provider is of a release that cannot do what the job asks.
    Outdated,
    /// The provider has all the jobs of this node that it may.
    Full,
    /// The provider does not answer.
    Unanswered,
}

/// Why a request that lost its providers tries no other one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum GaveUp {
    /// The router knows no other one.
    #[error("no other computer is available")]
    NoneLeft,
    /// Its provider cannot hand the answer over.
    #[error("no other computer can continue it")]
    NotResumable,
    /// Too many have failed: the request itself may be at fault.
    #[error("too many computers failed")]
    TooManyFailed,
    /// Providers accept it, and none makes progress.
    #[error("it made no progress for too long")]
    NoProgress,
    /// Its provider was the last one, and is no member of the network any more.
    #[error("the computer that was answering is no longer a member of the network")]
    Removed,
}

impl Input {
    /// The attempt that it is about, if any.
    #[must_use]
    pub const fn attempt(&self) -> Option<u32> {
        match self {
            Self::Reply(reply) => Some(reply.attempt()),
            Self::Routed { attempt, .. }
            | Self::Opened { attempt, .. }
            | Self::NotOpened { attempt, .. }
            | Self::Sending { attempt }
            | Self::StreamEnded { attempt }
            | Self::Silent { attempt } => Some(*attempt),
            Self::ClientGone | Self::Client(_) | Self::Taken | Self::Narrow(_) => None,
        }
    }

    /// Its delivery class.
    #[must_use]
    pub fn class(&self) -> Class {
        match self {
            Self::Reply(reply) if reply.is_last() => Class::Control,
            Self::Reply(reply) => Class::Data(reply.weight()),
            Self::Routed { .. }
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
