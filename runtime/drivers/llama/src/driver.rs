//! The driver between the worker and the child.

mod failure;
mod held;
mod models;
mod partner;
mod report;
mod session;
mod split;

use crate::config::LlamaConfig;
use crate::process::memory_of;
use crate::protocol::ToChild;
use held::Held;
use host::{Driver, Locked, Port};
use kernel::{Failure, Signal, StepInput, View};
use messages::ports::engine::{Command, Drawn, Event, Stepped};
use messages::{
    Address, DeviceId, Job, JobId, Label, List, Message, ModelAdvert, ModelId, Mono, Refusal,
    inference_worker,
};
use report::Reported;
use std::collections::{BTreeSet, VecDeque};
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinSet;

/// llama.cpp on one device.
///
/// Its incarnation is the child's: when the child ends, the worker is sent [`Event::Failed`] and
/// this incarnation ends too; the supervisor starts the next one. If no child can be started at
/// all, the driver keeps running and reports the reason to a worker that attaches.
#[derive(Debug)]
pub struct LlamaEngine {
    shared: Arc<Shared>,
    /// Commands for the child, until the task that serves takes them.
    commands: Option<mpsc::Receiver<ToChild>>,
    tasks: JoinSet<()>,
}

impl LlamaEngine {
    /// Creates a driver that communicates through `port`. The child is started when its incarnation
    /// begins. Errors are reported to the worker, which shows them.
    #[must_use]
    pub fn new(config: LlamaConfig, port: Port) -> Self {
        let (to_child, commands) = mpsc::channel(COMMANDS_MAX);
        Self {
            shared: Arc::new(Shared::new(config, port, to_child)),
            commands: Some(commands),
            tasks: JoinSet::new(),
        }
    }

    fn start(&mut self) {
        if let Some(why) = self.shared.config().complaint() {
            return self.shared.refuse(why);
        }
        let Some(commands) = self.commands.take() else {
            return;
        };
        let shared = Arc::clone(&self.shared);
        let port = &self.shared.port;
        (self.tasks).spawn(port.supervise(async move { shared.repeat().await }));
        let shared = Arc::clone(&self.shared);
        self.tasks.spawn(port.supervise(async move {
            let why = shared.run(commands).await;
            let engine = shared.port.address();
            tracing::warn!(%engine, %why, "the engine's process is lost");
            shared.tell(Event::Failed {
                why: Label::truncated(&why),
            });
            shared.port.fail(why);
        }));
    }

    fn on_command(&mut self, command: Command) {
        match (self.shared.phase(), command) {
            (_, Command::Attach) => {
                for job in self.shared.attach() {
                    self.shared.forward(Command::End(job));
                }
            }
            (_, Command::Split(run, update)) => self.shared.on_update(run, update),
            (Phase::Ready, command) => self.shared.forward(command),
            (Phase::Starting | Phase::Refused, Command::Begin(job)) => {
                let (job, why) = (job.id, not_ready());
                self.shared.tell(Event::Rejected { job, why });
            }
            (Phase::Starting | Phase::Refused, Command::Step(jobs)) => {
                self.shared.tell(not_stepped(jobs));
            }
            (Phase::Starting | Phase::Refused, Command::End(_)) => {}
        }
    }
}

impl Driver for LlamaEngine {
    fn view(&self) -> Option<View> {
        Some(self.shared.view())
    }

    fn on_input(&mut self, input: StepInput) -> Result<(), Failure> {
        match input {
            StepInput::Message(Message::Engine(device, command))
                if device == self.shared.device =>
            {
                self.on_command(command);
                Ok(())
            }
            StepInput::Message(other) => {
                Err(Failure(format!("a message to {} came here", other.to())))
            }
            StepInput::Signal(Signal::Started(_)) => {
                self.start();
                Ok(())
            }
            StepInput::Signal(Signal::Down {
                who: Address::Splitter,
                why,
                ..
            }) => {
                self.shared.on_splitter_lost(Some(&why));
                Ok(())
            }
            StepInput::Signal(Signal::Returned { message, .. }) if partner::is_vital(&message) => {
                self.shared.on_splitter_lost(None);
                Ok(())
            }
            // A worker that is gone took its jobs with it. A new worker starts with Attach.
            StepInput::Signal(Signal::Down { .. } | Signal::Returned { .. })
            | StepInput::Deadline => Ok(()),
        }
    }

