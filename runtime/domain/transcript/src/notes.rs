//! A message, and what is known of an answer besides its text. Chats' files and the page have it as
//! JSON, so fields are only ever added.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A message of a chat.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entry {
    /// Whether a model wrote it.
    pub is_answer: bool,
    /// Its text. That of an answer is what follows its last round of calls.
    pub content: String,
    /// The model and the computers that wrote an answer.
    pub by: String,
    /// The rest of an answer.
    pub notes: Notes,
}

/// How an answer came about.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Notes {
    /// Its rounds of tool calls.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub rounds: Vec<Round>,
    /// What the model thought before the text.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub thought: String,
    /// For how long.
    pub thought_ms: u64,
    /// What the model was shown of documents that are too long.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub passages: Vec<Passage>,
    /// The embedding model that has helped to rank those.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub ranked_by: String,
    /// How many messages from the beginning of the chat the model did not see.
    pub left_out: usize,
    /// The tokens of the last prompt and its answer.
    pub tokens: u32,
    /// Those of them that describe the tools, by estimate.
    pub tool_tokens: u32,
    /// Those of the model's context.
    pub context: u32,
    /// The model's tokens for a hundred estimated ones; zero if that is unknown.
    pub scale: u32,
    /// `complete`, or why it is not. It is empty while the answer grows.
    pub ending: String,
    /// Why it has failed.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub error: String,
    /// The ids of other people's computers that may see the results of its calls.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub readers: Vec<String>,
    /// The ids of the computers whose upstream servers may.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub forwarders: Vec<String>,
    /// Set if the user has let any computer see the results of all earlier answers, and of this
    /// many of its own rounds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shared_rounds: Option<usize>,
}

/// What the model wrote before it waited for results.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Round {
    /// Its thoughts.
    pub thought: String,
    /// Their time.
    pub thought_ms: u64,
    /// Its words.
    pub text: String,
    /// Its calls.
    pub calls: Vec<Call>,
}

/// A call of a tool.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Call {
    /// The tool.
    pub name: String,
    /// JSON, as the model wrote it.
    pub arguments: String,
    /// What has become of it.
    pub state: CallState,
    /// What the model is told.
    pub result: String,
}

/// What has become of a call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum CallState {
    /// Nothing yet.
    #[default]
    Waiting,
    /// It has begun.
    Running,
    /// It has a result.
    Done,
    /// The tool has reported an error.
    Failed,
    /// The permissions forbid it, or it is invalid.
    Refused,
    /// The user said no.
    Declined,
    /// The turn ended before it began.
    NotRun,
    /// It was ended while it ran.
    Aborted,
}

/// A part of a document.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Passage {
    /// The document's name.
    pub document: String,
    /// How far into the document it begins.
    pub percent: u8,
    /// Its text.
    pub text: String,
    /// The headings of the table in which it begins.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub headings: String,
    /// Its page; zero in a document without pages.
    pub page: u32,
    /// The length of the document's text; zero if a stored chat lacks it.
    pub document_bytes: usize,
}

impl Notes {
    /// Gives each open call a result, because its turn is over.
    pub fn close_calls(&mut self) {
        for call in self.rounds.iter_mut().flat_map(|it| &mut it.calls) {
            let (state, result) = if call.state == CallState::Running {
                let why = "The call was interrupted. It may have run in part or in full.";
                (CallState::Aborted, why)
            } else if call.state == CallState::Waiting {
                (CallState::NotRun, "The call was not run.")
            } else {
                continue;
            };
            (call.state, call.result) = (state, result.to_owned());
        }
    }
}
