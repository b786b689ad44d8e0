//! Holds records from unknown authors while asking each sender in turn for the author's credential.
//! The roster verifies the credentials.

use crate::neighbours::{Frame, Resync};
use crate::tree::{Version, version_of};
use messages::wire::{AUTHORS_MAX, Entry, Gossip};
use messages::{List, Micros, Mono, NodeId, RecordKey, SignedRecord};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum unknown authors, across all neighbours.
pub(crate) const UNKNOWN_MAX: usize = 1_024;
/// Maximum held records: about 8 MiB at maximum size.
pub(crate) const HELD_MAX: usize = 2 * UNKNOWN_MAX;
/// One neighbour may use 1/`PARTS` of each limit, so a hostile one cannot crowd out the others.
pub(crate) const PARTS: usize = 4;
/// Maximum held records per author. The rest are synced once the author is known.
pub(crate) const OF_AUTHOR_MAX: usize = 32;
/// Maximum neighbours queried about one author.
const SENDERS_MAX: usize = 4;
/// How long to wait for a credential before asking the next neighbour.
pub(crate) const ASK_AGAIN: Micros = Micros::from_secs(2);
/// How long records are held before being dropped and synced again.
const HELD_FOR: Micros = Micros::from_secs(10);
/// How long to avoid refetching a forged or unproven record from the same neighbour.
const USELESS_FOR: Micros = Micros::from_secs(15);
/// Maximum size of the negative cache. It is cleared when full.
const USELESS_MAX: usize = 4 * 1_024;

#[derive(Debug, Serialize, Deserialize)]
struct UnknownAuthor {
    /// The neighbours that sent this author's records. The first is the one queried.
    senders: Vec<NodeId>,
    keys: BTreeSet<RecordKey>,
    ask_at: Mono,
    is_asked: bool,
    since: Mono,
}

impl UnknownAuthor {
    fn add_sender(&mut self, peer: NodeId) {
        if self.senders.len() < SENDERS_MAX && !self.senders.contains(&peer) {
            self.senders.push(peer);
        }
    }
}

/// A held record and the neighbour whose quota it counts against.
#[derive(Debug, Serialize, Deserialize)]
struct Held {
    version: Version,
    signed: SignedRecord,
    part: NodeId,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct UnknownAuthors {
    authors: BTreeMap<NodeId, UnknownAuthor>,
    records: BTreeMap<RecordKey, Held>,
    /// The number of held records charged to each neighbour.
    parts: BTreeMap<NodeId, usize>,
    /// Neighbours to resync with, because their records were rejected for lack of capacity.
    missed: BTreeSet<NodeId>,
    /// Negative cache of records that a neighbour failed to prove, with their expiry times.
    useless: BTreeMap<(NodeId, RecordKey), Mono>,
    /// The earliest expiry in `useless`.
    spare_at: Option<Mono>,
}

impl UnknownAuthors {
    pub(crate) fn len(&self) -> usize {
        self.authors.len()
    }

    /// Whether to skip fetching a neighbour's entry, because it is held pending a credential or is
    /// in the negative cache.
    pub(crate) fn needs_no(&self, now: Mono, peer: NodeId, entry: &Entry) -> bool {
        if self.is_useless(now, peer, entry.key) {
            return true;
        }
        let is_current = |held: &&Held| held.version >= (entry.stamp, entry.digest);
        let held = self.records.get(&entry.key).filter(is_current);
        let author = held.and_then(|held| self.authors.get(&held.signed.record.author));
        // If the first sender is slow to prove it, let other neighbours try.
        author.is_some_and(|of| of.senders.contains(&peer) || now < of.since + ASK_AGAIN)
    }

    pub(crate) fn is_useless(&self, now: Mono, peer: NodeId, key: RecordKey) -> bool {
        let until = self.useless.get(&(peer, key));
        until.is_some_and(|until| now < *until)
    }

