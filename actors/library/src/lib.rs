//! Library: tracks this node's models, their names, and which ones are served.
//!
//! # Role
//! The only writer of the inventory, and therefore of the `served` file. It resolves names, and
//! turns each load, unload and offer into one new inventory version. Its store reads the files and
//! passes each version to the engines.
//!
//! # Inputs
//! `library::Input`: requests from the control socket and the gateway, replies and changed files
//! from the store, and new files from the downloader and the placer. `Down` of the store.
//!
//! # Output
//! One reply per request, within twelve seconds. To the store: one operation at a time, plus one
//! concurrent digest, so that hashing a large file delays no other request.
//!
//! To each scheduler: an `Order` after each change, before the request is answered. To the control
//! socket: `Measure`, at most once a minute. To the placer: each inventory.
//!
//! Requests wait while the library is *opening*. It reopens whenever it is unsure which inventory
//! version is in effect.
//!
//! | input         | in phase | next phase |
//! |---------------|----------|------------|
//! | opened        | opening  | open       |
//! | store down    | open     | opening    |
//! | store late    | open     | opening    |
//! | stale version | open     | opening    |
//!
//! # Invariants
//! Changes take effect one at a time. A change is reported as done only once it is applied and
//! written. A load never overrides a later unload. A client's request cannot access files outside
//! the home. An idle library has no deadline, unless a write has failed.
//!
//! # Failure
//! The library itself never fails. A task interrupted by a store failure gets three attempts. A
//! failed write is retried every five seconds.
//!
//! # After restart
//! It recovers the inventory from its store, so no model is loaded or unloaded. It checks the
//! remaining startup files and offers the downloads. Unanswered requests are lost.

mod changes;
mod digests;
mod names;
mod tasks;
#[cfg(test)]
mod tests;
mod waiters;

use digests::Digests;
use kernel::{Ctx, Deadline, Failure, Machine, Outbox, Signal, View, sometimes};
use messages::library::{Answer, Error, Input, Inventory, Reply, Request, Seed};
use messages::model_name::Quantization;
use messages::observer::Asker;
use messages::ports::control;
use messages::ports::model_store::{Command, Event, Operation, Outcome};
use messages::scheduler::{self, Order};
use messages::{Address, DeviceId, Message, Micros, Mono, Now, QueryId, Token, placer};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use tasks::{Goal, Intent, Task};
use waiters::Waiters;

/// Manages a node's models.
#[derive(Debug, Serialize, Deserialize)]
pub struct Library {
    hub: String,
    devices: Vec<DeviceId>,
    phase: Phase,
    inventory: Inventory,
    /// When to retry a failed write of the `served` file.
    save_at: Option<Mono>,
    queue: VecDeque<Task>,
    /// The task whose operation the store is running.
    running: Option<Running>,
    digests: Digests,
    waiters: Waiters,
    /// The last token issued. Tokens are unique across incarnations.
    token: u64,
    /// No speed measurement starts before this time.
    measure_after: Mono,
    /// What each scheduler gets when it is back: the orders that it has returned, and each model's
    /// keep-alive time.
    to_resend: BTreeMap<DeviceId, Vec<Order>>,
    /// Whether the placer has subscribed, and lacks the current inventory.
    is_placer_behind: Option<bool>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Phase {
    /// Waiting for the store's inventory. Holds the request's token and the retry time.
    Opening(Option<Token>, Mono),
    Open,
}

#[derive(Debug, Serialize, Deserialize)]
struct Running {
    task: Task,
    token: Token,
    until: Mono,
    /// The inventory that the operation applies.
    next: Option<Inventory>,
    /// What the schedulers are told once it is.
    order: Order,
}

/// An operation reads at most 256 MiB, which takes half this time on a slow network disk.
const OPERATION_WAIT: Micros = Micros::from_secs(60);
/// The delay before reopening. The store restarts within milliseconds.
const REOPEN_WAIT: Micros = Micros::from_millis(250);
/// A full disk needs user action, so there is no point in retrying faster.
const SAVE_WAIT: Micros = Micros::from_secs(5);
/// A manager's page asks every second, and a measurement takes a few.
const MEASURE_EVERY: Micros = Micros::from_secs(60);
/// Stops a bad file from crashing the store indefinitely.
const ATTEMPTS_MAX: u8 = 3;
/// The most queued tasks: enough for the control socket's 32 commands and the startup downloads.
const TASKS_MAX: usize = 256;
/// A lower limit for clients: each unknown name causes a scan, which must not delay the owner.
const CLIENT_TASKS_MAX: usize = 32;

impl Library {
    /// Creates an empty library.
    #[must_use]
    pub fn new(seed: Seed, _ctx: Ctx) -> Self {
        Self {
            hub: seed.hub,
            devices: seed.devices,
            phase: Phase::Opening(None, Mono(0)),
            inventory: Inventory::default(),
            save_at: None,
            queue: VecDeque::from([Task::new(Goal::OfferDownloads, None)]),
            running: None,
            digests: Digests::default(),
            waiters: Waiters::default(),
            token: 0,
            measure_after: Mono(0),
            to_resend: BTreeMap::new(),
            is_placer_behind: None,
        }
    }

