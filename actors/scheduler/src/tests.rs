//! Scheduler tests with a mock driver. Model `n` has the id `[n; 32]`.

mod exits;
mod memory;

use super::*;
use crate::jobs::tests::{began, id, job};
use crate::model::State;
use engine::Event;
use kernel::{Bench, Effect, Incarnation, scripted};
use messages::memory::{Budget, Footprint, MemoryKind};
use messages::observer::ModelState;
use messages::{ModelAdvert, ModelId, Wall};
use processes::{Cause, Changes, Command, DevicePlan, Feed, Loaded, ModelSpec, Policy, Report};

const fn model(n: u8) -> ModelId {
    ModelId([n; 32])
}

/// A plan for a 15 GiB GPU, with model weight sizes given in GiB.
fn plan(weights: &[u64]) -> DevicePlan {
    let spec = |(n, gib): (u8, &u64)| ModelSpec {
        id: model(n),
        name: format!("m{n}"),
        adverts: vec![ModelAdvert {
            model: model(n),
            ..scripted::advert()
        }],
        remarks: Vec::new(),
        footprint: Footprint {
            bytes: gib << 30,
            weights: gib << 30,
            usual_cache: (gib << 30).min(512 << 20) + (1 << 20),
            ..Footprint::default()
        },
        context_alone: 4_096,
        policy: Policy::Eager,
        is_on_demand: false,
        file_error: None,
        gpu_fault: None,
        keep_loaded: None,
        changes: Changes::default(),
    };
    DevicePlan {
        models: (0..).zip(weights).map(spec).collect(),
        budget: Budget {
            free: Some(16 << 30),
            limit: None,
            kind: MemoryKind::Dedicated(15 << 30),
        },
        silence_max: Micros::from_secs(20),
        ..DevicePlan::default()
    }
}

struct Rig {
    on: Bench<Scheduler>,
    plan: DevicePlan,
    token: Token,
    /// Pending driver commands, and the events sent to the worker.
    orders: Vec<Command>,
    events: Vec<Event>,
    /// Bytes that each process uses beyond its weights.
    cache: u64,
    sees: bool,
    has_draft: bool,
    gpu_fault: Option<processes::GpuFault>,
}

impl Rig {
    fn new(weights: &[u64], on_demand: &[usize]) -> Self {
        let actor = Scheduler::new(
            Seed {
                device: DeviceId(0),
            },
            Ctx::seeded(1),
        );
        let mut rig = Self {
            on: Bench::new(actor, Wall(1 << 50)),
            plan: plan(weights),
            token: Token(0),
            orders: Vec::new(),
            events: Vec::new(),
            cache: 0,
            sees: false,
            has_draft: false,
            gpu_fault: None,
        };
        let effects = rig.on.signal(Signal::Started(Incarnation::default()));
        rig.take(effects);
        rig.command(engine::Command::Attach);
        rig.change(|plan| {
            on_demand.iter().for_each(|at| {
                (plan.models[*at].policy, plan.models[*at].is_on_demand) = (Policy::OnDemand, true)
            })
        });
        rig
    }

    /// Like `new`, with every model that fits already loaded.
    fn ready(weights: &[u64], on_demand: &[usize]) -> Self {
        let mut rig = Self::new(weights, on_demand);
        rig.run();
        rig
    }

