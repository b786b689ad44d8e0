//! Rewinds a sequence to an earlier token. Full-attention cells are simply removed; a recurrent
//! state or sliding window is restored from a checkpoint.
//!
//! Each function returns the resulting length in positions: the requested length, or 0.

use super::{Llama, State};
use llama_cpp_2::LlamaStateSeqFlags as Flags;

impl Llama {
    /// The shortest length to which a sequence can be rewound without a checkpoint.
    pub(crate) fn floor(&self, slot: usize, tokens: usize) -> usize {
        let first = self.context.first_position(slot);
        match (self.window, usize::try_from(first).unwrap_or(0)) {
            _ if !self.cuts => tokens,
            _ if self.is_whole(slot) => 0,
            // Exact mode needs each token in its original cell, and helpers reuse different cells.
            _ if self.exact || self.partner.is_some() => tokens,
            (None, _) | (_, 0) => 0,
            (Some(window), first) => {
                let spare = (self.length(slot) + 1).saturating_sub(first + window.size);
                tokens.saturating_sub(spare)
            }
        }
    }

    pub(crate) fn state_bytes(&self, slot: usize) -> usize {
        self.context.state_bytes(slot, Flags::empty())
    }

    /// Saves the state that cannot be truncated. For a split model that is the whole sequence,
    /// since helpers cannot save less.
    pub(crate) fn checkpoint(&mut self, slot: usize) -> Option<State> {
        if self.partner.is_some() {
            return self.save(slot);
        }
        self.context
            .state(slot, Flags::PARTIAL_ONLY)
            .map(State::of_bytes)
    }

    /// Rewinds a sequence to `keep` positions, using a checkpoint taken there if given.
    pub(crate) fn rewind(&mut self, slot: usize, checkpoint: Option<&State>, keep: usize) -> usize {
        match checkpoint {
            None => self.keep(slot, keep),
            Some(whole) if self.partner.is_some() => self.restore(slot, whole, keep),
            Some(part) => {
                let is_set = self.set(slot, Flags::PARTIAL_ONLY, part);
                self.keep(slot, if is_set { keep } else { 0 })
            }
        }
    }

    /// Like `rewind`, but into an empty sequence that shares the cells of `from`.
    pub(crate) fn fork(
        &mut self,
        from: usize,
        slot: usize,
        checkpoint: Option<&State>,
        keep: usize,
    ) -> usize {
        let is_split = self.partner.is_some();
        if !(is_split && checkpoint.is_some()) && self.copy(from, slot, keep) == 0 {
            return 0;
        }
        // llama.cpp never reuses a shared cell, so a shared window would fill the cache.
        let needs_own = checkpoint.is_none() && !is_split && !self.is_whole(slot);
        let own = needs_own.then(|| self.checkpoint(slot)).flatten();
        self.rewind(slot, checkpoint.or(own.as_ref()), keep)
    }

    /// Like `rewind`, but into an empty sequence from a saved state.
    pub(crate) fn load(
        &mut self,
        slot: usize,
        state: &State,
        checkpoint: Option<&State>,
        keep: usize,
    ) -> usize {
        if checkpoint.is_none() {
            self.restore(slot, state, keep)
        } else if self.partner.is_some() || self.set(slot, Flags::empty(), state) {
            self.rewind(slot, checkpoint, keep)
        } else {
            self.keep(slot, 0)
        }
    }

    fn set(&mut self, slot: usize, flags: Flags, state: &State) -> bool {
        self.context.set_state(slot, flags, &state.cells)
    }
}
