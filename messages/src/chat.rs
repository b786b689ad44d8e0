//! A chat with a model, as a program that embeds the node and its actors ask for one.

use crate::{Audience, ChatMessage, NodeId, Role, Text};
use serde::{Deserialize, Serialize};

/// A conversation that a model is to continue. It is treated like one that comes over HTTP.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
#[must_use]
pub struct Chat {
    /// The model's name.
    pub model: String,
    /// The conversation so far.
    pub messages: Vec<ChatMessage>,
    /// The most tokens of the answer.
    pub max_tokens: Option<u32>,
    /// The temperature, in millionths.
    pub temperature_e6: Option<i64>,
    /// The seed of the sampler.
    pub seed: Option<u64>,
}

impl Chat {
    /// An empty conversation with a model.
    pub fn new(model: impl Into<String>) -> Self {
        Self {
            model: model.into(),
            messages: Vec::new(),
            max_tokens: None,
            temperature_e6: None,
            seed: None,
        }
    }

    /// Adds instructions for the model.
    pub fn system(self, text: impl Into<String>) -> Self {
        self.with(Role::System, text.into())
    }

    /// Adds a message of the user.
    pub fn user(self, text: impl Into<String>) -> Self {
        self.with(Role::User, text.into())
    }

    /// Adds an earlier answer.
    pub fn assistant(self, text: impl Into<String>) -> Self {
        self.with(Role::Assistant, text.into())
    }

    /// Limits the length of the answer.
    pub const fn max_tokens(mut self, tokens: u32) -> Self {
        self.max_tokens = Some(tokens);
        self
    }

    /// Sets the temperature, from 0 to 2.
    pub fn temperature(mut self, temperature: f64) -> Self {
        self.temperature_e6 = Some((temperature * 1e6).round() as i64);
        self
    }

    /// Makes the answer repeatable.
    pub const fn seed(mut self, seed: u64) -> Self {
        self.seed = Some(seed);
        self
    }

    /// About how many bytes it takes in a queue.
    #[must_use]
    pub fn weight(&self) -> usize {
        let texts = self.messages.iter().map(|it| 64 + it.content.len());
        256 + self.model.len() + texts.sum::<usize>()
    }

    fn with(mut self, role: Role, text: String) -> Self {
        let content = Text::from(text);
        self.messages.push(ChatMessage { role, content });
        self
    }
}

/// A chat in which the model may call tools.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
#[must_use]
pub struct ChatRequest {
    /// The conversation, without its calls.
    pub chat: Chat,
    /// The tools that the model may call.
    pub tools: Vec<Tool>,
    /// Earlier calls with their results, each after so many of the chat's messages.
    pub results: Vec<(usize, ToolCall, String)>,
    /// Who may see it.
    pub audience: Audience,
    /// Names a request that a driver has left at the gateway, because it is too large for an
    /// actor's message. That request then replaces the chat and the tools.
    #[doc(hidden)]
    pub prepared: Option<u64>,
}

/// A function that a model may call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Tool {
    /// Its name.
    pub name: String,
    /// What it does, for the model.
    pub description: String,
    /// The JSON Schema of its arguments.
    pub parameters: String,
}

/// A call that a model has written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ToolCall {
    /// The tool's name.
    pub name: String,
    /// A JSON object.
    pub arguments: String,
}

impl From<Chat> for ChatRequest {
    fn from(chat: Chat) -> Self {
        let (tools, results) = (Vec::new(), Vec::new());
        Self {
            chat,
            tools,
            results,
            audience: Audience::default(),
            prepared: None,
        }
    }
}

impl ChatRequest {
    /// Offers the model a tool. `parameters` is the JSON Schema of its arguments.
    pub fn tool(mut self, name: &str, description: &str, parameters: &str) -> Self {
        self.tools.push(Tool {
            name: name.to_owned(),
            description: description.to_owned(),
            parameters: parameters.to_owned(),
        });
        self
    }

    /// Keeps it from all computers outside this audience.
    pub fn within(mut self, audience: &Audience) -> Self {
        self.audience.narrow(audience);
        self
    }

    /// Adds a call of the model and its result, after the messages so far.
    pub fn result(mut self, call: ToolCall, result: impl Into<String>) -> Self {
        (self.results).push((self.chat.messages.len(), call, result.into()));
        self
    }

    /// About how many bytes it takes in a queue.
    #[must_use]
    pub fn weight(&self) -> usize {
        let tools = (self.tools.iter()).map(|it| it.description.len() + it.parameters.len());
        let results = (self.results.iter()).map(|(_, call, it)| call.arguments.len() + it.len());
        self.chat.weight() + tools.chain(results).map(|it| 128 + it).sum::<usize>()
    }
}

/// What happens while a model answers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ChatEvent {
    /// What the request is waiting for, as a sentence for people: a model's load, a sleeping
    /// computer, a long prompt or a tool call.
    Status(String),
    /// The computer of this name has the model, and is being woken.
    Waking(String),
    /// This node answers from here on. Another one follows if it is lost.
    ServedBy(NodeId),
    /// What people call this node. It precedes the first other event about that node.
    Named(NodeId, String),
    /// This node is sent the request. It may answer, stand by, or refuse.
    SeenBy(NodeId),
    /// This node computes a part of a split model, and so sees the request too.
    HelpedBy(NodeId),
    /// This node passes the request to an upstream server that is not known to be its owner's.
    ForwardedBy(NodeId),
    /// The model that answers, and the tokens of its context. It precedes the first `ServedBy`.
    Model(String, u32),
    /// So many percent of the prompt have been read.
    Reading(u8),
    /// More of what a reasoning model writes before it answers.
    Reasoning(String),
    /// More of the answer.
    Text(String),
    /// A whole call of a tool.
    Call(ToolCall),
    /// The last event of a complete answer.
    Done {
        /// Whether `max_tokens` or the model's context has cut it short.
        is_truncated: bool,
        /// Tokens of the prompt.
        prompt_tokens: u32,
        /// Tokens of the answer.
        completion_tokens: u32,
    },
    /// The last event of a request that has failed.
    Failed {
        /// The error object of the same request over HTTP, as JSON.
        error: String,
        /// For a prompt that is too long: the tokens of the context, and at least of the prompt.
        exceeded: Option<(u32, u32)>,
    },
}

/// Why a model gave no answer, or no whole one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
#[non_exhaustive]
pub struct ModelError {
    /// The `code` of the same error over HTTP, such as `model_not_found`.
    pub code: String,
    /// What happened, for people.
    pub message: String,
}

impl ModelError {
    /// An error with this code.
    #[must_use]
    pub fn new(code: &str, message: &str) -> Self {
        Self {
            code: code.to_owned(),
            message: message.to_owned(),
        }
    }

    /// The part of the node that takes requests has ended.
    #[must_use]
    pub fn interrupted() -> Self {
        let message = "mesh-node is stopping or restarting. Try again.";
        Self::new("interrupted", message)
    }
}
