//! A chat with a model, as a program that embeds the node and its actors ask for one.

use crate::{ChatMessage, Role, Text};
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
