//! One inference job and its results.

mod controls;
mod infill;
mod media;
mod options;
mod segment;

pub use controls::{Controls, Dry, Xtc};
pub use infill::{Infill, SourceFile};
pub use media::{Attachment, Media, MediaKind, OtherBytes, Passage};
pub(crate) use options::bounded;
pub use options::{Constraint, Options, Output};
pub use segment::{Segment, Word};

use crate::bounded::{Label, List, TooLong};
use crate::limits::{
    BATCH_TOKENS_MAX, MESSAGES_MAX, PROMPT_BYTES_MAX, REASON_BYTES_MAX, TOKEN_BYTES_MAX, TOKENS_MAX,
};
use crate::unserved::EngineError;
use crate::{Digest, JobId, ModelId, Name, Text, TraceContext, Wall};
use bytes::Bytes;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};

/// An index into a model's vocabulary.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct TokenId(pub u32);

/// One generated token: its id, and the bytes that it adds to the text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenPiece {
    /// The token id, from which a later provider can resume.
    pub id: TokenId,
    /// Raw bytes, at most [`TOKEN_BYTES_MAX`]. A character may span several tokens.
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
    pub attempt: u32,
    /// The first token's zero-based position in the whole answer, including resumed tokens.
    pub first: u32,
    /// The tokens at `first`, `first + 1`, …
    pub tokens: List<TokenPiece, BATCH_TOKENS_MAX>,
}

/// The role of a message's author.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    /// Operator instructions (`system`, `developer`).
    System,
    User,
    Assistant,
    /// A tool result.
    Tool,
}

/// One chat message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChatMessage {
    pub role: Role,
    /// The text, verbatim.
    pub content: Text,
}

/// A model's input.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Prompt {
    /// Messages for the model's chat template.
    Chat(List<ChatMessage, MESSAGES_MAX>),
    /// Raw text for the model to continue.
    Raw(Text),
    /// A query and a document, for a reranking model.
    Pair { query: Text, document: Text },
    /// Code with a gap that the model fills.
    Infill(Box<Infill>),
}

impl Prompt {
    /// All user-supplied text in the prompt.
    #[must_use]
    pub fn texts(&self) -> Vec<&Text> {
        match self {
            Self::Chat(messages) => messages.iter().map(|message| &message.content).collect(),
            Self::Raw(text) => vec![text],
            Self::Pair { query, document } => vec![query, document],
            Self::Infill(infill) => infill.texts().collect(),
        }
    }

    /// The total length of the user-supplied text, in bytes.
    #[must_use]
    pub fn len(&self) -> usize {
        match self {
            Self::Chat(messages) => messages.iter().map(|message| message.content.len()).sum(),
            Self::Raw(text) => text.len(),
            Self::Pair { query, document } => query.len() + document.len(),
            Self::Infill(infill) => infill.texts().map(Text::len).sum(),
        }
    }

    /// Estimates the token count at four bytes per token, which suits most languages.
    #[must_use]
    pub fn estimated_tokens(&self) -> u32 {
        u32::try_from(self.len() / 4).unwrap_or(u32::MAX)
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// Rejects an oversized prompt, because resuming its job elsewhere would not fit in a frame.
pub(crate) fn bounded_prompt<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Prompt, D::Error> {
    let prompt = Prompt::deserialize(deserializer)?;
    TooLong::check(prompt.len(), PROMPT_BYTES_MAX).map_err(D::Error::custom)?;
    Ok(prompt)
}

/// Sampling parameters. Fractions are in millionths, so that equality is exact.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sampling {
    /// 0 is greedy, 1,000,000 is the model's own distribution, and the maximum is 2,000,000.
    pub temperature_e6: u32,
    /// The cumulative probability for nucleus sampling; 1,000,000 keeps all tokens.
    pub top_p_e6: u32,
    /// Randomness depends only on the seed and position, so draws are the same on every machine.
    pub seed: u64,
}

/// One attempt of a request, as sent to a worker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    /// The request and the attempt.
    pub id: JobId,
    /// The request's trace context, with a separate span for each attempt.
    pub trace: TraceContext,
    /// The model, by digest.
    pub model: ModelId,
    /// The messages, verbatim: at most [`PROMPT_BYTES_MAX`].
    #[serde(deserialize_with = "bounded_prompt")]
    pub prompt: Prompt,
    /// The wall time that the chat template may show; the same in every attempt.
    pub template_time: Wall,
    pub sampling: Sampling,
    /// Maximum tokens to generate, including resumed ones. `None` means until the context is full.
    pub max_tokens: Option<u32>,
    /// The tokens already received, in order from position 0.
    pub resume: List<TokenId, TOKENS_MAX>,
    /// The prompt digest that the first provider reported; absent on the first attempt.
    pub expect: Option<Digest>,
    /// Salts the prefix cache, so that tenants never share it. The provider's session binds it to
    /// the requesting peer.
    pub tenant: Digest,
    pub options: Options,
}

