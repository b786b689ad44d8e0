//! How a message is delivered to an actor that has much to do, or none at the moment.

use crate::{ActorName, Address, DeviceId, ModelId, NetworkId, NodeId, observer};
use serde::{Deserialize, Serialize};

/// The delivery class: what happens to a message when a mailbox is full or its actor restarts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Class {
    /// Never shed while the mailbox's reserve lasts; parks while the actor restarts.
    Control,
    /// A newer one of the same key replaces it; parks while the actor restarts.
    Coalesce(Coalesce),
    /// A peer's frame, counted by these bytes; rejected when there is no room, and parks while the
    /// actor restarts.
    Frame(usize),
    /// Counted by these bytes; refused as Busy when there is no room, and while the actor restarts.
    Data(usize),
}

/// What makes one message the successor of another to the same address.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Coalesce {
    /// What a peer can serve, and its state.
    Peer(NetworkId, NodeId),
    /// What a device can serve, and its state.
    Device(DeviceId),
    /// A fact for the snapshot.
    Fact(observer::FactKey),
    /// The path to a peer.
    Path,
    /// This node's load.
    Load,
    /// The list of models.
    Models,
    /// A model that no connected provider serves.
    Wanted(ModelId),
    /// The view of a network.
    Network(NetworkId),
    /// The application actors of a node.
    Node(NodeId),
    /// The notice that an application actor has rejected a message.
    Actor(NodeId, ActorName),
}

/// A message was handed to an actor of another kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a message to {to} reached an actor of another kind")]
pub struct WrongActor {
    /// The address of the message.
    pub to: Address,
}
