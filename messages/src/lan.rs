//! Members' locations on their local networks, used by the locator and the waker.

use crate::limits::{ADDRS_MAX, CARDS_MAX};
use crate::{List, ModelAdvert, Name, NodeId, Relay};
use serde::{Deserialize, Serialize};
use std::net::{Ipv4Addr, SocketAddr};

/// A node's listen addresses.
pub type Addrs = List<SocketAddr, ADDRS_MAX>;
/// The network cards of one computer.
pub type Cards = List<Card, CARDS_MAX>;

/// An IPv4 subnet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subnet {
    pub network: Ipv4Addr,
    /// The prefix length in bits.
    pub prefix: u8,
}

/// A MAC address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mac(pub [u8; 6]);

/// A network card on which a node listens.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Card {
    /// The card's subnet. Many homes use the same one.
    pub subnet: Subnet,
    /// A short digest of the router's MAC address, to distinguish such homes. The full address
    /// would reveal the home's location.
    pub router: Option<[u8; 2]>,
    /// The card's MAC address. Published only if the owner lets members wake the computer.
    pub mac: Option<Mac>,
}

impl Card {
    /// Whether a broadcast from one card probably reaches the other.
    #[must_use]
    pub fn shares_lan(&self, other: &Self) -> bool {
        let routers = self.router.zip(other.router);
        self.subnet == other.subnet && routers.is_none_or(|(one, two)| one == two)
    }

    /// Copies the cards without their MAC addresses.
    #[must_use]
    pub fn without_macs(cards: &[Self]) -> Cards {
        List::truncated(cards.iter().map(|card| Self { mac: None, ..*card }))
    }
}

/// The roster's view of where its members are. Empty for a community, whose relay can reach every
/// member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Places {
    /// This node's listen addresses.
    pub addrs: Addrs,
    /// The network's STUN servers.
    pub stun: Vec<Relay>,
    /// The other members: connected ones first, then those seen earlier.
    pub members: Vec<MemberLocation>,
}

/// A member, as described by its signed record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberLocation {
    pub node: NodeId,
    pub name: Name,
    /// Whether the member has a session with this node.
    pub is_here: bool,
    /// The member's network cards. Only nodes that publish cards support the `Wake` frame.
    pub cards: Cards,
    /// The models that the member may be woken for. Empty if it is paused, closed or stopped.
    pub wakes_for: Vec<ModelAdvert>,
}
