//! Per-actor statistics and state snapshots, for consoles.

use kernel::View;
use messages::activity::Inside;
use messages::{Label, List, Micros, Mono};
use platform::Locked;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

/// An actor's statistics. Readers do not synchronise with the actor, so values may be slightly
/// stale.
#[derive(Debug)]
pub(crate) struct Work {
    handled: AtomicU64,
    /// The duration of the slowest timed step, in microseconds.
    slowest: AtomicU64,
    /// Steps are timed only until this instant, because reading the clock costs more than counting.
    timed_until: AtomicU64,
    /// The latest state snapshot and its timestamp.
    inside: Mutex<Option<(Mono, Inside)>>,
}

/// The age at which a snapshot is refreshed. Consoles poll twice a second.
const INSIDE_AGE: Micros = Micros::from_millis(400);

/// Older snapshots are hidden. This allows a busy actor some time to refresh.
const INSIDE_AGE_MAX: Micros = Micros::from_secs(3);

impl Work {
    pub(crate) const fn new() -> Self {
        Self {
            handled: AtomicU64::new(0),
            slowest: AtomicU64::new(0),
            timed_until: AtomicU64::new(0),
            inside: Mutex::new(None),
        }
    }

    /// Whether a console is watching.
    pub(crate) fn is_watched(&self, now: Mono) -> bool {
        now.0 < self.timed_until.load(Ordering::Relaxed)
    }

    /// Whether the snapshot needs refreshing.
    pub(crate) fn is_outdated(&self, now: Mono) -> bool {
        let inside = self.inside.locked();
        inside
            .as_ref()
            .is_none_or(|(at, _)| now.since(*at) >= INSIDE_AGE)
    }

    pub(crate) fn show(&self, now: Mono, view: &View) {
        let text =
            |(name, value): &(&str, String)| (Label::truncated(name), Label::truncated(value));
        let inside = Inside {
            phase: Label::truncated(view.phase),
            facts: List::truncated(view.facts.iter().map(text)),
        };
        *self.inside.locked() = Some((now, inside));
    }

    /// The snapshot, if one was taken in the last few seconds.
    pub(crate) fn inside(&self, now: Mono) -> Option<Inside> {
        let inside = self.inside.locked();
        let recent = inside
            .as_ref()
            .filter(|(at, _)| now.since(*at) < INSIDE_AGE_MAX);
        recent.map(|(_, inside)| inside.clone())
    }

    /// Counts a step, and returns whether to time it.
    pub(crate) fn begin(&self, now: Mono) -> bool {
        self.handled.fetch_add(1, Ordering::Relaxed);
        self.is_watched(now)
    }

    /// Records the duration of a timed step.
    pub(crate) fn took(&self, time: Micros) {
        self.slowest.fetch_max(time.0, Ordering::Relaxed);
    }

    /// Returns the step count and slowest step, and enables timing until `timed_until`.
    pub(crate) fn read(&self, timed_until: Mono) -> (u64, Micros) {
        self.timed_until.fetch_max(timed_until.0, Ordering::Relaxed);
        let slowest = self.slowest.load(Ordering::Relaxed);
        (self.handled.load(Ordering::Relaxed), Micros(slowest))
    }
}
