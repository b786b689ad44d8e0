//! Tracks a device's jobs: their child processes, outstanding replies and events for the worker.

#[cfg(test)]
pub(crate) mod tests;

use crate::held::Held;
use crate::steps::Steps;
use crate::turns::Turns;
use crate::watchdog::Watchdog;
use kernel::Deadline;
use messages::ports::cache;
use messages::ports::engine::Event;
use messages::ports::processes::Feed;
use messages::unserved::EngineError;
use messages::{Job, JobId, Micros, ModelId, Mono, Refusal};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Beacon interval for jobs waiting on a process. Well below the time after which a request
/// suspects its provider.
const BEACON_EVERY: Micros = Micros::from_millis(200);
/// Maximum jobs per device. The worker has far fewer slots.
const JOBS_MAX: usize = 4_096;
/// Rejection for a job that timed out waiting for memory or exceeds the worker's slots.
const BUSY: Refusal = Refusal::Busy {
    retry_after_ms: 1_000,
};

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Jobs {
    children: BTreeMap<ModelId, Child>,
    /// The model of each dispatched job.
    running: BTreeMap<JobId, ModelId>,
    held: Held,
    steps: Steps,
    turns: Turns,
    /// Load progress counter, sent in beacons to waiting requests.
    moves: u64,
    moved: Mono,
    /// Pending output for the worker and the children.
    events: Vec<Event>,
    pub(crate) feeds: Vec<(ModelId, Feed)>,
}

/// Job state of one child process.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Child {
    /// Jobs whose `Begin` is still unanswered.
    beginning: BTreeSet<JobId>,
    watchdog: Watchdog,
    /// When its last job ended or its model finished loading. `None` while loading.
    used: Option<Mono>,
    /// The last `Shares` value sent: whether other children also have jobs.
    shares: bool,
}

impl Child {
    fn owes(&self, steps: &Steps, model: ModelId) -> bool {
        self.used.is_none() || !self.beginning.is_empty() || steps.is_owed_by(model)
    }
}

/// A process sent an unsolicited reply.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct OutOfTurn;

pub(crate) fn not_ready() -> Refusal {
    Refusal::EngineFailed(EngineError::new("the engine is not ready"))
}

impl Jobs {
    pub(crate) fn len(&self) -> usize {
        self.running.len() + self.held.len()
    }

    pub(crate) fn is_open(&self, model: ModelId) -> bool {
        self.children.contains_key(&model)
    }

    /// Dispatches a job to its child, or holds it.
    pub(crate) fn begin(&mut self, now: Mono, job: Box<Job>) {
        self.end(now, job.id);
        if self.running.is_empty() {
            self.held.forget_waits();
        }
        if self.len() >= JOBS_MAX || self.held.refuses(now, job.model) {
            self.reject(job.id, BUSY);
        } else if let Some(job) = self.held.admit(now, job) {
            self.pass_on(now, [*job]);
        }
    }

    fn pass_on(&mut self, now: Mono, jobs: impl IntoIterator<Item = Job>) {
        for job in jobs {
            if let Some(child) = self.children.get_mut(&job.model) {
                child.beginning.insert(job.id);
                child.watchdog.on_command(now);
            }
            self.running.insert(job.id, job.model);
            self.feeds.push((job.model, Feed::Begin(Box::new(job))));
        }
    }

    pub(crate) fn step(&mut self, jobs: Vec<JobId>) {
        self.steps.ask(jobs);
    }

    pub(crate) fn end(&mut self, now: Mono, job: JobId) {
        self.held.remove(job);
        self.steps.forget(job);
        if let Some(model) = self.running.remove(&job) {
            if let Some(child) = self.children.get_mut(&model) {
                child.beginning.remove(&job);
                child.used = child.used.and(Some(now));
            }
            self.feeds.push((model, Feed::End(job)));
        }
    }

    /// Drops all jobs after the worker is lost.
    pub(crate) fn end_all(&mut self, now: Mono) {
        self.steps.forget_asked();
        self.held.without_model(|_| false);
        for job in Vec::from_iter(self.running.keys().copied()) {
            self.end(now, job);
        }
    }

