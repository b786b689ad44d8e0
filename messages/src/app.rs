//! Messages to an application actor: one that the program which embeds the node has registered.

use crate::ports::store::Item;
use crate::wire::latest::actors::{Body, Directory, Envelope};
use crate::{
    ActorName, Class, Coalesce, ModelError, Name, NetworkId, NetworkView, NodeId, Text, Token,
};
use serde::{Deserialize, Serialize};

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
        envelope: Envelope,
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
    pub const fn class(&self) -> Class {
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
            | Self::Answer(..) => Class::Control,
        }
    }
}
