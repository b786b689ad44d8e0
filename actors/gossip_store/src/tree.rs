//! The Merkle tree over one class of registers, with 16 branches per level indexed by key nibble. A
//! prefix's digest depends only on the registers under it, so nodes with the same registers agree
//! regardless of insertion order.

use messages::wire::{AskId, BRANCHES, ENTRIES_MAX, Entry, Part};
use messages::{Digest, List, Prefix, RecordKey, SignedRecord, Stamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The version of a register's newest record.
pub(crate) type Version = (Stamp, Digest);

/// The versions and digests of one class of registers.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Tree {
    pub(crate) versions: BTreeMap<RecordKey, Version>,
    root: TreeNode,
}

/// A tree node. It has branches when its registers do not fit in one list.
#[derive(Debug, Default, Serialize, Deserialize)]
struct TreeNode {
    count: usize,
    /// The cached digest, cleared when anything below changes.
    digest: Option<Digest>,
    branches: Vec<Self>,
}

impl Tree {
    pub(crate) fn set(&mut self, key: RecordKey, version: Version) {
        let is_new = self.versions.insert(key, version).is_none();
        self.root
            .change(Prefix::ROOT, &key, i8::from(is_new), &self.versions);
    }

    pub(crate) fn remove(&mut self, key: &RecordKey) {
        if self.versions.remove(key).is_some() {
            self.root.change(Prefix::ROOT, key, -1, &self.versions);
        }
    }

    pub(crate) fn digest(&mut self, at: Prefix) -> Digest {
        let mut place = &mut self.root;
        for depth in 0..at.depth() {
            if place.branches.is_empty() {
                // The prefix lies within a leaf, so hash that part of its list.
                return digest_of(entries(&self.versions, at));
            }
            place = &mut place.branches[at.nibble(depth)];
        }
        place.digest(at, &self.versions)
    }

    /// Answers query `ask` about prefix `at`, for which the neighbour has digest `theirs`.
    pub(crate) fn part(&mut self, at: Prefix, theirs: Digest, ask: AskId) -> Part {
        if self.digest(at) == theirs {
            return Part::Same;
        }
        let listed = entries(&self.versions, at).take(ENTRIES_MAX + 1).count() <= ENTRIES_MAX;
        if listed {
            return Part::Entries(List::truncated(entries(&self.versions, at)));
        }
        if at.depth() == Prefix::DEPTH_MAX {
            return Part::Entries(List::truncated(self.some(at, ask)));
        }
        let branches = (0..BRANCHES as u8).map(|nibble| self.digest(at.child(nibble)));
        Part::Branches(List::truncated(branches))
    }

    /// The entries of an overfull leaf at maximum depth. The start rotates with each query, so
    /// crafted key collisions cannot hide an entry for long.
    fn some(&self, at: Prefix, ask: AskId) -> impl Iterator<Item = Entry> {
        let count = entries(&self.versions, at).count().max(1);
        let first = ask.0.wrapping_mul(SCATTER) as usize % count;
        let (from_first, before) = (entries(&self.versions, at), entries(&self.versions, at));
        from_first.skip(first).chain(before.take(first))
    }
}

/// 2^32 divided by the golden ratio, which spreads successive start positions.
const SCATTER: u32 = 0x9e37_79b9;

impl TreeNode {
    fn change(
        &mut self,
        at: Prefix,
        key: &RecordKey,
        by: i8,
        versions: &BTreeMap<RecordKey, Version>,
    ) {
        self.digest = None;
        self.count = self.count.saturating_add_signed(isize::from(by));
        if self.count <= ENTRIES_MAX || at.depth() == Prefix::DEPTH_MAX {
            self.branches = Vec::new();
        } else if self.branches.is_empty() {
            self.branches.resize_with(BRANCHES, Self::default);
            for (key, _) in versions.range(bounds(at)) {
                let nibble = key.nibble(at.depth());
                let below = at.child(nibble as u8);
                self.branches[nibble].change(below, key, 1, versions);
            }
        } else {
            let nibble = key.nibble(at.depth());
            self.branches[nibble].change(at.child(nibble as u8), key, by, versions);
        }
    }

    fn digest(&mut self, at: Prefix, versions: &BTreeMap<RecordKey, Version>) -> Digest {
        if let Some(known) = self.digest {
            return known;
        }
        let digest = if self.branches.is_empty() {
            digest_of(entries(versions, at))
        } else {
            let below = self.branches.iter_mut().zip(0..BRANCHES as u8);
            let digests: Vec<Digest> = below
                .map(|(place, nibble)| place.digest(at.child(nibble), versions))
                .collect();
            let parts: Vec<&[u8]> = digests.iter().map(|digest| &digest.0[..]).collect();
            Digest::of("mesh-node records branches v1", &parts)
        };
        self.digest = Some(digest);
        digest
    }
}

fn bounds(at: Prefix) -> std::ops::RangeInclusive<RecordKey> {
    let (least, greatest) = at.range();
    least..=greatest
}

fn entries(versions: &BTreeMap<RecordKey, Version>, at: Prefix) -> impl Iterator<Item = Entry> {
    let found = versions.range(bounds(at));
    found.map(|(key, (stamp, digest))| Entry {
        key: *key,
        stamp: *stamp,
        digest: *digest,
    })
}

/// The digest of a list of entries in key order.
fn digest_of(entries: impl Iterator<Item = Entry>) -> Digest {
    let mut hasher = messages::Hasher::new("mesh-node records list v1");
    for entry in entries {
        hasher.part(&entry.key.0);
        hasher.part(&entry.stamp.0.to_le_bytes());
        hasher.part(&entry.digest.0);
    }
    hasher.finish()
}

/// The digest of an empty prefix.
pub(crate) fn nothing() -> Digest {
    digest_of(std::iter::empty())
}

/// A record's ordering key within its register: its stamp and the digest of the signed data.
pub(crate) fn version_of(signed: &SignedRecord) -> Version {
    let mut digest = Digest::default();
    let signing = signed.record.signing_bytes();
    if let Some(bytes) = signing.first_chunk() {
        digest.0 = *bytes;
    }
    (signed.record.stamp, digest)
}
