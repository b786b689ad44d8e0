//! A network's registers: one per (kind, author, id), each holding its newest record.
//!
//! A register keeps the record with the greatest (stamp, digest), regardless of sender or arrival
//! order. An author keeps its newest [`AUTHOR_RECORDS_MAX`] registers. Both rules take the maximum
//! of a set, so nodes that have seen the same records converge.
//!
//! A deletion is remembered for [`TOMBSTONE_AGE_MAX`], and a record that can be deleted is held for
//! a [`LEASE`], unless its author publishes it again. So when a deletion is forgotten, no node
//! still has what it deleted, whichever nodes were cut off from each other, and for however long.

use crate::shares::{Share, Shares};
use crate::tree::{Tree, Version, version_of};
use messages::gossip_store::{Fact, to_outdo};
use messages::limits::{AHEAD_MAX, RECORD_BYTES_MAX};
use messages::wire::{Entry, RootDigests};
use messages::{
    Kind, NetworkId, NodeId, Prefix, Record, RecordClass, RecordKey, SignedRecord, Stamp,
    TicketKey, Wall, lender,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum registers per author. 100,000 records across 50 nodes is 2,000 each.
pub(crate) const AUTHOR_RECORDS_MAX: usize = 4_096;
/// The maximum stamp in microseconds. Larger values are invalid and could not be superseded.
const STAMP_MAX: u64 = u64::MAX / 2;
/// Value bytes per unit of capacity, equal to a register's fixed overhead.
const UNIT_BYTES: usize = 512;
/// Total capacity in units, about 250 MiB: twice 100,000 short records, or 29,000 of maximum size.
pub(crate) const CAPACITY: usize = 262_144;
/// Free units per author, enough for any one record. Eviction thus never takes an author's only
/// register.
pub(crate) const FREE: usize = 1 + RECORD_BYTES_MAX / UNIT_BYTES;

const HOUR: u64 = 60 * 60 * 1_000_000;
const DAY: u64 = 24 * HOUR;
/// Tombstone lifetime in microseconds.
pub(crate) const TOMBSTONE_AGE_MAX: u64 = 30 * DAY;
/// Lifetime of another author's deletable record, in microseconds. Five days shorter than a
/// tombstone's, to allow for clock skew.
pub(crate) const LEASE: u64 = 25 * DAY;
/// Renewal interval for own records, in microseconds. Twice per lease, so a node that is online
/// once a fortnight never lets one lapse.
pub(crate) const RENEWED_AFTER: u64 = 12 * DAY;
/// Renewal interval for this node's offer, in microseconds.
const OFFER_RENEWED_AFTER: u64 = 12 * HOUR;
/// Age in microseconds at which an unrenewed offer is ignored and its node presumed gone. The
/// record keeps its normal lease so that all nodes hold the same set.
const OFFER_VALID: u64 = 30 * HOUR;
/// Expiry sweep interval in microseconds. All nodes sweep on the hour.
const SWEEP_EVERY: u64 = HOUR;
/// Maximum remembered rejections. Beyond this, some records are fetched again.
const REFUSALS_MAX: usize = 1_024;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Refused {
    #[error("the record belongs to another network")]
    OtherNetwork,
    #[error("the record has the wrong class for its kind")]
    OtherClass,
    #[error("the record is too large")]
    TooLarge,
    #[error("the record's author is not a known member")]
    NotAMember,
    #[error("the record's signature is invalid")]
    Forged,
    #[error("the record has expired")]
    Expired,
    #[error("the record's timestamp is invalid")]
    NoTime,
    /// The author's limit is filled by newer records, or the network's by other authors.
    #[error("the limit of records is reached")]
    NoRoom,
}

#[derive(Debug, Serialize, Deserialize)]
struct Register {
    newest: SignedRecord,
    /// Overrides the expiry of a tombstone whose stamp would expire it too early.
    until: Option<Wall>,
}

/// The reason an author's records are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ground {
    /// The roster lists the author as a member.
    Member,
    /// The roster confirmed the author's credential.
    Confirmed,
}

