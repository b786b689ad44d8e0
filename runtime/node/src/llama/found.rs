//! The models that a node is to serve, as they were found on the disk.

use driver_llama::{Checked, ModelFile, Surveyed, Unserved, survey};
use messages::ModelId;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The models of a node, and those that cannot be served, which do not affect the others.
#[derive(Clone, Debug, Default)]
pub(crate) struct Found {
    pub(super) models: Vec<ModelFile>,
    /// Those of them that only a request loads.
    pub(super) on_demand: BTreeSet<ModelId>,
    pub(super) unserved: Vec<Unserved>,
    /// The progress of the digests, while some models have provisional ids.
    pub(super) checked: Option<Checked>,
    /// With whom the models of these names would fit.
    pub(crate) advice: BTreeMap<String, String>,
}

/// Models whose files take a while to be digested.
#[derive(Debug)]
pub(crate) struct Unchecked {
    models: Vec<Surveyed>,
    checked: Checked,
}

/// The provisional model for each file, and the digested one.
type Digested = Vec<(ModelFile, Result<ModelFile, String>)>;

impl Unchecked {
    /// Reads the files.
    pub(crate) fn digest(self, home: &Path) -> Digested {
        let one = |model: Surveyed| (model.provisional.clone(), model.digest(home, &self.checked));
        self.models.into_iter().map(one).collect()
    }
}

/// Finds the models that the user names. If more than `at_once` bytes must be read for their
/// digests, the models have provisional ids, and the work is returned with them.
pub(crate) fn find_models(
    references: &[String],
    home: &Path,
    at_once: u64,
) -> (Found, Option<Unchecked>) {
    let (mut found, mut models) = (Found::default(), Vec::new());
    for reference in references {
        match survey(reference, home) {
            Ok(model) => {
                found.add(model.provisional.clone());
                models.push(model);
            }
            Err(why) => {
                // The path is in the reason, where there is one. A name may hold dots.
                let name = reference.rsplit('/').next().unwrap_or(reference);
                let name = name.strip_suffix(".gguf").unwrap_or(name);
                found.refuse(name.to_owned(), why);
            }
        }
    }
    let unread = models.iter().map(|model| model.unread(home)).sum();
    let checked = Checked::of(unread);
    found.checked = Some(checked.clone());
    let unchecked = Unchecked { models, checked };
    if unread > at_once {
        return (found, Some(unchecked));
    }
    found.settle(unchecked.digest(home));
    (found, None)
}

impl Found {
    /// Replaces the provisional models. Those that were added meanwhile stay behind them.
    pub(crate) fn settle(&mut self, digested: Digested) {
        let mut later = std::mem::take(&mut self.models);
        let on_demand = std::mem::take(&mut self.on_demand);
        self.checked = None;
        for (provisional, model) in digested {
            later.retain(|model| model.digest != provisional.digest);
            match model {
                Ok(model) => self.add(model),
                Err(why) => self.refuse(provisional.name, why),
            }
        }
        for model in later {
            if on_demand.contains(&model.id()) {
                self.offer(model);
            } else {
                self.add(model);
            }
        }
    }

    /// Adds a model that is loaded at the start, if it has room.
    pub(crate) fn add(&mut self, model: ModelFile) {
        self.on_demand.remove(&model.id());
        self.insert(model);
    }

    /// Adds a model that its first request loads.
    pub(crate) fn offer(&mut self, model: ModelFile) {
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
        // Its file was deleted and is there again, or its projector has come since.
        let has_gained = known.unchanged_projector().is_none() && model.projector().is_some();
        if has_gained || known.unchanged().is_err() {
            model.name.clone_from(&known.name);
            model.also.clone_from(&known.also);
            *known = model;
        }
    }

    pub(crate) fn model(&self, id: ModelId) -> Option<&ModelFile> {
        self.models.iter().find(|model| model.id() == id)
    }

    pub(crate) fn is_on_demand(&self, id: ModelId) -> bool {
        self.on_demand.contains(&id)
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &ModelFile> {
        self.models.iter()
    }

    /// The models that are loaded at the start.
    pub(crate) fn served(&self) -> impl Iterator<Item = &ModelFile> {
        self.models
            .iter()
            .filter(|model| !self.is_on_demand(model.id()))
    }

    /// Whether some model is loaded at the start.
    pub(crate) fn serves_any(&self) -> bool {
        self.models.len() > self.on_demand.len()
    }

    /// Whether the ids of some models are provisional.
    pub(crate) const fn is_unchecked(&self) -> bool {
        self.checked.is_some()
    }

    /// Forgets the models whose files are gone or changed, if they are only offered or `may_go`
    /// holds for them. Returns them.
    pub(crate) fn prune(&mut self, may_go: impl Fn(&ModelFile) -> bool) -> Vec<ModelId> {
        let gone = self.models.extract_if(.., |model| {
            let may_go = self.on_demand.contains(&model.id()) || may_go(model);
            may_go && model.unchanged().is_err()
        });
        let gone: Vec<ModelId> = gone.map(|model| model.id()).collect();
        self.on_demand.retain(|id| !gone.contains(id));
        gone
    }

    pub(super) fn refuse(&mut self, name: String, why: String) {
        tracing::warn!("{name} is not served: {why}");
        self.unserved.push(Unserved { name, why });
    }
}
