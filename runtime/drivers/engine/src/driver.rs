//! The driver between a device's worker and its children, one for each model in memory.
//!
//! | file      | its job                                                      |
//! |-----------|--------------------------------------------------------------|
//! | `models`  | the state of each model, and which one is loaded next        |
//! | `manager` | starts and ends children as that says                        |
//! | `session` | one child, and the frames between the two                    |
//! | `jobs`    | which child has each job, and what it owes                   |
//! | `held`, `steps`, `turns` | jobs without a child, the worker's steps, who computes |
//! | `report`, `failure`      | what members and users are told               |
//! | `split`, `partner`       | a model that a helper computes a part of      |

mod failure;
mod held;
mod jobs;
mod manager;
mod models;
mod partner;
mod report;
mod session;
mod split;
mod steps;
mod turns;

use crate::config::LlamaConfig;
use host::{Driver, Locked, Port};
use jobs::Jobs;
use kernel::{Failure, Signal, StepInput, View};
use messages::ports::engine::{Command, Event};
use messages::{
    Address, DeviceId, Label, List, Message, ModelAdvert, Mono, NetworkId, inference_worker,
};
use models::Models;
use report::Reported;
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use tokio::sync::Notify;
use tokio::task::JoinSet;

/// llama.cpp on one device.
///
/// If its only child is lost, the worker is sent [`Event::Failed`] and this incarnation ends; the
/// supervisor starts the next one. If other children run, only the jobs of the lost one fail. If no
/// child can be started at all, the driver keeps running and reports the reason to a worker that
/// attaches.
#[derive(Debug)]
pub struct LlamaEngine {
    shared: Arc<Shared>,
    tasks: JoinSet<()>,
}

impl LlamaEngine {
    /// Creates a driver that communicates through `port`. Children are started when its incarnation
    /// begins. Errors are reported to the worker, which shows them.
    #[must_use]
    pub fn new(config: LlamaConfig, port: Port) -> Self {
        Self {
            shared: Arc::new(Shared::new(config, port)),
            tasks: JoinSet::new(),
        }
    }

    fn start(&mut self) {
        if let Some(why) = self.shared.config().complaint() {
            return self.shared.refuse(why);
        }
        let shared = Arc::clone(&self.shared);
        let port = &self.shared.port;
        (self.tasks).spawn(port.supervise(async move { shared.repeat().await }));
        let shared = Arc::clone(&self.shared);
        self.tasks.spawn(port.supervise(async move {
            let why = shared.run().await;
            let engine = shared.port.address();
            tracing::warn!(%engine, %why, "the engine's process was lost");
            shared.tell(Event::Failed {
                why: Label::truncated(&why),
            });
            shared.port.fail(why);
        }));
    }

    fn on_command(&self, command: Command) {
        let shared = &self.shared;
        match command {
            Command::Attach => shared.attach(),
            Command::Split(run, update) => shared.on_update(run, update),
            Command::Begin(job) if shared.phase() != Phase::Ready => {
                let (job, why) = (job.id, jobs::not_ready());
                shared.tell(Event::Rejected { job, why });
            }
            Command::Begin(job) => {
                shared.config().keep_loaded.is_used(job.model);
                if shared.with_jobs(|jobs, now| jobs.begin(now, job)) {
                    shared.changes.notify_one();
                }
            }
            Command::Step(ids) => shared.with_jobs(|jobs, _| jobs.step(ids)),
            Command::End(job) => {
                if shared.with_jobs(|jobs, now| jobs.end(now, job)) {
                    shared.changes.notify_one();
                }
            }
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
        // A child has no state that must be saved: it ends when its keeper is dropped.
        Box::pin(self.tasks.shutdown())
    }
}

/// Whether the engine takes jobs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    /// It loads its first model.
    #[default]
    Starting,
    Ready,
    /// It has no model that it can serve.
    Refused,
}

/// Shared by the driver and its tasks. `models` is locked before any other lock.
#[derive(Debug)]
struct Shared {
    device: DeviceId,
    /// The configuration that was followed last.
    config: Mutex<Arc<LlamaConfig>>,
    port: Port,
    models: Mutex<Models>,
    jobs: Mutex<Jobs>,
    offer: Mutex<Offer>,
    /// Wakes the task that starts and ends children.
    changes: Notify,
    /// What the node's status was told last.
    reported: Mutex<Reported>,
    /// Its run at the splitter, if its model is split.
    split: Mutex<Option<partner::Current>>,
}

