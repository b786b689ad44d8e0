//! The scheduler's driver. Each process has a task, which reports to the scheduler directly.
//!
//! | file               | its job                                         |
//! |--------------------|-------------------------------------------------|
//! | `launch`           | what a process is started with                  |
//! | `session`          | one process, and the frames to and from it      |
//! | `file_guard`       | a file that is overwritten under a process      |
//! | `split`, `partner` | a process that helpers compute some layers for  |
//! | `report`, `failure` | the words for a loaded model, and for a failure |
//! | `caches`           | conversations that other computers copy from the disk |
//! | `bench`            | a process that measures a model, for a command  |

pub mod bench;
mod caches;
mod failure;
mod file_guard;
mod launch;
mod partner;
mod report;
mod session;
mod split;

use crate::Assignment;
use crate::child::memory_of;
use crate::disk_cache::Snapshot;
use failure::Failed;
use host::{Driver, Port};
use kernel::{Failure, Signal, StepInput, View};
use messages::ports::engine;
use messages::ports::processes::{Command, Event, Feed, Start};
use messages::scheduler::Order;
use messages::splitter::{self, Run};
use messages::{Address, DeviceId, Message, ModelId, Token, scheduler};
use models::ipc::protocol::ToChild;
use partner::News;
use session::{Inbox, Session, Stats};
use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::task::JoinSet;

/// Commands that may wait while a process's pipe is full: each job has one or two at a time.
const COMMANDS_MAX: usize = 1_024;
/// Orders that may wait while a disk hangs: as many as the library queues tasks.
const ORDERS_MAX: usize = 256;
/// Updates of the splitter that may wait. Each is the end of a round trip or of a wait.
const UPDATES_MAX: usize = 1_024;

/// The processes of one device. They end with this incarnation.
#[derive(Debug)]
pub struct LlamaEngine {
    assignment: Assignment,
    link: Link,
    children: BTreeMap<ModelId, Handle>,
    sessions: JoinSet<()>,
    /// The task that sends the plans, and its orders.
    planner: JoinSet<()>,
    orders: Option<mpsc::Sender<Order>>,
    /// The states on the disk that other computers copy, the newest first, and the reads of them.
    snapshots: VecDeque<(Token, Snapshot)>,
    reads: JoinSet<()>,
}

/// The way to the scheduler that has attached with this token.
#[derive(Clone, Debug)]
struct Link {
    port: Port,
    device: DeviceId,
    token: Token,
}

impl Link {
    fn tell(&self, event: Event) {
        let input = scheduler::Input::Driver(self.token, event);
        self.port.tell(Message::Scheduler(self.device, input));
    }
}

/// The driver's end of a session. Dropping it stops the process gracefully.
#[derive(Debug)]
struct Handle {
    commands: mpsc::Sender<ToChild>,
    splitter: mpsc::Sender<News>,
    kill: oneshot::Sender<Failed>,
    stats: Arc<Stats>,
    resume: Arc<Notify>,
}

impl LlamaEngine {
    /// A driver without processes.
    #[must_use]
    pub fn new(assignment: Assignment, port: Port) -> Self {
        let (device, token) = (assignment.config().device, Token(0));
        Self {
            assignment,
            link: Link {
                port,
                device,
                token,
            },
            children: BTreeMap::new(),
            sessions: JoinSet::new(),
            planner: JoinSet::new(),
            orders: None,
            snapshots: VecDeque::new(),
            reads: JoinSet::new(),
        }
    }

    fn on_command(&mut self, command: Command) -> Result<(), Failure> {
        match command {
            Command::Attach(token) => self.attach(token),
            Command::Start(start) => self.start(*start),
            Command::Feed(model, feed) => self.feed(model, feed),
            Command::Resume(model) => self
                .children
                .get(&model)
                .iter()
                .for_each(|it| it.resume.notify_one()),
            Command::Stop(model) => drop(self.children.remove(&model)),
            Command::Kill(model, why) => self.kill(
                model,
                Failed::new(messages::ports::processes::Cause::Faulty, why),
            ),
            Command::Restart(why) => return Err(Failure(why)),
            Command::Jobs(count) => self.assignment.set_jobs(count),
            // If the queue is full, the plans of the waiting orders show the latest assignment.
            Command::Plan(order) => drop(self.orders.as_ref().map(|it| it.try_send(order))),
        }
        Ok(())
    }

    fn attach(&mut self, token: Token) {
        if let Some(why) = self.assignment.config().complaint() {
            tracing::warn!(engine = %self.link.port.address(), why, "the engine cannot serve");
        }
        for model in Vec::from_iter(self.children.keys().copied()) {
            self.kill(model, Failed::stopped());
        }
        self.link.token = token;
        self.assignment.set_jobs(0);
        let (link, assignment) = (self.link.clone(), self.assignment.clone());
        let mut ending = std::mem::take(&mut self.sessions);
        let (sender, orders) = mpsc::channel(ORDERS_MAX);
        (self.planner, self.orders) = (JoinSet::new(), Some(sender));
        self.planner.spawn(self.link.port.supervise(async move {
            while ending.join_next().await.is_some() {}
            assignment
                .serve(orders, |plan| link.tell(Event::Plan(Box::new(plan))))
                .await;
        }));
    }

