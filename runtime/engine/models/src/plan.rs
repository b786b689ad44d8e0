//! The resources of this machine that the engines may use: the user's settings, and defaults from
//! the machine for all others.

use crate::config::ModelSettings;
use crate::gguf::Sequences;
use crate::{
    COMPUTING, CONTEXT_MAX, CONTEXT_MIN, Device, LlamaConfig, ModelFile, Run, SLOTS_MAX, Split,
    THREADS_MAX, gpu_room, means,
};
use gpus::{choose, find, mark_reserved};
use messages::DeviceId;
use messages::limits::MODELS_MAX;
use place::{Need, Placement, place};
use platform::hardware;
use std::path::Path;
use std::thread::available_parallelism;
use sysinfo::{MemoryRefreshKind, RefreshKind, System};

pub use fit::{Fit, fit_of, fits_of};
pub use found::Found;
pub use settings::{Helpers, LlamaSettings};
pub use splits::helpers_of;
pub use splits::{Computer, can_split, least, read_group, why_unsplittable};
pub use tuning::Tuner;
pub use tuning::{CacheChoice, Kernels, MemoryLimits, ModelTuning, Speculation, Tuning};

mod cores;
mod fit;
mod found;
mod gpus;
mod limits;
mod place;
mod settings;
mod splits;
#[cfg(test)]
mod tests;
mod tuning;

/// The resources of a machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Capacity {
    /// Cores that compute. All threads wait for the slowest, so neither efficiency cores nor the
    /// second thread of a core count.
    pub(crate) cores: u32,
    /// Bytes of free memory.
    pub(crate) memory: u64,
    pub(crate) gpus: Vec<Device>,
    /// Which of them are used where a model's own settings name none.
    pub(crate) chosen: Vec<usize>,
    pub(crate) unused_gpu: Option<String>,
    pub(crate) limits: MemoryLimits,
}

/// Bytes of main memory that this process can have: the computer's, within the system's limits.
#[must_use]
pub fn memory_limit() -> u64 {
    let total = main_memory().map_or(MEMORY_UNKNOWN, |it| it.total_memory());
    limits::total(Path::new("/")).map_or(total, |limit| total.min(limit))
}

fn main_memory() -> Option<System> {
    let look = RefreshKind::nothing().with_memory(MemoryRefreshKind::nothing().with_ram());
    System::new_with_specifics(look).ok()
}

fn free_memory(system: Option<&System>) -> u64 {
    system.map_or(MEMORY_UNKNOWN, |system| {
        let mut free = system.available_memory();
        if cfg!(target_os = "macos") {
            free = free.min(free_on_macos(system.total_memory(), system.used_memory()));
        }
        limits::left(Path::new("/")).map_or(free, |left| free.min(left))
    })
}

impl Capacity {
    /// The same machine with the main memory that is free now. No GPU is asked again.
    #[must_use]
    pub fn refreshed(&self) -> Self {
        Self {
            memory: free_memory(main_memory().as_ref()),
            ..self.clone()
        }
        .within(self.limits)
    }

    /// The same machine with its owner's limits.
    #[must_use]
    pub fn within(mut self, limits: MemoryLimits) -> Self {
        self.memory = self.memory.min(limits.main.unwrap_or(u64::MAX));
        Self { limits, ..self }
    }

    /// Its owner's limits.
    #[must_use]
    pub const fn limits(&self) -> MemoryLimits {
        self.limits
    }

    /// The limit on each of these GPUs, or on the processor if there are none.
    #[must_use]
    pub fn limit_on(&self, gpus: &[Device], settings: &LlamaSettings) -> u64 {
        let gpu = self.limits.gpu.filter(|_| !gpus.is_empty());
        let main = self
            .limits
            .main
            .filter(|_| gpus.iter().all(Device::shares_memory));
        [settings.memory, gpu, main]
            .into_iter()
            .flatten()
            .min()
            .unwrap_or(u64::MAX)
    }

    /// A machine with so many bytes of free main memory and these GPUs, to plan with.
    #[must_use]
    pub fn new(memory: u64, gpus: Vec<Device>) -> Self {
        Self {
            cores: 1,
            memory,
            chosen: choose(&gpus, gpus.len(), &[]).unwrap_or_default(),
            gpus,
            unused_gpu: None,
            limits: MemoryLimits::default(),
        }
    }

