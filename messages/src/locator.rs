//! Messages to the locator, which helps members find each other without a relay.

use crate::lan::Places;
use crate::{Class, NetworkId, NodeId};
use serde::{Deserialize, Serialize};
use std::net::{Ipv4Addr, SocketAddr};

/// A message to the locator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Input {
    /// From the observer.
    Network(NetworkId, Box<Places>),
    /// From the lender: the setting `local-search`; `None` if nobody has chosen.
    Search(Option<bool>),
    /// From the driver: an authentic beacon.
    Heard {
        /// Its sender.
        peer: NodeId,
        /// Where the sender listens.
        addr: SocketAddr,
        /// Whether it answers a beacon of this node.
        is_answer: bool,
    },
    /// From the driver: the result of a probe.
    Probed(Mapping),
}

/// What this computer's router does with outgoing UDP, as a STUN server sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mapping {
    /// No server answered.
    Unanswered,
    /// Packets leave from this address, with the port that they had.
    KeepsPorts(Ipv4Addr),
    /// They get another port, which this node cannot predict.
    ChangesPorts,
}

impl Input {
    /// Its delivery class.
    #[must_use]
    pub const fn class(&self) -> Class {
        match self {
            // Anybody on the local network can repeat a beacon.
            Self::Heard { .. } => Class::Data(64),
            Self::Network(..) | Self::Search(_) | Self::Probed(_) => Class::Control,
        }
    }
}
