//! InferenceWorker: the jobs of one device.
//!
//! # Role
//! Decides which jobs the device's engine works on. It takes or refuses each job at once, lets jobs
//! wait in a queue that is fair to their origins, steps the running jobs together, and tracks every
//! token's position. Each device has one; it never asks a session or the engine about a job's past.
//! On a device with model files, the scheduler plays the part of the engine.
//!
//! It also moves caches, by messages that the tables leave out. It gives one away by its asker's
//! permit (`exports.rs`), and copies one for a job that names a source (`imports.rs`, `race.rs`).
//! A job that follows an answer only fills the cache (`followers.rs`).
//!
//! # Inputs
//! `inference_worker::Input`: jobs from sessions and requests, flow and cancel from sinks, `Read`
//! from requests (which is like "sink ready" in the tables), events of the engine, `Attach` from
//! publishers, `Drain` from the node. Signals: Down of the engine, of a sink, of the router, of the
//! observer; messages that came back.
//!
//! # Output
//! The sink gets, in this order: `Accepted`, perhaps `Reused`, `Tokens` without gaps from position
//! `resume.len()`, `Beacon` at most 400 ms after the last reply, with `Waits` after it while the
//! job has no slot, then once `End` or `Refused`. An engine's `Usage` and `Preview` are passed on
//! to a sink that knows them, and so is its latest `Progress`, after the next beacon. A job of no
//! tokens ends after `Accepted`. The engine gets `Attach`, `Begin`, `Step` (one at a time) and
//! `End`. Router, publishers and observer get what the device serves and how busy it is. The router
//! also hears of members whose jobs wait or are refused, which the tables leave out.
//!
//! A job waits for its slot (queued), for the engine to read its prompt (beginning), or for its
//! next token (running). In the tables, each output is a message: `begin`, `step`, `end`, `attach`
//! to the engine; `accepted`, `reused`, `tokens`, `done`, `beacon`, `waits` to the sink, and its
//! refusals `busy`, `failed`, `draining`, `slow`, `mismatch`, `unsupported`; `local` to the router;
//! `models`, `load` to a publisher, `fact` to the observer, only in its rows. `later` precedes the
//! messages of a deadline that the input sets. An actor is absent if it does not exist or cannot
//! be started; a publisher is lost if it is gone, and busy if its mailbox was full. Each cell holds
//! for a sink of a peer and for one of this node. An incarnation begins with started, and with it
//! alone. An input without a row in a phase's tables has no output there.
//!
//! | input             | any phase         |
//! |-------------------|-------------------|
//! | started           | attach local      |
//! | attach            | models paces load |
//! | ready             | local             |
//! | note              | local             |
//! | loading           | local             |
//! | network           | local             |
//! | waiting           | local             |
//! | router down       | local             |
//! | router absent     | later local       |
//! | observer down     | fact              |
//! | observer absent   | later fact        |
//! | publisher busy    | later models load |
//! | router returned   | later local       |
//! | observer returned | later fact        |
//!
//! Without a job:
//!
//! | input             | loading            | failed             | idle               |
//! |-------------------|--------------------|--------------------|--------------------|
//! | job               | busy               | failed             | begin local        |
//! | same job again    | busy               | failed             | begin local        |
//! | newer try         | busy               | failed             | begin local        |
//! | drain             | local              | local              | local              |
//! | engine failed     | local later attach | local later attach | local later attach |
//! | engine down       | attach local       | attach local       | attach local       |
//! | engine absent     | local later attach | local later attach | local later attach |
//! | attach returned   | later attach       | later attach       | -                  |
//! | 31 s              | attach             | attach             | -                  |
//!
//! With a job, on a device with one slot. A queued job waits behind another job that runs; the
//! running ones have a step outstanding; leaving is running after `Drain`:
//!
//! | input           | queued                               | beginning                 |
//! |-----------------|--------------------------------------|---------------------------|
//! | job             | local                                | local                     |
//! | newer try       | -                                    | end begin                 |
//! | cancel          | local                                | end step local            |
//! | drain           | draining local                       | local                     |
//! | engine failed   | failed failed local later attach     | failed local later attach |
//! | began           | -                                    | accepted step             |
//! | began otherwise | -                                    | mismatch end local        |
//! | rejected        | -                                    | unsupported end local     |
//! | sink down       | local                                | end step local            |
//! | engine down     | failed failed attach local           | failed attach local       |
//! | engine absent   | failed failed local later attach     | failed local later attach |
//! | reply busy      | slow local                           | slow end step local       |
//! | reply lost      | local                                | end step local            |
//! | begin returned  | -                                    | failed end local          |
//! | step returned   | failed failed end local later attach | -                         |
//! | 400 ms          | beacon waits beacon                  | beacon                    |
//! | 31 s            | failed failed end attach local       | failed end attach local   |
//!
//! While the job decodes:
//!
//! | input            | running                       | leaving                       |
//! |------------------|-------------------------------|-------------------------------|
//! | job              | local                         | draining                      |
//! | newer try        | end begin                     | end draining local            |
//! | cancel           | end local                     | end local                     |
//! | drain            | local                         | -                             |
//! | engine failed    | failed local later attach     | failed local later attach     |
//! | reused           | reused                        | reused                        |
//! | usage            | usage                         | usage                         |
//! | preview          | preview                       | preview                       |
//! | rejected         | unsupported end local         | unsupported end local         |
//! | drew a token     | tokens step                   | tokens step                   |
//! | drew nothing yet | step                          | step                          |
//! | drew the end     | done end local                | done end local                |
//! | could not draw   | unsupported end local         | unsupported end local         |
//! | sink down        | end local                     | end local                     |
//! | engine down      | failed attach local           | failed attach local           |
//! | engine absent    | failed local later attach     | failed local later attach     |
//! | reply busy       | slow end local                | slow end local                |
//! | reply lost       | end local                     | end local                     |
//! | step returned    | failed end local later attach | failed end local later attach |
//! | 400 ms           | beacon                        | beacon                        |
//! | 31 s             | failed end attach local       | failed end attach local       |
//!
//! # Invariants
//! Jobs that the engine knows <= slots; jobs that wait <= `queue_max`; jobs of one origin <=
//! `per_origin_max`. The last places of the queue are reserved for origins without a waiting job.
//! One step is outstanding at most. A sink carries one job, and its tokens never have a gap: a
//! reply that came back ends the job. There is no job while the engine is not ready. After a prompt
//! was given up, the engine owes a sign of life: a step of no job asks for it if no other command
//! does. An engine that names a network gets no job from another one, which is not told of its
//! models either. A job is refused while its model has a helper or an upstream server outside the
//! job's scope. Otherwise its sink gets `Helpers` after `Accepted`, and whenever they change.
//!
//! # Failure
//! The worker has no failure of its own. A broken sink costs its job; a broken engine costs all
//! jobs. Each is refused with the reason, and the engine is attached again.
//!
//! # After restart
//! Jobs are lost: streams and requests watch the worker, end them, and try elsewhere. Models come
//! from the engine's answer to `Attach`, which also makes the engine forget old jobs. Networks come
//! from publishers, which attach again. Router and observer are told again.