/// An author whose records are kept.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Author {
    /// Which grounds apply, indexed by `Ground`.
    grounds: [bool; 2],
    ticket: Option<TicketKey>,
    registers: usize,
    units: usize,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Registers {
    network: NetworkId,
    /// This node's id. Its own records are never evicted for other authors'.
    me: NodeId,
    registers: BTreeMap<RecordKey, Register>,
    authors: BTreeMap<NodeId, Author>,
    /// Each author's registers, oldest first.
    by_age: BTreeSet<(NodeId, Stamp, RecordKey)>,
    shares: Shares,
    trees: [Tree; 2],
    sweep_at: Wall,
    /// Registers that changed since they were last written to the database.
    changed: BTreeSet<RecordKey>,
    /// Nodes whose offers changed since the last report to the roster.
    offers: BTreeSet<NodeId>,
    /// Registers changed since the last report to the lender and the placer.
    for_readers: BTreeSet<lender::Register>,
    /// Rejected versions, so that syncs do not keep refetching them.
    refusals: BTreeSet<(RecordKey, Version)>,
    /// Whether the roster has sent its member list.
    knows_members: bool,
}

impl Registers {
    pub(crate) fn new(network: NetworkId, me: NodeId) -> Self {
        Self {
            network,
            me,
            registers: BTreeMap::new(),
            authors: BTreeMap::new(),
            by_age: BTreeSet::new(),
            shares: Shares::default(),
            trees: [Tree::default(), Tree::default()],
            sweep_at: Wall(0),
            changed: BTreeSet::new(),
            offers: BTreeSet::new(),
            for_readers: BTreeSet::new(),
            refusals: BTreeSet::new(),
            knows_members: false,
        }
    }

    pub(crate) const fn network(&self) -> NetworkId {
        self.network
    }

    pub(crate) const fn me(&self) -> NodeId {
        self.me
    }

    /// The key of the register in which this node publishes `fact`.
    pub(crate) fn own_key(&self, fact: &Fact) -> RecordKey {
        RecordKey::of(fact.kind, self.me, &fact.id)
    }

    pub(crate) fn len(&self) -> usize {
        self.registers.len()
    }

    pub(crate) const fn tree(&mut self, class: RecordClass) -> &mut Tree {
        &mut self.trees[class as usize]
    }

    /// The root digests of the classes that this node shares.
    pub(crate) fn root_digests(&mut self, shares_opt_in: bool) -> RootDigests {
        let mut root = |class| self.tree(class).digest(Prefix::ROOT);
        RootDigests {
            public: root(RecordClass::Public),
            opt_in: shares_opt_in.then(|| root(RecordClass::OptIn)),
        }
    }

    pub(crate) fn get(&self, key: &RecordKey) -> Option<&SignedRecord> {
        self.registers.get(key).map(|register| &register.newest)
    }

    /// The newest record of each register, including tombstones.
    pub(crate) fn all(&self) -> impl Iterator<Item = &SignedRecord> {
        self.registers.values().map(|register| &register.newest)
    }

    fn is_new(&self, key: &RecordKey, version: Version) -> bool {
        let known = self.trees.iter().find_map(|tree| tree.versions.get(key));
        known.is_none_or(|known| *known < version)
    }

    /// Whether a sync should fetch this entry: it is new and has not been rejected.
    pub(crate) fn wants(&self, entry: &Entry) -> bool {
        let version = (entry.stamp, entry.digest);
        self.is_new(&entry.key, version) && !self.refusals.contains(&(entry.key, version))
    }

    /// Remembers a rejection until records are removed or the clock is set back.
    pub(crate) fn note_refusal(&mut self, signed: &SignedRecord) {
        if self.refusals.len() >= REFUSALS_MAX {
            kernel::sometimes!(true, "gossip store: too many refusals");
            self.refusals.clear();
        }
        self.refusals
            .insert((signed.record.key(), version_of(signed)));
    }

