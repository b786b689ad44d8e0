//! Every operation, declared once: its input, its output, the right that it needs, and its code.
//! All of them fail with [`Error`].
//!
//! The table generates [`Command`], the dispatch, the check of rights and the OpenAPI schemas. A
//! new entry is therefore available to the page, to embedding programs and, with
//! [`Right::Manager`], to other computers. A network is given by its id or its name.

use crate::{
    AccessList, Agreed, Applied, Availability, ChatLinks, Client, Column, Deleted, Done, Error,
    Fits, Invitation, Invite, Joined, Keep, LentMemory, Limits, LinkCode, Linked, Loaded, Manage,
    Managers, ModelAvailability, NameKey, Named, NetworkWideLimits, Outcome, Paused, Removable,
    Removal, Remove, SearchResults, SetLimit, SetNetworkLimit, Switches, Tickets, Together,
    Transfer, Transfers, Usage,
};
use Right::{Local, Manager, Owner};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

/// Who may run an operation. Each right includes the ones before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Right {
    /// Another computer that may manage this one.
    Manager,
    /// This computer's user, also on a phone that may manage.
    Owner,
    /// The user at this computer. A phone's right expires, so it cannot grant a lasting one.
    Local,
}

/// How long a chat link from the page lasts: a day's visit.
const CHAT_LINK_SECS: u64 = 12 * 3_600;

#[derive(Serialize, JsonSchema)]
#[serde(untagged)]
enum LinkStep {
    Code(LinkCode),
    Done(Linked),
}

