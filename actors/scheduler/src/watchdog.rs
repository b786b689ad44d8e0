//! Finds a process that has frozen, whether it has jobs or not.
//!
//! Silence counts from the first unanswered command. Only the process can end it: a job that is
//! given up does not, or each new request would start the count again.

use messages::{Micros, Mono};
use serde::{Deserialize, Serialize};

/// How often an idle process is asked for a sign of life. It wakes for microseconds.
pub(crate) const PROBE_EVERY: Micros = Micros::from_secs(5);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Watchdog {
    /// The process does not run yet, or is being killed.
    #[default]
    Off,
    /// It has owed nothing since this time.
    Idle(Mono),
    /// It has owed a sign of life since this time.
    Expecting(Mono),
}

impl Watchdog {
    pub(crate) const fn on_command(&mut self, now: Mono) {
        if let Self::Idle(_) = self {
            *self = Self::Expecting(now);
        }
    }

    pub(crate) fn on_sign(&mut self, now: Mono, owes_more: bool) {
        if *self != Self::Off {
            *self = if owes_more {
                Self::Expecting(now)
            } else {
                Self::Idle(now)
            };
        }
    }

    /// Whether a process without an open command needs a probe. It may skip a cancelled job without
    /// a word, so that alone proves nothing.
    pub(crate) fn needs_probe(self, now: Mono) -> bool {
        match self {
            Self::Off => false,
            Self::Idle(since) => since + PROBE_EVERY <= now,
            Self::Expecting(_) => true,
        }
    }

    pub(crate) fn deadline(self, silence_max: Micros) -> Option<Mono> {
        match self {
            Self::Off => None,
            Self::Idle(since) => Some(since + PROBE_EVERY),
            Self::Expecting(since) => Some(since + silence_max),
        }
    }
}
