//! Driver commands and events, shared by production and simulation.

pub mod access_store;
pub mod actor_stream;
pub mod cache;
pub mod control;
pub mod engine;
pub mod fetcher;
pub mod gateway;
pub mod idle_probe;
pub mod lan;
pub mod lending_store;
pub mod management;
pub mod model_store;
pub mod monitor;
pub mod nostr;
pub mod processes;
pub mod split_store;
pub mod stage_link;
pub mod stage_runner;
pub mod store;
pub mod stream;
pub mod transport;

/// What a driver could not do, in words for the user. An actor can only show it, so nothing decides
/// by its wording.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize, thiserror::Error)]
#[error("{0}")]
pub struct DriverError(String);

impl DriverError {
    #[must_use]
    pub fn new(why: impl std::fmt::Display) -> Self {
        Self(why.to_string())
    }
}
