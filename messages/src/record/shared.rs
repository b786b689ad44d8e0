//! Prompts and tool permissions shared between members. As in
//! [`Capabilities`](crate::Capabilities), fields are encoded separately, so a malformed field falls
//! back to its default.

use super::RecordError;
use super::fields::{Field, decode_fields, encode_fields, field, fields, value};
use crate::bounded::{Label, List};
use crate::limits::{
    COMMAND_BYTES_MAX, COMMANDS_MAX, NAME_BYTES_MAX, PROMPT_TEXT_BYTES_MAX, RECORD_BYTES_MAX,
};
use bytes::Bytes;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The value of a `Prompt` record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SharedPrompt {
    pub name: Label<NAME_BYTES_MAX>,
    /// The system message.
    pub system: Label<PROMPT_TEXT_BYTES_MAX>,
    /// The prefix of the user's first message.
    pub user: Label<PROMPT_TEXT_BYTES_MAX>,
    /// Marks the prompt with this id as removed, even if another author wrote it. Deletions expire
    /// after a month, so a node that kept the prompt could resurrect it.
    pub removed: bool,
    /// The tools that clients should offer with the prompt, or `None` if unspecified.
    pub tools: Option<PromptTools>,
}

/// A prompt's tool names. Agents use a few dozen, and the prompt text must fit in the record too.
pub type PromptTools = List<Label<64>, 32>;

impl SharedPrompt {
    /// Encodes the record value. Without tools their field is omitted, so that a stored prompt
    /// at the size limit can still be edited.
    ///
    /// # Errors
    /// [`RecordError::TooLarge`] if the encoded fields exceed the size limit.
    pub fn encode(&self) -> Result<Bytes, RecordError> {
        let mut all = vec![
            field(1, &self.name),
            field(2, &self.system),
            field(3, &self.user),
            field(4, &self.removed),
        ];
        all.extend(self.tools.is_some().then(|| field(5, &self.tools)));
        encode_fields(&all, RECORD_BYTES_MAX)
    }

    /// Decodes a record value. Malformed fields keep their defaults.
    pub fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let mut read = Self::default();
        for Field { tag, body } in &decode_fields(bytes, RECORD_BYTES_MAX)? {
            match tag {
                1 => read.name = value(body),
                2 => read.system = value(body),
                3 => read.user = value(body),
                4 => read.removed = value(body),
                5 => read.tools = value(body),
                _ => {}
            }
        }
        Ok(read)
    }
}

/// A tool's permission level. Later variants are stricter.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum ToolMode {
    /// Always run without asking the user.
    AcceptAll,
    /// Ask the user, except for pre-approved commands. Also the fallback for a malformed mode.
    #[default]
    Ask,
    /// Never run.
    Denied,
}

/// The value of a `ToolPermission` record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ToolPermission {
    pub mode: ToolMode,
    /// Commands that run without asking the user. They must match exactly.
    pub always_accept: List<Label<COMMAND_BYTES_MAX>, COMMANDS_MAX>,
    /// Marks the author's setting as cleared. Deletions expire after a month, so a node that kept
    /// the setting could resurrect it.
    pub unset: bool,
}

fields!(ToolPermission, RECORD_BYTES_MAX, {
    1 => mode,
    2 => always_accept,
    3 => unset,
});
