//! Scheduler: decides which models are loaded on a device and which one runs.
//!
//! # Role
//! Each loaded model has its own process. The scheduler loads, evicts and unloads models,
//! dispatches the worker's jobs, time-slices the processes and replaces frozen ones. The worker
//! sees it as the engine. The engine driver only starts, feeds and stops processes.
//!
//! # Inputs
//! `scheduler::Input`: the worker's commands, the library's orders, and from the driver the plan
//! and the reports of processes. Signals: Down of the driver and of the observer; messages that
//! came back.
//!
//! # Output
//! `processes::Command` to the driver, `engine::Event` to the worker, and model states to the
//! observer.
//!
//! Model state transitions. A `Resting` model is offered; an `Unfit` one is not.
//!
//! | input     | in state | next state |
//! |-----------|----------|------------|
//! | request   | Resting  | Starting   |
//! | spawned   | Starting | Loading    |
//! | loaded    | Loading  | Ready      |
//! | idle time | Ready    | Stopping   |
//! | exit      | Stopping | Resting    |
//! | user load | Resting  | Starting   |
//! | refused   | Starting | Unfit      |
//! | user load | Unfit    | Starting   |
//! | no plan   | Starting | Retrying   |
//!
//! A model is `Queued` while it waits for memory or for another model to load.
//!
//! # Invariants
//! A model has at most one process, and only one process loads at a time. A process's memory counts
//! as used until it exits. Requests never preempt running jobs; a user-requested load gives them
//! one minute. A job waits at most three minutes for memory. An unresponsive process is killed
//! after the plan's `silence_max`, plus five seconds if it was idle.
//!
//! # Failure
//! When a process dies, only its jobs fail, and the next request reloads its model. If it was the
//! only process, the driver restarts instead and reloads the models with the supervisor's backoff.
//! A model whose GPU has failed is reloaded on the processor, and stays there until it is unloaded.
//! The scheduler itself fails if the driver's mailbox is full.
//!
//! # After restart
//! The driver stops all processes and resends the plan. The worker has abandoned its jobs.

mod children;
mod held;
mod jobs;
mod model;
mod models;
mod offer;
mod report;
mod steps;
mod turns;
mod watchdog;

#[cfg(test)]
mod tests;

use jobs::Jobs;
use kernel::{Ctx, Deadline, Entropy, Exit, Failure, Machine, Outbox, Signal, View};
use messages::observer::{self, Fact, FactKey, ModelFact};
use messages::ports::{engine, processes};
use messages::scheduler::{Input, Order, Seed};
use messages::unserved::Unserved;
use messages::{Address, DeviceId, List, Message, Micros, Mono, Now, Token, inference_worker};
use models::Models;
use offer::{Offer, Phase};
use serde::{Deserialize, Serialize};

/// Manages one device's models and processes. See the crate documentation.
#[derive(Debug, Serialize, Deserialize)]
pub struct Scheduler {
    device: DeviceId,
    entropy: Entropy,
    driver: Link,
    has_worker: bool,
    models: Models,
    jobs: Jobs,
    offer: Offer,
    /// The last model facts sent to the observer and job count sent to the driver.
    reported: (Vec<ModelFact>, usize),
    /// Until this time, token events skip the model review.
    reviewed_until: Mono,
    /// Orders that no plan has shown yet. A new driver gets them again.
    unconfirmed: Vec<Order>,
}

/// The connection to the driver. Events with a different token are stale.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Link {
    Down,
    Attaching(Token),
    Up(Token),
}

impl Scheduler {
    /// Creates a scheduler with no models.
    #[must_use]
    pub fn new(seed: Seed, ctx: Ctx) -> Self {
        Self {
            device: seed.device,
            entropy: ctx.entropy,
            driver: Link::Down,
            has_worker: false,
            models: Models::default(),
            jobs: Jobs::default(),
            offer: Offer::default(),
            reported: (Vec::new(), 0),
            unconfirmed: Vec::new(),
            reviewed_until: Mono::default(),
        }
    }