/// What the worker is told of the engine.
#[derive(Debug, Default)]
struct Offer {
    phase: Phase,
    /// Whether a worker has attached: it is sent each change.
    attached: bool,
    /// The only network that may use its model, if that is split.
    network: Option<NetworkId>,
    /// The answer to Attach; empty until it is known.
    answer: Vec<Event>,
}

impl Shared {
    fn new(config: LlamaConfig, port: Port) -> Self {
        config.running.set(0);
        Self {
            device: config.device,
            models: Mutex::new(Models::new(&config)),
            config: Mutex::new(Arc::new(config)),
            port,
            jobs: Mutex::default(),
            offer: Mutex::default(),
            changes: Notify::new(),
            reported: Mutex::default(),
            split: Mutex::default(),
        }
    }

    fn config(&self) -> Arc<LlamaConfig> {
        Arc::clone(&self.config.locked())
    }

    fn phase(&self) -> Phase {
        self.offer.locked().phase
    }

    /// Changes the jobs, and tells the worker what follows from that. This happens under the lock,
    /// so that events keep their order.
    fn with_jobs<T>(&self, change: impl FnOnce(&mut Jobs, Mono) -> T) -> T {
        let (config, now) = (self.config(), self.port.now().mono);
        let mut jobs = self.jobs.locked();
        let result = change(&mut jobs, now);
        jobs.flush(now)
            .into_iter()
            .for_each(|event| self.tell(event));
        config.running.set(jobs.len());
        result
    }

    /// What consoles are shown.
    fn view(&self) -> View {
        let mut facts = self.jobs.locked().facts();
        let on_disk = self.config().disk_cache.bytes_of(self.device);
        facts.extend((on_disk > 0).then(|| ("caches on disk", report::gigabytes(on_disk))));
        View {
            phase: match self.phase() {
                Phase::Starting => "starting",
                Phase::Ready => "ready",
                Phase::Refused => "refused",
            },
            facts,
        }
    }

    fn tell(&self, event: Event) {
        let input = inference_worker::Input::Engine(event);
        self.port.tell(Message::Worker(self.device, input));
    }

    /// A worker attaches. It is answered now, or when the answer is known. The jobs of its earlier
    /// incarnation end.
    fn attach(&self) {
        self.with_jobs(Jobs::end_all);
        let mut offer = self.offer.locked();
        offer.attached = true;
        if let Some(network) = offer.network {
            self.tell(Event::Network(network));
        }
        (offer.answer.iter()).for_each(|event| self.tell(event.clone()));
    }

    /// These models are read for the first time: members may know of them.
    fn loads(&self, models: Vec<ModelAdvert>) {
        let models = List::truncated(models);
        let loading = Event::Loading { models };
        let mut offer = self.offer.locked();
        if offer.answer.contains(&loading) {
            return;
        }
        if offer.phase != Phase::Ready {
            offer.phase = Phase::Starting;
            offer.answer.clear();
        }
        (offer.answer).retain(|it| !matches!(it, Event::Loading { .. }));
        offer.answer.push(loading.clone());
        if offer.attached {
            self.tell(loading);
        }
    }

    fn restrict_to(&self, network: NetworkId) {
        let mut offer = self.offer.locked();
        if offer.network.replace(network) != Some(network) && offer.attached {
            self.tell(Event::Network(network));
        }
    }

    /// Reports that no model is served.
    fn refuse(&self, why: &str) {
        self.refuse_for_now(why, None);
    }

    /// The same, and tells the members of the helpers' network why this model waits.
    fn refuse_for_now(&self, why: &str, waiting: Option<ModelAdvert>) {
        let network = self.offer.locked().network;
        let waiting = network.map(|_| Event::Waiting(waiting.map(Box::new)));
        let failed = Event::Failed {
            why: Label::truncated(why),
        };
        if self.answer(
            Phase::Refused,
            waiting.into_iter().chain([failed]).collect(),
        ) {
            tracing::warn!(engine = %self.port.address(), why, "the engine cannot serve");
        }
    }

    /// Returns whether that is news.
    fn answer(&self, phase: Phase, events: Vec<Event>) -> bool {
        let mut offer = self.offer.locked();
        if (offer.phase, &offer.answer) == (phase, &events) {
            return false;
        }
        offer.phase = phase;
        offer.answer.clone_from(&events);
        if offer.attached {
            events.into_iter().for_each(|event| self.tell(event));
        }
        true
    }
}

const OUT_OF_TURN: &str = "the engine's process sent an unexpected reply";
