//! Messages to the gossip store of a network.

use crate::bounded::{Label, List};
use crate::limits::{NAME_BYTES_MAX, TRUSTED_MAX};
use crate::observer::Asker;
use crate::ports::store::Item;
use crate::ports::store::{Key, Table};
use crate::wire::latest::Gossip;
use crate::{
    Accepting, Class, Credential, Kind, NetworkId, NodeId, QueryId, RecordClass, SignedRecord,
    Stamp, TicketKey, Token,
};
use bytes::Bytes;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What a gossip store is built from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seed {
    /// The network.
    pub network: NetworkId,
    /// This node.
    pub me: NodeId,
    /// Whether opt-in records are exchanged, until a setting changes that.
    pub shares: bool,
}

/// A record that this node publishes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fact {
    /// Who may hold it.
    pub class: RecordClass,
    /// What it is about.
    pub kind: Kind,
    /// Which of this node's of this kind.
    pub id: Label<NAME_BYTES_MAX>,
    /// The value; nothing where the record is withdrawn.
    pub value: Option<Bytes>,
    /// The record's stamp is greater than this, so that it is newer than the records that it
    /// replaces.
    pub after: Stamp,
    /// The expected stamp of this node's current record under this id, 0 for no record: where the
    /// stamp differs, the answer to a user is [`Changed`](crate::ports::control::Answer::Changed).
    pub expects: Option<Stamp>,
}

/// The error for a user whose edit was overtaken by others each time.
pub const CHANGED: &str = "Something else changed this in the meantime. Try again.";

/// A user's request to the gossip store of a network.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AdminRequest {
    /// Reads the settings, and the records of this kind that are in force and used here. Answered
    /// by `Shared`.
    Read(Kind),
    /// Publishes these records, durably: all of them or none. Answered by `Done` or `Refused`.
    Publish(Vec<Fact>),
    /// Changes settings, durably: all of them or none. Answered by `Done` or `Refused`.
    Set(Vec<Setting>),
}

/// A setting of a network on this node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Setting {
    /// Whether this node sends opt-in records and accepts those of others.
    AutoGossip(bool),
    /// Whose prompts and permissions this node uses.
    Trusted(Trusted),
    /// Which prompt of one id this node uses.
    Prompts(PromptPolicy),
    /// Whether members may use this node.
    Accepting(Accepting),
    /// Whether members may copy the models that this node serves. Unless it is set, they may.
    ShareFiles(bool),
    /// Whether this node's requests for the model `auto` may go to members. Unless it is set, they
    /// may, except in a community.
    Auto(bool),
    /// Whether an idle member may keep up with this node's long conversations. Unless it is set,
    /// none may.
    Standby(bool),
}

/// Whose prompts and permissions this node uses, besides its own.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Trusted {
    /// Those of all members.
    #[default]
    All,
    /// Those of these nodes.
    Only(List<NodeId, TRUSTED_MAX>),
}

/// Which prompt of one id this node uses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum PromptPolicy {
    /// The newest one of a trusted author.
    #[default]
    Newest,
    /// This node's own; the newest where it has none.
    Own,
}

/// The settings of a network on this node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// Whether opt-in records are exchanged.
    pub auto_gossip: bool,
    /// Whose prompts and permissions this node uses.
    pub trusted: Trusted,
    /// Which prompt of one id this node uses.
    pub prompts: PromptPolicy,
    /// Whether members may use this node.
    pub accepting: Accepting,
}

impl Settings {
    /// Whether the node `me` uses the records of this author.
    #[must_use]
    pub fn trusts(&self, me: NodeId, author: NodeId) -> bool {
        author == me
            || match &self.trusted {
                Trusted::All => true,
                Trusted::Only(nodes) => nodes.contains(&author),
            }
    }
}

/// The shared records and the settings of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shared {
    /// This node.
    pub me: NodeId,
    /// The network.
    pub network: NetworkId,
    /// Its settings.
    pub settings: Settings,
    /// A record with a later stamp is from the future: among the records of several authors under
    /// one id, it ranks as older than all that are not.
    pub horizon: Stamp,
    /// The records of the requested kind, by this node and the trusted authors.
    pub records: Vec<SignedRecord>,
    /// How many records are left out because there are too many: the oldest ones of the authors
    /// with the most.
    pub left_out: u64,
}

