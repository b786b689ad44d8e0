//! Job admission, limits, cancellation, flow control and draining.

use crate::InferenceWorker;
use crate::engine::Phase;
use crate::jobs::{BEACON_AFTER, Entry, FULL_MAX, Stage};
use kernel::{Outbox, ReturnReason};
use messages::inference_worker::Sink;
use messages::ports::engine::Command;
use messages::request_proxy::Flow;
use messages::unserved::EngineError;
use messages::wire::cache::Follow;
use messages::wire::{Beacon, JobReply, Load, Progress, Refused, Waits};
use messages::{
    Address, EndReason, Job, JobId, Message, ModelId, NetworkId, NodeId, Now, Refusal, router,
};
use std::collections::BTreeSet;

impl InferenceWorker {
    pub(crate) fn on_job(
        &mut self,
        now: Now,
        (sink, limited, network): (Sink, bool, Option<NetworkId>),
        job: Box<Job>,
        out: &mut Outbox,
    ) {
        if let Some(held) = self.job_at(sink.address()) {
            if !supersedes(job.id, held) {
                kernel::sometimes!(true, "worker: a sink asks for an overtaken job");
                // A duplicate, a superseded attempt or a faulty sink. Do not reply: the sink would
                // attribute the reply to its current job.
                return;
            }
            kernel::sometimes!(true, "worker: a newer try takes the older one's place");
            self.remove_job(held, out);
        }
        let (id, model) = (job.id, job.model);
        if network.is_some_and(|network| !self.engine.is_open_to(network)) {
            // The session does not know yet that the model is closed to its network.
            return self.turn_away(sink, (id, model), RejectReason::NoModel, out);
        }
        if let Err(why) = self.may_take(model) {
            return self.turn_away(sink, (id, model), why, out);
        }
        if (self.engine.advert(model)).is_some_and(|it| !job.options.scope.allows(it)) {
            return self.turn_away(sink, (id, model), RejectReason::OutsideScope, out);
        }
        let entry = Entry::new(now.mono, sink, &job);
        if entry.position > 0 && entry.position >= entry.end_at {
            // No tokens are left to generate, so the job needs no slot.
            kernel::sometimes!(true, "worker: a resumed job has nothing left to draw");
            self.finished += 1;
            return out.tell(entry.end(id, EndReason::Length));
        }
        if entry.assignment.is_some() && !self.jobs.is_empty() {
            // Helping must not even suspend a background job.
            return refuse(sink, id.attempt, self.busy(), out);
        }
        if !entry.scope.is_background {
            self.suspend_background(out);
        } else if self.has_foreground() {
            return refuse(sink, id.attempt, self.busy(), out);
        }
        if entry.follow != Some(Follow::Standby) {
            self.displace_followers(id, out);
        }
        if entry.follow.is_some_and(|it| !self.can_follow(model, it)) {
            return refuse(sink, id.attempt, self.busy(), out);
        }
        if let Err(why) = self.has_room(id, limited) {
            let is_full = matches!(why, RejectReason::QueueFull | RejectReason::OriginHasAll);
            let may_displace = is_full && !limited && !self.jobs.contains_key(&id);
            match self.queue.displaced_by(&job).filter(|_| may_displace) {
                Some(other) => self.refuse_job(other, self.busy(), out),
                None => return self.turn_away(sink, (id, model), why, out),
            }
        }
        let load = self.load();
        if load.active >= load.slots {
            self.has_no_room(id.origin, model, out);
        }
        // Peers may last have heard of one foreground job, which is the same number of jobs.
        self.report.urgent |= entry.scope.is_background && self.jobs.is_empty();
        out.watch(sink.address());
        self.queue.push(job);
        self.jobs.insert(id, entry);
    }

