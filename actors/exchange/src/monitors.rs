//! Monitors that involve a child actor, whose exits directories do not cover.

use messages::limits::CHILDREN_OF_NODE_MAX;
use messages::{ActorName, NetworkId, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Two monitors per child at the node's child limit.
const MONITORS_MAX: usize = 2 * CHILDREN_OF_NODE_MAX;

/// A node and the network of the stream to it, or `None` for the local node.
pub(crate) type Route = (NodeId, Option<NetworkId>);

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Monitors {
    watchers: BTreeMap<Route, BTreeMap<ActorName, BTreeSet<ActorName>>>,
    /// Reverse index, for cleaning up when a watcher exits.
    targets: BTreeMap<ActorName, BTreeSet<(Route, ActorName)>>,
    count: usize,
}

impl Monitors {
    pub(crate) const fn count(&self) -> usize {
        self.count
    }

    /// Also limits each route, so a peer that never reports exits cannot use every slot.
    pub(crate) fn is_full(&self, route: Route) -> bool {
        let targets = self.watchers.get(&route).map_or(0, BTreeMap::len);
        self.count >= MONITORS_MAX || targets >= CHILDREN_OF_NODE_MAX
    }

    pub(crate) fn contains(&self, watcher: ActorName, route: Route, target: ActorName) -> bool {
        (self.targets.get(&watcher)).is_some_and(|it| it.contains(&(route, target)))
    }

    pub(crate) fn insert(&mut self, watcher: ActorName, route: Route, target: ActorName) {
        let watchers = self.watchers.entry(route).or_default();
        self.count += usize::from(watchers.entry(target).or_default().insert(watcher));
        (self.targets.entry(watcher).or_default()).insert((route, target));
    }

    pub(crate) fn targets_on(&self, route: Route) -> Vec<ActorName> {
        let targets = self.watchers.get(&route).into_iter().flatten();
        targets.map(|(target, _)| *target).collect()
    }

    /// Removes a target's monitors and returns their watchers.
    pub(crate) fn remove_target(&mut self, route: Route, target: ActorName) -> Vec<ActorName> {
        let watchers = self.watchers.get(&route).and_then(|it| it.get(&target));
        let watchers = Vec::from_iter(watchers.into_iter().flatten().copied());
        for watcher in &watchers {
            self.remove(*watcher, route, target);
        }
        watchers
    }

    /// Removes a watcher's monitors and returns their targets.
    pub(crate) fn remove_watcher(&mut self, watcher: ActorName) -> Vec<(Route, ActorName)> {
        let targets = Vec::from_iter(self.targets.get(&watcher).into_iter().flatten().copied());
        for (route, target) in &targets {
            self.remove(watcher, *route, *target);
        }
        targets
    }

    fn remove(&mut self, watcher: ActorName, route: Route, target: ActorName) {
        self.count -= 1;
        remove_from(&mut self.targets, watcher, &(route, target));
        if let Some(watchers) = self.watchers.get_mut(&route) {
            remove_from(watchers, target, &watcher);
            if watchers.is_empty() {
                self.watchers.remove(&route);
            }
        }
    }

    pub(crate) fn invariants(&self) {
        assert!(self.count <= MONITORS_MAX, "too many monitors");
        let is_empty = [self.watchers.is_empty(), self.targets.is_empty()];
        assert_eq!(is_empty, [self.count == 0; 2], "monitors are miscounted");
    }
}

fn remove_from<T: Ord>(sets: &mut BTreeMap<ActorName, BTreeSet<T>>, key: ActorName, member: &T) {
    if let Some(set) = sets.get_mut(&key) {
        set.remove(member);
        if set.is_empty() {
            sets.remove(&key);
        }
    }
}
