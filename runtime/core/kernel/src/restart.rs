//! The restart policy. It is pure so that restart storms can be simulated.

use crate::Exit;
use messages::{Address, Micros, Mono, Restart};
use serde::{Deserialize, Serialize};

/// Consecutive failures that exhaust the restart budget. The backoffs total 12.5 s, enough to ride
/// out a neighbour's restart or a briefly full or slow disk.
const FAILURES_MAX: u32 = 14;
/// Initial backoff: long enough to avoid spinning, short enough to go unnoticed.
const BACKOFF_FIRST: Micros = Micros::from_millis(10);
/// Maximum backoff. Dependent actors only wait a few seconds for the child.
const BACKOFF_MAX: Micros = Micros::from_secs(2);
/// Retry delay once the restart budget is exhausted.
const RETRY_FAILED: Micros = Micros::from_secs(60);

/// A child's failure history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    /// Failures since the last healthy incarnation.
    failures: u32,
    /// Scheduled start of the incarnation after the last failure.
    begun: Option<Mono>,
    /// Minimum uptime for an incarnation to count as healthy.
    healthy: Micros,
}

impl History {
    /// Creates an empty history for `child`.
    #[must_use]
    pub const fn of(child: Address) -> Self {
        Self {
            failures: 0,
            begun: None,
            healthy: child.profile().healthy,
        }
    }

    /// Whether the exiting incarnation was healthy. A failed start never is.
    fn was_healthy(&self, now: Mono, exit: &Exit) -> bool {
        let lived = self.begun.map(|begun| now.since(begun));
        !matches!(exit, Exit::StartFailed(_)) && lived.is_none_or(|lived| lived >= self.healthy)
    }
}

/// The supervisor's response to a child's exit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Restart it after this delay.
    Restart(Micros),
    /// The budget is exhausted: report it as Failed and retry after this delay.
    Park(Micros),
    /// Do not restart it.
    Forget,
}

/// Decides whether and when to restart a child, and records the failure.
#[must_use]
pub fn decide(now: Mono, restart: Restart, exit: &Exit, history: &mut History) -> Decision {
    let again = match restart {
        Restart::Permanent => true,
        Restart::Transient => exit.is_abnormal(),
        Restart::Temporary => false,
    };
    if !again {
        return Decision::Forget;
    }
    if history.was_healthy(now, exit) {
        history.failures = 0;
    }
    history.failures += 1;
    let spent = history.failures >= FAILURES_MAX;
    crate::sometimes!(spent, "kernel: a child has spent its restarts");
    crate::sometimes!(
        history.failures > 8,
        "kernel: a restart waits for the longest time"
    );
    let wait = match spent {
        true => RETRY_FAILED,
        false => BACKOFF_FIRST.doubled(history.failures - 1, BACKOFF_MAX),
    };
    history.begun = Some(now + wait);
    match spent {
        true => {
            // The one-minute wait is penalty enough, so reset the budget.
            history.failures = 0;
            Decision::Park(wait)
        }
        false => Decision::Restart(wait),
    }
}

#[cfg(test)]
mod tests;
