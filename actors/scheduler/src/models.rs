//! The state of each model of an engine, which model is loaded next, and which ones make room.

use crate::config::{LlamaConfig, Unfit, Wishes};
use crate::models::ModelFile;
use crate::protocol::Placed;
use messages::observer::ModelState;
use messages::splitter::Helper;
use messages::{Digest, ModelId, Wall};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

#[cfg(test)]
mod tests;

/// The models of an engine. One that is neither unfit nor resting has a process, or gets one soon.
#[derive(Debug, Default)]
pub(super) struct Models {
    /// The model that is being loaded, and how much of it is in memory, in permille.
    pub(super) loading: Option<(ModelId, u16)>,
    /// The models that are not served.
    pub(super) unfit: Unfit,
    /// The processes that run, until their memory is free.
    pub(super) processes: BTreeMap<ModelId, Process>,
    /// Where the loaded models are.
    pub(super) placed: BTreeMap<ModelId, Placed>,
    /// The models that their next request loads, each with its context.
    pub(super) resting: BTreeMap<ModelId, u32>,
    /// The resting models that are loaded without waiting for a request.
    woken: BTreeSet<ModelId>,
    /// The models that an earlier child served. Members wait a moment for them when it is lost.
    pub(super) known: BTreeSet<ModelId>,
    /// What goes where, or why a helper is waited for, if the engine's model is split.
    pub(super) split: Option<String>,
    /// Its helpers, and what their results depend on.
    pub(super) helper: Option<(Vec<Helper>, Digest)>,
    /// The models whose processes have failed with a draft model or an MTP head, until their user
    /// loads them again.
    pub(super) undrafted: BTreeSet<ModelId>,
    /// The models that saw nothing when they were last in memory.
    blind: BTreeSet<ModelId>,
    /// The models that their user loads, until they are in memory.
    wished: Vec<ModelId>,
    /// Models that have been in memory, and have once failed to load for a request.
    suspects: BTreeSet<ModelId>,
    /// The model that room is made for, those that leave for it, and whether they come back. The
    /// choice holds: requests for a leaving model would otherwise make another one the oldest.
    clearing: Option<(ModelId, Vec<ModelId>, bool)>,
    wishes: Wishes,
}

/// The process of a model.
#[derive(Debug, Default)]
pub(super) struct Process {
    /// Its build, and numbers that no other process has.
    pub(super) identity: (String, [u64; 3]),
    /// Whether it takes no more jobs, and ends.
    pub(super) is_closing: bool,
    /// Whether its files or its GPUs are not the configured ones any more.
    pub(super) is_outdated: bool,
    /// Whether it was given a draft model or an MTP head.
    pub(super) has_draft: bool,
    /// When it ends unless it gets a request; nothing if it stays.
    pub(super) unloads_at: Option<Wall>,
    /// What it takes of the device's memory at most.
    pub(super) bytes: u64,
    /// The models that it has left room for.
    planned_with: Vec<ModelId>,
}

/// What is to be done next.
#[derive(Debug)]
pub(super) enum Next {
    Nothing,
    /// This model is loaded. The configuration has those that it divides the memory with.
    Load(ModelId, Box<LlamaConfig>),
    /// These models make room for another one.
    MakeRoom {
        leaving: Vec<ModelId>,
        /// Whether they are loaded again, with less memory.
        come_back: bool,
        /// Whether a user has asked for that one, and not a request.
        is_wished: bool,
    },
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
    pub(super) fn follow(&mut self, old: &LlamaConfig, new: &LlamaConfig, wishes: Wishes) {
        let before = std::mem::replace(&mut self.wishes, wishes);
        let is_same = |model: &ModelFile, config: &LlamaConfig| {
            let other = config.model(model.id());
            other.is_some_and(|other| other.has_files_of(model))
        };
        for model in &old.models {
            if !is_same(model, new) {
                self.forget(model.id());
                self.split = None;
            }
            if let Some(process) = self.processes.get_mut(&model.id()) {
                process.is_outdated |= !is_same(model, new) || old.gpus != new.gpus;
            }
        }
        for model in &new.models {
            let id = model.id();
            if (old.model(id)).is_none_or(|it| it.projector != model.projector) {
                self.blind.remove(&id);
            }
            let is_unloaded = self.wishes.is_unloaded(id);
            let is_wanted = self.wishes.is_wanted_since(&before, id) && !is_unloaded;
            let is_changed = !is_same(model, old) || is_unloaded != before.is_unloaded(id);
            if is_changed || is_wanted {
                self.undrafted.remove(&id);
            }
            if is_changed || is_wanted && self.unfit.contains_key(&id) {
                self.forget(id);
                self.add(new, model);
                self.wished.extend((!self.is_absent(id)).then_some(id));
            }
            if is_wanted && self.resting.contains_key(&id) && self.woken.insert(id) {
                self.wished.push(id);
            }
        }
    }

