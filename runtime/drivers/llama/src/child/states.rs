//! The states of a model's conversations: those in memory, and those that the parent has on disk
//! from the model's earlier processes.

use super::llama::State;
use super::state_cache::StateCache;
use crate::gguf::CacheType;
use crate::protocol::Saved;
use bytes::Bytes;
use messages::Digest;
use std::collections::BTreeMap;

/// Fewer tokens are read again sooner than their state comes from the disk.
const WORTH_FETCHING: usize = 32;

#[derive(Debug)]
pub(super) struct States {
    pub(super) in_memory: StateCache<State>,
    /// The number and the size of each state.
    on_disk: StateCache<(u64, u64)>,
    /// The states that are on their way, by their numbers, with what has arrived.
    coming: BTreeMap<u64, (Saved, Vec<u8>)>,
    /// Those that the parent has yet to be asked for.
    wanted: Vec<u64>,
    layout: (CacheType, u32),
}

impl States {
    pub(super) const fn new(
        room: u64,
        unit: usize,
        is_cut: bool,
        layout: (CacheType, u32),
    ) -> Self {
        Self {
            in_memory: StateCache::new(room, unit, is_cut),
            on_disk: StateCache::new(u64::MAX, unit, is_cut),
            coming: BTreeMap::new(),
            wanted: Vec::new(),
            layout,
        }
    }

    /// The parent has this state.
    pub(super) fn on_disk(&mut self, id: u64, saved: Saved) {
        if saved.layout == self.layout && saved.bytes <= self.in_memory.room() {
            (self.on_disk).put(saved.tenant, saved.tokens, (id, saved.bytes), 0);
        }
    }

    /// Asks for the state on the disk that has most of a prompt, if that is more than the memory
    /// has, and more than `known` tokens. Returns its number.
    pub(super) fn fetch(&mut self, tenant: Digest, prompt: &[i32], known: usize) -> Option<u64> {
        let mut coming = self.coming.iter();
        // The state of its tenant that is on its way may be the best one.
        if let Some((id, _)) = coming.find(|(_, (saved, _))| saved.tenant == tenant) {
            return Some(*id);
        }
        let in_memory = self.in_memory.find(tenant, prompt, known);
        let known = in_memory.map_or(known, |(_, length)| length);
        let (_, length) = self.on_disk.find(tenant, prompt, known + WORTH_FETCHING)?;
        let (tenant, tokens, (id, bytes)) = self.on_disk.pop()?;
        if (length - known) * PART_MIN < tokens.len() {
            self.on_disk.put(tenant, tokens, (id, bytes), 0);
            return None;
        }
        let layout = self.layout;
        let saved = Saved {
            tenant,
            tokens,
            bytes,
            layout,
        };
        let room = Vec::with_capacity(usize::try_from(bytes).unwrap_or(0));
        self.coming.insert(id, (saved, room));
        self.wanted.push(id);
        Some(id)
    }

    pub(super) fn take_wanted(&mut self) -> Vec<u64> {
        std::mem::take(&mut self.wanted)
    }

    pub(super) fn is_coming(&self, id: u64) -> bool {
        self.coming.contains_key(&id)
    }

    /// A part of a state has arrived; an empty one is the last.
    pub(super) fn on_part(&mut self, id: u64, part: &[u8]) {
        if let Some((_, bytes)) = self.coming.get_mut(&id).filter(|_| !part.is_empty()) {
            bytes.extend_from_slice(part);
        } else if let Some((saved, bytes)) = self.coming.remove(&id)
            && bytes.len() as u64 == saved.bytes
        {
            let state = State::of_bytes(bytes);
            (self.in_memory).put(saved.tenant, saved.tokens, state, saved.bytes);
        }
    }

    /// Takes the states out of memory, the one that was used last first, as far as they fit.
    pub(super) fn export(&mut self, mut room: u64) -> impl Iterator<Item = (Saved, Bytes)> {
        let layout = self.layout;
        let all = std::iter::from_fn(|| self.in_memory.pop());
        all.filter_map(move |(tenant, tokens, state)| {
            let state = state.into_bytes()?;
            let bytes = state.len() as u64;
            room = room.checked_sub(bytes)?;
            let saved = Saved {
                tenant,
                tokens,
                bytes,
                layout,
            };
            Some((saved, state.into()))
        })
    }
}

/// A state is fetched if at least this part of it is of use: a shared system prompt is no reason to
/// read a long conversation.
const PART_MIN: usize = 8;
