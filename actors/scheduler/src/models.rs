//! Decides which model to load next and which to evict for it.

use crate::model::{Child, Model, State};
use messages::ModelId;
use messages::memory::{Footprint, MemoryKind};
use messages::ports::processes::{DevicePlan, Start};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Models {
    /// Planned models in plan order, then unplanned ones that still have a process.
    pub(crate) all: Vec<Model>,
    /// The last plan, without its models.
    pub(crate) plan: DevicePlan,
    /// Kept across reviews, or requests for an evicted model would change the LRU victim.
    eviction: Option<Eviction>,
    /// Logical clock, advanced by each request and plan.
    clock: u64,
}

/// Models to evict so that another can load.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Eviction {
    wanted: ModelId,
    pub(crate) leaving: Vec<ModelId>,
    /// Whether they are reloaded afterwards with less memory.
    pub(crate) come_back: bool,
    /// Whether a user triggered the load, rather than a request.
    pub(crate) is_wished: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Next {
    Nothing,
    Load(Box<Start>),
    Evict(Eviction),
}

impl Models {
    pub(crate) fn get(&self, id: ModelId) -> Option<&Model> {
        self.all.iter().find(|it| it.id() == id)
    }

    pub(crate) fn get_mut(&mut self, id: ModelId) -> Option<&mut Model> {
        self.all.iter_mut().find(|it| it.id() == id)
    }

    pub(crate) fn planned(&self) -> impl Iterator<Item = &Model> + Clone {
        self.all.iter().filter(|it| it.is_planned)
    }

    /// The models that have a process.
    pub(crate) fn running(&self) -> impl Iterator<Item = &Model> {
        self.all.iter().filter(|it| it.taken().is_some())
    }

    pub(crate) fn is_offered(&self, id: ModelId) -> bool {
        self.get(id).is_some_and(Model::is_offered)
    }

    pub(crate) fn on_request(&mut self, id: ModelId) {
        self.clock += 1;
        let clock = self.clock;
        if let Some(model) = self.get_mut(id) {
            model.history.used = clock;
        }
    }

    /// Applies a new plan. Models in the first plan do not count as user-requested.
    pub(crate) fn follow(&mut self, mut plan: DevicePlan, is_first: bool) {
        self.clock += 1;
        let mut old = std::mem::take(&mut self.all);
        for mut spec in std::mem::take(&mut plan.models) {
            let known = old.extract_if(.., |it| it.id() == spec.id).next();
            spec.changes.files |= known.is_none();
            let mut model = known.unwrap_or_else(|| Model::new(spec.clone()));
            model.follow(spec, self.clock);
            if is_first {
                model.reset();
            }
            self.all.push(model);
        }
        old.iter_mut().for_each(|it| it.is_planned = false);
        self.all.append(&mut old);
        for model in self
            .all
            .iter_mut()
            .filter(|it| plan.has_new_gpus || !it.is_planned)
        {
            model
                .child_mut()
                .into_iter()
                .for_each(|it| it.is_outdated = true);
        }
        self.plan = plan;
        self.forget_unplanned();
    }

    pub(crate) fn forget_unplanned(&mut self) {
        self.all.retain(|it| it.is_planned || it.taken().is_some());
    }

    /// Resets all models, since their processes died with the driver.
    pub(crate) fn on_driver_lost(&mut self) {
        for model in &mut self.all {
            model.state = State::Queued;
            (model.history.draft_failed, model.history.projector_failed) = (false, false);
            model.reset();
        }
        self.forget_unplanned();
    }

    /// Picks the next model to load: user-requested first, then those in `asked`, then the most
    /// recently used. Models that do not fit become `Resting`. Loads run one at a time, because
    /// free memory is unknown during a load.
    pub(crate) fn next(&mut self, asked: &[ModelId]) -> Next {
        let eviction = self.eviction.take();
        // This includes a process that was stopped before it had loaded.
        let is_loading = |it: &Model| it.taken() == Some(0) && it.loaded().is_none();
        let first = self.urgent(asked);
        let is_done = first.is_empty() && !self.all.iter().any(|it| it.state == State::Queued);
        if is_done
            || self.plan.checking.is_some()
            || self.plan.obstacle.is_some()
            || self.all.iter().any(is_loading)
        {
            return Next::Nothing;
        }
        let mut together = self.together(first.iter().copied().chain(self.by_use()));
        let queued = self.all.iter_mut().filter(|it| it.state == State::Queued);
        queued
            .filter(|it| !together.contains(&it.id()))
            .for_each(Model::rest);
        if self.plan.budget.kind == MemoryKind::Main {
            // Load small models first, as they are quick. On GPUs the order decides who gets
            // memory.
            together
                .sort_by_key(|id| (!first.contains(id), self.footprint(*id).map(|it| it.bytes)));
        }
        let is_queued = |id| self.get(id).is_some_and(|it| it.state == State::Queued);
        let wanted = together.iter().copied();
        let mut wanted = wanted.filter(|id| first.contains(id) || is_queued(*id));
        match (
            wanted.clone().find(|id| self.in_the_way(*id).is_none()),
            wanted.next(),
        ) {
            (Some(id), _) => self.load(id, &together),
            (None, Some(id)) => self.evict_for(id, eviction),
            (None, None) => Next::Nothing,
        }
    }

