//! One inference job and its results.

mod controls;
mod infill;
mod media;
mod options;
mod segment;

pub use controls::{Controls, Dry, Xtc};
pub use infill::{Infill, SourceFile};
pub use media::{Attachment, Media, MediaKind, OtherBytes, Passage};
pub use options::{Form, JobLevel, Options, Output};
pub(crate) use options::{OptionFields, bounded};
pub use segment::{Segment, Word};

use crate::bounded::{Label, List, TooLong};
use crate::limits::{
    BATCH_TOKENS_MAX, MESSAGES_MAX, PROMPT_BYTES_MAX, REASON_BYTES_MAX, TOKEN_BYTES_MAX, TOKENS_MAX,
};
use crate::{Digest, JobId, ModelId, Name, Text, TraceContext, Wall};
use bytes::Bytes;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};

/// One entry of a model's vocabulary.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct TokenId(pub u32);

/// One generated token: its id, and the bytes that it adds to the text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenPiece {
    /// A later provider resumes from these ids.
    pub id: TokenId,
    /// Any bytes, at most [`TOKEN_BYTES_MAX`]: a character may be spread over several tokens.
    #[serde(deserialize_with = "token_bytes")]
    pub bytes: Bytes,
}

fn token_bytes<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Bytes, D::Error> {
    let bytes = Bytes::deserialize(deserializer)?;
    TooLong::check(bytes.len(), TOKEN_BYTES_MAX).map_err(D::Error::custom)?;
    Ok(bytes)
}

/// Consecutive tokens of one attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenBatch {
    /// The attempt that they belong to.
    pub attempt: u32,
    /// The position of the first one, counted from 0 over the whole answer, resumed part included.
    pub first: u32,
    /// The tokens at `first`, `first + 1`, …
    pub tokens: List<TokenPiece, BATCH_TOKENS_MAX>,
}

/// The role of a message's author.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    /// Instructions of the operator (`system`, `developer`).
    System,
    /// The user.
    User,
    /// The model.
    Assistant,
    /// The result of a tool.
    Tool,
}

/// One message of a chat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChatMessage {
    /// The author's role.
    pub role: Role,
    /// The text, verbatim.
    pub content: Text,
}

/// The input of a model.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Prompt {
    /// Messages for the model's chat template.
    Chat(List<ChatMessage, MESSAGES_MAX>),
    /// Text that the model continues as it stands.
    Raw(Text),
    /// A query and a document, for a model that scores how well they match.
    Pair {
        /// What is searched for.
        query: Text,
        /// What was found.
        document: Text,
    },
    /// Code with a gap that the model fills.
    Infill(Box<Infill>),
}

impl Prompt {
    /// The user's texts in it.
    #[must_use]
    pub fn texts(&self) -> Vec<&Text> {
        match self {
            Self::Chat(messages) => messages.iter().map(|message| &message.content).collect(),
            Self::Raw(text) => vec![text],
            Self::Pair { query, document } => vec![query, document],
            Self::Infill(infill) => infill.texts().collect(),
        }
    }

    /// The bytes of user text in it.
    #[must_use]
    pub fn len(&self) -> usize {
        match self {
            Self::Chat(messages) => messages.iter().map(|message| message.content.len()).sum(),
            Self::Raw(text) => text.len(),
            Self::Pair { query, document } => query.len() + document.len(),
            Self::Infill(infill) => infill.texts().map(Text::len).sum(),
        }
    }

    /// How many tokens it is likely to have: in most languages, one for four bytes.
    #[must_use]
    pub fn estimated_tokens(&self) -> u32 {
        u32::try_from(self.len() / 4).unwrap_or(u32::MAX)
    }

    /// Whether it holds no text at all.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// Rejects a prompt over the limit: no frame has room to resume such a job at another provider.
pub(crate) fn bounded_prompt<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Prompt, D::Error> {
    let prompt = Prompt::deserialize(deserializer)?;
    TooLong::check(prompt.len(), PROMPT_BYTES_MAX).map_err(D::Error::custom)?;
    Ok(prompt)
}

/// How tokens are drawn. Fractions are in millionths, so that equality is exact.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sampling {
    /// 0 takes the likeliest token; 1,000,000 is the model's own distribution; at most 2,000,000.
    pub temperature_e6: u32,
    /// Keep the likeliest tokens up to this mass; 1,000,000 keeps all.
    pub top_p_e6: u32,
    /// With the position, the only source of randomness: position `k` draws the same on any
    /// machine.
    pub seed: u64,
}

