//! Hands a running answer over when the provider's owner needs the computer or prefill is too slow.
//!
//! The handover commits only once another provider has accepted the job. Until then the old
//! provider keeps computing, but its replies are buffered so that the new one resumes from a stable
//! log. If the new provider refuses, the buffered replies are replayed.

use crate::attempt::{Attempt, CLOSING_WAIT};
use crate::witnesses::name_helpers;
use crate::{ATTEMPTS_MAX, Phase, RequestProxy};
use kernel::Outbox;
use messages::request_proxy::Flow;
use messages::router::{self, Choice, Loss, Outcome};
use messages::wire::JobReply;
use messages::{Message, Micros, Mono, StreamId};
use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Handover {
    outgoing: Option<Outgoing>,
    failures: u32,
    /// The earliest time for the next handover.
    not_before: Mono,
}

/// The old attempt, kept alive until the new provider accepts.
#[derive(Debug, Serialize, Deserialize)]
struct Outgoing {
    attempt: Attempt,
    held: Vec<JobReply>,
    held_bytes: usize,
}

impl Handover {
    pub(crate) const fn is_underway(&self) -> bool {
        self.outgoing.is_some()
    }

    /// The reason for leaving the outgoing provider.
    pub(crate) fn reason(&self) -> Loss {
        match (self.outgoing.as_ref()).is_some_and(|it| it.attempt.is_asked_to_move()) {
            true => Loss::Leaving,
            false => Loss::Overdue,
        }
    }

    pub(crate) fn outgoing(&self) -> Option<&Attempt> {
        self.outgoing.as_ref().map(|it| &it.attempt)
    }

    pub(crate) fn is_outgoing(&self, attempt: u32) -> bool {
        (self.outgoing.as_ref()).is_some_and(|it| it.attempt.number == attempt)
    }

    /// Records the outgoing provider's stream. Its replies may have overtaken this message.
    pub(crate) fn on_opened(&mut self, now: Mono, stream: StreamId, out: &mut Outbox) {
        if let Some(outgoing) = &mut self.outgoing {
            outgoing.attempt.open(now, stream, out);
        }
    }

    /// Handles a stream going down. If it is the outgoing attempt's, that attempt ends soon after a
    /// fallback.
    pub(crate) fn on_stream_down(&mut self, now: Mono, stream: StreamId) {
        let attempt = self.outgoing.as_mut().map(|outgoing| &mut outgoing.attempt);
        if let Some(attempt) = attempt.filter(|it| it.stream == Some(stream)) {
            attempt.closing.get_or_insert(now + CLOSING_WAIT);
        }
    }
}

impl RequestProxy {
    /// Whether the current provider has asked for a handover and one may start now.
    pub(crate) fn may_hand_over(&self, now: Mono) -> bool {
        let is_asked = matches!(&self.phase, Phase::Serving(it, None) if it.is_asked_to_move());
        is_asked && self.may_try_another(now)
    }

    pub(crate) fn may_try_another(&self, now: Mono) -> bool {
        let has_tries = self.handover.failures < FAILURES_MAX && self.counted < ATTEMPTS_MAX;
        has_tries && self.may_move() && !self.full && now >= self.handover.not_before
    }

    /// Starts an attempt at another provider while keeping the current one as a fallback.
    pub(crate) fn hand_over(&mut self, now: Mono, choice: Choice, out: &mut Outbox) {
        if let Phase::Serving(attempt, _) = std::mem::replace(&mut self.phase, Phase::Done) {
            self.handover.outgoing = Some(Outgoing {
                attempt,
                held: Vec::new(),
                held_bytes: 0,
            });
        }
        self.begin(now, choice, out);
    }

    /// Buffers a reply from the outgoing provider. A reply that completes the answer cancels the
    /// handover.
    pub(crate) fn on_outgoing_reply(&mut self, now: Mono, reply: JobReply, out: &mut Outbox) {
        let Some(outgoing) = &mut self.handover.outgoing else {
            return;
        };
        match reply {
            JobReply::Refused(_) => self.release_outgoing(Loss::Leaving, out),
            JobReply::Tokens(_) | JobReply::End(_) => {
                outgoing.held_bytes += reply.weight();
                let goes_back = reply.is_last() || outgoing.held_bytes > HELD_BYTES_MAX;
                outgoing.held.push(reply);
                if goes_back {
                    self.fall_back(now, Loss::Queued, true, out);
                }
            }
            JobReply::Keeps(keeps) => outgoing.attempt.keeps = Some(keeps.device),
            JobReply::Helpers(it) => name_helpers(self.seed.request, &it.nodes, out),
            JobReply::Accepted(_)
            | JobReply::Copied(_)
            | JobReply::Shares(_)
            | JobReply::Beacon(_)
            | JobReply::Reused(_)
            | JobReply::Usage(_)
            | JobReply::Progress(_)
            | JobReply::Preview(_)
            | JobReply::Waits(_) => {}
        }
    }

    /// Ends the outgoing provider's attempt, if any.
    pub(crate) fn release_outgoing(&mut self, why: Loss, out: &mut Outbox) {
        if let Some(Outgoing { attempt, .. }) = self.handover.outgoing.take() {
            attempt.cancel(out);
            let (via, result) = (attempt.via, Outcome::Lost(why));
            out.tell(Message::Router(router::Input::Outcome { via, result }));
        }
    }

    /// Aborts the handover and continues with the outgoing provider. `cancel` stops the new
    /// provider if it is still running the job.
    pub(crate) fn fall_back(&mut self, now: Mono, why: Loss, cancel: bool, out: &mut Outbox) {
        let Some(mut outgoing) = self.handover.outgoing.take() else {
            return;
        };
        self.end_attempt(Outcome::Lost(why), cancel, out);
        self.counted -= 1;
        self.handover.failures += 1;
        // An unfit provider is excluded permanently, so the next one can be tried immediately.
        if why != Loss::Unfit {
            self.handover.not_before = now + RETRY_AFTER;
        }
        self.quiet = now;
        outgoing.attempt.resume(now);
        if self.full {
            outgoing.attempt.flow(Flow::Full, out);
        }
        let number = outgoing.attempt.number;
        self.phase = Phase::Serving(outgoing.attempt, None);
        for reply in outgoing.held {
            if self.is_current(number) {
                self.on_reply(now, reply, out);
            }
        }
    }
}

/// Each try briefly stalls the answer, so stop after this many failures.
const FAILURES_MAX: u32 = 8;
/// The interval between tries: long enough for a busy provider to finish a short answer.
const RETRY_AFTER: Micros = Micros::from_secs(5);
/// A few thousand tokens: minutes of output while the new provider prefills a long prompt.
pub(crate) const HELD_BYTES_MAX: usize = 256 * 1024;
