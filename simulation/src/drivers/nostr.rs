//! Simulates all Nostr relays as a single relay that delivers each call after a delay.

use super::DriverOut;
use crate::event::Time;
use messages::limits::ADDRS_MAX;
use messages::ports::nostr::Command;
use messages::{
    Address, Call, Label, List, Message, NetworkId, NodeId, NostrKey, Relay, Serves, relay_signaler,
};
use std::collections::BTreeMap;
use std::net::SocketAddr;

#[derive(Clone, Copy, Debug)]
pub(crate) struct NostrRelay {
    /// One-way latency from a node to the relay.
    pub(crate) delay: Time,
    pub(crate) is_gone: bool,
    /// Whether this is a community relay, which tracks members' addresses and notifies both ends of
    /// a call.
    pub(crate) is_community: bool,
}

impl NostrRelay {
    /// The relay's entry as configured by the network's owner.
    pub(crate) fn named(self) -> Relay {
        Relay {
            url: Label::truncated("wss://nostr.simulated/"),
            serves: match self.is_community {
                true => Serves::Members,
                false => Serves::Anybody,
            },
        }
    }
}

/// A simulated node's Nostr key. The simulation encrypts nothing.
pub(crate) const fn key_of(node: NodeId) -> NostrKey {
    NostrKey(node.0)
}

/// A node's clients, one per network with a relay, and the addresses that each last reported.
#[derive(Debug, Default)]
pub(crate) struct Clients(pub(crate) BTreeMap<NetworkId, Option<List<SocketAddr, ADDRS_MAX>>>);

impl Clients {
    pub(crate) fn command(&mut self, network: NetworkId, command: Command, out: &mut DriverOut) {
        match command {
            Command::Relays(relays) if relays.is_empty() => drop(self.0.remove(&network)),
            Command::Relays(relays) => {
                let is_new = self.0.insert(network, None).is_none();
                if is_new && relays.iter().any(Relay::is_community) {
                    Self::connected(network, out);
                }
            }
            Command::Send { to, call } if self.0.contains_key(&network) => {
                out.calls.push((to, call));
            }
            Command::Send { .. } => {}
            Command::Report(report) => {
                if let Some(place) = self.0.get_mut(&network) {
                    *place = Some(report.addrs);
                }
            }
        }
    }

    fn connected(network: NetworkId, out: &mut DriverOut) {
        let connected = Message::Signaler(network, relay_signaler::Input::Connected);
        out.tell(Address::Nostr(network), connected);
    }

    /// Delivers a call from the node with this key.
    pub(crate) fn hear(&self, key: NostrKey, call: Box<Call>, out: &mut DriverOut) {
        let network = call.network;
        if self.0.contains_key(&network) {
            let heard = relay_signaler::Input::Heard { key, call };
            out.tell(Address::Nostr(network), Message::Signaler(network, heard));
        }
    }

    /// Reconnects all clients after a relay outage.
    pub(crate) fn connect(&self, out: &mut DriverOut) {
        for network in self.0.keys() {
            Self::connected(*network, out);
        }
    }
}
