//! The first layers of another node's model. Each call comes from that node, so all of it is
//! checked before llama.cpp sees any.

use super::heartbeat::Heartbeat;
use super::llama::{Fault, Llama, Place, State, Weights, narrow, wide};
use super::native;
use super::stage::{Embeddings, Tap};
use crate::gguf::{Table, View};
use crate::protocol::{FromChild, ModelSetup, Setup};
use bytes::Bytes;
use messages::List;
use messages::wire::stage::{Call, Change, PIECE_BYTES, Reply, Token};
use std::collections::VecDeque;
use std::sync::Arc;

#[derive(Debug)]
pub(super) struct Helper {
    llama: Llama,
    tap: &'static Tap,
    embeddings: Embeddings,
    slots: usize,
    exact: bool,
    /// Saved states with their keys, the one that was used last at the end.
    saved: VecDeque<(u64, State)>,
    /// Bytes for all of them.
    room: usize,
}

/// Loads the stage, and replies to calls as long as there are any.
pub(super) fn run(
    (setup, model): (&Setup, &ModelSetup),
    stage: (&View, Table),
    heartbeat: &Arc<Heartbeat>,
    calls: impl Iterator<Item = Call>,
) -> Result<(), String> {
    heartbeat.begin_loading();
    let mut helper = heartbeat.during(|| Helper::load(model, setup, stage, heartbeat))?;
    heartbeat.loaded(Ok(helper.llama.placed), &native::build(&setup.gpus));
    for call in calls {
        let (rows, last) = heartbeat.during(|| helper.call(&call))?;
        for piece in rows.chunks(PIECE_BYTES) {
            heartbeat.send(&FromChild::Reply(Reply::Rows(rows.slice_ref(piece))));
        }
        heartbeat.send(&FromChild::Reply(last));
    }
    Ok(())
}

impl Helper {
    pub(super) fn load(
        setup: &ModelSetup,
        all: &Setup,
        (view, table): (&View, Table),
        heartbeat: &Arc<Heartbeat>,
    ) -> Result<Self, String> {
        let llama = Llama::new(Weights::read(setup, all, heartbeat)?, setup)?;
        let file = view.open(&setup.parts).map_err(|error| error.to_string())?;
        Ok(Self {
            tap: llama.tap.ok_or("the model is no stage")?,
            llama,
            embeddings: Embeddings::new(table, file)?,
            slots: wide(setup.run.slots),
            exact: setup.run.exact,
            saved: VecDeque::new(),
            room: usize::try_from(setup.state_cache).unwrap_or(usize::MAX),
        })
    }

    /// Returns the rows, and the reply that ends them.
    pub(super) fn call(&mut self, call: &Call) -> Result<(Bytes, Reply), String> {
        for change in &call.changes {
            self.change(*change)?;
        }
        let lengths = (0..self.slots).map(|slot| narrow(self.llama.length(slot)));
        let lengths = List::truncated(lengths);
        let mut next = lengths.to_vec();
        for token in &call.tokens {
            let next = &mut next[self.slot(token.slot)?];
            if token.position != *next {
                return Ok((Bytes::new(), Reply::Behind(lengths)));
            }
            *next += 1;
        }
        let exact = self.exact;
        let goes_on =
            |one: &Token, next: &Token| !one.ends_batch && (!exact || one.slot == next.slot);
        let batch_max = self.llama.batch_max;
        let batches = call.tokens.chunk_by(goes_on);
        let mut rows = Vec::new();
        for batch in batches.flat_map(|batch| batch.chunks(batch_max)) {
            let Some(more) = self.read(batch)? else {
                return Ok((Bytes::new(), Reply::Full));
            };
            if !call.is_replay {
                rows.extend_from_slice(&more);
            }
        }
        Ok((rows.into(), Reply::Done))
    }

    /// The rows of a batch; nothing if the cells are full.
    fn read(&mut self, batch: &[Token]) -> Result<Option<Bytes>, String> {
        self.tap
            .feed(self.embeddings.rows(batch.iter().map(|token| token.id))?);
        let places = batch.iter().map(|token| Place {
            token: 0,
            slot: token.slot.into(),
            position: wide(token.position),
            // The last layer computes only the rows that logits are wanted of.
            wanted: true,
        });
        match self.llama.decode(&places.collect::<Vec<_>>()) {
            Ok(()) => Ok(Some(self.tap.rows())),
            Err(Fault::Full) => Ok(None),
            Err(Fault::Failed(why)) => Err(why),
        }
    }

    fn change(&mut self, change: Change) -> Result<(), &'static str> {
        match change {
            Change::Keep { slot, count } => {
                self.llama.keep(self.slot(slot)?, position(count));
            }
            // llama.cpp aborts at a copy of some cells that are a sequence's own.
            Change::Copy { .. } if self.exact => return Err("exact sequences share nothing"),
            Change::Copy { from, slot, count } => {
                self.llama
                    .copy(self.slot(from)?, self.slot(slot)?, position(count));
            }
            Change::Save { slot, key } => {
                let slot = self.slot(slot)?;
                let state = (self.llama.length(slot) > 0).then(|| self.llama.save(slot));
                self.saved.extend(state.flatten().map(|state| (key, state)));
                let mut bytes: usize = self.saved.iter().map(|(_, it)| it.bytes()).sum();
                while (bytes > self.room || self.saved.len() > SAVED_MAX)
                    && let Some((_, oldest)) = self.saved.pop_front()
                {
                    bytes -= oldest.bytes();
                }
            }
            Change::Restore { slot, key, count } => {
                let slot = self.slot(slot)?;
                self.llama.keep(slot, 0);
                let at = self.saved.iter().position(|(known, _)| *known == key);
                if let Some(saved) = at.and_then(|at| self.saved.remove(at)) {
                    self.llama.restore(slot, &saved.1, position(count));
                    self.saved.push_back(saved);
                }
            }
        }
        Ok(())
    }

    fn slot(&self, slot: u16) -> Result<usize, &'static str> {
        let slot = Some(usize::from(slot)).filter(|slot| *slot < self.slots);
        slot.ok_or("the owner names a sequence that there is not")
    }
}

/// llama.cpp's positions have a sign.
fn position(count: u32) -> usize {
    wide(count.min(crate::CONTEXT_MAX))
}

/// Each change looks at all of them. It is more conversations than a household has in a day.
const SAVED_MAX: usize = 1_024;
