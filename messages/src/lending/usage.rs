//! Who has used how much: numbers and names, and no text of a request.

use crate::{ModelId, Name, NodeId, Wall};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Who pays for a request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Account {
    /// A client of this node without a named key.
    Owner,
    /// A guest of the chat page.
    Guests,
    /// A client with a named key.
    Key(Name),
    /// A member, by the name in its ticket, in lower case. All without a name are one person.
    Person(Name),
    /// Members' split models. A helper does not know who asks them, so no limit counts this.
    Helping,
}

impl Account {
    /// The name under which the guests of a chat link get a limit.
    pub const GUESTS: &str = "guests";
    /// What reports and errors call them.
    pub const GUESTS_IN_FULL: &str = "chat guests";
    /// The name that stands for all members whose tickets have none.
    pub const UNNAMED: &str = "unnamed";

    /// What it is called.
    #[must_use]
    pub fn name(&self) -> Name {
        match self {
            Self::Owner => Name::new("you"),
            Self::Helping => Name::new("split models"),
            Self::Guests => Name::new(Self::GUESTS_IN_FULL),
            Self::Person(name) if name.is_empty() => Name::new(Self::UNNAMED),
            Self::Key(name) | Self::Person(name) => name.clone(),
        }
    }
}

/// A day in UTC, counted from 1970.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Day(pub u64);

impl Day {
    /// The seconds of each.
    pub const SECS: u64 = 86_400;

    /// The day of a moment.
    #[must_use]
    pub fn of(now: Wall) -> Self {
        Self(now.as_secs() / Self::SECS)
    }

    /// The seconds until it ends.
    #[must_use]
    pub fn secs_left(self, now: Wall) -> u32 {
        let left = ((self.0 + 1) * Self::SECS).saturating_sub(now.as_secs());
        u32::try_from(left).unwrap_or(u32::MAX)
    }
}

/// An amount of work.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Used {
    /// Requests that a provider took.
    pub requests: u64,
    /// Tokens that it read.
    pub prompt_tokens: u64,
    /// Tokens that it wrote.
    pub answer_tokens: u64,
}

impl Used {
    /// One request, without its tokens.
    pub const REQUEST: Self = Self {
        requests: 1,
        prompt_tokens: 0,
        answer_tokens: 0,
    };

    /// All tokens.
    #[must_use]
    pub const fn tokens(self) -> u64 {
        self.prompt_tokens.saturating_add(self.answer_tokens)
    }

    /// Adds another amount.
    pub const fn add(&mut self, more: Self) {
        self.requests = self.requests.saturating_add(more.requests);
        self.prompt_tokens = self.prompt_tokens.saturating_add(more.prompt_tokens);
        self.answer_tokens = self.answer_tokens.saturating_add(more.answer_tokens);
    }
}

/// What one account used of one model with one other computer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Row {
    /// Who.
    pub account: Account,
    /// The model and the computer; nothing where the day had too many rows.
    pub of: Option<(ModelId, NodeId)>,
    /// How much.
    pub used: Used,
    /// The same by the hours of the day, in UTC.
    #[serde(default)]
    pub hours: Hours,
}

/// Amounts by the hours of a day.
pub type Hours = BTreeMap<u8, Used>;
