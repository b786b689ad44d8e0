//! The database: keys, values, and one promise. What was `Committed` survives a power cut.

use crate::{Address, Message, NetworkId, Token, gossip_store, roster, steward};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The key of a durable item.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Key {
    /// The network.
    pub network: NetworkId,
    /// Which of its tables.
    pub table: Table,
    /// Which row; at most 64 bytes.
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
        }
    }

    /// Whether a table belongs to this actor.
    #[must_use]
    pub const fn owns(self, table: Table) -> bool {
        match table {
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

/// The message that answers a Load.
#[must_use]
pub const fn loaded(asker: Asker, items: Vec<Item>) -> Message {
    match asker {
        Asker::Roster(network) => Message::Roster(network, roster::Input::Loaded(items)),
        Asker::GossipStore(network) => {
            Message::GossipStore(network, gossip_store::Input::Loaded(items))
        }
        Asker::Steward(network) => Message::Steward(steward::Input::Loaded(network, items)),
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
    }
}
