//! How fast a device computes.

use crate::bounded::List;
use crate::limits::MODELS_MAX;
use crate::{Micros, ModelId};
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// How long a node takes for one token of a model, in microseconds, as it was measured. Zero where
/// that is not known yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Pace {
    /// For a token of a prompt.
    pub prompt: u32,
    /// For a token of an answer while it computes no other one.
    pub answer: u32,
    /// What each other answer adds to that.
    pub other: u32,
}

/// The pace of each model that was measured.
pub type Paces = List<(ModelId, Pace), MODELS_MAX>;

impl Pace {
    /// How long a slow but healthy computer takes to read these positions of a prompt. Two cores
    /// take 80 ms for a token of a 3B model.
    #[must_use]
    pub fn slowest(positions: Range<u32>) -> Micros {
        Micros::from_millis(100).times(Self::work(positions, 8_192))
    }

    /// The work of reading these positions of a prompt, in units of its first token. Attention
    /// makes each token cost more than the last: twice as much at the position `doubling`.
    #[must_use]
    pub fn work(positions: Range<u32>, doubling: u32) -> u64 {
        let up_to = |end: u32| u64::from(end) + u64::from(end).pow(2) / (2 * u64::from(doubling));
        up_to(positions.end).saturating_sub(up_to(positions.start))
    }

    /// What a job of so many tokens takes beside `others` of them, in microseconds.
    #[must_use]
    pub fn time_of(self, prompt: u32, answer: u32, others: u64) -> u64 {
        let token = u64::from(self.answer).saturating_add(u64::from(self.other) * others);
        let read = u64::from(self.prompt) * u64::from(prompt);
        token.saturating_mul(u64::from(answer)).saturating_add(read)
    }
}
