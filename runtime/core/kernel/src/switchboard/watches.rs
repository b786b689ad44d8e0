//! Watches, each of which yields exactly one Down.

use super::Switchboard;
use super::entry::Phase;
use crate::{Action, Exit, Incarnation, Signal, Source};
use messages::Address;
use std::collections::{BTreeMap, BTreeSet};

impl Switchboard {
    /// Adds a watch. Watches do not survive a restart of the watcher.
    pub(super) fn watch(&mut self, from: Source, who: Address, out: &mut Vec<Action>) {
        let Some((watcher, of_watcher)) = self.watcher(from) else {
            return;
        };
        let why = match self.entries.get(&who).map(|entry| &entry.phase) {
            None => Exit::NoActor,
            Some(Phase::Failed { .. }) => Exit::StartFailed("it spent its restarts".to_owned()),
            Some(Phase::Live | Phase::Starting(_) | Phase::Waiting { .. } | Phase::Stopping) => {
                self.watchers.entry(who).or_default().insert(watcher);
                self.watching.entry(watcher).or_default().insert(who);
                return;
            }
        };
        let incarnation = self.entries.get(&who).map(|entry| entry.incarnation);
        crate::sometimes!(incarnation.is_some(), "kernel: a failed child is watched");
        crate::sometimes!(incarnation.is_none(), "kernel: nobody is watched");
        let down = Signal::Down {
            who,
            incarnation,
            why,
        };
        self.signal(watcher, Some(of_watcher), down, out);
    }

    pub(super) fn unwatch(&mut self, from: Source, who: Address) {
        if let Some((watcher, _)) = self.watcher(from) {
            remove_from(&mut self.watchers, who, watcher);
            remove_from(&mut self.watching, watcher, who);
        }
    }

    /// The actor behind `from`, or `None` unless it is the current, started incarnation.
    pub(super) fn watcher(&self, from: Source) -> Option<(Address, Incarnation)> {
        let Source::Actor(who, incarnation) = from else {
            return None;
        };
        let entry = self.entries.get(&who)?;
        let is_current = entry.incarnation == incarnation && entry.phase.is_begun();
        is_current.then_some((who, incarnation))
    }

    /// Removes an exited incarnation's watches and sends each of its watchers a Down.
    pub(super) fn announce(
        &mut self,
        who: Address,
        incarnation: Incarnation,
        exit: &Exit,
        out: &mut Vec<Action>,
    ) {
        for watched in self.watching.remove(&who).unwrap_or_default() {
            remove_from(&mut self.watchers, watched, who);
        }
        for watcher in self.watchers.remove(&who).unwrap_or_default() {
            remove_from(&mut self.watching, watcher, who);
            let down = Signal::Down {
                who,
                incarnation: Some(incarnation),
                why: exit.clone(),
            };
            self.signal(watcher, None, down, out);
        }
        if let Address::App(name) = who {
            self.tell_family(name, exit, out);
        }
    }

    /// Asserts that both indexes agree and that every watcher has started and not exited.
    pub(super) fn watch_invariants(&self) {
        let pairs = |table: &BTreeMap<Address, BTreeSet<Address>>| -> usize {
            assert!(
                table.values().all(|set| !set.is_empty()),
                "an empty set of watches"
            );
            table.values().map(BTreeSet::len).sum()
        };
        assert_eq!(
            pairs(&self.watchers),
            pairs(&self.watching),
            "a one-sided watch"
        );
        for (watched, watchers) in &self.watchers {
            assert!(self.entries.contains(watched), "a watch of nobody");
            for watcher in watchers {
                let reverse = self.watching.get(watcher);
                assert!(
                    reverse.is_some_and(|set| set.contains(watched)),
                    "a one-sided watch"
                );
                let entry = self.entries.get(watcher);
                assert!(
                    entry.is_some_and(|entry| entry.phase.is_begun()),
                    "the dead watch"
                );
            }
        }
    }
}

fn remove_from(sets: &mut BTreeMap<Address, BTreeSet<Address>>, key: Address, member: Address) {
    if let Some(set) = sets.get_mut(&key) {
        set.remove(&member);
        if set.is_empty() {
            sets.remove(&key);
        }
    }
}
