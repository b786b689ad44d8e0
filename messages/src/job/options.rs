//! Additional request options.

use crate::bounded::{List, TooLong};
use crate::limits::{BIASES_MAX, FORM_BYTES_MAX, VARIABLES_BYTES_MAX};
use crate::wire::cache::Transfer;
use crate::wire::prefill::Assignment;
use crate::{Controls, Media, Text, TokenId};
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};

/// Logit adjustments applied before sampling, and the output format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Options {
    pub output: Output,
    /// The constraint on the output text.
    pub form: Constraint,
    /// Keeps the `k` most likely tokens; 0 keeps all.
    pub top_k: u32,
    /// Drops tokens whose probability is below this fraction of the top token's, in millionths.
    /// `None` uses the engine's default.
    pub min_p_e6: Option<u32>,
    /// Subtracted from a token's logit once per occurrence in the answer, in millionths.
    pub frequency_penalty_e6: i32,
    /// Subtracted from the logit of a token that occurs in the answer, in millionths.
    pub presence_penalty_e6: i32,
    /// Divides the positive logits of recent tokens and multiplies negative ones, in millionths. 0
    /// and 1,000,000 disable it.
    pub repeat_penalty_e6: u32,
    /// Added to the logits of these tokens, in millionths.
    pub biases: List<(TokenId, i32), BIASES_MAX>,
    /// Chat template variables, such as whether to enable thinking: a JSON object, or empty. At
    /// most [`VARIABLES_BYTES_MAX`].
    #[serde(deserialize_with = "bounded::<_, VARIABLES_BYTES_MAX>")]
    pub variables: Text,
    /// Images or audio. The job is only routed to providers whose model accepts them.
    pub media: Media,
    /// Options that an upstream server may not apply.
    pub controls: Controls,
    pub transfer: Transfer,
    pub scope: crate::Scope,
    /// Identifies the requesting member's person, if named. Set by the provider's transport.
    pub person: Option<crate::Digest>,
    /// Set if the job only helps another computer's prefill.
    pub assignment: Option<Assignment>,
}

/// The kind of output. It is always encoded as text, so that another provider can resume it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Output {
    #[default]
    Text,
    /// One line per token: the sampled token, then this many top candidates, separated by spaces.
    /// Each entry is the token's bytes in base64, `:`, and its natural log probability.
    Scores(u8),
    /// The prompt's embedding, as base64-encoded little-endian 32-bit floats.
    Embedding,
    /// The prompt's token ids, one per line.
    Tokens,
    /// The relevance score of a [`crate::Prompt::Pair`], as one decimal number.
    Relevance,
    /// A transcript with word timestamps.
    Words,
}

/// A constraint on the output that follows the model's reasoning. A schema, grammar or tool list is
/// limited to [`FORM_BYTES_MAX`] bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Constraint {
    #[default]
    Free,
    /// JSON that matches a schema.
    Json(#[serde(deserialize_with = "bounded::<_, FORM_BYTES_MAX>")] Text),
    /// Text that matches a grammar in llguidance's Lark syntax.
    Grammar(#[serde(deserialize_with = "bounded::<_, FORM_BYTES_MAX>")] Text),
    /// Tool calls, each as JSON that matches a schema, between `<tool_call>` and `</tool_call>`.
    Calls {
        /// The tools: a JSON array of objects with a `name` and the schema of `parameters`.
        #[serde(deserialize_with = "bounded::<_, FORM_BYTES_MAX>")]
        tools: Text,
        /// Whether a tool call is required. Otherwise the constraint applies once the model starts
        /// one.
        required: bool,
        /// Whether multiple calls are allowed.
        several: bool,
    },
}

pub(crate) fn bounded<'de, D: Deserializer<'de>, const MAX: usize>(
    deserializer: D,
) -> Result<Text, D::Error> {
    let text = Text::deserialize(deserializer)?;
    TooLong::check(text.len(), MAX).map_err(D::Error::custom)?;
    Ok(text)
}

impl Options {
    /// Records the person in the requesting member's ticket.
    pub fn set_person(&mut self, name: &crate::Name) {
        let digest = || crate::Digest::of("mesh-node person", &[name.folded().as_bytes()]);
        self.person = (!name.is_empty()).then(digest);
    }

    /// The API names of the controls that affect the answer.
    #[must_use]
    pub fn control_names(&self) -> Vec<&'static str> {
        let it = &self.controls;
        let has_window = self.has_repeat_penalty() && it.repeat_last_n.is_some();
        let all = [
            ("repeat_last_n", has_window),
            ("dry_multiplier", it.dry.is_some()),
            ("xtc_probability", it.xtc.is_on()),
            ("budget_tokens", it.reasoning_budget.is_some()),
            ("stop.control_tokens", !it.stop_tokens.is_empty()),
            ("response_format", !it.schema.is_empty()),
            ("defer_loading", !it.deferred_tools.is_empty()),
        ];
        let set = all.into_iter().filter(|(_, is_set)| *is_set);
        set.map(|(name, _)| name).collect()
    }

    /// Whether any control affects the answer.
    #[must_use]
    pub fn has_controls(&self) -> bool {
        !self.control_names().is_empty()
    }

    /// Whether the repeat penalty changes any logit.
    #[must_use]
    pub const fn has_repeat_penalty(&self) -> bool {
        !matches!(self.repeat_penalty_e6, 0 | 1_000_000)
    }

    /// The approximate size in bytes, for queue accounting. Media bytes are shared, and count
    /// against their receiver's budget instead.
    #[must_use]
    pub fn weight(&self) -> usize {
        let form = match &self.form {
            Constraint::Free => 0,
            Constraint::Json(text)
            | Constraint::Grammar(text)
            | Constraint::Calls { tools: text, .. } => text.len(),
        };
        let controls = self.controls.schema.len() + self.controls.deferred_tools.len();
        form + controls + self.variables.len() + self.biases.len() * 8 + self.media.files.len() * 72
    }
}