    /// Chooses the next model to load. Models that their user loads come first, then those that
    /// jobs have `asked` for, then those that were used last. Those that find no room rest. One is
    /// loaded at a time: only then is the free memory known.
    pub(super) fn plan(&mut self, config: &LlamaConfig, asked: &[ModelId]) -> Next {
        let clearing = self.clearing.take();
        let is_loading =
            |(id, it): (&ModelId, &Process)| !it.is_closing && !self.placed.contains_key(id);
        if config.checked.is_some() || self.processes.iter().any(is_loading) {
            return Next::Nothing;
        }
        for model in &config.models {
            if self.is_to_load(model.id())
                && let Err(why) = model.unchanged()
            {
                self.leave_out(model.id(), ModelState::Failed, why);
            }
        }
        let asked = asked.iter().filter(|id| self.is_offered(config, **id));
        let mut first: Vec<ModelId> = self.wished.iter().chain(asked).copied().collect();
        first.retain(|id| !self.processes.contains_key(id));
        let others = self.by_use(config);
        if first.is_empty() && !others.iter().any(|id| self.is_to_load(*id)) {
            return Next::Nothing;
        }
        let mut together = config.together(first.iter().chain(&others).copied());
        for id in config.models.iter().map(ModelFile::id) {
            if !together.contains(&id) && self.is_to_load(id) {
                self.forget(id);
                self.rest_alone(config, id);
            }
        }
        if config.gpus.is_empty() {
            // Small models are ready soon. On GPUs the order decides who gets memory first.
            let bytes = |id: &ModelId| config.model(*id).map(ModelFile::bytes);
            together.sort_by_key(|id| (!first.contains(id), bytes(id)));
        }
        let mut wanted = together
            .iter()
            .filter(|id| first.contains(id) || self.is_to_load(**id));
        let Some(next) = wanted.clone().next() else {
            return Next::Nothing;
        };
        match wanted.find(|id| self.in_the_way(config, **id).is_none()) {
            Some(id) => self.load(config, *id, &together),
            None => self.make_room(config, *next, clearing),
        }
    }

    fn make_room(
        &mut self,
        config: &LlamaConfig,
        id: ModelId,
        before: Option<(ModelId, Vec<ModelId>, bool)>,
    ) -> Next {
        let runs = |model: &ModelId| self.processes.contains_key(model);
        let before = before.filter(|(model, leaving, _)| *model == id && leaving.iter().any(runs));
        let before = before.map(|(_, leaving, come_back)| (leaving, come_back));
        let Some((mut leaving, come_back)) = before.or_else(|| self.in_the_way(config, id)) else {
            return Next::Nothing;
        };
        self.clearing = Some((id, leaving.clone(), come_back));
        leaving.retain(|it| self.processes.get(it).is_some_and(|it| !it.is_closing));
        let is_wished = self.wished.contains(&id);
        match leaving.is_empty() {
            true => Next::Nothing,
            false => Next::MakeRoom {
                leaving,
                come_back,
                is_wished,
            },
        }
    }

    /// The models that memory is planned for: those in it first, then by their last use.
    fn by_use(&self, config: &LlamaConfig) -> Vec<ModelId> {
        let used = |id: &ModelId| config.keep_loaded.last_used(*id);
        let mut all: Vec<ModelId> = config.models.iter().map(ModelFile::id).collect();
        // A download that nobody has asked for takes no memory from the others.
        all.retain(|id| {
            !config.on_demand.contains(id)
                || used(id) > 0
                || !self.waits(*id) && self.is_offered(config, *id)
        });
        // What the user has unloaded stays in the plan if it fits, so that its memory stays free.
        all.sort_by_key(|id| {
            (
                !self.placed.contains_key(id),
                self.unfit.contains_key(id),
                Reverse(used(id)),
            )
        });
        all
    }

    /// The models that have to leave before this one has room, and whether they come back. Nothing
    /// if it has room, and none if it only waits for a process to end.
    fn in_the_way(&self, config: &LlamaConfig, id: ModelId) -> Option<(Vec<ModelId>, bool)> {
        let (model, taken) = (config.model(id)?, self.taken());
        let all = Vec::from_iter(self.processes.keys().copied().chain([id]));
        let are_together = taken.is_empty() || config.with_only(&all).holds_all();
        if are_together && (taken.is_empty() || config.has_room(model, &taken)) {
            return None;
        }
        if self.processes.values().any(|it| it.is_closing) {
            return Some((Vec::new(), false));
        }
        let mut leaving = Vec::from_iter(self.processes.keys().copied());
        if are_together {
            leaving.retain(|it| !self.processes[it].planned_with.contains(&id));
        } else {
            let loaded = self
                .by_use(config)
                .into_iter()
                .filter(|it| self.placed.contains_key(it));
            let staying = config.together([id].into_iter().chain(loaded));
            leaving.retain(|it| !staying.contains(it));
        }
        (!leaving.is_empty()).then_some((leaving, are_together))
    }

