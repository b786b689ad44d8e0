//! Retry schedule for rejoining a community that refuses this node. Its operator may have re-added
//! the user or issued a new ticket.

use messages::{Micros, Mono, Standing};
use serde::{Deserialize, Serialize};

/// Retry often at first, since operators fix mistakes within minutes.
const FAST_RETRY: Micros = Micros::from_secs(5);
const FAST_TRIES: u32 = 60;
const SLOW_RETRY: Micros = Micros::from_secs(60);

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Readmission {
    /// The next attempt, or `None` while the node is admitted.
    due: Option<Mono>,
    tries: u32,
}

impl Readmission {
    pub(crate) fn on_standing(&mut self, now: Mono, standing: Standing) {
        let is_community = standing.is_labelled && !standing.is_own;
        if is_community && (standing.is_refused || !standing.has_sessions) {
            self.due.get_or_insert(now + FAST_RETRY);
        } else {
            *self = Self::default();
        }
    }

    pub(crate) const fn due(&self) -> Option<Mono> {
        self.due
    }

    /// Whether to ask the relay now. If so, schedules the next attempt.
    pub(crate) fn take_due(&mut self, now: Mono) -> bool {
        let is_due = self.due.is_some_and(|due| due <= now);
        if is_due {
            self.tries = self.tries.saturating_add(1);
            let wait = if self.tries < FAST_TRIES {
                FAST_RETRY
            } else {
                SLOW_RETRY
            };
            self.due = Some(now + wait);
        }
        is_due
    }
}
