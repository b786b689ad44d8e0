//! The state of each model of an engine, and which models the next child loads.

use crate::config::{LlamaConfig, Unfit, Wishes};
use crate::models::ModelFile;
use crate::protocol::Placed;
use messages::observer::ModelState;
use messages::{Digest, ModelId};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

#[cfg(test)]
mod tests;

/// The models of an engine. One that is in none of these lists is loaded by the running child, or
/// by the next one.
#[derive(Debug, Default)]
pub(super) struct Models {
    /// The model that is being loaded, and how much of it is in memory, in permille.
    pub(super) loading: Option<(ModelId, u16)>,
    /// The models that are not served.
    pub(super) unfit: Unfit,
    /// Where the loaded models are.
    pub(super) placed: BTreeMap<ModelId, Placed>,
    /// The models that their next request loads, each with its context.
    pub(super) resting: BTreeMap<ModelId, u32>,
    /// The resting models that are loaded without waiting for a request.
    pub(super) woken: BTreeSet<ModelId>,
    /// The models that an earlier child served. Members wait a moment for them when it is lost.
    pub(super) known: BTreeSet<ModelId>,
    /// The running child's build, and numbers that no other child has.
    pub(super) child: (String, [u64; 3]),
    /// What goes where, or why a helper is waited for, if the engine's model is split.
    pub(super) split: Option<String>,
    /// The name of its helper, and what that one's results depend on.
    pub(super) helper: Option<(String, Digest)>,
    /// When the running child ends unless it gets a request; nothing if it stays.
    pub(super) unloads_at: Option<messages::Wall>,
    /// The models that saw nothing when they were last in memory.
    blind: BTreeSet<ModelId>,
    /// The models of the running child.
    planned: Vec<ModelId>,
    /// The models that their user loads, until they are in memory.
    wished: Vec<ModelId>,
    /// The models for whose jobs the running child was started.
    asked: Vec<ModelId>,
    /// Models that were being loaded when a child with jobs ended.
    suspects: BTreeSet<ModelId>,
    wishes: Wishes,
}

/// When a change of the configuration or of the user's wishes needs another child.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Restart {
    Never,
    AfterAnswers,
    /// The user wants the memory back.
    Now,
}

impl Models {
    pub(super) fn new(config: &LlamaConfig) -> Self {
        let mut models = Self {
            wishes: config.wishes(),
            known: config.keep_loaded.ever_loaded(),
            ..Self::default()
        };
        for model in &config.models {
            models.add(config, model);
        }
        models
    }

    /// The wishes that were followed last.
    pub(super) const fn wishes(&self) -> &Wishes {
        &self.wishes
    }

    /// Follows the change from one configuration to the next, and to these wishes.
    pub(super) fn follow(
        &mut self,
        old: &LlamaConfig,
        new: &LlamaConfig,
        wishes: Wishes,
    ) -> Restart {
        let before = std::mem::replace(&mut self.wishes, wishes);
        let mut restart = if old.gpus == new.gpus {
            Restart::Never
        } else {
            Restart::AfterAnswers
        };
        let is_same = |model: &ModelFile, config: &LlamaConfig| {
            let other = config.model(model.id());
            other.is_some_and(|other| other.has_files_of(model))
        };
        for gone in old.models.iter().filter(|model| !is_same(model, new)) {
            self.forget(gone.id());
            if self.planned.contains(&gone.id()) {
                restart = Restart::AfterAnswers;
            }
        }
        for model in &new.models {
            let id = model.id();
            if old
                .model(id)
                .is_none_or(|it| it.projector != model.projector)
            {
                self.blind.remove(&id);
            }
            let is_unloaded = self.wishes.is_unloaded(id);
            let is_wanted = self.wishes.is_wanted_since(&before, id) && !is_unloaded;
            let is_changed = !is_same(model, old) || is_unloaded != before.is_unloaded(id);
            if is_changed || is_wanted && self.unfit.contains_key(&id) {
                self.forget(id);
                self.add(new, model);
                if is_unloaded && self.planned.contains(&id) {
                    restart = Restart::Now;
                } else if !self.is_absent(id) {
                    self.wished.push(id);
                    restart = restart.max(Restart::AfterAnswers);
                }
            }
            if is_wanted && self.resting.contains_key(&id) && self.woken.insert(id) {
                self.wished.push(id);
                restart = restart.max(Restart::AfterAnswers);
            }
        }
        restart
    }

