//! What a user has a node do. The command line, the page and a program that embeds the node all
//! build these, and the crate `commands` carries them out. The page sends them as JSON.

use crate::Wall;
use serde::{Deserialize, Serialize};

/// All that the page may ask. A network is given by its id or its name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "task", rename_all = "snake_case", deny_unknown_fields)]
pub enum Command {
    /// Invite a person.
    Invite(Invite),
    /// Join a network.
    Join {
        /// A code, a link or a ticket.
        code: String,
    },
    /// End a membership.
    Remove(Remove),
    /// Stop lending, or lend again.
    Pause {
        /// Which of the two.
        paused: bool,
    },
    /// Lend only while nobody uses this computer. This holds for all networks.
    WhenIdle {
        /// Without effect: released pages send it.
        network: Option<String>,
        /// Whether the rule is in force.
        on: bool,
    },
    /// Read the limits, and whether the node is paused.
    Rules,
    /// End an invitation, and the membership of the computers that came by it.
    Revoke {
        /// The network.
        network: String,
        /// The ticket, its key or its name.
        ticket: String,
    },
    /// List whom this computer has invited.
    Invitations {
        /// The network.
        network: String,
    },
    /// Set a daily limit.
    Limit(SetLimit),
    /// Give a person the limit of all others.
    Unlimit {
        /// Who.
        person: String,
    },
    /// Lend memory for parts of members' models.
    LendMemory {
        /// As in `20GiB`, `on` or `off`. Without it the answer says what is lent.
        size: Option<String>,
    },
    /// Read who runs models together with this computer, and who could.
    Together {
        /// Whether the members are asked for their memory.
        #[serde(default)]
        survey: bool,
    },
    /// Run a model together with other computers, which can then read its prompts.
    RunTogether {
        /// Its name, or the repository from which it is to be downloaded.
        model: String,
        /// Their names or ids. They must lend memory in one network.
        computers: Vec<String>,
        /// That network, if the computers are in several.
        network: Option<String>,
    },
    /// End that, and unload the model.
    StopTogether,
    /// Read who has used how much.
    Usage {
        /// In so many days, today included.
        days: u16,
    },
    /// Read how the models on this disk fit this computer, and which ones to download.
    Fit,
    /// The same, after measuring this computer's speed if that is not known.
    Measure,
    /// Read the header of a model on the hub. It fails if the model cannot be split.
    CanSplit {
        /// The model's repository.
        repository: String,
    },
    /// Load or unload a model.
    Load {
        /// Its name.
        model: String,
        /// Whether it is to be in memory.
        loaded: bool,
    },
    /// Delete a downloaded model.
    Delete {
        /// Its name.
        model: String,
    },
    /// Rename this computer.
    NameComputer {
        /// The new name.
        name: String,
    },
    /// Rename its user.
    NamePerson {
        /// The new name.
        name: String,
    },
    /// Rename a network.
    NameNetwork {
        /// The network.
        network: String,
        /// The new name.
        name: String,
    },
    /// Let guests on the local network chat, or end that.
    ChatLink {
        /// Which of the two.
        open: bool,
    },
    /// Set a daily limit for a whole network. Only its owners can.
    NetworkLimit(SetNetworkLimit),
    /// Read whom this computer can remove.
    Removable,
    /// Search the hub for models.
    Search {
        /// Words of a model's name.
        words: String,
    },
    /// Let another member's computer manage this one, or end that.
    AllowManaging {
        /// Its id.
        computer: String,
        /// Which of the two.
        allowed: bool,
    },
    /// Read which computers may manage this one.
    Managers,
    /// Manage another computer, whose user has allowed that.
    Manage {
        /// Its id.
        computer: String,
        /// What to do there.
        action: Manage,
    },
    /// Read which computers share this user's chats.
    Linked,
    /// Link another of the user's computers.
    Link {
        /// The code that the other one shows. Without it the answer has a code for the other one.
        code: Option<String>,
    },
    /// End a link.
    Unlink {
        /// The computer's name or id. This computer's own ends all of its links.
        computer: String,
    },
    /// Keep a copy of every chat on each linked computer, or end that.
    Copies {
        /// Which of the two.
        on: bool,
    },
    /// List the files that are offered, on their way, or have arrived.
    Transfers,
    /// Take an offered file.
    Accept {
        /// The transfer's id.
        id: String,
    },
    /// Decline an offered file, or stop a transfer.
    Cancel {
        /// The transfer's id.
        id: String,
    },
    /// List who has access to this computer.
    Access,
    /// End one party's access.
    RevokeAccess {
        /// Its id in that list.
        id: String,
    },
    /// Keep the access that a restore has brought back.
    KeepAccess,
    /// Search the local network for lost members, or end that.
    LocalSearch {
        /// Which of the two.
        on: bool,
    },
    /// Let members wake this computer for its models, or end that.
    Wake {
        /// Which of the two.
        on: bool,
    },
    /// Cap the members' requests that this computer takes at once.
    AtOnce {
        /// A number, or `off`.
        most: String,
    },
}

/// All that a manager may ask of another computer. Models are given by name, never by a path. This
/// crosses the wire, so new variants come last.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Manage {
    /// Read its models, its downloads, and whether it is paused.
    Show,
    /// Download a model from the hub or from a member.
    Get(String),
    /// Stop a download, or take it off the list.
    Dismiss(String),
    /// Load a model.
    Load(String),
    /// Unload a model.
    Unload(String),
    /// Delete a downloaded model.
    Delete(String),
    /// Stop lending, or lend again.
    Pause(bool),
}

impl Manage {
    /// What it changes, for the log.
    #[must_use]
    pub fn in_words(&self) -> Option<String> {
        Some(match self {
            Self::Show => return None,
            Self::Get(model) => format!("downloads {model}"),
            Self::Dismiss(model) => format!("stops the download of {model}"),
            Self::Load(model) => format!("loads {model}"),
            Self::Unload(model) => format!("unloads {model}"),
            Self::Delete(model) => format!("deletes {model}"),
            Self::Pause(true) => "pauses this computer".to_owned(),
            Self::Pause(false) => "resumes this computer".to_owned(),
        })
    }
}

/// A network-wide limit that is to be set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct SetNetworkLimit {
    /// Without one: the network that this computer has joined, or else its own.
    pub network: Option<String>,
    /// For whom, and how much.
    pub limit: SetLimit,
    /// Whether the person gets the network's default limit instead.
    pub unset: bool,
}

/// An invitation that is to be made.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Invite {
    /// Without one: the network that this computer has joined, or else its own.
    pub network: Option<String>,
    /// The name of all computers that join by it.
    pub person: Option<String>,
    /// Whether a network without a relay uses the public ones from now on.
    pub anywhere: bool,
    /// When it ends, and its memberships with it.
    #[serde(skip)]
    pub expires: Option<Wall>,
}

/// Who is to be removed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Remove {
    /// Without one: the network that this computer has joined, or else its own.
    pub network: Option<String>,
    /// A person, or one computer.
    pub name: String,
    /// Whether all whom they invited stay. If they have guests, this or `keep` is needed.
    pub keep_guests: Option<bool>,
    /// The guests who stay.
    #[serde(default)]
    pub keep: Vec<String>,
}

/// A daily limit that is to be set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SetLimit {
    /// Without one it holds for each person who has no other limit.
    pub person: Option<String>,
    /// Requests a day at most.
    pub requests_per_day: Option<u64>,
    /// Tokens a day at most.
    pub tokens_per_day: Option<u64>,
    /// Whether a kind of limit that is not given stays as it is. Otherwise it is lifted.
    #[serde(default)]
    pub keep_other: bool,
}