    fn mint(&mut self) -> Token {
        self.token += 1;
        Token(self.token)
    }

    fn send(&mut self, operation: Operation, out: &mut Outbox) -> Token {
        let token = self.mint();
        out.tell(Message::ModelStore(Command { token, operation }));
        token
    }

    fn order(&mut self, order: Order, out: &mut Outbox) {
        for device in &self.devices {
            if is_lasting(&order) {
                order.join(self.to_resend.entry(*device).or_default());
                out.watch(Address::Scheduler(*device));
            }
            out.tell(Message::Scheduler(*device, scheduler::Input::Order(order)));
        }
    }

    fn on_request(&mut self, now: Mono, from: (QueryId, Asker), ask: Request, out: &mut Outbox) {
        let (query, asker) = from;
        let waiter = self.mint();
        if !self.waiters.add(now, waiter, query, asker, &ask) {
            return waiters::send(query, asker, Err(Error::Busy), out);
        }
        let goal = match ask {
            Request::Measure => {
                if self.measure_after <= now {
                    self.measure_after = now + MEASURE_EVERY;
                    out.tell(Message::Control(control::Command::Measure));
                }
                return self.answer(Some(waiter), Ok(Reply::Done), out);
            }
            Request::Load(model) => Goal::Load(model),
            Request::Unload(model) => Goal::Unload(model),
            Request::Offer(model) => Goal::Offer(model),
            Request::Find(_) | Request::KeepLoaded { .. } | Request::List => {
                if self.phase == Phase::Open {
                    return self.look_up(ask, waiter, out);
                }
                Goal::LookUp(ask)
            }
        };
        let is_full = match asker {
            Asker::Gateway => self.queue.len() >= CLIENT_TASKS_MAX,
            Asker::Control => self.queue.len() + self.digests.waiting() >= TASKS_MAX,
        };
        if is_full {
            return self.answer(Some(waiter), Err(Error::Busy), out);
        }
        self.queue.push_back(Task {
            is_clients: asker == Asker::Gateway,
            ..Task::new(goal, Some(waiter))
        });
    }

    /// Handles a request that leaves the inventory unchanged and can therefore skip the queue.
    fn look_up(&mut self, request: Request, waiter: Token, out: &mut Outbox) {
        let answer = match request {
            Request::Find(model) => self.find(&model),
            Request::KeepLoaded { model, time } => match self.resolve(&model, Quantization::Any) {
                Ok(file) => {
                    self.order(Order::KeepAlive(file.id, time), out);
                    Ok(Reply::Kept)
                }
                Err(error) => Err(error),
            },
            Request::List => Ok(Reply::Models(self.inventory.files().cloned().collect())),
            Request::Load(_) | Request::Unload(_) | Request::Offer(_) | Request::Measure => return,
        };
        self.answer(Some(waiter), answer, out);
    }

    fn answer(&mut self, waiter: Option<Token>, answer: Answer, out: &mut Outbox) {
        if let Some(waiter) = waiter {
            self.waiters.answer(waiter, answer, out);
        }
    }

