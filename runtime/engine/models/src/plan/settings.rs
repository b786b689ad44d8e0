//! User-configurable engine settings.

use crate::ModelSettings;
use std::collections::BTreeMap;

/// llama.cpp settings. Defaults depend on core count, free memory and each model's context length.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LlamaSettings {
    /// The number of compute threads.
    pub threads: Option<u32>,
    /// The maximum tokens per request, including the response.
    pub context: Option<u32>,
    /// The number of concurrent requests per model.
    pub parallel: Option<u32>,
    /// The number of layers to offload, in builds with GPU support. 0 runs entirely on the CPU.
    pub gpu_layers: Option<u32>,
    /// The GPUs to use, by their llama.cpp names. Empty means all.
    pub devices: Vec<String>,
    /// The per-device memory limit in bytes, for models and active requests together.
    pub memory: Option<u64>,
    /// Whether an answer resumed on another node with the same build, CPU and settings is
    /// byte-identical to an uninterrupted one. This forfeits most of the throughput of concurrent
    /// requests.
    pub exact: bool,
    /// Environment variables for the engine process, such as `CUDA_VISIBLE_DEVICES`. It inherits no
    /// others.
    pub environment: Vec<(String, String)>,
    /// Per-model overrides, keyed by model name.
    pub models: BTreeMap<String, ModelSettings>,
}

/// The members that run a model's first layers, given by user name, computer name or id. The model
/// is split between this computer and one of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Helpers {
    /// Helpers for the largest model served at startup.
    pub largest: Vec<String>,
    /// Helpers for individual models, keyed by model name.
    pub models: BTreeMap<String, Vec<String>>,
}
