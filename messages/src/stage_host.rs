//! Messages to the stage host, which computes stages of members' split models.

use crate::ports::lending_store::Terms;
use crate::ports::{stage_link, stage_runner};
use crate::wire::stage::ToHelper;
use crate::{Class, Coalesce, NetworkId, NetworkView, NodeId, QueryId, Token};
use serde::{Deserialize, Serialize};

/// Startup parameters for the stage host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seed {
    /// The networks present at startup. No stage is deleted until all of them have reported.
    pub networks: Vec<NetworkId>,
}

/// A message to the stage host.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Input {
    /// From the transport: a member has connected.
    Accepted {
        /// The connection. The runner uses the same token to identify the loan.
        link: Token,
        peer: NodeId,
        /// The networks that have admitted the member.
        networks: Vec<NetworkId>,
    },
    /// From the transport: an event on an accepted connection.
    Link(Token, stage_link::Event<ToHelper>),
    /// From the stage runner.
    Runner(Box<stage_runner::Event>),
    /// From the observer: a network has changed.
    Network(Box<NetworkView>),
    /// From the lender: the current lending terms.
    Terms(Terms),
    /// From the control socket: list the stages being computed for others.
    Loans(QueryId),
}

impl Input {
    /// The message's delivery class. Frames are bounded by their connection's window.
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