    /// Chooses the models of the next child, and returns its configuration. Models that their user
    /// loads come first, then those that jobs wait for, then those that were used last. Those that
    /// find no room rest.
    pub(super) fn plan(&mut self, config: &LlamaConfig, asked: &[ModelId]) -> LlamaConfig {
        for model in &config.models {
            let id = model.id();
            let is_read = !self.is_absent(id) || self.woken.contains(&id);
            if is_read && let Err(why) = model.unchanged() {
                self.leave_out(id, ModelState::Failed, why);
            }
        }
        let used = |id: &ModelId| config.keep_loaded.last_used(*id);
        let mut others: Vec<ModelId> = config.models.iter().map(ModelFile::id).collect();
        // A download that nobody has asked for takes no memory from the others.
        others.retain(|id| !config.on_demand.contains(id) || used(id) > 0);
        // What the user has unloaded stays in the plan if it fits, so that its memory stays free.
        others.sort_by_key(|id| (self.unfit.contains_key(id), Reverse(used(id))));
        let offered = asked.iter().filter(|id| self.is_offered(config, **id));
        self.asked = offered.copied().collect();
        let first = self.wished.iter().chain(&self.asked).copied();
        let mut together = config.together(first.chain(others));
        self.wished.retain(|id| together.contains(id));
        if config.gpus.is_empty() {
            // Small models are ready soon. On GPUs the order decides who gets memory first.
            let bytes = |id: &ModelId| config.model(*id).map(ModelFile::bytes);
            together.sort_by_key(|id| (!self.asked.contains(id), bytes(id)));
        }
        for model in &config.models {
            if !together.contains(&model.id()) && !self.is_absent(model.id()) {
                self.rest_alone(config, model.id());
            }
        }
        let asked = self.asked.iter();
        self.woken
            .extend(asked.filter(|id| self.resting.contains_key(id)));
        self.woken.retain(|id| together.contains(id));
        self.planned.clone_from(&together);
        self.planned.retain(|id| !self.unfit.contains_key(id));
        if self.all_rest(config) {
            self.planned.clear();
        }
        config.with_only(&together)
    }

    /// The models of the running child; none if no child is needed.
    pub(super) fn planned(&self) -> &[ModelId] {
        &self.planned
    }

    /// Whether the running child has yet to load a model that its user wants.
    pub(super) fn is_loading_wished(&self) -> bool {
        self.wished.iter().any(|id| self.planned.contains(id))
    }

    /// Whether the child leaves a model on the disk until a request comes.
    pub(super) fn waits(&self, id: ModelId) -> bool {
        self.resting.contains_key(&id) && !self.woken.contains(&id)
    }

    /// Whether a job may name this model.
    pub(super) fn is_offered(&self, config: &LlamaConfig, id: ModelId) -> bool {
        config.model(id).is_some() && !self.unfit.contains_key(&id)
    }

    /// Whether all models that can be served wait for a request.
    pub(super) fn all_rest(&self, config: &LlamaConfig) -> bool {
        let mut models = config.models.iter();
        self.woken.is_empty() && models.all(|model| self.is_absent(model.id()))
    }

    /// The child has loaded a model.
    pub(super) fn on_placed(&mut self, id: ModelId, placed: Placed) {
        self.loading = None;
        self.forget(id);
        self.placed.insert(id, placed);
        self.blind.retain(|blind| *blind != id);
        self.blind.extend((!placed.sees).then_some(id));
    }

    /// Whether a model that is not in memory is expected to see: its projector may not load.
    pub(super) fn may_see(&self, config: &LlamaConfig, model: &ModelFile) -> bool {
        config.sees(model) && !self.blind.contains(&model.id())
    }

