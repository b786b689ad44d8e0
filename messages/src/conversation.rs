//! Chat page conversations, which a node stores for its user.

use crate::Wall;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A conversation's metadata.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Conversation {
    /// The id: sixteen hex digits.
    pub id: String,
    /// The start of the first question.
    pub title: String,
    /// The time of the last message.
    pub updated: Wall,
}

/// One message in a conversation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Turn {
    pub role: Speaker,
    pub content: String,
    /// The model, and the node that started the answer.
    #[serde(default)]
    pub by: String,
}

/// A participant in a conversation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Speaker {
    User,
    Assistant,
}
