//! The owner's record of its sequences, from which any helper is brought up to date.
//!
//! A helper's sequence agrees with the owner's as far as both go. So its length tells all that it
//! lacks, whether it is a new helper or has forgotten a saved state.
//!
//! Tokens can be sent ahead of the owner's own reading, so that the stages work at the same time.
//! Their rows wait here, and the owner takes them in batches of any size.

mod sequence;

use bytes::Bytes;
use messages::List;
use messages::splitter::{Computed, PASSES_MAX, Pass};
use messages::wire::stage::{CHANGES_MAX, Call, Change, Reply, Token};
use sequence::{Sequence, Text};
use std::collections::VecDeque;

/// The helpers of a model, which look like one to its engine.
pub trait Chain {
    /// Has them compute, without waiting.
    fn send(&mut self, pass: Pass);
    /// Waits for the reply to the oldest pass.
    fn receive(&mut self) -> Computed;
}

/// The tokens of the owner's sequences, and the changes that the helpers have not been sent.
#[derive(Debug)]
pub struct Mirror {
    slots: Vec<Sequence>,
    changes: Vec<Change>,
    /// For each pass that is on its way, the sequence of each row; `None` if nobody wants the row.
    flights: VecDeque<Vec<Option<u16>>>,
    saves: u64,
    /// Whether tokens are read again in the batches of their first reading, for identical results.
    exact: bool,
    /// Whether a helper can go back to any token. Sliding windows and recurrent states cannot.
    rewinds: bool,
}

/// The tokens of a saved state.
#[derive(Debug)]
pub struct Saved {
    key: u64,
    text: Text,
}

/// Why there are no rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unread {
    /// A helper's cells are full.
    Full,
    /// Helper after helper has lacked the tokens that it was just sent.
    Behind,
}

impl Saved {
    /// The memory that its pictures take.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.text.picture_bytes()
    }
}

impl Mirror {
    /// So many empty sequences.
    #[must_use]
    pub fn new(slots: usize, exact: bool, rewinds: bool) -> Self {
        Self {
            slots: (0..slots).map(|_| Sequence::default()).collect(),
            changes: Vec::new(),
            flights: VecDeque::new(),
            saves: 0,
            exact,
            rewinds,
        }
    }

    fn slot(&mut self, slot: u16) -> &mut Sequence {
        &mut self.slots[usize::from(slot)]
    }

    /// The tokens of a sequence that were sent, and that the owner has not read.
    #[must_use]
    pub fn ahead(&self, slot: u16) -> usize {
        self.slots[usize::from(slot)].ahead()
    }

    /// Sends those tokens of a batch that were not sent yet. Returns false if too much is on its
    /// way already.
    pub fn send_ahead(&mut self, batch: &[Token], chain: &mut dyn Chain) -> bool {
        // One place stays free for `read`.
        let has_room = self.flights.len() + 1 < PASSES_MAX;
        if has_room {
            self.send_new(batch, chain);
        }
        has_room
    }

    /// Has the helpers read a batch, and returns its rows.
    ///
    /// # Errors
    /// The sequences are as before.
    pub fn read(&mut self, batch: &[Token], chain: &mut dyn Chain) -> Result<Bytes, Unread> {
        self.read_unconfirmed(batch, chain)?;
        self.send_new(batch, chain);
        let has_rows = |slots: &[Sequence]| {
            let mut parts = batch.chunk_by(|one, next| one.slot == next.slot);
            parts.all(|part| slots[usize::from(part[0].slot)].rows.len() >= part.len())
        };
        while !has_rows(&self.slots) {
            if !self.receive(chain) {
                return self.read_after_failure(batch, chain);
            }
        }
        let rows = batch.iter().filter_map(|it| self.slot(it.slot).take_row());
        Ok(Vec::from_iter(rows).concat().into())
    }

    /// Has the helpers read the batches of a picture, and returns the rows of each.
    ///
    /// # Errors
    /// The sequences are as before.
    pub fn read_picture(
        &mut self,
        slot: u16,
        batches: Vec<Pass>,
        chain: &mut dyn Chain,
    ) -> Result<Vec<Bytes>, Unread> {
        while self.receive(chain) {}
        let rows = self.insist(&[slot], &batches, chain)?;
        self.slot(slot).add_picture(batches);
        Ok(rows)
    }