    fn stop(&mut self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        // The child has no state that must be saved: it ends when its keeper is dropped.
        Box::pin(self.tasks.shutdown())
    }
}

/// The phase of the child.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    /// It starts, or loads models.
    #[default]
    Starting,
    Ready,
    /// There is no child and there will be none.
    Refused,
}

/// Shared by the driver and its tasks; the lock is only held for one read or change.
#[derive(Debug)]
struct Shared {
    device: DeviceId,
    /// The configuration that was followed last.
    config: Mutex<Arc<LlamaConfig>>,
    port: Port,
    state: Mutex<State>,
    to_child: mpsc::Sender<ToChild>,
    /// Wakes the task that serves when a job is held, or ends while others are held.
    held_changes: Notify,
    /// What the node's status was told last.
    reported: Mutex<Reported>,
    /// Its run at the splitter, if its model is split.
    split: Mutex<Option<partner::Current>>,
}

#[derive(Debug, Default)]
struct State {
    phase: Phase,
    process: Option<u32>,
    /// Whether a worker has attached: it is sent each change.
    attached: bool,
    /// The answer to Attach; empty until it is known.
    answer: Vec<Event>,
    /// Jobs that were begun and not ended.
    jobs: BTreeSet<JobId>,
    /// Those of them that the child has not got.
    held: Held,
    /// Jobs whose Begin the child has not answered.
    beginning: BTreeSet<JobId>,
    /// Steps that are not answered, in the order of the requests.
    steps: VecDeque<Step>,
    /// The time of the child's last sign of life, or when it began to owe an answer.
    sign: Mono,
    /// When the last job ended, or a model was loaded.
    used: Mono,
    /// The number of signs that a model is being loaded, for requests that wait for it.
    moves: u64,
}

/// A step that the child has to answer.
#[derive(Debug)]
struct Step {
    jobs: Vec<JobId>,
    /// Whether the worker that asked is still running.
    wanted: bool,
}

impl Shared {
    fn new(config: LlamaConfig, port: Port, to_child: mpsc::Sender<ToChild>) -> Self {
        let state = State {
            sign: port.now().mono,
            ..State::default()
        };
        config.running.set(0);
        Self {
            device: config.device,
            config: Mutex::new(Arc::new(config)),
            port,
            state: Mutex::new(state),
            to_child,
            held_changes: Notify::new(),
            reported: Mutex::default(),
            split: Mutex::default(),
        }
    }

    fn config(&self) -> Arc<LlamaConfig> {
        Arc::clone(&self.config.locked())
    }

    fn phase(&self) -> Phase {
        self.state.locked().phase
    }

    /// Another child has started.
    fn runs_as(&self, process: u32) {
        self.state.locked().process = Some(process);
        self.sign();
    }

    /// What consoles are shown.
    fn view(&self) -> View {
        let state = self.state.locked();
        let (phase, jobs) = (state.phase, state.jobs.len());
        let memory = state.process.and_then(memory_of);
        View {
            phase: match phase {
                Phase::Starting => "starting",
                Phase::Ready => "ready",
                Phase::Refused => "refused",
            },
            facts: [("jobs", Some(jobs.to_string())), ("memory", memory)]
                .into_iter()
                .filter_map(|(name, value)| Some((name, value?)))
                .collect(),
        }
    }

    fn tell(&self, event: Event) {
        let input = inference_worker::Input::Engine(event);
        self.port.tell(Message::Worker(self.device, input));
    }

    /// A worker attaches. It is answered now, or when the answer is known. Returns the jobs that
    /// its earlier incarnation began: they must be ended, and answers to them are dropped.
    fn attach(&self) -> BTreeSet<JobId> {
        let mut state = self.state.locked();
        let answer = state.answer.clone();
        state.attached = true;
        state.beginning.clear();
        state.steps.iter_mut().for_each(|step| step.wanted = false);
        let jobs = state.jobs.clone();
        drop(state);
        answer.into_iter().for_each(|event| self.tell(event));
        jobs
    }

    /// The child is lost, and another one starts for the same worker. Returns whether there were
    /// jobs.
    fn lose(&self, why: &str) -> bool {
        let now = self.port.now().mono;
        let mut state = self.state.locked();
        let next = State {
            process: state.process,
            attached: state.attached,
            // The next child owes its first sign from now on.
            sign: now,
            ..State::default()
        };
        let lost = std::mem::replace(&mut *state, next);
        self.config().running.set(0);
        drop(state);
        if lost.phase == Phase::Ready {
            self.tell(Event::Failed {
                why: Label::truncated(why),
            });
        }
        !lost.jobs.is_empty()
    }