mod admission;
mod answers;
mod engine;
mod exports;
mod followers;
mod imports;
mod jobs;
mod pace;
mod race;
mod watched;

#[cfg(test)]
mod tests;

use admission::count;
use engine::{Engine, Models, Phase};
use exports::Exports;
use imports::{IMPORTS_MAX, Import};
use jobs::{Entry, Queue, Stage};
use kernel::{Ctx, Deadline, Failure, Machine, Outbox, Reasons, Signal, View, Watched};
use messages::inference_worker::{Input, Seed, Sink};
use messages::observer::DeviceFact;
use messages::ports::engine::Command;
use messages::wire::cache::Follow;
use messages::wire::latest::Load;
use messages::{Address, JobId, Label, Message, NetworkId, Now, scheduler};
use pace::Measured;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use watched::Report;

/// The jobs of one device.
#[derive(Debug, Serialize, Deserialize)]
pub struct InferenceWorker {
    seed: Seed,
    engine: Engine,
    /// Their number is bounded by the slots and the queue.
    jobs: BTreeMap<JobId, Entry>,
    queue: Queue,
    report: Report,
    measured: Measured,
    watched: Watched,
    draining: bool,
    finished: u64,
    exports: Exports,
    /// At most one for each job that has a slot.
    imports: BTreeMap<JobId, Import>,
    /// The caches that have come from other computers.
    copied: u64,
    /// The jobs that were refused on arrival.
    refusals: Reasons,
}