    /// A sequence has kept its first tokens.
    pub fn keep(&mut self, slot: u16, count: u32) {
        let (rewinds, sequence) = (self.rewinds, self.slot(slot));
        let is_changed = sequence.text.len() > count as usize || count == 0 && sequence.has_surplus;
        let is_too_far = sequence.is_overrun() && !rewinds;
        if is_changed {
            sequence.truncate(count as usize);
            self.discard_rows(slot);
            let count = if is_too_far { 0 } else { count };
            self.change(Change::Keep { slot, count });
        }
    }

    /// A sequence has become the first tokens of another one.
    pub fn copy(&mut self, from: u16, slot: u16, count: u32) {
        // The helpers' window may have passed these tokens.
        let is_lost = self.slot(from).is_overrun() && !self.rewinds;
        let text = self.slot(from).text.first(count as usize);
        self.replace(slot, text);
        self.change(match is_lost {
            true => Change::Keep { slot, count: 0 },
            false => Change::Copy { from, slot, count },
        });
    }

    /// The state of a sequence is saved.
    pub fn save(&mut self, slot: u16) -> Saved {
        self.saves += 1;
        let key = self.saves;
        self.change(Change::Save { slot, key });
        let text = self.slot(slot).read_text();
        Saved { key, text }
    }

    /// A sequence has become the first tokens of a saved state.
    pub fn restore(&mut self, slot: u16, saved: &Saved, count: u32) {
        self.replace(slot, saved.text.first(count as usize));
        let key = saved.key;
        self.change(Change::Restore { slot, key, count });
    }

    fn replace(&mut self, slot: u16, text: Text) {
        *self.slot(slot) = Sequence::of(text);
        self.discard_rows(slot);
    }

    fn discard_rows(&mut self, slot: u16) {
        for row in self.flights.iter_mut().flatten() {
            row.take_if(|it| *it == slot);
        }
    }

    fn change(&mut self, change: Change) {
        self.changes.push(change);
        if self.changes.len() > CHANGES_MAX {
            // Empty sequences are beginnings of all others.
            let slots = (0..).take(self.slots.len());
            self.changes = slots.map(|slot| Change::Keep { slot, count: 0 }).collect();
        }
    }

    fn send(&mut self, mut pass: Pass, chain: &mut dyn Chain) {
        pass.call.changes = List::truncated(self.changes.drain(..));
        chain.send(pass);
    }

    fn send_new(&mut self, batch: &[Token], chain: &mut dyn Chain) {
        let mut new = Vec::new();
        for token in batch {
            let sequence = self.slot(token.slot);
            if (sequence.text.id_at(token.position)).is_some_and(|id| id != token.id) {
                let read = narrow(sequence.read);
                self.keep(token.slot, read);
            }
        }
        for token in batch {
            if self.slot(token.slot).text.len() == token.position as usize {
                self.slot(token.slot).text.push(*token);
                new.push(*token);
            }
        }
        if !new.is_empty() {
            let slots = new.iter().map(|token| Some(token.slot));
            self.flights.push_back(slots.collect());
            self.send(pass_of(&new, false), chain);
        }
    }

    /// Takes the rows of the oldest pass. Returns false if there is none, or if it has failed: then
    /// nothing is on its way any more, and no sequence is ahead.
    fn receive(&mut self, chain: &mut dyn Chain) -> bool {
        let Some(slots) = self.flights.pop_front() else {
            return false;
        };
        let Computed { rows, end } = chain.receive();
        if end == Reply::Done {
            let each = (rows.len() / slots.len()).max(1);
            for (slot, row) in slots.into_iter().zip(rows.chunks(each)) {
                if let Some(slot) = slot {
                    self.slot(slot).rows.push_back(rows.slice_ref(row));
                }
            }
        } else if slots.iter().any(Option::is_some) {
            self.abandon_ahead(chain);
            return false;
        }
        true
    }

    fn abandon_ahead(&mut self, chain: &mut dyn Chain) {
        self.flights.drain(..).for_each(|_| drop(chain.receive()));
        for slot in (0..).take(self.slots.len()) {
            if self.ahead(slot) > 0 {
                self.take_back(slot);
            }
        }
    }

    /// Some helpers may have read more of a sequence than the owner.
    fn take_back(&mut self, slot: u16) {
        let sequence = self.slot(slot);
        let count = sequence.read;
        sequence.truncate(count);
        // Going back would cost the whole sequence, so that waits until a helper says that it must.
        sequence.has_surplus = true;
        if self.rewinds {
            let count = narrow(count);
            self.change(Change::Keep { slot, count });
        }
    }

