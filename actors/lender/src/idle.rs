//! Detects from the probe's samples whether the owner is using the computer.

use kernel::Deadline;
use messages::ports::idle_probe::Sample;
use messages::{Micros, Mono, Now, Wall};
use serde::{Deserialize, Serialize};

/// Tracks idleness. If it cannot be measured, the computer counts as in use.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Idle {
    /// When to request the next sample; `None` while `when_idle` is off.
    next: Option<Mono>,
    /// Requests since the last sample.
    unanswered: u32,
    state: State,
    /// Another program's GPU activity counts as use until this time.
    gpu_until: Option<Mono>,
    was_computing: bool,
    /// The time of the last sample on the wall clock, which keeps running during sleep.
    sampled: Option<Wall>,
    /// The time of the first sample after the last wake-up.
    resumed: Option<Mono>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum State {
    #[default]
    InUse,
    Idle,
    Unknown,
}

impl Idle {
    pub(crate) fn is_in_use(&self) -> bool {
        self.state != State::Idle
    }

    pub(crate) fn is_unknown(&self) -> bool {
        self.state == State::Unknown
    }

    pub(crate) fn enable(&mut self, now: Mono, is_enabled: bool) {
        if is_enabled {
            self.next.get_or_insert(now + FIRST_SAMPLE);
        } else {
            *self = Self::default();
        }
    }

    pub(crate) fn deadline(&self) -> Option<Deadline> {
        Deadline::at(self.next, "measure the idle time")
    }

    /// Returns whether to request a sample now.
    pub(crate) fn take_due(&mut self, now: Mono) -> bool {
        if self.next.is_none_or(|next| next > now) {
            return false;
        }
        if self.unanswered >= UNANSWERED_MAX {
            self.state = State::Unknown;
        }
        self.unanswered = self.unanswered.saturating_add(1);
        self.next = Some(now + SAMPLE_EVERY);
        true
    }

    pub(crate) fn take(&mut self, Now { mono: now, wall }: Now, sample: Sample) {
        if self.next.is_none() {
            return;
        }
        let gap = self.sampled.replace(wall).map(|last| wall.since(last));
        // Detect sleep. A hung probe also leaves a gap, but one with unanswered requests.
        if gap >= Some(SAMPLE_EVERY.times(self.unanswered.into()) + SLEEP_MIN) {
            (self.resumed, self.gpu_until) = (Some(now), None);
        }
        self.unanswered = 0;
        // GPU drivers do not attribute load to a process, so only sample it between answers.
        let was_computing = std::mem::replace(&mut self.was_computing, sample.is_computing);
        let is_busy = sample.gpu_percent.is_some_and(|load| load >= GPU_PERCENT);
        if is_busy && !was_computing && !sample.is_computing {
            self.gpu_until = Some(now + IDLE_AFTER);
        }
        let uses_gpu = self.gpu_until.is_some_and(|until| now < until);
        // Ignore input up to the wake-up: sleep means the user left, and GNOME counts a resume as
        // input.
        let counts = |since| self.resumed.is_none_or(|at| since + JITTER < now.since(at));
        self.state = match sample.since_input {
            None => State::Unknown,
            Some(since) if since < IDLE_AFTER && counts(since) || uses_gpu => State::InUse,
            Some(_) => State::Idle,
        };
    }
}

/// Defers the first sample to a separate step.
const FIRST_SAMPLE: Micros = Micros::from_millis(1);
/// Sampling is not free: it may spawn system programs.
const SAMPLE_EVERY: Micros = Micros::from_secs(3);
/// After this many unanswered requests the probe is presumed hung or down.
const UNANSWERED_MAX: u32 = 3;
/// Long enough that a user who is reading or has paused a game still counts as present.
const IDLE_AFTER: Micros = Micros::from_secs(300);
/// Desktop rendering and video playback stay below this load.
const GPU_PERCENT: u64 = 30;
/// A sample this late indicates sleep. Members do not notice shorter sleeps, and stalls or clock
/// corrections are rarely this long.
const SLEEP_MIN: Micros = Micros::from_secs(10);
/// Some systems report the idle time in whole seconds.
const JITTER: Micros = Micros::from_secs(2);
