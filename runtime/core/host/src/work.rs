//! What an actor has done and what it is like inside, for consoles.

use kernel::View;
use messages::activity::Inside;
use messages::{Label, List, Micros, Mono};
use platform::Locked;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

/// What an actor has done, for consoles. Nobody waits for it: a figure may be that of a moment ago.
#[derive(Debug)]
pub(crate) struct Work {
    handled: AtomicU64,
    /// Microseconds of the longest step that was timed.
    slowest: AtomicU64,
    /// Steps that begin before this instant are timed: a clock costs more than a counter.
    timed_until: AtomicU64,
    /// The actor's state for consoles, and when it was so.
    inside: Mutex<Option<(Mono, Inside)>>,
}

/// How old the state may be that a console is shown: it looks twice a second.
const INSIDE_AGE: Micros = Micros::from_millis(400);

/// An older state is not shown: a busy actor takes a moment to renew it.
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

    /// Whether a console looks.
    pub(crate) fn is_watched(&self, now: Mono) -> bool {
        now.0 < self.timed_until.load(Ordering::Relaxed)
    }

    /// Whether the state that consoles are shown is too old.
    pub(crate) fn is_outdated(&self, now: Mono) -> bool {
        let inside = self.inside.locked();
        inside
            .as_ref()
            .is_none_or(|(at, _)| now.since(*at) >= INSIDE_AGE)
    }

    /// Renews it.
    pub(crate) fn show(&self, now: Mono, view: &View) {
        let text =
            |(name, value): &(&str, String)| (Label::truncated(name), Label::truncated(value));
        let inside = Inside {
            phase: Label::truncated(view.phase),
            facts: List::truncated(view.facts.iter().map(text)),
        };
        *self.inside.locked() = Some((now, inside));
    }

    /// The state of the last seconds; nothing where no console looked then.
    pub(crate) fn inside(&self, now: Mono) -> Option<Inside> {
        let inside = self.inside.locked();
        let recent = inside
            .as_ref()
            .filter(|(at, _)| now.since(*at) < INSIDE_AGE_MAX);
        recent.map(|(_, inside)| inside.clone())
    }

    /// A step begins. Says whether it is to be timed.
    pub(crate) fn begin(&self, now: Mono) -> bool {
        self.handled.fetch_add(1, Ordering::Relaxed);
        self.is_watched(now)
    }

    /// A step that was timed is over.
    pub(crate) fn took(&self, time: Micros) {
        self.slowest.fetch_max(time.0, Ordering::Relaxed);
    }

    /// What a console is shown, and has the next steps timed for it.
    pub(crate) fn read(&self, timed_until: Mono) -> (u64, Micros) {
        self.timed_until.fetch_max(timed_until.0, Ordering::Relaxed);
        let slowest = self.slowest.load(Ordering::Relaxed);
        (self.handled.load(Ordering::Relaxed), Micros(slowest))
    }
}
