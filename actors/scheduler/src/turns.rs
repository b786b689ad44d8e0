//! Which child computes, while several of a device have jobs.

use messages::{Micros, ModelId, Mono};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// After this time the next child computes too: no answer waits longer for another model's picture,
/// or for a child that hangs.
const TURN_MAX: Micros = Micros::from_millis(400);

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Turns {
    waiting: VecDeque<ModelId>,
    /// The child that computes, and since when.
    holder: Option<(ModelId, Mono)>,
}

impl Turns {
    pub(crate) fn ask(&mut self, model: ModelId) {
        if !self.waiting.contains(&model) {
            self.waiting.push_back(model);
        }
    }

    /// A child has used its turn, or is gone.
    pub(crate) fn leave(&mut self, model: ModelId) {
        self.holder.take_if(|(holder, _)| *holder == model);
        self.waiting.retain(|it| *it != model);
    }

    /// When the next child computes although the current one has not finished.
    pub(crate) fn ends(&self) -> Option<Mono> {
        let holder = self.holder.filter(|_| !self.waiting.is_empty());
        holder.map(|(_, since)| since + TURN_MAX)
    }

    /// The child whose turn begins now.
    pub(crate) fn next(&mut self, now: Mono) -> Option<ModelId> {
        self.holder
            .take_if(|(_, since)| now.since(*since) >= TURN_MAX);
        let next = self.waiting.pop_front_if(|_| self.holder.is_none())?;
        self.holder = Some((next, now));
        Some(next)
    }
}
