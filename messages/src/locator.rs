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
    /// From the lender: the `local-search` setting, or `None` if unset.
    Search(Option<bool>),
    /// From the driver: an authenticated beacon.
    Heard {
        /// The sender.
        peer: NodeId,
        /// The sender's listen address.
        addr: SocketAddr,
        /// Whether this is a reply to this node's beacon.
        is_answer: bool,
    },
    /// From the driver: the result of a probe.
    Probed(Mapping),
}

/// The NAT's mapping behaviour for outgoing UDP, as seen by a STUN server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mapping {
    /// No server answered.
    Unanswered,
    /// The NAT preserves source ports, and has this public address.
    KeepsPorts(Ipv4Addr),
    /// The NAT assigns unpredictable source ports.
    ChangesPorts,
}

impl Input {
    #[must_use]
    pub const fn class(&self) -> Class {
        match self {
            // Anyone on the local network can replay a beacon.
            Self::Heard { .. } => Class::Data(64),
            Self::Network(..) | Self::Search(_) | Self::Probed(_) => Class::Control,
        }
    }
}