    fn order(&self, command: processes::Command, out: &mut Outbox) {
        out.tell(Message::Engine(
            self.device,
            engine::Command::Processes(command),
        ));
    }

    fn tell_worker(&self, events: impl IntoIterator<Item = engine::Event>, out: &mut Outbox) {
        for event in events.into_iter().filter(|_| self.has_worker) {
            out.tell(Message::Worker(
                self.device,
                inference_worker::Input::Engine(event),
            ));
        }
    }

    fn tell_observer(&self, out: &mut Outbox) {
        let fact = Box::new(Fact::Engine(List::truncated(self.reported.0.clone())));
        out.tell(Message::Observer(observer::Input::Fact(
            FactKey::Engine(self.device),
            fact,
        )));
    }

    fn on_command(&mut self, now: Mono, command: engine::Command, out: &mut Outbox) {
        use engine::Command;
        self.has_worker = true;
        match command {
            Command::Attach => {
                self.jobs.end_all(now);
                self.tell_worker(self.offer.all(), out);
            }
            Command::Begin(job) if self.offer.phase != Phase::Ready => {
                self.jobs.reject(job.id, jobs::not_ready());
            }
            Command::Begin(job) => {
                self.models.on_request(job.model);
                self.jobs.begin(now, job);
            }
            Command::Step(jobs) => self.jobs.step(jobs),
            Command::End(job) => self.jobs.end(now, job),
            Command::Cache(model, it) => self.jobs.feeds.push((model, processes::Feed::Cache(it))),
            // These go to the driver directly.
            Command::Split(..) | Command::Processes(_) => {}
        }
    }

    /// Drops all processes and jobs when the driver's incarnation ends.
    fn lose_driver(&mut self, why: &str, out: &mut Outbox) {
        (self.driver, self.jobs, self.offer) = (Link::Down, Jobs::default(), Offer::default());
        self.reported.1 = 0;
        self.models.on_driver_lost();
        self.tell_worker(
            [engine::Event::Failed {
                why: Unserved::new(why),
            }],
            out,
        );
    }

    /// Applies pending state changes and notifies the worker, observer and driver.
    fn settle(&mut self, now: Now, out: &mut Outbox) {
        self.reviewed_until = now.mono + REVIEW_AFTER;
        let is_up = matches!(self.driver, Link::Up(_));
        if is_up {
            self.review(now, out);
        }
        self.flush(now.mono, out);
        if is_up || self.models.plan.obstacle.is_some() {
            let news = self.offer.update(&self.models);
            self.tell_worker(news, out);
        }
        let facts = self.models.facts();
        if facts != self.reported.0 {
            self.reported.0 = facts;
            self.tell_observer(out);
        }
        if std::mem::replace(&mut self.reported.1, self.jobs.len()) != self.jobs.len() {
            self.order(processes::Command::Jobs(self.jobs.len()), out);
        }
    }

    fn flush(&mut self, now: Mono, out: &mut Outbox) {
        let events = self.jobs.flush(now);
        self.tell_worker(events, out);
        for (model, feed) in std::mem::take(&mut self.jobs.feeds) {
            self.order(processes::Command::Feed(model, feed), out);
        }
    }
}

/// Whether this is a per-token or per-piece input, which cannot change a model's state.
const fn is_routine(input: &Input) -> bool {
    use engine::Event::{Beacon, Cache, Preview, Progress, Stepped};
    use processes::Report::{Alive, Job, TurnOver, WantsTurn};
    matches!(
        input,
        Input::Worker(engine::Command::Step(_) | engine::Command::Cache(..))
            | Input::Driver(
                _,
                processes::Event::Child(
                    _,
                    Job(Stepped(_) | Beacon { .. } | Progress { .. } | Preview { .. } | Cache(_))
                        | WantsTurn
                        | TurnOver
                        | Alive
                )
            )
    )
}

impl Machine for Scheduler {
    type Input = Input;

