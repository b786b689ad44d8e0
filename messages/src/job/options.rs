//! Further options of a request. Nodes of the first release know none of them.

use crate::bounded::{List, TooLong};
use crate::limits::{BIASES_MAX, FORM_BYTES_MAX, VARIABLES_BYTES_MAX};
use crate::wire::cache::Transfer;
use crate::{Controls, Media, Prompt, Text, TokenId};
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};

/// How tokens are weighted before one is drawn, and what the answer consists of.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Options {
    /// What the answer consists of.
    pub output: Output,
    /// The format of its text.
    pub form: Form,
    /// Keep this many of the likeliest tokens; 0 keeps all.
    pub top_k: u32,
    /// Leave out tokens that are less likely than this fraction of the likeliest one, in
    /// millionths; absent: the engine's own choice.
    pub min_p_e6: Option<u32>,
    /// Subtracted from a token's logit for each time that it occurs in the answer, in millionths.
    pub frequency_penalty_e6: i32,
    /// Subtracted from the logit of a token that occurs in the answer, in millionths.
    pub presence_penalty_e6: i32,
    /// The logit of a recent token is divided by this, or multiplied where it is negative, in
    /// millionths; 0 and 1,000,000 change nothing.
    pub repeat_penalty_e6: u32,
    /// Added to the logits of these tokens, in millionths.
    pub biases: List<(TokenId, i32), BIASES_MAX>,
    /// Variables for the model's chat template, such as whether the model thinks: a JSON object, or
    /// nothing. At most [`VARIABLES_BYTES_MAX`].
    #[serde(deserialize_with = "bounded::<_, VARIABLES_BYTES_MAX>")]
    pub variables: Text,
    /// Pictures or a recording. Only a provider whose model takes them is asked.
    pub media: Media,
    /// What only providers of [`JobLevel::Controls`] apply.
    pub controls: Controls,
    /// Whether the asking peer has announced that it reads the reply `Usage`. The provider's
    /// session sets this; no frame carries it.
    pub peer_reads_usage: bool,
    /// The same for the replies `Progress` and `Preview`.
    pub peer_reads_progress: bool,
    /// The same for the replies `Keeps` and `Copied`.
    pub peer_moves_caches: bool,
    /// What only providers of [`JobLevel::Caches`] get.
    pub transfer: Transfer,
    /// Whether the asking peer reads the reply `Helpers`. The provider's session sets this.
    pub peer_reads_helpers: bool,
    /// What only providers of [`JobLevel::Scopes`] get.
    pub scope: crate::Scope,
}

/// Which jobs a node takes. Each level includes those before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum JobLevel {
    /// Chats and raw texts without options.
    #[default]
    Plain,
    /// Jobs with options.
    Options,
    /// Reranking, infill and the times of words.
    Tasks,
    /// Jobs with [`Controls`]. No job requires this level, but some prefer it.
    Controls,
    /// Jobs that follow an answer, or copy a cache.
    Caches,
    /// Jobs with a [`Scope`](crate::Scope). No job requires this level.
    Scopes,
}

impl JobLevel {
    /// The lowest level that serves a job.
    #[must_use]
    pub fn of(prompt: &Prompt, options: &Options) -> Self {
        if options.transfer.follow.is_some() {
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

/// [`Options`] as a frame has them: nodes that know no media read this form.
#[derive(Serialize, Deserialize)]
#[serde(remote = "Options")]
pub(crate) struct OptionFields {
    output: Output,
    form: Form,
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
}

/// What an answer consists of. It is always text, so that another provider can resume it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Output {
    /// What the model writes.
    #[default]
    Text,
    /// A line for each token: the token itself, then this many of the likeliest ones, separated by
    /// blanks. Each is written as its bytes in base64, `:`, and the natural logarithm of its
    /// probability.
    Scores(u8),
    /// The embedding vector of the prompt: 32-bit numbers, little endian, in base64.
    Embedding,
    /// The ids of the prompt's tokens, each on a line.
    Tokens,
    /// How well the document of a [`Prompt::Pair`] matches its query: one decimal number.
    Relevance,
    /// A transcript whose lines have the times of their words.
    Words,
}

/// The format of an answer's text, after the model's reasoning. A schema, a grammar or a list of
/// tools has at most [`FORM_BYTES_MAX`] bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Form {
    /// Any text.
    #[default]
    Free,
    /// JSON that matches a schema.
    Json(#[serde(deserialize_with = "bounded::<_, FORM_BYTES_MAX>")] Text),
    /// Text that matches a grammar, in the Lark syntax of llguidance.
    Grammar(#[serde(deserialize_with = "bounded::<_, FORM_BYTES_MAX>")] Text),
    /// Tool calls, each as JSON that matches a schema, between `<tool_call>` and `</tool_call>`.
    Calls {
        /// The tools: a JSON array of objects with a `name` and the schema of `parameters`.
        #[serde(deserialize_with = "bounded::<_, FORM_BYTES_MAX>")]
        tools: Text,
        /// Whether the answer must be a call. Otherwise only a call that the model begins has this
        /// form.
        required: bool,
        /// Whether there may be several calls.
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
    /// Whether all options have their defaults.
    #[must_use]
    pub fn are_none(&self) -> bool {
        *self == Self::default()
    }

    /// Whether only a provider that knows options can serve the request. Those that
    /// [`Self::dropped_at`] names do not count: the prompt describes the form of calls as well, and
    /// many templates use no variables.
    #[must_use]
    pub fn are_needed(&self) -> bool {
        let form = match &self.form {
            Form::Calls { .. } => Form::Free,
            form @ (Form::Free | Form::Json(_) | Form::Grammar(_)) => form.clone(),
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

    /// The parameters that a provider of this level answers without, by their names for clients.
    #[must_use]
    pub fn dropped_at(&self, level: JobLevel) -> Vec<&'static str> {
        let it = &self.controls;
        let has_window = self.has_repeat_penalty() && it.repeat_last_n.is_some();
        let has_calls = matches!(self.form, Form::Calls { .. });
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

    /// Whether one of the controls changes the answer.
    #[must_use]
    pub fn has_controls(&self) -> bool {
        !self.dropped_at(JobLevel::Tasks).is_empty()
    }

    /// Whether the repeat penalty changes any logit.
    #[must_use]
    pub const fn has_repeat_penalty(&self) -> bool {
        !matches!(self.repeat_penalty_e6, 0 | 1_000_000)
    }

    /// About how many bytes they take in a queue. The bytes of media are shared, and count against
    /// a budget of whoever received them.
    #[must_use]
    pub fn weight(&self) -> usize {
        let form = match &self.form {
            Form::Free => 0,
            Form::Json(text) | Form::Grammar(text) | Form::Calls { tools: text, .. } => text.len(),
        };
        let controls = self.controls.schema.len() + self.controls.deferred_tools.len();
        form + controls + self.variables.len() + self.biases.len() * 8 + self.media.files.len() * 72
    }
}
