//! A hash map keyed by address.
//!
//! Each message needs several lookups by a 72-byte address. A hash table takes one comparison where
//! an ordered map takes eight. Hash order never affects behaviour, because order-sensitive
//! iteration sorts by address.

use hashbrown::HashTable;
use hashbrown::hash_table::Entry;
use messages::Address;
use std::fmt;
use std::hash::{Hash as _, Hasher};

/// A map from addresses to values.
#[derive(Clone)]
pub struct Directory<V>(HashTable<(Address, V)>);

impl<V> Default for Directory<V> {
    fn default() -> Self {
        Self::new()
    }
}

/// Lists the entries in address order.
impl<V: fmt::Debug> fmt::Debug for Directory<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.walk()).finish()
    }
}

impl<V> Directory<V> {
    /// Creates an empty directory.
    #[must_use]
    pub const fn new() -> Self {
        Self(HashTable::new())
    }

    /// The value at this address.
    #[must_use]
    pub fn get(&self, who: &Address) -> Option<&V> {
        let found = self.0.find(hash(who), |(at, _)| at == who)?;
        Some(&found.1)
    }

    /// A mutable reference to the value at this address.
    pub fn get_mut(&mut self, who: &Address) -> Option<&mut V> {
        let found = self.0.find_mut(hash(who), |(at, _)| at == who)?;
        Some(&mut found.1)
    }

    /// Returns the value at this address, inserting one from `make` if absent.
    pub fn get_or_insert_with(&mut self, who: Address, make: impl FnOnce() -> V) -> &mut V {
        let entry = self
            .0
            .entry(hash(&who), |(at, _)| *at == who, |(at, _)| hash(at));
        let entry = entry.or_insert_with(|| (who, make()));
        &mut entry.into_mut().1
    }

    /// Whether this address has a value.
    #[must_use]
    pub fn contains(&self, who: &Address) -> bool {
        self.get(who).is_some()
    }

    /// Inserts a value and returns the previous one.
    pub fn insert(&mut self, who: Address, value: V) -> Option<V> {
        let entry = self
            .0
            .entry(hash(&who), |(at, _)| *at == who, |(at, _)| hash(at));
        match entry {
            Entry::Occupied(mut there) => Some(std::mem::replace(&mut there.get_mut().1, value)),
            Entry::Vacant(free) => {
                free.insert((who, value));
                None
            }
        }
    }

    /// Removes and returns the value at this address.
    pub fn remove(&mut self, who: &Address) -> Option<V> {
        let found = self.0.find_entry(hash(who), |(at, _)| at == who).ok()?;
        let ((_, value), _) = found.remove();
        Some(value)
    }

    /// Iterates in arbitrary order. Use this only where order does not matter.
    pub fn each(&self) -> impl Iterator<Item = (&Address, &V)> {
        self.0.iter().map(|(who, value)| (who, value))
    }

    /// Iterates in address order. This sorts on every call, so avoid it on hot paths.
    pub fn walk(&self) -> impl Iterator<Item = (Address, &V)> {
        let mut all: Vec<_> = self.0.iter().map(|(who, value)| (*who, value)).collect();
        all.sort_unstable_by_key(|(who, _)| *who);
        all.into_iter()
    }

    /// Like `walk`, with mutable values.
    pub fn walk_mut(&mut self) -> impl Iterator<Item = (Address, &mut V)> {
        let all = self.0.iter_mut().map(|(who, value)| (*who, value));
        let mut all: Vec<_> = all.collect();
        all.sort_unstable_by_key(|(who, _)| *who);
        all.into_iter()
    }
}

/// A deterministic hash of just enough of an address to distinguish it, since every byte of a key
/// or digest is random. An attacker who grinds colliding keys only slows lookups on one node, whose
/// table is bounded to a few thousand addresses by the limits on sessions, jobs and links.
fn hash(who: &Address) -> u64 {
    let mut folded = Folded(0);
    who.hash(&mut folded);
    folded.finish()
}