    /// Adds a neighbour's record to the negative cache.
    pub(crate) fn set_useless(&mut self, now: Mono, peer: NodeId, key: RecordKey) {
        if self.useless.len() >= USELESS_MAX {
            kernel::sometimes!(true, "gossip store: too many useless records");
            self.useless.clear();
        }
        self.useless.insert((peer, key), now + USELESS_FOR);
        self.spare_at.get_or_insert(now + USELESS_FOR);
    }

    /// Whether a record may be held. If it already is, remembers the additional sender.
    pub(crate) fn has_room(&mut self, peer: NodeId, signed: &SignedRecord) -> bool {
        let mut unknown = self.authors.get_mut(&signed.record.author);
        if let Some(unknown) = &mut unknown
            && let Some(held) = self.records.get(&signed.record.key())
        {
            unknown.add_sender(peer);
            return held.version < version_of(signed);
        }
        let part = self.parts.get(&peer).copied().unwrap_or_default();
        let is_crowded = match unknown {
            Some(unknown) => unknown.keys.len() >= OF_AUTHOR_MAX,
            None => self.authors.len() >= UNKNOWN_MAX || part >= UNKNOWN_MAX / PARTS,
        };
        let has_room = !is_crowded && self.records.len() < HELD_MAX && part < HELD_MAX / PARTS;
        if !has_room {
            self.missed.insert(peer);
        }
        has_room
    }

    /// Holds a record. The caller must check `has_room` first.
    pub(crate) fn hold(&mut self, now: Mono, peer: NodeId, signed: SignedRecord) {
        let (key, author) = (signed.record.key(), signed.record.author);
        let unknown = self.authors.entry(author).or_insert_with(|| UnknownAuthor {
            senders: Vec::new(),
            keys: BTreeSet::new(),
            ask_at: now,
            is_asked: false,
            since: now,
        });
        unknown.add_sender(peer);
        unknown.keys.insert(key);
        let version = version_of(&signed);
        let part = self.records.get(&key).map_or(peer, |held| held.part);
        let held = Held {
            version,
            signed,
            part,
        };
        if self.records.insert(key, held).is_none() {
            *self.parts.entry(peer).or_default() += 1;
        }
    }

    /// Removes an author and returns its first sender and its held records.
    pub(crate) fn take(&mut self, author: NodeId) -> Option<(NodeId, Vec<SignedRecord>)> {
        let unknown = self.authors.remove(&author)?;
        let mut records = Vec::new();
        let keys = unknown.keys.iter();
        for held in keys.filter_map(|key| self.records.remove(key)) {
            if let Some(part) = self.parts.get_mut(&held.part) {
                *part -= 1;
                if *part == 0 {
                    self.parts.remove(&held.part);
                }
            }
            records.push(held.signed);
        }
        Some((unknown.senders.first().copied()?, records))
    }

    /// Returns the credential queries that are due. If an author's only sender has not responded,
    /// also requests a sync with the other neighbours.
    pub(crate) fn questions(&mut self, now: Mono) -> (Vec<Frame>, Resync) {
        let (mut due, mut is_alone) = (BTreeMap::<NodeId, Vec<NodeId>>::new(), false);
        for (author, unknown) in &mut self.authors {
            if unknown.ask_at > now {
                continue;
            }
            if std::mem::replace(&mut unknown.is_asked, true) {
                unknown.senders.rotate_left(1);
                is_alone |= unknown.senders.len() == 1;
            }
            unknown.ask_at = now + ASK_AGAIN;
            if let Some(peer) = unknown.senders.first() {
                due.entry(*peer).or_default().push(*author);
            }
        }
        kernel::sometimes!(is_alone, "gossip store: others may prove an author");
        let who = |some: &[NodeId]| Gossip::Who(List::truncated(some.iter().copied()));
        let questions = due
            .iter()
            .flat_map(|(peer, authors)| authors.chunks(AUTHORS_MAX).map(|some| (*peer, who(some))));
        (questions.collect(), Resync::all_if(is_alone))
    }

    /// Whether `peer` sent this author's records and so may supply its credential.
    pub(crate) fn is_sender(&self, peer: NodeId, author: NodeId) -> bool {
        let unknown = self.authors.get(&author);
        unknown.is_some_and(|of| of.is_asked && of.senders.contains(&peer))
    }

