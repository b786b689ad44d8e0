//! Which child computes, while several of a device have jobs. Pure.

use messages::{Micros, ModelId, Mono};
use std::collections::VecDeque;

/// After this time the next child computes too: no answer waits longer for another model's picture,
/// or for a child that hangs.
const TURN_MAX: Micros = Micros::from_millis(400);

#[derive(Debug, Default)]
pub(super) struct Turns {
    waiting: VecDeque<ModelId>,
    /// The child that computes, and since when.
    holder: Option<(ModelId, Mono)>,
}

impl Turns {
    pub(super) fn ask(&mut self, model: ModelId) {
        if !self.waiting.contains(&model) {
            self.waiting.push_back(model);
        }
    }

    /// A child has used its turn, or is gone.
    pub(super) fn leave(&mut self, model: ModelId) {
        self.holder.take_if(|(holder, _)| *holder == model);
        self.waiting.retain(|it| *it != model);
    }

    /// The child whose turn begins now.
    pub(super) fn next(&mut self, now: Mono) -> Option<ModelId> {
        self.holder
            .take_if(|(_, since)| now.since(*since) >= TURN_MAX);
        let next = self.waiting.pop_front_if(|_| self.holder.is_none())?;
        self.holder = Some((next, now));
        Some(next)
    }
}
