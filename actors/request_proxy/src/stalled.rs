//! Keeps the work of a provider that stalls in a long prompt or conversation.
//!
//! Another provider starts at once, because the first one may be dead. But a second of bad Wi-Fi
//! must not cost minutes of reading, so the first one keeps its job for a while. If it makes
//! progress before the other one has caught up, the request returns to it.

use crate::attempt::{Attempt, SILENCE_MAX};
use crate::search::Question;
use crate::{Phase, RequestProxy};
use kernel::{Deadline, Outbox};
use messages::ports::gateway;
use messages::request_proxy::Flow;
use messages::router::{Loss, Outcome};
use messages::wire::latest::{Accepted, JobReply};
use messages::{Message, ModelAdvert, Mono};
use serde::{Deserialize, Serialize};

/// An attempt that was replaced, but not cancelled yet.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Stalled {
    pub(crate) attempt: Attempt,
    until: Mono,
    /// What the request knew from this provider. The next one's `Accepted` overwrites it.
    first: Option<(Accepted, ModelAdvert)>,
    reused: u32,
}

impl RequestProxy {
    /// Leaves the suspected provider. It keeps its job if it has read much.
    pub(crate) fn leave_suspected(&mut self, now: Mono, out: &mut Outbox) {
        let may_keep = self.stalled.is_none() && self.suspicions <= RETURNS_MAX;
        match std::mem::replace(&mut self.phase, Phase::Routing(Question::Held)) {
            Phase::Serving(attempt, _) if may_keep && attempt.has_read_much() => {
                self.stalled = Some(Stalled {
                    attempt,
                    until: now + SILENCE_MAX,
                    first: self.first.clone(),
                    reused: self.reused,
                });
            }
            Phase::Serving(attempt, _) => attempt.end(Outcome::Lost(Loss::Overdue), true, out),
            Phase::Routing(_) | Phase::Done => {}
        }
    }

    pub(crate) fn is_stalled(&self, attempt: u32) -> bool {
        (self.stalled.as_ref()).is_some_and(|it| it.attempt.number == attempt)
    }

    pub(crate) fn stalled_deadline(&self) -> Option<Deadline> {
        Deadline::at(
            self.stalled.as_ref()?.until,
            "a stalled provider is released",
        )
    }

    pub(crate) fn release_stalled(&mut self, out: &mut Outbox) {
        if let Some(Stalled { attempt, .. }) = self.stalled.take() {
            attempt.end(Outcome::Lost(Loss::Overdue), true, out);
        }
    }

    pub(crate) fn on_stalled_reply(&mut self, now: Mono, reply: JobReply, out: &mut Outbox) {
        let rival = self.phase.attempt().map_or(0, Attempt::tokens_read);
        let is_ahead = |it: &mut Stalled| match &reply {
            JobReply::Progress(read) => it.attempt.reads(now, read.tokens) && read.tokens > rival,
            JobReply::Tokens(_) | JobReply::Preview(_) | JobReply::End(_) => true,
            JobReply::Accepted(_)
            | JobReply::Beacon(_)
            | JobReply::Refused(_)
            | JobReply::Reused(_)
            | JobReply::Usage(_)
            | JobReply::Waits(_)
            | JobReply::Limited(_) => false,
        };
        let Some(mut stalled) = self.stalled.take_if(is_ahead) else {
            return;
        };
        kernel::sometimes!(true, "request: it returns to a provider that had stalled");
        self.release_standby(Loss::Queued, out);
        self.counted -= u32::from(self.phase.attempt().is_some());
        self.end_attempt(Outcome::Lost(Loss::Queued), true, out);
        (self.first, self.reused, self.reported) = (stalled.first, stalled.reused, None);
        stalled.attempt.resume(now);
        if self.full {
            stalled.attempt.flow(Flow::Full, out);
        }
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

/// A stall each minute, for half an hour of reading. A provider that stalls more often is left.
const RETURNS_MAX: u32 = 32;
