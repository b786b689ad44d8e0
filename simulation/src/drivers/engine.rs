//! A simulated engine with scripted tokens and configurable timing.
//!
//! It can fail like a real engine: hang, stall temporarily, prefill slowly, or crash and reload.

pub(crate) mod caches;
pub(crate) mod prefill;
mod sharing;
mod split;

use super::DriverOut;
use crate::event::{Driven, Time};
use crate::models::Model;
use crate::scenario::values::span;
use kernel::{Exit, scripted};
use messages::limits::MODELS_MAX;
use messages::ports::engine::{Command, Drawn, Event, Stepped};
use messages::unserved::Unserved;
use messages::{
    Address, DeviceId, Digest, EndReason, Job, JobId, Label, List, Message, Micros, ModelAdvert,
    ModelId, Refusal, inference_worker,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The duration of a prefill chunk, which is also the interval between progress reports.
const CHUNK_US: u64 = 250_000;
/// The error reported when the engine's process dies.
const PROCESS_LOST: &str = "the engine's process was killed";

/// A fault to inject into an engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EngineFault {
    /// No fault: the engine works normally.
    #[serde(rename = "well")]
    None,
    /// The engine accepts commands but never replies, until it restarts or the fault is cleared.
    #[serde(rename = "wedged")]
    Wedge,
    /// The process dies and its jobs are lost. The engine then restarts and reloads.
    #[serde(rename = "crashed")]
    Crash,
    /// The engine stalls for this long, then resumes.
    #[serde(rename = "stalled")]
    Stall(#[serde(with = "span")] Micros),
    /// Each prefill takes this long, with progress reports along the way.
    SlowPrefill(#[serde(with = "span")] Micros),
    /// The engine tokenises prompts differently from other engines.
    OtherTokens,
    /// The engine reports no token ids, so no other engine can resume its responses.
    NoTokenIds,
    /// The model accepts images.
    Sees,
    /// The KV cache format is incompatible with other engines.
    OtherCache,
    /// The context is limited to this many tokens.
    Context(u32),
    /// The engine advertises 63 extra models. Engines given the same number share the same set.
    ManyModels(u16),
}

/// The properties of a device.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Device {
    /// The model served by this device.
    pub(crate) model: Model,
    pub(crate) step_us: u64,
    /// Extra step time for each additional job in the batch.
    pub(crate) further_us: u64,
    pub(crate) prefill_us: u64,
    /// Prefill time for the first prompt token. If 0, costs are independent of context length.
    pub(crate) token_us: u64,
    pub(crate) other_tokens: bool,
    pub(crate) no_token_ids: bool,
    pub(crate) sees: bool,
    pub(crate) other_cache: bool,
    pub(crate) context: Option<u32>,
    pub(crate) many_models: Option<u16>,
}

impl Device {
    /// Applies the persistent part of a fault.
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

/// One incarnation of a device's engine.
#[derive(Debug, Default)]
pub(crate) struct Engine {
    id: DeviceId,
    device: Device,
    /// The time at which loading completes.
    loaded: Time,
    /// The most recent work id. Ids are unique across incarnations.
    ticks: u64,
    under_way: BTreeMap<u64, Work>,
    /// The number of completed chunks and steps.
    chunks: u64,
    jobs: BTreeMap<JobId, Progress>,
    /// Digests of the cached prompts.
    cached: BTreeSet<Digest>,
    caches: caches::Caches,
    /// A step deferred because all its jobs are waiting for cache transfers.
    held_step: Option<Vec<JobId>>,
    stall: Option<Stall>,
    split: Option<split::Split>,
    /// Whether the engine is hung: it accepts commands but never replies.
    pub(crate) wedged: bool,
    /// Tokens generated since startup.
    pub(crate) drawn: u64,
}

/// An ongoing engine stall.
#[derive(Debug, Default)]
struct Stall {
    until: Time,
    /// Commands received during the stall.
    told: Vec<Command>,
    /// Work that came due during the stall.
    works: Vec<Work>,
}

#[derive(Clone, Debug)]
enum Work {
    Load,
    Step(Vec<JobId>),
    /// A prefill in progress, with its remaining time.
    Read(Box<Job>, u64),
    /// A progress report during a long step.
    Beacon,
    /// A progress report while a shared prefill waits.
    Held,
    /// The end of a stall.
    Resume,
    /// A heartbeat while a split model waits for its helper.
    Beat,
    /// A split model retries its search for a helper.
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
    moving: caches::TransferState,
    sharing: sharing::Sharing,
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

    /// Configures the engine to run a split model.
    pub(crate) fn split(&mut self, model: messages::splitter::Model) {
        self.split = Some(split::Split::new(model));
    }

    pub(crate) fn command(&mut self, now: Time, command: Command, out: &mut DriverOut) {
        if let Some(stall) = &mut self.stall {
            return stall.told.push(command);
        }
        self.track_audiences(&command, out);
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
                let why = Unserved::new(PROCESS_LOST);
                self.event(Event::Failed { why }, out);
                let exit = Exit::Failed(PROCESS_LOST.to_owned());
                out.leaves_down.push((Address::Engine(self.id), exit));
            }
        }
        if offered != self.device.adverts() && now >= self.loaded {
            self.is_ready(out);
        }
    }

    /// Handles the timer of a work item.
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

    /// The number of commands queued during a stall.
    pub(crate) fn untold(&self) -> usize {
        self.stall.as_ref().map_or(0, |stall| stall.told.len())
    }

    #[cfg(test)]
    pub(crate) fn is_idle(&self) -> bool {
        self.under_way.is_empty()
    }

    /// Schedules work, or completes it immediately if `span` is zero.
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
            Work::Held => {
                self.beacon(out);
                self.beacon_while_held(out);
            }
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
        self.report_batches(out);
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
        // The worker ignores results for a job that ended during the step.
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
        // An incompatible engine resumes with the wrong text.
        let seed = self.device.model.seed(job.sampling.seed);
        let progress = Progress {
            prefill: prefill::Prefill::default(),
            moving: caches::TransferState::default(),
            sharing: sharing::Sharing::of(&job),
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

    /// Completes one prefill chunk, or drops the prefill if its job was cancelled.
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
        if job.options.transfer.source.is_none() {
            self.announce_sharing(job.id, out);
        }
        self.wake(out);
    }

    fn event(&self, event: Event, out: &mut DriverOut) {
        if !self.wedged {
            let input = inference_worker::Input::Engine(event);
            let from = Address::Engine(self.id);
            out.tell(from, Message::Worker(self.id, input));
        }
    }
}
