//! The lending rules set by a node's owner.

use super::{Account, Used};
use crate::access::{NamedKey, NamedKeys};
use crate::{Counted, Digest, List, MemberFact, Name, NetworkId, NodeId, TicketKey};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Maximum people with an individual limit: enough for a school.
pub const PERSONS_MAX: usize = 1_024;
/// Maximum API keys. Each request is compared against all of them.
pub const KEYS_MAX: usize = 256;
/// The highest allowed limit on concurrent member requests. No device queues more.
pub const AT_ONCE_MAX: u32 = 1_024;

/// The lending rules as stored on disk. They apply to all networks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Rules {
    /// Whether lending is paused until the owner resumes it.
    pub is_paused: bool,
    /// Whether to lend only while the computer is idle.
    pub when_idle: bool,
    /// The default limit per person.
    pub everybody: Limit,
    /// Individual limits, by lowercase name.
    pub persons: BTreeMap<Name, Limit>,
    pub keys: BTreeMap<Name, Key>,
    /// Bytes of memory lent for members' split models. `None` disables hosting them.
    pub memory: Option<u64>,
    /// Maximum concurrent member requests. `None` leaves only the devices' own limits.
    pub at_once: Option<u32>,
    /// Whether members may wake this computer for its models.
    pub wake: bool,
    /// Whether to search the local network for lost members. If unset, the node only listens for
    /// searches by other members.
    pub local_search: Option<bool>,
    /// Whether requests forwarded by a proxy need a key. If unset, they do.
    pub proxy_keys: Option<bool>,
    /// The kinds of the keys that are not standard ones.
    pub key_kinds: BTreeMap<Name, KeyKind>,
    /// The network whose keys this computer accepts.
    pub entry: Option<NetworkId>,
    /// The members' invitees for whom an individual limit was set, by its name.
    pub invitees: BTreeMap<Name, Invitees>,
}

/// A member's invitees that have an account of their own.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Invitees {
    /// The invitation by which they joined, and further computers may.
    pub invitation: Option<TicketKey>,
    /// These keep the account when their tickets are replaced.
    pub computers: List<NodeId, 16>,
}

impl Invitees {
    /// Whether a member of the limit's name is one of them.
    #[must_use]
    pub fn includes(&self, member: &MemberFact) -> bool {
        self.computers.contains(&member.node)
            || self.invitation.is_some() && self.invitation == member.basis.invitation()
    }
}

/// What a named key is for. Records encode it by index, so append new variants.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum KeyKind {
    /// Uses models. Each browser has its own chats.
    #[default]
    Standard,
    /// Uses models, and has the same chats in every browser.
    Personal,
    /// Uses only spare capacity.
    Background,
    /// Only reads metrics.
    Metrics,
}

impl KeyKind {
    /// The name used in commands.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Standard => "standard",
            Self::Personal => "personal",
            Self::Background => "background",
            Self::Metrics => "metrics",
        }
    }
}

/// A named API key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Key {
    /// The key's digest. The key itself is never stored.
    pub digest: Digest,
    pub limit: Limit,
}

impl Key {
    /// The prefix of named keys. Clients send placeholder keys to nodes that require none, and a
    /// revoked key must not be mistaken for a placeholder.
    pub const PREFIX: &str = "mesh-key-";
}

/// Daily limits. `None` means unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Limit {
    pub requests_per_day: Option<u64>,
    /// Maximum prompt and completion tokens per day.
    pub tokens_per_day: Option<u64>,
}

impl Limit {
    /// The first limit that this usage has reached, with its value.
    #[must_use]
    pub fn reached_by(self, used: Used) -> Option<(Counted, u64)> {
        let requests = self.requests_per_day.filter(|most| used.requests >= *most);
        let tokens = self.tokens_per_day.filter(|most| used.tokens() >= *most);
        let requests = requests.map(|most| (Counted::Requests, most));
        requests.or_else(|| tokens.map(|most| (Counted::Tokens, most)))
    }
}

impl Rules {
    /// Enables local search unless it is already configured. Returns whether the setting changed.
    pub fn begin_local_search(&mut self) -> bool {
        let is_new = self.local_search.is_none();
        self.local_search.get_or_insert(true);
        is_new
    }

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

    #[must_use]
    pub fn key_digests(&self) -> BTreeMap<Name, Digest> {
        let keys = self.keys.iter();
        keys.map(|(name, key)| (name.clone(), key.digest)).collect()
    }

    /// This computer's own keys, with their kinds.
    #[must_use]
    pub fn named_keys(&self) -> NamedKeys {
        let named = |(name, digest)| {
            let kind = self.key_kinds.get(&name).copied().unwrap_or_default();
            (name, NamedKey { digest, kind })
        };
        self.key_digests().into_iter().map(named).collect()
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
            key_kinds,
            entry,
            invitees,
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
            (*entry != before.entry).then_some(Change::Entry(*entry)),
        ];
        let persons = differences(persons, &before.persons, Change::Person);
        let keys = differences(keys, &before.keys, Change::Key);
        let all = settings.into_iter().flatten().chain(persons).chain(keys);
        all.chain(differences(key_kinds, &before.key_kinds, Change::KeyKind))
            .chain(differences(invitees, &before.invitees, Change::Invitees))
            .collect()
    }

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
            Change::KeyKind(name, Some(kind)) => drop(self.key_kinds.insert(name, kind)),
            Change::KeyKind(name, None) => drop(self.key_kinds.remove(&name)),
            Change::Entry(network) => self.entry = network,
            Change::Invitees(name, Some(all)) => drop(self.invitees.insert(name, all)),
            Change::Invitees(name, None) => drop(self.invitees.remove(&name)),
        }
    }
}

/// A change to the [`Rules`], sent to the running node by a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    Paused(bool),
    WhenIdle(bool),
    Everybody(Limit),
    Memory(Option<u64>),
    /// Sets or removes a person's limit.
    Person(Name, Option<Limit>),
    /// Adds or revokes a key.
    Key(Name, Option<Key>),
    AtOnce(Option<u32>),
    Wake(bool),
    LocalSearch(Option<bool>),
    ProxyKeys(Option<bool>),
    KeyKind(Name, Option<KeyKind>),
    Entry(Option<NetworkId>),
    Invitees(Name, Option<Invitees>),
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