    /// The resources that are available now, within the limits that the system sets.
    ///
    /// # Errors
    /// The settings name a GPU that is not there.
    pub fn of_this_machine(command: &[String], settings: &LlamaSettings) -> Result<Self, String> {
        let narrow = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
        // This counts the processors that the process may use, and respects its quota.
        let allowed = available_parallelism().map_or(1, |count| narrow(count.get()));
        let physical = cores::for_computing().map_or(allowed, narrow);
        let system = main_memory();
        let memory = free_memory(system.as_ref());
        let listed = gpus::list(command, settings)?;
        let makers = hardware::gpu_makers();
        let unused_gpu = gpus::why_unused(&makers, &listed, settings, crate::HAS_GPU);
        let chosen = choose(&listed.gpus, listed.separate, &settings.devices)?;
        let mut gpus = listed.gpus;
        mark_reserved(&mut gpus, system.map_or(u64::MAX, |it| it.total_memory()));
        Ok(Self {
            cores: physical.clamp(1, allowed.max(1)),
            memory,
            gpus,
            chosen,
            unused_gpu,
            limits: MemoryLimits::default(),
        })
    }

    /// Why models do not use a GPU that this computer has, in sentences for its user.
    #[must_use]
    pub fn unused_gpu(&self) -> Option<&str> {
        self.unused_gpu.as_deref()
    }

    /// The GPUs that models use, unless their own settings name others.
    pub fn gpus(&self) -> impl Iterator<Item = &Device> {
        self.chosen.iter().map(|at| &self.gpus[*at])
    }

    /// The main memory of each engine. Those of the processor and of GPUs that share its memory
    /// have one budget, which they divide by what their models need.
    fn budgets(&self, seats: &[Placement], needs: &[Need]) -> Vec<u64> {
        let demand = |seat: &Placement| {
            let is_shared = seat.gpus.iter().all(|at| self.gpus[*at].shares_memory());
            let models = seat.models.iter().map(|at| &needs[*at]);
            let bytes = |need: &Need| u128::from(need.bytes);
            // Models that only a request loads take turns.
            let served = models.clone().filter(|need| !need.is_on_demand);
            let demand = models.map(bytes).max()?.max(served.map(bytes).sum());
            is_shared.then_some(demand)
        };
        let all: u128 = seats.iter().filter_map(demand).sum();
        let part = |demand: u128| u128::from(self.memory).saturating_mul(demand) / all.max(1);
        let budget = |seat: &Placement| {
            // A model that fits by itself is not refused for the sake of another engine's.
            let largest = seat.models.iter().map(|at| needs[*at].bytes).max()?;
            let part = u64::try_from(part(demand(seat)?)).ok()?;
            Some(part.max(largest).min(self.memory))
        };
        let budgets = seats.iter().map(|seat| budget(seat).unwrap_or(self.memory));
        budgets.collect()
    }
}

/// macOS counts the memory of running programs as available too. It does compress idle ones, so a
/// model can have five eighths of the memory in any case.
fn free_on_macos(total: u64, used: u64) -> u64 {
    total.saturating_sub(used).max(total / 8 * 5)
}

/// The settings with the names of the models whom they are for.
fn for_names(settings: &LlamaSettings, models: &[ModelFile]) -> LlamaSettings {
    let mut settings = settings.clone();
    for model in models {
        // A key may be the very name of another model.
        let is_free = |key: &&String| !models.iter().any(|it| it.name == **key);
        let mut keys = settings.models.keys().filter(is_free);
        let meant = keys.find(|key| means(key, &model.name)).cloned();
        if let Some(meant) = meant.filter(|_| !settings.models.contains_key(&model.name))
            && let Some(own) = settings.models.remove(&meant)
        {
            settings.models.insert(model.name.clone(), own);
        }
    }
    settings
}

/// Why no engines can be planned.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlanError {
    /// A helper's name is empty.
    #[error("`with` needs the name of a person or a computer, as in `--with ben`")]
    UnnamedHelper,
    /// A setting is invalid, or does not suit this computer.
    #[error("{0}")]
    Setting(String),
}

