//! Detects frozen processes, whether busy or idle.
//!
//! The timeout runs from the first unanswered command, and only the process can reset it. If
//! cancelling a job did, each new request would restart the timer.

use messages::{Micros, Mono};
use serde::{Deserialize, Serialize};

/// Liveness probe interval for an idle process. A probe wakes it for microseconds.
pub(crate) const PROBE_EVERY: Micros = Micros::from_secs(5);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Watchdog {
    /// The process is not running yet or is being killed.
    #[default]
    Off,
    /// No reply has been outstanding since this time.
    Idle(Mono),
    /// A reply has been outstanding since this time.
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

    /// Whether a process with no outstanding command needs a probe. It may skip a cancelled job
    /// without replying, so silence alone proves nothing.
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
