//! Models from a hub, and those that other programs keep on this disk.
//!
//! | file           | what it holds                                                      |
//! | -------------- | ------------------------------------------------------------------ |
//! | `listing`      | the models among the files of a repository                         |
//! | `choice`       | which of them suits a computer                                     |
//! | `client`       | questions to the hub                                               |
//! | `search`       | a user's search, with sizes and abilities                          |
//! | `fetcher`      | the downloader's driver                                            |
//! | `standalone`   | the downloader and its driver in the process of a command          |
//! | `part`         | a file that is underway, and its digests                           |
//! | `local_models` | models on this disk: downloaded ones, and those of other programs  |
//!
//! Packets go to the hub that the user's own command or environment names, and to hosts that it
//! redirects to. The user's token goes to the hub alone, and passes no machine.

mod choice;
mod client;
mod fetcher;
mod listing;
mod local_models;
mod part;
mod search;
mod speakers;
mod standalone;
#[cfg(test)]
mod tests;

pub use client::{Hub, HubError, Settings};
pub use fetcher::{Fetcher, FetcherConfig, delete_copies};
pub use local_models::{LocalModel, LocalModels, Owner, Places};
pub use messages::model_name::{HubName, Pick};
pub use part::is_busy;
pub use search::{Download, Found};
pub use speakers::{SPEAKERS, SpeakersSource};
pub use standalone::{Members, pull};

/// A size as users read it.
#[must_use]
pub fn gigabytes(bytes: u64) -> String {
    match bytes {
        0..1_000_000_000 => format!("{} MB", bytes.div_ceil(1_000_000)),
        _ => format!("{:.1} GB", bytes as f64 / 1e9),
    }
}
