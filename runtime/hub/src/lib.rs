//! Models from a hub, and those that other programs keep on this disk.
//!
//! | file       | what it holds                                                      |
//! |------------|--------------------------------------------------------------------|
//! | `listing`  | the models among the files of a repository                         |
//! | `client`   | questions to the hub                                               |
//! | `members`  | the same files from members of a network                           |
//! | `download` | one model's files: resumed, checked, and stored once               |
//! | `part`     | a file that is underway, and its digests                           |
//! | `shelf`    | models on this disk: downloaded ones, and those of other programs  |
//!
//! Packets go to the hub that the user's own command or environment names, and to hosts that it
//! redirects to. The user's token goes to the hub alone.

mod client;
mod download;
mod listing;
mod members;
mod part;
mod shelf;
#[cfg(test)]
mod tests;

pub use client::{Hub, HubError, Settings};
pub use download::{Downloaded, Progress, Sources, download, is_begun, is_busy};
pub use driver_llama::is_draft;
pub use listing::{RemoteFile, Variant, by_quant, projector, variants};
pub use members::{Ask, Members};
pub use messages::model_name::{HubName, Pick};
pub use shelf::{Kept, Owner, Places, Shelf, model_name};