    /// Checks that this device can serve the model right now.
    fn may_take(&self, model: ModelId) -> Result<(), RejectReason> {
        match &self.engine.phase {
            _ if self.draining => {
                kernel::sometimes!(true, "worker: a job comes while it drains");
                Err(RejectReason::Draining)
            }
            Phase::Loading => {
                kernel::sometimes!(true, "worker: a job comes while the engine loads");
                Err(RejectReason::Loading)
            }
            // The origin then waits for the model, and finds the reason in the advert.
            Phase::Failed(_) if self.engine.is_coming(model) => Err(RejectReason::Loading),
            Phase::Failed(why) => {
                kernel::sometimes!(true, "worker: a job comes while the engine is failed");
                Err(RejectReason::EngineFailed(why.error.clone()))
            }
            Phase::Ready(_) if self.engine.is_coming(model) => {
                kernel::sometimes!(true, "worker: a job comes while its model is loaded");
                Err(RejectReason::Loading)
            }
            Phase::Ready(_) if self.engine.advert(model).is_none() => {
                kernel::sometimes!(true, "worker: a job names a model that is not served");
                Err(RejectReason::NoModel)
            }
            Phase::Ready(_) => Ok(()),
        }
    }

    /// Checks for capacity. If the owner has limited the device, members may run one job at a time
    /// and may not queue.
    fn has_room(&self, id: JobId, limited: bool) -> Result<(), RejectReason> {
        let load = self.load();
        let is_full = load.active >= load.slots;
        let most = usize::try_from(self.seed.per_origin_max).unwrap_or(usize::MAX);
        let of_origin = self.jobs.keys().filter(|of| of.origin == id.origin);
        if of_origin.count() >= most {
            kernel::sometimes!(true, "worker: an origin has all the jobs it may");
            return Err(RejectReason::OriginHasAll);
        }
        if self.jobs.contains_key(&id) {
            kernel::sometimes!(true, "worker: the same job comes by another sink");
            // The engine identifies jobs by id alone.
            return Err(RejectReason::Twice);
        }
        if limited && (is_full || self.jobs.keys().any(|of| of.origin != self.seed.me)) {
            kernel::sometimes!(
                true,
                "worker: the owner lets members have one job at a time"
            );
            return Err(RejectReason::OwnerLimits);
        }
        if is_full && !self.may_wait(id.origin, load) {
            kernel::sometimes!(true, "worker: the queue is full");
            return Err(RejectReason::QueueFull);
        }
        Ok(())
    }

    /// Rejects a job on arrival.
    fn turn_away(
        &mut self,
        sink: Sink,
        (id, model): (JobId, ModelId),
        why: RejectReason,
        out: &mut Outbox,
    ) {
        let why = self.refusal(why);
        let is_busy = matches!(why, Refusal::Busy { .. });
        refuse(sink, id.attempt, why, out);
        if is_busy {
            self.has_no_room(id.origin, model, out);
        }
    }

    /// Asks the router to suggest free providers to a remote origin. Local jobs need no hint.
    fn has_no_room(&self, origin: NodeId, model: ModelId, out: &mut Outbox) {
        if origin != self.seed.me {
            out.tell(Message::Router(router::Input::NoRoom { origin, model }));
        }
    }

    /// Records the detailed reason for local users, and maps it to the refusal for the sender.
    fn refusal(&mut self, why: RejectReason) -> Refusal {
        self.refusals.add(&why);
        match why {
            RejectReason::Draining => Refusal::Draining,
            RejectReason::EngineFailed(why) => Refusal::EngineFailed(why),
            // The origin's advert is stale; it will soon receive the new one.
            RejectReason::NoModel | RejectReason::OutsideScope => Refusal::NoModel,
            RejectReason::Loading => Refusal::Busy {
                retry_after_ms: RETRY_AFTER_MS,
            },
            RejectReason::OriginHasAll
            | RejectReason::Twice
            | RejectReason::OwnerLimits
            | RejectReason::QueueFull => self.busy(),
        }
    }

    /// A `Busy` refusal with a retry delay that grows with the queue.
    pub(crate) fn busy(&self) -> Refusal {
        let load = self.load();
        let turns = 1 + load.queued / load.slots;
        let retry_after_ms = RETRY_AFTER_MS.saturating_mul(turns).min(RETRY_AFTER_MAX_MS);
        let is_longest = retry_after_ms == RETRY_AFTER_MAX_MS;
        kernel::sometimes!(is_longest, "worker: the longest wait is advised");
        Refusal::Busy { retry_after_ms }
    }