macro_rules! operations {
    ($client:ident; $(
        $(#[$doc:meta])*
        $name:ident $(($all:ident: $input:ty))?
        $({ $($(#[$attribute:meta])* $field:ident: $type:ty),* $(,)? })?
        -> $output:ty, $right:expr => $run:expr;
    )*) => {
        /// An operation with its input. The page sends it as JSON.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
        #[serde(tag = "task", rename_all = "snake_case", deny_unknown_fields)]
        #[expect(missing_docs, reason = "each variant describes its fields")]
        pub enum Command {
            $($(#[$doc])* $name $(($input))? $({ $($(#[$attribute])* $field: $type),* })?,)*
        }

        #[expect(unused_variables, reason = "each entry uses only some of its fields")]
        impl Command {
            /// The least right that may run it.
            #[must_use]
            pub fn right(&self) -> Right {
                match self {
                    $(Self::$name $(($all))? $({ $($field),* })? => $right,)*
                }
            }

            /// The schema of each operation's output, in the order of the variants.
            pub fn outputs(generator: &mut SchemaGenerator) -> Vec<(&'static str, Schema)> {
                vec![$((stringify!($name), generator.subschema_for::<$output>()),)*]
            }

            fn run(&self, $client: &Client) -> Result<Value, Error> {
                match self {
                    $(Self::$name $(($all))? $({ $($field),* })? => {
                        $run.map(|outcome: Outcome<$output>| outcome.json())
                    })*
                }
            }
        }
    };
}

operations! { client;
    /// Invite a person.
    Invite(invite: Invite) -> Invitation, Owner => client.invite(invite);
    /// Join a network with a code, a link or a ticket.
    Join { code: String } -> Joined, Owner => client.join(code);
    /// End a membership.
    Remove(remove: Remove) -> Removal, Owner => client.remove(remove);
    /// Stop lending, or resume it.
    Pause { paused: bool } -> Paused, Manager => client.pause(*paused);
    /// Lend only while this computer is idle, in all networks. `network` is ignored.
    WhenIdle { network: Option<String>, on: bool } -> Done, Owner => client.set_when_idle(*on);
    /// Read the limits, and whether the node is paused.
    Rules -> Limits, Owner => client.limits();
    /// Revoke an invitation, given by its text, key or name, and remove its computers.
    Revoke { network: String, ticket: String } -> Done, Owner
        => client.revoke(Some(network), ticket);
    /// List this computer's invitations.
    Invitations { network: String } -> Tickets, Owner => client.tickets(Some(network));
    /// Set a daily limit.
    Limit(limit: SetLimit) -> Limits, Owner => client.set_limit(limit);
    /// Give a person the default limit.
    Unlimit { person: String } -> Limits, Owner => client.unset_limit(person);
    /// Lend memory for split models: `20GiB`, `on` or `off`. Without a size, read the setting.
    LendMemory { size: Option<String> } -> LentMemory, Owner => client.lend_memory(size.as_deref());
    /// Read who runs models with this computer. `survey` also asks members for their memory.
    Together { #[serde(default)] survey: bool } -> Together, Owner => client.together(*survey);
    /// Split a model, given by name or repository, with computers that can then read its prompts.
    RunTogether { model: String, computers: Vec<String>, network: Option<String> } -> Agreed, Owner
        => client.run_together(model, computers, network.as_deref());
    /// Stop splitting the model, and unload it.
    StopTogether -> Done, Owner => client.stop_together();
    /// Read the usage of the last days, including today.
    Usage { days: u16 } -> Usage, Owner => client.usage(u64::from(*days), &Column::ALL);
    /// Read how the models on this disk fit this computer, and which ones to download.
    Fit -> Fits, Owner => client.fit();
    /// Like `fit`, but first measure this computer's speed if it is unknown.
    Measure -> Fits, Owner => client.measure();
    /// Read a model's header on the hub, and fail if the model cannot be split.
    CanSplit { repository: String } -> Done, Owner => client.can_split(repository);
    /// Load or unload a model.
    Load { model: String, loaded: bool } -> Loaded, Owner => client.load(model, *loaded);
    /// Delete a downloaded model.
    Delete { model: String } -> Deleted, Owner => client.delete(model);
    /// Read how many computers have each model.
    Availability -> Availability, Owner => client.availability();
    /// Set how many copies of a model a network keeps. Only its owners can.
    Keep(keep: Keep) -> ModelAvailability, Owner => client.keep(keep);
    /// Rename this computer.
    NameComputer { name: String } -> Named, Owner => client.rename(NameKey::Computer, name);
    /// Rename this computer's user.
    NamePerson { name: String } -> Named, Owner => client.rename(NameKey::Person, name);
    /// Rename a network.
    NameNetwork { network: String, name: String } -> Done, Owner => {
        client.ensure_one_network(network)?;
        client.rename_network(client.network_id(network)?, name)
    };
    /// Let guests on the local network chat, or end that.
    ChatLink { open: bool } -> ChatLinks, Owner
        => if *open { client.open_chat_link(CHAT_LINK_SECS) } else { client.end_chat_link() };
    /// Set a daily limit for a whole network. Only its owners can.
    NetworkLimit(limit: SetNetworkLimit) -> NetworkWideLimits, Owner
        => client.set_network_limit(limit);
    /// Read whom this computer can remove, by network.
    Removable -> BTreeMap<String, Removable>, Owner => client.removable();
    /// Search the hub for models.
    Search { words: String } -> SearchResults, Owner => client.search(words);
    /// Let the computer with this id manage this one, or end that.
    AllowManaging { computer: String, allowed: bool } -> Managers,
        if *allowed { Local } else { Owner } => client.allow_managing(computer, *allowed);
    /// Read which computers may manage this one.
    Managers -> Managers, Owner => client.managers();
    /// Manage the computer with this id, whose user has allowed that.
    Manage { computer: String, action: Manage } -> Value, Owner
        => client.manage(computer, action).map(Outcome::new);
    /// Read which computers share this user's chats.
    Linked -> Linked, Owner => client.linked();
    /// Link another of the user's computers by its code. Without one, create a code.
    Link { code: Option<String> } -> LinkStep, Local => match code {
        None => client.link_code().map(|it| it.map(LinkStep::Code)),
        Some(code) => client.link(code).map(|it| it.map(LinkStep::Done)),
    };
    /// Unlink a computer. This computer's own name or id ends all of its links.
    Unlink { computer: String } -> Linked, Owner => client.unlink(computer);
    /// Keep a copy of every chat on each linked computer, or end that.
    Copies { on: bool } -> Linked, Owner => client.set_copies(*on);
    /// List offered, running and finished file transfers.
    Transfers -> Transfers, Owner => client.transfers();
    /// Accept an offered file.
    Accept { id: String } -> Transfer, Owner => client.accept_file(id);
    /// Decline an offered file, or stop a transfer.
    Cancel { id: String } -> Transfer, Owner => client.cancel_transfer(id);
    /// List who has access to this computer.
    Access -> AccessList, Owner => client.access();
    /// Revoke the access that has this id in that list.
    RevokeAccess { id: String } -> Done, Owner => client.revoke_access(id);
    /// Keep the access that a restore has brought back.
    KeepAccess -> Done, Owner => client.keep_access();
    /// Search the local network for lost members, or end that.
    LocalSearch { on: bool } -> Done, Owner => client.set_local_search(*on);
    /// Let members wake this computer for its models, or end that.
    Wake { on: bool } -> Done, Owner => client.set_wake(*on);
    /// Limit members' concurrent requests to a number, or lift the limit with `off`.
    AtOnce { most: String } -> Done, Owner => client.set_at_once(most);
    /// Change a setting of `network set`. Without a network, it applies to this computer's own.
    Set { network: Option<String>, setting: String, value: String } -> Applied,
        if crate::settings::is_switch(setting) { Owner } else { Local } => {
        let network = network.as_deref().map(|it| client.network_id(it)).transpose()?;
        client.set(network, setting, value)
    };
    /// Read the settings that the page shows as switches.
    Switches -> Switches, Owner => client.switches();
    /// Like `load`, but only by a listed name, never by a path.
    LoadListed { model: String, loaded: bool } -> Value, Manager
        => client.load_listed(model, *loaded).map(Outcome::new);
    /// Like `delete`, but only by a download's exact name.
    DeleteListed { model: String } -> Value, Manager
        => client.delete_listed(model).map(Outcome::new);
}

impl Client {
    /// Runs an operation as this computer's user, and returns its output as JSON.
    pub fn run(&self, command: &Command) -> Result<Value, Error> {
        self.run_as(Local, command)
    }

    /// Runs an operation for a caller who has this right.
    pub fn run_as(&self, right: Right, command: &Command) -> Result<Value, Error> {
        match right {
            _ if right >= command.right() => command.run(self),
            Manager => Err(Error::NotForManagers),
            Owner | Local => Err(Error::NotLocal),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn refuses_callers_with_a_lesser_right_before_running() {
        let client = Client::new("no-such-home".as_ref());
        let allow =
            |allowed| json!({ "task": "allow_managing", "computer": "", "allowed": allowed });
        let load = json!({ "task": "load", "model": "/a.gguf", "loaded": true });
        let delete = json!({ "task": "delete_listed", "model": "a" });
        let set = json!({ "task": "set", "setting": "proxy-keys", "value": "off" });
        for (right, command, code) in [
            (Manager, json!({ "task": "access" }), "not_allowed"),
            (Manager, load, "not_allowed"),
            (Manager, delete, "not_deletable"),
            (Owner, json!({ "task": "link" }), "not_local"),
            (Owner, allow(true), "not_local"),
            (Owner, set, "not_local"),
            (Owner, allow(false), "member_not_found"),
            (Local, allow(true), "member_not_found"),
        ] {
            let command = serde_json::from_value(command).unwrap();
            let error = client.run_as(right, &command).unwrap_err();
            assert_eq!(error.code(), code, "{command:?}");
        }
    }
}
