//! Tracks an actor's pending requests and their timeouts.

use crate::Deadline;
use messages::Mono;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Pending requests, indexed by the key that their responses carry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Awaited<K: Ord, V = ()>(BTreeMap<K, (Mono, V)>);

impl<K: Ord, V> Default for Awaited<K, V> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<K: Ord + Copy, V> Awaited<K, V> {
    /// Registers a request that times out at `until`.
    pub fn ask(&mut self, key: K, until: Mono, what: V) {
        self.0.insert(key, (until, what));
    }

    /// Removes and returns a request that was answered or cancelled.
    pub fn answered(&mut self, key: &K) -> Option<V> {
        self.0.remove(key).map(|(_, what)| what)
    }

    /// Removes and returns the requests that have timed out.
    pub fn take_late(&mut self, now: Mono) -> Vec<(K, V)> {
        let late = self.0.extract_if(.., |_, (until, _)| *until <= now);
        late.map(|(key, (_, what))| (key, what)).collect()
    }

    /// Removes and returns all pending requests.
    pub fn take_all(&mut self) -> Vec<(K, V)> {
        self.take_late(Mono(u64::MAX))
    }

    /// The earliest timeout, labelled with `why`.
    #[must_use]
    pub fn deadline(&self, why: &'static str) -> Option<Deadline> {
        let first = self.0.values().map(|(until, _)| *until).min();
        Deadline::at(first, why)
    }

    /// Whether a request with this key is pending.
    #[must_use]
    pub fn has(&self, key: &K) -> bool {
        self.0.contains_key(key)
    }

    /// The pending requests, in key order.
    pub fn iter(&self) -> impl Iterator<Item = (K, &V)> + Clone {
        self.0.iter().map(|(key, (_, what))| (*key, what))
    }

    /// The number of pending requests.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether no requests are pending.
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
    fn request_completes_or_times_out_exactly_once() {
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
