//! The simulated drivers: the same ports, in virtual time.

pub(crate) mod access;
pub(crate) mod engine;
pub(crate) mod fetcher;
pub(crate) mod gateway;
pub(crate) mod lending;
pub(crate) mod model_store;
pub(crate) mod nostr;
pub(crate) mod processes;
pub(crate) mod stage_links;
pub(crate) mod stages;
pub(crate) mod store;
pub(crate) mod transport;

use crate::event::{Driven, Time};
use crate::network::Packet;
use kernel::{Effect, Exit};
use messages::{Address, Call, Message, NostrKey};

/// What a driver does with one input.
#[derive(Debug, Default)]
pub(crate) struct DriverOut {
    /// Effects in the name of the driver or of a leaf, in order.
    pub(crate) effects: Vec<(Address, Effect)>,
    /// Leaves that become reachable before `effects`.
    pub(crate) leaves_up: Vec<Address>,
    /// Leaves that end after `effects`.
    pub(crate) leaves_down: Vec<(Address, Exit)>,
    pub(crate) packets: Vec<Packet>,
    /// Connections on which this node sends nothing more.
    pub(crate) forgotten: Vec<u64>,
    /// Calls for the nodes with these keys.
    pub(crate) calls: Vec<(NostrKey, Box<Call>)>,
    /// Drivens on this node, after a delay.
    pub(crate) later: Vec<(Time, Driven)>,
    /// Whether the node's power fails at once.
    pub(crate) power_fails: bool,
}

impl DriverOut {
    /// Sends a message in this name.
    pub(crate) fn tell(&mut self, from: Address, message: Message) {
        self.effects.push((from, Effect::Tell(message)));
    }

    /// Watches an actor in this name.
    pub(crate) fn watch(&mut self, from: Address, who: Address) {
        self.effects.push((from, Effect::Watch(who)));
    }
}
