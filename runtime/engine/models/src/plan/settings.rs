//! What users can set about their engines.

use crate::ModelSettings;
use std::collections::BTreeMap;

/// How llama.cpp runs the models. What is left open follows the machine: its cores, its free
/// memory, and each model's own context.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LlamaSettings {
    /// Threads of computation.
    pub threads: Option<u32>,
    /// Tokens of a request with its answer at most.
    pub context: Option<u32>,
    /// Requests of each model that are computed at once.
    pub parallel: Option<u32>,
    /// Layers that are put on GPUs, where the program was built for them; 0: the processor
    /// computes all.
    pub gpu_layers: Option<u32>,
    /// The GPUs that are used, as llama.cpp calls them; none: all.
    pub devices: Vec<String>,
    /// Bytes of memory that models and running requests may use together on each device.
    pub memory: Option<u64>,
    /// Whether an answer that goes on at another node of the same build, processor and settings is
    /// byte-identical to an unbroken one. It costs most of the speed where several requests run at
    /// once.
    pub exact: bool,
    /// Variables for the engine's process, which has no others: `CUDA_VISIBLE_DEVICES` and the
    /// like.
    pub environment: Vec<(String, String)>,
    /// What holds for single models instead, by their names.
    pub models: BTreeMap<String, ModelSettings>,
}

/// The members that compute the first layers of models, each by the name of a person or a computer,
/// or by an id. Such a model is split over this computer and one of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Helpers {
    /// Those of the largest model that the node serves at its start.
    pub largest: Vec<String>,
    /// Those of single models, by the models' names.
    pub models: BTreeMap<String, Vec<String>>,
}
