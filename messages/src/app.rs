//! Messages to an application actor: one that the program which embeds the node has registered.

use crate::ports::store::Item;
use crate::wire::latest::actors::{Body, Directory, Envelope, Payload, Rejection};
use crate::{ActorName, ChatEvent, Class, Coalesce, Message, ModelError, Name, NetworkId};
use crate::{NetworkView, NodeId, Restart, Text, Token, exchange};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;

/// What an application actor is built from, besides the program's own constructor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seed {
    /// Its name.
    pub name: ActorName,
    /// This node.
    pub me: NodeId,
    /// The network in which it sends and receives.
    pub network: NetworkId,
    /// If it is in all networks instead: those that the node had at its start.
    pub all_networks: Option<Vec<NetworkId>>,
    /// The name in this node's ticket for that network.
    pub person: Name,
    /// Whether members can send to it. Replies reach it in any case.
    pub is_shared: bool,
    /// Whether it is a function that may block, and so runs on a thread.
    pub is_driver: bool,
    /// Whether members can send to the children that it spawns itself.
    pub shares_children: bool,
    /// Nothing unless another actor has spawned it.
    pub spawned: Option<Spawned>,
}

/// What a parent has chosen for a child.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Spawned {
    /// Tells it from other children that have had its key.
    pub id: u64,
    /// The name of its Rust type.
    pub kind: Cow<'static, str>,
    /// The state with which each incarnation begins.
    pub state: Payload,
    /// When it is started again.
    pub restart: Restart,
}

impl Seed {
    /// Whether it sends and receives in this network.
    #[must_use]
    pub fn is_in(&self, network: NetworkId) -> bool {
        self.all_networks.is_some() || self.network == network
    }
}

/// A message to an application actor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Input {
    /// From the exchange: a message of another actor.
    Deliver {
        /// The sender's node, as TLS proved.
        node: NodeId,
        /// The name in that node's signed ticket.
        person: Name,
        /// The message.
        envelope: Box<Envelope>,
    },
    /// From the exchange: the actors of a node, or nothing if the node cannot be reached.
    Node(NodeId, Option<NodeActors>),
    /// From the exchange: the incarnation of this number has been told of all nodes.
    Attached(u64),
    /// From the store: the actor's rows.
    Loaded(Vec<Item>),
    /// From the store: a write is durable.
    Committed(Token),
    /// From the store: a write has failed.
    CommitFailed(Token),
    /// From the gateway: a model's whole answer to the chat with this id.
    Answer(u64, Result<Text, ModelError>),
    /// From the observer, to the handle and to actors that watch the members.
    Network(Box<NetworkView>),
    /// From the exchange: the end of actors that it has watched or sent to, if no report covers
    /// them.
    Down(Vec<(NodeId, ActorName, Loss)>),
    /// From the exchange: the answer to the `Flush` with this id.
    Flushed(u64),
    /// From the exchange: a step for this id, from an actor or a driver of this node.
    Step(ActorName, u64, Step),
    /// From the gateway: more of a streamed chat. Further events wait for `ContinueChat`.
    ChatEvents(u64, Vec<ChatEvent>),
}

/// Why an actor cannot be reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Loss {
    /// A tell to it was rejected. Its monitor stays.
    TellRejected(Rejection),
    /// No monitor could be set up, and nothing was sent.
    Rejected(Rejection),
    /// It did not run when it was watched. It may have started in time for a message.
    Absent,
    /// Its incarnation has ended.
    Ended,
    /// The stream to its node has ended.
    NodeLost,
}

/// A step of an ask of an asynchronous driver, or of a child's life.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// From the driver: it watches the asker from now on. One that has restarted meanwhile cancels.
    Begun,
    /// From the driver: an item of its stream. It waits for `Next`.
    Item(Payload),
    /// From the asker: it has taken the item.
    Next,
    /// From the asker: it has given the ask up.
    Cancel,
    /// From a parent: the child with this id is to end.
    Stop,
}

impl Step {
    /// The message that sends it.
    #[must_use]
    pub const fn between(self, from: ActorName, to: ActorName, id: u64) -> Message {
        let step = self;
        Message::Exchange(exchange::Input::Step { from, to, id, step })
    }
}

/// The actors that can be reached on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeActors {
    /// Changes with the stream to the node: messages may have been lost in between.
    pub epoch: Token,
    /// The actors.
    pub actors: Directory,
}

impl Input {
    /// Its delivery class. Whatever a peer can repeat at will is limited in bytes or coalesced.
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
