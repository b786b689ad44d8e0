//! llama.cpp in a child process per model.
//!
//! llama.cpp aborts its process on simple misuse, runs out of device memory and parses files of
//! unknown authors; none of that may crash the node. So the node's own binary is started again with
//! [`ENGINE_MARKER`] and runs [`engine_main`]: it drops its privileges, loads one model and
//! answers frames by its standard input and output. Its parent is [`LlamaEngine`].
//!
//! | file       | what it holds                                                 |
//! |------------|---------------------------------------------------------------|
//! | `gguf`     | the check of a model file, in safe Rust, before the child is told of it |
//! | `models`   | what a model reference means, and the built-in model          |
//! | `sampling` | which token stands at a position, a pure function             |
//! | `config`   | what an engine is started with, and how its memory is divided |
//! | `plan`     | which engine serves which model, by the machine and the settings |
//! | `store`    | the library's driver: reads files, and hands plans to the engines |
//! | `protocol`, `pipes` | the frames between parent and child, and what carries them |
//! | `confinement` | what keeps the child from harm on this system               |
//! | `driver`, `process`, `log` | the parent: a device's children, their pipes, logs and ends |
//! | `disk_cache` | the caches of conversations, while their models are not in memory |
//! | `split`    | the drivers of the splitter and of the stage host              |
//! | `child`    | the child: sandbox, computing, speculative decoding; all unsafe code |
//!
//! Without the feature `llama` nothing of llama.cpp is built, and the driver reports so.

#[cfg(feature = "llama")]
mod child;
mod config;
mod confinement;
mod disk_cache;
mod driver;
mod embedded;
pub mod gguf;
mod log;
mod models;
mod pipes;
pub mod plan;
mod process;
mod protocol;
#[cfg(any(test, feature = "llama"))]
mod sampling;
mod split;
mod store;

#[cfg(feature = "llama")]
pub use child::engine_main;
pub use config::{
    COMPUTING, CONTEXT_MAX, CONTEXT_MIN, CONTEXT_USUAL, KeepLoaded, LlamaConfig, ModelSettings,
    Replaced, Run, Running, SLOTS_MAX, Split, THREADS_MAX, Unloaded, Unserved, gpu_room,
};
pub use confinement::Confinement;
pub use disk_cache::DiskCache;
pub use driver::LlamaEngine;
pub use embedded::{NoEngine, own_engine_command, run_engine_if_asked};
pub use models::{
    BUILTIN, Checked, ModelFile, OllamaManifest, SPEAKERS_FILE, SPEAKERS_FOLDER, Surveyed,
    downloads, in_home, is_companion, is_draft, is_mtp_file, is_named_after, locate, means,
    name_of, real_path, remember_digest, repo_of, resolve, speaker_model, survey,
};
pub use process::{
    Device, DeviceKind, confinement, convert_picture, devices, named_devices, read_document,
};
pub use split::{Computer, ReplaceFile, SplitStore, StageRunner, Stages, remove_stages};
pub use store::{Engines, EnginesConfig, ModelStore, SaveLines, read_group};

/// The argument with which the binary runs as the engine's process and nothing else.
pub const ENGINE_MARKER: &str = "--mesh-engine-child";

/// Whether the program was built with llama.cpp.
pub const HAS_LLAMA: bool = cfg!(feature = "llama");

/// Whether the program was built for a GPU.
pub const HAS_GPU: bool = cfg!(feature = "gpu");

/// Without llama.cpp there is no engine to run.
#[cfg(not(feature = "llama"))]
#[must_use]
pub fn engine_main() -> std::process::ExitCode {
    std::process::ExitCode::FAILURE
}
