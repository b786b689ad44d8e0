//! Buffers messages that the roster may have missed: returned messages and recent revocations.

use kernel::{Deadline, ReturnReason};
use messages::{Micros, Mono, SignedRecord, roster};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Backlog {
    /// Messages waiting to be resent to the roster, oldest first.
    unsent: VecDeque<roster::Input>,
    unsent_at: Option<Mono>,
    /// Revocations forwarded by the peer, oldest first. They are replayed after a roster crash,
    /// which may have lost them.
    revoked: VecDeque<SignedRecord>,
}

impl Backlog {
    /// Buffers a message returned by the roster, unless it is safe to lose.
    pub(crate) fn on_returned(&mut self, now: Mono, input: roster::Input, why: ReturnReason) {
        use roster::Input::{Active, Introduced, Revoked};
        // An absent roster learns of the session through the resync when it returns.
        let is_away = matches!(why, ReturnReason::NoActor | ReturnReason::StartFailed);
        let is_update = matches!(input, Introduced { .. } | Revoked { .. });
        if is_update || matches!(input, Active { .. }) && !is_away {
            self.keep(input, now + retry_after(why));
        }
    }

    /// Buffers a message and postpones the whole backlog until `at`.
    pub(crate) fn keep(&mut self, input: roster::Input, at: Mono) {
        // Revocations have their own limit: a restarting roster can return all of them at once.
        let is_revocation = |it: &roster::Input| matches!(it, roster::Input::Revoked { .. });
        let is_alike = |it: &roster::Input| is_revocation(it) == is_revocation(&input);
        let most = if is_revocation(&input) {
            REVOKED_KEPT
        } else {
            UNSENT_MAX
        };
        if self.unsent.iter().filter(|it| is_alike(it)).count() == most
            && let Some(oldest) = self.unsent.iter().position(is_alike)
        {
            kernel::sometimes!(true, "session: too much waits for the roster");
            self.unsent.remove(oldest);
        }
        self.unsent.push_back(input);
        self.unsent_at = Some(at);
    }

    /// Returns the messages that are due for a retry.
    pub(crate) fn take_due(&mut self, now: Mono) -> VecDeque<roster::Input> {
        if self.unsent_at.take_if(|at| *at <= now).is_none() {
            return VecDeque::new();
        }
        kernel::sometimes!(true, "session: the roster is told again");
        std::mem::take(&mut self.unsent)
    }

    pub(crate) fn remember(&mut self, record: SignedRecord) {
        if self.revoked.contains(&record) {
            return;
        }
        if self.revoked.len() == REVOKED_KEPT {
            kernel::sometimes!(true, "session: too many revocations are kept");
            self.revoked.pop_front();
        }
        self.revoked.push_back(record);
    }

    pub(crate) fn revocations(&self) -> impl Iterator<Item = &SignedRecord> {
        self.revoked.iter()
    }

    pub(crate) fn deadline(&self) -> Option<Deadline> {
        Deadline::at(self.unsent_at, "tell the roster again")
    }

    pub(crate) fn invariants(&self) {
        let (unsent, is_due) = (self.unsent.len(), self.unsent_at.is_some());
        assert!(self.revoked.len() <= REVOKED_KEPT, "too many revocations");
        assert!(
            unsent <= UNSENT_MAX + REVOKED_KEPT,
            "too much waits for the roster"
        );
        assert_eq!(unsent > 0, is_due, "unsent without a deadline");
    }
}

pub(crate) const fn retry_after(why: ReturnReason) -> Micros {
    if why.is_full() {
        FULL_RETRY
    } else {
        ABSENT_RETRY
    }
}

/// Enough for the messages that a peer sends during a roster restart.
const UNSENT_MAX: usize = 16;
/// Matches the most revocations that a peer forwards at once.
const REVOKED_KEPT: usize = 64;
/// The retry delay after a full mailbox.
pub(crate) const FULL_RETRY: Micros = Micros::from_millis(200);
const ABSENT_RETRY: Micros = Micros::from_secs(10);
