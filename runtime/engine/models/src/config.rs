//! The settings of an engine, and how the memory that it may use is divided.

use crate::files::{Checked, ModelFile};
use crate::gguf::{Cache, Sequences};
use crate::ipc::process::Device;
use crate::kernels::KernelConfig;
use crate::plan::Speculation;
use messages::memory;
use messages::{DeviceId, Micros, ModelId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

mod offload;
pub mod rooms;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod together;

pub use offload::{BATCH_MAX, BATCH_MIN};
pub use rooms::{Room, Rooms};
pub use together::CONTEXT_USUAL;

/// How an engine serves its one model with helpers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Split {
    /// The computers that its user has named. Without any, those of the group help.
    pub with: Vec<String>,
    /// The repository from which the model was downloaded.
    pub repo: Option<String>,
    /// The node's folder.
    pub home: std::path::PathBuf,
}

/// The settings of an engine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LlamaConfig {
    /// The device that the engine belongs to.
    pub device: DeviceId,
    /// The models that it serves.
    pub models: Vec<ModelFile>,
    /// Those of its models that their first request loads, and not the start.
    pub on_demand: BTreeSet<ModelId>,
    /// How far the files are digested, while that goes on. Until then the ids are provisional, and
    /// nothing is served.
    pub checked: Option<Checked>,
    /// Requested models that cannot be served: they are shown in the engine's status.
    pub unserved: Vec<Unserved>,
    /// The program and its first arguments; [`ENGINE_MARKER`](crate::ENGINE_MARKER) follows. If it
    /// is empty, no engine can be started, and the driver reports that.
    pub engine_command: Vec<String>,
    /// The GPUs that it computes on; if there are none, the processor computes.
    pub gpus: Vec<Device>,
    /// A folder in which the GPU's driver keeps the programs that it has compiled.
    pub cache: Option<PathBuf>,
    /// The maximum number of tokens that one computation reads, unless a model has its own.
    pub chunk: u32,
    /// How each model is run, unless `own` has other settings for it.
    pub all: Run,
    /// The maximum number of bytes that may be used on each GPU, or by the processor.
    pub memory_max: u64,
    /// Bytes of main memory that were free before any model was loaded. Without this number, all
    /// models are in memory together.
    pub memory_free: Option<u64>,
    /// Bytes of memory for the caches of running and ended requests. The weights come on top.
    pub cache_bytes: u64,
    /// The settings of single models, by the models' names.
    pub own: BTreeMap<String, ModelSettings>,
    /// How long the child may owe an answer without sending a beacon. It sends one every 100 ms
    /// while it makes progress.
    pub silence_max: Micros,
    /// Environment variables for the child besides the allowlist, such as `CUDA_VISIBLE_DEVICES`.
    pub environment: Vec<(String, String)>,
    /// Whether the child runs in a sandbox.
    pub is_confined: bool,
    /// Whose kernels compute on the processor.
    pub kernels: KernelConfig,
    /// The models that their user has unloaded.
    pub unloaded: BTreeSet<ModelId>,
    /// With whom it serves its one model; nothing if it computes its models alone.
    pub split: Option<Split>,
    /// What the status says besides about the models of these names.
    pub advice: BTreeMap<String, String>,
}

/// A model that cannot be served.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unserved {
    /// The name that its user gave it.
    pub name: String,
    /// The reason, in a clause that follows the name and a colon.
    pub why: String,
}

/// How llama.cpp runs one model; what is absent is as for all models.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ModelSettings {
    /// Threads of computation.
    pub threads: Option<u32>,
    /// Tokens of a request with its answer at most.
    pub context: Option<u32>,
    /// Requests that are computed at once.
    pub parallel: Option<u32>,
    /// Layers that are put on GPUs.
    pub gpu_layers: Option<u32>,
    /// The GPUs that are used, as llama.cpp calls them. An engine has those of all its models.
    pub devices: Vec<String>,
    /// Bytes of memory for the model and its requests together.
    pub memory: Option<u64>,
    /// Whether resumed answers are byte-identical.
    pub exact: Option<bool>,
}

