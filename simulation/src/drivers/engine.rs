//! An engine whose tokens are scripted and whose time is configured.
//!
//! It fails as engines do: it accepts commands without an answer, stalls for a while, reads prompts
//! slowly, or loses its process and has to load again.

pub(crate) mod caches;
pub(crate) mod prefill;
mod split;

use super::DriverOut;
use crate::event::{Driven, Time};
use crate::models::Model;
use crate::scenario::values::span;
use kernel::{Exit, scripted};
use messages::limits::MODELS_MAX;
use messages::ports::engine::{Command, Drawn, Event, Stepped};
use messages::{
    Address, DeviceId, Digest, EndReason, Job, JobId, Label, List, Message, Micros, ModelAdvert,
    ModelId, Refusal, inference_worker,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Time between two progress reports of an engine that reads a long prompt: one chunk of it.
const CHUNK_US: u64 = 250_000;
/// How the loss of an engine's process is reported.
const PROCESS_LOST: &str = "the engine's process was killed";

/// The fault of an engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EngineFault {
    /// None: the engine works as it was built.
    #[serde(rename = "well")]
    None,
    /// It accepts commands without an answer, until it is restarted or the fault ends.
    #[serde(rename = "wedged")]
    Wedge,
    /// Its process ends. Its jobs are lost, and it is started and loaded again.
    #[serde(rename = "crashed")]
    Crash,
    /// It stalls for this long, and then continues.
    #[serde(rename = "stalled")]
    Stall(#[serde(with = "span")] Micros),
    /// From now on it takes this long to read a prompt, and reports its progress meanwhile.
    SlowPrefill(#[serde(with = "span")] Micros),
    /// From now on it reads each prompt as other tokens than other engines do.
    OtherTokens,
    /// From now on it gives no token ids, so that no other engine can go on with its answers.
    NoTokenIds,
    /// From now on its model takes pictures.
    Sees,
    /// From now on its caches have another format than those of other engines.
    OtherCache,
    /// From now on its context has only so many tokens.
    Context(u32),
    /// From now on it also offers 63 other models. Engines with the same number offer the same.
    ManyModels(u16),
}

/// The properties of a device.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Device {
    /// The model that it serves.
    pub(crate) model: Model,
    pub(crate) step_us: u64,
    /// What each further job adds to a step.
    pub(crate) further_us: u64,
    pub(crate) prefill_us: u64,
    /// The time for a prompt's first token. With 0, no cost depends on the context.
    pub(crate) token_us: u64,
    pub(crate) other_tokens: bool,
    pub(crate) no_token_ids: bool,
    pub(crate) sees: bool,
    pub(crate) other_cache: bool,
    pub(crate) context: Option<u32>,
    pub(crate) many_models: Option<u16>,
}

impl Device {
    /// Sets what a fault changes for good.
    pub(crate) const fn set(&mut self, fault: EngineFault) {
        match fault {
            EngineFault::None => {
                self.prefill_us = 0;
                (self.other_tokens, self.no_token_ids) = (false, false);
            }
            EngineFault::SlowPrefill(span) => self.prefill_us = span.0,
            EngineFault::OtherTokens => self.other_tokens = true,
            EngineFault::NoTokenIds => self.no_token_ids = true,
            EngineFault::Sees => self.sees = true,
            EngineFault::OtherCache => self.other_cache = true,
            EngineFault::Context(tokens) => self.context = Some(tokens),
            EngineFault::ManyModels(series) => self.many_models = Some(series),
            EngineFault::Wedge | EngineFault::Crash | EngineFault::Stall(_) => {}
        }
    }

    fn adverts(&self) -> List<ModelAdvert, MODELS_MAX> {
        let mut advert = self.model.advert();
        advert.compute.resumable &= !self.no_token_ids;
        advert.lineage.sees = self.sees;
        advert.context = self.context.unwrap_or(advert.context);
        let other = |name: String| ModelAdvert {
            model: ModelId(Digest::of("another model", &[name.as_bytes()]).0),
            name: Label::truncated(&name),
            ..self.model.advert()
        };
        let series = self.many_models.into_iter();
        let names = series.flat_map(|it| (1..MODELS_MAX).map(move |n| format!("model-{it}-{n}")));
        List::truncated([advert].into_iter().chain(names.map(other)))
    }
}

/// The engine of one device, in one of its incarnations.
#[derive(Debug, Default)]
pub(crate) struct Engine {
    id: DeviceId,
    device: Device,
    /// When it has loaded and can serve.
    loaded: Time,
    /// The id of the latest work in progress. No two incarnations use the same ids.
    ticks: u64,
    under_way: BTreeMap<u64, Work>,
    /// The number of completed chunks and steps.
    chunks: u64,
    jobs: BTreeMap<JobId, Progress>,
    /// The prompts that it has read.
    cached: BTreeSet<Digest>,
    caches: caches::Caches,
    /// A step whose jobs all wait for their caches.
    held_step: Option<Vec<JobId>>,
    stall: Option<Stall>,
    split: Option<split::Split>,
    /// Whether it accepts commands without an answer.
    pub(crate) wedged: bool,
    /// Tokens drawn since it started.
    pub(crate) drawn: u64,
}

/// A time in which the engine stands still.
#[derive(Debug, Default)]
struct Stall {
    until: Time,
    /// The commands that it received meanwhile.
    told: Vec<Command>,
    /// The work that would have been done meanwhile.
    works: Vec<Work>,
}

#[derive(Clone, Debug)]
enum Work {
    Load,
    Step(Vec<JobId>),
    /// A prompt that is being read, and the time that this still takes.
    Read(Box<Job>, u64),
    /// A part of a long step.
    Beacon,
    /// The end of a stall.
    Resume,
    /// A split model waits for its helper.
    Beat,
    /// A split model looks for a helper again.
    Split,
}

#[derive(Debug)]
struct Progress {
    seed: u64,
    position: u32,
    /// The position at which the text ends.
    end: u32,
    /// The position at which the context is full.
    room: u32,
    prefill: prefill::Prefill,
    moving: caches::Moving,
}

impl Engine {
    pub(crate) fn new(id: DeviceId, device: Device, loaded: Time, incarnation: u64) -> Self {
        Self {
            id,
            device,
            loaded,
            ticks: incarnation << 32,
            ..Self::default()
        }
    }

    /// Its model is split.
    pub(crate) fn split(&mut self, model: messages::splitter::Model) {
        self.split = Some(split::Split::new(model));
    }

    pub(crate) fn command(&mut self, now: Time, command: Command, out: &mut DriverOut) {
        if let Some(stall) = &mut self.stall {
            return stall.told.push(command);
        }
        if let Some(split) = &mut self.split {
            split.audiences.on_command(&command);
        }
        match command {
            Command::Attach => {
                self.jobs.clear();
                self.under_way.clear();
                self.held_step = None;
                self.start(self.loaded.saturating_sub(now), Work::Load, out);
                self.attach_split(out);
            }
            Command::Split(run, update) => self.on_update(run, update, out),
            Command::Processes(_) => {}
            Command::Begin(job) => self.begin(job, out),
            Command::Step(jobs) => self.step(jobs, out),
            Command::End(job) => {
                self.end(job);
                self.wake(out);
            }
            Command::Cache(_, command) => self.on_cache(command, out),
        }
    }

    pub(crate) fn fault(&mut self, now: Time, fault: EngineFault, out: &mut DriverOut) {
        let offered = self.device.adverts();
        self.device.set(fault);
        match fault {
            EngineFault::None => {
                self.wedged = false;
                if let Some(stall) = &mut self.stall {
                    stall.until = now;
                    self.later(0, Work::Resume, out);
                }
            }
            EngineFault::Wedge => self.wedged = true,
            EngineFault::SlowPrefill(_)
            | EngineFault::OtherTokens
            | EngineFault::NoTokenIds
            | EngineFault::OtherCache
            | EngineFault::Context(_)
            | EngineFault::ManyModels(_)
            | EngineFault::Sees => {}
            EngineFault::Stall(span) => {
                let stall = self.stall.get_or_insert_default();
                stall.until = stall.until.max(now + span.0);
                self.later(span.0, Work::Resume, out);
            }
            EngineFault::Crash => {
                self.jobs.clear();
                let why = Label::truncated(PROCESS_LOST);
                self.event(Event::Failed { why }, out);
                let exit = Exit::Failed(PROCESS_LOST.to_owned());
                out.leaves_down.push((Address::Engine(self.id), exit));
            }
        }
        if offered != self.device.adverts() && now >= self.loaded {
            self.is_ready(out);
        }
    }

    /// Some work has taken its time.
    pub(crate) fn tick(&mut self, now: Time, tick: u64, out: &mut DriverOut) {
        let Some(work) = self.under_way.remove(&tick) else {
            return;
        };
        if let Some(stall) = self.stall.as_mut().filter(|stall| now < stall.until) {
            if !matches!(work, Work::Resume) {
                return stall.works.push(work);
            }
            let left = stall.until - now;
            return self.later(left, work, out);
        }
        let Stall { told, works, .. } = self.stall.take().unwrap_or_default();
        for command in told {
            self.command(now, command, out);
        }
        for work in works {
            self.done(work, out);
        }
        self.done(work, out);
    }

    pub(crate) fn jobs(&self) -> usize {
        self.jobs.len()
    }

    /// The number of commands that wait while it is stalled.
    pub(crate) fn untold(&self) -> usize {
        self.stall.as_ref().map_or(0, |stall| stall.told.len())
    }

    #[cfg(test)]
    pub(crate) fn is_idle(&self) -> bool {
        self.under_way.is_empty()
    }

    /// Starts work, which may take no time at all.
    fn start(&mut self, span: u64, work: Work, out: &mut DriverOut) {
        match span {
            0 => self.done(work, out),
            span => self.later(span, work, out),
        }
    }

    fn later(&mut self, span: u64, work: Work, out: &mut DriverOut) {
        self.ticks += 1;
        self.under_way.insert(self.ticks, work);
        out.later.push((span, Driven::Engine(self.id, self.ticks)));
    }

    fn done(&mut self, work: Work, out: &mut DriverOut) {
        match work {
            Work::Load => self.is_ready(out),
            Work::Step(jobs) => self.step_when_helped(jobs, out),
            Work::Beat => self.beat(out),
            Work::Split => self.ensure_run(out),
            Work::Read(job, left) => self.read(job, left, out),
            Work::Beacon => self.beacon(out),
            Work::Resume => {}
        }
    }

    fn beacon(&mut self, out: &mut DriverOut) {
        self.chunks += 1;
        let steps = self.chunks;
        self.event(Event::Beacon { steps }, out);
    }

    fn finish_step(&mut self, jobs: Vec<JobId>, out: &mut DriverOut) {
        self.chunks += 1;
        self.report_prefills(out);
        self.announce_caches(out);
        let stepped = jobs.into_iter().map(|job| self.draw(job)).collect();
        self.event(Event::Stepped(stepped), out);
    }

    fn is_ready(&self, out: &mut DriverOut) {
        if self.split.as_ref().is_some_and(|it| !it.is_helped()) {
            return;
        }
        let mut models = self.device.adverts().into_vec();
        let helpers = self.split.iter().flat_map(|it| &it.helpers).copied();
        for advert in &mut models {
            advert.details.split.helpers = messages::List::truncated(helpers.clone());
        }
        let models = messages::List::truncated(models);
        self.event(Event::Ready { models }, out);
    }

    fn draw(&mut self, job: JobId) -> Stepped {
        // Of a job that ended while the step ran, the worker ignores what is reported.
        let progress = self.jobs.get_mut(&job);
        let drawn = match progress.filter(|progress| progress.position < progress.end) {
            Some(it) if !it.prefill.is_done() || it.moving.is_held => Drawn::Later,
            Some(it) if it.moving.follows || it.position >= it.room => {
                Drawn::End(EndReason::Length)
            }
            Some(progress) => {
                let token = scripted::token(progress.seed, progress.position);
                progress.position += 1;
                self.drawn += 1;
                Drawn::Token(token)
            }
            None => Drawn::End(EndReason::Stop),
        };
        Stepped { job, drawn }
    }

    fn begin(&mut self, job: Box<Job>, out: &mut DriverOut) {
        let prompt = u32::try_from(job.prompt.len() / scripted::BYTES_PER_TOKEN);
        let prompt = prompt.unwrap_or(u32::MAX);
        let context = self.device.context.unwrap_or(scripted::CONTEXT_TOKENS);
        if prompt >= context {
            let why = Refusal::ContextExceeded { context, prompt };
            return self.event(Event::Rejected { job: job.id, why }, out);
        }
        let is_unseen = |bytes: &bytes::Bytes| bytes.is_empty() || !self.device.sees;
        if job.options.media.contents().any(is_unseen) {
            let why = Refusal::Unsupported(Label::truncated("it does not see the picture"));
            return self.event(Event::Rejected { job: job.id, why }, out);
        }
        // An engine that is not fit to go on with an answer goes on with a wrong text.
        let seed = self.device.model.seed(job.sampling.seed);
        let progress = Progress {
            prefill: prefill::Prefill::default(),
            moving: caches::Moving::default(),
            seed: match self.device.other_tokens && !job.resume.is_empty() {
                true => !seed,
                false => seed,
            },
            position: match self.device.no_token_ids {
                true => 0,
                false => u32::try_from(job.resume.len()).unwrap_or(u32::MAX),
            },
            room: context.saturating_sub(scripted::prompt(&job.prompt).1),
            end: match job.max_tokens {
                Some(_) => scripted::CONTEXT_TOKENS,
                None => scripted::ANSWER_TOKENS,
            },
        };
        self.jobs.insert(job.id, progress);
        let left = self.device.prefill_us;
        let chunk = left.min(CHUNK_US);
        self.start(chunk, Work::Read(job, left - chunk), out);
    }

    /// A chunk of a prompt is read. If its job was cancelled, it is dropped.
    fn read(&mut self, job: Box<Job>, left: u64, out: &mut DriverOut) {
        if !self.jobs.contains_key(&job.id) {
            return;
        }
        if left > 0 {
            self.beacon(out);
            let chunk = left.min(CHUNK_US);
            return self.later(chunk, Work::Read(job, left - chunk), out);
        }
        let (mut prompt, prompt_tokens) = scripted::prompt(&job.prompt);
        if self.device.other_tokens {
            prompt = Digest::of("other tokens", &[&prompt.0]);
        }
        let began = Event::Began {
            job: job.id,
            prompt,
            prompt_tokens,
        };
        self.event(began, out);
        self.begin_prefill(&job, out);
        self.begin_moving(&job, out);
    }

    fn event(&self, event: Event, out: &mut DriverOut) {
        if !self.wedged {
            let input = inference_worker::Input::Engine(event);
            let from = Address::Engine(self.id);
            out.tell(from, Message::Worker(self.id, input));
        }
    }
}
