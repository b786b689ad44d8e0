//! The engine as a node runs it: a real system, a real child process, a probe in the worker's
//! place.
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
