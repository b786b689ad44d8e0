//! The jobs that a worker has taken: how far each is, when its sink was last sent a reply, and the
//! order of those that wait.

use crate::InferenceWorker;
use crate::followers::Leave;
use kernel::Deadline;
use messages::inference_worker::{READ_EVERY, Sink};
use messages::limits::TOKENS_MAX;
use messages::wire::cache::{Follow, Source};
use messages::wire::latest::{End, JobReply};
use messages::{
    Address, Digest, EndReason, Job, JobId, Message, Micros, ModelId, Mono, NodeId, Output, Scope,
};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// A sink gets a beacon this long after the last reply; its consumer expects a sign each 500 ms.
pub(crate) const BEACON_AFTER: Micros = Micros::from_millis(400);
/// A consumer that takes nothing for this long loses its slot to others.
pub(crate) const FULL_MAX: Micros = Micros::from_secs(30);

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) sink: Sink,
    pub(crate) model: ModelId,
    /// The prompt digest of an earlier provider.
    pub(crate) expect: Option<Digest>,
    /// The position of the next token, resumed ones included.
    pub(crate) position: u32,
    /// The position at which the answer ends.
    pub(crate) end_at: u32,
    pub(crate) stage: Stage,
    /// When its sink was last sent a reply.
    pub(crate) sent: Mono,
    /// Whether its tokens are computed one by one.
    pub(crate) is_text: bool,
    /// Whether its sink knows the reply `Usage`.
    pub(crate) reads_usage: bool,
    /// Whether its sink knows the replies `Progress` and `Preview`.
    pub(crate) reads_progress: bool,
    /// The prompt tokens read so far, until the next beacon reports them.
    pub(crate) progress: Option<u32>,
    /// The bytes of a tool call that were sent as a preview.
    pub(crate) previewed: u32,
    /// When its prompt began to be read, and then when it drew its last token; nothing after a
    /// pause.
    pub(crate) drawn: Option<Mono>,
    /// The tokens that were read for its first one.
    pub(crate) read: u32,
    /// Since when its sink is full.
    pub(crate) full: Option<Mono>,
    /// The position up to which a request of this node has read its tokens.
    pub(crate) taken: u32,
    /// Set if it only fills the cache.
    pub(crate) follow: Option<Follow>,
    /// Where its cache can be copied from, until the copy begins.
    pub(crate) source: Option<Source>,
    pub(crate) leave: Leave,
    pub(crate) scope: Scope,
    /// The helpers that its sink was told of last; `None` if the sink does not know that reply.
    pub(crate) helpers: Option<Vec<NodeId>>,
}

/// How far a job is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Stage {
    /// The job waits for a slot, in the queue.
    Queued,
    /// The engine reads its prompt.
    Beginning,
    /// The engine decodes it.
    Running,
}

impl Entry {
    /// A job that was just taken.
    pub(crate) fn new(now: Mono, sink: Sink, job: &Job) -> Self {
        let count = |tokens: usize| u32::try_from(tokens).unwrap_or(u32::MAX);
        // No resume log holds more.
        let longest = count(TOKENS_MAX);
        Self {
            sink,
            model: job.model,
            expect: job.expect,
            position: count(job.resume.len()),
            end_at: job.max_tokens.unwrap_or(longest).min(longest),
            stage: Stage::Queued,
            sent: now,
            is_text: job.options.output == Output::Text,
            reads_usage: !matches!(sink, Sink::Stream(_)) || job.options.peer_reads_usage,
            reads_progress: !matches!(sink, Sink::Stream(_)) || job.options.peer_reads_progress,
            progress: None,
            previewed: 0,
            drawn: None,
            read: 0,
            full: None,
            taken: count(job.resume.len()),
            follow: job.options.transfer.follow,
            source: job.options.transfer.source,
            leave: Leave::of(sink, job),
            scope: job.options.scope.clone(),
            helpers: (!matches!(sink, Sink::Stream(_)) || job.options.peer_reads_helpers)
                .then(Vec::new),
        }
    }

    /// Whether its sink has room for another token. A stream reports that it is full. A request
    /// that gets no time to run cannot, so its unread tokens are counted.
    pub(crate) fn has_room(&self) -> bool {
        let unread = self.position.saturating_sub(self.taken);
        self.full.is_none() && (matches!(self.sink, Sink::Stream(_)) || unread < 2 * READ_EVERY)
    }

    /// Whether it has no slot yet.
    pub(crate) fn waits(&self) -> bool {
        self.stage == Stage::Queued
    }

    /// The reply that its answer is complete.
    pub(crate) fn end(&self, id: JobId, reason: EndReason) -> Message {
        self.sink.reply(JobReply::End(End {
            attempt: id.attempt,
            reason,
            tokens: self.position,
        }))
    }
}

/// Jobs that wait for a slot, the oldest first. Slots go round-robin to their origins: one with
/// many jobs delays the others by one at most. The caller bounds the length.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Queue {
    jobs: VecDeque<Box<Job>>,
    /// The origin that was served last.
    last: Option<NodeId>,
}

impl Queue {
    pub(crate) fn len(&self) -> usize {
        self.jobs.len()
    }

    /// The origin of each job that waits.
    pub(crate) fn origins(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.jobs.iter().map(|job| job.id.origin)
    }

    pub(crate) fn push(&mut self, job: Box<Job>) {
        self.jobs.push_back(job);
    }

    /// Takes the oldest job of the next origin.
    pub(crate) fn pop(&mut self) -> Option<Box<Job>> {
        let after = self.origins().filter(|origin| Some(*origin) > self.last);
        let next = after.min().or_else(|| self.origins().min())?;
        self.last = Some(next);
        let at = self.origins().position(|origin| origin == next)?;
        self.jobs.remove(at)
    }

    pub(crate) fn remove(&mut self, id: JobId) {
        self.jobs.retain(|job| job.id != id);
    }

    /// All jobs that wait, by origin, and the oldest first.
    pub(crate) fn ids(&self) -> Vec<JobId> {
        let mut ids: Vec<JobId> = self.jobs.iter().map(|job| job.id).collect();
        ids.sort_by_key(|id| id.origin);
        ids
    }
}

impl InferenceWorker {
    /// The job that the sink at this address carries: one at a time.
    pub(crate) fn job_at(&self, who: Address) -> Option<JobId> {
        let mut jobs = self.jobs.iter();
        jobs.find_map(|(id, entry)| (entry.sink.address() == who).then_some(*id))
    }

    /// The jobs that satisfy a condition, in the order of their ids.
    pub(crate) fn jobs_that(&self, are_wanted: impl Fn(&Entry) -> bool) -> Vec<JobId> {
        let wanted = self.jobs.iter().filter(|(_, entry)| are_wanted(entry));
        wanted.map(|(id, _)| *id).collect()
    }

    /// The next instant at which one of them is owed a beacon or has waited too long.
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