impl InferenceWorker {
    /// A worker that has not started. It uses no randomness and signs nothing.
    #[must_use]
    pub fn new(seed: Seed, _ctx: Ctx) -> Self {
        let seed = Seed {
            slots: seed.slots.clamp(1, SLOTS_MAX),
            queue_max: seed.queue_max.min(QUEUE_MAX),
            ..seed
        };
        Self {
            seed,
            engine: Engine::default(),
            jobs: BTreeMap::new(),
            queue: Queue::default(),
            report: Report::default(),
            measured: Measured::default(),
            watched: Watched::default(),
            draining: false,
            finished: 0,
            exports: Exports::default(),
            imports: BTreeMap::new(),
            copied: 0,
            refusals: Reasons::default(),
        }
    }

    /// Brings the engine and the readers of reports up to date after every input.
    fn settle(&mut self, now: Now, out: &mut Outbox) {
        self.fill_slots(now, out);
        self.advance_imports(now, out);
        self.ask_to_move(now, out);
        self.step(now, out);
        self.send_reports(now.mono, out);
    }

    fn load(&self) -> Load {
        let queued = self.queue.len();
        // A standby is always the only job, and gives way to any other.
        let first = self.jobs.values().next();
        let is_standby = first.is_some_and(|it| it.follow == Some(Follow::Standby));
        Load {
            active: if is_standby {
                0
            } else {
                count(self.jobs.len() - queued)
            },
            queued: count(queued),
            slots: self.seed.slots,
            queue_max: self.seed.queue_max,
        }
    }

    /// The models that new jobs may ask for: none while the device drains.
    fn served(&self) -> Models {
        match self.engine.models() {
            Some(models) if !self.draining => models.clone(),
            Some(_) | None => Models::new(),
        }
    }

    /// What members are told. A request for a model that is still being loaded is told when to ask
    /// again, and not that nobody knows the model.
    fn offered(&self, network: NetworkId) -> Models {
        if !self.engine.is_open_to(network) {
            return Models::new();
        }
        let coming = self
            .engine
            .coming
            .iter()
            .chain(self.engine.waiting.as_deref());
        let coming = coming.filter(|_| !self.draining);
        let served = self.served();
        Models::truncated(served.iter().chain(coming).cloned())
    }

    fn fact(&self) -> DeviceFact {
        let why_not = match &self.engine.phase {
            _ if self.draining => Some(Label::truncated("this computer is leaving")),
            Phase::Loading => Some(Label::truncated(DeviceFact::LOADING)),
            Phase::Failed(why) => Some(why.clone()),
            Phase::Ready(_) => self.engine.note.clone(),
        };
        DeviceFact {
            ready: self.engine.models().is_some() && !self.draining,
            why_not,
            models: self.served(),
            load: self.load(),
            finished: self.finished,
        }
    }

    fn command(&self, command: Command, out: &mut Outbox) {
        out.tell(match self.seed.has_scheduler {
            true => Message::Scheduler(self.seed.device, scheduler::Input::Worker(command)),
            false => Message::Engine(self.seed.device, command),
        });
    }
}

impl Machine for InferenceWorker {
    type Input = Input;

    fn handle(&mut self, now: Now, input: Input, out: &mut Outbox) -> Result<(), Failure> {
        match input {
            Input::Job {
                sink,
                job,
                limited,
                network,
            } => self.on_job(now, (sink, limited, network), job, out),
            Input::Sink { sink, flow } => self.on_flow(now, sink, flow),
            Input::Read { sink, tokens } => self.on_read(sink, tokens),
            Input::Cancel { sink, attempt } => self.on_cancel(sink, attempt, out),
            Input::Attach(network) => {
                if self.report.attach(network) {
                    self.resync(now, Address::Publisher(network), out);
                }
            }
            Input::Engine(event) => self.on_event(now, event, out),
            Input::Drain => self.on_drain(out),
            Input::Permit { session, permit } => {
                let session = session.map(|(network, peer)| Address::Session(network, peer));
                self.on_permit(now.mono, session, *permit, out);
            }
            Input::Asked(peer, question) => self.on_asked(now.mono, (peer, question), out),
            Input::Answered(peer, question, it) => self.on_answered(now, (peer, question, it), out),
        }
        self.settle(now, out);
        Ok(())
    }

    fn signal(&mut self, now: Now, signal: Signal, out: &mut Outbox) -> Result<(), Failure> {
        match signal {
            Signal::Started(_) => self.on_started(now, out),
            Signal::Down { who, why, .. } => self.on_down(now, who, &why, out),
            Signal::Returned { message, why } => self.on_returned(now, *message, why, out),
        }
        self.settle(now, out);
        Ok(())
    }

