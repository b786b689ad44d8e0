//! Time-slices a device among the children that have jobs.

use messages::{Micros, ModelId, Mono};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// After this long the next child starts anyway, which bounds the delay caused by another model's
/// image or a hung child.
const TURN_MAX: Micros = Micros::from_millis(400);

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Turns {
    waiting: VecDeque<ModelId>,
    /// The running child and the start of its turn.
    holder: Option<(ModelId, Mono)>,
}

impl Turns {
    pub(crate) fn ask(&mut self, model: ModelId) {
        if !self.waiting.contains(&model) {
            self.waiting.push_back(model);
        }
    }

    /// Removes a child that finished its turn or exited.
    pub(crate) fn leave(&mut self, model: ModelId) {
        self.holder.take_if(|(holder, _)| *holder == model);
        self.waiting.retain(|it| *it != model);
    }

    /// When the current turn times out, if another child is waiting.
    pub(crate) fn ends(&self) -> Option<Mono> {
        let holder = self.holder.filter(|_| !self.waiting.is_empty());
        holder.map(|(_, since)| since + TURN_MAX)
    }

    /// Starts the next turn if one is due, and returns its child.
    pub(crate) fn next(&mut self, now: Mono) -> Option<ModelId> {
        self.holder
            .take_if(|(_, since)| now.since(*since) >= TURN_MAX);
        let next = self.waiting.pop_front_if(|_| self.holder.is_none())?;
        self.holder = Some((next, now));
        Some(next)
    }
}
