//! What a device is to serve. The model store writes it, and the driver turns it into the
//! scheduler's plan.

use crate::DiskCache;
use host::Locked;
use messages::ports::processes::{Changes, DevicePlan, GpuFault, ModelSpec, Policy};
use messages::scheduler::Order;
use messages::{Compute, Label, Micros, ModelId};
use models::{Checked, LlamaConfig, ModelFile};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::sleep;

/// How often the progress of a digest is shown. Its end is a change like any other.
const PROGRESS_EVERY: Duration = Duration::from_millis(500);

/// The models and settings of one device. It outlives the driver, and is cheap to clone. A change
/// takes effect with the scheduler's next [`Order`].
#[derive(Clone, Debug)]
pub struct Assignment {
    state: Arc<Mutex<State>>,
    jobs: Arc<AtomicUsize>,
    pub(crate) disk_cache: DiskCache,
}

#[derive(Debug)]
struct State {
    config: Arc<LlamaConfig>,
    /// The configuration of the last plan.
    planned: Arc<LlamaConfig>,
    idle_max: Option<Micros>,
    keep_alive: BTreeMap<ModelId, Micros>,
}

impl Assignment {
    /// Its models stay in memory for good.
    #[must_use]
    pub fn new(config: LlamaConfig, disk_cache: DiskCache) -> Self {
        let config = Arc::new(config);
        let state = State {
            planned: Arc::clone(&config),
            config,
            idle_max: None,
            keep_alive: BTreeMap::new(),
        };
        Self {
            state: Arc::new(Mutex::new(state)),
            jobs: Arc::default(),
            disk_cache,
        }
    }

    /// The configuration in force.
    #[must_use]
    pub fn config(&self) -> Arc<LlamaConfig> {
        Arc::clone(&self.state.locked().config)
    }

    /// Puts a configuration into force.
    pub fn replace(&self, config: LlamaConfig) {
        self.state.locked().config = Arc::new(config);
    }

    /// Sets the idle time of the models that have no `keep_alive`.
    pub fn unload_idle_after(&self, time: Option<Micros>) {
        self.state.locked().idle_max = time;
    }

    pub(crate) fn jobs(&self) -> usize {
        self.jobs.load(Ordering::Relaxed)
    }

    pub(crate) fn set_jobs(&self, count: usize) {
        self.jobs.store(count, Ordering::Relaxed);
    }

    /// Sends a plan now, and one for each order.
    pub(crate) async fn serve(&self, mut orders: mpsc::Receiver<Order>, send: impl Fn(DevicePlan)) {
        let (mut next, mut is_first) = (Some(Order::Replan), true);
        while let Some(order) = next {
            let (mut plan, config) = self.plan(order);
            (self.disk_cache).retain(config.device, |id| config.model(id).is_some());
            // Other files are not touched: one may be on a disk that hangs.
            for (spec, file) in plan.models.iter_mut().zip(&config.models) {
                if is_first || spec.changes.files || spec.changes.load {
                    spec.file_error = file.unchanged().err().map(String::from);
                }
                let stored = config.gpu_record(spec.id).and_then(|it| it.failure());
                if let Some(why) = stored {
                    let (why, is_lasting) = (Label::truncated(&why), true);
                    spec.gpu_fault = Some(GpuFault { why, is_lasting });
                }
            }
            is_first = false;
            send(plan);
            next = tokio::select! {
                order = orders.recv() => order,
                () = sleep(PROGRESS_EVERY), if config.checked.is_some() => Some(Order::Replan),
            };
        }
    }

    fn plan(&self, order: Order) -> (DevicePlan, Arc<LlamaConfig>) {
        let mut state = self.state.locked();
        if let Order::KeepAlive(model, time) = order {
            state.keep_alive.insert(model, time);
        }
        let plan = state.plan(order);
        state.planned = Arc::clone(&state.config);
        (plan, Arc::clone(&state.config))
    }
}

impl State {
    fn plan(&self, order: Order) -> DevicePlan {
        let config = &self.config;
        DevicePlan {
            models: config
                .models
                .iter()
                .map(|it| self.spec(it, order))
                .collect(),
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
            has_new_gpus: config.gpus != self.planned.gpus,
            silence_max: config.silence_max,
            obstacle: config.complaint().map(str::to_owned),
        }
    }

    fn spec(&self, model: &ModelFile, order: Order) -> ModelSpec {
        let (config, id) = (&self.config, model.id());
        let keep_alive = self.keep_alive.get(&id).copied();
        let known = self.planned.model(id).unwrap_or(model);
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
            gpu_fault: None,
            policy: match config.on_demand.contains(&id) {
                _ if config.unloaded.contains(&id) => Policy::Unloaded,
                true if config.is_too_large(model) => Policy::TooLarge,
                true => Policy::OnDemand,
                false => Policy::Eager,
            },
            keep_loaded: keep_alive.filter(|it| it.0 > 0).or(self.idle_max),
            changes: Changes {
                files: !known.has_files_of(model),
                projector: known.projector != model.projector,
                load: order == Order::Load(id),
                keep_alive: keep_alive.filter(|time| order == Order::KeepAlive(id, *time)),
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
        config.models.push(config.models[0].clone());
        config.models[1].digest = Digest([1; 32]);
        assignment.replace(config);
        let plan = |order| assignment.plan(order).0.models;
        let models = plan(Order::Load(id));
        assert!(models[0].changes.load && !models[1].changes.load);
        let models = plan(Order::KeepAlive(id, Micros::ZERO));
        assert_eq!(
            (models[0].changes.keep_alive, models[0].keep_loaded),
            (Some(Micros::ZERO), None)
        );
        assert!(models.iter().all(|it| it.remarks[0].ends_with("tiny.gguf")));
        assert_eq!(plan(Order::Replan)[0].changes, Changes::default());
    }
}