    /// Handles credentials that the roster rejected. Other neighbours may have valid ones.
    pub(crate) fn not_confirmed(&mut self, now: Mono, from: NodeId, authors: &[NodeId]) -> Resync {
        let mut resync = Resync::NONE;
        for author in authors {
            if self.drop_sender(now, from, *author) {
                kernel::sometimes!(true, "gossip store: nobody who sent a record can prove it");
                resync = Resync::AllBut(from);
            }
        }
        resync
    }

    /// Notes that a neighbour cannot prove an author. Returns whether no senders remain.
    fn drop_sender(&mut self, now: Mono, peer: NodeId, author: NodeId) -> bool {
        let Some(unknown) = self.authors.get_mut(&author) else {
            return false;
        };
        unknown.senders.retain(|sender| *sender != peer);
        (unknown.ask_at, unknown.is_asked) = (now, false);
        let is_last = unknown.senders.is_empty();
        for key in unknown.keys.clone() {
            self.set_useless(now, peer, key);
        }
        if is_last {
            self.take(author);
        }
        is_last
    }

    /// Removes a departed neighbour and the records that only it sent.
    pub(crate) fn gone(&mut self, peer: NodeId) {
        self.missed.remove(&peer);
        self.useless.retain(|(of, _), _| *of != peer);
        let mut of_nobody = Vec::new();
        for (author, unknown) in &mut self.authors {
            if unknown.senders.first() == Some(&peer) {
                unknown.is_asked = false;
            }
            unknown.senders.retain(|sender| *sender != peer);
            if unknown.senders.is_empty() {
                of_nobody.push(*author);
            }
        }
        for author in of_nobody {
            self.take(author);
        }
    }

    /// Drops records held for too long, since other neighbours may prove their authors. Also
    /// resyncs with neighbours whose cached or overflowed records are acceptable again.
    pub(crate) fn expire(&mut self, now: Mono) -> Resync {
        let late: Vec<(NodeId, Vec<NodeId>)> = self
            .authors
            .iter()
            .filter(|(_, of)| of.since + HELD_FOR <= now)
            .map(|(author, of)| (*author, of.senders.clone()))
            .collect();
        for (author, senders) in &late {
            kernel::sometimes!(true, "gossip store: nobody proves that an author belongs");
            for sender in senders {
                self.drop_sender(now, *sender, *author);
            }
        }
        let mut again = BTreeSet::new();
        if self.spare_at.is_some_and(|at| at <= now) {
            let over = self.useless.extract_if(.., |_, until| *until <= now);
            again.extend(over.map(|((peer, _), _)| peer));
            self.spare_at = self.useless.values().min().copied();
        }
        if self.authors.len() <= UNKNOWN_MAX / 2 && self.records.len() <= HELD_MAX / 2 {
            let part = |peer: &NodeId| self.parts.get(peer).copied().unwrap_or_default();
            let has_room = |peer: &NodeId| part(peer) <= UNKNOWN_MAX / PARTS / 2;
            again.extend(self.missed.extract_if(.., has_room));
        }
        if late.is_empty() {
            Resync::Only(again)
        } else {
            Resync::All
        }
    }

    pub(crate) fn deadline(&self) -> Option<Mono> {
        let at = |of: &UnknownAuthor| of.ask_at.min(of.since + HELD_FOR);
        let authors = self.authors.values().map(at);
        authors.chain(self.spare_at).min()
    }

    pub(crate) fn invariants(&self) {
        let (count, held) = (self.authors.len(), self.records.len());
        assert!(count <= UNKNOWN_MAX, "too many unknown authors");
        assert!(held <= HELD_MAX, "too many records are held");
        let keys: usize = self.authors.values().map(|of| of.keys.len()).sum();
        assert_eq!(held, keys, "a record of nobody is held");
        let parts: usize = self.parts.values().sum();
        assert_eq!(held, parts, "a record of no part is held");
        let has_sender = |of: &UnknownAuthor| !of.senders.is_empty();
        assert!(
            self.authors.values().all(has_sender),
            "nobody is asked about an unknown author"
        );
    }
}
