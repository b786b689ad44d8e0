//! The HTTP server. Its own events start requests and go to them.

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
    /// A provider accepted the job: the response may begin.
    Started {
        /// The request.
        request: RequestId,
        /// The node that serves it.
        served_by: NodeId,
        /// The model that serves it.
        model: Box<ModelAdvert>,
        /// How many tokens the prompt has.
        prompt_tokens: u32,
    },
    /// More text: whole characters only.
    Delta {
        /// The request.
        request: RequestId,
        /// Bytes of text sent before it: the next Delta reveals a lost one.
        offset: u64,
        /// The text.
        text: Text,
    },
    /// The answer is complete.
    Finished {
        /// The request.
        request: RequestId,
        /// Why it ended.
        reason: EndReason,
        /// Tokens spent.
        usage: Usage,
        /// Bytes of text sent in all: this reveals a lost last Delta.
        total: u64,
        /// How many providers contributed to the answer, and whether that changed it.
        resumption: Resumption,
        /// Which of the request's stops ended it; nothing where none did.
        stop: Option<u16>,
    },
    /// The request failed: there is no (more) answer.
    Failed {
        /// The request.
        request: RequestId,
        /// Why.
        why: Failure,
    },
    /// The models that a client may name. The server answers from this list.
    /// Those that are read for the first time come last, and are for no list.
    Models(List<ModelAdvert, LISTED_MAX>),
    /// The answer to a user's request about records, or to a snapshot query.
    Answer {
        /// The query that it answers.
        query: QueryId,
        /// The answer.
        answer: Box<Answer>,
    },
    /// Another provider goes on with the answer.
    Moved {
        /// The request.
        request: RequestId,
        /// The node that serves it now.
        served_by: NodeId,
    },
    /// Before `Started` or `Moved`: that provider answers without some parameters.
    Ignored {
        /// The request.
        request: RequestId,
        /// Their names, with commas between them.
        names: crate::Label<{ crate::limits::REASON_BYTES_MAX }>,
    },
    /// From the lender: whether a request may begin.
    Verdict {
        /// The request.
        request: RequestId,
        /// The verdict.
        verdict: crate::lender::Verdict,
    },
    /// From the lender, once it has its rules: tell it the models.
    LenderReady,
    /// From an application actor: ask a model, and send back its whole answer under this id.
    Chat(ActorName, u64, Box<Chat>),
    /// From an application actor: it has given that chat up.
    CancelChat(ActorName, u64),
    /// News for a client that waits for text. It is answered by `Taken`, like a Delta.
    Interim(RequestId, Interim),
    /// These nodes were sent the request, although neither `Started` nor `Moved` names them.
    Seen {
        /// The request.
        request: RequestId,
        /// The nodes.
        nodes: Vec<NodeId>,
        /// Whether they are the helpers of a split model.
        are_helpers: bool,
    },
    /// From an application actor: like `Chat`, with events before the answer.
    StreamChat(ActorName, u64, Box<ChatRequest>),
    /// From an application actor: it has taken the last events of that chat.
    ContinueChat(ActorName, u64),
    /// From an application actor: from now on, only these may see that chat.
    NarrowChat(ActorName, u64, crate::Audience),
    /// This provider is about to get the request, and would pass it to an upstream server that is
    /// not known to be its owner's. It is sent only where computers are named early.
    Forwarded(RequestId, NodeId),
    /// The provider that has just accepted is a released one, which does not name its helpers. The
    /// gateway takes them from the list of models.
    FollowHelpers(RequestId),
}

/// What happens while an answer has no new text. The answer is complete without it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Interim {
    /// The provider is reading the prompt.
    Reading {
        /// How much of it has been read.
        percent: u8,
        /// The estimated time for the rest.
        left: Option<Micros>,
    },
    /// More of the JSON of a tool call that later text will contain.
    Preview(Text),
    /// The computer that has the model is being woken. This comes before `Started`.
    Waking {
        /// What users call it.
        name: crate::Name,
        /// The time until the request gives up.
        left: Micros,
    },
}

/// How an answer came together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resumption {
    /// Providers that contributed tokens.
    pub providers: u32,
    /// Whether the text is what one provider alone would have produced.
    pub exact: bool,
}

/// Where a Delta stands to the text that was taken before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// It comes next.
    Next,
    /// All of it was taken before.
    Repeat,
    /// Text before it is missing, or it repeats a part and goes on: nothing sends that.
    Gap,
}

impl Place {
    /// The place of `len` bytes at `offset`, after `taken` bytes without a gap.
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
    /// Its delivery class.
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
            | Self::FollowHelpers(_)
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
