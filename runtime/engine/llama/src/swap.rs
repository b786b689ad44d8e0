//! Swaps conversations to and from the parent's encrypted disk cache.

use super::llama::State;
use super::state_cache::{Checkpoint, Conversation, Location, PrefixQuery};
use bytes::{Buf, Bytes};
use messages::Digest;
use models::gguf::CacheType;
use models::ipc::protocol::STATES_MAX;
use models::ipc::protocol::{FromChild, PIECE_BYTES, Saved};
use std::collections::VecDeque;

#[derive(Debug)]
pub(super) struct Swap {
    /// The size of the disk cache.
    pub(super) room: u64,
    layout: (CacheType, u32),
    format: Option<Digest>,
    /// Oldest first. The parent may have evicted some, and returns no data for those.
    on_disk: VecDeque<Saved>,
    /// The fetch in flight: its key and the bytes received. It is outside the memory budget, so
    /// only one runs at a time.
    coming: Option<(u64, Saved, Vec<u8>)>,
    /// The key of the last state fetched.
    pub(super) arrived: u64,
    /// Frames queued for the parent.
    pub(super) frames: Vec<FromChild>,
}

impl Swap {
    pub(super) const fn new(room: u64, layout: (CacheType, u32), format: Option<Digest>) -> Self {
        Self {
            room,
            layout,
            format,
            on_disk: VecDeque::new(),
            coming: None,
            arrived: 0,
            frames: Vec::new(),
        }
    }

    /// Records that the parent has this state.
    pub(super) fn on_disk(&mut self, saved: Saved) {
        if saved.layout == self.layout {
            self.on_disk.push_back(saved);
        }
        if self.on_disk.len() > STATES_MAX {
            self.on_disk.pop_front();
        }
    }

    /// Serialises an in-memory conversation into its metadata and bytes.
    pub(super) fn describe(&self, conversation: Conversation) -> Option<(Saved, Vec<Bytes>)> {
        let Location::Memory(state) = &conversation.location else {
            return None;
        };
        let older = conversation
            .checkpoints
            .len()
            .saturating_sub(CHECKPOINTS_SAVED);
        let checkpoints = &conversation.checkpoints[older..];
        let states = [state]
            .into_iter()
            .chain(checkpoints.iter().map(|it| &*it.state));
        let parts: Vec<_> = states
            .map(|it| it.as_bytes().cloned())
            .collect::<Option<_>>()?;
        let saved = Saved {
            outline: conversation.outline,
            checkpoints: Vec::from_iter(checkpoints.iter().map(|it| (it.tokens, it.state.bytes()))),
            bytes: parts.iter().map(|it| it.len() as u64).sum(),
            layout: self.layout,
            format: self.format,
        };
        Some((saved, parts))
    }

    /// Writes a conversation to disk if it fits. Returns its size on disk.
    pub(super) fn put(&mut self, conversation: Conversation) -> Option<u64> {
        let (saved, parts) = self.describe(conversation)?;
        let bytes = Some(saved.bytes).filter(|it| *it <= self.room)?;
        self.frames.push(FromChild::Saved(saved.clone()));
        // Only a file's last chunk may be short.
        let mut all: Box<dyn Buf> = Box::new(Bytes::new());
        for part in parts {
            all = Box::new(all.chain(part));
        }
        while all.has_remaining() {
            let piece = all.copy_to_bytes(all.remaining().min(PIECE_BYTES));
            self.frames.push(FromChild::State(piece));
        }
        self.on_disk(saved);
        Some(bytes)
    }

    /// The saved state with the longest usable prefix, if it is well beyond `known` tokens.
    pub(super) fn find(&self, wanted: &PrefixQuery<'_>, known: usize) -> Option<Saved> {
        let gain = |saved: &Saved| {
            let usable = wanted.usable(&saved.outline, saved.checkpoints.iter().map(|it| it.0));
            let gain = usable.saturating_sub(known);
            (gain > WORTH_FETCHING && gain * PART_MIN >= saved.outline.tokens.len()).then_some(gain)
        };
        let all = self
            .on_disk
            .iter()
            .chain(self.coming.as_ref().map(|it| &it.1));
        let best = all
            .filter_map(|it| Some((gain(it)?, it)))
            .max_by_key(|it| it.0);
        best.map(|it| it.1.clone())
    }

    /// Requests a state, unless a fetch is in flight. Returns its key.
    pub(super) fn fetch(&mut self, saved: Saved) -> u64 {
        let (key, bytes) = (saved.key(), usize::try_from(saved.bytes).unwrap_or(0));
        if !self.is_fetching() {
            self.on_disk.retain(|it| *it != saved);
            self.frames.push(FromChild::Fetch(key));
            self.coming = Some((key, saved, Vec::with_capacity(bytes)));
        }
        key
    }

    pub(super) const fn is_fetching(&self) -> bool {
        self.coming.is_some()
    }

    /// Handles a chunk of a state. An empty chunk ends the fetch, and returns the conversation if
    /// complete.
    pub(super) fn on_part(&mut self, part: &[u8], used: u64) -> Option<Conversation> {
        if !part.is_empty() {
            self.coming.as_mut()?.2.extend_from_slice(part);
            return None;
        }
        let arrived = self.coming.take();
        let (key, saved, mut bytes) =
            arrived.filter(|(_, saved, it)| it.len() as u64 == saved.bytes)?;
        self.arrived = key;
        let mut checkpoints = Vec::new();
        for (tokens, size) in saved.checkpoints.into_iter().rev() {
            let state = State::of_bytes(bytes.split_off(bytes.len().checked_sub(size)?)).into();
            bytes.shrink_to_fit();
            checkpoints.insert(0, Checkpoint { tokens, state });
        }
        Some(Conversation {
            outline: saved.outline,
            checkpoints,
            location: Location::Memory(State::of_bytes(bytes)),
            used,
        })
    }
}

/// Fewer tokens are faster to prefill than to load from disk.
const WORTH_FETCHING: usize = 32;
/// Fetch a state only if at least one part in this many is usable. A shared system prompt does not
/// justify loading a long conversation.
const PART_MIN: usize = 8;
/// The newest checkpoints serve the next turn. Each older one would add up to 100 MiB to a write.
pub(super) const CHECKPOINTS_SAVED: usize = 2;
