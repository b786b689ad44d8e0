//! Preserves the work of a provider that stalls on a long prompt or conversation.
//!
//! Another provider starts immediately, in case the first is dead. But a second of bad Wi-Fi must
//! not cost minutes of prefill, so the first keeps its job for a while. If it makes progress before
//! the replacement catches up, the request switches back.

use crate::attempt::{Attempt, SILENCE_MAX};
use crate::search::QueryState;
use crate::witnesses::name_helpers;
use crate::{Phase, RequestProxy};
use kernel::{Deadline, Outbox};
use messages::ports::gateway;
use messages::request_proxy::Flow;
use messages::router::{Loss, Outcome, Via};
use messages::wire::{Accepted, JobReply};
use messages::{Message, ModelAdvert, Mono};
use serde::{Deserialize, Serialize};

/// An attempt that was replaced, but not cancelled yet.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Stalled {
    pub(crate) attempt: Attempt,
    until: Mono,
    /// Saved here because the next provider's `Accepted` overwrites the request's copy.
    first: Option<(Accepted, ModelAdvert)>,
    reused: u32,
}

impl RequestProxy {
    /// Leaves the suspected provider, which keeps its job if it has prefilled enough tokens.
    pub(crate) fn leave_suspected(&mut self, now: Mono, out: &mut Outbox) {
        let may_keep = self.stalled.is_none() && self.suspicions <= RETURNS_MAX;
        match std::mem::replace(&mut self.phase, Phase::Routing(QueryState::Held)) {
            Phase::Serving(attempt, _) if may_keep && attempt.has_read_much() => {
                self.stalled = Some(Box::new(Stalled {
                    attempt,
                    until: now + SILENCE_MAX,
                    first: self.first.clone(),
                    reused: self.reused,
                }));
            }
            Phase::Serving(attempt, _) => attempt.end(Outcome::Lost(Loss::Overdue), true, out),
            Phase::Routing(_) | Phase::Done => {}
        }
    }

    pub(crate) fn is_stalled(&self, attempt: u32) -> bool {
        (self.stalled.as_ref()).is_some_and(|it| it.attempt.number == attempt)
    }

    pub(crate) fn is_stalled_at(&self, via: Via) -> bool {
        (self.stalled.as_ref()).is_some_and(|it| it.attempt.via == via)
    }

    pub(crate) fn stalled_deadline(&self) -> Option<Deadline> {
        Deadline::at(
            self.stalled.as_ref()?.until,
            "a stalled provider is released",
        )
    }

    pub(crate) fn release_stalled(&mut self, out: &mut Outbox) {
        if let Some(stalled) = self.stalled.take() {
            (stalled.attempt).end(Outcome::Lost(Loss::Overdue), true, out);
        }
    }

    /// Records the stalled provider's count. Returns whether it rose above all other attempts'.
    fn stalled_reads(&mut self, now: Mono, tokens: u32) -> bool {
        let rivals = self
            .phase
            .attempt()
            .into_iter()
            .chain(self.handover.outgoing());
        let best = rivals.map(Attempt::tokens_read).max().unwrap_or(0);
        let stalled = self.stalled.as_mut().map(|it| &mut it.attempt);
        stalled.is_some_and(|it| it.reads(now, tokens) && it.tokens_read() > best)
    }

    pub(crate) fn on_stalled_reply(&mut self, now: Mono, reply: JobReply, out: &mut Outbox) {
        // Do not leave a working provider for a reply that would be rejected.
        let is_ahead = match &reply {
            JobReply::Progress(read) => self.stalled_reads(now, read.tokens),
            JobReply::Tokens(batch) if let Some(new) = self.log.fit(batch) => !new.is_empty(),
            JobReply::End(end) if end.tokens == self.log.len() => true,
            JobReply::Tokens(_) | JobReply::End(_) | JobReply::Refused(_) => {
                return self.release_stalled(out);
            }
            // A preview precedes its token; dropping it would leave a gap before the next preview.
            JobReply::Preview(preview) => return self.on_preview(preview, out),
            JobReply::Helpers(it) => return name_helpers(self.seed.request, &it.nodes, out),
            JobReply::Accepted(_)
            | JobReply::Beacon(_)
            | JobReply::Reused(_)
            | JobReply::Usage(_)
            | JobReply::Keeps(_)
            | JobReply::Copied(_)
            | JobReply::Shares(_)
            | JobReply::Waits(_) => false,
        };
        let Some(mut stalled) = self.stalled.take_if(|_| is_ahead) else {
            return;
        };
        kernel::sometimes!(true, "request: it returns to a provider that had stalled");
        self.release_outgoing(Loss::Queued, out);
        self.counted -= u32::from(self.phase.attempt().is_some());
        self.end_attempt(Outcome::Lost(Loss::Queued), true, out);
        (self.first, self.reused, self.reported) = (stalled.first, stalled.reused, None);
        stalled.attempt.resume(now);
        stalled
            .attempt
            .flow(if self.full { Flow::Full } else { Flow::Ready }, out);
        let (request, served_by) = (self.seed.request, stalled.attempt.via.node());
        out.tell(Message::Gateway(gateway::Command::Moved {
            request,
            served_by,
        }));
        self.phase = Phase::Serving(stalled.attempt, None);
        self.progress(now);
        self.on_reply(now, reply, out);
    }
}

/// Allows one stall per minute over a 30-minute prefill. After that, stalled jobs are cancelled.
const RETURNS_MAX: u32 = 32;