    /// Whether this origin may queue a job. An origin with no queued job may take any free entry.
    /// Others are limited to an equal share and may not use the reserve.
    fn may_wait(&self, origin: NodeId, load: Load) -> bool {
        let free = load.queue_max.saturating_sub(load.queued);
        let of_origin = self.queue.origins().filter(|of| *of == origin);
        let mine = count(of_origin.count());
        if mine == 0 {
            return free > 0;
        }
        let reserve = load.queue_max.div_ceil(RESERVE_PART);
        let origins: BTreeSet<NodeId> = self.queue.origins().collect();
        let share = (load.queue_max - reserve) / count(origins.len());
        let (is_reserved, has_share) = (free <= reserve, mine >= share);
        kernel::sometimes!(
            is_reserved && free > 0,
            "worker: the last places are kept for other origins"
        );
        kernel::sometimes!(has_share, "worker: an origin has its share of the queue");
        !is_reserved && !has_share
    }

    pub(crate) fn on_cancel(&mut self, sink: Sink, attempt: u32, out: &mut Outbox) {
        let held = self.job_at(sink.address());
        if let Some(held) = held.filter(|held| held.attempt <= attempt) {
            kernel::sometimes!(true, "worker: a job is cancelled");
            self.remove_job(held, out);
        }
    }

    pub(crate) fn on_flow(&mut self, now: Now, sink: Sink, flow: Flow) {
        let Some(entry) = self.jobs.values_mut().find(|entry| entry.sink == sink) else {
            return;
        };
        kernel::sometimes!(flow == Flow::Full, "worker: a sink is full");
        entry.full = match flow {
            Flow::Full => entry.full.or(Some(now.mono)),
            Flow::Ready => None,
        };
        // The delay before the next token is not caused by the device.
        entry.drawn = None;
    }

    pub(crate) fn on_read(&mut self, sink: Sink, tokens: u32) {
        if let Some(entry) = self.jobs.values_mut().find(|entry| entry.sink == sink) {
            entry.taken = entry.taken.max(tokens);
        }
    }

    /// Ends a job whose reply bounced, because any later reply would leave a gap.
    pub(crate) fn on_reply_lost(
        &mut self,
        sink: Address,
        attempt: u32,
        why: ReturnReason,
        out: &mut Outbox,
    ) {
        let Some(held) = self.job_at(sink).filter(|held| held.attempt == attempt) else {
            return;
        };
        match why.is_full() {
            true => {
                kernel::sometimes!(true, "worker: a reply is rejected for lack of room");
                self.refuse_job(held, Refusal::TooSlow, out);
            }
            false => self.remove_job(held, out),
        }
    }

    pub(crate) fn on_drain(&mut self, out: &mut Outbox) {
        if self.draining {
            return;
        }
        self.draining = true;
        self.report.urgent = true;
        for id in self.queue.ids() {
            kernel::sometimes!(true, "worker: waiting jobs are refused as it drains");
            self.refuse_job(id, Refusal::Draining, out);
        }
        // Only remote jobs move: local requests end with this node.
        self.evacuate(|it| matches!(it.sink, Sink::Stream(_)), out);
    }

    /// Ends the jobs whose sinks have been full for too long.
    pub(crate) fn shed_slow(&mut self, now: Now, out: &mut Outbox) {
        let slow = |entry: &Entry| entry.full.is_some_and(|since| since + FULL_MAX <= now.mono);
        for id in self.jobs_that(slow) {
            kernel::sometimes!(true, "worker: a slow sink is given up");
            self.refuse_job(id, Refusal::TooSlow, out);
        }
    }

    /// Sends a beacon to each sink that is due one. A queued job also gets `Waits`, since another
    /// provider may have a free slot.
    pub(crate) fn beacon(&mut self, now: Now, out: &mut Outbox) {
        for id in self.jobs_that(|entry| entry.sent + BEACON_AFTER <= now.mono) {
            kernel::sometimes!(true, "worker: a beacon is sent");
            // Waiting for a KV cache is not a stall. The head start bounds the wait.
            self.engine.progress += u64::from(self.imports.holds(id));
            let (attempt, steps) = (id.attempt, self.engine.progress);
            let beacon = JobReply::Beacon(Beacon { attempt, steps });
            let waits = self.jobs.get(&id).is_some_and(Entry::waits);
            self.reply(now, id, beacon, out);
            if waits {
                self.reply(now, id, JobReply::Waits(Waits { attempt }), out);
            }
            if let Some(tokens) = self.jobs.get_mut(&id).and_then(|it| it.progress.take()) {
                let progress = Progress { attempt, tokens };
                self.reply(now, id, JobReply::Progress(progress), out);
            }
        }
    }