/// How one model is run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// Threads of computation.
    pub threads: u32,
    /// Requests that are computed at once.
    pub slots: u32,
    /// Whether a resumed answer is byte-identical to an uninterrupted one. Then each sequence is
    /// computed alone, and resumed tokens are read one by one, as they were drawn. Otherwise all
    /// requests of a model share each computation and resumed tokens are read in chunks, which is
    /// several times as fast and rounds differently.
    pub exact: bool,
    /// Layers on the GPUs; absent: as many as their memory holds, and as much context.
    pub gpu_layers: Option<u32>,
    /// Tokens that a request may have, if the model and the memory allow as many.
    pub context_max: u32,
    /// Whether its user chose that number. Then a GPU without room for it leaves layers to the
    /// processor, and does not shorten the context.
    pub keeps_context: bool,
}

impl LlamaConfig {
    /// The defaults: one thread of the processor, and 32 requests at once that share a gibibyte.
    #[must_use]
    pub fn new(device: DeviceId, models: Vec<ModelFile>, engine_command: Vec<String>) -> Self {
        Self {
            device,
            models,
            on_demand: BTreeSet::new(),
            checked: None,
            unserved: Vec::new(),
            engine_command,
            gpus: Vec::new(),
            cache: None,
            chunk: CHUNK_MAX,
            all: Run {
                threads: 1,
                slots: 32,
                exact: false,
                gpu_layers: None,
                context_max: CONTEXT_MAX,
                keeps_context: false,
            },
            memory_max: u64::MAX,
            memory_free: None,
            cache_bytes: 1 << 30,
            own: BTreeMap::new(),
            silence_max: SILENCE_MAX,
            environment: Vec::new(),
            is_confined: true,
            kernels: KernelConfig::default(),
            unloaded: BTreeSet::new(),
            split: None,
            advice: BTreeMap::new(),
        }
    }

    /// The tokens that a request of this model may have, with its answer.
    #[must_use]
    pub fn context(&self, at: usize) -> u32 {
        self.rooms().get(at).map_or(0, |room| room.context)
    }

    /// The model with this id.
    pub fn model(&self, id: ModelId) -> Option<&ModelFile> {
        self.models.iter().find(|model| model.id() == id)
    }

    /// How a model is run.
    #[must_use]
    pub fn run(&self, model: &ModelFile) -> Run {
        let (all, own) = (self.all, self.own(model));
        Run {
            threads: own.threads.unwrap_or(all.threads),
            slots: own.parallel.unwrap_or(all.slots),
            exact: own.exact.unwrap_or(all.exact),
            gpu_layers: own.gpu_layers.or(all.gpu_layers),
            context_max: own.context.unwrap_or(all.context_max),
            keeps_context: own.context.is_some() || all.keeps_context,
        }
    }

    /// The number of requests that the engine may have at once: the highest limit of its models.
    #[must_use]
    pub fn slots_max(&self) -> u32 {
        let slots = self.models.iter().map(|model| self.run(model).slots);
        slots.max().unwrap_or(self.all.slots)
    }

    /// Whether models and caches are in the main memory: on the processor, or on GPUs that share
    /// it.
    #[must_use]
    pub fn uses_main_memory(&self) -> bool {
        self.gpus.iter().all(Device::shares_memory)
    }

    /// Whether the engine determines how much of a model and of its context the GPUs hold.
    pub fn is_fitted(&self, model: &ModelFile) -> bool {
        !self.gpus.is_empty() && self.run(model).gpu_layers.is_none()
    }

    /// Bytes of the weights of all models on the devices that compute them.
    #[cfg(all(test, feature = "llama"))]
    pub(crate) fn weights(&self) -> u64 {
        sum(self.footprints().iter().map(|it| it.weights))
    }

    /// Bytes that models and requests may use on all GPUs together.
    #[must_use]
    pub fn gpu_room(&self) -> u64 {
        let rooms = self.gpus.iter();
        sum(rooms.map(|gpu| gpu_room(gpu.free, self.memory_max)))
    }

    /// Bytes that models and requests may use on the GPUs and in `free` bytes of main memory
    /// together. Shared memory counts once.
    #[must_use]
    pub fn total_room(&self, free: u64) -> u64 {
        if self.uses_main_memory() && !self.gpus.is_empty() {
            return free.min(self.memory_max);
        }
        let own = self.gpus.iter().filter(|gpu| !gpu.shares_memory());
        sum(own.map(|gpu| gpu_room(gpu.free, self.memory_max))).saturating_add(free)
    }

