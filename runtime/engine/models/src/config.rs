//! Engine configuration and memory budgeting.

use crate::files::{Checked, ModelFile};
use crate::gguf::{Cache, Sequences};
use crate::gpu_health::{GpuRecord, GpuUse};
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
pub use rooms::{Allocation, Rooms};
pub use together::CONTEXT_USUAL;

/// Settings for splitting an engine's single model across helpers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Split {
    /// The helpers chosen by the user. If empty, the group's computers are used.
    pub with: Vec<String>,
    /// The repository from which the model was downloaded.
    pub repo: Option<String>,
    /// The node's home directory.
    pub home: std::path::PathBuf,
}

/// The engine configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LlamaConfig {
    /// The device that the engine belongs to.
    pub device: DeviceId,
    /// The models to serve.
    pub models: Vec<ModelFile>,
    /// Models that load on their first request rather than at startup.
    pub on_demand: BTreeSet<ModelId>,
    /// Progress while the files are being hashed. Until then, ids are provisional and nothing is
    /// served.
    pub checked: Option<Checked>,
    /// Requested models that cannot be served, shown in the engine's status.
    pub unserved: Vec<Unserved>,
    /// The program and its leading arguments, followed by [`ENGINE_MARKER`](crate::ENGINE_MARKER).
    /// If empty, the driver reports that no engine can start.
    pub engine_command: Vec<String>,
    /// The GPUs to use. If empty, the engine runs on the CPU.
    pub gpus: Vec<Device>,
    /// Says which GPU is not used because it has failed, and why.
    pub failed_gpu: Option<String>,
    /// The directory where the GPU driver caches compiled kernels.
    pub cache: Option<PathBuf>,
    /// The maximum batch size in tokens, unless the model overrides it.
    pub chunk: u32,
    /// The default run settings, which `own` overrides per model.
    pub all: Run,
    /// The memory limit in bytes, per GPU or for the CPU.
    pub memory_max: u64,
    /// Free RAM in bytes before any model was loaded. If unknown, all models stay loaded together.
    pub memory_free: Option<u64>,
    /// Bytes for the KV caches of active and finished requests, excluding weights.
    pub cache_bytes: u64,
    /// Per-model overrides, keyed by model name.
    pub own: BTreeMap<String, ModelSettings>,
    /// How long to wait for a beacon while a reply is pending. The child sends one every 100 ms
    /// while it makes progress.
    pub silence_max: Micros,
    /// Environment variables passed to the child in addition to the allowlist, such as
    /// `CUDA_VISIBLE_DEVICES`.
    pub environment: Vec<(String, String)>,
    /// Whether the child runs in a sandbox.
    pub is_confined: bool,
    /// The CPU kernel selection.
    pub kernels: KernelConfig,
    /// Models that the user has unloaded.
    pub unloaded: BTreeSet<ModelId>,
    /// The split settings, or `None` if the engine runs its models locally.
    pub split: Option<Split>,
    /// Extra notes to show in the status, keyed by model name.
    pub advice: BTreeMap<String, String>,
}

/// A model that cannot be served.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unserved {
    /// The name given by the user.
    pub name: String,
    /// The reason, phrased to follow the name and a colon.
    pub why: String,
}

/// Per-model llama.cpp settings. Unset fields use the engine's defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ModelSettings {
    /// The number of compute threads.
    pub threads: Option<u32>,
    /// The maximum tokens per request, including the response.
    pub context: Option<u32>,
    /// The number of concurrent requests.
    pub parallel: Option<u32>,
    /// The number of layers offloaded to GPUs.
    pub gpu_layers: Option<u32>,
    /// The GPUs to use, by their llama.cpp names. An engine uses the union over its models.
    pub devices: Vec<String>,
    /// The memory limit in bytes for the model and its requests.
    pub memory: Option<u64>,
    /// Whether resumed answers are byte-identical.
    pub exact: Option<bool>,
}

/// The effective run settings of a model.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// The number of compute threads.
    pub threads: u32,
    /// The number of concurrent requests.
    pub slots: u32,
    /// Whether a resumed answer is byte-identical to an uninterrupted one. If so, each sequence is
    /// decoded separately and resumed tokens are replayed one at a time, as they were sampled.
    /// Otherwise, requests are batched and resumed tokens are prefilled in chunks, which is several
    /// times faster but rounds differently.
    pub exact: bool,
    /// Layers to offload to GPUs. If unset, layers and context are fitted to GPU memory.
    pub gpu_layers: Option<u32>,
    /// The maximum tokens per request, subject to model and memory limits.
    pub context_max: u32,
    /// Whether the user set `context_max`. If so, a GPU that is short of memory moves layers to the
    /// CPU instead of shrinking the context.
    pub keeps_context: bool,
}

impl LlamaConfig {
    /// The defaults: one CPU thread, and 32 concurrent requests sharing 1 GiB.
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
            failed_gpu: None,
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

