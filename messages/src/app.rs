//! Messages to an application actor, which is registered by the program that embeds the node.

use crate::ports::store::Item;
use crate::wire::actors::{Body, Directory, Envelope, Payload, Rejection};
use crate::{ActorName, ChatEvent, Class, Coalesce, Message, ModelError, Name, NetworkId};
use crate::{NetworkView, NodeId, Restart, Text, Token, exchange};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;

/// An application actor's startup parameters, besides the program's own constructor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seed {
    pub name: ActorName,
    pub me: NodeId,
    /// The network in which it sends and receives.
    pub network: NetworkId,
    /// For an actor that runs in all networks: the node's networks when it started.
    pub all_networks: Option<Vec<NetworkId>>,
    /// The name in this node's ticket for that network.
    pub person: Name,
    /// Whether members can send to the actor. Replies are always delivered.
    pub is_shared: bool,
    /// Whether the actor is a blocking function, which runs on a thread.
    pub is_driver: bool,
    /// Whether members can send to the actor's direct children.
    pub shares_children: bool,
    /// `None` unless the actor was spawned by another.
    pub spawned: Option<Spawned>,
}

/// The parameters with which a parent spawned a child.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Spawned {
    /// Distinguishes the child from others that have had the same key.
    pub id: u64,
    /// The child's Rust type name.
    pub kind: Cow<'static, str>,
    /// The initial state of each incarnation.
    pub state: Payload,
    pub restart: Restart,
}

impl Seed {
    /// Whether the actor participates in this network.
    #[must_use]
    pub fn is_in(&self, network: NetworkId) -> bool {
        self.all_networks.is_some() || self.network == network
    }
}

/// A message to an application actor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Input {
    /// From the exchange: a message from another actor.
    Deliver {
        /// The sender's node, authenticated by TLS.
        node: NodeId,
        /// The name in that node's signed ticket.
        person: Name,
        envelope: Box<Envelope>,
    },
    /// From the exchange: a node's actors, or `None` if the node is unreachable.
    Node(NodeId, Option<NodeActors>),
    /// From the exchange: all nodes have been reported to this incarnation.
    Attached(u64),
    /// From the store: the actor's rows.
    Loaded(Vec<Item>),
    /// From the store: a write is durable.
    Committed(Token),
    /// From the store: a write has failed.
    CommitFailed(Token),
    /// From the gateway: the complete response to the chat with this id.
    Answer(u64, Result<Text, ModelError>),
    /// From the observer, to the handle and to actors that watch the members.
    Network(Box<NetworkView>),
    /// From the exchange: watched or messaged actors are down, and no node report covers them.
    Down(Vec<(NodeId, ActorName, Loss)>),
    /// From the exchange: the reply to the `Flush` with this id.
    Flushed(u64),
    /// From the exchange: a step for this id, sent by a local actor or driver.
    Step(ActorName, u64, Step),
    /// From the gateway: the next events of a streaming chat. Later ones wait for `ContinueChat`.
    ChatEvents(u64, Vec<ChatEvent>),
}

/// Why an actor cannot be reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Loss {
    /// A tell was rejected. The monitor remains active.
    TellRejected(Rejection),
    /// No monitor could be set up, and nothing was sent.
    Rejected(Rejection),
    /// The actor was not running when the watch began. A message may still have reached it.
    Absent,
    /// The actor's incarnation has ended.
    Ended,
    /// The stream to the actor's node has closed.
    NodeLost,
}

/// A lifecycle event of a child, or of an ask to an asynchronous driver.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// From the driver: it is watching the asker. An asker that has since restarted cancels.
    Begun,
    /// From the driver: a stream item. The driver then waits for `Next`.
    Item(Payload),
    /// From the asker: the item was consumed.
    Next,
    /// From the asker: the ask is cancelled.
    Cancel,
    /// From a parent: stop the child with this id.
    Stop,
}

impl Step {
    /// Wraps the step in a message to the exchange.
    #[must_use]
    pub const fn between(self, from: ActorName, to: ActorName, id: u64) -> Message {
        let step = self;
        Message::Exchange(exchange::Input::Step { from, to, id, step })
    }
}

/// The actors that can be reached on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeActors {
    /// Changes whenever the stream to the node is replaced, which may lose messages.
    pub epoch: Token,
    pub actors: Directory,
}

impl Input {
    /// The delivery class. Messages that a peer can repeat at will are byte-limited or coalesced.
    #[must_use]
    pub fn class(&self) -> Class {
        match self {
            Self::Deliver { node, envelope, .. } => match envelope.body {
                Body::Rejected(None, _) => Class::Coalesce(Coalesce::Actor(*node, envelope.from)),
                Body::Tell(_) | Body::Ask(..) | Body::Reply(..) | Body::Rejected(..) => {
                    Class::Data(envelope.weight())
                }
            },
            Self::Node(node, _) => Class::Coalesce(Coalesce::Node(*node)),
            Self::Network(view) => Class::Coalesce(Coalesce::Network(view.id)),
            Self::Attached(_)
            | Self::Loaded(_)
            | Self::Committed(_)
            | Self::CommitFailed(_)
            | Self::Down(_)
            | Self::Flushed(_)
            | Self::Step(..)
            | Self::ChatEvents(..)
            | Self::Answer(..) => Class::Control,
        }
    }
}
