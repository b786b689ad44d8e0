//! Conversations of the chat page, which a node keeps for its user.

use crate::Wall;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A conversation without what was said.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Conversation {
    /// Its id: sixteen hexadecimal digits.
    pub id: String,
    /// How its first question begins.
    pub title: String,
    /// When somebody last spoke.
    pub updated: Wall,
}

/// What one side said.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Turn {
    /// Who.
    pub role: Speaker,
    /// What.
    pub content: String,
    /// The model, and the node on which it began.
    #[serde(default)]
    pub by: String,
}

/// A side of a conversation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Speaker {
    /// The user.
    User,
    /// The model.
    Assistant,
}