    fn start(&mut self, start: Start) {
        while self.sessions.try_join_next().is_some() {}
        self.children.retain(|_, it| !it.commands.is_closed());
        let (commands, splitter, kill) = (
            mpsc::channel(COMMANDS_MAX),
            mpsc::channel(UPDATES_MAX),
            oneshot::channel(),
        );
        let session = Session::new(self.link.clone(), self.assignment.clone(), start.model);
        let stats = Arc::clone(&session.stats);
        self.children.insert(
            start.model,
            Handle {
                commands: commands.0,
                splitter: splitter.0,
                kill: kill.0,
                stats,
                resume: Arc::clone(&session.resume),
            },
        );
        let inbox = Inbox {
            commands: commands.1,
            kill: kill.1,
        };
        self.sessions.spawn(
            self.link
                .port
                .supervise(session.run(start, inbox, splitter.1)),
        );
    }

    fn feed(&mut self, model: ModelId, feed: Feed) {
        let frame = match feed {
            Feed::Begin(job) => ToChild::Command(engine::Command::Begin(job)),
            Feed::Step(jobs) => ToChild::Command(engine::Command::Step(jobs)),
            Feed::End(job) => ToChild::Command(engine::Command::End(job)),
            Feed::Shares(shares) => ToChild::Shares(shares),
            Feed::Turn => ToChild::Turn,
            Feed::Cache(command) => match self.on_cache(model, command) {
                Some(command) => ToChild::Command(engine::Command::Cache(model, command)),
                None => return,
            },
        };
        // The scheduler hears in a moment of a process that has ended.
        if let Some(child) = self.children.get(&model)
            && let Err(TrySendError::Full(_)) = child.commands.try_send(frame)
        {
            self.kill(
                model,
                "the engine's process is not accepting commands".into(),
            );
        }
    }

    fn kill(&mut self, model: ModelId, why: Failed) {
        if let Some(child) = self.children.remove(&model) {
            let _ = child.kill.send(why);
        }
    }

    /// Passes news of the splitter on. It has one run for each device.
    fn on_splitter(&self, news: &News) -> Result<(), Failure> {
        let mut is_taken = false;
        for child in self.children.values() {
            match child.splitter.try_send(news.clone()) {
                Ok(()) => is_taken = true,
                Err(TrySendError::Closed(_)) => {}
                Err(TrySendError::Full(_)) => {
                    return Err(Failure(
                        "the engine is not accepting the splitter's updates".to_owned(),
                    ));
                }
            }
        }
        if let (&News::Update(token, _), false) = (news, is_taken) {
            // The run of an earlier incarnation would keep its helper.
            let run = Run {
                device: self.link.device,
                token,
            };
            self.link
                .port
                .tell(Message::Splitter(splitter::Input::End(run)));
        }
        Ok(())
    }
}

impl Driver for LlamaEngine {
    fn view(&self) -> Option<View> {
        let running = self.children.values().filter(|it| !it.commands.is_closed());
        let stats = Vec::from_iter(running.map(|it| &*it.stats));
        let sum =
            |of: fn(&Stats) -> u64| stats.iter().map(|it| of(it)).fold(0, u64::saturating_add);
        let memory = sum(|it| memory_of(it.pid.load(Ordering::Relaxed)).unwrap_or(0));
        let drafted = sum(|it| it.drafted.load(Ordering::Relaxed));
        let accepted = sum(|it| it.accepted.load(Ordering::Relaxed));
        let on_disk = self.assignment.disk_cache.bytes_of(self.link.device);
        let facts = [
            Some(("jobs", self.assignment.jobs().to_string())),
            (memory > 0).then(|| ("memory", report::gigabytes(memory))),
            (drafted > 0).then(|| ("right guesses", format!("{accepted} of {drafted}"))),
            (on_disk > 0).then(|| ("caches on disk", report::gigabytes(on_disk))),
        ];
        Some(View {
            phase: "ready",
            facts: facts.into_iter().flatten().collect(),
        })
    }

    fn on_input(&mut self, input: StepInput) -> Result<(), Failure> {
        match input {
            StepInput::Message(Message::Engine(_, engine::Command::Processes(command))) => {
                self.on_command(command)
            }
            StepInput::Message(Message::Engine(_, engine::Command::Split(token, update))) => {
                self.on_splitter(&News::Update(token, update))
            }
            StepInput::Message(other) => {
                Err(Failure(format!("a message to {} came here", other.to())))
            }
            StepInput::Signal(Signal::Down {
                who: Address::Splitter,
                why,
                ..
            }) => self.on_splitter(if why.is_crash() {
                &News::Restarted
            } else {
                &News::Gone
            }),
            StepInput::Signal(Signal::Returned { message, .. }) if partner::is_vital(&message) => {
                self.on_splitter(&News::Gone)
            }
            StepInput::Signal(Signal::Returned { message, why })
                if why.is_full() && matches!(*message, Message::Scheduler(..)) =>
            {
                Err(Failure("the scheduler has no room for a report".to_owned()))
            }
            // A scheduler that has restarted attaches again.
            StepInput::Signal(
                Signal::Started(_) | Signal::Down { .. } | Signal::Returned { .. },
            )
            | StepInput::Deadline => Ok(()),
        }
    }

    fn stop(&mut self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        // A process has no state that must be saved: it ends when its session is dropped.
        Box::pin(self.sessions.shutdown())
    }
}
