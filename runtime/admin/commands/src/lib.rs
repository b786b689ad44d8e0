//! What a user has a node do: the same code for the command line, the page, and a program that
//! embeds the node.
//!
//! A [`Client`] has a method for each command. It returns a typed answer, or an [`Error`] with a
//! code. Methods block, and print nothing. They send requests to the node's control driver, through
//! its socket or within its process. Where no node runs, they work on its folder if they can.
//!
//! [`Client::run`] takes any [`Command`], and gives its answer as the JSON that the page gets and
//! `--json` prints.

#![expect(clippy::missing_errors_doc, reason = "`Error` describes each failure")]

mod access;
pub mod advice;
mod bench;
mod chat_link;
mod client;
mod error;
mod fit;
mod invite;
mod join;
mod library;
mod linked;
mod manage;
mod models;
mod names;
mod network;
mod network_limits;
mod outcome;
mod remove;
mod renewal;
mod rules;
mod sending;
mod speed;
mod tickets;
mod together;
mod usage;

pub use access::{AccessList, logout_of};
pub use bench::{Agreement, BenchProgress, BenchReport};
pub use chat_link::ChatLinks;
pub use client::{Client, ConfigError, ConfigFile, NodeStatus, lock_home, now};
pub use error::Error;
pub use fit::{Advised, Computer, Fits, ModelFit, SearchResults};
pub use invite::{Code, Invitation, check_code, random_digits};
pub use join::{
    Joined, Meeting, check_ticket, community_of, digits_of, is_local_code, refuse_own, ticket_of,
};
pub use linked::{LinkCode, Linked, LinkedComputer, Moved, links_row};
pub use manage::{ManagedModel, Managers};
pub use messages::command::{Command, Invite, Manage, Remove, SetLimit, SetNetworkLimit};
pub use models::{Deleted, Loaded, ModelRow, Served};
pub use names::{NameKey, Named, composed, name_of};
pub use network::Network;
pub use network_limits::NetworkWideLimits;
pub use outcome::{Done, Outcome, UNSAVED};
pub use remove::{Guest, Obstacle, Rejoin, Removable, Removal};
pub use rules::{LentMemory, Limits, Paused, bytes_of};
pub use sending::{Receiver, Transfer, Transfers};
pub use speed::{Engine, Speeds};
pub use tickets::{TicketInfo, Tickets};
pub use together::{Agreed, Helping, Lender, Pool, Together};
pub use usage::{Column, Usage, UsageSum};

use serde_json::Value;

/// How long a chat link from the page lasts: a day's visit.
const CHAT_LINK_SECS: u64 = 12 * 3_600;

impl Client {
    /// Carries out a command, and gives its answer as JSON.
    pub fn run(&self, command: &Command) -> Result<Value, Error> {
        Ok(match command {
            Command::Invite(invite) => self.invite(invite)?.json(),
            Command::Join { code } => self.join(code)?.json(),
            Command::Remove(remove) => self.remove(remove)?.json(),
            Command::Pause { paused } => self.pause(*paused)?.json(),
            Command::WhenIdle { on, .. } => self.set_when_idle(*on)?.json(),
            Command::Rules => self.limits()?.json(),
            Command::LocalSearch { on } => self.set_local_search(*on)?.json(),
            Command::Wake { on } => self.set_wake(*on)?.json(),
            Command::AtOnce { most } => self.set_at_once(most)?.json(),
            Command::Revoke { network, ticket } => self.revoke(Some(network), ticket)?.json(),
            Command::Invitations { network } => self.tickets(Some(network))?.json(),
            Command::Limit(limit) => self.set_limit(limit)?.json(),
            Command::Unlimit { person } => self.unset_limit(person)?.json(),
            Command::LendMemory { size } => self.lend_memory(size.as_deref())?.json(),
            Command::Together { survey } => self.together(*survey)?.json(),
            Command::RunTogether {
                model,
                computers,
                network,
            } => self
                .run_together(model, computers, network.as_deref())?
                .json(),
            Command::StopTogether => self.stop_together()?.json(),
            Command::Usage { days } => self.usage(u64::from(*days), &Column::ALL)?.json(),
            Command::NetworkLimit(limit) => self.set_network_limit(limit)?.json(),
            Command::Removable => self.removable()?.json(),
            Command::Search { words } => self.search(words)?.json(),
            Command::AllowManaging { computer, allowed } => {
                self.allow_managing(computer, *allowed)?.json()
            }
            Command::Managers => self.managers()?.json(),
            Command::Manage { computer, action } => self.manage(computer, action)?,
            Command::Linked => self.linked()?.json(),
            Command::Link { code: None } => self.link_code()?.json(),
            Command::Link { code: Some(code) } => self.link(code)?.json(),
            Command::Unlink { computer } => self.unlink(computer)?.json(),
            Command::Copies { on } => self.set_copies(*on)?.json(),
            Command::Transfers => self.transfers()?.json(),
            Command::Accept { id } => self.accept_file(id)?.json(),
            Command::Cancel { id } => self.cancel_transfer(id)?.json(),
            Command::Access => self.access()?.json(),
            Command::RevokeAccess { id } => self.revoke_access(id)?.json(),
            Command::KeepAccess => self.keep_access()?.json(),
            Command::Fit => self.fit()?.json(),
            Command::Measure => self.measure()?.json(),
            Command::CanSplit { repository } => self.can_split(repository)?.json(),
            Command::Load { model, loaded } => self.load(model, *loaded)?.json(),
            Command::Delete { model } => self.delete(model)?.json(),
            Command::NameComputer { name } => self.rename(NameKey::Computer, name)?.json(),
            Command::NamePerson { name } => self.rename(NameKey::Person, name)?.json(),
            Command::NameNetwork { network, name } => {
                self.ensure_one_network(network)?;
                self.rename_network(self.network_id(network)?, name)?.json()
            }
            Command::ChatLink { open: true } => self.open_chat_link(CHAT_LINK_SECS)?.json(),
            Command::ChatLink { open: false } => self.end_chat_link()?.json(),
        })
    }
}