    fn on_event(&mut self, now: Mono, Event { token, outcome }: Event, out: &mut Outbox) {
        if let Some(running) = self.running.take_if(|it| it.token == token) {
            return self.finish(now, running, outcome, out);
        }
        match outcome {
            Outcome::Opened {
                inventory,
                is_saved,
            } if matches!(self.phase, Phase::Opening(Some(asked), _) if asked == token) => {
                // A change whose outcome was lost may be in force.
                self.order(Order::Replan, out);
                self.on_opened(now, inventory, is_saved);
            }
            Outcome::Read(file) => {
                let tasks = self.digests.finish(token, &file);
                self.do_next(tasks);
            }
            // Late replies to abandoned operations.
            Outcome::Opened { .. }
            | Outcome::Scanned { .. }
            | Outcome::Applied { .. }
            | Outcome::Rejected(_) => {}
        }
    }

    fn on_opened(&mut self, now: Mono, inventory: Inventory, is_saved: bool) {
        self.phase = Phase::Open;
        self.adopt(now, inventory, is_saved);
        for file in self.inventory.files().filter(|file| !file.is_checked) {
            let check = Task::read(file.reference.clone(), Intent::Check, None);
            self.digests.add(file, check);
        }
    }

    fn adopt(&mut self, now: Mono, inventory: Inventory, is_saved: bool) {
        sometimes!(!is_saved, "library: the served models are not written");
        self.inventory = inventory;
        self.is_placer_behind = self.is_placer_behind.and(Some(true));
        self.save_at = (!is_saved).then(|| now + SAVE_WAIT);
    }

    /// Pushes tasks to the front of the queue, keeping their order.
    fn do_next(&mut self, tasks: Vec<Task>) {
        for task in tasks.into_iter().rev() {
            self.queue.push_front(task);
        }
    }

    /// Reopens and retries the running task. It may already have taken effect, but tasks are
    /// idempotent.
    fn reopen(&mut self, now: Mono, out: &mut Outbox) {
        self.phase = Phase::Opening(None, now + REOPEN_WAIT);
        if let Some(Running { task, .. }) = self.running.take() {
            self.retry(task, out);
        }
    }

    fn retry(&mut self, mut task: Task, out: &mut Outbox) {
        sometimes!(true, "library: a task has lost its store");
        task.attempts += 1;
        if task.attempts < ATTEMPTS_MAX {
            self.queue.push_front(task);
        } else {
            self.fail(task, Error::Busy, out);
        }
    }

    fn on_store_down(&mut self, now: Mono, out: &mut Outbox) {
        self.reopen(now, out);
        let given_up = self.digests.on_store_down();
        self.do_next(given_up);
    }

    /// Runs after every step: starts the next operation and the next digest.
    fn advance(&mut self, now: Mono, out: &mut Outbox) {
        if let Phase::Opening(_, at) = self.phase {
            if at <= now {
                out.watch(Address::ModelStore);
                let token = self.send(Operation::Open, out);
                self.phase = Phase::Opening(Some(token), now + OPERATION_WAIT);
            }
            return;
        }
        if let Some(is_behind @ true) = &mut self.is_placer_behind {
            *is_behind = false;
            let inventory = Box::new(self.inventory.clone());
            out.tell(Message::Placer(placer::Input::Inventory(inventory)));
        }
        while self.running.is_none()
            && let Some(task) = self.queue.pop_front()
        {
            self.begin(now, task, out);
        }
        if let Some(reference) = self.digests.next() {
            let token = self.send(Operation::Digest(reference), out);
            self.digests.begin(now, token);
        }
    }
}

fn is_lasting(order: &Order) -> bool {
    matches!(order, Order::KeepAlive(_, time) if *time > Micros::ZERO)
}

impl Machine for Library {
    type Input = Input;

    fn handle(&mut self, now: Now, input: Input, out: &mut Outbox) -> Result<(), Failure> {
        match input {
            Input::Request {
                query,
                asker,
                request,
            } => self.on_request(now.mono, (query, asker), request, out),
            Input::Downloaded(model) if self.queue.len() < TASKS_MAX => {
                self.queue.push_back(Task::new(Goal::Offer(model), None));
            }
            // Safe to drop: the first request for the model triggers the same offer.
            Input::Downloaded(_) => {}
            Input::Changed(reference) => {
                let task = Task::read(reference, Intent::Refresh, None);
                if self.queue.len() < TASKS_MAX && !self.queue.contains(&task) {
                    self.queue.push_back(task);
                }
            }
            Input::AttachPlacer => self.is_placer_behind = Some(true),
            Input::Rescan => {
                if self.queue.iter().all(|it| it.goal != Goal::OfferDownloads) {
                    self.queue.push_back(Task::new(Goal::OfferDownloads, None));
                }
            }
            Input::Store(event) => self.on_event(now.mono, *event, out),
        }
        self.advance(now.mono, out);
        Ok(())
    }