    fn take(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            if let Effect::Tell(Message::Engine(_, engine::Command::Processes(order))) = effect {
                if let Command::Attach(token) = order {
                    self.token = token;
                }
                self.orders.push(order);
            } else if let Effect::Tell(Message::Worker(_, inference_worker::Input::Engine(event))) =
                effect
            {
                self.events.push(event);
            }
        }
    }

    fn tell(&mut self, input: Input) {
        let effects = self.on.tell(input);
        self.take(effects);
    }

    fn command(&mut self, command: engine::Command) {
        self.tell(Input::Worker(command));
    }

    fn report(&mut self, n: u8, report: Report) {
        self.tell(Input::Driver(
            self.token,
            processes::Event::Child(model(n), report),
        ));
    }

    fn change(&mut self, change: impl FnOnce(&mut DevicePlan)) {
        change(&mut self.plan);
        self.tell(Input::Driver(
            self.token,
            processes::Event::Plan(Box::new(self.plan.clone())),
        ));
        self.plan
            .models
            .iter_mut()
            .for_each(|it| it.changes = Changes::default());
    }

    fn wait(&mut self, secs: u64) {
        let end = self.on.now.mono + Micros::from_secs(secs);
        while self.on.comes_due(end) {
            let effects = self.on.wake();
            self.take(effects);
        }
    }

    fn exit(&mut self, n: u8, cause: Cause) {
        let (why, advice, had_draft) =
            ("it died".to_owned(), "try again".to_owned(), self.has_draft);
        self.orders.clear();
        self.report(
            n,
            Report::Exited(Box::new(processes::Exit {
                cause,
                why,
                advice,
                had_draft,
                gpu_fault: self.gpu_fault.clone(),
            })),
        );
    }

    /// Executes driver commands until none remain. Returns the models loaded.
    fn run(&mut self) -> Vec<u8> {
        let mut loaded = Vec::new();
        while !self.orders.is_empty() {
            let order = self.orders.remove(0);
            if let Command::Start(start) = order {
                self.load(start.model.0[0]);
                loaded.push(start.model.0[0]);
            } else if let Command::Stop(model) = order {
                let later = std::mem::take(&mut self.orders);
                self.exit(model.0[0], Cause::Stopped);
                self.orders.splice(..0, later);
            }
            assert!(loaded.len() < 9, "models push each other out for ever");
        }
        loaded
    }

    fn load(&mut self, n: u8) {
        self.report(n, Report::Spawned);
        self.report_loaded(n);
    }

    fn report_loaded(&mut self, n: u8) {
        self.report(
            n,
            Report::Loaded(Box::new(Loaded {
                bytes: self.model(n).spec.footprint.bytes + self.cache,
                context: 2_048,
                compute: scripted::advert().compute,
                sees: self.sees,
                diarizes: false,
                shown_bytes: (0, 0),
                helpers: Vec::new(),
                place: "on the GPU".to_owned(),
                lacks_memory: false,
                is_restricted: false,
            })),
        );
    }

    /// Begins job `n` on model `n`.
    fn begin(&mut self, n: u8) {
        self.command(engine::Command::Begin(job(n.into(), model(n))));
    }

    fn end(&mut self, n: u8) {
        self.command(engine::Command::End(id(n.into())));
    }

    /// Runs a complete request. Returns the models loaded for it.
    fn ask(&mut self, n: u8) -> Vec<u8> {
        self.begin(n);
        let loaded = self.run();
        self.report(n, Report::Job(began(n.into())));
        self.end(n);
        loaded
    }

    fn wish(&mut self, n: usize) {
        self.change(|plan| plan.models[n].changes.load = true);
    }

    /// Unloads a model as `keep_alive` 0 does.
    fn release(&mut self, n: usize) {
        self.change(|plan| plan.models[n].changes.keep_alive = Some(Micros::ZERO));
        assert_eq!(self.run(), [0; 0]);
    }

    fn model(&self, n: u8) -> &model::Model {
        self.on.actor.models.get(model(n)).unwrap()
    }

    fn in_memory(&self) -> Vec<u8> {
        let loaded = self
            .on
            .actor
            .models
            .all
            .iter()
            .filter(|it| it.loaded().is_some());
        loaded.map(|it| it.id().0[0]).collect()
    }

    fn has_ordered(&self, such: fn(&Command) -> bool) -> bool {
        self.orders.iter().any(such)
    }
}

