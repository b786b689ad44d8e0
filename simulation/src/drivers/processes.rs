//! The scheduler's simulated driver: a device that runs each library model in its own process.

use super::DriverOut;
use crate::event::{Driven, Time};
use crate::models::Model;
use kernel::scripted;
use messages::library::Inventory;
use messages::memory::{Budget, Footprint, MemoryKind};
use messages::ports::engine::{self, Drawn, Stepped};
use messages::ports::processes::{
    Cause, Changes, Command, DevicePlan, Event, Exit, Feed, Loaded, ModelSpec, Policy, Report,
};
use messages::scheduler::Order;
use messages::{
    Address, DeviceId, EndReason, JobId, Label, Lineage, Message, Micros, ModelAdvert, ModelId,
    Token, scheduler,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};

/// High enough not to collide with a node's other devices.
pub(crate) const DEVICE: DeviceId = DeviceId(99);
/// Fits one 3 GiB model or several small ones.
pub(crate) const MEMORY: u64 = 4 << 30;
/// Memory used by each model in addition to its weights.
const CACHE: u64 = 1 << 30;
/// Matches the production value.
const SILENCE_MAX: Micros = Micros::from_secs(20);
/// Longer than the detection time for a frozen process, so that unloading cannot mask one.
const KEEP_LOADED: Micros = Micros::from_secs(60);
/// The duration of 10% of a load, and of saving the conversations on unload.
const WORK_US: Time = 200_000;
const TOKEN_US: Time = 20_000;
/// The real driver kills a process that has not stopped within this time.
const STOP_MAX_US: Time = 6_000_000;
/// The slowdown factor of a process while the computer is swapping.
const SWAPPING: Time = 50;

/// A fault to inject into a model's process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Health {
    /// The process runs normally.
    #[default]
    Well,
    /// The process receives SIGKILL.
    Killed,
    /// The process receives SIGSTOP.
    Frozen,
    /// Out of memory: a loading process fails, and a loaded one runs 50 times slower.
    Starved,
}

#[derive(Debug, Default)]
pub(crate) struct Processes {
    /// The attached scheduler's token. Set once the earlier scheduler's processes have exited.
    token: Option<Token>,
    plan: DevicePlan,
    pub(crate) all: BTreeMap<ModelId, Process>,
    ticks: u64,
    /// Per-model keep-alive times requested by clients.
    keep_alive: BTreeMap<ModelId, Micros>,
    /// The idle timeout for all other models, if the user has set one. Zero disables unloading.
    idle_unload: Option<Micros>,
}

#[derive(Debug, Default)]
pub(crate) struct Process {
    pub(crate) name: String,
    pub(crate) bytes: u64,
    pub(crate) health: Health,
    /// When its health last changed.
    pub(crate) since: Time,
    permille: u16,
    inbox: VecDeque<Feed>,
    /// Each job's seed, current position and end position.
    jobs: BTreeMap<JobId, (u64, u32, u32)>,
    shares: bool,
    /// The step waiting for its turn on the device.
    waiting: Option<Vec<JobId>>,
    /// The timer id of its next unit of work.
    tick: Option<u64>,
    /// The timer id of its forced kill, if it is stopping.
    kill: Option<u64>,
}

impl Processes {
    /// Resets the driver for a new incarnation, keeping the plan.
    pub(crate) fn renew(&mut self) {
        self.token = None;
        self.all.clear();
    }

    /// Updates the plan when the library applies an inventory.
    pub(crate) fn follow(&mut self, inventory: &Inventory) {
        self.plan = plan_of(inventory);
    }

    pub(crate) fn unload_idle_after(&mut self, time: Micros, out: &mut DriverOut) {
        self.idle_unload = Some(time);
        if !self.plan.models.is_empty() {
            self.send_plan(|_| (), out);
        }
    }

    /// A model's idle timeout, or `None` if it stays loaded indefinitely.
    pub(crate) fn idle_max(&self, model: ModelId) -> Option<Micros> {
        let own = self.keep_alive.get(&model).copied();
        let usual = self.idle_unload.unwrap_or(KEEP_LOADED);
        own.into_iter().chain([usual]).find(|it| it.0 > 0)
    }

    fn send_plan(&self, note_changes: impl Fn(&mut ModelSpec), out: &mut DriverOut) {
        let mut plan = Box::new(self.plan.clone());
        for spec in &mut plan.models {
            spec.keep_loaded = self.idle_max(spec.id);
            note_changes(spec);
        }
        self.tell(Event::Plan(plan), out);
    }