    /// The bytes that stay free on each GPU once a model is loaded, with room for the models after
    /// it.
    pub(crate) fn spares(&self) -> Vec<u64> {
        let count = u64::try_from(self.gpus.len()).unwrap_or(1).max(1);
        let free = sum(self.gpus.iter().map(|gpu| gpu.free));
        // A reserve for other programs, and everything above the configured maximum.
        let least = free / count - gpu_room(free / count, self.memory_max);
        // What its user took out of memory is for other programs.
        let need = |(model, share): (&ModelFile, u64)| match self.unloaded.contains(&model.id()) {
            true => 0,
            false => model.bytes().saturating_add(share),
        };
        let needs: Vec<u64> = self.models.iter().zip(self.shares()).map(need).collect();
        let spare = |at: usize| {
            let (loaded, later) = needs.split_at(at + 1);
            if self.uses_main_memory() {
                // Its context is limited already, and layers on the processor would save nothing.
                return least.saturating_add(sum(later.iter().copied()) / count);
            }
            (free.saturating_sub(sum(loaded.iter().copied())) / count).max(least)
        };
        (0..needs.len()).map(spare).collect()
    }

    /// Bytes for the states of each model's ended requests. They are in main memory, with or
    /// without a GPU.
    pub(crate) fn state_caches(&self) -> Vec<u64> {
        let count = u64::try_from(self.models.len()).unwrap_or(1).max(1);
        let shares = self.shares().into_iter();
        if self.uses_main_memory() {
            shares.map(|share| share - running(share)).collect()
        } else {
            shares.map(|_| STATE_CACHE_OF_GPUS / count).collect()
        }
    }

    /// Bytes for each model's caches.
    fn shares(&self) -> Vec<u64> {
        memory::shares(self.cache_bytes, &self.footprints())
    }

    fn own(&self, model: &ModelFile) -> ModelSettings {
        self.own.get(&model.name).cloned().unwrap_or_default()
    }

    /// The number of tokens that running requests may have together in this many bytes.
    fn affordable(&self, model: &ModelFile, cache: &Cache, bytes: u64) -> u32 {
        self.cells(model, cache, running(bytes))
    }

    /// The number of tokens for which llama.cpp allocates at most this many bytes.
    fn cells(&self, model: &ModelFile, cache: &Cache, bytes: u64) -> u32 {
        u32::try_from(cache.cells(bytes, self.sequences(model))).unwrap_or(u32::MAX)
    }

    /// The bytes that llama.cpp allocates for this many tokens of all running requests, and for a
    /// draft model that its user insists on.
    fn cache(&self, model: &ModelFile, cells: u64) -> u64 {
        let cache = self.usual_layout(model).bytes(cells, self.sequences(model));
        cache.saturating_add(self.forced_draft_bytes(model))
    }

    fn sequences(&self, model: &ModelFile) -> Sequences {
        let run = self.run(model);
        Sequences {
            count: run.slots,
            is_unified: !run.exact,
        }
    }

    /// The longest context of a model that fills `memory`, with its weights and its computations.
    #[must_use]
    pub fn context_within(&self, model: &ModelFile, memory: u64) -> u32 {
        let (longest, mut context) = (self.longest(model), 0);
        for cache_type in self.cache_types(model) {
            if context < longest.min(rooms::CONTEXT_LONG) {
                let room = Room {
                    cache_type,
                    speculates: self.speculation(model) == Speculation::Always,
                    ..Room::default()
                };
                context = longest.min(self.tokens_within(model, room, memory));
            }
        }
        context
    }

    /// The tokens of one request that fill `memory`, beside all else that the model needs.
    fn tokens_within(&self, model: &ModelFile, room: Room, memory: u64) -> u32 {
        let draft = self.draft_bytes(model) * u64::from(room.speculates);
        let taken = sum([model.bytes(), self.computing(model), draft].into_iter());
        let cells = |left| self.cells(model, &self.layout(model, room), left);
        memory.checked_sub(taken).map_or(0, cells) / own_cells(self.run(model))
    }

