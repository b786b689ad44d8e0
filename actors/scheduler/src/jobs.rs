//! The jobs of a device: which child has each one, what each child owes, and what the worker is
//! told of them. It has no clock, and never waits.

#[cfg(test)]
pub(super) mod tests;

use super::OUT_OF_TURN;
use super::held::Held;
use super::report::gigabytes;
use super::steps::Steps;
use super::turns::Turns;
use crate::process::memory_of;
use crate::protocol::ToChild;
use messages::ports::engine::{Command, Event};
use messages::{Job, JobId, Label, Micros, ModelId, Mono, Refusal};
use std::collections::{BTreeMap, BTreeSet};
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, oneshot};

/// Commands that may wait while a child's buffer is full: each job has one or two at a time.
const COMMANDS_MAX: usize = 1_024;
/// The maximum number of jobs of one device: the worker's slots are far fewer.
const JOBS_MAX: usize = 4_096;
/// For a job that has waited too long for memory, or that a worker sends beyond its slots.
const BUSY: Refusal = Refusal::Busy {
    retry_after_ms: 1_000,
};

#[derive(Debug, Default)]
pub(super) struct Jobs {
    children: BTreeMap<ModelId, Child>,
    /// The model of each job that a child has.
    running: BTreeMap<JobId, ModelId>,
    held: Held,
    steps: Steps,
    turns: Turns,
    /// The number of signs that a model is being loaded, for requests that wait for it.
    moves: u64,
    /// What the worker and the children are sent next.
    events: Vec<Event>,
    frames: Vec<(ModelId, ToChild)>,
}

/// A child that takes jobs.
#[derive(Debug)]
pub(super) struct Child {
    commands: mpsc::Sender<ToChild>,
    /// Dropping it ends the child.
    _is_wanted: oneshot::Sender<()>,
    pub(super) process: Option<u32>,
    pub(super) is_loaded: bool,
    /// Jobs whose Begin it has not answered.
    beginning: BTreeSet<JobId>,
    /// The time of its last sign of life, or when it began to owe an answer.
    pub(super) sign: Mono,
    /// When its last job ended, or its model was loaded.
    pub(super) used: Mono,
    /// Whether it was told that other children have jobs.
    shares: bool,
    /// The tokens that it has guessed, and the right ones.
    pub(super) guessed: (u64, u64),
}

/// A child's ends of its channels.
#[derive(Debug)]
pub(super) struct Inbox {
    pub(super) commands: mpsc::Receiver<ToChild>,
    pub(super) unwanted: oneshot::Receiver<()>,
}

pub(super) fn not_ready() -> Refusal {
    Refusal::EngineFailed(Label::truncated("the engine is not ready"))
}

impl Jobs {
    pub(super) fn len(&self) -> usize {
        self.running.len() + self.held.len()
    }

    pub(super) fn child(&mut self, model: ModelId) -> Option<&mut Child> {
        self.children.get_mut(&model)
    }

    /// Passes a job to its child, or holds it. Returns whether jobs are held.
    pub(super) fn begin(&mut self, now: Mono, job: Box<Job>) -> bool {
        self.end(now, job.id);
        let is_in_vain = !self.running.is_empty() && self.held.refuses(now, job.model);
        if self.len() >= JOBS_MAX || is_in_vain {
            self.reject(job.id, BUSY);
        } else if let Some(job) = self.held.admit(now, job) {
            self.pass_on(now, [*job]);
        }
        self.held.len() > 0
    }

    fn pass_on(&mut self, now: Mono, jobs: impl IntoIterator<Item = Job>) {
        for job in jobs {
            self.expect(now, job.model);
            if let Some(child) = self.children.get_mut(&job.model) {
                child.beginning.insert(job.id);
            }
            self.running.insert(job.id, job.model);
            self.send(job.model, ToChild::Command(Command::Begin(Box::new(job))));
        }
    }

    pub(super) fn step(&mut self, jobs: Vec<JobId>) {
        self.steps.ask(jobs);
    }

    /// Forgets a job. Returns whether jobs are held.
    pub(super) fn end(&mut self, now: Mono, job: JobId) -> bool {
        self.held.remove(job);
        self.steps.forget(job);
        if let Some(model) = self.running.remove(&job) {
            if let Some(child) = self.children.get_mut(&model) {
                child.beginning.remove(&job);
                child.used = now;
            }
            self.send(model, ToChild::Command(Command::End(job)));
        }
        self.held.len() > 0
    }

