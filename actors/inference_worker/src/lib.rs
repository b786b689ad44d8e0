//! InferenceWorker: runs the jobs of one device.
//!
//! # Role
//! Decides which jobs the device's engine works on. It accepts or refuses each job immediately,
//! queues jobs fairly (`queue.rs`), batches running jobs into steps, and tracks token positions.
//! Each device has one worker, which never recovers job state from a session or the engine. On a
//! device with model files, the scheduler stands in for the engine.
//!
//! It also copies KV caches; the tables omit those messages. It exports a cache with the asker's
//! permit (`exports.rs`), and imports one for a job that names a source (`imports.rs`, `race.rs`).
//! A follower job only fills the cache (`followers.rs`), and a background job yields to all others
//! (`background.rs`). A job may share its prefill with helpers, or be one (`sharing.rs`). The
//! three parts own their state, and `caches.rs` applies their decisions to the jobs.
//!
//! # Inputs
//! `inference_worker::Input`: jobs from sessions and requests, flow control and cancellation from
//! sinks, `Read` from requests ("sink ready" in the tables), engine events, `Attach` from
//! publishers, `Drain` from the node. Signals: Down of the engine, a sink, the router or the
//! observer; returned messages.
//!
//! # Output
//! The sink receives, in order: `Accepted`, optionally `Reused`, gapless `Tokens` from position
//! `resume.len()`, and exactly one `End` or `Refused`. A `Beacon` follows at most 400 ms after the
//! last reply, with `Waits` while the job is queued. Sinks that support them also receive the
//! engine's `Usage` and `Preview`, and its latest `Progress` after the next beacon. A zero-token
//! job ends after `Accepted`. The engine receives `Attach`, `Begin`, `Step` (one at a time) and
//! `End`. The router, publishers and observer receive the device's models and load. The router is
//! also notified when a member's job is queued or refused; the tables omit this.
//!
//! A job waits for a slot (queued), for the engine to accept its prompt (beginning), or for its
//! next token (running). In the tables, each output is a message: `begin`, `step`, `end`, `attach`
//! to the engine; `accepted`, `reused`, `tokens`, `done`, `beacon`, `waits` and the refusals
//! `busy`, `failed`, `draining`, `slow`, `mismatch`, `unsupported` to the sink; `local` to the
//! router; `models`, `load` to a publisher; `fact` to the observer (shown only in its rows).
//! Messages after `later` are sent at a deadline set by the input. An actor is absent if it does
//! not exist or cannot be started; a publisher is lost if it is gone, and busy if its mailbox was
//! full. Each cell applies to both remote and local sinks. The first input of an incarnation is
//! always started. An input with no row in a phase's tables has no output in that phase.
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
//! With a job, on a device with one slot. A queued job waits behind a running one; running jobs
//! have a step in flight; leaving means running after `Drain`:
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
//! Jobs on the engine <= slots; queued jobs <= `queue_max`; jobs per origin <= `per_origin_max`.
//! The last queue entries are reserved for origins with no queued job. At most one step is in
//! flight. A sink has one job, and its tokens have no gaps: a returned reply ends the job. There
//! are no jobs unless the engine is ready. After an abandoned prefill the engine must show
//! liveness; an empty step probes it if no other command does. An engine bound to a network gets no
//! jobs from other networks, and its models are not advertised to them. A job is refused while its
//! model has a helper or an upstream server outside the job's scope. Otherwise its sink gets
//! `Helpers` after `Accepted`, and whenever they change.
//!
//! # Failure
//! The worker itself never fails. A broken sink ends its job; a broken engine ends all jobs. Each
//! is refused with the reason, and the engine is reattached.
//!
//! # After restart
//! Jobs are lost: streams and requests watch the worker, end their jobs and retry elsewhere. Models
//! come from the engine's answer to `Attach`, which also drops the engine's old jobs. Publishers
//! reattach, which restores the networks. Reports are resent to the router and observer.

mod admission;
mod answers;
mod background;
mod caches;
mod engine;
mod exports;
mod followers;
mod imports;
mod jobs;
mod pace;
mod port;
mod queue;
mod race;
mod sharing;
mod transfer;
mod watched;

#[cfg(test)]
mod tests;

use admission::count;
use engine::{Engine, Models, Phase};
use exports::Exports;
use imports::Imports;
use jobs::{Entry, Stage};
use kernel::{Ctx, Deadline, Failure, Machine, Outbox, Reasons, Signal, View, Watched};
use messages::inference_worker::{Input, Seed, Sink};
use messages::observer::DeviceFact;
use messages::unserved::Unserved;
use messages::wire::Load;
use messages::wire::cache::Follow;
use messages::{Address, JobId, Label, NetworkId, Now};
use pace::Measured;
use port::Port;
use queue::Queue;
use serde::{Deserialize, Serialize};
use sharing::Sharing;
use std::collections::{BTreeMap, BTreeSet};
use watched::Report;

