//! What the worker knows of the engine, and which answers the engine owes.

use messages::limits::{MODELS_MAX, REASON_BYTES_MAX};
use messages::ports::engine::Stepped;
use messages::{JobId, Label, List, Micros, ModelAdvert, ModelId, Mono, NetworkId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// An engine that owes an answer and sends nothing for this long is taken for dead. One chunk of a
/// prompt on a slow processor takes seconds, and the engine beacons between chunks.
pub(crate) const SILENCE_MAX: Micros = Micros::from_secs(30);

/// The models that a device serves.
pub(crate) type Models = List<ModelAdvert, MODELS_MAX>;

/// Whether the engine serves.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) enum Phase {
    /// It was asked what it serves, and has not answered yet.
    #[default]
    Loading,
    /// It reported that it cannot serve, or was lost.
    Failed(Label<REASON_BYTES_MAX>),
    Ready(Models),
}

/// The engine as its worker sees it.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Engine {
    pub(crate) phase: Phase,
    /// Models that it reads, or will.
    pub(crate) coming: Models,
    /// A split model that has lost its helpers.
    pub(crate) waiting: Option<Box<ModelAdvert>>,
    /// The only network that may use its models. It holds across the engine's restarts.
    pub(crate) network: Option<NetworkId>,
    /// The note that users see about an engine that serves.
    pub(crate) note: Option<Label<REASON_BYTES_MAX>>,
    /// The jobs of the step that it owes, and whether each one's result is still wanted.
    step: Option<BTreeMap<JobId, bool>>,
    /// Whether a job was given up while its prompt was read. The engine may skip it without an
    /// answer, so only the answer to a later command shows that it is not stuck there.
    pub(crate) has_abandoned_prompt: bool,
    /// The time of its last sign of life, or of the first command that it owes an answer to.
    pub(crate) heard: Mono,
    /// The time of the last sign that the step progresses. An answer to a later command is no such
    /// sign.
    stepping: Mono,
    /// Prompts that were sent before the step, and are answered before it.
    ahead: usize,
    /// The number of signs of progress, which beacons carry.
    pub(crate) progress: u64,
    /// The last number in the engine's own beacons.
    steps: u64,
}

impl Engine {
    pub(crate) const fn models(&self) -> Option<&Models> {
        match &self.phase {
            Phase::Ready(models) => Some(models),
            Phase::Loading | Phase::Failed(_) => None,
        }
    }

    pub(crate) fn is_open_to(&self, network: NetworkId) -> bool {
        self.network.is_none_or(|only| only == network)
    }

    /// What it publishes about one model.
    pub(crate) fn advert(&self, model: ModelId) -> Option<&ModelAdvert> {
        self.models()?.iter().find(|advert| advert.model == model)
    }

    /// Whether it will serve a model that it does not serve yet.
    pub(crate) fn is_coming(&self, model: ModelId) -> bool {
        let mut coming = self.coming.iter().chain(self.waiting.as_deref());
        self.advert(model).is_none() && coming.any(|advert| advert.model == model)
    }

    /// The engine answered something.
    pub(crate) const fn answered(&mut self, now: Mono) {
        self.heard = now;
        self.progress += 1;
    }

    /// The engine answered a prompt. Answers come in order: only the answers to prompts that were
    /// sent before the step show that the step progresses.
    pub(crate) const fn began(&mut self, now: Mono) {
        self.answered(now);
        if self.ahead > 0 {
            self.ahead -= 1;
            self.stepping = now;
        }
    }

    /// The engine's loop runs. A beacon with an unchanged number is a sign of life, but no
    /// progress.
    pub(crate) const fn beacon(&mut self, now: Mono, steps: u64) {
        self.heard = now;
        self.stepping = now;
        if self.steps != steps {
            self.steps = steps;
            self.progress += 1;
        }
    }

    /// The engine has done a part of the work that it owes.
    pub(crate) const fn advanced(&mut self, now: Mono) {
        self.answered(now);
        self.stepping = now;
    }

    /// The engine changed phase: it answers nothing that was asked before.
    pub(crate) fn enter(&mut self, phase: Phase) {
        if !matches!(phase, Phase::Ready(_)) {
            self.step = None;
            self.has_abandoned_prompt = false;
        }
        self.waiting.take_if(|_| !matches!(phase, Phase::Failed(_)));
        self.note = None;
        self.coming = Models::new();
        self.phase = phase;
    }

    /// Whether it owes a step.
    pub(crate) const fn is_stepping(&self) -> bool {
        self.step.is_some()
    }

    /// The engine is asked for a step of these jobs. Its answer comes after the prompts that were
    /// given up, and after those that it still reads.
    pub(crate) fn step(&mut self, now: Mono, jobs: &[JobId], ahead: usize) {
        self.has_abandoned_prompt = false;
        self.stepping = now;
        self.ahead = ahead;
        self.step = Some(jobs.iter().map(|job| (*job, true)).collect());
    }

    /// Nobody wants this job's part of the step any more.
    pub(crate) fn discard_result(&mut self, job: JobId) {
        if let Some(wanted) = self.step.as_mut().and_then(|step| step.get_mut(&job)) {
            *wanted = false;
        }
    }

    /// Takes the answer to the outstanding step. Returns the parts that are still wanted, each
    /// once, or nothing if it answers another step.
    pub(crate) fn stepped(&mut self, mut parts: Vec<Stepped>) -> Vec<Stepped> {
        let answers = |step: &mut BTreeMap<JobId, bool>| {
            parts.is_empty() || parts.iter().any(|part| step.contains_key(&part.job))
        };
        let mut left = self.step.take_if(answers).unwrap_or_default();
        parts.retain(|part| left.remove(&part.job).unwrap_or(false));
        parts
    }

    /// When the engine is taken for dead, if it owes an answer (`owes`: to something other than a
    /// step).
    pub(crate) fn silent_at(&self, owes: bool) -> Option<Mono> {
        let step = self.step.is_some().then_some(self.stepping);
        let other = (self.has_abandoned_prompt || owes).then_some(self.heard);
        let since = step.into_iter().chain(other).min()?;
        Some(since + SILENCE_MAX)
    }

    /// The jobs of the outstanding step whose results are wanted.
    pub(crate) fn wanted(&self) -> impl Iterator<Item = JobId> + '_ {
        let step = self.step.iter().flatten();
        step.filter(|(_, wanted)| **wanted).map(|(job, _)| *job)
    }
}
