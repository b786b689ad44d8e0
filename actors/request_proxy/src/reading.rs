//! How fast one provider reads the prompt, by this node's clock.
//!
//! A provider can lie. So only a count that rises is progress, and it ends at the prompt's length.

use messages::ports::gateway::Interim;
use messages::router::Prefill;
use messages::{Micros, Mono, Pace};
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// One attempt's prompt, from `Accepted` until the first token.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Reading {
    /// The prompt's tokens and the resumed ones.
    total: u32,
    /// The pace is measured from the first of these, which the second one replaces in time.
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

    /// Takes the provider's count. Returns whether it has risen.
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

    /// The provider's next count includes cached tokens, which say nothing about its pace.
    pub(crate) const fn skip_cached(&mut self) {
        if self.latest.tokens == 0 {
            self.window = None;
        }
    }

    /// Microseconds for a unit of [`Prefill::work`]. It grows while the count stands still.
    pub(crate) fn pace(&self, now: Mono) -> Option<u64> {
        let [from, _] = self.window?;
        let to = self.latest.tokens.max(from.tokens + BATCH);
        Some(now.since(from.at).0 / Prefill::work(from.tokens..to))
    }

    /// The pace, if it is time to compare the provider with others.
    pub(crate) fn take_review(&mut self, now: Mono) -> Option<u64> {
        let pace = self.pace(now).filter(|_| now >= self.review_at)?;
        self.review_at = now + REVIEW_EVERY;
        Some(pace)
    }

    /// What the client is shown, if it is time for that.
    pub(crate) fn take_status(&mut self, now: Mono) -> Option<Interim> {
        let [from, _] = self.window.filter(|_| now >= self.show_at)?;
        self.show_at = now + SHOW_EVERY;
        let Sample { at, tokens } = self.latest;
        let rest = Pace::work(self.unread(), USUAL_DOUBLING);
        let done = Pace::work(from.tokens..tokens, USUAL_DOUBLING);
        let left = at.since(from.at).0.saturating_mul(rest).checked_div(done);
        Some(Interim::Reading {
            percent: u8::try_from(tokens * 100 / self.total.max(1)).unwrap_or(100),
            left: left.map(Micros),
        })
    }
}

/// The shortest time over which a pace is judged: five of an engine's longest batches.
const WINDOW: Micros = Micros::from_secs(10);
/// Tokens that a provider may be in the middle of, without having reported them.
const BATCH: u32 = 64;
/// A faster computer that comes online is found within this time.
const REVIEW_EVERY: Micros = Micros::from_secs(5);
/// Faster updates would only flicker, and a shorter wait needs none.
const SHOW_EVERY: Micros = Micros::from_secs(1);
/// The position at which Granite 3.1 1B reads half as fast as at the start.
const USUAL_DOUBLING: u32 = 4_096;
