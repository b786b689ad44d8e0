//! What a device is to serve. The model store writes it, and the driver turns it into the
//! scheduler's plan.

use crate::DiskCache;
use messages::ports::processes::{Changes, ModelSpec, Plan, Policy};
use messages::{Compute, Micros, ModelId};
use models::{Checked, LlamaConfig, ModelFile};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::watch;

/// How often the progress of a digest is shown. Its end is a change like any other.
const PROGRESS_EVERY: Duration = Duration::from_millis(500);

/// The models and settings of one device. It outlives the driver, and is cheap to clone.
#[derive(Clone, Debug)]
pub struct Assignment {
    latest: watch::Sender<Version>,
    /// The version of the last plan, so that a request during a restart is not lost.
    sent: watch::Sender<Version>,
    jobs: Arc<AtomicUsize>,
    pub(crate) disk_cache: DiskCache,
}

#[derive(Clone, Debug)]
struct Version {
    config: Arc<LlamaConfig>,
    idle_max: Option<Micros>,
    requests: BTreeMap<ModelId, Requests>,
}

/// What was asked for a model. Counters show a request even if versions are skipped.
#[derive(Clone, Copy, Debug, Default)]
struct Requests {
    loads: u64,
    keep_alives: u64,
    keep_alive: Option<Micros>,
}

impl Assignment {
    /// Its models stay in memory for good.
    #[must_use]
    pub fn new(config: LlamaConfig, disk_cache: DiskCache) -> Self {
        let first = Version {
            config: Arc::new(config),
            idle_max: None,
            requests: BTreeMap::new(),
        };
        Self {
            sent: watch::Sender::new(first.clone()),
            latest: watch::Sender::new(first),
            jobs: Arc::default(),
            disk_cache,
        }
    }

    /// The configuration in force.
    #[must_use]
    pub fn config(&self) -> Arc<LlamaConfig> {
        Arc::clone(&self.latest.borrow().config)
    }

    /// Puts a configuration into force. `loaded` is a model that the user wants in memory now, even
    /// if it has failed.
    pub fn replace(&self, config: LlamaConfig, loaded: Option<ModelId>) {
        self.latest.send_modify(|it| {
            it.config = Arc::new(config);
            if let Some(model) = loaded {
                it.requests.entry(model).or_default().loads += 1;
            }
        });
    }

    /// A model stays in memory for this time after its last request. Zero applies once.
    pub fn keep_loaded(&self, model: ModelId, time: Micros) {
        self.latest.send_modify(|it| {
            let requests = it.requests.entry(model).or_default();
            requests.keep_alives += 1;
            requests.keep_alive = Some(time);
        });
    }

    /// The same for all models without a time of their own.
    pub fn unload_idle_after(&self, time: Option<Micros>) {
        self.latest.send_modify(|it| it.idle_max = time);
    }

    pub(crate) fn jobs(&self) -> usize {
        self.jobs.load(Ordering::Relaxed)
    }

    pub(crate) fn set_jobs(&self, count: usize) {
        self.jobs.store(count, Ordering::Relaxed);
    }

    /// Sends the plan now and at each change. It never returns.
    pub(crate) async fn follow(&self, send: impl Fn(Plan)) {
        let mut versions = self.latest.subscribe();
        let mut is_first = true;
        loop {
            let new = versions.borrow_and_update().clone();
            self.disk_cache
                .retain(new.config.device, |id| new.config.model(id).is_some());
            let old = self.sent.send_replace(new.clone());
            let mut plan = new.plan(&old);
            // Other files are not touched: one may be on a disk that hangs.
            for (spec, file) in plan.models.iter_mut().zip(&new.config.models) {
                if is_first || spec.changes.files || spec.changes.load {
                    spec.file_error = file.unchanged().err();
                }
            }
            is_first = false;
            send(plan);
            tokio::select! {
                _ = versions.changed() => {}
                () = tokio::time::sleep(PROGRESS_EVERY), if new.config.checked.is_some() => {}
            }
        }
    }
}

