//! Shared prefill: helpers compute the first layers of a prompt, and pass each batch down a chain
//! that ends at the provider.
//!
//! A batch is fetched like a KV cache, with the questions of [`super::cache`].

use super::cache::Source;
use crate::{DeviceId, JobId, NodeId, Token};
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;

/// The most helpers per request. Each one sees the prompt, and an eighth would save only a ninth of
/// the time.
pub const HELPERS_MAX: usize = 7;
/// The allowed batch sizes: from one tile of the CPU's matrix kernel to an engine's usual batch.
pub const BATCH_TOKENS: RangeInclusive<u32> = 128..=512;
/// Fewer uncached tokens than this cannot fill a pipeline.
pub const TOKENS_MIN: u32 = 4 * *BATCH_TOKENS.start();

/// A helper's part of a prefill. It is also the requester's single-use permit for the next node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignment {
    /// The only node that may fetch the results.
    pub target: NodeId,
    pub token: Token,
    /// Batches start at multiples of this many tokens.
    pub batch: u32,
    /// The helper's last layer, in 256ths of the model's depth.
    pub depth: u8,
}

impl Assignment {
    /// The token under which the engine stores the batch that starts at this position.
    #[must_use]
    pub const fn token_of(self, start: u32) -> Token {
        Token(self.token.0.wrapping_add(start as u64))
    }
}

/// Tells a provider or a helper where to fetch the first layers of one of the sender's jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    pub job: JobId,
    /// The receiver's device that runs the job.
    pub device: DeviceId,
    pub source: Source,
    /// As in [`Assignment`].
    pub batch: u32,
}
