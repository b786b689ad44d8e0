//! Parses and locates model files, and plans their memory use. Needs no C++.
//!
//! | module      | its job                                                              |
//! |-------------|----------------------------------------------------------------------|
//! | [`gguf`]    | checks a file in safe Rust, before llama.cpp opens it                |
//! | [`files`]   | finds and digests the files of a model reference                     |
//! | [`plan`]    | assigns models to devices, by the computer and the user's settings   |
//! | [`config`]  | the settings of one device, and the context that each model gets     |
//! | [`ipc`]     | starts an engine's process and talks to it; a plan needs its devices |
//! | [`kernels`] | remembers which kernels are faster on this CPU                       |

pub mod config;
pub mod files;
pub mod gguf;
pub mod gpu_health;
pub mod ipc;
pub mod kernels;
pub mod plan;

pub use config::{
    CONTEXT_MAX, CONTEXT_MIN, CONTEXT_USUAL, LlamaConfig, ModelSettings, Run, SLOTS_MAX, Split,
    THREADS_MAX, Unserved, gpu_room,
};
pub use files::{
    BUILTIN, Checked, ModelFile, OllamaManifest, SPEAKERS_FILE, SPEAKERS_FOLDER, Surveyed,
    downloads, in_home, is_companion, is_draft, is_mtp_file, is_named_after, locate, means,
    name_of, real_path, remember_digest, repo_of, resolve, speaker_model, survey,
};
pub use ipc::confinement::Confinement;
pub use ipc::process::{Device, DeviceKind, confinement, convert_picture, devices, read_document};
pub use messages::memory::COMPUTING;
pub use plan::{Computer, read_group};

/// The argument that makes the binary run as an engine process.
pub const ENGINE_MARKER: &str = "--mesh-engine-child";

/// Whether the program was built with llama.cpp.
pub const HAS_LLAMA: bool = cfg!(feature = "llama");

/// Whether the program was built with GPU support.
pub const HAS_GPU: bool = cfg!(feature = "gpu");
