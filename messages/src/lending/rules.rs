//! What the owner of a node has set.

use super::{Account, Used};
use crate::{Counted, Digest, Name};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Persons with a limit of their own: a school.
pub const PERSONS_MAX: usize = 1_024;
/// Keys: each request is compared with all of them.
pub const KEYS_MAX: usize = 256;
/// The highest cap on members' requests at once: no device queues more.
pub const AT_ONCE_MAX: u32 = 1_024;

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
    /// The most requests of members at once; nothing: as many as the devices take.
    pub at_once: Option<u32>,
    /// Whether members may wake this computer for its models.
    pub wake: bool,
    /// Whether it looks for lost members on the local network. Until somebody chooses, it only
    /// listens for members that look for it.
    pub local_search: Option<bool>,
    /// Whether a request that a proxy has forwarded needs a key. Until somebody chooses, it counts
    /// as local, with a warning.
    pub proxy_keys: Option<bool>,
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
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Limit {
    /// Requests.
    pub requests_per_day: Option<u64>,
    /// Tokens of prompts and answers.
    pub tokens_per_day: Option<u64>,
}

impl Limit {
    /// The first figure that this usage has reached, and its value.
    #[must_use]
    pub fn reached_by(self, used: Used) -> Option<(Counted, u64)> {
        let requests = self.requests_per_day.filter(|most| used.requests >= *most);
        let tokens = self.tokens_per_day.filter(|most| used.tokens() >= *most);
        let requests = requests.map(|most| (Counted::Requests, most));
        requests.or_else(|| tokens.map(|most| (Counted::Tokens, most)))
    }
}

impl Rules {
    /// Turns the local search on, unless somebody has made a choice. Returns whether it did.
    pub fn begin_local_search(&mut self) -> bool {
        let is_new = self.local_search.is_none();
        self.local_search.get_or_insert(true);
        is_new
    }

    /// The limit that holds for an account.
    #[must_use]
    pub fn limit_of(&self, account: &Account) -> Limit {
        let of_person = |name: &Name| self.persons.get(name).copied().unwrap_or(self.everybody);
        match account {
            Account::Person(_) => of_person(&account.name()),
            Account::Guests => of_person(&Name::new(Account::GUESTS)),
            Account::Key(name) => self.keys.get(name).map(|key| key.limit).unwrap_or_default(),
            Account::Owner | Account::Helping => Limit::default(),
        }
    }

    /// The digest of each key.
    #[must_use]
    pub fn key_digests(&self) -> BTreeMap<Name, Digest> {
        let keys = self.keys.iter();
        keys.map(|(name, key)| (name.clone(), key.digest)).collect()
    }

    /// The changes that turn `before` into these rules.
    #[must_use]
    pub fn changes_since(&self, before: &Self) -> Vec<Change> {
        let Self {
            is_paused,
            when_idle,
            everybody,
            persons,
            keys,
            memory,
            at_once,
            wake,
            local_search,
            proxy_keys,
        } = self;
        let settings = [
            (*is_paused != before.is_paused).then_some(Change::Paused(*is_paused)),
            (*when_idle != before.when_idle).then_some(Change::WhenIdle(*when_idle)),
            (*everybody != before.everybody).then_some(Change::Everybody(*everybody)),
            (*memory != before.memory).then_some(Change::Memory(*memory)),
            (*at_once != before.at_once).then_some(Change::AtOnce(*at_once)),
            (*wake != before.wake).then_some(Change::Wake(*wake)),
            (*local_search != before.local_search).then_some(Change::LocalSearch(*local_search)),
            (*proxy_keys != before.proxy_keys).then_some(Change::ProxyKeys(*proxy_keys)),
        ];
        let persons = differences(persons, &before.persons, Change::Person);
        let keys = differences(keys, &before.keys, Change::Key);
        let all = settings.into_iter().flatten().chain(persons).chain(keys);
        all.collect()
    }

    /// Makes one change.
    pub fn apply(&mut self, change: Change) {
        match change {
            Change::Paused(is_paused) => self.is_paused = is_paused,
            Change::WhenIdle(when_idle) => self.when_idle = when_idle,
            Change::Everybody(limit) => self.everybody = limit,
            Change::Memory(memory) => self.memory = memory,
            Change::AtOnce(at_once) => self.at_once = at_once,
            Change::Wake(wake) => self.wake = wake,
            Change::LocalSearch(is_on) => self.local_search = is_on,
            Change::ProxyKeys(is_on) => self.proxy_keys = is_on,
            Change::Person(name, Some(limit)) => drop(self.persons.insert(name, limit)),
            Change::Person(name, None) => drop(self.persons.remove(&name)),
            Change::Key(name, Some(key)) => drop(self.keys.insert(name, key)),
            Change::Key(name, None) => drop(self.keys.remove(&name)),
        }
    }
}

/// One change of the [`Rules`], as a command sends it to the running node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// Sets [`Rules::is_paused`].
    Paused(bool),
    /// Sets [`Rules::when_idle`].
    WhenIdle(bool),
    /// Sets [`Rules::everybody`].
    Everybody(Limit),
    /// Sets [`Rules::memory`].
    Memory(Option<u64>),
    /// Sets or removes the limit of a person.
    Person(Name, Option<Limit>),
    /// Adds or revokes a key.
    Key(Name, Option<Key>),
    /// Sets [`Rules::at_once`].
    AtOnce(Option<u32>),
    /// Sets [`Rules::wake`].
    Wake(bool),
    /// Sets [`Rules::local_search`].
    LocalSearch(Option<bool>),
    /// Sets [`Rules::proxy_keys`].
    ProxyKeys(Option<bool>),
}

fn differences<T: Clone + PartialEq>(
    after: &BTreeMap<Name, T>,
    before: &BTreeMap<Name, T>,
    change: fn(Name, Option<T>) -> Change,
) -> Vec<Change> {
    let removed = before.keys().filter(|name| !after.contains_key(*name));
    let names = after.keys().chain(removed);
    let changed = names.filter(|name| after.get(*name) != before.get(*name));
    let changes = changed.map(|name| change(name.clone(), after.get(name).cloned()));
    changes.collect()
}
