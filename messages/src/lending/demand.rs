//! An upper bound on a request's token usage.

use crate::limits::TOKENS_MAX;
use crate::{MediaKind, Options, Output, Prompt};
use serde::{Deserialize, Serialize};

/// The maximum number of tokens that a request can use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Demand {
    /// Prompt and completion tokens combined.
    pub tokens: u64,
    /// Completion tokens only.
    pub answer: u64,
    /// Audio tokens. Audio is processed in windows, so the context length does not bound them.
    pub sound: u64,
}

impl Demand {
    /// Computes an upper bound before the prompt is tokenised. `context` is the model's maximum
    /// context length, if known.
    #[must_use]
    pub fn of(
        prompt: &Prompt,
        options: &Options,
        max_tokens: Option<u32>,
        context: Option<u32>,
    ) -> Self {
        let context = context.map_or(TOKENS_MAX as u64, u64::from);
        let answer = match options.output {
            Output::Embedding | Output::Tokens | Output::Relevance => 0,
            Output::Text | Output::Scores(_) | Output::Words => {
                max_tokens.map_or(context, u64::from).min(context)
            }
        };
        // Every token is at least one byte.
        let text = prompt.len() as u64
            + match prompt {
                Prompt::Chat(all) => TEMPLATE_TOKENS + MARKER_TOKENS * all.len() as u64,
                Prompt::Raw(_) => MARKER_TOKENS,
                Prompt::Pair { .. } => TEMPLATE_TOKENS,
                Prompt::Infill(infill) => INFILL_TOKENS * (infill.files.len() as u64 + 1),
            };
        let (tokens, sound) = match options.media.kind() {
            None => ((text + answer).min(context), 0),
            Some(MediaKind::Picture) => (context, 0),
            Some(MediaKind::Sound | MediaKind::Speakers) => {
                let sound = options.media.length() as u64 / SOUND_BYTES;
                (answer + sound, sound)
            }
        };
        Self {
            tokens,
            answer,
            sound,
        }
    }

    /// Caps the demand to the model's maximum context length.
    #[must_use]
    pub fn within(self, context: u32) -> Self {
        let answer = self.answer.min(context.into());
        let tokens = match self.sound {
            0 => self.tokens.min(context.into()),
            sound => answer + sound,
        };
        Self {
            tokens,
            answer,
            ..self
        }
    }
}

/// A chat template may add a system prompt of its own.
const TEMPLATE_TOKENS: u64 = 512;
/// The special tokens around one message.
const MARKER_TOKENS: u64 = 8;
/// The special tokens around one file in a code completion.
const INFILL_TOKENS: u64 = 32;
/// Audio bytes per token: one second counts as ten tokens, and is 750 bytes at 6 kbit/s.
const SOUND_BYTES: u64 = 75;