/// Providers with equal compute digests produce byte-identical results.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Compute {
    /// Weights, engine build, backend and batch-invariant settings.
    pub digest: Digest,
    /// Whether the engine reports token ids, so that another provider can resume from them.
    pub resumable: bool,
}

impl Compute {
    /// Marks a model that is not loaded. Its first request loads it.
    pub const NOT_LOADED: Self = Self {
        digest: Digest([0; 32]),
        resumable: true,
    };

    /// Marks a model on a sleeping computer. Used only in listings, never in records or routes.
    pub const ASLEEP: Self = Self {
        digest: Digest([0xfe; 32]),
        resumable: true,
    };

    /// Whether a request for the model has to wake a computer.
    #[must_use]
    pub fn is_asleep(&self) -> bool {
        *self == Self::ASLEEP
    }

    /// Marks a model that is loading for the first time, with its progress in percent. It is not
    /// listed yet, and clients that request it are told when to retry.
    #[must_use]
    pub fn coming(percent: u8) -> Self {
        let mut digest = [0xff; 32];
        digest[31] = percent.min(100);
        Self {
            digest: Digest(digest),
            resumable: true,
        }
    }

    /// The load progress in percent, if the model is loading for the first time.
    #[must_use]
    pub fn percent_read(&self) -> Option<u8> {
        let percent = self.digest.0[31];
        (*self == Self::coming(percent)).then_some(percent)
    }

    /// Whether the model is loading for the first time.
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

/// Why a worker rejects or aborts a job. The messages appear in its node's log and consoles.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    /// The worker is at capacity. Try another provider, or retry after the given delay.
    #[error("this node takes no more jobs at the moment")]
    Busy {
        /// Estimated milliseconds until a slot is free.
        retry_after_ms: u32,
    },
    /// This node does not serve the model.
    #[error("the model is not served here")]
    NoModel,
    /// The prompt and answer exceed the context. They may fit on a machine with more memory.
    #[error("too long for the model")]
    ContextExceeded {
        /// The context length in tokens.
        context: u32,
        /// The prompt length in tokens.
        prompt: u32,
    },
    /// The prompt tokenises differently here than at the first provider.
    #[error("the prompt has other tokens here")]
    PromptMismatch,
    /// The engine does not support the request. The reason is passed to the client.
    #[error("the engine cannot do what is asked")]
    Unsupported(Label<REASON_BYTES_MAX>),
    /// The sender is not an admitted member.
    #[error("the peer is not an admitted member")]
    NotAdmitted,
    /// The engine failed or restarted during the job. A retry may succeed.
    #[error("the engine failed: {0}")]
    EngineFailed(EngineError),
    /// The consumer read nothing for too long.
    #[error("the peer has stopped reading the answer")]
    TooSlow,
    /// The node is shutting down. Try another provider.
    #[error("this node is leaving")]
    Draining,
    /// The requesting user has reached a daily limit at this provider.
    #[error("a daily limit is reached")]
    Limited(DailyLimit),
    /// The request needs a newer version than the provider has.
    #[error("this node needs an update to understand the request")]
    NotUnderstood,
}

/// The quantity that a daily limit applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Counted {
    Requests,
    /// Prompt and completion tokens.
    Tokens,
}

impl Counted {
    /// The limit's name in commands.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Requests => "requests-per-day",
            Self::Tokens => "tokens-per-day",
        }
    }
}

/// A daily limit has been reached.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{who} has reached the limit of {most} {}", counted.name())]
pub struct DailyLimit {
    /// The person or API key.
    pub who: Name,
    /// The limited quantity.
    pub counted: Counted,
    /// The daily maximum.
    pub most: u64,
    /// The time until the next day begins.
    pub retry_after_secs: u32,
}

/// Why generation finished.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EndReason {
    /// The model stopped, or a stop string matched.
    Stop,
    /// `max_tokens` or the context limit was reached.
    Length,
}

/// Token usage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// Tokens in the rendered prompt.
    pub prompt: u32,
    /// Generated tokens.
    pub completion: u32,
    /// Prompt tokens served from the provider's KV cache.
    pub cached: u32,
}