    /// The context length of the model at index `at`, including the response.
    #[must_use]
    pub fn context(&self, at: usize) -> u32 {
        self.rooms().get(at).map_or(0, |room| room.context)
    }

    /// The model with this id.
    pub fn model(&self, id: ModelId) -> Option<&ModelFile> {
        self.models.iter().find(|model| model.id() == id)
    }

    /// The record of how the GPUs run this model. `None` on the processor.
    #[must_use]
    pub fn gpu_record(&self, model: ModelId) -> Option<GpuRecord> {
        let usage = GpuUse {
            gpus: &self.gpus,
            environment: &self.environment,
            is_confined: self.is_confined,
            cache: self.cache.as_deref()?,
        };
        Some(usage.record(&model.to_string()))
    }

    /// Resolves a model's run settings.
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

    /// The engine's concurrency limit: the highest among its models.
    #[must_use]
    pub fn slots_max(&self) -> u32 {
        let slots = self.models.iter().map(|model| self.run(model).slots);
        slots.max().unwrap_or(self.all.slots)
    }

    /// Whether weights and caches are in RAM, as on the CPU or on GPUs with unified memory.
    #[must_use]
    pub fn uses_main_memory(&self) -> bool {
        self.gpus.iter().all(Device::shares_memory)
    }

    /// Whether the engine automatically fits the model's layers and context to the GPUs.
    pub fn is_fitted(&self, model: &ModelFile) -> bool {
        !self.gpus.is_empty() && self.run(model).gpu_layers.is_none()
    }

    /// The total bytes of model weights on the compute devices.
    #[cfg(all(test, feature = "llama"))]
    pub(crate) fn weights(&self) -> u64 {
        sum(self.footprints().iter().map(|it| it.weights))
    }

    /// The bytes available to models and requests across all GPUs.
    #[must_use]
    pub fn gpu_room(&self) -> u64 {
        let rooms = self.gpus.iter();
        sum(rooms.map(|gpu| gpu_room(gpu.free, self.memory_max)))
    }

    /// The bytes available across the GPUs and `free` bytes of RAM. Unified memory counts once.
    #[must_use]
    pub fn total_room(&self, free: u64) -> u64 {
        if self.uses_main_memory() && !self.gpus.is_empty() {
            return free.min(self.memory_max);
        }
        let own = self.gpus.iter().filter(|gpu| !gpu.shares_memory());
        sum(own.map(|gpu| gpu_room(gpu.free, self.memory_max))).saturating_add(free)
    }

    /// For each model, the bytes to leave free per GPU, including space for later models.
    pub(crate) fn spares(&self) -> Vec<u64> {
        let count = u64::try_from(self.gpus.len()).unwrap_or(1).max(1);
        let free = sum(self.gpus.iter().map(|gpu| gpu.free));
        // Reserved for other programs, plus anything above the configured limit.
        let least = free / count - gpu_room(free / count, self.memory_max);
        // Memory that the user freed by unloading a model is left for other programs.
        let need = |(model, share): (&ModelFile, u64)| match self.unloaded.contains(&model.id()) {
            true => 0,
            false => model.bytes().saturating_add(share),
        };
        let needs: Vec<u64> = self.models.iter().zip(self.shares()).map(need).collect();
        let spare = |at: usize| {
            let (loaded, later) = needs.split_at(at + 1);
            if self.uses_main_memory() {
                // The context is already capped, and moving layers to the CPU would save nothing.
                return least.saturating_add(sum(later.iter().copied()) / count);
            }
            (free.saturating_sub(sum(loaded.iter().copied())) / count).max(least)
        };
        (0..needs.len()).map(spare).collect()
    }

    /// Each model's budget for saved states of finished requests. These are always kept in RAM.
    pub(crate) fn state_caches(&self) -> Vec<u64> {
        let count = u64::try_from(self.models.len()).unwrap_or(1).max(1);
        let shares = self.shares().into_iter();
        if self.uses_main_memory() {
            shares.map(|share| share - running(share)).collect()
        } else {
            shares.map(|_| STATE_CACHE_OF_GPUS / count).collect()
        }
    }

    /// Each model's cache budget in bytes.
    fn shares(&self) -> Vec<u64> {
        memory::shares(self.cache_bytes, &self.footprints())
    }

    fn own(&self, model: &ModelFile) -> ModelSettings {
        self.own.get(&model.name).cloned().unwrap_or_default()
    }

    /// The total tokens available to active requests with a cache budget of `bytes`.
    fn affordable(&self, model: &ModelFile, cache: &Cache, bytes: u64) -> u32 {
        self.cells(model, cache, running(bytes))
    }

