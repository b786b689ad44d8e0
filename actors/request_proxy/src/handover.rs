//! Hands a running answer over when the provider's owner needs the computer or prefill is too slow.
//!
//! The handover commits only once another provider has accepted the job. Until then the old
//! provider keeps computing, but its replies are buffered so that the new one resumes from a stable
//! log. If the new provider refuses, the buffered replies are replayed.

use crate::attempt::{Attempt, CLOSING_WAIT};
use crate::witnesses::name_helpers;
use kernel::Outbox;
use messages::router::{self, Loss, Outcome, Prefill, Via};
use messages::wire::JobReply;
use messages::{List, Message, Micros, Mono, NodeId, RequestId, StreamId};
use serde::{Deserialize, Serialize};
use std::ops::Range;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Handover {
    outgoing: Option<Outgoing>,
    failures: u32,
    /// The earliest time for the next handover.
    not_before: Mono,
    /// Whether the last router query asked for a faster provider.
    is_reviewing: bool,
    /// The pace of each provider found too slow. Bounded by the limits of tries and attempts.
    outpaced: Vec<(NodeId, u64)>,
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

    /// Whether one may start now.
    pub(crate) fn may_begin(&self, now: Mono) -> bool {
        self.failures < FAILURES_MAX && now >= self.not_before
    }

    /// Keeps an attempt as the fallback while another provider is asked.
    pub(crate) fn begin(&mut self, attempt: Attempt) {
        self.outgoing = Some(Outgoing {
            attempt,
            held: Vec::new(),
            held_bytes: 0,
        });
    }

    /// Returns what the router needs to find a provider that prefills faster.
    pub(crate) fn begin_review(&mut self, at: Via, unread: Range<u32>, pace: u64) -> Prefill {
        self.is_reviewing = true;
        Prefill {
            at,
            unread,
            pace,
            earlier: List::truncated(self.outpaced.iter().copied()),
        }
    }

    /// Returns whether the last router query was such a review.
    pub(crate) fn end_review(&mut self) -> bool {
        std::mem::take(&mut self.is_reviewing)
    }

    pub(crate) fn on_outpaced(&mut self, provider: NodeId, pace: u64) {
        self.outpaced.push((provider, pace));
    }

    /// Buffers a reply from the outgoing provider. Returns whether the handover must be aborted, as
    /// when that provider has completed the answer.
    pub(crate) fn hold(&mut self, request: RequestId, reply: JobReply, out: &mut Outbox) -> bool {
        let Some(outgoing) = &mut self.outgoing else {
            return false;
        };
        match reply {
            JobReply::Refused(_) => self.release(Loss::Leaving, out),
            JobReply::Tokens(_) | JobReply::End(_) => {
                outgoing.held_bytes += reply.weight();
                let goes_back = reply.is_last() || outgoing.held_bytes > HELD_BYTES_MAX;
                outgoing.held.push(reply);
                return goes_back;
            }
            JobReply::Keeps(keeps) => outgoing.attempt.keeps = Some(keeps.device),
            JobReply::Helpers(it) => name_helpers(request, &it.nodes, out),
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
        false
    }

    /// Ends the outgoing provider's attempt, if any.
    pub(crate) fn release(&mut self, why: Loss, out: &mut Outbox) {
        if let Some(Outgoing { attempt, .. }) = self.outgoing.take() {
            attempt.cancel(out);
            let (via, result) = (attempt.via, Outcome::Lost(why));
            out.tell(Message::Router(router::Input::Outcome { via, result }));
        }
    }

    /// Ends a handover whose new provider was lost like this. Returns the outgoing attempt, and its
    /// buffered replies.
    pub(crate) fn abort(&mut self, now: Mono, why: Loss) -> Option<(Attempt, Vec<JobReply>)> {
        let Outgoing { attempt, held, .. } = self.outgoing.take()?;
        self.failures += 1;
        // An unfit provider is excluded permanently, so the next one can be tried immediately.
        if why != Loss::Unfit {
            self.not_before = now + RETRY_AFTER;
        }
        Some((attempt, held))
    }
}

/// Each try briefly stalls the answer, so stop after this many failures.
const FAILURES_MAX: u32 = 8;
/// The interval between tries: long enough for a busy provider to finish a short answer.
const RETRY_AFTER: Micros = Micros::from_secs(5);
/// A few thousand tokens: minutes of output while the new provider prefills a long prompt.
pub(crate) const HELD_BYTES_MAX: usize = 256 * 1024;
