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

/// Maximum registers per commit, about 300 KiB.
const WRITES_MAX: usize = 256;
/// Backoff after a failed write, since a full disk takes time to clear.
const WRITE_AGAIN: Micros = Micros::from_secs(5);

/// A row and its new value, or `None` to delete it.
pub(crate) type Write = (Key, Option<Bytes>);

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Writing {
    next: Token,
    /// The in-flight commit of registers and authors. There is at most one.
    changes: Option<(Token, BTreeSet<RecordKey>, BTreeSet<NodeId>)>,
    /// The earliest time for the next commit.
    paused_until: Option<Mono>,
}

impl Writing {
    /// Tokens start at a random value so that replies to an earlier incarnation never match.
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

    /// Builds an atomic commit of these rows with the next token.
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

    /// Pauses commits. Returns whether the failed commit was the one in `changes`.
    pub(crate) fn failed(&mut self, now: Mono, token: Token) -> bool {
        self.paused_until = Some(now + WRITE_AGAIN);
        let is_changes = self.changes.as_ref().is_some_and(|(of, ..)| *of == token);
        kernel::sometimes!(is_changes, "gossip store: a write fails");
        is_changes
    }

    pub(crate) fn store_down(&mut self, now: Mono) {
        self.paused_until = Some(now + LOAD_AGAIN);
    }

    /// Requeues the changes of the in-flight commit.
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

/// Builds a row write. Every value has been encoded before, so encoding cannot fail.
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