    /// The child reads these models for the first time: members may know of them.
    fn loads(&self, models: Vec<ModelAdvert>) {
        let models = List::truncated(models);
        let loading = Event::Loading { models };
        let mut state = self.state.locked();
        if state.answer.contains(&loading) {
            return;
        }
        if state.phase != Phase::Ready {
            state.phase = Phase::Starting;
            state.answer.clear();
        }
        state
            .answer
            .retain(|it| !matches!(it, Event::Loading { .. }));
        state.answer.push(loading.clone());
        let attached = state.attached;
        drop(state);
        if attached {
            self.tell(loading);
        }
    }

    /// Reports that there will be no child.
    fn refuse(&self, why: &str) {
        tracing::warn!(engine = %self.port.address(), why, "the engine cannot serve");
        let failed = Event::Failed {
            why: Label::truncated(why),
        };
        self.answer(Phase::Refused, vec![failed]);
    }

    fn answer(&self, phase: Phase, events: Vec<Event>) {
        let mut state = self.state.locked();
        state.phase = phase;
        state.answer.clone_from(&events);
        let attached = state.attached;
        drop(state);
        if attached {
            events.into_iter().for_each(|event| self.tell(event));
        }
    }

    /// Passes a command to the child, and records the answer that the child owes for it. Commands
    /// are sent under the lock, so that the end of a held job never overtakes its beginning.
    fn forward(&self, command: Command) {
        let (config, now) = (self.config(), self.port.now().mono);
        let mut state = self.state.locked();
        match command {
            Command::Begin(job) if state.is_full(now, job.model) => {
                drop(state);
                return self.tell(Event::Rejected {
                    job: job.id,
                    why: BUSY,
                });
            }
            Command::Begin(job) => {
                config.keep_loaded.is_used(job.model);
                state.jobs.insert(job.id);
                if let Some(job) = state.held.admit(now, job) {
                    self.begin(&mut state, [*job]);
                }
            }
            // The worker asks for an empty step after it has given a job up.
            Command::Step(jobs) if !state.held.is_open() => {
                drop(state);
                return self.tell(not_stepped(jobs));
            }
            Command::Step(jobs) => {
                self.expect(&mut state);
                state.steps.push_back(Step {
                    jobs: jobs.clone(),
                    wanted: true,
                });
                return self.send(Command::Step(jobs));
            }
            Command::End(job) => {
                state.beginning.remove(&job);
                state.used = now;
                if state.jobs.remove(&job) && !state.held.remove(job) {
                    self.send(Command::End(job));
                }
            }
            Command::Attach | Command::Split(..) => {}
        }
        config.running.set(state.jobs.len());
        if state.held.len() > 0 {
            self.held_changes.notify_one();
        }
    }

    fn begin(&self, state: &mut State, jobs: impl IntoIterator<Item = Job>) {
        for job in jobs {
            self.expect(state);
            state.beginning.insert(job.id);
            self.send(Command::Begin(Box::new(job)));
        }
    }

    /// The child is about to owe an answer: its silence counts from now, unless it owes one
    /// already.
    fn expect(&self, state: &mut State) {
        if !state.owes() {
            state.sign = self.port.now().mono;
        }
    }

    fn send(&self, command: Command) {
        self.send_frame(ToChild::Command(command));
    }

    fn send_frame(&self, frame: ToChild) {
        if self.to_child.try_send(frame).is_err() {
            let why = "the engine's process does not take its commands";
            self.port.fail(why.to_owned());
        }
    }

    /// The next child has these models, and gets the jobs that waited for them.
    fn open(&self, models: Vec<ModelId>) {
        let mut state = self.state.locked();
        let jobs = state.held.open(models);
        self.begin(&mut state, jobs);
    }

