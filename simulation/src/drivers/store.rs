//! A disk, and the database on it. The database carries out commands in order, one at a time. A
//! write that is reported as Committed is complete and in order, and it survives a power cut unless
//! the disk confirms writes that it loses.

#[cfg(test)]
mod tests;

use super::DriverOut;
use crate::event::Driven;
use crate::scenario::values::span;
use bytes::Bytes;
use kernel::Entropy;
use messages::ports::store::{Asker, Command, Item, Key, committed, loaded};
use messages::{Address, Micros, NetworkId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};

/// Time from a commit to its confirmation: the flush of a fast disk.
const COMMIT_US: u64 = 1_000;
/// The most commands that may wait, as at the real database.
const QUEUE_MAX: usize = 1_024;

type Writes = Vec<(Key, Option<Bytes>)>;

/// The database driver in one of its incarnations.
#[derive(Debug, Default)]
pub(crate) struct Store {
    /// The id of the disk's current work. No two incarnations use the same ids.
    ticks: u64,
    /// The first command is being carried out.
    queue: VecDeque<Command>,
}

impl Store {
    pub(crate) const fn new(incarnation: u64) -> Self {
        Self {
            ticks: incarnation << 32,
            queue: VecDeque::new(),
        }
    }

    pub(crate) fn command(&mut self, disk: &mut Disk, command: Command, out: &mut DriverOut) {
        if let Command::Commit { asker, token, .. } = &command
            && self.queue.len() >= QUEUE_MAX
        {
            kernel::sometimes!(true, "store: too many commands wait");
            return out.tell(Address::Store, committed(*asker, *token, false));
        }
        self.queue.push_back(command);
        if self.queue.len() == 1 {
            self.begin(disk, out);
        }
    }

    /// The disk has finished the first command.
    pub(crate) fn tick(&mut self, disk: &mut Disk, tick: u64, out: &mut DriverOut) {
        if tick != self.ticks {
            return;
        }
        if disk.fault == DiskFault::TornNext && self.writing().is_some() {
            out.power_fails = true;
            return;
        }
        self.end(disk, out);
        self.begin(disk, out);
    }

    /// The number of commits that are being carried out or wait.
    pub(crate) fn commits(&self) -> usize {
        let commit = |command: &&Command| matches!(command, Command::Commit { .. });
        self.queue.iter().filter(commit).count()
    }

    pub(crate) fn writing(&self) -> Option<&Writes> {
        match self.queue.front() {
            Some(Command::Commit { writes, .. }) => Some(writes),
            Some(Command::Load(_)) | None => None,
        }
    }

    /// Begins the first command. A fast disk reads at once.
    fn begin(&mut self, disk: &mut Disk, out: &mut DriverOut) {
        let slow = if let DiskFault::Slow(span) = disk.fault {
            span.0
        } else {
            0
        };
        while let Some(command) = self.queue.front() {
            let span = match command {
                Command::Load(_) => slow,
                Command::Commit { .. } => COMMIT_US + slow,
            };
            if span > 0 {
                self.ticks += 1;
                return out.later.push((span, Driven::Disk(self.ticks)));
            }
            self.end(disk, out);
        }
    }

    fn end(&mut self, disk: &mut Disk, out: &mut DriverOut) {
        let answer = match self.queue.pop_front() {
            Some(Command::Load(asker)) => loaded(asker, disk.load(asker)),
            Some(Command::Commit {
                asker,
                token,
                writes,
            }) => committed(asker, token, disk.commit(writes)),
            None => return,
        };
        out.tell(Address::Store, answer);
    }
}

/// The fault of a disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DiskFault {
    /// The disk works again, and earlier writes that it had only confirmed are written.
    #[default]
    #[serde(rename = "well")]
    None,
    /// The disk has no room: every write fails, and is reported as failed.
    Full,
    /// The node's power fails in the middle of the next write, and a part of that is on the disk.
    TornNext,
    /// The power fails in the middle of a later write, after this many others.
    TornAfter(u32),
    /// It confirms writes that are not durable: a power cut loses some of the last ones.
    #[serde(rename = "loses_syncs")]
    LoseSyncs,
    /// Every command takes this much longer.
    Slow(#[serde(with = "span")] Micros),
}

/// What has happened to a disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskReport {
    /// The rows that it holds.
    pub rows: usize,
    /// The writes that it confirmed.
    pub commits: u64,
    /// The writes that were torn when the node started, and were left out.
    pub torn: u64,
    /// The writes that were complete when the node started, though they had not been confirmed.
    pub whole: u64,
    /// The writes that were confirmed and lost.
    pub lost: u64,
}

