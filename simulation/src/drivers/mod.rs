//! Simulated drivers, which implement the production ports in virtual time.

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

#[derive(Debug, Default)]
pub(crate) struct DriverOut {
    /// Effects in order, each attributed to the driver or one of its leaves.
    pub(crate) effects: Vec<(Address, Effect)>,
    /// Leaves to register before `effects` are applied.
    pub(crate) leaves_up: Vec<Address>,
    /// Leaves that exit after `effects` are applied.
    pub(crate) leaves_down: Vec<(Address, Exit)>,
    pub(crate) packets: Vec<Packet>,
    /// Connections on which this node has stopped sending.
    pub(crate) forgotten: Vec<u64>,
    /// Outgoing Nostr calls, with their recipients' keys.
    pub(crate) calls: Vec<(NostrKey, Box<Call>)>,
    /// Driver events to schedule on this node, with their delays.
    pub(crate) later: Vec<(Time, Driven)>,
    /// Whether the node loses power immediately.
    pub(crate) power_fails: bool,
}

impl DriverOut {
    pub(crate) fn tell(&mut self, from: Address, message: Message) {
        self.effects.push((from, Effect::Tell(message)));
    }

    pub(crate) fn watch(&mut self, from: Address, who: Address) {
        self.effects.push((from, Effect::Watch(who)));
    }
}