    /// Loads already verified records from the database and deletes the rows of rejected ones.
    /// Their authors count as members until the roster sends its list.
    pub(crate) fn load(&mut self, now: Wall, records: Vec<SignedRecord>) {
        let mut gone = BTreeSet::new();
        for signed in records {
            let (key, author) = (signed.record.key(), signed.record.author);
            if !self.knows_members && !self.has_ground(author, Ground::Confirmed) {
                self.admit(author, Ground::Member, None);
            }
            if self.merge(now, signed, |_| true).is_err() {
                kernel::sometimes!(true, "gossip store: a row is not kept");
                gone.insert(key);
            }
        }
        self.changed = gone;
    }

    /// Drains up to `most` dirty registers that match `is_free`.
    pub(crate) fn take_changed(
        &mut self,
        most: usize,
        is_free: impl FnMut(&RecordKey) -> bool,
    ) -> BTreeSet<RecordKey> {
        self.changed.extract_if(.., is_free).take(most).collect()
    }

    pub(crate) fn mark_changed(&mut self, keys: impl IntoIterator<Item = RecordKey>) {
        self.changed.extend(keys);
    }

    pub(crate) fn mark_written(&mut self, key: &RecordKey) {
        self.changed.remove(key);
    }

    /// Merges a record and returns whether it is newer than the stored one. The signature check
    /// `is_signed` runs last because it is the most expensive.
    pub(crate) fn merge(
        &mut self,
        now: Wall,
        signed: SignedRecord,
        is_signed: impl FnOnce(&SignedRecord) -> bool,
    ) -> Result<bool, Refused> {
        let record = &signed.record;
        if record.network != self.network {
            return Err(Refused::OtherNetwork);
        }
        if class_of(record.kind).is_some_and(|class| class != record.class) {
            return Err(Refused::OtherClass);
        }
        let bytes = record.value.as_ref().map_or(0, |value| value.len());
        if bytes > RECORD_BYTES_MAX {
            return Err(Refused::TooLarge);
        }
        if record.stamp.0 > STAMP_MAX {
            return Err(Refused::NoTime);
        }
        let (key, author) = (record.key(), record.author);
        let version = version_of(&signed);
        if !self.is_new(&key, version) {
            return Ok(false);
        }
        // Accept the deletion of a stored record, however far behind the author's clock is.
        let deletes = record.value.is_none() && self.registers.contains_key(&key);
        if self.is_over(now, &signed) && !deletes {
            return Err(Refused::Expired);
        }
        self.has_room(&signed, key)?;
        if !is_signed(&signed) {
            return Err(Refused::Forged);
        }
        self.put(now, key, version, signed);
        self.crowd_out(author);
        self.get(&key).map(|_| true).ok_or(Refused::NoRoom)
    }

    fn has_room(&self, signed: &SignedRecord, key: RecordKey) -> Result<(), Refused> {
        let of = signed.record.author;
        let author = self.authors.get(&of).ok_or(Refused::NotAMember)?;
        if self.registers.contains_key(&key) {
            return Ok(());
        }
        let mine = (signed.record.stamp, key);
        let is_oldest = || self.oldest_of(of).is_none_or(|it| mine < it);
        if author.registers >= AUTHOR_RECORDS_MAX && is_oldest() {
            kernel::sometimes!(true, "gossip store: an author's older record is rejected");
            return Err(Refused::NoRoom);
        }
        let is_heaviest = || self.shares.largest().and_then(Share::heaviest) == Some(of);
        if self.shares.units >= CAPACITY && is_heaviest() && is_oldest() {
            kernel::sometimes!(true, "gossip store: the network has too many records");
            return Err(Refused::NoRoom);
        }
        Ok(())
    }

    fn put(&mut self, now: Wall, key: RecordKey, version: Version, signed: SignedRecord) {
        self.take(&key);
        let record = &signed.record;
        self.note_change(record);
        kernel::sometimes!(
            is_ahead(now, &signed),
            "gossip store: a record from the future"
        );
        if let Some(author) = self.authors.get_mut(&record.author) {
            author.registers += 1;
            self.by_age.insert((record.author, record.stamp, key));
        }
        self.weigh(record.author, |units| units + units_of(&signed));
        // A tombstone from a lagging clock still gets the full lifetime.
        let forgotten_at = Wall(now.0.saturating_add(TOMBSTONE_AGE_MAX));
        let until = self.is_over(now, &signed).then_some(forgotten_at);
        self.tree(record.class).set(key, version);
        let register = Register {
            newest: signed,
            until,
        };
        self.registers.insert(key, register);
        self.changed.insert(key);
    }

