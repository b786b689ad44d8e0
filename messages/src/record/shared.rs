//! What members share: prompts and tool permissions. Each field is encoded separately, as those of
//! [`Capabilities`](crate::Capabilities): one that cannot be read becomes its default, and the rest
//! survives.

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
    /// What people call it.
    pub name: Label<NAME_BYTES_MAX>,
    /// The system message.
    pub system: Label<PROMPT_TEXT_BYTES_MAX>,
    /// What a user's first message begins with.
    pub user: Label<PROMPT_TEXT_BYTES_MAX>,
    /// The author removes the prompt of this id, also where another author wrote it. Nodes forget a
    /// deletion after a month, and one that kept the prompt could bring it back.
    pub removed: bool,
    /// The tools that a program should offer with it. Nothing where the record does not say, as
    /// none of a release up to `859949f6` does.
    pub tools: Option<PromptTools>,
}

/// The names of a prompt's tools. Agents have some tens, and the text needs room too.
pub type PromptTools = List<Label<64>, 32>;

impl SharedPrompt {
    /// The record value. Without tools it has the bytes of earlier releases, so that a prompt that
    /// filled its record then can still be edited.
    ///
    /// # Errors
    /// [`RecordError::TooLarge`] where the fields together exceed their limit.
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

    /// Reads a record value field by field: one that cannot be read has its default.
    ///
    /// # Errors
    /// Where the bytes are no list of fields at all, or too many bytes.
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

/// What a tool may do. Later variants are stricter.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum ToolMode {
    /// Everything, without asking the user.
    AcceptAll,
    /// A user is asked, except for commands that are always accepted. A mode that cannot be read
    /// is taken for this one.
    #[default]
    Ask,
    /// Nothing.
    Denied,
}

/// The value of a `ToolPermission` record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ToolPermission {
    /// What the tool may do.
    pub mode: ToolMode,
    /// Commands that run without asking the user. They must match exactly.
    pub always_accept: List<Label<COMMAND_BYTES_MAX>, COMMANDS_MAX>,
    /// The author has no setting any more. Nodes forget a deletion after a month, and one that kept
    /// the setting could bring it back.
    pub unset: bool,
}

fields!(ToolPermission, RECORD_BYTES_MAX, {
    1 => mode,
    2 => always_accept,
    3 => unset,
});
