//! Which model is loaded next, and which ones make room for it.

use crate::model::{Child, Model, State};
use messages::ModelId;
use messages::memory::{Footprint, MemoryKind};
use messages::ports::processes::{Plan, Start};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Models {
    /// Those of the plan in its order, then those that only have a process left.
    pub(crate) all: Vec<Model>,
    /// The last plan, without its models.
    pub(crate) plan: Plan,
    /// The choice holds: requests for a leaving model would otherwise make another one the oldest.
    eviction: Option<Eviction>,
    /// Counts requests and plans.
    clock: u64,
}

/// Models that make room for another one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Eviction {
    wanted: ModelId,
    pub(crate) leaving: Vec<ModelId>,
    /// Whether they are loaded again, with less memory.
    pub(crate) come_back: bool,
    /// Whether a user has asked for the model, and not a request.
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

    /// Takes the next plan. Nobody waits for the models of the first one in particular.
    pub(crate) fn follow(&mut self, mut plan: Plan, is_first: bool) {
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

    /// All processes have ended with their driver.
    pub(crate) fn on_driver_lost(&mut self) {
        for model in &mut self.all {
            model.state = State::Queued;
            (model.history.draft_failed, model.history.projector_failed) = (false, false);
            model.reset();
        }
        self.forget_unplanned();
    }

    /// Chooses the next model to load. Those that their user loads come first, then those that jobs
    /// have `asked` for, then those that were used last. Those without room rest. One is loaded at
    /// a time, because only then is the free memory known.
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
            // Small models are ready soon. On GPUs the order decides who gets memory first.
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

    /// The models that somebody waits for, and that could be started.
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

    /// The models that memory is planned for: those in it first, then by their last use.
    fn by_use(&self) -> Vec<ModelId> {
        // A download that nobody has asked for takes no memory from the others. What the user has
        // unloaded stays in the plan if it fits, so that its memory stays free.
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

    /// The models that have to leave before this one has room, and whether they come back. `None`
    /// if it has room, and an empty list if it only waits for a process to end.
    fn in_the_way(&self, id: ModelId) -> Option<(Vec<ModelId>, bool)> {
        let (model, taken) = (self.footprint(id)?, self.taken());
        if self.plan.is_split && !taken.is_empty() {
            // The splitter has one run for each device.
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
