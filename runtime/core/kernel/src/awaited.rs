//! Requests of an actor that wait for their answers, each with the time at which it gives up.

use crate::Deadline;
use messages::Mono;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// What was asked and is not answered yet, by the key that its answer names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Awaited<K: Ord, V = ()>(BTreeMap<K, (Mono, V)>);

impl<K: Ord, V> Default for Awaited<K, V> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<K: Ord + Copy, V> Awaited<K, V> {
    /// Waits for an answer until this time.
    pub fn ask(&mut self, key: K, until: Mono, what: V) {
        self.0.insert(key, (until, what));
    }

    /// There is an answer, or none is needed any more. Returns what was asked.
    pub fn answered(&mut self, key: &K) -> Option<V> {
        self.0.remove(key).map(|(_, what)| what)
    }

    /// What has not been answered in time. It is forgotten.
    pub fn take_late(&mut self, now: Mono) -> Vec<(K, V)> {
        let late = self.0.extract_if(.., |_, (until, _)| *until <= now);
        late.map(|(key, (_, what))| (key, what)).collect()
    }

    /// All that is awaited. It is forgotten.
    pub fn take_all(&mut self) -> Vec<(K, V)> {
        self.take_late(Mono(u64::MAX))
    }

    /// When the first answer is late, with the reason of that deadline.
    #[must_use]
    pub fn deadline(&self, why: &'static str) -> Option<Deadline> {
        let first = self.0.values().map(|(until, _)| *until).min();
        Deadline::at(first, why)
    }

    /// Whether this answer is awaited.
    #[must_use]
    pub fn has(&self, key: &K) -> bool {
        self.0.contains_key(key)
    }

    /// What is awaited, in the order of its keys.
    pub fn iter(&self) -> impl Iterator<Item = (K, &V)> + Clone {
        self.0.iter().map(|(key, (_, what))| (*key, what))
    }

    /// How many answers are awaited.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether no answer is awaited.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::Awaited;
    use messages::Mono;

    #[test]
    fn each_request_is_answered_or_late_once() {
        let mut awaited = Awaited::default();
        for (key, until) in [(1, 30), (2, 10), (3, 20)] {
            awaited.ask(key, Mono(until), key * 10);
        }
        let due = awaited.deadline("an answer is late").map(|due| due.at);
        assert_eq!(due, Some(Mono(10)));
        assert_eq!(awaited.answered(&2), Some(20));
        assert_eq!(awaited.answered(&2), None);
        assert_eq!(awaited.take_late(Mono(19)), []);
        assert_eq!(awaited.take_late(Mono(20)), [(3, 30)]);
        assert!(awaited.has(&1) && !awaited.has(&3));
        assert_eq!((awaited.len(), awaited.iter().next()), (1, Some((1, &10))));
        assert_eq!(awaited.take_all(), [(1, 10)]);
        assert!(awaited.is_empty() && awaited.deadline("nothing").is_none());
    }
}
