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
    /// From an application actor: asks for one `app::Input::Down`. This is for targets that the
    /// watcher's reports do not cover: those that are children, and all if the watcher is one.
    Watch {
        /// The actor that watches.
        watcher: ActorName,
        /// The target's node.
        node: NodeId,
        /// The target.
        target: ActorName,
    },
    /// From an application actor: asks for `app::Input::Flushed` with this id, behind all that the
    /// exchange has received for it so far.
    Flush(ActorName, u64),
    /// Between two actors or drivers of this node, in order with their messages.
    Step {
        /// The sender.
        from: ActorName,
        /// The receiver.
        to: ActorName,
        /// The ask or the child that it is about.
        id: u64,
        /// The step.
        step: app::Step,
    },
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
    /// Whether it has announced `Hello::CHILDREN`.
    pub knows_children: bool,
}

impl Input {
    /// Its delivery class. A stream's window limits its events.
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
