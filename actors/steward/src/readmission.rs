//! When a community that does not let this node in is asked again. Its operator may have added the
//! node's user again, or have given the user another ticket.

use messages::{Micros, Mono, Standing};
use serde::{Deserialize, Serialize};

/// An operator corrects a mistake within minutes, so the first tries are close together.
const OFTEN: Micros = Micros::from_secs(5);
const TRIES_OFTEN: u32 = 60;
const SELDOM: Micros = Micros::from_secs(60);

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Readmission {
    /// The next try; `None` while the node is in.
    due: Option<Mono>,
    tries: u32,
}

impl Readmission {
    pub(crate) fn on_standing(&mut self, now: Mono, standing: Standing) {
        let is_community = standing.is_labelled && !standing.is_own;
        if is_community && (standing.is_refused || !standing.has_sessions) {
            self.due.get_or_insert(now + OFTEN);
        } else {
            *self = Self::default();
        }
    }

    pub(crate) const fn due(&self) -> Option<Mono> {
        self.due
    }

    /// Whether the relay is to be asked now.
    pub(crate) fn take_due(&mut self, now: Mono) -> bool {
        let is_due = self.due.is_some_and(|due| due <= now);
        if is_due {
            self.tries = self.tries.saturating_add(1);
            let wait = if self.tries < TRIES_OFTEN {
                OFTEN
            } else {
                SELDOM
            };
            self.due = Some(now + wait);
        }
        is_due
    }
}
