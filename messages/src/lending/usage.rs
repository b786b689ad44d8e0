//! Usage accounting. Holds only counts and names, never request text.

use crate::{ModelId, Name, NodeId, Wall};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The account that a request is charged to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Account {
    /// A local client without a named key.
    Owner,
    /// A guest of the chat page.
    Guests,
    /// A client with a named key.
    Key(Name),
    /// A member, by the lowercase name in its ticket. Unnamed members share one account.
    Person(Name),
    /// Members' split models. A helper does not know the requester, so no limit applies.
    Helping,
}

impl Account {
    /// The name used for setting the limit of chat link guests.
    pub const GUESTS: &str = "guests";
    /// The guests' display name in reports and errors.
    pub const GUESTS_IN_FULL: &str = "chat guests";
    /// The name shared by all members whose tickets are unnamed.
    pub const UNNAMED: &str = "unnamed";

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

/// A UTC day, counted from the Unix epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Day(pub u64);

impl Day {
    /// Seconds per day.
    pub const SECS: u64 = 86_400;

    #[must_use]
    pub fn of(now: Wall) -> Self {
        Self(now.as_secs() / Self::SECS)
    }

    #[must_use]
    pub fn secs_left(self, now: Wall) -> u32 {
        let left = ((self.0 + 1) * Self::SECS).saturating_sub(now.as_secs());
        u32::try_from(left).unwrap_or(u32::MAX)
    }
}

/// Usage counters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Used {
    /// Requests accepted by a provider.
    pub requests: u64,
    pub prompt_tokens: u64,
    /// Generated tokens.
    pub answer_tokens: u64,
}

impl Used {
    /// One request, without its tokens.
    pub const REQUEST: Self = Self {
        requests: 1,
        prompt_tokens: 0,
        answer_tokens: 0,
    };

    #[must_use]
    pub const fn tokens(self) -> u64 {
        self.prompt_tokens.saturating_add(self.answer_tokens)
    }

    /// Adds `more`, saturating on overflow.
    pub const fn add(&mut self, more: Self) {
        self.requests = self.requests.saturating_add(more.requests);
        self.prompt_tokens = self.prompt_tokens.saturating_add(more.prompt_tokens);
        self.answer_tokens = self.answer_tokens.saturating_add(more.answer_tokens);
    }
}

/// Usage for one combination of account, model and other computer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Row {
    pub account: Account,
    /// The model and the computer, or `None` if the day's row limit was exceeded.
    pub of: Option<(ModelId, NodeId)>,
    pub used: Used,
    /// The usage per UTC hour.
    #[serde(default)]
    pub hours: Hours,
}

/// Usage by hour of the day.
pub type Hours = BTreeMap<u8, Used>;