    /// The worker is gone with its jobs.
    pub(super) fn end_all(&mut self, now: Mono) {
        self.steps.forget_asked();
        self.held.without_model(|_| false);
        for job in Vec::from_iter(self.running.keys().copied()) {
            self.end(now, job);
        }
    }

    fn reject(&mut self, job: JobId, why: Refusal) {
        self.events.push(Event::Rejected { job, why });
    }

    pub(super) fn send(&mut self, model: ModelId, frame: ToChild) {
        self.frames.push((model, frame));
    }

    /// A child begins, and gets the jobs that have waited for it.
    pub(super) fn open(&mut self, now: Mono, model: ModelId) -> Inbox {
        let ((sender, commands), (is_wanted, unwanted)) =
            (mpsc::channel(COMMANDS_MAX), oneshot::channel());
        let child = Child {
            commands: sender,
            _is_wanted: is_wanted,
            process: None,
            is_loaded: false,
            beginning: BTreeSet::new(),
            sign: now,
            used: now,
            shares: false,
            guessed: (0, 0),
        };
        self.children.insert(model, child);
        let jobs = self.held.open(model);
        self.pass_on(now, jobs);
        Inbox { commands, unwanted }
    }

    /// Ends a child. Its jobs fail for this reason.
    pub(super) fn close(&mut self, model: ModelId, why: &str) {
        let Some(child) = self.children.remove(&model) else {
            return;
        };
        self.held.close(model);
        self.turns.leave(model);
        let why = Refusal::EngineFailed(Label::truncated(why));
        let jobs = self.running.extract_if(.., |_, of| *of == model);
        let (beginning, begun): (Vec<_>, Vec<_>) = jobs
            .map(|(job, _)| job)
            .partition(|job| child.beginning.contains(job));
        self.steps.on_closed(model, &begun, &why);
        for job in beginning {
            self.reject(job, why.clone());
        }
    }

    /// The child of a split model is gone, and the next one gets the same channels.
    pub(super) fn reset(&mut self, now: Mono, model: ModelId) {
        self.end_all(now);
        self.frames.clear();
        self.steps.on_closed(model, &[], &not_ready());
        if let Some(child) = self.children.get_mut(&model) {
            child.is_loaded = false;
        }
    }