    /// Updates an author's capacity usage. This node is exempt, because it must not evict a record
    /// that it has acknowledged.
    fn weigh(&mut self, of: NodeId, change: impl FnOnce(usize) -> usize) {
        if let Some(author) = self.authors.get_mut(&of).filter(|_| of != self.me) {
            let before = author.units;
            author.units = change(before);
            let [before, after] = [before, author.units].map(|units| units.saturating_sub(FREE));
            self.shares.change((of, author.ticket), before, after);
        }
    }

    /// Removes a register from every index.
    fn take(&mut self, key: &RecordKey) -> Option<Register> {
        let register = self.registers.remove(key)?;
        let record = &register.newest.record;
        self.note_change(record);
        if let Some(author) = self.authors.get_mut(&record.author) {
            author.registers -= 1;
        }
        self.weigh(record.author, |units| units - units_of(&register.newest));
        self.by_age.remove(&(record.author, record.stamp, *key));
        let class = record.class;
        self.tree(class).remove(key);
        self.changed.insert(*key);
        Some(register)
    }

    /// Evicts an author's oldest registers beyond its limit. Then, while the network is over
    /// capacity, evicts the oldest registers of the heaviest author.
    fn crowd_out(&mut self, author: NodeId) {
        while self.count_of(author) > AUTHOR_RECORDS_MAX
            && let Some((_, oldest)) = self.oldest_of(author)
        {
            kernel::sometimes!(true, "gossip store: an author's oldest record is dropped");
            self.take(&oldest);
        }
        while self.shares.units > CAPACITY
            && let Some(heaviest) = self.shares.largest().and_then(Share::heaviest)
            && let Some((_, oldest)) = self.oldest_of(heaviest)
        {
            kernel::sometimes!(
                true,
                "gossip store: the author with the most records makes room"
            );
            self.take(&oldest);
        }
    }

    fn note_change(&mut self, record: &Record) {
        if record.kind.is_offer() && record.author != self.me {
            self.offers.insert(record.author);
        }
        if record.kind.is_for_lender() || record.kind.is_for_placer() {
            (self.for_readers).insert((record.kind, record.author, record.id.clone()));
        }
    }

    pub(crate) fn take_for_readers(&mut self) -> BTreeSet<lender::Register> {
        std::mem::take(&mut self.for_readers)
    }

    /// Drains the set of nodes whose offers changed.
    pub(crate) fn take_offers(&mut self) -> BTreeSet<NodeId> {
        std::mem::take(&mut self.offers)
    }

    /// An author's registers, oldest first.
    fn of_author(&self, author: NodeId) -> impl DoubleEndedIterator<Item = (Stamp, RecordKey)> {
        let first = (author, Stamp::default(), RecordKey([0; 32]));
        let last = (author, Stamp(u64::MAX), RecordKey([u8::MAX; 32]));
        self.by_age.range(first..=last).map(|it| (it.1, it.2))
    }

    /// A node's offer records, newest first, including withdrawals.
    pub(crate) fn offers_of(&self, author: NodeId) -> impl Iterator<Item = &SignedRecord> {
        let records = self.of_author(author).filter_map(|(_, key)| self.get(&key));
        records.rev().filter(|signed| signed.record.kind.is_offer())
    }

    fn oldest_of(&self, author: NodeId) -> Option<(Stamp, RecordKey)> {
        self.of_author(author).next()
    }