    /// Startable models that a user or a job is waiting for.
    fn urgent(&self, asked: &[ModelId]) -> Vec<ModelId> {
        let mut all = Vec::from_iter(self.all.iter().filter(|it| it.wished.is_some()));
        all.sort_by_key(|it| it.wished);
        all.extend(asked.iter().filter_map(|id| self.get(*id)));
        all.retain(|it| matches!(it.state, State::Queued | State::Resting));
        all.into_iter().map(Model::id).collect()
    }

    fn evict_for(&mut self, id: ModelId, before: Option<Eviction>) -> Next {
        let runs = |id: &ModelId| self.running().any(|it| it.id() == *id);
        let before = before.filter(|it| it.wanted == id && it.leaving.iter().any(runs));
        let before = before.map(|it| (it.leaving, it.come_back));
        let Some((leaving, come_back)) = before.or_else(|| self.in_the_way(id)) else {
            return Next::Nothing;
        };
        let is_wished = self.get(id).is_some_and(|it| it.wished.is_some());
        let mut eviction = Eviction {
            wanted: id,
            leaving,
            come_back,
            is_wished,
        };
        self.eviction = Some(eviction.clone());
        eviction
            .leaving
            .retain(|id| self.get(*id).and_then(Model::child).is_some());
        match eviction.leaving.is_empty() {
            true => Next::Nothing,
            false => Next::Evict(eviction),
        }
    }

    /// Models to budget memory for: loaded ones first, then the most recently used.
    fn by_use(&self) -> Vec<ModelId> {
        // A download that was never requested reserves no memory. A model that the user unloaded
        // keeps its reservation if it fits.
        let mut all = Vec::from_iter(self.planned().filter(|it| {
            let is_wanted = it.is_offered() && *it.settled() != State::Resting;
            !it.spec.is_on_demand || it.history.used > 0 || is_wanted
        }));
        all.sort_by_key(|it| {
            (
                it.loaded().is_none(),
                !it.is_offered(),
                Reverse(it.history.used),
            )
        });
        all.into_iter().map(Model::id).collect()
    }

    /// The models to evict for this one, and whether they are reloaded afterwards. `None` if it
    /// fits, and an empty list if it only has to wait for a process to exit.
    fn in_the_way(&self, id: ModelId) -> Option<(Vec<ModelId>, bool)> {
        let (model, taken) = (self.footprint(id)?, self.taken());
        if self.plan.is_split && !taken.is_empty() {
            // The splitter supports one run per device.
            return Some((self.running().map(Model::id).collect(), false));
        }
        let are_together = self.holds(self.running().map(Model::id).chain([id]));
        if taken.is_empty() || are_together && self.plan.budget.has_room(&model, &taken) {
            return None;
        }
        if self.all.iter().any(Model::is_stopping) {
            return Some((Vec::new(), false));
        }
        let is_loaded = |id: &ModelId| self.get(*id).and_then(Model::loaded).is_some();
        let staying = self.together(
            [id].into_iter()
                .chain(self.by_use().into_iter().filter(is_loaded)),
        );
        let stays = |it: &Model| match are_together {
            true => it.child().is_some_and(|it| it.planned_with.contains(&id)),
            false => staying.contains(&it.id()),
        };
        let leaving = Vec::from_iter(self.running().filter(|it| !stays(it)).map(Model::id));
        (!leaving.is_empty()).then_some((leaving, are_together))
    }

    fn load(&mut self, id: ModelId, others: &[ModelId]) -> Next {
        let mut together = Vec::from_iter(self.running().map(Model::id).chain([id]));
        for other in others {
            if !together.contains(other) && self.holds(together.iter().chain([other]).copied()) {
                together.push(*other);
            }
        }
        let mut taken = self.taken();
        taken.retain(|bytes| *bytes > 0);
        let Some(model) = self.get_mut(id) else {
            return Next::Nothing;
        };
        let checks_files = model.state == State::Queued;
        model.state = State::Starting(Child {
            planned_with: together.clone(),
            ..Child::default()
        });
        let may_draft = !model.history.draft_failed;
        Next::Load(Box::new(Start {
            model: id,
            together,
            taken,
            may_draft,
            gpu_fault: model.history.gpu_fault.clone(),
            checks_files,
        }))
    }

    fn taken(&self) -> Vec<u64> {
        self.all.iter().filter_map(Model::taken).collect()
    }

    fn footprint(&self, id: ModelId) -> Option<Footprint> {
        self.get(id)
            .filter(|it| it.is_planned)
            .map(|it| it.spec.footprint)
    }

    fn holds(&self, models: impl Iterator<Item = ModelId>) -> bool {
        self.plan
            .budget
            .holds(&Vec::from_iter(models.filter_map(|id| self.footprint(id))))
    }

    fn together(&self, models: impl Iterator<Item = ModelId>) -> Vec<ModelId> {
        self.plan
            .budget
            .together(models.filter_map(|id| Some((id, self.footprint(id)?))))
    }
}