    /// Forwards an event of a child if it answers a request. Fails if nobody requested it.
    pub(super) fn on_event(
        &mut self,
        now: Mono,
        model: ModelId,
        event: Event,
    ) -> Result<(), &'static str> {
        // An answer about a job that has ended meanwhile is late, not wrong.
        let Some(child) = self.children.get_mut(&model) else {
            return Ok(());
        };
        let is_own = |job| self.running.get(job) == Some(&model);
        let is_wanted = match &event {
            Event::Began { job, .. } => child.beginning.remove(job),
            Event::Rejected { job, .. } => {
                child.used = now;
                child.beginning.remove(job) && self.running.remove(job).is_some()
            }
            Event::Reused { job, .. }
            | Event::Usage { job, .. }
            | Event::Progress { job, .. }
            | Event::Preview { job, .. } => is_own(job),
            Event::Beacon { .. } | Event::Stepped(_) => true,
            Event::Ready { .. }
            | Event::Note { .. }
            | Event::Failed { .. }
            | Event::Network(_)
            | Event::Waiting(_)
            | Event::Loading { .. } => return Err(OUT_OF_TURN),
        };
        if let Event::Stepped(parts) = event {
            return self.steps.on_stepped(model, parts);
        }
        // The worker's open step may wait for another child, which knows nothing of this job.
        if matches!(event, Event::Began { .. }) && child.shares {
            self.steps.wake_worker();
        }
        self.events.extend(is_wanted.then_some(event));
        Ok(())
    }

    /// A child asks for its turn, or has used it.
    pub(super) fn on_turn(&mut self, model: ModelId, is_wanted: bool) {
        match is_wanted && self.children.contains_key(&model) {
            true => self.turns.ask(model),
            false => self.turns.leave(model),
        }
    }

    /// The models that held jobs wait for, that of the oldest job first.
    pub(super) fn wanted(&self) -> Vec<ModelId> {
        self.held.missing()
    }

    /// Refuses the held jobs that no child will get, passes on those that may go on, and tells the
    /// others that they are not forgotten. The `leaving` models are to make room for them.
    pub(super) fn review(
        &mut self,
        now: Mono,
        leaving: Vec<ModelId>,
        is_offered: impl Fn(ModelId) -> bool,
    ) {
        for job in self.held.without_model(is_offered) {
            self.reject(job.id, Refusal::NoModel);
        }
        for job in self.held.expire(now) {
            self.reject(job.id, BUSY);
        }
        let released = self.held.release(now, leaving);
        self.pass_on(now, released);
        if self.held.len() > 0 {
            self.moves();
        }
    }

    /// A model is being loaded, or will be: the jobs that wait for it are told that it moves.
    pub(super) fn moves(&mut self) {
        self.moves += 1;
        if self.held.len() > 0 || self.children.values().any(|it| !it.beginning.is_empty()) {
            self.events.push(Event::Beacon { steps: self.moves });
        }
    }

    pub(super) fn has_jobs(&self, model: ModelId) -> bool {
        self.running.values().any(|of| *of == model)
    }

    /// How long a loaded child has had no job; zero while it has one.
    pub(super) fn idle_time(&self, now: Mono, model: ModelId) -> Option<Micros> {
        let child = self.children.get(&model).filter(|it| it.is_loaded)?;
        Some(if self.has_jobs(model) {
            Micros::ZERO
        } else {
            now.since(child.used)
        })
    }

    /// The time since which a child owes an answer without a sign of life.
    pub(super) fn silent_since(&self, model: ModelId) -> Option<Mono> {
        let child = self.children.get(&model)?;
        let owes = !child.is_loaded || !child.beginning.is_empty() || self.steps.is_owed_by(model);
        owes.then_some(child.sign)
    }

    /// A child is about to owe an answer: its silence counts from now, unless it owes one already.
    fn expect(&mut self, now: Mono, model: ModelId) {
        if self.silent_since(model).is_none()
            && let Some(child) = self.children.get_mut(&model)
        {
            child.sign = now;
        }
    }

    /// Sends the children what is due, and returns what the worker is to be told.
    pub(super) fn flush(&mut self, now: Mono) -> Vec<Event> {
        let busy: BTreeSet<ModelId> = self.running.values().copied().collect();
        for (model, child) in &mut self.children {
            let shares = busy.len() > 1 && busy.contains(model);
            if std::mem::replace(&mut child.shares, shares) != shares {
                self.frames.push((*model, ToChild::Shares(shares)));
            }
        }
        // First, or a child that has just answered would be asked for its slow jobs alone.
        let stepped = self.steps.for_worker(&self.running, not_ready);
        self.events.extend(stepped.map(Event::Stepped));
        let owed_nothing = Vec::from_iter(
            busy.into_iter()
                .filter(|it| self.silent_since(*it).is_none()),
        );
        for (model, jobs) in self.steps.for_children(&self.running) {
            if let Some(child) = self
                .children
                .get_mut(&model)
                .filter(|_| owed_nothing.contains(&model))
            {
                child.sign = now;
            }
            self.send(model, ToChild::Command(Command::Step(jobs)));
        }
        (self.frames).extend(self.turns.next(now).map(|model| (model, ToChild::Turn)));
        for (model, frame) in std::mem::take(&mut self.frames) {
            let sent = self
                .children
                .get(&model)
                .map(|it| it.commands.try_send(frame));
            // A child that has ended is closed in a moment.
            if let Some(Err(TrySendError::Full(_))) = sent {
                self.close(model, "the engine's process is not accepting commands");
                let stepped = self.steps.for_worker(&self.running, not_ready);
                self.events.extend(stepped.map(Event::Stepped));
            }
        }
        std::mem::take(&mut self.events)
    }

    /// What consoles are shown.
    pub(super) fn facts(&self) -> Vec<(&'static str, String)> {
        let children = self.children.values();
        let memory = children.clone().filter_map(|it| memory_of(it.process?));
        let add = |(all, right): (u64, u64), it: &Child| {
            (
                all.saturating_add(it.guessed.0),
                right.saturating_add(it.guessed.1),
            )
        };
        let (all, right) = children.fold((0, 0), add);
        let mut facts = vec![("jobs", self.len().to_string())];
        facts.extend(
            memory
                .reduce(u64::saturating_add)
                .map(|it| ("memory", gigabytes(it))),
        );
        facts.extend((all > 0).then(|| ("right guesses", format!("{right} of {all}"))));
        facts
    }
}
