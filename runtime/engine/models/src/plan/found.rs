//! The models that a node is to serve, as they were found on the disk.

use crate::files::SpeakerModel;
use crate::{Checked, ModelFile, Unserved};
use messages::ModelId;
use messages::library::Inventory;
use std::collections::{BTreeMap, BTreeSet};

/// The models of a node, and those that cannot be served, which do not affect the others.
#[derive(Clone, Debug, Default)]
pub struct Found {
    pub(super) models: Vec<ModelFile>,
    /// Those of them that only a request loads.
    pub(super) on_demand: BTreeSet<ModelId>,
    pub(super) unserved: Vec<Unserved>,
    /// The progress of the digests, while some models have provisional ids.
    pub checked: Option<Checked>,
    /// With whom the models of these names would fit.
    pub advice: BTreeMap<String, String>,
}

impl Found {
    /// The models of an inventory. `files` has the file of each entry.
    pub fn of(inventory: &Inventory, files: &BTreeMap<String, ModelFile>) -> Self {
        let mut found = Self::default();
        for entry in &inventory.entries {
            // An unloaded copy gives its name up, and its file may be deleted.
            let is_replaced = entry.is_unloaded && !inventory.is_unloaded(entry.file.id);
            match files.get(&entry.file.reference).filter(|_| !is_replaced) {
                Some(model) if entry.is_on_demand => found.offer(model.clone()),
                Some(model) => found.add(model.clone()),
                None => {}
            }
        }
        let failed = inventory.failed.iter().map(|failed| Unserved {
            name: failed.name.clone(),
            why: failed.why.clone(),
        });
        found.unserved = failed.collect();
        found
    }

    /// Adds a model that is loaded at the start, if it has room.
    pub(super) fn add(&mut self, model: ModelFile) {
        self.on_demand.remove(&model.id());
        self.insert(model);
    }

    /// Adds a model that its first request loads.
    fn offer(&mut self, model: ModelFile) {
        if self.model(model.id()).is_none() {
            self.on_demand.insert(model.id());
        }
        self.insert(model);
    }

    /// The same weights are in memory once, whatever their files are called.
    fn insert(&mut self, mut model: ModelFile) {
        let mut models = self.models.iter_mut();
        let Some(known) = models.find(|known| known.digest == model.digest) else {
            return self.models.push(model);
        };
        if known.name != model.name && !known.also.contains(&model.name) {
            known.also.push(model.name.clone());
        }
        known.modelfiles.append(&mut model.modelfiles);
        // Its file was deleted and is there again, or its projector has come since.
        let has_gained = known.unchanged_projector().is_none() && model.projector().is_some();
        if has_gained || known.unchanged().is_err() {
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

    /// Gives each model that transcribes speech this speaker model.
    pub fn set_speakers(&mut self, file: Option<&SpeakerModel>) {
        for model in self.models.iter_mut().filter(|it| it.header.hears()) {
            model.speakers = file.cloned();
        }
    }

    /// Keeps only such models.
    pub fn retain(&mut self, such: impl Fn(&ModelFile) -> bool) {
        self.models.retain(such);
    }

    /// All models that can be served.
    pub fn all(&self) -> impl Iterator<Item = &ModelFile> {
        self.models.iter()
    }

    /// The models that are loaded at the start.
    pub fn served(&self) -> impl Iterator<Item = &ModelFile> {
        self.models
            .iter()
            .filter(|model| !self.is_on_demand(model.id()))
    }

    /// Whether some model is loaded at the start.
    pub fn serves_any(&self) -> bool {
        self.models.len() > self.on_demand.len()
    }

    pub(super) fn refuse(&mut self, name: String, why: String) {
        tracing::warn!("{name} is not served: {why}");
        self.unserved.push(Unserved { name, why });
    }
}