    /// Refuses the held jobs that no child will get, passes on those that may go on, and tells the
    /// others that they are not forgotten.
    fn review_held(&self, is_offered: impl Fn(ModelId) -> bool) {
        let now = self.port.now().mono;
        let mut state = self.state.locked();
        let gone = state.held.without_model(is_offered).into_iter();
        let late = state.held.expire(now).into_iter();
        let refused: Vec<(JobId, Refusal)> = gone
            .map(|job| (job.id, Refusal::NoModel))
            .chain(late.map(|job| (job.id, BUSY)))
            .collect();
        for (job, _) in &refused {
            state.jobs.remove(job);
        }
        self.config().running.set(state.jobs.len());
        let released = state.held.release(now);
        self.begin(&mut state, released);
        let are_left = state.held.len() > 0;
        drop(state);
        for (job, why) in refused {
            self.tell(Event::Rejected { job, why });
        }
        if are_left {
            self.moves();
        }
    }

    /// Gives the child no more jobs, if it has none and `is_over` holds. Returns whether it did.
    fn close_if(&self, is_over: impl FnOnce(&State) -> bool) -> bool {
        let mut state = self.state.locked();
        let is_free = state.jobs.len() == state.held.len() && state.steps.is_empty();
        let closes = is_free && is_over(&state);
        if closes {
            state.held.close();
        }
        closes
    }

    /// Forwards an event of the child if it answers a request. Fails if nobody requested it.
    fn on_event(&self, event: Event) -> Result<(), &'static str> {
        let mut state = self.state.locked();
        let wanted = match &event {
            Event::Began { job, .. } => state.beginning.remove(job),
            Event::Rejected { job, .. } => {
                state.jobs.remove(job);
                state.used = self.port.now().mono;
                self.config().running.set(state.jobs.len());
                state.beginning.remove(job)
            }
            Event::Stepped(stepped) => {
                let asked = state.steps.pop_front().ok_or(OUT_OF_TURN)?;
                let ids = stepped.iter().map(|Stepped { job, .. }| job);
                if !ids.eq(asked.jobs.iter()) {
                    return Err(OUT_OF_TURN);
                }
                asked.wanted
            }
            Event::Reused { job, .. } | Event::Usage { job, .. } => state.jobs.contains(job),
            Event::Beacon { .. } => true,
            Event::Ready { .. }
            | Event::Note { .. }
            | Event::Failed { .. }
            | Event::Loading { .. } => {
                return Err(OUT_OF_TURN);
            }
        };
        drop(state);
        // An answer about a job that has ended meanwhile is late, not wrong.
        if wanted {
            self.tell(event);
        }
        Ok(())
    }

    /// A model is being loaded, or will be: the jobs that wait for it are told that it moves.
    fn moves(&self) {
        let mut state = self.state.locked();
        state.moves += 1;
        state.used = self.port.now().mono;
        let steps = (!state.beginning.is_empty() || state.held.len() > 0).then_some(state.moves);
        drop(state);
        if let Some(steps) = steps {
            self.tell(Event::Beacon { steps });
        }
    }

    fn sign(&self) {
        let now = self.port.now().mono;
        self.state.locked().sign = now;
    }

    /// The time since which the child owes an answer without a sign of life.
    fn silent_since(&self) -> Option<Mono> {
        let state = self.state.locked();
        state.owes().then_some(state.sign)
    }
}

fn not_ready() -> Refusal {
    Refusal::EngineFailed(Label::truncated("the engine is not ready"))
}

/// The answer to a step while no child runs.
fn not_stepped(jobs: Vec<JobId>) -> Event {
    let failed = |job| Stepped {
        job,
        drawn: Drawn::Failed(not_ready()),
    };
    Event::Stepped(jobs.into_iter().map(failed).collect())
}

impl State {
    fn is_full(&self, now: Mono, model: ModelId) -> bool {
        let has_answers = self.jobs.len() > self.held.len();
        self.jobs.len() >= JOBS_MAX || has_answers && self.held.refuses(now, model)
    }

    fn owes(&self) -> bool {
        let loading = self.phase == Phase::Starting;
        loading || !self.beginning.is_empty() || !self.steps.is_empty()
    }
}

/// Commands that may wait while the child's buffer is full: each job has one or two at a time.
const COMMANDS_MAX: usize = 1_024;
const OUT_OF_TURN: &str = "the engine's process answered what was not asked";
/// The maximum number of jobs of one device: the worker's slots are far fewer.
const JOBS_MAX: usize = 4_096;
/// For a job that has waited too long for memory, or that a worker sends beyond its slots.
const BUSY: Refusal = Refusal::Busy {
    retry_after_ms: 1_000,
};
