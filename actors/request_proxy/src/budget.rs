//! What a request may spend on providers: attempts, and time without progress.

use crate::ATTEMPTS_MAX;
use crate::attempt::Attempt;
use kernel::Deadline;
use messages::router::EXCLUDED_MAX;
use messages::waker::WAKE_WAIT;
use messages::{Micros, Mono};
use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Attempts {
    begun: u32,
    /// Those that count against [`ATTEMPTS_MAX`].
    counted: u32,
    /// The number of providers replaced while suspected.
    suspicions: u32,
}

impl Attempts {
    /// How many have begun, which is the last one's number.
    pub(crate) const fn begun(&self) -> u32 {
        self.begun
    }

    #[cfg(test)]
    pub(crate) const fn counted(&self) -> u32 {
        self.counted
    }

    pub(crate) const fn suspicions(&self) -> u32 {
        self.suspicions
    }

    pub(crate) const fn are_spent(&self) -> bool {
        self.counted >= ATTEMPTS_MAX
    }

    /// Whether abandoning a provider is free: it never replied, and the exclusion list still has
    /// room. Half of a mesh may fail at once and briefly appear alive.
    pub(crate) const fn is_free(&self, attempt: &Attempt) -> bool {
        !attempt.has_replied() && self.begun < UNANSWERED_MAX
    }

    /// Returns the new attempt's number.
    pub(crate) const fn begin(&mut self) -> u32 {
        self.counted += 1;
        self.begun += 1;
        self.begun
    }

    /// Takes back an attempt whose end was not its provider's fault.
    pub(crate) const fn refund(&mut self) {
        self.counted = self.counted.saturating_sub(1);
    }

    pub(crate) const fn on_suspected_left(&mut self, attempt: &Attempt) {
        self.suspicions += 1;
        if self.is_free(attempt) {
            self.refund();
        }
    }

    pub(crate) fn invariants(&self) {
        let attempts = ATTEMPTS_MAX.min(self.begun);
        assert!(self.counted <= attempts, "too many attempts");
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Timeouts {
    /// The client's deadline for the next token. `None` before the start.
    expires: Option<Mono>,
    /// The time of the last progress: a token or an engine step.
    quiet: Mono,
    /// The deadline for a sleeping computer to wake, once the wait has begun.
    wakes_by: Option<Mono>,
}

impl Timeouts {
    pub(crate) const fn has_started(&self) -> bool {
        self.expires.is_some()
    }

    /// The time of the last progress.
    pub(crate) const fn quiet(&self) -> Mono {
        self.quiet
    }

    /// A token has arrived, or the client has resumed. It waits for `silence` from now on.
    pub(crate) fn reset(&mut self, now: Mono, silence: Micros) {
        self.on_prefill(now, silence);
        self.wakes_by = None;
    }

    pub(crate) fn on_prefill(&mut self, now: Mono, silence: Micros) {
        (self.quiet, self.expires) = (now, Some(now + silence));
    }

    /// The time until then is no stall, but still counts against the client's timeout.
    pub(crate) const fn excuse_until(&mut self, until: Mono) {
        self.quiet = until;
    }

    /// When a computer that is being woken must be awake.
    pub(crate) fn wakes_by(&mut self, now: Mono) -> Mono {
        *self.wakes_by.get_or_insert(now + WAKE_WAIT)
    }

    pub(crate) fn expiry(&self) -> Option<Deadline> {
        Deadline::at(self.expires, "no token came in time")
    }

    /// When the request counts as stalled and no further provider is tried.
    pub(crate) fn stall(&self) -> Option<Deadline> {
        Deadline::at(self.quiet + STALL_MAX, "the request stands still")
    }
}

/// Up to this many attempts, unanswered ones are free. Matches the size of the exclusion list.
const UNANSWERED_MAX: u32 = EXCLUDED_MAX as u32;
/// How long a request may go without progress, however many providers remain. Long enough to
/// abandon three stalled providers, even with doubling timeouts.
const STALL_MAX: Micros = Micros::from_secs(30);
