//! The owner's record of its sequences, from which any helper is brought up to date.
//!
//! Each sequence of a helper is always a beginning of the owner's. So its length tells all that it
//! lacks, whether it is a new helper or has forgotten a saved state.

use bytes::Bytes;
use messages::List;
use messages::wire::stage::{CHANGES_MAX, Call, Change, Reply, TOKENS_MAX, Token};

/// The tokens of the owner's sequences, and the changes that the helper has not been sent.
#[derive(Debug)]
pub struct Mirror {
    slots: Vec<Vec<Read>>,
    changes: Vec<Change>,
    saves: u64,
    /// Whether tokens are read again in the batches of their first reading, for identical results.
    exact: bool,
}

#[derive(Clone, Copy, Debug)]
struct Read {
    id: u32,
    ends_batch: bool,
}

/// The tokens of a saved state.
#[derive(Debug)]
pub struct Saved {
    key: u64,
    tokens: Vec<Read>,
}

/// Why there are no rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unread {
    /// The helper's cells are full.
    Full,
    /// Helper after helper has lacked the tokens that it was just sent.
    Behind,
}

impl Mirror {
    /// So many empty sequences.
    #[must_use]
    pub fn new(slots: usize, exact: bool) -> Self {
        Self {
            slots: vec![Vec::new(); slots],
            changes: Vec::new(),
            saves: 0,
            exact,
        }
    }

    /// Has the helper read a batch, and returns its rows. `call` returns the whole reply to a call.
    ///
    /// # Errors
    /// The sequences are as before.
    pub fn read(
        &mut self,
        batch: &[Token],
        mut call: impl FnMut(Call) -> (Bytes, Reply),
    ) -> Result<Bytes, Unread> {
        let mut why = Unread::Behind;
        let mut missing = Vec::new();
        for _ in 0..ROUNDS_MAX {
            match self.replay_and_read(&missing, batch, &mut call) {
                (rows, Reply::Done) => {
                    for token in batch {
                        let (id, ends_batch) = (token.id, token.ends_batch);
                        self.slots[usize::from(token.slot)].push(Read { id, ends_batch });
                    }
                    return Ok(rows);
                }
                (_, Reply::Behind(lengths)) => missing = self.missing(batch, &lengths),
                (_, Reply::Full | Reply::Rows(_)) => {
                    why = Unread::Full;
                    break;
                }
            }
        }
        Err(why)
    }

    /// A sequence has kept its first tokens.
    pub fn keep(&mut self, slot: u16, count: u32) {
        let tokens = &mut self.slots[usize::from(slot)];
        if tokens.len() > count as usize {
            tokens.truncate(count as usize);
            self.change(Change::Keep { slot, count });
        }
    }

    /// A sequence has become the first tokens of another one.
    pub fn copy(&mut self, from: u16, slot: u16, count: u32) {
        let tokens = self.slots[usize::from(from)].iter().take(count as usize);
        self.slots[usize::from(slot)] = tokens.copied().collect();
        self.change(Change::Copy { from, slot, count });
    }

    /// The state of a sequence is saved.
    pub fn save(&mut self, slot: u16) -> Saved {
        self.saves += 1;
        let key = self.saves;
        self.change(Change::Save { slot, key });
        let tokens = self.slots[usize::from(slot)].clone();
        Saved { key, tokens }
    }

    /// A sequence has become the first tokens of a saved state.
    pub fn restore(&mut self, slot: u16, saved: &Saved, count: u32) {
        let tokens = saved.tokens.iter().take(count as usize);
        self.slots[usize::from(slot)] = tokens.copied().collect();
        let key = saved.key;
        self.change(Change::Restore { slot, key, count });
    }

    fn change(&mut self, change: Change) {
        self.changes.push(change);
        if self.changes.len() > CHANGES_MAX {
            // Empty sequences are beginnings of all others.
            let slots = (0..).take(self.slots.len());
            self.changes = slots.map(|slot| Change::Keep { slot, count: 0 }).collect();
        }
    }

    /// Returns the first reply that ends the replay, or that to the batch.
    fn replay_and_read(
        &mut self,
        mut missing: &[Token],
        batch: &[Token],
        call: &mut impl FnMut(Call) -> (Bytes, Reply),
    ) -> (Bytes, Reply) {
        let mut call = |tokens: &[Token], is_replay| {
            call(Call {
                changes: List::truncated(self.changes.drain(..)),
                tokens: List::truncated(tokens.iter().copied()),
                is_replay,
            })
        };
        while !missing.is_empty() {
            let most = &missing[..missing.len().min(TOKENS_MAX)];
            let whole = most.iter().rposition(|token| token.ends_batch);
            let (next, rest) = missing.split_at(whole.map_or(most.len(), |last| last + 1));
            let (rows, reply) = call(next, true);
            if reply != Reply::Done {
                return (rows, reply);
            }
            missing = rest;
        }
        call(batch, false)
    }

    /// The tokens that a helper with sequences of these lengths lacks for a batch. It reads other
    /// sequences when their turn comes.
    fn missing(&self, batch: &[Token], lengths: &[u32]) -> Vec<Token> {
        let mut missing = Vec::new();
        for part in batch.chunk_by(|one, next| one.slot == next.slot) {
            let slot = part[0].slot;
            let has = lengths.get(usize::from(slot)).copied().unwrap_or(0);
            let tokens = (0..).zip(&self.slots[usize::from(slot)]).skip(has as usize);
            missing.extend(tokens.map(|(position, read)| Token {
                id: read.id,
                slot,
                position,
                ends_batch: self.exact && read.ends_batch,
            }));
        }
        missing
    }
}

/// Replays for one batch: each needs another helper, or one that forgets what it has just read.
const ROUNDS_MAX: usize = 8;
