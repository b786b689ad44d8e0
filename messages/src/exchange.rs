//! Messages to the exchange, which routes application actors' messages.

use crate::ports::actor_stream::{Event, Stream};
use crate::wire::actors::Envelope;
use crate::{ActorName, Class, LinkId, Name, NetworkId, NodeId, app};
use serde::{Deserialize, Serialize};

/// The exchange's startup parameters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seed {
    pub me: NodeId,
    /// The node's application actors, including the handle if there is one.
    pub actors: Vec<app::Seed>,
}

/// A message to the exchange.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Input {
    /// From an application actor, on startup and after the exchange restarts. The exchange replies
    /// with a report for each node, then `Attached`.
    Attach { name: ActorName, incarnation: u64 },
    /// From an application actor: the messages from one step, each with its destination node.
    Send(Vec<(NodeId, Envelope)>),
    /// From an application actor: requests one `app::Input::Down`. Used when node reports do not
    /// cover the target, which is when the target or the watcher is a child.
    Watch {
        watcher: ActorName,
        /// The target's node.
        node: NodeId,
        target: ActorName,
    },
    /// From an application actor: requests `app::Input::Flushed` with this id, ordered after all
    /// messages that the exchange has received for the actor so far.
    Flush(ActorName, u64),
    /// A step between two local actors or drivers, ordered with their messages.
    Step {
        from: ActorName,
        to: ActorName,
        /// The id of the ask or child.
        id: u64,
        step: app::Step,
    },
    /// From a session whose peer has application actors.
    Session {
        network: NetworkId,
        peer: NodeId,
        /// `None` unless both sides have admitted each other.
        admitted: Option<Admitted>,
    },
    /// From the transport.
    Stream(Stream, Event),
}

/// An admitted peer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Admitted {
    /// The connection in use.
    pub link: LinkId,
    /// The name in the peer's signed ticket.
    pub person: Name,
}

impl Input {
    /// The delivery class. Stream events are bounded by the stream's window.
    #[must_use]
    pub fn class(&self) -> Class {
        match self {
            Self::Send(all) => Class::Data(all.iter().map(|(_, it)| it.weight()).sum()),
            Self::Watch { .. } => Class::Data(0),
            Self::Attach { .. }
            | Self::Flush(..)
            | Self::Step { .. }
            | Self::Session { .. }
            | Self::Stream(..) => Class::Control,
        }
    }
}