#[test]
fn documented_transitions_match_behaviour() {
    let mut rig = Rig::new(&[4], &[0]);
    let rows = include_str!("lib.rs")
        .lines()
        .filter_map(|it| it.strip_prefix("//! |"));
    let is_in = |rig: &Rig, state| format!("{:?}", rig.model(0).state).starts_with(state);
    for row in rows.skip(2) {
        let cells = Vec::from_iter(row.split('|').map(str::trim));
        assert!(is_in(&rig, cells[1]), "before {row}");
        match cells[0] {
            "request" => rig.begin(0),
            "spawned" => rig.report(0, Report::Spawned),
            "loaded" => rig.report_loaded(0),
            "idle time" => {
                rig.end(0);
                rig.change(|plan| plan.models[0].keep_loaded = Some(Micros::ZERO));
            }
            "exit" => rig.exit(0, Cause::Stopped),
            "user load" => rig.wish(0),
            "refused" => rig.exit(0, Cause::Refused),
            "no plan" => rig.exit(0, Cause::NoPlan),
            other => panic!("{other}"),
        }
        assert!(is_in(&rig, cells[2]), "after {row}");
    }
}

#[test]
fn reports_per_model_status_and_first_load_progress() {
    let mut rig = Rig::new(&[1, 1, 1, 1], &[]);
    rig.change(|plan| {
        plan.unserved
            .push(("gone".to_owned(), "it is no file".to_owned()));
        plan.models[3].remarks.push("also called four".to_owned());
    });
    rig.load(0);
    rig.exit(1, Cause::Refused);
    rig.report(2, Report::Spawned);
    rig.events.clear();
    rig.report(2, Report::Loading(457));
    let facts = rig
        .on
        .actor
        .reported
        .0
        .iter()
        .map(|it| (&*it.name, it.state, &*it.text));
    assert_eq!(
        Vec::from_iter(facts),
        [
            ("gone", ModelState::Failed, "it is no file"),
            ("m1", ModelState::Failed, "try again"),
            ("m0", ModelState::Loaded, "on the GPU"),
            ("m2", ModelState::Loading, "reading the model, 45 %"),
            (
                "m3",
                ModelState::Loading,
                "waiting for other models to load; also called four"
            ),
        ]
    );
    let [Event::Loading { models }] = &rig.events[..] else {
        panic!("{:?}", rig.events)
    };
    assert_eq!(
        Vec::from_iter(models.iter().map(|it| it.compute.percent_read())),
        [Some(40), Some(0)]
    );
}

#[test]
fn failed_projector_disables_vision_until_replaced() {
    let mut rig = Rig::ready(&[4], &[]);
    let sees = |rig: &mut Rig| {
        rig.release(0);
        matches!(&rig.on.actor.models.offer()[0], Event::Ready { models } if models[0].lineage.sees)
    };
    rig.change(|plan| plan.models[0].adverts[0].lineage.sees = true);
    assert!(!sees(&mut rig));
    rig.change(|plan| plan.models[0].changes.projector = true);
    assert!(sees(&mut rig));
    for loads in [false, true] {
        rig.sees = loads;
        rig.ask(0);
        assert_eq!(sees(&mut rig), loads);
    }
}

#[test]
fn releasing_unloaded_model_has_no_later_effect() {
    let mut rig = Rig::ready(&[4], &[]);
    rig.release(0);
    rig.release(0);
    assert_eq!(rig.in_memory(), [0; 0]);
    rig.ask(0);
    assert_eq!(rig.in_memory(), [0]);
}

#[test]
fn resends_an_order_to_a_new_driver_until_a_plan_shows_it() {
    let (mut rig, order) = (Rig::ready(&[1], &[]), Order::Load(model(0)));
    let driver = Address::Engine(DeviceId(0));
    rig.on.tell(Input::Order(order));
    for is_resent in [true, false] {
        rig.orders.clear();
        let effects = rig.on.signal(Signal::down(driver, Exit::Killed));
        rig.take(effects);
        assert_eq!(rig.orders.contains(&Command::Plan(order)), is_resent);
        rig.change(|plan| plan.models[0].changes.load = true);
    }
}
