//! The database: keys, values, and one promise. What was `Committed` survives a power cut.

use crate::{ActorName, Address, Class, Message, NetworkId, Token};
use crate::{app, gossip_store, roster, steward};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The key of a durable item.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Key {
    /// The network.
    pub network: NetworkId,
    /// Which of its tables.
    pub table: Table,
    /// Which row; at most [`Table::row_bytes_max`] bytes.
    pub row: Bytes,
}

/// The tables of a network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Table {
    /// Tickets that this node issued, by ticket key.
    Issued,
    /// Tickets that the owner revoked, by ticket key.
    Revoked,
    /// Members last seen, by node id.
    Members,
    /// The last stamp of a register, by kind and id.
    Stamps,
    /// Records, by register.
    Records,
    /// Authors of records that the roster does not keep, by node id: each with its credential.
    Authors,
    /// A user's settings for a network, by name.
    Settings,
    /// What the roster was told to keep, by name, each behind the time of its last change.
    Choices,
    /// Changes of membership that are not complete yet, each a [`steward::Change`].
    Changes,
    /// What application actors have saved, under [`NO_NETWORK`]: see [`app_key`].
    Apps,
}

/// The rows of application actors belong to no network, and stay when the node leaves one.
pub const NO_NETWORK: NetworkId = NetworkId([0; 32]);
/// Bytes of a key under which an application actor saves a value: room for two ids as text.
pub const APP_KEY_BYTES_MAX: usize = 128;

impl Table {
    /// The longest name of a row.
    #[must_use]
    pub const fn row_bytes_max(self) -> usize {
        match matches!(self, Self::Apps) {
            true => 65 + APP_KEY_BYTES_MAX,
            false => 64,
        }
    }
}

/// The row `name/key` of an application actor. The one with the empty key is empty, and marks that
/// the actor or one of its children has written to this database. A child's name has `:` for `/`
/// here, because its parent's keys may contain `/` too.
#[must_use]
pub fn app_key(name: ActorName, key: &str) -> Key {
    Key {
        network: NO_NETWORK,
        table: Table::Apps,
        row: format!("{}/{key}", name.as_str().replace('/', ":")).into(),
    }
}

impl Key {
    /// The reverse of [`app_key`].
    #[must_use]
    pub fn of_app(&self) -> Option<(ActorName, &str)> {
        let row = (self.table == Table::Apps).then_some(&self.row)?;
        let (name, key) = str::from_utf8(row).ok()?.split_once('/')?;
        Some((ActorName::from_parts(name.split(':')).ok()?, key))
    }
}

/// A key and its value.
pub type Item = (Key, Bytes);

/// An actor that keeps rows in the database. Each has tables of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Asker {
    /// The membership of a network.
    Roster(NetworkId),
    /// The records of a network.
    GossipStore(NetworkId),
    /// The unfinished changes of a network.
    Steward(NetworkId),
    /// An application actor.
    App(ActorName),
}

impl Asker {
    /// All actors that keep rows of a network.
    #[must_use]
    pub const fn all(network: NetworkId) -> [Self; 3] {
        [
            Self::Roster(network),
            Self::GossipStore(network),
            Self::Steward(network),
        ]
    }

    /// Its network.
    #[must_use]
    pub const fn network(self) -> NetworkId {
        match self {
            Self::Roster(network) | Self::GossipStore(network) | Self::Steward(network) => network,
            Self::App(_) => NO_NETWORK,
        }
    }

    /// Whether a row of its network belongs to this actor.
    #[must_use]
    pub fn owns(self, key: &Key) -> bool {
        match key.table {
            Table::Apps => (key.of_app()).is_some_and(|(name, _)| self == Self::App(name)),
            Table::Issued | Table::Revoked | Table::Members | Table::Stamps | Table::Choices => {
                matches!(self, Self::Roster(_))
            }
            Table::Records | Table::Authors | Table::Settings => {
                matches!(self, Self::GossipStore(_))
            }
            Table::Changes => matches!(self, Self::Steward(_)),
        }
    }

    /// The actor that is answered.
    #[must_use]
    pub const fn address(self) -> Address {
        match self {
            Self::Roster(network) => Address::Roster(network),
            Self::GossipStore(network) => Address::GossipStore(network),
            Self::Steward(_) => Address::Steward,
            Self::App(name) => Address::App(name),
        }
    }
}

/// A command to the database.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Load everything that the asker keeps.
    Load(Asker),
    /// Apply all of these writes or none, in order with other commits. Answered by `Committed` or
    /// `CommitFailed`.
    Commit {
        /// The asker.
        asker: Asker,
        /// Names the answer.
        token: Token,
        /// A value, or nothing to delete.
        writes: Vec<(Key, Option<Bytes>)>,
    },
}

impl Command {
    /// Whether the child of an application actor has sent it. There may be very many of those.
    #[must_use]
    pub const fn is_of_child(&self) -> bool {
        let (Self::Load(asker) | Self::Commit { asker, .. }) = self;
        asker.address().as_child().is_some()
    }

    /// Its delivery class. Children leave the mailbox's reserve to the node's own actors.
    #[must_use]
    pub const fn class(&self) -> Class {
        match self.is_of_child() {
            true => Class::Data(0),
            false => Class::Control,
        }
    }
}

/// The message that answers a Load.
#[must_use]
pub const fn loaded(asker: Asker, items: Vec<Item>) -> Message {
    match asker {
        Asker::Roster(network) => Message::Roster(network, roster::Input::Loaded(items)),
        Asker::GossipStore(network) => {
            Message::GossipStore(network, gossip_store::Input::Loaded(items))
        }
        Asker::Steward(network) => Message::Steward(steward::Input::Loaded(network, items)),
        Asker::App(name) => Message::App(name, app::Input::Loaded(items)),
    }
}

/// The message that answers a Commit.
#[must_use]
pub const fn committed(asker: Asker, token: Token, durable: bool) -> Message {
    match (asker, durable) {
        (Asker::Roster(network), true) => Message::Roster(network, roster::Input::Committed(token)),
        (Asker::Roster(network), false) => {
            Message::Roster(network, roster::Input::CommitFailed(token))
        }
        (Asker::GossipStore(network), true) => {
            Message::GossipStore(network, gossip_store::Input::Committed(token))
        }
        (Asker::GossipStore(network), false) => {
            Message::GossipStore(network, gossip_store::Input::CommitFailed(token))
        }
        (Asker::Steward(_), true) => Message::Steward(steward::Input::Committed(token)),
        (Asker::Steward(_), false) => Message::Steward(steward::Input::CommitFailed(token)),
        (Asker::App(name), true) => Message::App(name, app::Input::Committed(token)),
        (Asker::App(name), false) => Message::App(name, app::Input::CommitFailed(token)),
    }
}