/// Runs the jobs of one device.
#[derive(Debug, Serialize, Deserialize)]
pub struct InferenceWorker {
    seed: Seed,
    port: Port,
    engine: Engine,
    /// Bounded by the slots plus the queue.
    jobs: BTreeMap<JobId, Entry>,
    queue: Queue,
    report: Report,
    measured: Measured,
    watched: Watched,
    draining: bool,
    finished: u64,
    exports: Exports,
    imports: Imports,
    sharing: Sharing,
    /// Counts the jobs rejected on arrival.
    refusals: Reasons,
}

impl InferenceWorker {
    /// Creates a worker. It uses no randomness and signs nothing.
    #[must_use]
    pub fn new(seed: Seed, _ctx: Ctx) -> Self {
        let seed = Seed {
            slots: seed.slots.clamp(1, SLOTS_MAX),
            queue_max: seed.queue_max.min(QUEUE_MAX),
            ..seed
        };
        let port = Port::of(&seed);
        Self {
            seed,
            port,
            engine: Engine::default(),
            jobs: BTreeMap::new(),
            queue: Queue::default(),
            report: Report::default(),
            measured: Measured::default(),
            watched: Watched::default(),
            draining: false,
            finished: 0,
            exports: Exports::new(port),
            imports: Imports::new(port),
            sharing: Sharing::new(port),
            refusals: Reasons::default(),
        }
    }

    /// Runs after every input: sends pending commands to the engine, then reports.
    fn settle(&mut self, now: Now, out: &mut Outbox) {
        self.fill_slots(now, out);
        self.advance_caches(now, out);
        self.ask_to_move(now, out);
        self.step(now, out);
        self.send_reports(now.mono, out);
    }

    fn load(&self) -> Load {
        let queued = self.queue.len();
        // A standby is always the only job, and any other job evicts it.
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

    /// The models available to new jobs; empty while draining.
    fn served(&self) -> Models {
        match self.engine.models() {
            Some(models) if !self.draining => models.clone(),
            Some(_) | None => Models::new(),
        }
    }

    /// The models advertised to a network. Includes models that are still loading, so that requests
    /// for them get a retry delay instead of an unknown-model error.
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
        let all = served.iter().chain(coming);
        Models::truncated(all.filter(|it| it.placed_for.allows(network)).cloned())
    }

    fn fact(&self) -> DeviceFact {
        let why_not = match &self.engine.phase {
            _ if self.draining => Some(Label::truncated("this computer is leaving")),
            Phase::Loading => Some(Label::truncated("loading")),
            Phase::Failed(why) => Some(Label::truncated(why)),
            Phase::Ready(_) => self.engine.note.clone(),
        };
        DeviceFact {
            is_loading: matches!(self.engine.phase, Phase::Loading) && !self.draining,
            ready: self.engine.models().is_some() && !self.draining,
            why_not,
            models: self.served(),
            load: self.load(),
            finished: self.finished,
        }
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
                if permit.source.node == self.seed.me {
                    self.exports.on_permit(now.mono, session, *permit, out);
                }
            }
            Input::Asked(peer, question) => self.on_asked(now.mono, (peer, question), out),
            Input::Answered(peer, question, it) => self.on_answered(now, (peer, question, it), out),
            Input::Link(link) => self.on_link(now.mono, &link, out),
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
        Deadline::earliest([
            Deadline::at(self.silent_at(), "the engine is silent"),
            self.watched.deadline(),
            Deadline::at(report, "load is told"),
            Deadline::at(self.measured.ends(), "what was measured is old"),
            self.jobs_deadline(),
            Deadline::at(self.exports.ends(), "a permit ends"),
            Deadline::at(self.imports.deadline(), "a copy is due"),
            Deadline::at(self.sharing.deadline(), "a shared batch is due"),
        ])
    }

    fn on_deadline(&mut self, now: Now, out: &mut Outbox) -> Result<(), Failure> {
        if self.silent_at().is_some_and(|at| at <= now.mono) {
            kernel::sometimes!(true, "worker: the engine is silent");
            self.give_up_engine(Unserved::new("the engine is not responding"), out);
            self.attach_engine(now, out);
        }
        if self.measured.ends().is_some_and(|at| at <= now.mono) {
            self.measured.forget_old(now.mono);
            self.report.urgent = true;
        }
        self.exports.expire(now.mono, out);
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
            ("caches copied", self.imports.copied().to_string()),
            ("batches from helpers", self.sharing.helped().to_string()),
            (
                "copies",
                (self.imports.jobs().len() + self.exports.snapshots() + self.sharing.jobs().len())
                    .to_string(),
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
        self.imports.invariants();
        let mut copying = self.imports.jobs().into_iter().chain(self.sharing.jobs());
        assert!(
            copying.all(|id| self.jobs.contains_key(&id)),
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
            // A zero-token job is complete as soon as its prompt is accepted.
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
        assert!(self.watched.len() <= RESYNCS_MAX, "too many watched actors");
    }
}

/// The most concurrent jobs per device: twice the slots of the widest engine (the scripted one), so
/// that two nodes can run a thousand streams each.
const SLOTS_MAX: u32 = 4_096;
/// The most queued jobs per device. Each holds a prompt in memory.
const QUEUE_MAX: u32 = 4_096;
/// The most pending resyncs: engine, router, observer and one publisher per network.
const RESYNCS_MAX: usize = 3 + 64;
