//! Additional request options. The first release supports none of them.

use crate::bounded::{List, TooLong};
use crate::limits::{BIASES_MAX, FORM_BYTES_MAX, VARIABLES_BYTES_MAX};
use crate::wire::cache::Transfer;
use crate::wire::prefill::Assignment;
use crate::{Controls, Media, Prompt, Text, TokenId};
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
    /// Options applied only by providers at [`JobLevel::Controls`].
    pub controls: Controls,
    /// Whether the requesting peer supports `Usage` replies. Set by the provider's session, and
    /// never sent in a frame.
    pub peer_reads_usage: bool,
    /// Whether the requesting peer supports `Progress` and `Preview` replies.
    pub peer_reads_progress: bool,
    /// Whether the requesting peer supports `Keeps` and `Copied` replies.
    pub peer_moves_caches: bool,
    /// Sent only to providers at [`JobLevel::Caches`].
    pub transfer: Transfer,
    /// Whether the requesting peer supports `Helpers` replies. Set by the provider's session.
    pub peer_reads_helpers: bool,
    /// Sent only to providers at [`JobLevel::Scopes`].
    pub scope: crate::Scope,
    /// Identifies the requesting member's person, if named. Set by the provider's transport.
    pub person: Option<crate::Digest>,
    /// Whether the requesting peer supports `Shares` replies. Set by the provider's session.
    pub peer_shares_prefill: bool,
    /// Set if the job only helps another computer's prefill.
    pub assignment: Option<Assignment>,
}

/// The job features that a node supports. Each level includes the previous ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum JobLevel {
    /// Chat and raw prompts without options.
    #[default]
    Plain,
    /// Jobs with options.
    Options,
    /// Reranking, infill and word timestamps.
    Tasks,
    /// Jobs with [`Controls`]. No job requires this level, but some prefer it.
    Controls,
    /// Jobs that follow an answer or copy a KV cache.
    Caches,
    /// Jobs with a [`Scope`](crate::Scope). Only background jobs require this level.
    Scopes,
    /// Jobs that help another computer's prefill.
    Prefill,
}

impl JobLevel {
    /// The lowest level that can serve a job.
    #[must_use]
    pub fn of(prompt: &Prompt, options: &Options) -> Self {
        if options.assignment.is_some() {
            Self::Prefill
        } else if options.scope.is_background {
            Self::Scopes
        } else if options.transfer.follow.is_some() {
            Self::Caches
        } else if matches!(prompt, Prompt::Pair { .. } | Prompt::Infill(_))
            || matches!(options.output, Output::Relevance | Output::Words)
        {
            Self::Tasks
        } else if options.are_needed() {
            Self::Options
        } else {
            Self::Plain
        }
    }

    /// The lowest level that drops none of these options.
    #[must_use]
    pub fn applying(options: &Options) -> Self {
        if options.has_controls() {
            Self::Controls
        } else if options.are_needed() || !options.dropped_at(Self::Plain).is_empty() {
            Self::Options
        } else {
            Self::Plain
        }
    }
}

/// The wire format of [`Options`], compatible with nodes that do not support media.
#[derive(Serialize, Deserialize)]
#[serde(remote = "Options")]
pub(crate) struct OptionFields {
    output: Output,
    form: Constraint,
    top_k: u32,
    min_p_e6: Option<u32>,
    frequency_penalty_e6: i32,
    presence_penalty_e6: i32,
    repeat_penalty_e6: u32,
    biases: List<(TokenId, i32), BIASES_MAX>,
    #[serde(deserialize_with = "bounded::<_, VARIABLES_BYTES_MAX>")]
    variables: Text,
    #[serde(skip)]
    media: Media,
    #[serde(skip)]
    controls: Controls,
    #[serde(skip)]
    peer_reads_usage: bool,
    #[serde(skip)]
    peer_reads_progress: bool,
    #[serde(skip)]
    peer_moves_caches: bool,
    #[serde(skip)]
    transfer: Transfer,
    #[serde(skip)]
    peer_reads_helpers: bool,
    #[serde(skip)]
    scope: crate::Scope,
    #[serde(skip)]
    person: Option<crate::Digest>,
    #[serde(skip)]
    peer_shares_prefill: bool,
    #[serde(skip)]
    assignment: Option<Assignment>,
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
    /// The relevance score of a [`Prompt::Pair`], as one decimal number.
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

    /// Whether all options have their defaults.
    #[must_use]
    pub fn are_none(&self) -> bool {
        *self == Self::default()
    }

    /// Whether the request needs a provider that supports options. Ignores those listed by
    /// [`Self::dropped_at`]: the prompt also describes the tool call format, and many templates use
    /// no variables.
    #[must_use]
    pub fn are_needed(&self) -> bool {
        let form = match &self.form {
            Constraint::Calls { .. } => Constraint::Free,
            form @ (Constraint::Free | Constraint::Json(_) | Constraint::Grammar(_)) => {
                form.clone()
            }
        };
        let needed = Self {
            form,
            variables: Text::default(),
            controls: Controls::default(),
            transfer: Transfer::default(),
            scope: crate::Scope::default(),
            ..self.clone()
        };
        !needed.are_none()
    }

    /// The API names of the parameters that a provider at this level ignores.
    #[must_use]
    pub fn dropped_at(&self, level: JobLevel) -> Vec<&'static str> {
        let it = &self.controls;
        let has_window = self.has_repeat_penalty() && it.repeat_last_n.is_some();
        let has_calls = matches!(self.form, Constraint::Calls { .. });
        let [options, controls] = [JobLevel::Options, JobLevel::Controls].map(|it| level < it);
        let all = [
            ("tool_choice", options && has_calls),
            (
                "chat_template_kwargs",
                options && !self.variables.is_empty(),
            ),
            ("repeat_last_n", controls && has_window),
            ("dry_multiplier", controls && it.dry.is_some()),
            ("xtc_probability", controls && it.xtc.is_on()),
            ("budget_tokens", controls && it.reasoning_budget.is_some()),
            (
                "stop.control_tokens",
                controls && !it.stop_tokens.is_empty(),
            ),
            ("response_format", controls && !it.schema.is_empty()),
            ("defer_loading", controls && !it.deferred_tools.is_empty()),
        ];
        let dropped = all.into_iter().filter(|(_, is_dropped)| *is_dropped);
        dropped.map(|(name, _)| name).collect()
    }

    /// Whether any control affects the answer.
    #[must_use]
    pub fn has_controls(&self) -> bool {
        !self.dropped_at(JobLevel::Tasks).is_empty()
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