    fn deadline(&self) -> Option<Deadline> {
        let report = self.report.due(self.load(), self.finished);
        let copy = self.imports.values().filter_map(Import::deadline);
        Deadline::earliest([
            Deadline::at(self.silent_at(), "the engine is silent"),
            self.watched.deadline(),
            Deadline::at(report, "load is told"),
            Deadline::at(self.measured.ends(), "what was measured is old"),
            self.jobs_deadline(),
            Deadline::at(self.exports.ends(), "a permit ends"),
            Deadline::at(copy.min(), "a copy is due"),
        ])
    }

    fn on_deadline(&mut self, now: Now, out: &mut Outbox) -> Result<(), Failure> {
        if self.silent_at().is_some_and(|at| at <= now.mono) {
            kernel::sometimes!(true, "worker: the engine is silent");
            self.give_up_engine(Label::truncated("the engine is not responding"), out);
            self.attach_engine(now, out);
        }
        if self.measured.ends().is_some_and(|at| at <= now.mono) {
            self.measured.forget_old(now.mono);
            self.report.urgent = true;
        }
        self.expire_exports(now.mono, out);
        self.shed_slow(now, out);
        self.beacon(now, out);
        for who in self.watched.take_due(now.mono) {
            self.resync(now, who, out);
        }
        self.settle(now, out);
        Ok(())
    }

    fn view(&self) -> View {
        let load = self.load();
        let facts = vec![
            ("active", load.active.to_string()),
            ("queued", load.queued.to_string()),
            ("slots", load.slots.to_string()),
            ("finished", self.finished.to_string()),
            ("caches copied", self.copied.to_string()),
            (
                "copies",
                (self.imports.len() + self.exports.snapshots()).to_string(),
            ),
            ("progress", self.engine.progress.to_string()),
            ("refused", self.refusals.to_string()),
        ];
        View {
            phase: match &self.engine.phase {
                _ if self.draining => "draining",
                Phase::Loading => "loading",
                Phase::Failed(_) => "failed",
                Phase::Ready(_) => "ready",
            },
            facts,
        }
    }

    fn invariants(&self) {
        let sinks: BTreeSet<Sink> = self.jobs.values().map(|entry| entry.sink).collect();
        assert_eq!(sinks.len(), self.jobs.len(), "a sink carries one job");
        self.report.invariants();
        self.exports.invariants();
        let copying = self.imports.values().filter(|it| it.is_running());
        assert!(copying.count() <= IMPORTS_MAX, "too many copies");
        assert!(
            self.imports.keys().all(|id| self.jobs.contains_key(id)),
            "a copy has no job"
        );
        let load = self.load();
        assert!(load.active <= self.seed.slots, "more jobs than slots");
        assert!(load.queued <= self.seed.queue_max, "too many jobs wait");
        let mut queued = self.queue.ids();
        queued.sort_unstable();
        let waiting = self.jobs_that(|entry| entry.stage == Stage::Queued);
        assert_eq!(waiting, queued, "the queue and the jobs disagree");
        let most = usize::try_from(self.seed.per_origin_max).unwrap_or(usize::MAX);
        let ids: Vec<&JobId> = self.jobs.keys().collect();
        for of_one in ids.chunk_by(|one, next| one.origin == next.origin) {
            assert!(of_one.len() <= most, "too many jobs of one origin");
        }
        for entry in self.jobs.values() {
            // A job of no tokens is complete as soon as its prompt was read.
            let unread = entry.position == 0 && entry.stage != Stage::Running;
            let has_room = entry.position < entry.end_at;
            assert!(unread || has_room, "an answer is too long");
        }
        for id in self.engine.wanted() {
            let entry = self.jobs.get(&id);
            let is_begun = entry.is_some_and(|entry| entry.stage != Stage::Queued);
            assert!(is_begun, "a ghost is stepped");
        }
        let serves = self.engine.models().is_some();
        assert!(serves || self.jobs.is_empty(), "a job without an engine");
        assert!(self.watched.len() <= AGAIN_MAX, "too many watched actors");
    }
}

/// Jobs that one device may decode at once: twice the slots of the widest engine, the scripted one,
/// so that a thousand streams of each of two nodes run side by side.
const SLOTS_MAX: u32 = 4_096;
/// Jobs that may wait at one device: each holds a prompt in memory.
const QUEUE_MAX: u32 = 4_096;
/// Neighbours that are told again later: engine, router, observer and each network's publisher.
const AGAIN_MAX: usize = 3 + 64;
