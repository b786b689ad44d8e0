//! Delivery rules for messages to overloaded or restarting actors.

use crate::{ActorName, Address, DeviceId, ModelId, NetworkId, NodeId, observer};
use serde::{Deserialize, Serialize};

/// The delivery class: what happens to a message when a mailbox is full or its actor restarts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Class {
    /// Never shed while the mailbox's reserve lasts; parks while the actor restarts.
    Control,
    /// Replaced by a newer message with the same key; parks while the actor restarts.
    Coalesce(Coalesce),
    /// A peer's frame of this size; rejected if the mailbox is full; parks while the actor
    /// restarts.
    Frame(usize),
    /// Data of this size; rejected as Busy if the mailbox is full or the actor is restarting.
    Data(usize),
}

/// The coalescing key: a message replaces a queued one with the same key and address.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Coalesce {
    /// A peer's offers and state.
    Peer(NetworkId, NodeId),
    /// A device's offers and state.
    Device(DeviceId),
    /// A fact for the snapshot.
    Fact(observer::FactKey),
    /// The path to a peer.
    Path,
    /// This node's load.
    Load,
    Models,
    /// A model that no connected provider serves.
    Wanted(ModelId),
    Network(NetworkId),
    /// The application actors of a node.
    Node(NodeId),
    /// The notice that an application actor has rejected a message.
    Actor(NodeId, ActorName),
}

/// A message was delivered to the wrong kind of actor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a message to {to} reached an actor of another kind")]
pub struct WrongActor {
    pub to: Address,
}
