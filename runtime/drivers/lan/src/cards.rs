//! This computer's network cards.

use messages::Digest;
use messages::lan::{Card, Mac, Subnet};
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};

/// One IPv4 address of a card that can broadcast.
#[derive(Clone, Debug)]
pub struct Interface {
    /// What the system calls the card.
    pub name: String,
    /// The name of its hardware, where the system has one.
    pub description: Option<String>,
    /// The address.
    pub ip: Ipv4Addr,
    /// What members may know of it.
    pub card: Card,
    broadcast: Ipv4Addr,
}

/// Those with a router come first, because a record has room for few.
#[must_use]
pub fn interfaces() -> Vec<Interface> {
    let mut found = netdev::get_interfaces();
    found.retain(|it| it.is_up() && it.is_broadcast() && !it.is_loopback());
    // Every computer with containers has the same subnet within itself.
    found.retain(|it| !HOST_ONLY.iter().any(|name| it.name.starts_with(name)) || it.default);
    found.sort_by_key(|it| it.gateway.is_none());
    let known = |mac: netdev::MacAddr| Some(mac.octets()).filter(|it| *it != [0; 6]);
    let mut all = Vec::new();
    for interface in &found {
        let router = interface.gateway.as_ref().and_then(|it| known(it.mac_addr));
        let router = router.map(|mac| Digest::of("mesh-node router v1", &[&mac]).0);
        for net in interface
            .ipv4
            .iter()
            .filter(|it| it.prefix_len() <= PREFIX_MAX)
        {
            all.push(Interface {
                name: interface.name.clone(),
                description: interface.description.clone(),
                ip: net.addr(),
                card: Card {
                    subnet: Subnet {
                        network: net.network(),
                        prefix: net.prefix_len(),
                    },
                    router: router.map(|digest| [digest[0], digest[1]]),
                    mac: interface.mac_addr.and_then(known).map(Mac),
                },
                broadcast: net.broadcast(),
            });
        }
    }
    all
}

impl Interface {
    /// The node's port, if it listens on this card.
    #[must_use]
    pub fn port_among(&self, addrs: &[SocketAddr]) -> Option<u16> {
        addrs
            .iter()
            .find(|it| it.ip() == self.ip)
            .map(SocketAddr::port)
    }

    pub(crate) fn broadcast(&self, port: u16, packets: &[Vec<u8>]) {
        let sent = UdpSocket::bind((self.ip, 0)).and_then(|socket| {
            socket.set_broadcast(true)?;
            socket.set_nonblocking(true)?;
            let send = |packet: &Vec<u8>| socket.send_to(packet, (self.broadcast, port)).map(drop);
            packets.iter().try_for_each(send)
        });
        if let Err(error) = sent {
            tracing::debug!("cannot broadcast on {}: {error}", self.name);
        }
    }
}

/// A longer prefix leaves no broadcast address.
const PREFIX_MAX: u8 = 30;
/// How the bridges of Docker, Podman, libvirt, VirtualBox and VMware are named.
const HOST_ONLY: [&str; 6] = ["docker", "br-", "podman", "virbr", "vboxnet", "vmnet"];
