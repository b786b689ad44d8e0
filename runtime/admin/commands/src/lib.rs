//! What a user has a node do: the same code for the command line, the page, and a program that
//! embeds the node.
//!
//! A [`Client`] has a method for each command. It returns a typed answer, or an [`Error`] with a
//! code. Methods block, and print nothing. They send requests to the node's control driver, through
//! its socket or within its process. Where no node runs, they work on its folder if they can.
//!
//! `operations.rs` declares each [`Command`] with its input, its output and the [`Right`] that it
//! needs. [`Client::run`] returns the JSON that the page gets and `--json` prints.

#![expect(clippy::missing_errors_doc, reason = "`Error` describes each failure")]

mod access;
mod accounts;
pub mod advice;
mod availability;
mod bench;
mod chat_link;
mod client;
mod error;
mod fit;
mod inputs;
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
mod operations;
mod outcome;
mod remove;
mod renewal;
mod restored;
mod rules;
mod sending;
mod settings;
mod speed;
mod tickets;
mod together;
mod updates;
mod usage;

pub use access::{AccessList, logout_of};
pub use availability::{Availability, DiskBudget, Keep, ModelAvailability};
pub use bench::{Agreement, BenchProgress, BenchReport};
pub use chat_link::ChatLinks;
pub use client::{Client, ConfigError, ConfigFile, NodeStatus, lock_home, now};
pub use error::Error;
pub use fit::{Advised, Computer, Fits, ModelFit, SearchResults};
pub use inputs::{Invite, Remove, SetLimit, SetNetworkLimit};
pub use invite::{Code, Invitation, check_code, random_digits};
pub use join::{
    Joined, Meeting, check_ticket, community_of, digits_of, is_local_code, refuse_own, ticket_of,
};
pub use keys::{KeyList, KeyRow};
pub use linked::{LinkCode, Linked, LinkedComputer, Moved, links_row};
pub use manage::{ManagedModel, Managers};
pub use messages::command::Manage;
pub use models::{Deleted, Loaded, ModelRow, Served};
pub use names::{NameKey, Named, composed, name_of};
pub use network::Network;
pub use network_limits::NetworkWideLimits;
pub use operations::{Command, Right};
pub use outcome::{Done, Outcome, UNSAVED};
pub use remove::{Guest, Obstacle, Rejoin, Removable, Removal};
pub use rules::{LentMemory, Limits, Paused, bytes_of};
pub use sending::{Receiver, Transfer, Transfers};
pub use settings::{Applied, SETTINGS, Setting, Switches};
pub use speed::{Engine, Speeds};
pub use tickets::{TicketInfo, Tickets};
pub use together::{Agreed, Helping, Lender, Pool, Together};
pub use usage::{Column, Usage, UsageSum};