    pub(crate) fn command(&mut self, command: Command, out: &mut DriverOut) {
        match command {
            Command::Attach(token) => {
                self.all.clear();
                self.token = Some(token);
                self.send_plan(|_| (), out);
            }
            Command::Plan(Order::Replan) => self.send_plan(|_| (), out),
            Command::Plan(Order::Load(model)) => {
                self.send_plan(|it| it.changes.load = it.id == model, out)
            }
            Command::Plan(Order::KeepAlive(model, time)) => {
                self.keep_alive.insert(model, time);
                self.send_plan(
                    |it| it.changes.keep_alive = (it.id == model).then_some(time),
                    out,
                );
            }
            Command::Start(start) => {
                let spec = self.plan.models.iter().find(|it| it.id == start.model);
                let Some(spec) = spec.filter(|it| it.footprint.need() <= MEMORY) else {
                    return self.exit(
                        start.model,
                        Cause::Refused,
                        "it has no room, or no file",
                        out,
                    );
                };
                let (name, bytes) = (spec.name.clone(), spec.footprint.need());
                self.all.insert(
                    start.model,
                    Process {
                        name,
                        bytes,
                        ..Process::default()
                    },
                );
                self.tell(Event::Child(start.model, Report::Spawned), out);
            }
            Command::Feed(model, feed) => drop(
                self.all
                    .entry(model)
                    .and_modify(|it| it.inbox.push_back(feed)),
            ),
            Command::Stop(model) => {
                self.ticks += 1;
                out.later
                    .push((STOP_MAX_US, Driven::Engine(DEVICE, self.ticks)));
                self.all
                    .entry(model)
                    .and_modify(|it| it.kill = Some(self.ticks));
            }
            Command::Kill(model, why) => match self.all.get(&model).map(|it| it.since > 0) {
                // Scenarios tolerate exit reasons ending in "killed", so use one only after an
                // injected fault.
                Some(true) => self.exit(model, Cause::Faulty, "a frozen process was killed", out),
                Some(false) => self.exit(model, Cause::Faulty, &why, out),
                None => {}
            },
            Command::Restart(why) => {
                self.renew();
                out.leaves_down
                    .push((Address::Engine(DEVICE), kernel::Exit::Failed(why)));
            }
            Command::Jobs(_) | Command::Resume(_) => {}
        }
        self.wake(out);
    }

    /// Sets the health of all matching processes. Returns whether any changed.
    pub(crate) fn strike(
        &mut self,
        now: Time,
        is_meant: impl Fn(&Process) -> bool,
        health: Health,
        out: &mut DriverOut,
    ) -> bool {
        let mut struck = Vec::new();
        for (model, it) in self
            .all
            .iter_mut()
            .filter(|it| is_meant(it.1) && it.1.health != health)
        {
            (it.health, it.since) = (health, now);
            struck.push(*model);
        }
        for model in struck.iter().filter(|_| health == Health::Killed) {
            self.exit(
                *model,
                Cause::Killed,
                "the engine's process was killed",
                out,
            );
        }
        self.wake(out);
        !struck.is_empty()
    }

    pub(crate) fn tick(&mut self, tick: u64, out: &mut DriverOut) {
        let mut all = self.all.iter_mut();
        let Some((&model, it)) = all.find(|(_, it)| [it.tick, it.kill].contains(&Some(tick)))
        else {
            return;
        };
        it.tick = None;
        if it.health == Health::Frozen && it.kill != Some(tick) {
            return;
        }
        if it.kill.is_some() {
            self.exit(model, Cause::Stopped, "it was unloaded", out);
        } else if it.health == Health::Starved && !it.is_loaded() {
            self.exit(model, Cause::Refused, "the memory is full", out);
        } else {
            it.work()
                .into_iter()
                .for_each(|report| self.tell(Event::Child(model, report), out));
        }
        self.wake(out);
    }

    /// Schedules a timer for each process with pending work.
    fn wake(&mut self, out: &mut DriverOut) {
        for it in self
            .all
            .values_mut()
            .filter(|it| it.tick.is_none() && it.health != Health::Frozen)
        {
            let span = match it.is_loaded() && it.kill.is_none() {
                true if it.inbox.is_empty() => continue,
                true => TOKEN_US,
                false => WORK_US,
            };
            let span = if it.health == Health::Starved {
                span * SWAPPING
            } else {
                span
            };
            self.ticks += 1;
            it.tick = Some(self.ticks);
            out.later.push((span, Driven::Engine(DEVICE, self.ticks)));
        }
    }

    fn exit(&mut self, model: ModelId, cause: Cause, why: &str, out: &mut DriverOut) {
        self.all.remove(&model);
        let exit = Exit {
            cause,
            why: why.to_owned(),
            advice: why.to_owned(),
            had_draft: false,
            gpu_fault: None,
        };
        self.tell(Event::Child(model, Report::Exited(Box::new(exit))), out);
    }

    fn tell(&self, event: Event, out: &mut DriverOut) {
        if let Some(token) = self.token {
            let input = scheduler::Input::Driver(token, event);
            out.tell(Address::Engine(DEVICE), Message::Scheduler(DEVICE, input));
        }
    }
}