    /// Has the helpers read a restored or copied sequence before the others of its batch. If a
    /// later helper lacks it, the earlier ones have read the whole pass, and cannot go back in the
    /// others.
    fn read_unconfirmed(&mut self, batch: &[Token], chain: &mut dyn Chain) -> Result<(), Unread> {
        for part in batch.chunk_by(|one, next| one.slot == next.slot) {
            let (slot, rewinds) = (part[0].slot, self.rewinds);
            let sequence = self.slot(slot);
            if rewinds || !sequence.is_unconfirmed || sequence.ahead() > 0 || part == batch {
                continue;
            }
            while self.receive(chain) {}
            let rows = self.insist(&[slot], &[pass_of(part, false)], chain)?;
            let (rows, sequence) = (rows.concat(), self.slot(slot));
            let each = (rows.len() / part.len()).max(1);
            for (token, row) in part.iter().zip(rows.chunks(each)) {
                sequence.text.push(*token);
                sequence.rows.push_back(Bytes::copy_from_slice(row));
            }
        }
        Ok(())
    }

    fn read_after_failure(
        &mut self,
        batch: &[Token],
        chain: &mut dyn Chain,
    ) -> Result<Bytes, Unread> {
        let parts = batch.chunk_by(|one, next| one.slot == next.slot);
        let slots = Vec::from_iter(parts.map(|part| part[0].slot));
        let mut rows = self.insist(&slots, &[pass_of(batch, false)], chain)?;
        for token in batch {
            let sequence = self.slot(token.slot);
            sequence.text.push(*token);
            sequence.confirm();
            sequence.read += 1;
        }
        Ok(rows.pop().unwrap_or_default())
    }

    /// Returns the rows of these passes. It first replays what a helper lacks of their sequences;
    /// other sequences are replayed when their turn comes.
    fn insist(
        &mut self,
        slots: &[u16],
        passes: &[Pass],
        chain: &mut dyn Chain,
    ) -> Result<Vec<Bytes>, Unread> {
        let mut replay = Vec::new();
        for _ in 0..ROUNDS_MAX {
            let all = replay.drain(..).chain(passes.iter().cloned());
            let failure = match self.exchange(all, chain) {
                Ok(rows) => return Ok(rows),
                Err(failure) => failure,
            };
            slots.iter().for_each(|slot| self.take_back(*slot));
            let Reply::Behind(lengths) = failure else {
                return Err(Unread::Full);
            };
            for slot in slots {
                let has = lengths.get(usize::from(*slot)).copied().unwrap_or(0);
                replay.extend(self.rewind(*slot, has as usize));
            }
        }
        Err(Unread::Behind)
    }

    /// Sends passes as fast as the chain takes them. Returns the rows of those that are no replays,
    /// or the first failure.
    fn exchange(
        &mut self,
        mut passes: impl Iterator<Item = Pass>,
        chain: &mut dyn Chain,
    ) -> Result<Vec<Bytes>, Reply> {
        let (mut owed, mut all) = (0, Ok(Vec::new()));
        loop {
            let room = if all.is_ok() { PASSES_MAX - owed } else { 0 };
            for pass in passes.by_ref().take(room) {
                self.send(pass, chain);
                owed += 1;
            }
            if owed == 0 {
                return all;
            }
            owed -= 1;
            let Computed { rows, end } = chain.receive();
            match &mut all {
                Ok(all) if end == Reply::Done => all.extend(Some(rows).filter(|it| !it.is_empty())),
                Ok(_) => all = Err(end),
                Err(_) => {}
            }
        }
    }

    /// Takes all helpers back to where one of them is, and returns what they must read from there.
    /// Each stage needs the rows of those before it, so they all read again.
    fn rewind(&mut self, slot: u16, has: usize) -> Vec<Pass> {
        let (rewinds, exact, text) = (self.rewinds, self.exact, &self.slot(slot).text);
        if has == text.len() {
            return Vec::new();
        }
        let from = if rewinds { text.boundary(has) } else { 0 };
        let (count, replay) = (narrow(from), text.replay(slot, from, exact));
        self.change(Change::Keep { slot, count });
        replay
    }
}

fn pass_of(tokens: &[Token], is_replay: bool) -> Pass {
    Pass::from(Call {
        changes: List::new(),
        tokens: List::truncated(tokens.iter().copied()),
        is_replay,
    })
}

fn narrow(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}

/// Tokens of a long text in one pass. The stages overlap for all but the first and the last piece,
/// and a GPU reads fewer tokens at once more slowly.
pub const PIECE_TOKENS: usize = 256;
/// Replays for one batch. Each of seven helpers may lack something else, and may be replaced.
const ROUNDS_MAX: usize = 24;
