//! Measures a provider's prefill speed by this node's clock.
//!
//! A provider can lie, so only a rising count is progress, capped at the prompt's length.

use messages::ports::gateway::Interim;
use messages::router::Prefill;
use messages::{Micros, Mono, NodeId, Pace};
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// One attempt's prefill, from `Accepted` until the first token.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Reading {
    /// Prompt tokens plus resumed tokens.
    total: u32,
    /// The pace is measured from the older sample, which the newer one eventually replaces.
    window: Option<[Sample; 2]>,
    latest: Sample,
    show_at: Mono,
    review_at: Mono,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Sample {
    at: Mono,
    tokens: u32,
}

impl Reading {
    pub(crate) fn new(now: Mono, total: u32) -> Self {
        Self {
            total,
            window: None,
            latest: Sample { at: now, tokens: 0 },
            show_at: now + SHOW_EVERY,
            review_at: now + WINDOW,
        }
    }

    pub(crate) const fn unread(&self) -> Range<u32> {
        self.latest.tokens..self.total
    }

    /// Records the provider's token count. Returns whether it increased.
    pub(crate) fn report(&mut self, now: Mono, tokens: u32) -> bool {
        let tokens = tokens.min(self.total);
        let sample = Sample { at: now, tokens };
        let [older, newer] = self.window.get_or_insert([sample; 2]);
        if tokens <= self.latest.tokens {
            return false;
        }
        if now >= newer.at + WINDOW && tokens >= newer.tokens + BATCH {
            *older = std::mem::replace(newer, sample);
        }
        self.latest = sample;
        true
    }

    /// Restarts the measurement: the next count includes cached tokens, which skew the pace.
    pub(crate) const fn skip_cached(&mut self) {
        if self.latest.tokens == 0 {
            self.window = None;
        }
    }

    /// Microseconds per unit of [`Prefill::work`]. Grows while prefill is stalled.
    pub(crate) fn pace(&self, now: Mono) -> Option<u64> {
        let [from, _] = self.window?;
        let to = self.latest.tokens.max(from.tokens + BATCH);
        Some(now.since(from.at).0 / Prefill::work(from.tokens..to))
    }

    /// The time that the rest would take at the pace so far, once a batch has been timed.
    pub(crate) fn left(&self, now: Mono) -> Option<Micros> {
        let [from, _] = self.window?;
        let pace = self
            .pace(now)
            .filter(|_| self.latest.tokens > from.tokens)?;
        Some(Micros(pace.saturating_mul(Prefill::work(self.unread()))))
    }

    /// Returns the pace when a comparison with other providers is due.
    pub(crate) fn take_review(&mut self, now: Mono) -> Option<u64> {
        let pace = self.pace(now).filter(|_| now >= self.review_at)?;
        self.review_at = now + REVIEW_EVERY;
        Some(pace)
    }

    /// Returns a progress update for the client when one is due.
    pub(crate) fn take_status(&mut self, now: Mono, shared_by: Vec<NodeId>) -> Option<Interim> {
        let [from, _] = self.window.filter(|_| now >= self.show_at)?;
        self.show_at = now + SHOW_EVERY;
        let Sample { at, tokens } = self.latest;
        let rest = Pace::work(self.unread(), USUAL_DOUBLING);
        let done = Pace::work(from.tokens..tokens, USUAL_DOUBLING);
        let left = at.since(from.at).0.saturating_mul(rest).checked_div(done);
        Some(Interim::Reading {
            percent: u8::try_from(tokens * 100 / self.total.max(1)).unwrap_or(100),
            left: left.map(Micros),
            shared_by,
        })
    }
}

/// The minimum window for measuring pace: five of an engine's longest batches.
const WINDOW: Micros = Micros::from_secs(10);
/// Tokens that a provider may have in progress but not yet reported.
const BATCH: u32 = 64;
/// A faster computer that comes online is found within this time.
const REVIEW_EVERY: Micros = Micros::from_secs(5);
/// Faster updates would flicker, and shorter waits need no progress display.
const SHOW_EVERY: Micros = Micros::from_secs(1);
/// The position at which Granite 3.1 1B prefills at half its initial speed.
const USUAL_DOUBLING: u32 = 4_096;