/// The data that outlives a process.
#[derive(Clone, Debug, Default)]
pub(crate) struct Disk {
    rows: BTreeMap<Key, Bytes>,
    /// How to undo the confirmed writes that are not durable, the oldest first.
    unsynced: Vec<Writes>,
    /// The write during which the power failed, if all of it is on the disk.
    whole: Option<Writes>,
    /// Whether only a part of it is.
    torn: bool,
    pub(crate) fault: DiskFault,
    /// Whether it confirms writes and stores nothing.
    pub(crate) discards: bool,
    /// What somebody copied of it.
    copied: Option<BTreeMap<Key, Bytes>>,
    report: DiskReport,
    /// The lender's files, which lie beside the database.
    pub(crate) lending: super::lending::Files,
    /// So do the library's.
    pub(crate) library: super::model_store::Files,
    /// And the downloader's.
    pub(crate) downloads: super::fetcher::Files,
    /// And those of split models.
    pub(crate) splits: super::stages::Files,
    /// And those of phones, guests and grants.
    pub(crate) access: super::access::Files,
}

impl Disk {
    pub(crate) fn report(&self) -> DiskReport {
        DiskReport {
            rows: self.rows.len(),
            ..self.report
        }
    }

    pub(crate) fn set(&mut self, fault: DiskFault) {
        let is_next = fault == DiskFault::TornAfter(0);
        self.fault = if is_next { DiskFault::TornNext } else { fault };
        if fault != DiskFault::LoseSyncs {
            self.unsynced.clear();
        }
    }

    /// The node leaves a network: all its rows are deleted.
    pub(crate) fn leave(&mut self, network: NetworkId) {
        let askers = Asker::all(network).into_iter();
        let rows: Vec<_> = askers.flat_map(|asker| self.load(asker)).collect();
        for (key, _) in rows {
            self.rows.remove(&key);
        }
    }

    /// A row that was written before the time of this world.
    pub(crate) fn add(&mut self, (key, value): Item) {
        self.rows.insert(key, value);
    }

    pub(crate) fn copy(&mut self) {
        self.copied = Some(self.rows.clone());
    }

    pub(crate) const fn has_copy(&self) -> bool {
        self.copied.is_some()
    }

    /// The disk of a node that is down holds what was copied of it again.
    pub(crate) fn restore(&mut self) {
        if let Some(copied) = &self.copied {
            self.rows.clone_from(copied);
            (self.whole, self.torn) = (None, false);
        }
    }

    /// All rows of a network that belong to this asker.
    pub(crate) fn load(&self, asker: Asker) -> Vec<Item> {
        let is_its = |key: &Key| key.network == asker.network() && asker.owns(key);
        let of_it = self.rows.iter().filter(|(key, _)| is_its(key));
        of_it
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect()
    }

    /// Carries out a write. Returns false if it failed: then nothing has changed.
    pub(crate) fn commit(&mut self, writes: Writes) -> bool {
        if self.fault == DiskFault::Full {
            return false;
        }
        self.report.commits += 1;
        if let DiskFault::TornAfter(left) = self.fault {
            self.set(DiskFault::TornAfter(left - 1));
        }
        if self.discards {
            return true;
        }
        let undo = self.apply(writes);
        if self.fault == DiskFault::LoseSyncs {
            self.unsynced.push(undo);
        }
        true
    }

    /// The power fails during this write. Any part of it may be on the disk.
    pub(crate) fn lose_power(&mut self, writing: Option<&Writes>, entropy: &mut Entropy) {
        let kept = entropy.below(self.unsynced.len() as u64 + 1);
        while self.unsynced.len() as u64 > kept {
            let undo = self.unsynced.pop().unwrap_or_default();
            self.report.lost += 1;
            self.apply(undo);
        }
        self.unsynced.clear();
        // What follows a lost record is lost too.
        if self.fault != DiskFault::Full
            && let Some(writes) = writing
        {
            let body = postcard::to_stdvec(writes).unwrap_or_default();
            let whole = HEADER_BYTES + body.len() as u64;
            let end = if self.fault == DiskFault::TornNext {
                1 + entropy.below(whole - 1)
            } else if entropy.chance(WHOLE_PPM) {
                whole
            } else {
                entropy.below(whole)
            };
            // After a part of a write there is nothing, or what was there before.
            let stale = entropy.chance(HALF_PPM);
            self.whole = (end == whole).then(|| writes.clone());
            self.torn = end < whole && (end > 0 || stale);
        }
        if self.fault == DiskFault::TornNext {
            self.fault = DiskFault::None;
        }
    }

    /// Recovers the disk when the node starts: a complete write counts, a torn one does not.
    pub(crate) fn recover(&mut self) {
        self.report.torn += u64::from(std::mem::take(&mut self.torn));
        if let Some(writes) = self.whole.take() {
            self.report.whole += 1;
            self.apply(writes);
        }
    }

    /// Writes, and returns how to undo it.
    fn apply(&mut self, writes: Writes) -> Writes {
        let mut undo: Writes = writes
            .into_iter()
            .map(|(key, value)| {
                let before = match value {
                    Some(value) => self.rows.insert(key.clone(), value),
                    None => self.rows.remove(&key),
                };
                (key, before)
            })
            .collect();
        // A key that was written twice gets its first value back last.
        undo.reverse();
        undo
    }
}

/// What a write has on the disk before its rows: its length and its digest, by which a node that
/// starts recognises a torn one.
const HEADER_BYTES: u64 = 40;
/// How often a write is complete though it was not confirmed: the confirmation takes this
/// part of a millisecond.
const WHOLE_PPM: u64 = 125_000;
const HALF_PPM: u64 = 500_000;
