//! This node's own records: they are durable before they are published, and are published together.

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

/// Own records on their way to the disk: as many as one publication may hold, and some more.
pub(crate) const OWN_WAITING_MAX: usize = 8_192;
/// Changes within this time are published together.
const PUBLISH_WAIT: Micros = Micros::from_millis(500);

/// Records of this node, the newest of each register.
pub(crate) type OwnRecords = BTreeMap<RecordKey, SignedRecord>;

/// Own records from their signing to their publication.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Own {
    /// Records that no commit holds yet.
    waiting: OwnRecords,
    writing: BTreeMap<Token, OwnRecords>,
    /// Registers that are durable and not yet published to neighbours.
    unpublished: BTreeSet<RecordKey>,
    publish_at: Option<Mono>,
    /// When the last record became durable.
    durable_at: Mono,
    /// A node that is leaving publishes at once, and does not wait for more changes.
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

    /// The newest record of a register that is not durable yet.
    pub(crate) fn newest_pending(&self, key: &RecordKey) -> Option<&SignedRecord> {
        let found = self.batches().filter_map(|batch| batch.get(key));
        found.max_by_key(|signed| signed.record.stamp)
    }

    /// The newest record of a register of this node, whether it is durable or not.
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

    /// Signs a value, unless the value is current, and queues the record to be written. Returns the
    /// register and the stamp that must become durable; nothing if the value is durable already.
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

    /// The value that renews a record before others forget it, unless a newer record is pending.
    pub(crate) fn renewal(&self, signed: &SignedRecord) -> Option<Fact> {
        let is_newest = self.newest_pending(&signed.record.key()).is_none();
        is_newest.then(|| Fact {
            value: signed.record.value.clone(),
            after: signed.record.stamp,
            ..withdrawal(signed)
        })
    }

    /// Returns the rows of all waiting records, for the commit with this token.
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

    /// Returns the records of a commit that the database has answered.
    pub(crate) fn end_commit(&mut self, token: Token) -> OwnRecords {
        self.writing.remove(&token).unwrap_or_default()
    }

    /// Queues a record to be written again, unless a newer one of its register waits already.
    pub(crate) fn retry(&mut self, key: RecordKey, signed: SignedRecord) {
        let waits = self.waiting.get(&key);
        if waits.is_none_or(|other| other.record.stamp < signed.record.stamp) {
            self.waiting.insert(key, signed);
        }
    }

    /// Queues the records of all unanswered commits to be written again.
    pub(crate) fn store_down(&mut self) {
        for (key, signed) in std::mem::take(&mut self.writing).into_values().flatten() {
            self.retry(key, signed);
        }
    }

    /// Plans the publication of a record that has become durable.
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

    pub(crate) const fn leave(&mut self) {
        self.is_leaving = true;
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