impl Process {
    pub(crate) const fn is_loaded(&self) -> bool {
        self.permille == 1_000
    }

    /// A process that is stopping does not count as loading.
    pub(crate) const fn is_loading(&self) -> bool {
        !self.is_loaded() && self.kill.is_none()
    }

    pub(crate) fn jobs(&self) -> usize {
        self.jobs.len()
    }

    fn work(&mut self) -> Vec<Report> {
        if !self.is_loaded() {
            self.permille += 100;
            return vec![if self.is_loaded() {
                self.loaded()
            } else {
                Report::Loading(self.permille)
            }];
        }
        let mut reports = Vec::new();
        while let Some(feed) = self.inbox.pop_front() {
            match feed {
                // Like the real process, skip a job that is already cancelled.
                Feed::Begin(job) if self.inbox.contains(&Feed::End(job.id)) => {}
                Feed::Begin(job) => {
                    let end = job.max_tokens.map_or(scripted::ANSWER_TOKENS, |_| u32::MAX);
                    self.jobs
                        .insert(job.id, (job.sampling.seed, job.resume.len() as u32, end));
                    let (prompt, prompt_tokens) = scripted::prompt(&job.prompt);
                    reports.push(Report::Job(engine::Event::Began {
                        job: job.id,
                        prompt,
                        prompt_tokens,
                    }));
                }
                Feed::End(job) => drop(self.jobs.remove(&job)),
                Feed::Shares(shares) => self.shares = shares,
                // This engine announces no cache, so none is ever requested.
                Feed::Cache(_) => {}
                Feed::Step(jobs) if self.shares => {
                    self.waiting = Some(jobs);
                    reports.push(Report::WantsTurn);
                }
                Feed::Step(jobs) => reports.push(self.step(jobs)),
                Feed::Turn => {
                    reports.push(Report::TurnOver);
                    reports.extend(self.waiting.take().map(|jobs| self.step(jobs)));
                }
            }
        }
        reports
    }

    fn step(&mut self, jobs: Vec<JobId>) -> Report {
        let draw = |job| {
            let drawn = match self.jobs.get_mut(&job) {
                Some((seed, position, end)) if *position < *end => {
                    *position += 1;
                    Drawn::Token(scripted::token(*seed, *position - 1))
                }
                Some(_) | None => Drawn::End(EndReason::Stop),
            };
            Stepped { job, drawn }
        };
        Report::Job(engine::Event::Stepped(jobs.into_iter().map(draw).collect()))
    }

    fn loaded(&self) -> Report {
        Report::Loaded(Box::new(Loaded {
            bytes: self.bytes,
            context: scripted::CONTEXT_TOKENS,
            compute: scripted::advert().compute,
            sees: false,
            diarizes: false,
            shown_bytes: (self.bytes, 0),
            helpers: Vec::new(),
            place: "on the processor".to_owned(),
            lacks_memory: false,
            is_restricted: false,
        }))
    }
}

fn plan_of(inventory: &Inventory) -> DevicePlan {
    let mut models: Vec<ModelSpec> = Vec::new();
    for file in inventory.files() {
        // A download of `scripted` must not compete with the model of the node's other device.
        let suffix = Model::of(&file.name).map_or("", |_| "-file");
        let (id, bytes, name) = (file.id, file.bytes, &(file.name.clone() + suffix));
        if models.iter().any(|it| it.id == id) {
            continue;
        }
        let mut copies = inventory
            .entries
            .iter()
            .filter(|it| it.file.id == id && !it.is_unloaded);
        let is_on_demand = copies.all(|it| it.is_on_demand);
        models.push(ModelSpec {
            id,
            name: name.clone(),
            adverts: vec![ModelAdvert {
                model: id,
                name: Label::truncated(name),
                lineage: Lineage::new(name, "text"),
                placed_for: inventory.placed_for(id),
                ..scripted::advert()
            }],
            remarks: Vec::new(),
            footprint: Footprint {
                bytes,
                weights: bytes,
                usual_cache: CACHE,
                least_cache: CACHE,
                ..Footprint::default()
            },
            context_alone: scripted::CONTEXT_TOKENS,
            is_on_demand,
            file_error: None,
            gpu_fault: None,
            policy: match is_on_demand {
                _ if inventory.is_unloaded(id) => Policy::Unloaded,
                true => Policy::OnDemand,
                false => Policy::Eager,
            },
            keep_loaded: None,
            changes: Changes::default(),
        });
    }
    DevicePlan {
        models,
        budget: Budget {
            free: Some(2 * MEMORY),
            limit: Some(MEMORY),
            kind: MemoryKind::Main,
        },
        checking: inventory.files().any(|it| !it.is_checked).then_some(0),
        silence_max: SILENCE_MAX,
        ..DevicePlan::default()
    }
}
