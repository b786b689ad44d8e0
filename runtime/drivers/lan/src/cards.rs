//! This computer's network cards.

use messages::Digest;
use messages::lan::{Card, Mac, Subnet};
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::process::Command;

/// One IPv4 address of a card that can broadcast.
#[derive(Clone, Debug)]
pub struct Interface {
    /// What the system calls the card when it shows it to users.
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
    found.retain(|it| {
        it.default || it.gateway.is_some() || !is_host_only(&it.name, it.description.as_deref())
    });
    found.sort_by_key(|it| it.gateway.is_none());
    let mut all = Vec::new();
    for interface in &found {
        let router = interface
            .gateway
            .as_ref()
            .and_then(|it| real_mac(it.mac_addr.octets()));
        let router = router.map(|mac| Digest::of("mesh-node router v1", &[&mac]).0);
        let mac = interface.mac_addr.and_then(|it| real_mac(it.octets()));
        let mac = mac.or_else(|| ask_macos(&interface.name));
        // Windows names a card by a GUID.
        let name = interface.friendly_name.as_ref().filter(|_| cfg!(windows));
        for net in interface
            .ipv4
            .iter()
            .filter(|it| it.prefix_len() <= PREFIX_MAX)
        {
            all.push(Interface {
                name: name.unwrap_or(&interface.name).clone(),
                description: interface.description.clone(),
                ip: net.addr(),
                card: Card {
                    subnet: Subnet {
                        network: net.network(),
                        prefix: net.prefix_len(),
                    },
                    router: router.map(|digest| [digest[0], digest[1]]),
                    mac: mac.map(Mac),
                },
                broadcast: net.broadcast(),
            });
        }
    }
    all
}

/// Returns `None` for the placeholders that systems report instead of a hardware address.
fn real_mac(mac: [u8; 6]) -> Option<[u8; 6]> {
    Some(mac).filter(|it| !PLACEHOLDERS.contains(it))
}

/// macOS may hide a card's address from programs, but not from its own `ifconfig`.
fn ask_macos(card: &str) -> Option<[u8; 6]> {
    if !cfg!(target_os = "macos") {
        return None;
    }
    let output = Command::new("/sbin/ifconfig").arg(card).output().ok()?;
    mac_in(&String::from_utf8_lossy(&output.stdout))
}

fn mac_in(ifconfig: &str) -> Option<[u8; 6]> {
    let mut words = ifconfig.split_whitespace().skip_while(|it| *it != "ether");
    real_mac(words.nth(1)?.parse::<netdev::MacAddr>().ok()?.octets())
}

fn is_host_only(name: &str, description: Option<&str>) -> bool {
    let is_described = |it: &&str| description.is_some_and(|text| text.starts_with(it));
    HOST_ONLY.iter().any(|it| name.starts_with(it)) || HOST_ONLY_ON_WINDOWS.iter().any(is_described)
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
/// How Windows describes such bridges. WSL and Docker use Hyper-V's.
const HOST_ONLY_ON_WINDOWS: [&str; 3] = [
    "Hyper-V Virtual Ethernet",
    "VirtualBox Host-Only",
    "VMware Virtual Ethernet",
];
/// An unknown address, and the one that macOS shows to programs without permission to see it.
const PLACEHOLDERS: [[u8; 6]; 2] = [[0; 6], [2, 0, 0, 0, 0, 0]];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hardware_address_is_read_from_ifconfig_unless_it_is_hidden() {
        let output =
            |mac| format!("en0: flags=8863<UP> mtu 1500\n\tether {mac} \n\tstatus: active");
        let real = [0xa4, 0x83, 0xe7, 0x01, 0x02, 0xff];
        assert_eq!(mac_in(&output("a4:83:e7:01:02:ff")), Some(real));
        assert_eq!(mac_in(&output("02:00:00:00:00:00")), None);
        assert_eq!(mac_in("utun0: flags=8051<UP> mtu 1380"), None);
    }

    #[test]
    fn virtual_bridges_are_recognised_on_windows_too() {
        let guid = "{4D36E972-E325-11CE-BFC1-08002BE10318}";
        assert!(is_host_only(
            guid,
            Some("Hyper-V Virtual Ethernet Adapter #2")
        ));
        assert!(!is_host_only(
            guid,
            Some("Realtek PCIe GbE Family Controller")
        ));
        assert!(is_host_only("docker0", None) && !is_host_only("eth0", None));
    }
}
