//! Tracks the engine's state and its unanswered commands.

use messages::limits::{MODELS_MAX, REASON_BYTES_MAX};
use messages::ports::engine::Stepped;
use messages::unserved::Unserved;
use messages::{JobId, Label, List, Micros, ModelAdvert, ModelId, Mono, NetworkId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// An engine that stays silent this long with a command in flight is presumed dead. A prefill chunk
/// takes seconds on a slow CPU, and the engine sends beacons between chunks.
pub(crate) const SILENCE_MAX: Micros = Micros::from_secs(30);

/// The models that a device serves.
pub(crate) type Models = List<ModelAdvert, MODELS_MAX>;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) enum Phase {
    /// The engine has not answered `Attach` yet.
    #[default]
    Loading,
    /// The engine reported a failure or was lost.
    Failed(Unserved),
    Ready(Models),
}

/// The worker's view of its engine.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Engine {
    pub(crate) phase: Phase,
    /// Models that are loading or queued for loading.
    pub(crate) coming: Models,
    /// A split model that has lost its helpers.
    pub(crate) waiting: Option<Box<ModelAdvert>>,
    /// The only network allowed to use the models. Survives engine restarts.
    pub(crate) network: Option<NetworkId>,
    /// A user-visible note about a ready engine.
    pub(crate) note: Option<Label<REASON_BYTES_MAX>>,
    /// The jobs of the step in flight, and whether each result is still needed.
    step: Option<BTreeMap<JobId, bool>>,
    /// Whether a job was cancelled during prefill. The engine may skip it silently, so only a reply
    /// to a later command proves that the engine is not stuck on it.
    pub(crate) has_abandoned_prompt: bool,
    /// When the engine last responded, or when the first unanswered command was sent.
    pub(crate) heard: Mono,
    /// When the current step last made progress. Replies to later commands do not count.
    stepping: Mono,
    /// The number of prompts queued ahead of the current step.
    ahead: usize,
    /// A progress counter, sent in beacons.
    pub(crate) progress: u64,
    /// The step count in the engine's last beacon.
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

    pub(crate) fn advert(&self, model: ModelId) -> Option<&ModelAdvert> {
        self.models()?.iter().find(|advert| advert.model == model)
    }

    /// Whether the model is not served yet, but will be.
    pub(crate) fn is_coming(&self, model: ModelId) -> bool {
        let mut coming = self.coming.iter().chain(self.waiting.as_deref());
        self.advert(model).is_none() && coming.any(|advert| advert.model == model)
    }

    /// Records a reply from the engine.
    pub(crate) const fn answered(&mut self, now: Mono) {
        self.heard = now;
        self.progress += 1;
    }

    /// Records a reply to a prompt. Replies arrive in order, so only prompts sent before the step
    /// count as progress of the step.
    pub(crate) const fn began(&mut self, now: Mono) {
        self.answered(now);
        if self.ahead > 0 {
            self.ahead -= 1;
            self.stepping = now;
        }
    }

    /// Records a beacon. An unchanged step count shows liveness but not progress.
    pub(crate) const fn beacon(&mut self, now: Mono, steps: u64) {
        self.heard = now;
        self.stepping = now;
        if self.steps != steps {
            self.steps = steps;
            self.progress += 1;
        }
    }

    /// Records partial progress on an unanswered command.
    pub(crate) const fn advanced(&mut self, now: Mono) {
        self.answered(now);
        self.stepping = now;
    }

    /// Changes phase. An engine that is not ready will not answer earlier commands.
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

    pub(crate) const fn is_stepping(&self) -> bool {
        self.step.is_some()
    }

    /// Records the start of a step. The engine answers it after all abandoned and pending prompts.
    pub(crate) fn step(&mut self, now: Mono, jobs: &[JobId], ahead: usize) {
        self.has_abandoned_prompt = false;
        self.stepping = now;
        self.ahead = ahead;
        self.step = Some(jobs.iter().map(|job| (*job, true)).collect());
    }

    /// Marks the job's result in the current step as unwanted.
    pub(crate) fn discard_result(&mut self, job: JobId) {
        if let Some(wanted) = self.step.as_mut().and_then(|step| step.get_mut(&job)) {
            *wanted = false;
        }
    }

    /// Completes the step in flight and returns the results that are still needed, without
    /// duplicates. Returns nothing if the reply is for another step.
    pub(crate) fn stepped(&mut self, mut parts: Vec<Stepped>) -> Vec<Stepped> {
        let answers = |step: &mut BTreeMap<JobId, bool>| {
            parts.is_empty() || parts.iter().any(|part| step.contains_key(&part.job))
        };
        let mut left = self.step.take_if(answers).unwrap_or_default();
        parts.retain(|part| left.remove(&part.job).unwrap_or(false));
        parts
    }

    /// The time at which the engine is presumed dead, if a command is unanswered. `owes` covers
    /// commands other than a step.
    pub(crate) fn silent_at(&self, owes: bool) -> Option<Mono> {
        let step = self.step.is_some().then_some(self.stepping);
        let other = (self.has_abandoned_prompt || owes).then_some(self.heard);
        let since = step.into_iter().chain(other).min()?;
        Some(since + SILENCE_MAX)
    }

    /// The jobs in the current step whose results are still needed.
    pub(crate) fn wanted(&self) -> impl Iterator<Item = JobId> + '_ {
        let step = self.step.iter().flatten();
        step.filter(|(_, wanted)| **wanted).map(|(job, _)| *job)
    }
}