impl From<String> for PlanError {
    fn from(why: String) -> Self {
        Self::Setting(why)
    }
}

impl From<PlanError> for String {
    fn from(error: PlanError) -> Self {
        error.to_string()
    }
}

/// One engine for each GPU that holds a model, or for those that hold one together, and one for the
/// models that the processor computes. An error where a model's settings name a GPU that is not
/// there.
pub fn engines(
    mut found: Found,
    command: &[String],
    (settings, machine): (&LlamaSettings, &Capacity),
    home: &Path,
) -> Result<Vec<LlamaConfig>, PlanError> {
    check(settings)?;
    let settings = &for_names(settings, &found.models);
    for name in settings.models.keys() {
        if found.models.iter().any(|model| model.name == *name) {
            continue;
        }
        match found.models.iter().find(|model| model.also.contains(name)) {
            None => tracing::warn!("llama.models.{name}: no model with this name is served"),
            Some(same) => tracing::warn!(
                "llama.models.{name}: this is the same model as {}, whose settings apply",
                same.name
            ),
        }
    }
    let models = std::mem::take(&mut found.models);
    let needs = models.iter().map(|model| {
        let is_on_demand = found.on_demand.contains(&model.id());
        need(model, is_on_demand, settings, machine)
    });
    let needs = needs.collect::<Result<Vec<Need>, _>>()?;
    let most = |gpu| machine.limit_on(std::slice::from_ref(gpu), settings);
    let rooms = machine.gpus.iter().map(|gpu| gpu_room(gpu.free, most(gpu)));
    let mut seats = place(&rooms.collect::<Vec<u64>>(), &needs);
    if seats.is_empty() {
        seats.push(Placement::default());
    }
    let cores = machine.cores / u32::try_from(seats.len()).unwrap_or(1).max(1);
    let budgets = machine.budgets(&seats, &needs);
    let seats = seats.into_iter().zip(budgets);
    let engines = (0..).zip(seats).map(|(device, (seat, memory))| {
        let models = seat.models.iter().map(|at| models[*at].clone());
        let mut config = LlamaConfig::new(DeviceId(device), models.collect(), command.to_vec());
        let gpus = seat.gpus.iter().map(|at| machine.gpus[*at].clone());
        config.gpus = gpus.collect();
        config.on_demand.clone_from(&found.on_demand);
        config.checked.clone_from(&found.checked);
        config.advice.clone_from(&found.advice);
        config.cache = (!config.gpus.is_empty()).then(|| home.join(platform::home::CACHE));
        let fit = |config: &mut LlamaConfig| fit(config, (settings, machine), cores.max(1), memory);
        fit(&mut config);
        while let Some((at, why)) = one_too_many(&config, settings) {
            let model = config.models.remove(at);
            found.refuse(model.name, why);
            fit(&mut config);
        }
        config
    });
    let mut engines: Vec<LlamaConfig> = engines.collect();
    // The first engine reports why the other models are not served.
    engines[0].unserved = found.unserved;
    Ok(engines)
}

/// The engine of a split model, which it takes out of `found`. It waits for its helpers at each
/// token, so it has no other model.
pub fn split_engine(
    found: &mut Found,
    (device, name, split): (DeviceId, &str, Split),
    command: &[String],
    (settings, machine): (&LlamaSettings, &Capacity),
    home: &Path,
) -> Result<LlamaConfig, PlanError> {
    let models: Vec<ModelFile> = found
        .models
        .extract_if(.., |it| it.name == name)
        .take(1)
        .collect();
    let settings = &for_names(settings, &models);
    let mut config = LlamaConfig::new(device, models, command.to_vec());
    config.gpus = computer(name, command, (settings, machine), home)?.gpus;
    config.cache = (!config.gpus.is_empty()).then(|| home.join(platform::home::CACHE));
    config.checked.clone_from(&found.checked);
    config.split = Some(split);
    fit(
        &mut config,
        (settings, machine),
        machine.cores,
        machine.memory,
    );
    Ok(config)
}

