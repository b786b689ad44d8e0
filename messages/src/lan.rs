//! Where members are on their local networks: what the locator and the waker work with.

use crate::limits::{ADDRS_MAX, CARDS_MAX};
use crate::{List, ModelAdvert, Name, NodeId, Relay};
use serde::{Deserialize, Serialize};
use std::net::{Ipv4Addr, SocketAddr};

/// Where a node listens.
pub type Addrs = List<SocketAddr, ADDRS_MAX>;
/// The network cards of one computer.
pub type Cards = List<Card, CARDS_MAX>;

/// An IPv4 subnet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subnet {
    /// Its first address.
    pub network: Ipv4Addr,
    /// The length of its prefix.
    pub prefix: u8,
}

/// A hardware address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mac(pub [u8; 6]);

/// A network card on which a node listens.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Card {
    /// Its subnet. Many homes have the same one.
    pub subnet: Subnet,
    /// A digest of the router's hardware address, which tells such homes apart. The whole address
    /// would reveal where the home is.
    pub router: Option<[u8; 2]>,
    /// Its own address. A record has it only if the owner lets members wake the computer.
    pub mac: Option<Mac>,
}

impl Card {
    /// Whether a broadcast from one card probably reaches the other.
    #[must_use]
    pub fn shares_lan(&self, other: &Self) -> bool {
        let routers = self.router.zip(other.router);
        self.subnet == other.subnet && routers.is_none_or(|(one, two)| one == two)
    }

    /// The same cards without their hardware addresses.
    #[must_use]
    pub fn without_macs(cards: &[Self]) -> Cards {
        List::truncated(cards.iter().map(|card| Self { mac: None, ..*card }))
    }
}

/// What a roster knows about the whereabouts of its members. It is empty for a community, whose
/// relay knows where everybody is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Places {
    /// Where this node listens.
    pub addrs: Addrs,
    /// The network's STUN servers.
    pub stun: Vec<Relay>,
    /// The other members: those that are connected, then those that have been.
    pub members: Vec<Place>,
}

/// A member, as its signed record describes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    /// Its id.
    pub node: NodeId,
    /// What users call the computer.
    pub name: Name,
    /// Whether it has a session with this node.
    pub is_here: bool,
    /// Its cards. Only a node that publishes some reads the frame `Wake`.
    pub cards: Cards,
    /// The models that it may be woken for. There are none if it is paused, closed or stopped.
    pub wakes_for: Vec<ModelAdvert>,
}