struct Folded(u64);

impl Hasher for Folded {
    /// Hashes an integer, or the last eight bytes of a key.
    fn write(&mut self, bytes: &[u8]) {
        let word = match bytes.last_chunk() {
            Some(end) => u64::from_le_bytes(*end),
            None => bytes
                .iter()
                .fold(0, |word, byte| word << 8 | u64::from(*byte)),
        };
        self.0 = fold(self.0, word);
    }

    /// Hashes an enum discriminant.
    fn write_isize(&mut self, number: isize) {
        self.0 = fold(self.0, number.cast_unsigned() as u64);
    }

    /// Ignores a key's length prefix, which is constant.
    fn write_usize(&mut self, _: usize) {}

    fn finish(&self) -> u64 {
        self.0
    }
}

/// An odd multiplier derived from the golden ratio.
const SPREAD: u64 = 0x9e37_79b9_7f4a_7c15;

const fn fold(so_far: u64, word: u64) -> u64 {
    // Fold both halves of the product, because the low half alone never propagates bits downwards.
    let wide = ((so_far.rotate_left(23) ^ word) as u128) * (SPREAD as u128);
    (wide as u64) ^ ((wide >> 64) as u64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use messages::{NetworkId, NodeId, RequestId, StreamId};
    use std::collections::BTreeSet;

    fn session(n: u32) -> Address {
        let mut key = [0; 32];
        key[28..].copy_from_slice(&n.to_be_bytes());
        Address::Session(NetworkId([7; 32]), NodeId(key))
    }

    #[test]
    fn walks_in_address_order_regardless_of_insertion() {
        let mut all: Vec<_> = (0..100).map(session).collect();
        all.extend([Address::Store, Address::Router, Address::Observer]);
        let mut sorted = all.clone();
        sorted.sort_unstable();
        for turn in 0..all.len() {
            all.rotate_left(turn);
            let mut directory = Directory::default();
            for who in &all {
                assert_eq!(directory.insert(*who, who.to_string()), None);
            }
            let walked: Vec<_> = directory.walk().map(|(who, _)| who).collect();
            assert_eq!(walked, sorted);
            let shown = format!("{:?}", directory);
            let of_last = format!("{:?}: {:?}}}", Address::Observer, "observer");
            assert!(shown.ends_with(&of_last), "{shown}");
            let walked: Vec<_> = directory.walk_mut().map(|(who, _)| who).collect();
            assert_eq!(walked, sorted);
        }
    }

    #[test]
    fn finds_inserted_values_until_removed() {
        let mut directory = Directory::default();
        for n in 0..1_000 {
            *directory.get_or_insert_with(session(n), || 0) += n;
            *directory.get_or_insert_with(session(n), || 7) += 1;
        }
        for n in 0..1_000 {
            assert_eq!(directory.get(&session(n)), Some(&(n + 1)));
            assert_eq!(directory.remove(&session(n)), Some(n + 1));
            assert!(!directory.contains(&session(n)));
            assert_eq!(directory.get_mut(&session(n)), None);
        }
        assert_eq!(directory.walk().count(), 0);
    }

    #[test]
    fn similar_addresses_spread_across_buckets() {
        let hash = |who: Address| hash(&who);
        let sessions = (0..1_000).map(session);
        let streams = (0..1_000).map(|n| Address::Stream(StreamId(n)));
        let requests = (0..1_000).map(|n| Address::Proxy(RequestId { boot: 1, n }));
        for all in [
            sessions.map(hash).collect::<BTreeSet<_>>(),
            streams.map(hash).collect(),
            requests.map(hash).collect(),
        ] {
            assert_eq!(all.len(), 1_000);
            let low: BTreeSet<_> = all.iter().map(|hash| hash % 1_024).collect();
            // Hashing 1,000 values into about as many buckets leaves roughly 370 empty.
            assert!(low.len() > 550, "{} buckets", low.len());
        }
    }
}
