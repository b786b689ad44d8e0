//! Runs the engine as a node does, with a real actor system and child process, and a probe as the
//! worker.
#![cfg(feature = "llama")]
#![expect(
    clippy::unwrap_used,
    clippy::panic,
    reason = "a helper that cannot go on fails its test"
)]

mod builtin;
mod child;
#[path = "../../../models/src/gguf/forge.rs"]
#[expect(dead_code, reason = "shared with the unit tests, which use all of it")]
mod forge;
mod home;
mod idle;
mod options;
mod roles;
mod tokens;
mod tools;
#[expect(dead_code, reason = "shared with the tests of other engines")]
mod world;