    /// The largest cache, in tokens, that llama.cpp can allocate within `bytes`.
    fn cells(&self, model: &ModelFile, cache: &Cache, bytes: u64) -> u32 {
        u32::try_from(cache.cells(bytes, self.sequences(model))).unwrap_or(u32::MAX)
    }

    /// The bytes that llama.cpp allocates for `cells` tokens, plus the draft model if the user
    /// forces speculation.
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

    /// The longest context that fits in `memory` alongside the weights and compute buffers.
    #[must_use]
    pub fn context_within(&self, model: &ModelFile, memory: u64) -> u32 {
        let (longest, mut context) = (self.longest(model), 0);
        for cache_type in self.cache_types(model) {
            if context < longest.min(rooms::CONTEXT_LONG) {
                let room = Allocation {
                    cache_type,
                    speculates: self.speculation(model) == Speculation::Always,
                    ..Allocation::default()
                };
                context = longest.min(self.tokens_within(model, room, memory));
            }
        }
        context
    }

    /// The tokens per request that fit in `memory` after the model's other allocations.
    fn tokens_within(&self, model: &ModelFile, room: Allocation, memory: u64) -> u32 {
        let draft = self.draft_bytes(model) * u64::from(room.speculates);
        let taken = sum([model.bytes(), self.computing(model), draft].into_iter());
        let cells = |left| self.cells(model, &self.layout(model, room), left);
        memory.checked_sub(taken).map_or(0, cells) / own_cells(self.run(model))
    }

    /// The bytes that a model needs at its minimum context.
    #[must_use]
    pub fn least(&self, model: &ModelFile) -> u64 {
        let context = self.cache(model, self.least_cells(model).into());
        // A quarter of the cache budget is reserved for finished requests.
        let bytes = model.bytes().saturating_add(context / 3);
        bytes.saturating_add(context)
    }

    /// Whether a model's budget is too small for its minimum context.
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

    /// The maximum tokens per request, ignoring memory limits.
    #[must_use]
    pub fn longest(&self, model: &ModelFile) -> u32 {
        let most = match self.own(model).context {
            // Audio length does not affect memory use.
            _ if model.header.hears() => CONTEXT_MAX,
            // These models process the input in one batch, using memory quadratic in its length.
            None if model.embeds() || model.header.reranks() => {
                self.all.context_max.min(EMBEDDED_MAX)
            }
            _ => self.run(model).context_max,
        };
        model.header.context_length.min(most).max(1)
    }

    /// Returns an error message if the settings are invalid.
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

/// The usable bytes on a GPU with `free` bytes available and a user limit of `most`.
#[must_use]
pub fn gpu_room(free: u64, most: u64) -> u64 {
    let spare = (free / 8).min(GPU_SPARE);
    (free - spare).min(most)
}

fn sum(bytes: impl Iterator<Item = u64>) -> u64 {
    bytes.fold(0, u64::saturating_add)
}

/// The number of separate KV caches: one per slot in exact mode, otherwise one shared.
fn own_cells(run: Run) -> u32 {
    if run.exact { run.slots.max(1) } else { 1 }
}

/// The share of a cache budget for active requests. The rest is for finished ones.
const fn running(bytes: u64) -> u64 {
    bytes - bytes / 4
}

const NO_COMMAND: &str = "the llama engine needs its command line in the configuration, or \
    node::engine_main() first in main";
/// Enough for the largest current machines.
pub const THREADS_MAX: u32 = 512;
/// llama.cpp's sequence limit (`LLAMA_MAX_SEQ`).
pub const SLOTS_MAX: u32 = 256;
/// llama.cpp's default physical batch size.
pub const CHUNK_MAX: u32 = 512;
/// Enough for a prompt and a response of a few words.
pub const CONTEXT_MIN: u32 = 16;
/// The maximum context length of a request.
pub const CONTEXT_MAX: u32 = messages::wire::stage::CONTEXT_MAX;
/// Loading fails if this context does not fit, since anything shorter is useless for chat.
const CONTEXT_LEAST: u32 = 2_048;
/// The default token limit for embedding input: a few pages.
const EMBEDDED_MAX: u32 = 2_048;
/// The KV cells budgeted per slot: a prompt, its response and a shared prefix. Longer requests use
/// the cells that shorter ones leave free.
const CELLS_PER_REQUEST: u32 = 1_024;
/// The default RAM limit for growing the KV cache beyond one context to serve concurrent requests.
/// All of it is committed at load time, and only Linux reclaims it.
const SHARED_MAX: u64 = 2 << 30;
/// GPU memory left free for the desktop and other programs, as in llama.cpp's server.
const GPU_SPARE: u64 = 1 << 30;
/// Holds a few conversations for a large model, or dozens for a small one.
const STATE_CACHE_OF_GPUS: u64 = 2 << 30;
/// Shorter than the worker's 30 s timeout, so that the worker receives the cause.
const SILENCE_MAX: Micros = Micros::from_secs(20);
