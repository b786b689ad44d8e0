//! An actor's saved state, and the effects held until it is durable.

use crate::Error;
use kernel::{Deadline, Effect, Outbox};
use messages::ports::store::{APP_KEY_BYTES_MAX, Asker, Command, Item, app_key};
use messages::wire::actors::Payload;
use messages::{ActorName, Class, Message, Micros, Mono, Token};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The retry delay after a failed write. Each attempt reopens the database.
const RETRY: Micros = Micros::from_secs(2);
/// The per-row overhead, excluding key and value.
const ROW_BYTES: usize = 128;
/// The store timeout. After this long, the command or its response is presumed lost.
const STORE_WAIT: Micros = Micros::from_secs(30);

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Storage {
    rows: BTreeMap<String, Payload>,
    bytes: usize,
    pub(crate) is_loaded: bool,
    /// An empty commit sent before the load. Rows that arrive before its acknowledgement were meant
    /// for an earlier incarnation and may be stale.
    barrier: Option<Token>,
    /// The keys modified since the last commit began.
    changed: BTreeSet<String>,
    /// Effects held for the next commit.
    held: Vec<Effect>,
    /// The in-flight commit and the effects held for it.
    commit: Option<(Token, Vec<Effect>)>,
    /// The total size of all held effects.
    held_bytes: usize,
    /// When the pending load or commit times out.
    late_at: Option<Mono>,
    /// The keys in the in-flight commit.
    writing: BTreeSet<String>,
    pub(crate) is_unsaved: bool,
    /// When to retry after a failed write. Until then, effects are not held.
    pub(crate) retry_at: Option<Mono>,
}

fn cost(key: &str, value: &Payload) -> usize {
    ROW_BYTES + key.len() + value.0.len()
}

fn weight(effect: &Effect) -> usize {
    let Effect::Tell(message) = effect else {
        return ROW_BYTES;
    };
    match message.class() {
        Class::Data(bytes) | Class::Frame(bytes) => ROW_BYTES + bytes,
        Class::Control | Class::Coalesce(_) => ROW_BYTES,
    }
}

impl Storage {
    fn load(&mut self, now: Mono, name: ActorName, token: Token, out: &mut Outbox) {
        (self.barrier, self.late_at) = (Some(token), Some(now + STORE_WAIT));
        let (asker, writes) = (Asker::App(name), Vec::new());
        out.tell(Message::Store(Command::Commit {
            asker,
            token,
            writes,
        }));
        out.tell(Message::Store(Command::Load(asker)));
    }

    pub(crate) fn pass_barrier(&mut self, token: Token) {
        self.barrier.take_if(|barrier| *barrier == token);
    }

    pub(crate) fn on_loaded(&mut self, items: Vec<Item>) {
        if self.barrier.is_some() || std::mem::replace(&mut self.is_loaded, true) {
            return;
        }
        self.late_at = None;
        for (row, value) in items {
            if let Some((_, key)) = row.of_app().filter(|(_, key)| !key.is_empty()) {
                let value = Payload(value);
                self.bytes += cost(key, &value);
                self.rows.insert(key.to_owned(), value);
            }
        }
    }

    pub(crate) fn get(&self, key: &str) -> Option<&Payload> {
        self.rows.get(key)
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &str> {
        self.rows.keys().map(String::as_str)
    }

    pub(crate) fn put(&mut self, key: &str, value: Payload, limit: usize) -> Result<(), Error> {
        if key.is_empty() || key.len() > APP_KEY_BYTES_MAX {
            return Err(Error::InvalidKey);
        }
        let before = self.rows.get(key).map_or(0, |old| cost(key, old));
        let bytes = self.bytes - before + cost(key, &value);
        if bytes > limit {
            return Err(Error::StorageFull);
        }
        self.bytes = bytes;
        self.rows.insert(key.to_owned(), value);
        self.changed.insert(key.to_owned());
        Ok(())
    }

    pub(crate) fn delete(&mut self, key: &str) {
        if let Some((key, old)) = self.rows.remove_entry(key) {
            self.bytes -= cost(&key, &old);
            self.changed.insert(key);
        }
    }

    /// Releases an effect once all writes up to the end of its step are durable.
    pub(crate) fn release(&mut self, effect: Effect, out: &mut Outbox) {
        let queue = match &mut self.commit {
            _ if self.retry_at.is_some() => return out.effects_mut().push(effect),
            _ if !self.changed.is_empty() => &mut self.held,
            Some((_, waiting)) => waiting,
            None => return out.effects_mut().push(effect),
        };
        self.held_bytes += weight(&effect);
        queue.push(effect);
    }

    /// Whether all writes are durable.
    pub(crate) fn is_settled(&self) -> bool {
        self.commit.is_none() && self.changed.is_empty()
    }

    /// Whether there are changes and no commit is in flight or awaiting a retry.
    pub(crate) fn should_commit(&self) -> bool {
        self.commit.is_none() && self.retry_at.is_none() && !self.changed.is_empty()
    }

    /// Commits all pending changes. Steps that run during a commit are batched into the next one.
    pub(crate) fn commit(&mut self, now: Mono, name: ActorName, token: Token, out: &mut Outbox) {
        self.writing = std::mem::take(&mut self.changed);
        let row = |key: &String| (app_key(name, key), self.get(key).map(|it| it.0.clone()));
        let marker = (app_key(name.root(), ""), Some(bytes::Bytes::new()));
        out.tell(Message::Store(Command::Commit {
            asker: Asker::App(name),
            token,
            writes: self.writing.iter().map(row).chain([marker]).collect(),
        }));
        self.commit = Some((token, std::mem::take(&mut self.held)));
        self.late_at = Some(now + STORE_WAIT);
    }

    pub(crate) fn is_awaited(&self, token: Token) -> bool {
        self.commit.as_ref().is_some_and(|(of, _)| *of == token)
    }

    pub(crate) fn on_committed(&mut self, token: Token, out: &mut Outbox) {
        self.pass_barrier(token);
        if let Some((_, waiting)) = self.commit.take_if(|(of, _)| *of == token) {
            (self.late_at, self.is_unsaved) = (None, false);
            self.writing.clear();
            self.held_bytes -= waiting.iter().map(weight).sum::<usize>();
            out.effects_mut().extend(waiting);
        }
    }

    /// Resends the pending command after the store crashed or was full. Effects stay held.
    pub(crate) fn ask_again(&mut self, now: Mono, name: ActorName, token: Token, out: &mut Outbox) {
        let Some((_, waiting)) = self.commit.take() else {
            return self.load(now, name, token, out);
        };
        self.held.splice(..0, waiting);
        self.changed.append(&mut self.writing);
        self.commit(now, name, token, out);
    }

    /// Handles a failed commit by releasing all effects and scheduling a retry.
    pub(crate) fn retry_later(&mut self, now: Mono, out: &mut Outbox) {
        self.changed.append(&mut self.writing);
        let waiting = self.commit.take().into_iter().flat_map(|(_, it)| it);
        (out.effects_mut()).extend(waiting.chain(self.held.drain(..)));
        (self.held_bytes, self.late_at) = (0, None);
        (self.is_unsaved, self.retry_at) = (true, Some(now + RETRY));
    }

    /// The number of bytes waiting on the disk.
    pub(crate) fn backlog(&self) -> usize {
        self.held_bytes + usize::from(!self.is_unsaved) * self.changed.len() * ROW_BYTES
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// The store timeout, if a response is pending.
    pub(crate) fn deadline(&self) -> Option<Deadline> {
        Deadline::at(self.late_at, "the store is silent")
    }
}