/// The stamp that an edit has to exceed, among the stamps under an id: the newest that is not from
/// the future, or else the newest of a clock that is some hours ahead. A record that is stamped for
/// a later day blocks no edit until then.
#[must_use]
pub fn to_outdo(horizon: Stamp, stamps: impl Iterator<Item = Stamp>) -> Stamp {
    let last = horizon.0.saturating_add(OUTDONE_AHEAD_MAX);
    let near = stamps.filter(|stamp| stamp.0 <= last);
    let newest = near.max_by_key(|stamp| (*stamp <= horizon, *stamp));
    newest.unwrap_or_default()
}

/// The error of a clock that is set to a wrong time zone, and a margin, in microseconds.
const OUTDONE_AHEAD_MAX: u64 = 24 * 60 * 60 * 1_000_000;

/// A message to a gossip store.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Input {
    /// From the store: what is durable.
    Loaded(Vec<Item>),
    /// From the store: a write is durable.
    Committed(Token),
    /// From the store: a write failed.
    CommitFailed(Token),
    /// From the roster: the complete list of members, each with its ticket; the owner has none.
    Members(Vec<(NodeId, Option<TicketKey>)>),
    /// From the roster: a new member, or one whose ticket changed.
    Member(NodeId, Option<TicketKey>),
    /// From the roster: this peer is not a member any more.
    NotMember(NodeId),
    /// From the roster: it evicted this member, whose membership this credential still proves.
    Evicted(NodeId, Credential),
    /// From the roster: these credentials are valid, although it does not keep these members.
    Confirmed(Vec<(NodeId, Credential)>),
    /// From the roster: the credentials that this neighbour sent for these authors are invalid.
    NotConfirmed {
        /// The neighbour.
        from: NodeId,
        /// The authors.
        authors: Vec<NodeId>,
    },
    /// From the roster: these tickets are revoked, and with them the membership of all who joined
    /// by one.
    Revoked(Vec<TicketKey>),
    /// From a session: both sides have admitted each other.
    Active(NodeId),
    /// From a session, after [`Self::Active`]: the peer takes part in broadcast trees.
    InTree(NodeId),
    /// From a session: it ended.
    Gone(NodeId),
    /// From an active session: a message of the peer about records.
    Heard(NodeId, Box<Gossip>),
    /// From the lender: records that this node publishes.
    Publish(Vec<Fact>),
    /// From the catalog publisher: all that this node offers to members. Earlier offers that are
    /// not among them are withdrawn.
    Offer(Vec<Fact>),
    /// From the catalog publisher, as it starts: it asks whether the owner lets members use this
    /// node.
    Attach,
    /// From the observer: tell it what members are allowed, now and at each change.
    Observe,
    /// From the catalog publisher: the node leaves, and its offers are withdrawn.
    Withdraw,
    /// From a user, by the control socket or the management API.
    Admin {
        /// Names the answer.
        query: QueryId,
        /// Where it goes.
        asker: Asker,
        /// What is asked.
        request: Box<AdminRequest>,
    },
}

impl Input {
    /// Its delivery class.
    #[must_use]
    pub fn class(&self) -> Class {
        match self {
            Self::Heard(_, gossip) => Class::Frame(gossip.weight()),
            // Credentials from a peer use none of the capacity that this node's own messages need.
            Self::Confirmed(confirmed) => Class::Data(confirmed.len() * 1024),
            Self::NotConfirmed { authors, .. } => Class::Data(authors.len() * 64),
            Self::Loaded(_)
            | Self::Committed(_)
            | Self::CommitFailed(_)
            | Self::Members(_)
            | Self::Member(..)
            | Self::NotMember(_)
            | Self::Evicted(..)
            | Self::Revoked(_)
            | Self::Active(_)
            | Self::InTree(_)
            | Self::Gone(_)
            | Self::Publish(_)
            | Self::Offer(_)
            | Self::Attach
            | Self::Observe
            | Self::Withdraw
            | Self::Admin { .. } => Class::Control,
        }
    }
}

/// The row of a setting. A network may have some before its actors begin.
#[must_use]
pub fn setting_row(network: NetworkId, setting: &Setting) -> (Key, Option<bytes::Bytes>) {
    let name = match setting {
        Setting::AutoGossip(_) => "auto_gossip",
        Setting::Trusted(_) => "trusted",
        Setting::Prompts(_) => "prompts",
        Setting::Accepting(_) => "accepting",
        Setting::ShareFiles(_) => "share_files",
        Setting::Auto(_) => "auto",
        Setting::Standby(_) => "standby",
    };
    let key = Key {
        network,
        table: Table::Settings,
        row: name.into(),
    };
    (
        key,
        Some(postcard::to_stdvec(setting).unwrap_or_default().into()),
    )
}
