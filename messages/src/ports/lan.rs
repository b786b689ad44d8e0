//! The local network: broadcasts, and the router as a STUN server sees it.

use crate::lan::{Addrs, Mac, Subnet};
use crate::{NodeId, Relay};
use serde::{Deserialize, Serialize};

/// A command to the driver. It uses only the cards that have one of the node's `Addrs`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// From the waker: answer with the cards.
    Cards(Addrs),
    /// From the waker: broadcast a magic packet, if this computer has a card in the subnet.
    Wake(Subnet, Mac),
    /// From the locator: report the beacons of these members. Without any, no port is open.
    Listen(Vec<NodeId>),
    /// From the locator: broadcast a beacon that only these members can read.
    Beacon {
        /// The members.
        to: Vec<NodeId>,
        /// Where this node listens.
        addrs: Addrs,
        /// Whether it answers a beacon, and so needs no answer itself.
        is_answer: bool,
    },
    /// From the locator: ask these STUN servers in turn, and report the first answer.
    Probe(Vec<Relay>),
}
