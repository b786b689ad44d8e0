//! Messages to the exchange, which carries the messages of application actors.

use crate::ports::actor_stream::{Event, Stream};
use crate::wire::latest::actors::Envelope;
use crate::{ActorName, Class, LinkId, Name, NetworkId, NodeId, app};
use serde::{Deserialize, Serialize};

/// What the exchange is built from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seed {
    /// This node.
    pub me: NodeId,
    /// Its application actors, and the handle if it has one.
    pub actors: Vec<app::Seed>,
}

/// A message to the exchange.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Input {
    /// From an application actor, as it starts and after the exchange has restarted. It is told of
    /// each node, and then `Attached`.
    Attach {
        /// The actor.
        name: ActorName,
        /// The number of its incarnation.
        incarnation: u64,
    },
    /// From an application actor: the messages of one step, each with the node that it is for.
    Send(Vec<(NodeId, Envelope)>),
    /// From a session whose peer has application actors.
    Session {
        /// The network.
        network: NetworkId,
        /// The peer.
        peer: NodeId,
        /// Nothing unless both sides admit each other.
        admitted: Option<Admitted>,
    },
    /// From the transport.
    Stream(Stream, Event),
}

/// A peer that has passed the gate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Admitted {
    /// The connection in use.
    pub link: LinkId,
    /// The name in its signed ticket.
    pub person: Name,
}

impl Input {
    /// Its delivery class. A stream's window limits its events.
    #[must_use]
    pub fn class(&self) -> Class {
        match self {
            Self::Send(all) => Class::Data(all.iter().map(|(_, it)| it.weight()).sum()),
            Self::Attach { .. } | Self::Session { .. } | Self::Stream(..) => Class::Control,
        }
    }
}