    /// Admits an author under a ticket, so that its records are accepted.
    pub(crate) fn admit(&mut self, author: NodeId, ground: Ground, ticket: Option<TicketKey>) {
        let of = self.authors.entry(author).or_default();
        of.grounds[ground as usize] = true;
        if of.ticket != ticket {
            let units = of.units;
            self.weigh(author, |_| 0);
            if let Some(of) = self.authors.get_mut(&author) {
                of.ticket = ticket;
            }
            self.weigh(author, |_| units);
        }
    }

    /// The stamp that an edit must exceed to supersede other authors' records for this kind and id.
    pub(crate) fn newest_of_others(&self, now: Wall, kind: Kind, id: &str) -> Stamp {
        let of_it = |signed: &&SignedRecord| {
            let record = &signed.record;
            record.kind == kind && &*record.id == id && record.author != self.me
        };
        let stamps = self.all().filter(of_it).map(|signed| signed.record.stamp);
        to_outdo(horizon(now), stamps)
    }

    pub(crate) fn count_of(&self, author: NodeId) -> usize {
        self.authors.get(&author).map_or(0, |of| of.registers)
    }

    pub(crate) fn has_ground(&self, author: NodeId, ground: Ground) -> bool {
        let of = self.authors.get(&author);
        of.is_some_and(|of| of.grounds[ground as usize])
    }

    /// Removes a ground. An author with none left is removed along with all its records.
    pub(crate) fn withdraw(&mut self, author: NodeId, ground: Ground) {
        // Records rejected for lack of capacity may fit now.
        self.refusals.clear();
        let Some(of) = self.authors.get_mut(&author) else {
            return;
        };
        of.grounds[ground as usize] = false;
        if of.grounds == [false; 2] {
            while let Some((_, key)) = self.oldest_of(author) {
                self.take(&key);
            }
            self.authors.remove(&author);
        }
    }

    /// Withdraws members missing from the roster's list. A roster that sends its list has no offers
    /// yet, so all offers are resent.
    pub(crate) fn retain_members(&mut self, members: &BTreeSet<NodeId>) {
        self.knows_members = true;
        for author in self.authors.keys().copied().collect::<Vec<_>>() {
            if author != self.me && !members.contains(&author) {
                kernel::sometimes!(true, "gossip store: an author is no member any more");
                self.withdraw(author, Ground::Member);
            }
        }
        let all = self.registers.values().map(|of| &of.newest.record);
        let offers = all.filter(|record| record.kind.is_offer() && record.author != self.me);
        self.offers.extend(offers.map(|record| record.author));
    }

    /// Whether a record has expired on all nodes.
    fn is_over(&self, now: Wall, signed: &SignedRecord) -> bool {
        let is_own = signed.record.author == self.me && signed.record.value.is_some();
        !is_own && end_of(signed, self.me).is_some_and(|end| end <= now)
    }

    /// Removes expired records. Returns whether any had expired or the clock was set back, along
    /// with the own records due for renewal.
    pub(crate) fn advance(&mut self, now: Wall) -> (bool, Vec<SignedRecord>) {
        // Records that looked expired while the clock was ahead are acceptable again.
        let is_set_back = now.0 + SWEEP_EVERY < self.sweep_at.0;
        if now < self.sweep_at && !is_set_back {
            return (false, Vec::new());
        }
        // A transient clock jump must not affect the stamps of own records.
        let is_on_time = !is_set_back && now.0 < self.sweep_at.0 + SWEEP_EVERY;
        let before = self.registers.len();
        self.sweep_at = Wall((now.0 / SWEEP_EVERY + 1) * SWEEP_EVERY);
        let own = self.sweep(now, is_on_time);
        let may_have_room = is_set_back || before != self.registers.len();
        if may_have_room {
            self.refusals.clear();
        }
        (may_have_room, own)
    }

