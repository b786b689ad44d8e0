//! What the owner of a node has set.

use crate::{Account, Used};
use messages::{Counted, Digest, Name};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Persons with a limit of their own: a school.
pub const PERSONS_MAX: usize = 1_024;
/// Keys: each request is compared with all of them.
pub const KEYS_MAX: usize = 256;

/// The rules, as their file has them. They hold in all networks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Rules {
    /// Whether members get nothing until the owner resumes.
    pub is_paused: bool,
    /// Whether members get nothing while the owner uses the computer.
    pub when_idle: bool,
    /// The limit of each person who has no other.
    pub everybody: Limit,
    /// The limits of persons, by their names in lower case.
    pub persons: BTreeMap<Name, Limit>,
    /// The API keys that have a name.
    pub keys: BTreeMap<Name, Key>,
    /// Bytes of memory for parts of the models of members; nothing: it computes no such part.
    pub memory: Option<u64>,
}

/// An API key that has a name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Key {
    /// The digest of its text, which is kept nowhere.
    pub digest: Digest,
    /// Its limit.
    pub limit: Limit,
}

impl Key {
    /// How the text of such a key begins. Clients send any text where a node wants no key, and one
    /// that was revoked must not pass for that.
    pub const PREFIX: &str = "mesh-key-";
}

/// The most that is given in a day; nothing: no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Limit {
    /// Requests.
    pub requests_per_day: Option<u64>,
    /// Tokens of prompts and answers.
    pub tokens_per_day: Option<u64>,
}

impl Limit {
    pub(crate) fn reached_by(self, used: Used) -> Option<(Counted, u64)> {
        let requests = self.requests_per_day.filter(|most| used.requests >= *most);
        let tokens = self.tokens_per_day.filter(|most| used.tokens() >= *most);
        let requests = requests.map(|most| (Counted::Requests, most));
        requests.or_else(|| tokens.map(|most| (Counted::Tokens, most)))
    }
}

impl Rules {
    /// The limit that holds for an account.
    #[must_use]
    pub fn limit_of(&self, account: &Account) -> Limit {
        match account {
            Account::Person(name) => self.persons.get(name).copied().unwrap_or(self.everybody),
            Account::Key(name) => self.keys.get(name).map(|key| key.limit).unwrap_or_default(),
            Account::Owner | Account::Guests => Limit::default(),
        }
    }
}
