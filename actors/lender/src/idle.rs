//! Whether the owner uses the computer, judged from the probe's samples.

use kernel::Deadline;
use messages::ports::idle_probe::Sample;
use messages::{Micros, Mono, Now, Wall};
use serde::{Deserialize, Serialize};

/// What cannot be measured counts as use.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Idle {
    /// When the next sample is requested; `None` while `when_idle` is off.
    next: Option<Mono>,
    /// Requests since the last sample.
    unanswered: u32,
    state: State,
    /// Until when the last use of a GPU by another program counts.
    gpu_until: Option<Mono>,
    was_computing: bool,
    /// The wall time of the last sample, which goes on while the computer sleeps.
    sampled: Option<Wall>,
    /// When the first sample after the last sleep came.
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
        // A probe that has hung leaves a gap too, but with requests in it.
        if gap >= Some(SAMPLE_EVERY.times(self.unanswered.into()) + SLEEP_MIN) {
            (self.resumed, self.gpu_until) = (Some(now), None);
        }
        self.unanswered = 0;
        // No driver tells whose work it measures, so a GPU's load counts only between answers.
        let was_computing = std::mem::replace(&mut self.was_computing, sample.is_computing);
        let is_busy = sample.gpu_percent.is_some_and(|load| load >= GPU_PERCENT);
        if is_busy && !was_computing && !sample.is_computing {
            self.gpu_until = Some(now + IDLE_AFTER);
        }
        let uses_gpu = self.gpu_until.is_some_and(|until| now < until);
        // Whoever put the computer to sleep has left it, and GNOME counts the resume as input.
        let counts = |since| self.resumed.is_none_or(|at| since + JITTER < now.since(at));
        self.state = match sample.since_input {
            None => State::Unknown,
            Some(since) if since < IDLE_AFTER && counts(since) || uses_gpu => State::InUse,
            Some(_) => State::Idle,
        };
    }
}

/// The first sample follows in a step of its own.
const FIRST_SAMPLE: Micros = Micros::from_millis(1);
/// Each sample may start programs of the system.
const SAMPLE_EVERY: Micros = Micros::from_secs(3);
/// A probe that is silent for this many requests hangs or is down.
const UNANSWERED_MAX: u32 = 3;
/// Somebody who reads a page, or pauses a game, is still there.
const IDLE_AFTER: Micros = Micros::from_secs(300);
/// A desktop and a video stay below this.
const GPU_PERCENT: u64 = 30;
/// A sample that is this late follows a sleep. Members notice none that is shorter, and a stall or
/// a correction of the clock rarely takes as long.
const SLEEP_MIN: Micros = Micros::from_secs(10);
/// Some systems report the idle time in whole seconds.
const JITTER: Micros = Micros::from_secs(2);