    /// Removes expired records and returns the own records due for renewal.
    fn sweep(&mut self, now: Wall, is_on_time: bool) -> Vec<SignedRecord> {
        let (mut over, mut own) = (Vec::new(), Vec::new());
        for (key, register) in &self.registers {
            let end = register.until.or_else(|| end_of(&register.newest, self.me));
            let record = &register.newest.record;
            if record.kind.is_offer() && record.author != self.me && is_outdated(now, record.stamp)
            {
                self.offers.insert(record.author);
            }
            if end.is_none_or(|end| end > now) {
                continue;
            }
            let is_value = record.value.is_some();
            if is_value && record.author == self.me {
                own.extend(is_on_time.then(|| register.newest.clone()));
                continue;
            }
            kernel::sometimes!(
                is_value,
                "gossip store: nobody has published a record for a month"
            );
            kernel::sometimes!(!is_value, "gossip store: a deletion is forgotten");
            over.push(*key);
        }
        for key in over {
            self.take(&key);
        }
        own
    }

    /// The next wall time at which [`Registers::advance`] has work to do.
    pub(crate) fn next_change(&self) -> Option<Wall> {
        (!self.registers.is_empty()).then_some(self.sweep_at)
    }

    pub(crate) fn invariants(&self) {
        self.shares.invariants(CAPACITY);
        let seen: usize = self.trees.iter().map(|tree| tree.versions.len()).sum();
        assert_eq!(self.registers.len(), seen, "registers without a digest");
    }
}

fn units_of(signed: &SignedRecord) -> usize {
    let bytes = signed.record.value.as_ref().map_or(0, |value| value.len());
    1 + bytes / UNIT_BYTES
}

/// The fixed class of a known kind.
pub(crate) const fn class_of(kind: Kind) -> Option<RecordClass> {
    match kind {
        Kind::CAPABILITIES
        | Kind::REVOCATION
        | Kind::SESSION_CATALOG
        | Kind::MODEL
        | Kind::LIMIT
        | Kind::USAGE
        | Kind::KEY
        | Kind::TARGET
        | Kind::HOLDINGS
        | Kind::PRESET
        | Kind::ADDRESSES => Some(RecordClass::Public),
        Kind::PROMPT | Kind::TOOL_PERMISSION => Some(RecordClass::OptIn),
        Kind(_) => None,
    }
}

/// Whether records of this kind never expire. Prompts, permissions, limits, keys, revocations and
/// targets are ended by a permanent record instead of a tombstone.
const fn is_lasting(kind: Kind) -> bool {
    matches!(
        kind,
        Kind::PROMPT
            | Kind::TOOL_PERMISSION
            | Kind::REVOCATION
            | Kind::LIMIT
            | Kind::KEY
            | Kind::TARGET
    )
}

/// The greatest stamp that does not count as future-dated.
pub(crate) fn horizon(now: Wall) -> Stamp {
    Stamp(now.0.saturating_add(AHEAD_MAX))
}

pub(crate) fn is_ahead(now: Wall, signed: &SignedRecord) -> bool {
    signed.record.stamp > horizon(now)
}

/// Whether a record's lease has lapsed without renewal, so that no node keeps it.
pub(crate) fn has_lapsed(now: Wall, signed: &SignedRecord) -> bool {
    let record = &signed.record;
    let is_leased = record.value.is_some() && !is_lasting(record.kind);
    is_leased && record.stamp.0.saturating_add(LEASE) <= now.0
}

/// Whether an offer is old enough for its node to be presumed gone.
pub(crate) const fn is_outdated(now: Wall, signed_at: Stamp) -> bool {
    signed_at.0.saturating_add(OFFER_VALID) <= now.0
}

/// Whether this node's offer is due for renewal.
pub(crate) const fn is_due(now: Wall, signed_at: Stamp) -> bool {
    signed_at.0.saturating_add(OFFER_RENEWED_AFTER) <= now.0
}

/// When a record expires or, for an own record, is due for renewal. `None` if it is permanent.
fn end_of(signed: &SignedRecord, me: NodeId) -> Option<Wall> {
    let record = &signed.record;
    let age = match &record.value {
        None => TOMBSTONE_AGE_MAX,
        Some(_) if is_lasting(record.kind) => return None,
        Some(_) if record.author == me && record.kind.is_offer() => OFFER_RENEWED_AFTER,
        Some(_) if record.author == me => RENEWED_AFTER,
        Some(_) => LEASE,
    };
    Some(Wall(record.stamp.0.saturating_add(age)))
}
