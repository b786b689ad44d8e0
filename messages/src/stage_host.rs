//! Messages to the stage host, which computes stages of members' split models.

use crate::ports::lending_store::Terms;
use crate::ports::{stage_link, stage_runner};
use crate::wire::stage::ToHelper;
use crate::{Class, Coalesce, NetworkId, NetworkView, NodeId, QueryId, Token};
use serde::{Deserialize, Serialize};

/// What a stage host is built from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seed {
    /// The networks at the node's start. No stage is deleted until all of them have reported.
    pub networks: Vec<NetworkId>,
}

/// A message to the stage host.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Input {
    /// From the transport: a member has connected.
    Accepted {
        /// The connection. It names the loan at the runner too.
        link: Token,
        /// The member.
        peer: NodeId,
        /// The networks that have admitted it.
        networks: Vec<NetworkId>,
        /// The version of the protocol on this connection.
        version: u8,
    },
    /// From the transport: an event of such a connection.
    Link(Token, stage_link::Event<ToHelper>),
    /// From its runner.
    Runner(Box<stage_runner::Event>),
    /// From the observer: a network has changed.
    Network(Box<NetworkView>),
    /// From the lender: what this node's user lends now.
    Terms(Terms),
    /// From the control socket: what does it compute for others?
    Loans(QueryId),
}

impl Input {
    /// Its delivery class. Frames are bounded by the window of their connection.
    #[must_use]
    pub const fn class(&self) -> Class {
        match self {
            Self::Network(view) => Class::Coalesce(Coalesce::Network(view.id)),
            Self::Accepted { .. }
            | Self::Link(..)
            | Self::Runner(_)
            | Self::Terms(_)
            | Self::Loans(_) => Class::Control,
        }
    }
}
