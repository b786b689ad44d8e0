//! An upper bound on the tokens of a request.

use crate::limits::TOKENS_MAX;
use crate::{MediaKind, Options, Output, Prompt};
use serde::{Deserialize, Serialize};

/// The most tokens that a request can take.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Demand {
    /// Of its prompt and its answer together.
    pub tokens: u64,
    /// Of its answer alone.
    pub answer: u64,
    /// Of its recording, which is read in many windows, so that the context does not bound it.
    pub sound: u64,
}

impl Demand {
    /// An upper bound from what is known before a model has read the prompt. `context` is the
    /// model's longest context, if it is known.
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
        // No token is shorter than a byte.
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

    /// The same demand, once the model's longest context is known.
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
/// The markers around one message.
const MARKER_TOKENS: u64 = 8;
/// The markers around one file of a code completion.
const INFILL_TOKENS: u64 = 32;
/// Bytes of sound for each token: a second counts ten tokens, and has 750 bytes at 6 kbit/s.
const SOUND_BYTES: u64 = 75;