/// One attempt at one request, as it is sent to a worker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    /// The request and the attempt.
    pub id: JobId,
    /// The trace of the request, under a span of this attempt's own, which tells attempts apart.
    pub trace: TraceContext,
    /// The model, by digest.
    pub model: ModelId,
    /// The messages, verbatim: at most [`PROMPT_BYTES_MAX`].
    #[serde(deserialize_with = "bounded_prompt")]
    pub prompt: Prompt,
    /// The wall time that the chat template may show; the same in every attempt.
    pub template_time: Wall,
    /// How tokens are drawn.
    pub sampling: Sampling,
    /// Tokens of the answer at most, resumed ones included; absent: up to the context's end.
    pub max_tokens: Option<u32>,
    /// The tokens already received, in order from position 0.
    pub resume: List<TokenId, TOKENS_MAX>,
    /// The prompt digest that the first provider reported; absent on the first attempt.
    pub expect: Option<Digest>,
    /// Salts prefix reuse: jobs of different tenants share no cache. The provider's session binds
    /// it to the peer that asks.
    pub tenant: Digest,
    /// Further options of the answer.
    pub options: Options,
}

/// Tells whether two providers give byte-identical results: they do where the digests are equal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Compute {
    /// Weights, engine build, backend and batch-invariant settings.
    pub digest: Digest,
    /// Whether the engine reports token ids, so that another provider can resume from them.
    pub resumable: bool,
}

impl Compute {
    /// That of a model that no engine has in memory: its first request loads it.
    pub const NOT_LOADED: Self = Self {
        digest: Digest([0; 32]),
        resumable: true,
    };

    /// That of a model whose computer sleeps. It is only listed: no record and no route has it.
    pub const ASLEEP: Self = Self {
        digest: Digest([0xfe; 32]),
        resumable: true,
    };

    /// Whether a request for the model has to wake a computer.
    #[must_use]
    pub fn is_asleep(&self) -> bool {
        *self == Self::ASLEEP
    }

    /// That of a model that an engine reads for the first time, and has read so many percent of.
    /// Clients do not find the model in lists yet, and who asks for it hears when to ask again.
    #[must_use]
    pub fn coming(percent: u8) -> Self {
        let mut digest = [0xff; 32];
        digest[31] = percent.min(100);
        Self {
            digest: Digest(digest),
            resumable: true,
        }
    }

    /// How much of the model is read, if an engine reads it for the first time.
    #[must_use]
    pub fn percent_read(&self) -> Option<u8> {
        let percent = self.digest.0[31];
        (*self == Self::coming(percent)).then_some(percent)
    }

    /// Whether an engine reads the model for the first time.
    #[must_use]
    pub fn is_coming(&self) -> bool {
        self.percent_read().is_some()
    }

    /// Whether an engine has the model in memory.
    #[must_use]
    pub fn is_loaded(&self) -> bool {
        *self != Self::NOT_LOADED && !self.is_coming() && !self.is_asleep()
    }
}

/// Why a worker does not take a job, or gives it up, as the log and consoles of its node say it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    /// The worker is full. Another provider may have room, and this one after the given time.
    #[error("this node takes no more jobs at the moment")]
    Busy {
        /// Milliseconds after which a slot is likely.
        retry_after_ms: u32,
    },
    /// This node does not serve that model (any more).
    #[error("the model is not served here")]
    NoModel,
    /// Prompt and answer do not fit. A machine with more memory may have room for them.
    #[error("too long for the model")]
    ContextExceeded {
        /// The model's context in tokens.
        context: u32,
        /// The prompt in tokens.
        prompt: u32,
    },
    /// The prompt has other tokens here than at the first provider.
    #[error("the prompt has other tokens here")]
    PromptMismatch,
    /// The request asks for what this engine cannot do. The reason is for the client.
    #[error("the engine cannot do what is asked")]
    Unsupported(Label<REASON_BYTES_MAX>),
    /// The sender is not an admitted member.
    #[error("the peer is not an admitted member")]
    NotAdmitted,
    /// The engine failed or restarted under the job. Another attempt may succeed.
    #[error("the engine failed: {0}")]
    EngineFailed(Label<REASON_BYTES_MAX>),
    /// The consumer read nothing for too long.
    #[error("the peer has stopped reading the answer")]
    TooSlow,
    /// The node is leaving: ask another.
    #[error("this node is leaving")]
    Draining,
}

/// What a daily limit counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Counted {
    /// Requests.
    Requests,
    /// Tokens of prompts and of answers.
    Tokens,
}

impl Counted {
    /// The name of the limit, as commands have it.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Requests => "requests-per-day",
            Self::Tokens => "tokens-per-day",
        }
    }
}

/// A daily limit that is reached.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{who} has reached the limit of {most} {}", counted.name())]
pub struct DailyLimit {
    /// The person or the key.
    pub who: Name,
    /// What it counts.
    pub counted: Counted,
    /// How many a day.
    pub most: u64,
    /// The time until the next day begins.
    pub retry_after_secs: u32,
}

/// Why an answer ended by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EndReason {
    /// The model ended it, or a stop string did.
    Stop,
    /// `max_tokens` or the end of the context.
    Length,
}

/// Tokens spent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// Tokens of the rendered prompt.
    pub prompt: u32,
    /// Tokens of the answer.
    pub completion: u32,
    /// Tokens of the prompt that its provider had read for an earlier request.
    pub cached: u32,
}