    /// The child cannot load a model. If an earlier child could, and this one tried for a request,
    /// the next request tries again: there may be room then.
    pub(super) fn on_not_placed(&mut self, id: ModelId, why: String) {
        self.loading = None;
        if !self.is_read_again_for_jobs(id) {
            self.leave_out(id, ModelState::Failed, why);
        }
        self.woken.remove(&id);
    }

    /// No child can serve a model: it cannot be split, or the sandbox fails.
    pub(super) fn on_unservable(&mut self, id: ModelId, why: String) {
        self.leave_out(id, ModelState::Failed, why);
    }

    /// The name of the helper, if the engine's model is split.
    pub(super) fn helper(&self) -> Option<&str> {
        self.helper.as_ref().map(|(name, _)| &**name)
    }

    /// The child has ended without a fault. Its models are offered meanwhile, and the next child
    /// loads them again if they are `wanted` and have room.
    pub(super) fn on_ended(&mut self, are_wanted: bool) {
        for (id, placed) in std::mem::take(&mut self.placed) {
            self.known.insert(id);
            if !self.unfit.contains_key(&id) {
                self.resting.insert(id, placed.context);
                self.woken.extend(are_wanted.then_some(id));
            }
        }
        self.loading = None;
        self.planned.clear();
    }

    /// The child was ended with its jobs, or is lost. The next child loads its models again.
    pub(super) fn on_cut(&mut self) {
        self.known.extend(std::mem::take(&mut self.placed).keys());
        self.loading = None;
        self.planned.clear();
    }

    /// A child was lost while it loaded this model. A job of another model may have ended it, but
    /// that is unlikely to happen twice. Returns whether the model is left out.
    pub(super) fn blame(&mut self, id: ModelId, had_jobs: bool, why: &str) -> bool {
        let is_guilty = !(had_jobs || self.is_read_again_for_jobs(id)) || !self.suspects.insert(id);
        if is_guilty {
            self.leave_out(id, ModelState::Failed, why.to_owned());
        }
        self.woken.remove(&id);
        is_guilty
    }

    fn is_read_again_for_jobs(&self, id: ModelId) -> bool {
        let is_asked = self.resting.contains_key(&id) && self.asked.contains(&id);
        self.known.contains(&id) && !self.wished.contains(&id) && (is_asked || self.waits(id))
    }

    fn is_absent(&self, id: ModelId) -> bool {
        self.unfit.contains_key(&id) || self.resting.contains_key(&id)
    }

    /// Gives a model the state with which it begins.
    fn add(&mut self, config: &LlamaConfig, model: &ModelFile) {
        let id = model.id();
        if self.wishes.is_unloaded(id) {
            self.leave_out(id, ModelState::Unloaded, UNLOADED.to_owned());
        } else if let Err(why) = model.unchanged() {
            self.leave_out(id, ModelState::Failed, why);
        } else if config.on_demand.contains(&id) && config.is_too_large(model) {
            self.leave_out(id, ModelState::Unloaded, TOO_LARGE.to_owned());
        } else if config.on_demand.contains(&id) {
            self.rest_alone(config, id);
        }
    }

    fn rest_alone(&mut self, config: &LlamaConfig, id: ModelId) {
        self.resting.insert(id, config.with_only(&[id]).context(0));
    }

    fn leave_out(&mut self, id: ModelId, state: ModelState, why: String) {
        self.forget(id);
        self.unfit.insert(id, (state, why));
    }

    fn forget(&mut self, id: ModelId) {
        self.unfit.remove(&id);
        self.resting.remove(&id);
        self.woken.remove(&id);
        self.suspects.remove(&id);
        self.wished.retain(|wished| *wished != id);
    }
}

/// Why a model is not served that its user has unloaded.
const UNLOADED: &str = "its user has unloaded it";
/// Why no request loads a download: the computer would do nothing but read its disk.
const TOO_LARGE: &str =
    "it is larger than the free memory; `mesh-node models load` loads it all the same";
