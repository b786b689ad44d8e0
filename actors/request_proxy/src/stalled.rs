//! Preserves the work of a provider that stalls on a long prompt or conversation.
//!
//! Another provider starts immediately, in case the first is dead. But a second of bad Wi-Fi must
//! not cost minutes of prefill, so the first keeps its job for a while. If it makes progress before
//! the replacement catches up, the request switches back.

use crate::answer::{Answer, Start};
use crate::attempt::{Attempt, SILENCE_MAX};
use crate::log::Log;
use kernel::{Deadline, Outbox};
use messages::Mono;
use messages::router::{Loss, Outcome, Via};
use messages::wire::JobReply;
use serde::{Deserialize, Serialize};

/// An attempt that was replaced, but not cancelled yet. Boxed, because few requests have one.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Stalled(Option<Box<Kept>>);

#[derive(Debug, Serialize, Deserialize)]
struct Kept {
    attempt: Attempt,
    until: Mono,
    start: Start,
}

impl Stalled {
    /// Takes a suspected provider's attempt, which keeps its job if it has prefilled enough tokens.
    pub(crate) fn keep(
        &mut self,
        now: Mono,
        attempt: Attempt,
        (answer, suspicions): (&Answer, u32),
        out: &mut Outbox,
    ) {
        if self.0.is_none() && suspicions <= RETURNS_MAX && attempt.has_read_much() {
            self.0 = Some(Box::new(Kept {
                attempt,
                until: now + SILENCE_MAX,
                start: answer.start(),
            }));
        } else {
            attempt.end(Outcome::Lost(Loss::Overdue), true, out);
        }
    }

    pub(crate) const fn is_some(&self) -> bool {
        self.0.is_some()
    }

    pub(crate) fn is(&self, attempt: u32) -> bool {
        (self.0.as_ref()).is_some_and(|it| it.attempt.number == attempt)
    }

    pub(crate) fn is_at(&self, via: Via) -> bool {
        (self.0.as_ref()).is_some_and(|it| it.attempt.via == via)
    }

    pub(crate) fn deadline(&self) -> Option<Deadline> {
        Deadline::at(self.0.as_ref()?.until, "a stalled provider is released")
    }

    pub(crate) fn release(&mut self, out: &mut Outbox) {
        if let Some(kept) = self.0.take() {
            (kept.attempt).end(Outcome::Lost(Loss::Overdue), true, out);
        }
    }

    /// Gives the attempt back if this reply puts it ahead of the others, which have read `rivals`
    /// tokens at most.
    pub(crate) fn on_reply(
        &mut self,
        now: Mono,
        reply: &JobReply,
        (log, rivals): (&Log, u32),
        out: &mut Outbox,
    ) -> Option<(Attempt, Start)> {
        let attempt = &mut self.0.as_mut()?.attempt;
        // Do not leave a working provider for a reply that would be rejected.
        let is_ahead = match reply {
            JobReply::Progress(read) => {
                attempt.reads(now, read.tokens) && attempt.tokens_read() > rivals
            }
            JobReply::Tokens(batch) if let Some(new) = log.fit(batch) => !new.is_empty(),
            JobReply::End(end) if end.tokens == log.len() => true,
            JobReply::Tokens(_) | JobReply::End(_) | JobReply::Refused(_) => {
                self.release(out);
                false
            }
            JobReply::Preview(_)
            | JobReply::Helpers(_)
            | JobReply::Accepted(_)
            | JobReply::Beacon(_)
            | JobReply::Reused(_)
            | JobReply::Usage(_)
            | JobReply::Keeps(_)
            | JobReply::Copied(_)
            | JobReply::Shares(_)
            | JobReply::Waits(_) => false,
        };
        self.0
            .take_if(|_| is_ahead)
            .map(|it| (it.attempt, it.start))
    }
}

/// Allows one stall per minute over a 30-minute prefill. After that, stalled jobs are cancelled.
const RETURNS_MAX: u32 = 32;
