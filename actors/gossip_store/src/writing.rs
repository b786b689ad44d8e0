//! Commits to the database: their tokens, the pause after a failure, and the commit of registers
//! and authors that changed. [`Own`] and [`Admin`](crate::admin::Admin) track their own commits.

use crate::confirmed::Confirmed;
use crate::loading::LOAD_AGAIN;
use crate::own::Own;
use crate::registers::Registers;
use bytes::Bytes;
use messages::ports::store::{Asker, Command, Key, Table};
use messages::{Micros, Mono, NetworkId, NodeId, RecordKey, Token};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Registers of one commit: some 300 KiB.
const WRITES_MAX: usize = 256;
/// The wait after a write that failed: a full disk is not empty at once.
const WRITE_AGAIN: Micros = Micros::from_secs(5);

/// A row with its new value, or with none if the row is deleted.
pub(crate) type Write = (Key, Option<Bytes>);

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Writing {
    next: Token,
    /// The registers and authors that are being written. One such commit is under way at a time.
    changes: Option<(Token, BTreeSet<RecordKey>, BTreeSet<NodeId>)>,
    /// No commit begins before this.
    paused_until: Option<Mono>,
}

impl Writing {
    /// Tokens start at a random number, so that an answer to an earlier incarnation matches no
    /// commit of this one.
    pub(crate) const fn new(random: u64) -> Self {
        Self {
            next: Token(random.wrapping_add(1)),
            changes: None,
            paused_until: None,
        }
    }

    /// The token of the next commit, unless commits are paused.
    pub(crate) fn next_token(&self) -> Option<Token> {
        self.paused_until.is_none().then_some(self.next)
    }

    /// Uses the next token for these rows. The database writes all of them or none.
    pub(crate) const fn commit(&mut self, network: NetworkId, writes: Vec<Write>) -> Command {
        let token = self.next;
        self.next = Token(token.0.wrapping_add(1));
        Command::Commit {
            asker: Asker::GossipStore(network),
            token,
            writes,
        }
    }

    /// Returns the changed rows for the next commit, except those that `own` is writing.
    pub(crate) fn begin_changes(
        &mut self,
        registers: &mut Registers,
        confirmed: &mut Confirmed,
        own: &Own,
    ) -> Option<Vec<Write>> {
        if self.changes.is_some() {
            return None;
        }
        let keys = registers.take_changed(WRITES_MAX, |key| !own.is_writing(key));
        let ids = confirmed.take_changed(WRITES_MAX);
        if keys.is_empty() && ids.is_empty() {
            return None;
        }
        let network = registers.network();
        let author = |id: &NodeId| row(Table::Authors, network, &id.0, confirmed.get(*id));
        let record = |key: &RecordKey| row(Table::Records, network, &key.0, registers.get(key));
        let mut writes: Vec<Write> = ids.iter().map(author).collect();
        writes.extend(keys.iter().map(record));
        self.changes = Some((self.next, keys, ids));
        Some(writes)
    }

    pub(crate) fn committed(&mut self, token: Token) {
        self.changes.take_if(|(of, ..)| *of == token);
    }

    /// Pauses commits. Returns whether the commit that failed is the one of the changes.
    pub(crate) fn failed(&mut self, now: Mono, token: Token) -> bool {
        self.paused_until = Some(now + WRITE_AGAIN);
        let is_changes = self.changes.as_ref().is_some_and(|(of, ..)| *of == token);
        kernel::sometimes!(is_changes, "gossip store: a write fails");
        is_changes
    }

    pub(crate) fn store_down(&mut self, now: Mono) {
        self.paused_until = Some(now + LOAD_AGAIN);
    }

    /// Queues the changes that were being written to be written again.
    pub(crate) fn retry(&mut self, registers: &mut Registers, confirmed: &mut Confirmed) {
        if let Some((_, keys, ids)) = self.changes.take() {
            registers.mark_changed(keys);
            confirmed.mark_changed(ids);
        }
    }

    pub(crate) const fn deadline(&self) -> Option<Mono> {
        self.paused_until
    }

    pub(crate) fn on_deadline(&mut self, now: Mono) {
        self.paused_until.take_if(|until| *until <= now);
    }
}

/// Every value here was encoded once before, so encoding does not fail.
pub(crate) fn row<T: Serialize>(
    table: Table,
    network: NetworkId,
    name: &[u8],
    value: Option<&T>,
) -> Write {
    let key = Key {
        network,
        table,
        row: Bytes::copy_from_slice(name),
    };
    let encode = |value| postcard::to_stdvec(value).unwrap_or_default().into();
    (key, value.map(encode))
}
