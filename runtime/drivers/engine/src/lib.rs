//! The drivers around the processes that run models. They decide nothing, and link no C++.
//!
//! llama.cpp aborts on simple misuse, runs out of device memory, and parses files of unknown
//! authors. None of that may crash the node, so each model runs in a sandboxed process of the
//! node's own program: the crate `llama`.
//!
//! | driver          | its actor  | its job                                            |
//! |-----------------|------------|----------------------------------------------------|
//! | [`LlamaEngine`] | scheduler  | starts, feeds and ends the processes of one device |
//! | [`ModelStore`]  | library    | reads model files, and assigns them to devices     |
//! | [`SplitStore`]  | splitter   | the names of helpers, and the stages to send       |
//! | [`StageRunner`] | stage host | the files and processes of other members' stages   |

mod assignment;
mod child;
mod disk_cache;
mod driver;
#[cfg(test)]
#[path = "../../../engine/models/src/gguf/forge.rs"]
#[expect(dead_code, reason = "shared with the tests of `models`")]
mod forge;
mod log;
mod split;
mod store;

pub use assignment::Assignment;
pub use disk_cache::DiskCache;
pub use driver::{LlamaEngine, bench};
pub use split::{SplitStore, StageRunner, Stages, measure_speed, remove_stages};
pub use store::{Engines, EnginesConfig, ModelStore, SaveLines};
