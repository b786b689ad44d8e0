//! This node's registered application actors. A child inherits its root's networks.

use kernel::Exit;
use messages::wire::actors::Directory;
use messages::{ActorName, Name, NetworkId, app};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Local(BTreeMap<ActorName, Entry>);

#[derive(Debug, Serialize, Deserialize)]
struct Entry {
    seed: app::Seed,
    /// Also true before the first start, when messages are parked, so start order is irrelevant.
    is_up: bool,
    /// The number of its incarnations that have exited.
    ends: u64,
    attached: Option<u64>,
}

impl Local {
    pub(crate) fn new(seeds: Vec<app::Seed>) -> Self {
        let entry = |seed| Entry {
            seed,
            is_up: true,
            ends: 0,
            attached: None,
        };
        Self(seeds.into_iter().map(|it| (it.name, entry(it))).collect())
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = ActorName> {
        self.0.keys().copied()
    }

    fn root_of(&self, name: ActorName) -> Option<&Entry> {
        self.0.get(&name.root())
    }

    pub(crate) fn has(&self, name: ActorName) -> bool {
        self.root_of(name).is_some()
    }

    pub(crate) fn is_in(&self, name: ActorName, network: NetworkId) -> bool {
        self.root_of(name).is_some_and(|it| it.seed.is_in(network))
    }

    pub(crate) fn person_of(&self, name: ActorName) -> Name {
        let person = self.root_of(name).map(|it| it.seed.person.clone());
        person.unwrap_or_default()
    }

    /// Whether members of `network` may send to the actor.
    pub(crate) fn is_shared_with(&self, name: ActorName, network: NetworkId) -> bool {
        self.root_of(name).is_some_and(|Entry { seed, .. }| {
            let is_shared_child = || seed.shares_children && name.parent() == Some(seed.name);
            seed.is_shared && seed.is_in(network) && (!name.is_child() || is_shared_child())
        })
    }

    pub(crate) fn is_up(&self, name: ActorName) -> bool {
        self.root_of(name).is_some_and(|it| it.is_up)
    }

    /// The running actors visible to `network`, or all of them if it is `None`.
    pub(crate) fn directory(&self, network: Option<NetworkId>) -> Directory {
        let is_shown = |name| network.is_none_or(|it| self.is_shared_with(name, it));
        let shown = self
            .0
            .iter()
            .filter(|(name, it)| it.is_up && is_shown(**name));
        Directory::truncated(shown.map(|(name, it)| (*name, it.ends)))
    }

    /// Registers an incarnation. Returns whether the directory changed.
    pub(crate) fn attach(&mut self, name: ActorName, incarnation: u64) -> bool {
        let Some(entry) = self.0.get_mut(&name) else {
            return false;
        };
        // An incarnation that exits before it is watched produces no `Down`.
        let has_replaced =
            (entry.attached.replace(incarnation)).is_some_and(|it| it != incarnation);
        entry.ends += u64::from(has_replaced);
        !std::mem::replace(&mut entry.is_up, true) || has_replaced
    }

    /// Marks an actor as down. Returns whether the directory changed.
    pub(crate) fn on_down(&mut self, name: ActorName, why: &Exit) -> bool {
        let has_started = |it: &&mut Entry| *why != Exit::NoActor || it.attached.is_some();
        let Some(entry) = self.0.get_mut(&name).filter(has_started) else {
            return false;
        };
        (entry.attached, entry.ends) = (None, entry.ends + 1);
        std::mem::replace(&mut entry.is_up, false)
    }
}