    pub(crate) fn reject(&mut self, job: JobId, why: Refusal) {
        self.events.push(Event::Rejected { job, why });
    }

    /// Registers a starting child and dispatches the jobs held for it.
    pub(crate) fn open(&mut self, now: Mono, model: ModelId) {
        self.children.insert(model, Child::default());
        let jobs = self.held.open(model);
        self.pass_on(now, jobs);
    }

    pub(crate) fn watch(&mut self, model: ModelId, watchdog: Watchdog) {
        self.children
            .entry(model)
            .and_modify(|it| it.watchdog = watchdog);
    }

    pub(crate) fn on_loaded(&mut self, now: Mono, model: ModelId) {
        self.children
            .entry(model)
            .and_modify(|it| it.used = it.used.or(Some(now)));
    }

    /// Updates a child's watchdog. Call this after handling its report.
    pub(crate) fn on_sign(&mut self, now: Mono, model: ModelId) {
        if let Some(child) = self.children.get_mut(&model) {
            child.watchdog.on_sign(now, child.owes(&self.steps, model));
        }
    }

    /// Removes a child and fails its jobs with `why`.
    pub(crate) fn close(&mut self, model: ModelId, why: &str) {
        let Some(child) = self.children.remove(&model) else {
            return;
        };
        self.held.close(model);
        self.turns.leave(model);
        let why = Refusal::EngineFailed(EngineError::new(why));
        let jobs = self.running.extract_if(.., |_, of| *of == model);
        let (beginning, begun): (Vec<_>, Vec<_>) = jobs
            .map(|(job, _)| job)
            .partition(|job| child.beginning.contains(job));
        self.steps.on_closed(model, &begun, &why);
        for job in beginning {
            self.reject(job, why.clone());
        }
    }

    /// Forwards a child's reply to the worker. Fails if the event is unsolicited.
    pub(crate) fn on_event(
        &mut self,
        now: Mono,
        model: ModelId,
        event: Event,
    ) -> Result<(), OutOfTurn> {
        // A reply for a job that has already ended is not an error.
        let Some(child) = self.children.get_mut(&model) else {
            return Ok(());
        };
        let is_own = |job| self.running.get(job) == Some(&model);
        let is_wanted = match &event {
            Event::Began { job, .. } => child.beginning.remove(job),
            Event::Rejected { job, .. } => {
                child.used = child.used.and(Some(now));
                child.beginning.remove(job) && self.running.remove(job).is_some()
            }
            Event::Reused { job, .. }
            | Event::Usage { job, .. }
            | Event::Progress { job, .. }
            | Event::Preview { job, .. } => is_own(job),
            Event::Beacon { .. } | Event::Stepped(_) => true,
            Event::Ready { .. }
            | Event::Cache(_)
            | Event::Unloading(_)
            | Event::Note { .. }
            | Event::Failed { .. }
            | Event::Network(_)
            | Event::Waiting(_)
            | Event::Loading { .. } => return Err(OutOfTurn),
        };
        if let Event::Stepped(parts) = event {
            return self.steps.on_stepped(model, parts);
        }
        // The worker's pending step may be blocked on another child, and does not include this job.
        if matches!(event, Event::Began { .. }) && child.shares {
            self.steps.wake_worker();
        }
        self.events.extend(is_wanted.then_some(event));
        Ok(())
    }

    /// Forwards a cache event. Caches live on disk, so the model need not have a child.
    pub(crate) fn on_cache_event(&mut self, model: ModelId, event: cache::Event) {
        if (event.job()).is_none_or(|job| self.running.get(&job) == Some(&model)) {
            self.events.push(Event::Cache(event));
        }
    }

    /// Asks the jobs of a model that is about to unload to migrate.
    pub(crate) fn on_unloading(&mut self, model: ModelId) {
        if self.has_jobs(model) {
            self.events.push(Event::Unloading(model));
        }
    }

    /// Records that a child wants a turn or has finished one.
    pub(crate) fn on_turn(&mut self, model: ModelId, is_wanted: bool) {
        match is_wanted && self.children.contains_key(&model) {
            true => self.turns.ask(model),
            false => self.turns.leave(model),
        }
    }

