//! Per-job state.

use crate::InferenceWorker;
use crate::followers::Migration;
use crate::queue::{Party, party_of};
use kernel::Deadline;
use messages::inference_worker::{READ_EVERY, Sink};
use messages::limits::TOKENS_MAX;
use messages::wire::cache::{Follow, Source};
use messages::wire::prefill::Assignment;
use messages::wire::{End, JobReply};
use messages::{
    Address, Digest, EndReason, Job, JobId, Message, Micros, ModelId, Mono, NodeId, Output, Scope,
};
use serde::{Deserialize, Serialize};

/// A beacon is sent this long after the last reply. Consumers expect a message every 500 ms.
pub(crate) const BEACON_AFTER: Micros = Micros::from_millis(400);
/// A consumer that stalls for this long loses its slot.
pub(crate) const FULL_MAX: Micros = Micros::from_secs(30);

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) sink: Sink,
    pub(crate) model: ModelId,
    pub(crate) party: Party,
    /// The prompt digest reported by an earlier provider.
    pub(crate) expect: Option<Digest>,
    /// The position of the next token, counting resumed tokens.
    pub(crate) position: u32,
    /// The position at which the answer ends.
    pub(crate) end_at: u32,
    pub(crate) stage: Stage,
    /// When the last reply was sent to the sink.
    pub(crate) sent: Mono,
    /// Whether the job's tokens are decoded one at a time.
    pub(crate) is_text: bool,
    /// Set if the job helps another computer's prefill.
    pub(crate) assignment: Option<Assignment>,
    /// Prefill progress in tokens, to be reported with the next beacon.
    pub(crate) progress: Option<u32>,
    /// The number of tool call bytes sent as previews.
    pub(crate) previewed: u32,
    /// The time of the last token, or of the start of prefill. `None` after a pause.
    pub(crate) drawn: Option<Mono>,
    /// The number of tokens to prefill; zero after the first token.
    pub(crate) read: u32,
    /// When the sink became full.
    pub(crate) full: Option<Mono>,
    /// The position up to which a local request has consumed its tokens.
    pub(crate) taken: u32,
    /// Set if the job only fills the KV cache.
    pub(crate) follow: Option<Follow>,
    /// The source of the job's KV cache. Cleared when the copy starts.
    pub(crate) source: Option<Source>,
    pub(crate) leave: Migration,
    pub(crate) scope: Scope,
    /// The helpers last reported to the sink.
    pub(crate) helpers: Vec<NodeId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Stage {
    /// The job is waiting for a slot.
    Queued,
    /// The engine has not answered the job's `Begin` yet.
    Beginning,
    /// The engine has accepted the job and is stepping it.
    Running,
}

impl Entry {
    pub(crate) fn new(now: Mono, sink: Sink, job: &Job) -> Self {
        let count = |tokens: usize| u32::try_from(tokens).unwrap_or(u32::MAX);
        // Limited by the capacity of the resume log.
        let longest = count(TOKENS_MAX);
        Self {
            sink,
            model: job.model,
            party: party_of(job),
            expect: job.expect,
            position: count(job.resume.len()),
            end_at: job.max_tokens.unwrap_or(longest).min(longest),
            stage: Stage::Queued,
            sent: now,
            is_text: job.options.output == Output::Text,
            assignment: job.options.assignment,
            progress: None,
            previewed: 0,
            drawn: None,
            read: 0,
            full: None,
            taken: count(job.resume.len()),
            follow: job.options.transfer.follow,
            source: job.options.transfer.source,
            leave: Migration::default(),
            scope: job.options.scope.clone(),
            helpers: Vec::new(),
        }
    }

    /// Whether the sink has room for another token. A stream reports backpressure itself. A starved
    /// local request cannot, so its unread tokens are counted instead.
    pub(crate) fn has_room(&self) -> bool {
        let unread = self.position.saturating_sub(self.taken);
        self.full.is_none() && (matches!(self.sink, Sink::Stream(_)) || unread < 2 * READ_EVERY)
    }

    pub(crate) fn waits(&self) -> bool {
        self.stage == Stage::Queued
    }

    /// Builds the final reply for a completed answer.
    pub(crate) fn end(&self, id: JobId, reason: EndReason) -> Message {
        self.sink.reply(JobReply::End(End {
            attempt: id.attempt,
            reason,
            tokens: self.position,
        }))
    }
}

impl InferenceWorker {
    /// The current job of the sink at this address. A sink has at most one.
    pub(crate) fn job_at(&self, who: Address) -> Option<JobId> {
        let mut jobs = self.jobs.iter();
        jobs.find_map(|(id, entry)| (entry.sink.address() == who).then_some(*id))
    }

    /// The ids of the jobs that match a predicate, in ascending order.
    pub(crate) fn jobs_that(&self, are_wanted: impl Fn(&Entry) -> bool) -> Vec<JobId> {
        let wanted = self.jobs.iter().filter(|(_, entry)| are_wanted(entry));
        wanted.map(|(id, _)| *id).collect()
    }

    /// The next beacon or full-sink timeout of any job.
    pub(crate) fn jobs_deadline(&self) -> Option<Deadline> {
        let beacon = self.jobs.values().map(|entry| entry.sent).min();
        let full = self.jobs.values().filter_map(|entry| entry.full).min();
        Deadline::earliest([
            Deadline::at(beacon.map(|sent| sent + BEACON_AFTER), "a beacon is owed"),
            Deadline::at(
                full.map(|since| since + FULL_MAX),
                "a sink is full for too long",
            ),
        ])
    }
}