/// What a machine has for a stage of the model of this name.
pub fn computer(
    name: &str,
    command: &[String],
    (settings, machine): (&LlamaSettings, &Capacity),
    home: &Path,
) -> Result<Computer, PlanError> {
    let own = settings.models.iter().find(|(key, _)| means(key, name));
    let own = own.map(|(_, own)| own);
    let gpus = gpus_of(own, settings, machine)?.into_iter();
    let gpus: Vec<Device> = gpus.map(|at| machine.gpus[at].clone()).collect();
    let most = machine.limit_on(&gpus, settings);
    // Other programs keep as much of the main memory as of a GPU's.
    let free = gpus
        .iter()
        .map(|gpu| gpu.free)
        .chain(gpus.is_empty().then_some(machine.memory));
    let room = free.fold(0, |sum: u64, free| sum.saturating_add(gpu_room(free, most)));
    let room = match gpus.iter().all(Device::shares_memory) {
        true => room.min(gpu_room(machine.memory, most)),
        false => room,
    };
    let threads = own.and_then(|own| own.threads).or(settings.threads);
    Ok(Computer {
        room: room.min(own.and_then(|own| own.memory).unwrap_or(room)),
        gpus,
        threads: threads.unwrap_or(machine.cores).min(THREADS_MAX),
        command: command.to_vec(),
        environment: settings.environment.clone(),
        home: home.to_owned(),
        ..Computer::default()
    })
}

/// The GPUs that a model with these settings of its own may use.
fn gpus_of(
    own: Option<&ModelSettings>,
    settings: &LlamaSettings,
    machine: &Capacity,
) -> Result<Vec<usize>, String> {
    let layers = own.and_then(|own| own.gpu_layers).or(settings.gpu_layers);
    let named = own.map_or(&[][..], |own| &own.devices);
    let named = named.iter().map(|name| find(&machine.gpus, name));
    let named = named.collect::<Result<Vec<usize>, _>>()?;
    Ok(match (layers, named.is_empty()) {
        (Some(0), _) => Vec::new(),
        (_, true) => machine.chosen.clone(),
        (_, false) => named,
    })
}

/// A model that an engine cannot serve, not even in turns with its others, and why.
fn one_too_many(config: &LlamaConfig, settings: &LlamaSettings) -> Option<(usize, String)> {
    if config.models.len() > MODELS_MAX {
        let why = format!("one device can serve at most {MODELS_MAX} models");
        return Some((MODELS_MAX, why));
    }
    // The processor computes the layers that have no room in a GPU's own memory.
    if !config.uses_main_memory() {
        return None;
    }
    let limit = |model: &ModelFile| {
        let own = settings.models.get(&model.name);
        own.and_then(|own| own.memory).unwrap_or(config.memory_max)
    };
    let mib = |bytes: u64| bytes.div_ceil(1 << 20);
    let mut models = config.models.iter().enumerate();
    models.find_map(|(at, model)| {
        let (needed, most) = (config.least(model), limit(model));
        let why = format!(
            "it needs {} MiB even with a short context, but the memory limit is {} MiB",
            mib(needed),
            mib(most)
        );
        (needed > most).then_some((at, why))
    })
}

fn need(
    model: &ModelFile,
    is_on_demand: bool,
    settings: &LlamaSettings,
    machine: &Capacity,
) -> Result<Need, String> {
    let gpus = gpus_of(settings.models.get(&model.name), settings, machine);
    let gpus = gpus.map_err(|why| format!("{}: {why}", model.name))?;
    let sequences = Sequences::unified(settings.parallel.unwrap_or(RESERVED_REQUESTS));
    let context = model.header.cache.bytes(CONTEXT_SHORT, sequences);
    Ok(Need {
        is_on_demand,
        bytes: model
            .bytes()
            .saturating_add(context)
            .saturating_add(COMPUTING),
        gpus,
    })
}