    /// Bytes that a model takes with its shortest context.
    #[must_use]
    pub fn least(&self, model: &ModelFile) -> u64 {
        let context = self.cache(model, self.least_cells(model).into());
        // The rest of its memory is for ended requests.
        let bytes = model.bytes().saturating_add(context / 3);
        bytes.saturating_add(context)
    }

    /// Whether a model has less memory than its shortest context takes.
    #[cfg(test)]
    fn lacks_memory(&self, at: usize) -> bool {
        let (model, share) = (&self.models[at], self.shares()[at]);
        let share = share.saturating_sub(self.forced_draft_bytes(model));
        let affordable = self.affordable(model, &self.usual_layout(model), share);
        !model.header.hears() && affordable < self.least_cells(model)
    }

    fn least_cells(&self, model: &ModelFile) -> u32 {
        let least = self.longest(model).min(CONTEXT_LEAST);
        least.saturating_mul(own_cells(self.run(model)))
    }

    /// The maximum number of tokens of a request, if there is memory for them.
    #[must_use]
    pub fn longest(&self, model: &ModelFile) -> u32 {
        let most = match self.own(model).context {
            // The length of a recording costs no memory.
            _ if model.header.hears() => CONTEXT_MAX,
            // Such a model reads a text at once, which takes memory quadratic in its length.
            None if model.embeds() || model.header.reranks() => {
                self.all.context_max.min(EMBEDDED_MAX)
            }
            _ => self.run(model).context_max,
        };
        model.header.context_length.min(most).max(1)
    }

    /// The error in the settings, in a sentence.
    pub fn complaint(&self) -> Option<&'static str> {
        if !cfg!(feature = "llama") {
            return Some("built without llama.cpp");
        }
        if self.engine_command.is_empty() {
            return Some(NO_COMMAND);
        }
        let is_wrong = self.models.len() > messages::limits::MODELS_MAX;
        is_wrong.then_some("an engine serves at most 64 models")
    }
}

/// Bytes that models and requests may use on a GPU with `free` free bytes, if the user allows
/// `most`.
#[must_use]
pub fn gpu_room(free: u64, most: u64) -> u64 {
    let spare = (free / 8).min(GPU_SPARE);
    (free - spare).min(most)
}

fn sum(bytes: impl Iterator<Item = u64>) -> u64 {
    bytes.fold(0, u64::saturating_add)
}

/// The number of requests that cannot share memory: if results are exact, each has its own.
fn own_cells(run: Run) -> u32 {
    if run.exact { run.slots.max(1) } else { 1 }
}

/// The part of a model's memory for running requests; ended ones have the rest.
const fn running(bytes: u64) -> u64 {
    bytes - bytes / 4
}

const NO_COMMAND: &str = "the llama engine needs its command line in the configuration, or \
    node::engine_main() first in main";
/// The limit of the largest machines in use.
pub const THREADS_MAX: u32 = 512;
/// llama.cpp's own limit of sequences (`LLAMA_MAX_SEQ`).
pub const SLOTS_MAX: u32 = 256;
/// llama.cpp's own default of a physical batch.
pub const CHUNK_MAX: u32 = 512;
/// Enough for a prompt and an answer of some words.
pub const CONTEXT_MIN: u32 = 16;
/// The limit of a request.
pub const CONTEXT_MAX: u32 = messages::wire::stage::CONTEXT_MAX;
/// If the memory holds less, loading fails with an error: a shorter context is of no use for chats.
const CONTEXT_LEAST: u32 = 2_048;
/// Tokens of a text that is turned into a vector: some pages.
const EMBEDDED_MAX: u32 = 2_048;
/// The share of each of many requests at once: a question, its answer, and a beginning that others
/// share. A longer request uses what shorter ones leave.
const CELLS_PER_REQUEST: u32 = 1_024;
/// The main memory up to which many requests get more room than one context, unless the user gives
/// a number. All of it is taken while a model loads, and only Linux takes it back.
const SHARED_MAX: u64 = 2 << 30;
/// The memory that stays free on a GPU for a desktop and its programs, as with llama.cpp's own
/// server.
const GPU_SPARE: u64 = 1 << 30;
/// Enough for some conversations of a large model, or dozens of a small one.
const STATE_CACHE_OF_GPUS: u64 = 2 << 30;
/// Shorter than the worker's own 30 s, so that the worker learns the reason.
const SILENCE_MAX: Micros = Micros::from_secs(20);
