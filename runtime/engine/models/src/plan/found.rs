//! The models that a node should serve, as found on disk.

use crate::files::{SpeakerModel, placed_target};
use crate::{Checked, ModelFile, Unserved};
use messages::ModelId;
use messages::library::Inventory;
use messages::placer::PlacedFor;
use std::collections::{BTreeMap, BTreeSet};

/// A node's models, and those that failed. A failure does not affect other models.
#[derive(Clone, Debug, Default)]
pub struct Found {
    pub(super) models: Vec<ModelFile>,
    pub(super) on_demand: BTreeSet<ModelId>,
    pub(super) unserved: Vec<Unserved>,
    /// Hashing progress, while some models still have provisional ids.
    pub checked: Option<Checked>,
    /// Advice by model name, such as which computers it could be split with.
    pub advice: BTreeMap<String, String>,
}

impl Found {
    /// Collects an inventory's models. `files` maps each entry's reference to its file.
    pub fn of(inventory: &Inventory, files: &BTreeMap<String, ModelFile>) -> Self {
        let mut found = Self::default();
        for entry in &inventory.entries {
            // An unloaded duplicate releases its name, and its file may be deleted.
            let is_replaced = entry.is_unloaded && !inventory.is_unloaded(entry.file.id);
            match files.get(&entry.file.reference).filter(|_| !is_replaced) {
                Some(model) if entry.is_on_demand => found.offer(model.clone()),
                Some(model) => found.add(model.clone()),
                None => {}
            }
        }
        for model in &mut found.models {
            // The user's own weights may be served with a network's projector.
            let projector = model.projector().and_then(|(path, _)| placed_target(path));
            let of_projector = PlacedFor::of(projector.iter().filter_map(|it| it.to_str()));
            model.placed_for = match inventory.placed_for(model.id()) {
                own if own == PlacedFor::default() => of_projector,
                placed => placed,
            };
        }
        let failed = inventory.failed.iter().map(|failed| Unserved {
            name: failed.name.clone(),
            why: failed.why.clone(),
        });
        found.unserved = failed.collect();
        found
    }

    /// Adds a model that loads at startup, memory permitting.
    pub(super) fn add(&mut self, model: ModelFile) {
        self.on_demand.remove(&model.id());
        self.insert(model);
    }

    /// Adds a model that loads on its first request.
    fn offer(&mut self, model: ModelFile) {
        if self.model(model.id()).is_none() {
            self.on_demand.insert(model.id());
        }
        self.insert(model);
    }

    /// Deduplicates by digest, so identical weights load once regardless of file name.
    fn insert(&mut self, mut model: ModelFile) {
        let mut models = self.models.iter_mut();
        let Some(known) = models.find(|known| known.digest == model.digest) else {
            return self.models.push(model);
        };
        if known.name != model.name && !known.also.contains(&model.name) {
            known.also.push(model.name.clone());
        }
        known.modelfiles.append(&mut model.modelfiles);
        // Refresh the entry if its file was replaced or a projector has since appeared.
        let has_gained = known.unchanged_projector().is_none() && model.projector().is_some();
        // The user's own projector lets other networks use the model too.
        let is_placed = |it: &ModelFile| it.projector().map(|it| placed_target(it.0).is_some());
        let is_freed = (is_placed(known), is_placed(&model)) == (Some(true), Some(false));
        if has_gained || is_freed || known.unchanged().is_err() {
            model.name.clone_from(&known.name);
            model.also.clone_from(&known.also);
            model.modelfiles.clone_from(&known.modelfiles);
            *known = model;
        }
    }

    /// The model with this id.
    pub fn model(&self, id: ModelId) -> Option<&ModelFile> {
        self.models.iter().find(|model| model.id() == id)
    }

    fn is_on_demand(&self, id: ModelId) -> bool {
        self.on_demand.contains(&id)
    }

    /// Assigns the diarisation model to every speech model.
    pub fn set_speakers(&mut self, file: Option<&SpeakerModel>) {
        for model in self.models.iter_mut().filter(|it| it.header.hears()) {
            model.speakers = file.cloned();
        }
    }

    /// Keeps only the models that match the predicate.
    pub fn retain(&mut self, such: impl Fn(&ModelFile) -> bool) {
        self.models.retain(such);
    }

    /// All models that can be served.
    pub fn all(&self) -> impl Iterator<Item = &ModelFile> {
        self.models.iter()
    }

    /// The models that load at startup.
    pub fn served(&self) -> impl Iterator<Item = &ModelFile> {
        self.models
            .iter()
            .filter(|model| !self.is_on_demand(model.id()))
    }

    /// Whether any model loads at startup.
    pub fn serves_any(&self) -> bool {
        self.models.len() > self.on_demand.len()
    }

    pub(super) fn refuse(&mut self, name: String, why: String) {
        tracing::warn!("{name} is not served: {why}");
        self.unserved.push(Unserved { name, why });
    }
}
