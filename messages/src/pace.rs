//! Measured inference speed.

use crate::bounded::List;
use crate::limits::MODELS_MAX;
use crate::{Micros, ModelId};
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// A node's measured time per token for a model, in microseconds. Zero if not yet known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Pace {
    /// Prefill time per token.
    pub prompt: u32,
    /// Decode time per token with no other jobs running.
    pub answer: u32,
    /// Extra decode time per token for each concurrent job.
    pub other: u32,
}

/// The pace of each measured model.
pub type Paces = List<(ModelId, Pace), MODELS_MAX>;

impl Pace {
    /// The time for a slow but healthy computer to prefill these positions. Two cores take 80 ms
    /// per token for a 3B model.
    #[must_use]
    pub fn slowest(positions: Range<u32>) -> Micros {
        Micros::from_millis(100).times(Self::work(positions, 8_192))
    }

    /// The cost of prefilling these positions, in units of the first token's cost. Attention makes
    /// later tokens more expensive: twice as much at position `doubling`.
    #[must_use]
    pub fn work(positions: Range<u32>, doubling: u32) -> u64 {
        let up_to = |end: u32| u64::from(end) + u64::from(end).pow(2) / (2 * u64::from(doubling));
        up_to(positions.end).saturating_sub(up_to(positions.start))
    }

    /// Estimates a job's duration in microseconds, with `others` jobs running concurrently.
    #[must_use]
    pub fn time_of(self, prompt: u32, answer: u32, others: u64) -> u64 {
        let token = u64::from(self.answer).saturating_add(u64::from(self.other) * others);
        let read = u64::from(self.prompt) * u64::from(prompt);
        token.saturating_mul(u64::from(answer)).saturating_add(read)
    }
}