    fn load(&mut self, config: &LlamaConfig, id: ModelId, together: &[ModelId]) -> Next {
        let mut planned_with: Vec<ModelId> = self.processes.keys().copied().chain([id]).collect();
        for other in together
            .iter()
            .filter(|it| **it != id && !self.processes.contains_key(it))
        {
            planned_with.push(*other);
            if !config.with_only(&planned_with).holds_all() {
                planned_with.pop();
            }
        }
        let config = Box::new(config.with_only(&planned_with));
        let process = Process {
            planned_with,
            ..Process::default()
        };
        self.processes.insert(id, process);
        self.woken
            .extend(self.resting.contains_key(&id).then_some(id));
        Next::Load(id, config)
    }

    /// The bytes that each process takes.
    pub(super) fn taken(&self) -> Vec<u64> {
        self.processes.values().map(|it| it.bytes).collect()
    }

    /// Whether a model is to be loaded without a request, and has no process yet.
    fn is_to_load(&self, id: ModelId) -> bool {
        (!self.is_absent(id) || self.woken.contains(&id)) && !self.processes.contains_key(&id)
    }

    /// Whether a model stays on the disk until a request comes.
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

    /// A child has loaded its model.
    pub(super) fn on_placed(&mut self, id: ModelId, placed: Placed) {
        self.loading = None;
        self.forget(id);
        self.placed.insert(id, placed);
        self.blind.retain(|blind| *blind != id);
        self.blind.extend((!placed.sees).then_some(id));
    }

    /// Whether a model that is not in memory is expected to see: its projector may not load.
    pub(super) fn may_see(&self, model: &ModelFile) -> bool {
        model.projector.is_some() && !self.blind.contains(&model.id())
    }

    /// A child cannot load its model. If an earlier child could, and this one tried for a request,
    /// the next request tries again: there may be room then.
    pub(super) fn on_not_placed(&mut self, id: ModelId, why: String) {
        if self.tries_without_draft(id) {
            return;
        }
        if !self.is_read_again_for_jobs(id) {
            self.leave_out(id, ModelState::Failed, why);
        }
        self.woken.remove(&id);
    }

    /// No child can serve a model: it cannot be split, or the sandbox fails.
    pub(super) fn on_unservable(&mut self, id: ModelId, why: String) {
        self.leave_out(id, ModelState::Failed, why);
    }

    /// The helpers, if the engine's model is split.
    pub(super) fn helper(&self) -> &[Helper] {
        self.helper.as_ref().map_or(&[], |(helpers, _)| helpers)
    }

    /// A child takes no more jobs. Its model is offered meanwhile, and is loaded again if it
    /// `comes_back` and has room.
    pub(super) fn on_closing(&mut self, config: &LlamaConfig, id: ModelId, comes_back: bool) {
        (self.processes)
            .entry(id)
            .and_modify(|it| it.is_closing = true);
        self.loading.take_if(|(model, _)| *model == id);
        let Some(placed) = self.placed.remove(&id) else {
            return;
        };
        self.known.insert(id);
        if self.is_offered(config, id) {
            self.resting.insert(id, placed.room.context);
            self.woken.extend(comes_back.then_some(id));
        }
    }

    /// A child was lost while it loaded its model. One that has been in memory gets a second try.
    /// Returns whether the model is left out.
    pub(super) fn blame(&mut self, id: ModelId, why: &str) -> bool {
        if self.tries_without_draft(id) {
            return false;
        }
        let is_guilty = !self.is_read_again_for_jobs(id) || !self.suspects.insert(id);
        if is_guilty {
            self.leave_out(id, ModelState::Failed, why.to_owned());
        }
        self.woken.remove(&id);
        is_guilty
    }

    /// A model does not need its draft model, which may be what has failed.
    pub(super) fn tries_without_draft(&mut self, id: ModelId) -> bool {
        self.processes.get(&id).is_some_and(|it| it.has_draft) && self.undrafted.insert(id)
    }

    fn is_read_again_for_jobs(&self, id: ModelId) -> bool {
        self.known.contains(&id) && !self.wished.contains(&id) && self.resting.contains_key(&id)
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
const UNLOADED: &str = "it was unloaded on request";
/// Why no request loads a download: the computer would do nothing but read its disk.
const TOO_LARGE: &str =
    "it needs more memory than is free. To load it anyway, run `mesh-node models load`";