    /// Sends a non-final reply to a job's sink.
    pub(crate) fn reply(&mut self, now: Now, id: JobId, reply: JobReply, out: &mut Outbox) {
        if let Some(entry) = self.jobs.get_mut(&id) {
            entry.sent = now.mono;
            out.tell(entry.sink.reply(reply));
        }
    }

    /// Ends a job whose answer is complete.
    pub(crate) fn end_job(&mut self, id: JobId, reason: EndReason, out: &mut Outbox) {
        let Some(entry) = self.jobs.get(&id) else {
            return;
        };
        out.tell(entry.end(id, reason));
        self.finished += u64::from(entry.follow.is_none());
        self.remove_job(id, out);
    }

    pub(crate) fn refuse_job(&mut self, id: JobId, why: Refusal, out: &mut Outbox) {
        let Some(entry) = self.jobs.get(&id) else {
            return;
        };
        refuse(entry.sink, id.attempt, why, out);
        self.remove_job(id, out);
    }

    /// Refuses all jobs because the engine is lost.
    pub(crate) fn refuse_all(&mut self, why: &EngineError, out: &mut Outbox) {
        for id in self.jobs_that(|_| true) {
            kernel::sometimes!(true, "worker: every job is refused with its engine");
            self.refuse_job(id, Refusal::EngineFailed(why.clone()), out);
        }
        self.report.urgent = true;
    }

    /// Removes a job and frees its slot immediately.
    pub(crate) fn remove_job(&mut self, id: JobId, out: &mut Outbox) {
        let Some(entry) = self.jobs.remove(&id) else {
            return;
        };
        self.end_transfers(id, out);
        self.engine.discard_result(id);
        out.unwatch(entry.sink.address());
        if entry.stage == Stage::Queued {
            self.queue.remove(id);
        } else if self.engine.models().is_some() {
            // Only a ready engine has jobs to end.
            let is_read = entry.stage == Stage::Beginning;
            kernel::sometimes!(
                is_read,
                "worker: a prompt is given up while the engine reads it"
            );
            self.engine.has_abandoned_prompt |= is_read;
            self.port.command(Command::End(id), out);
        }
    }
}

/// Whether `job` is a later attempt of the same request as `held`.
fn supersedes(job: JobId, held: JobId) -> bool {
    (job.origin, job.request) == (held.origin, held.request) && job.attempt > held.attempt
}

fn refuse(sink: Sink, attempt: u32, why: Refusal, out: &mut Outbox) {
    out.tell(sink.reply(JobReply::Refused(Refused { attempt, why })));
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
enum RejectReason {
    #[error("this computer is leaving")]
    Draining,
    #[error("the engine is loading its models")]
    Loading,
    #[error("the engine failed: {0}")]
    EngineFailed(EngineError),
    #[error("the model is not served here")]
    NoModel,
    #[error("the model would pass the request to a computer that may not see it")]
    OutsideScope,
    #[error("the computer that asked has reached its limit of requests")]
    OriginHasAll,
    #[error("the same request arrived twice")]
    Twice,
    #[error("its owner allows members only one request at a time")]
    OwnerLimits,
    #[error("the queue is full")]
    QueueFull,
}

pub(crate) fn count(jobs: usize) -> u32 {
    u32::try_from(jobs).unwrap_or(u32::MAX)
}

/// The fraction of the queue (one in this many) reserved for origins with no queued job. One origin
/// can fill the rest, and each reserved entry still admits another origin.
const RESERVE_PART: u32 = 8;
/// Roughly the duration of a short answer, after which a slot is likely to be free.
const RETRY_AFTER_MS: u32 = 1_000;
/// Caps the retry delay: the queue is not predictable further ahead.
const RETRY_AFTER_MAX_MS: u32 = 30_000;
