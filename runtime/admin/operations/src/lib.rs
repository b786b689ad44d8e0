//! What a user has a node do: the same code for the command line, the page, other computers, and a
//! program that embeds the node.
//!
//! Each module declares its [`Operation`]s with [`operations!`]. [`Node::run`] has the running node
//! run one, which then asks the actors directly. Where no node runs, it works on the folder if it
//! can. Operations block, print nothing, and fail with an [`Error`] that has a code.

#![expect(clippy::missing_errors_doc, reason = "`Error` describes each failure")]

mod access;
mod accounts;
pub mod advice;
mod availability;
mod bench;
mod chat_link;
mod downloads;
mod error;
mod fit;
mod inspect;
mod invite;
mod join;
mod keys;
mod library;
mod linked;
mod load_wait;
mod manage;
mod models;
mod names;
mod network;
mod network_limits;
mod node;
mod operation;
mod outcome;
mod owners;
mod peer_links;
mod program;
mod records;
mod remote;
mod remove;
mod renewal;
mod restored;
mod rules;
mod running;
mod sending;
mod settings;
mod speed;
mod task;
mod tickets;
mod together;
mod usage;

pub use access::*;
pub use availability::*;
pub use chat_link::*;
pub use fit::*;
pub use inspect::*;
pub use invite::*;
pub use join::*;
pub use keys::*;
pub use library::*;
pub use linked::*;
pub use manage::*;
pub use models::*;
pub use names::*;
pub use network_limits::*;
pub use owners::*;
pub use program::*;
pub use records::*;
pub use remote::*;
pub use remove::*;
pub use rules::*;
pub use sending::*;
pub use settings::*;
pub use tickets::*;
pub use together::*;
pub use usage::*;

pub use bench::{Agreement, BenchProgress, BenchReport};
pub use downloads::{DownloadList, downloads_json, progress_json};
pub use driver_control::ActorError;
pub use error::Error;
pub use load_wait::wait_until_loaded;
pub use messages::ports::management::{About, Format, Role};
pub use network::Network;
pub(crate) use node::random;
pub use node::{Caller, ConfigError, ConfigFile, Node, lock_home, now, unless_stopped};
pub use operation::{Entry, Operation, Right};
pub use outcome::{Done, Outcome, UNSAVED};
pub use peer_links::PeerLinks;
pub use running::Running;
pub use speed::{Engine, Speeds};
pub use task::Task;

fn entries() -> impl Iterator<Item = &'static Entry> {
    let modules = [
        access::OPERATIONS,
        availability::OPERATIONS,
        chat_link::OPERATIONS,
        fit::OPERATIONS,
        inspect::OPERATIONS,
        invite::OPERATIONS,
        join::OPERATIONS,
        keys::OPERATIONS,
        library::OPERATIONS,
        linked::OPERATIONS,
        manage::OPERATIONS,
        models::OPERATIONS,
        names::OPERATIONS,
        network_limits::OPERATIONS,
        owners::OPERATIONS,
        program::OPERATIONS,
        records::OPERATIONS,
        remote::OPERATIONS,
        remove::OPERATIONS,
        rules::OPERATIONS,
        sending::OPERATIONS,
        settings::OPERATIONS,
        tickets::OPERATIONS,
        together::OPERATIONS,
        usage::OPERATIONS,
        remote::OTHERS,
    ];
    modules.into_iter().flatten()
}