    fn handle(&mut self, now: Now, input: Input, out: &mut Outbox) -> Result<(), Failure> {
        let is_quick = is_routine(&input) && now.mono < self.reviewed_until;
        match input {
            Input::Worker(command) => self.on_command(now.mono, command, out),
            Input::Order(order) => {
                order.join(&mut self.unconfirmed);
                self.order(processes::Command::Plan(order), out);
            }
            Input::Driver(token, _)
                if ![Link::Attaching(token), Link::Up(token)].contains(&self.driver) => {}
            Input::Driver(token, processes::Event::Plan(plan)) => {
                self.unconfirmed.retain(|it| it.is_missing_from(&plan));
                self.models.follow(*plan, self.driver != Link::Up(token));
                self.driver = Link::Up(token);
            }
            Input::Driver(_, processes::Event::Child(model, report)) => {
                self.on_report(now.mono, model, report, out);
            }
        }
        match is_quick {
            true => self.flush(now.mono, out),
            false => self.settle(now, out),
        }
        Ok(())
    }

    fn signal(&mut self, now: Now, signal: Signal, out: &mut Outbox) -> Result<(), Failure> {
        let driver = Address::Engine(self.device);
        match signal {
            Signal::Started(_) => {
                self.follow(now, driver, out);
                self.follow(now, Address::Observer, out);
            }
            Signal::Returned { message, why } if why.is_full() && message.to() == driver => {
                return Err(Failure(format!(
                    "{} has no room for a message",
                    message.to()
                )));
            }
            // A lost driver is reported through Down. A worker that misses a reply reattaches.
            Signal::Down { .. } | Signal::Returned { .. } => {}
        }
        self.settle(now, out);
        Ok(())
    }

    fn follows(&self, who: Address) -> bool {
        [Address::Observer, Address::Engine(self.device)].contains(&who)
    }

    fn lose(&mut self, _now: Now, who: Address, why: &Exit, out: &mut Outbox) {
        let driver = Address::Engine(self.device);
        if who == driver && self.driver != Link::Down {
            kernel::sometimes!(true, "scheduler: its driver is lost");
            self.lose_driver("the engine stopped", out);
            let is_parked = matches!(why, Exit::StartFailed(_) | Exit::NoActor);
            self.models.plan.obstacle = is_parked.then(|| "the engine could not start".to_owned());
        }
        if who == driver && why.is_crash() {
            self.tell_worker(
                [engine::Event::Loading {
                    models: List::new(),
                }],
                out,
            );
        }
    }

    fn resync(&mut self, _now: Now, who: Address, out: &mut Outbox) {
        if who == Address::Observer {
            return self.tell_observer(out);
        }
        let token = Token(self.entropy.number());
        self.driver = Link::Attaching(token);
        self.order(processes::Command::Attach(token), out);
        for order in &self.unconfirmed {
            self.order(processes::Command::Plan(*order), out);
        }
    }

    fn deadline(&self) -> Option<Deadline> {
        Deadline::earliest([
            self.jobs.deadline(self.models.plan.silence_max),
            self.models_deadline(),
        ])
    }

    fn on_deadline(&mut self, now: Now, out: &mut Outbox) -> Result<(), Failure> {
        self.kill_frozen(now.mono, out);
        self.settle(now, out);
        Ok(())
    }

    fn view(&self) -> View {
        View {
            phase: match self.offer.phase {
                Phase::Starting => "starting",
                Phase::Ready => "ready",
                Phase::Refused => "refused",
            },
            facts: vec![
                ("models", self.models.planned().count().to_string()),
                ("processes", self.models.running().count().to_string()),
                ("jobs", self.jobs.len().to_string()),
            ],
        }
    }

    fn invariants(&self) {
        let all = &self.models.all;
        let loading = all
            .iter()
            .filter(|it| it.child().is_some() && it.loaded().is_none());
        assert!(loading.count() <= 1, "two models load at once");
        for model in all {
            let takes_jobs = self.jobs.is_open(model.id());
            assert_eq!(
                model.child().is_some(),
                takes_jobs,
                "jobs go to a model in another state"
            );
        }
    }
}

/// The unload time is shown to the second, and running jobs keep postponing it.
const REVIEW_AFTER: Micros = Micros::from_secs(1);
