//! Commands to the HTTP server. Its own events start requests and are sent to them.

use crate::bounded::List;
use crate::limits::LISTED_MAX;
use crate::ports::control::Answer;
use crate::request_proxy::Failure;
use crate::{
    ActorName, Chat, ChatRequest, Class, Coalesce, EndReason, Micros, ModelAdvert, NodeId, QueryId,
    RequestId, Text, Usage,
};
use serde::{Deserialize, Serialize};

/// A command to the HTTP server.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Command {
    /// A provider accepted the job, so the response can begin.
    Started {
        request: RequestId,
        served_by: NodeId,
        /// The serving model.
        model: Box<ModelAdvert>,
        prompt_tokens: u32,
    },
    /// The next chunk of text. Never splits a character.
    Delta {
        request: RequestId,
        /// The chunk's byte offset in the answer, so that a lost Delta can be detected.
        offset: u64,
        text: Text,
    },
    /// The answer is complete.
    Finished {
        request: RequestId,
        reason: EndReason,
        usage: Usage,
        /// The total bytes of text sent, so that a lost final Delta can be detected.
        total: u64,
        /// How many providers contributed, and whether that affected the output.
        resumption: Resumption,
        /// The index of the stop string that matched, if any.
        stop: Option<u16>,
    },
    /// The request failed. No more output follows.
    Failed { request: RequestId, why: Failure },
    /// The models available to clients, from which the server answers. Models loading for the first
    /// time come last and are hidden from listings.
    Models(List<ModelAdvert, LISTED_MAX>),
    /// The response to a records request or a snapshot query.
    Answer { query: QueryId, answer: Box<Answer> },
    /// Another provider has taken over the answer.
    Moved {
        request: RequestId,
        served_by: NodeId,
    },
    /// Before `Started` or `Moved`: the provider ignores some parameters.
    Ignored {
        request: RequestId,
        /// The comma-separated parameter names.
        names: crate::Label<{ crate::limits::REASON_BYTES_MAX }>,
    },
    /// From the lender: the admission decision for a request.
    Verdict {
        request: RequestId,
        verdict: crate::lender::Verdict,
    },
    /// From the lender, once its rules are loaded: requests the model list.
    LenderReady,
    /// From an application actor: run a chat, and reply with the complete answer under this id.
    Chat(ActorName, u64, Box<Chat>),
    /// From an application actor: cancel this chat.
    CancelChat(ActorName, u64),
    /// A status update for a client that is waiting for text. Acknowledged by `Taken`, like a
    /// Delta.
    Interim(RequestId, Interim),
    /// Nodes that received the request but are not reported by `Started` or `Moved`.
    Seen {
        request: RequestId,
        nodes: Vec<NodeId>,
        /// Whether they are the helpers of a split model.
        are_helpers: bool,
    },
    /// From an application actor: like `Chat`, but streams events before the answer.
    StreamChat(ActorName, u64, Box<ChatRequest>),
    /// From an application actor: it is ready for this chat's next events.
    ContinueChat(ActorName, u64),
    /// From an application actor: restrict this chat to the given audience from now on.
    NarrowChat(ActorName, u64, crate::Audience),
    /// This provider is about to receive the request, and would forward it to an upstream server
    /// that may belong to a third party. Sent only if the request has `names_early`.
    Forwarded(RequestId, NodeId),
}

/// A status update while an answer has no new text. It is not part of the answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Interim {
    /// The provider is prefilling the prompt.
    Reading {
        /// The prefill progress.
        percent: u8,
        /// The estimated time remaining.
        left: Option<Micros>,
        /// The provider and its helpers, if they share the prefill.
        shared_by: Vec<NodeId>,
    },
    /// The next chunk of a tool call's JSON, which later text will contain in full.
    Preview(Text),
    /// The computer that has the model is being woken. Precedes `Started`.
    Waking {
        name: crate::Name,
        /// The time until the request times out.
        left: Micros,
    },
}

/// Failover statistics for an answer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resumption {
    /// The number of providers that contributed tokens.
    pub providers: u32,
    /// Whether the text is identical to what a single provider would have produced.
    pub exact: bool,
}

/// A Delta's position relative to the text already received.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeltaPosition {
    /// The Delta directly follows the received text.
    Next,
    /// The Delta is a duplicate.
    Repeat,
    /// Earlier text is missing, or the Delta partly overlaps it, which no sender does.
    Gap,
}

impl DeltaPosition {
    /// Classifies `len` bytes at `offset`, given `taken` contiguous bytes received so far.
    #[must_use]
    pub fn of(taken: u64, offset: u64, len: usize) -> Self {
        let end = u64::try_from(len)
            .ok()
            .and_then(|len| offset.checked_add(len));
        match end {
            Some(_) if offset == taken => Self::Next,
            Some(end) if end <= taken => Self::Repeat,
            Some(_) | None => Self::Gap,
        }
    }
}

impl Command {
    #[must_use]
    pub fn class(&self) -> Class {
        match self {
            Self::Delta { text, .. } | Self::Interim(_, Interim::Preview(text)) => {
                Class::Data(text.len() + 64)
            }
            Self::Interim(_, Interim::Reading { .. } | Interim::Waking { .. }) => Class::Data(64),
            Self::Models(_) => Class::Coalesce(Coalesce::Models),
            Self::Chat(.., chat) => Class::Data(chat.weight()),
            Self::StreamChat(.., request) => Class::Data(request.weight()),
            Self::CancelChat(..)
            | Self::ContinueChat(..)
            | Self::NarrowChat(..)
            | Self::Forwarded(..)
            | Self::Started { .. }
            | Self::Moved { .. }
            | Self::Seen { .. }
            | Self::Ignored { .. }
            | Self::Finished { .. }
            | Self::Failed { .. }
            | Self::Verdict { .. }
            | Self::LenderReady
            | Self::Answer { .. } => Class::Control,
        }
    }
}