    /// Models that held jobs are waiting for, ordered by oldest job.
    pub(crate) fn wanted(&self) -> Vec<ModelId> {
        self.held.missing()
    }

    /// Rejects held jobs that timed out or whose model is gone.
    pub(crate) fn expire(&mut self, now: Mono, is_offered: impl Fn(ModelId) -> bool) {
        for job in self.held.without_model(is_offered) {
            self.reject(job.id, Refusal::NoModel);
        }
        for job in self.held.expire(now) {
            self.reject(job.id, BUSY);
        }
    }

    /// Dispatches held jobs that can start and sends a beacon for the rest if one is due. `leaving`
    /// lists the models being evicted for them.
    pub(crate) fn release(&mut self, now: Mono, leaving: Vec<ModelId>) {
        let released = self.held.release(now, leaving);
        self.pass_on(now, released);
        if self.next_beacon().is_some_and(|at| at <= now) {
            self.moves(now);
        }
    }

    /// Sends a progress beacon to jobs waiting for a model to load.
    pub(crate) fn moves(&mut self, now: Mono) {
        self.moved = now;
        self.moves += 1;
        if self.held.len() > 0 || self.children.values().any(|it| !it.beginning.is_empty()) {
            self.events.push(Event::Beacon { steps: self.moves });
        }
    }

    pub(crate) fn has_jobs(&self, model: ModelId) -> bool {
        self.running.values().any(|of| *of == model)
    }

    /// When the next beacon is due for jobs whose process is not running yet.
    fn next_beacon(&self) -> Option<Mono> {
        let is_awaited = |it: &Child| {
            it.used.is_none() && it.watchdog == Watchdog::Off && !it.beginning.is_empty()
        };
        (self.held.len() > 0 || self.children.values().any(is_awaited))
            .then(|| self.moved + BEACON_EVERY)
    }

    /// When a loaded child became idle.
    pub(crate) fn idle_since(&self, model: ModelId) -> Option<Mono> {
        self.children
            .get(&model)?
            .used
            .filter(|_| !self.has_jobs(model))
    }

    /// Children that have been unresponsive for `silence_max`.
    pub(crate) fn frozen(&self, now: Mono, silence_max: Micros) -> Vec<ModelId> {
        let is_frozen = |it: &Child| match it.watchdog {
            Watchdog::Expecting(since) => since + silence_max <= now,
            Watchdog::Off | Watchdog::Idle(_) => false,
        };
        self.children
            .iter()
            .filter(|it| is_frozen(it.1))
            .map(|it| *it.0)
            .collect()
    }

    pub(crate) fn deadline(&self, silence_max: Micros) -> Option<Deadline> {
        let watched = self
            .children
            .values()
            .filter_map(|it| it.watchdog.deadline(silence_max));
        Deadline::earliest([
            Deadline::at(watched.min(), "a sign of life is due"),
            Deadline::at(self.turns.ends(), "a turn ends"),
            Deadline::at(self.next_beacon(), "waiting jobs get a beacon"),
        ])
    }

    /// Queues due commands in `feeds` and returns the events for the worker.
    pub(crate) fn flush(&mut self, now: Mono) -> Vec<Event> {
        let busy: BTreeSet<ModelId> = self.running.values().copied().collect();
        // Answer the worker first, or a child that just replied would be stepped for its slow jobs
        // only.
        let stepped = self.steps.for_worker(&self.running, not_ready);
        self.events.extend(stepped.map(Event::Stepped));
        let mut steps = self.steps.for_children(&self.running);
        for (&model, child) in &mut self.children {
            let shares = busy.len() > 1 && busy.contains(&model);
            if std::mem::replace(&mut child.shares, shares) != shares {
                self.feeds.push((model, Feed::Shares(shares)));
            }
            if !child.owes(&self.steps, model) && child.watchdog.needs_probe(now) {
                self.steps.probe(model);
                steps.insert(model, Vec::new());
            }
            if let Some(jobs) = steps.remove(&model) {
                child.watchdog.on_command(now);
                self.feeds.push((model, Feed::Step(jobs)));
            }
        }
        (self.feeds).extend(self.turns.next(now).map(|model| (model, Feed::Turn)));
        std::mem::take(&mut self.events)
    }
}