/// Fills in the settings that the user left out. `memory` is the memory that the processor's models
/// may share.
fn fit(
    config: &mut LlamaConfig,
    (settings, machine): (&LlamaSettings, &Capacity),
    cores: u32,
    memory: u64,
) {
    let usual = requests(settings.exact);
    config.all = Run {
        threads: settings.threads.unwrap_or(cores).min(THREADS_MAX),
        slots: settings.parallel.unwrap_or(usual),
        exact: settings.exact,
        gpu_layers: settings.gpu_layers,
        context_max: settings.context.unwrap_or(CONTEXT_MAX),
        keeps_context: settings.context.is_some(),
    };
    config.environment.clone_from(&settings.environment);
    config.own.clone_from(&settings.models);
    for own in config.own.values_mut() {
        // In exact mode requests only take turns.
        let parallel = own.parallel.or(settings.parallel);
        own.parallel = parallel.or_else(|| own.exact.map(requests));
    }
    for model in config.models.iter().filter(|model| model.header.reserves) {
        let own = config.own.entry(model.name.clone()).or_default();
        let few = (!settings.exact && settings.parallel.is_none()).then_some(RESERVED_REQUESTS);
        own.parallel = own.parallel.or(few);
    }
    config.memory_max = machine.limit_on(&config.gpus, settings);
    // The part of a model on a GPU depends on its own layers too.
    config.divide_memory(memory);
}

/// The resources of this machine that a node uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InUse {
    /// Threads of computation.
    pub threads: u32,
    /// Tokens of a request with its answer, where the model and the memory allow as many.
    pub context: u32,
    /// Requests of each model that are computed at once.
    pub parallel: u32,
    /// The GPUs, as llama.cpp calls them.
    pub devices: Vec<String>,
    /// Bytes of the computer's own memory that models and requests may take, or those that are free
    /// now.
    pub memory: u64,
}

/// The resources that a node with these settings uses.
///
/// # Errors
/// The settings name a GPU that is not there.
pub fn in_use(settings: &LlamaSettings, command: &[String]) -> Result<InUse, String> {
    let machine = Capacity::of_this_machine(command, settings)?;
    let devices = machine.gpus().map(|gpu| gpu.name.to_string());
    Ok(InUse {
        threads: settings.threads.unwrap_or(machine.cores),
        context: settings.context.unwrap_or(CONTEXT_MAX),
        parallel: settings
            .parallel
            .unwrap_or_else(|| requests(settings.exact)),
        devices: devices.collect(),
        memory: settings.memory.unwrap_or(machine.memory),
    })
}

/// Requests that are computed at once where nothing else is set.
const fn requests(exact: bool) -> u32 {
    if exact { EXACT_REQUESTS } else { REQUESTS }
}

/// Checks the user's settings.
///
/// # Errors
/// A sentence on the first wrong setting, which names its key.
pub fn check(settings: &LlamaSettings) -> Result<(), String> {
    let all = ModelSettings {
        threads: settings.threads,
        context: settings.context,
        parallel: settings.parallel,
        memory: settings.memory,
        ..ModelSettings::default()
    };
    let own = settings.models.iter();
    let own = own.map(|(name, own)| (format!("llama.models.{name}: "), own));
    for (of, settings) in std::iter::once((String::new(), &all)).chain(own) {
        let ranges = [
            ("threads", settings.threads, 1, THREADS_MAX),
            ("parallel", settings.parallel, 1, SLOTS_MAX),
            ("context", settings.context, CONTEXT_MIN, CONTEXT_MAX),
        ];
        if settings.memory.is_some_and(|bytes| bytes < MEMORY_LEAST) {
            return Err(format!("{of}memory needs a unit, as in 6GiB"));
        }
        for (key, value, min, max) in ranges {
            if value.is_some_and(|value| value < min || value > max) {
                return Err(format!("{of}{key} must be a number from {min} to {max}"));
            }
        }
    }
    Ok(())
}

/// Requests of a model that are computed at once: as many as the users of a small community send in
/// the same minute. Each further one makes all of them slower, but none has to wait.
const REQUESTS: u32 = 32;
/// The same where each reserves memory, as much as a conversation of thousands of tokens: as many
/// as llama.cpp's own server has.
const RESERVED_REQUESTS: u32 = 4;
/// The same in exact mode, where requests only take turns: more would give each too little time.
const EXACT_REQUESTS: u32 = 4;
/// Tokens that a GPU must have room for beside a model's weights, to hold it alone.
const CONTEXT_SHORT: u64 = 4_096;
/// A smaller size lacks its unit: no model is as small.
const MEMORY_LEAST: u64 = 1 << 20;
/// The assumed free memory where the system does not report it.
const MEMORY_UNKNOWN: u64 = 2 << 30;