impl Version {
    fn plan(&self, old: &Self) -> Plan {
        let config = &self.config;
        Plan {
            models: config.models.iter().map(|it| self.spec(it, old)).collect(),
            unserved: Vec::from_iter(config.unserved.iter().map(|it| {
                let advice = config
                    .advice
                    .get(&it.name)
                    .map(|advice| format!("; {advice}"));
                (
                    it.name.clone(),
                    it.why.clone() + &advice.unwrap_or_default(),
                )
            })),
            budget: config.memory(),
            checking: config.checked.as_ref().map(Checked::percent),
            is_split: config.split.is_some(),
            has_new_gpus: config.gpus != old.config.gpus,
            silence_max: config.silence_max,
            obstacle: config.complaint().map(str::to_owned),
        }
    }

    fn spec(&self, model: &ModelFile, old: &Self) -> ModelSpec {
        let (config, id) = (&self.config, model.id());
        let [asked, before] =
            [self, old].map(|it| it.requests.get(&id).copied().unwrap_or_default());
        let known = old.config.model(id).unwrap_or(model);
        ModelSpec {
            id,
            name: model.name.clone(),
            adverts: model.adverts(
                config.longest(model),
                Compute::NOT_LOADED,
                model.projector.is_some(),
            ),
            remarks: remarks(config, model),
            footprint: config.footprint(model),
            context_alone: config.with_only(&[id]).context(0),
            is_on_demand: config.on_demand.contains(&id),
            file_error: None,
            policy: match config.on_demand.contains(&id) {
                _ if config.unloaded.contains(&id) => Policy::Unloaded,
                true if config.is_too_large(model) => Policy::TooLarge,
                true => Policy::OnDemand,
                false => Policy::Eager,
            },
            keep_loaded: asked.keep_alive.filter(|it| it.0 > 0).or(self.idle_max),
            changes: Changes {
                files: !known.has_files_of(model),
                projector: known.projector != model.projector,
                load: asked.loads != before.loads,
                keep_alive: asked
                    .keep_alive
                    .filter(|_| asked.keep_alives != before.keep_alives),
            },
        }
    }
}

fn remarks(config: &LlamaConfig, model: &ModelFile) -> Vec<String> {
    let (name, path) = (&model.name, model.path.display());
    let is_ambiguous = config.models.iter().filter(|it| it.name == *name).count() > 1;
    let unused = model.modelfiles.values().flat_map(|it| &it.unused);
    let unused = std::collections::BTreeSet::from_iter(unused.map(String::as_str));
    let unused = Vec::from_iter(unused).join(", ");
    let all = [
        is_ambiguous.then(|| format!("{name}@{} in {path}", model.id().short())),
        (!model.also.is_empty()).then(|| format!("also called {}", model.also.join(", "))),
        config.advice.get(name).cloned(),
        (!unused.is_empty()).then(|| format!("ignores Ollama's {unused}")),
    ];
    all.into_iter().flatten().collect()
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::forge::Home;
    use messages::{DeviceId, Digest};

    /// A device with one tiny model.
    pub(crate) fn config() -> LlamaConfig {
        let home = Home::new(std::thread::current().name().unwrap());
        home.put("tiny.gguf", 1);
        LlamaConfig::new(
            DeviceId(0),
            vec![models::resolve("tiny", &home.0).unwrap()],
            Vec::new(),
        )
    }

    #[test]
    fn a_request_is_in_one_plan_and_models_of_one_name_show_their_files() {
        let mut config = config();
        let (id, assignment) = (
            config.models[0].id(),
            Assignment::new(config.clone(), DiskCache::default()),
        );
        let old = assignment.latest.borrow().clone();
        config.models.push(config.models[0].clone());
        config.models[1].digest = Digest([1; 32]);
        assignment.replace(config, Some(id));
        assignment.keep_loaded(id, Micros::ZERO);
        let new = assignment.latest.borrow().clone();
        let models = new.plan(&old).models;
        assert!(models[0].changes.load && !models[1].changes.load);
        assert_eq!(
            (models[0].changes.keep_alive, models[0].keep_loaded),
            (Some(Micros::ZERO), None)
        );
        assert!(models.iter().all(|it| it.remarks[0].ends_with("tiny.gguf")));
        assert_eq!(new.plan(&new).models[0].changes, Changes::default());
    }
}
