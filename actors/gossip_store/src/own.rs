//! This node's own records, which are made durable first and then published in batches.

use crate::offers::withdrawal;
use crate::registers::Registers;
use crate::writing::{Write, row};
use kernel::Signer;
use messages::gossip_store::Fact;
use messages::ports::store::Table;
use messages::{Micros, Mono, NetworkId, Record, RecordKey, SignedRecord, Stamp, Token, Wall};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::iter;

/// Maximum own records waiting to be written: a full publication plus headroom.
pub(crate) const OWN_WAITING_MAX: usize = 8_192;
/// Batching window for publishing changes.
const PUBLISH_WAIT: Micros = Micros::from_millis(500);

/// This node's newest record for each register.
pub(crate) type OwnRecords = BTreeMap<RecordKey, SignedRecord>;

/// Tracks own records from signing to publication.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Own {
    /// Records waiting for a commit.
    waiting: OwnRecords,
    writing: BTreeMap<Token, OwnRecords>,
    /// Registers that are durable but not yet sent to neighbours.
    unpublished: BTreeSet<RecordKey>,
    publish_at: Option<Mono>,
    /// When the last record became durable.
    durable_at: Mono,
    /// A leaving node publishes immediately instead of batching.
    is_leaving: bool,
}

impl Own {
    fn batches(&self) -> impl Iterator<Item = &OwnRecords> {
        iter::once(&self.waiting).chain(self.writing.values())
    }

    /// The records that are not durable yet.
    pub(crate) fn pending(&self) -> impl Iterator<Item = (&RecordKey, &SignedRecord)> {
        self.batches().flatten()
    }

    pub(crate) fn newest_pending(&self, key: &RecordKey) -> Option<&SignedRecord> {
        let found = self.batches().filter_map(|batch| batch.get(key));
        found.max_by_key(|signed| signed.record.stamp)
    }

    /// This node's newest record for a register, durable or not.
    pub(crate) fn newest<'a>(
        &'a self,
        key: &RecordKey,
        registers: &'a Registers,
    ) -> Option<&'a SignedRecord> {
        self.newest_pending(key).or_else(|| registers.get(key))
    }

    pub(crate) fn is_writing(&self, key: &RecordKey) -> bool {
        self.writing.values().any(|batch| batch.contains_key(key))
    }

    /// Signs a changed value and queues it for writing. Returns the register and stamp to wait for,
    /// or `None` if the value is already durable.
    pub(crate) fn publish(
        &mut self,
        now: Wall,
        fact: Fact,
        registers: &Registers,
        signer: &dyn Signer,
    ) -> Option<(RecordKey, Stamp)> {
        let key = registers.own_key(&fact);
        let known = self.newest(&key, registers).map(|known| &known.record);
        let is_current = match known {
            Some(it) => it.value == fact.value && it.class == fact.class && it.stamp > fact.after,
            None => fact.value.is_none(),
        };
        if is_current {
            return Some((key, self.newest_pending(&key)?.record.stamp));
        }
        let last = known.map_or(0, |known| known.stamp.0.saturating_add(1));
        let after = u64::from(fact.after > Stamp(0)).saturating_add(fact.after.0);
        let stamp = Stamp(now.0.max(last).max(after));
        let record = Record {
            network: registers.network(),
            class: fact.class,
            kind: fact.kind,
            author: registers.me(),
            id: fact.id,
            stamp,
            value: fact.value,
        };
        let signature = signer.sign(&record.signing_bytes());
        let room = self.waiting.len() < OWN_WAITING_MAX;
        kernel::sometimes!(!room, "gossip store: too many own records wait");
        if room || self.waiting.contains_key(&key) {
            self.waiting
                .insert(key, SignedRecord::new(record, signature));
        }
        Some((key, stamp))
    }

    /// Builds the renewal of a record before its lease ends, unless a newer record is pending.
    pub(crate) fn renewal(&self, signed: &SignedRecord) -> Option<Fact> {
        let is_newest = self.newest_pending(&signed.record.key()).is_none();
        is_newest.then(|| Fact {
            value: signed.record.value.clone(),
            after: signed.record.stamp,
            ..withdrawal(signed)
        })
    }

    /// Assigns all waiting records to this commit and returns their rows.
    pub(crate) fn begin_commit(&mut self, token: Token, network: NetworkId) -> Option<Vec<Write>> {
        if self.waiting.is_empty() {
            return None;
        }
        let records = std::mem::take(&mut self.waiting);
        let write = |(key, it): (&RecordKey, _)| row(Table::Records, network, &key.0, Some(it));
        let rows = records.iter().map(write).collect();
        self.writing.insert(token, records);
        Some(rows)
    }

    /// Removes and returns the records of a finished commit.
    pub(crate) fn end_commit(&mut self, token: Token) -> OwnRecords {
        self.writing.remove(&token).unwrap_or_default()
    }

    /// Requeues a record for writing, unless a newer one is queued for its register.
    pub(crate) fn retry(&mut self, key: RecordKey, signed: SignedRecord) {
        let waits = self.waiting.get(&key);
        if waits.is_none_or(|other| other.record.stamp < signed.record.stamp) {
            self.waiting.insert(key, signed);
        }
    }

    /// Requeues the records of all in-flight commits.
    pub(crate) fn store_down(&mut self) {
        for (key, signed) in std::mem::take(&mut self.writing).into_values().flatten() {
            self.retry(key, signed);
        }
    }

    /// Schedules publication of a record that has become durable.
    pub(crate) fn on_durable(&mut self, now: Mono, key: RecordKey) {
        self.unpublished.insert(key);
        self.durable_at = now;
        let wait = if self.is_leaving {
            Micros(0)
        } else {
            PUBLISH_WAIT
        };
        self.publish_at.get_or_insert(now + wait);
    }

    /// The sessions end before a planned publication would be due.
    pub(crate) fn leave(&mut self, now: Mono) {
        self.is_leaving = true;
        self.publish_at = self.publish_at.map(|at| at.min(now));
    }

    pub(crate) const fn deadline(&self) -> Option<Mono> {
        self.publish_at
    }

    /// If a publication is due, returns its registers and when the last of them became durable.
    pub(crate) fn take_due(&mut self, now: Mono) -> Option<(BTreeSet<RecordKey>, Mono)> {
        self.publish_at.take_if(|at| *at <= now)?;
        Some((std::mem::take(&mut self.unpublished), self.durable_at))
    }
}