    fn signal(&mut self, now: Now, signal: Signal, out: &mut Outbox) -> Result<(), Failure> {
        match signal {
            Signal::Started(incarnation) => self.token = incarnation.n << 32,
            Signal::Down { who, .. } if self.follows(who) => {}
            Signal::Down { .. } => self.on_store_down(now.mono, out),
            Signal::Returned { message, .. } => {
                if let Message::Scheduler(device, scheduler::Input::Order(order)) = *message
                    && order != Order::Replan
                    && !is_lasting(&order)
                {
                    let orders = self.to_resend.entry(device).or_default();
                    orders.retain(|it| *it != order);
                    orders.push(order);
                    // The Down of an absent scheduler schedules the resync.
                    out.watch(message.to());
                } else if let Message::ModelStore(command) = *message {
                    match command.operation {
                        Operation::Digest(_) => self.on_store_down(now.mono, out),
                        Operation::Open
                        | Operation::Scan
                        | Operation::Inspect(_)
                        | Operation::Apply { .. } => self.reopen(now.mono, out),
                    }
                }
            }
        }
        self.advance(now.mono, out);
        Ok(())
    }

    fn follows(&self, who: Address) -> bool {
        matches!(who, Address::Scheduler(_))
    }

    fn resends(&self, message: &Message) -> bool {
        matches!(message.to(), Address::Scheduler(_) | Address::Placer)
    }

    fn resync(&mut self, _now: Now, who: Address, out: &mut Outbox) {
        let Address::Scheduler(device) = who else {
            self.is_placer_behind = Some(true);
            return;
        };
        let orders = self.to_resend.entry(device).or_default();
        for order in [&Order::Replan].into_iter().chain(&*orders) {
            out.tell(Message::Scheduler(device, scheduler::Input::Order(*order)));
        }
        orders.retain(is_lasting);
    }

    fn deadline(&self) -> Option<Deadline> {
        let reopen = match self.phase {
            Phase::Opening(_, at) => Some(at),
            Phase::Open => None,
        };
        let operation = self.running.as_ref().map(|it| it.until);
        Deadline::earliest([
            Deadline::at(reopen, "ask the store for the inventory"),
            Deadline::at(operation, "the store is late"),
            Deadline::at(self.save_at, "write the served models again"),
            self.digests.deadline(),
            self.waiters.deadline(),
        ])
    }

    fn on_deadline(&mut self, now: Now, out: &mut Outbox) -> Result<(), Failure> {
        let now = now.mono;
        self.waiters.expire(now, out);
        if self.running.as_ref().is_some_and(|it| it.until <= now) {
            self.reopen(now, out);
        }
        let given_up = self.digests.expire(now);
        self.do_next(given_up);
        let is_due = self.save_at.take_if(|at| *at <= now).is_some();
        if is_due && !self.queue.iter().any(|task| task.goal == Goal::Save) {
            self.queue.push_back(Task::new(Goal::Save, None));
        }
        self.advance(now, out);
        Ok(())
    }

    fn view(&self) -> View {
        let entries = &self.inventory.entries;
        let unloaded = entries.iter().filter(|entry| entry.is_unloaded);
        View {
            phase: match self.phase {
                Phase::Opening(..) => "opening",
                Phase::Open if self.digests.waiting() > 0 => "checking files",
                Phase::Open if self.save_at.is_some() => "unsaved",
                Phase::Open => "open",
            },
            facts: vec![
                ("models", entries.len().to_string()),
                ("unloaded", unloaded.count().to_string()),
                ("failed", self.inventory.failed.len().to_string()),
                ("tasks", self.queue.len().to_string()),
            ],
        }
    }

    fn invariants(&self) {
        let is_open = self.phase == Phase::Open;
        assert!(is_open || self.running.is_none(), "a task runs too early");
        let is_idle = is_open && self.running.is_none();
        assert!(!is_idle || self.queue.is_empty(), "a task was left waiting");
    }
}
