//! The local network driver: broadcasts and STUN probes.

use crate::lan::{Addrs, Mac, Subnet};
use crate::{NodeId, Relay};
use serde::{Deserialize, Serialize};

/// A command to the driver, which uses only interfaces that have one of the node's `Addrs`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// From the waker: reply with the network cards.
    Cards(Addrs),
    /// From the waker: broadcast a magic packet, if this computer has a card in the subnet.
    Wake(Subnet, Mac),
    /// From the locator: report beacons from these members. If empty, no port is opened.
    Listen(Vec<NodeId>),
    /// From the locator: broadcast a beacon that only these members can read.
    Beacon {
        to: Vec<NodeId>,
        /// This node's listen addresses.
        addrs: Addrs,
        /// Whether this beacon is a reply, and so needs no reply itself.
        is_answer: bool,
    },
    /// From the locator: query these STUN servers in turn, and report the first response.
    Probe(Vec<Relay>),
}
