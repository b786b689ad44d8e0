//! Messages to the catalog publisher of a network.

use crate::bounded::{Label, List};
use crate::limits::{
    ADDRS_MAX, FEATURES_MAX, HARDWARE_MAX, MODELS_MAX, NAME_BYTES_MAX, RELAYS_MAX,
};
use crate::wire::latest::Load;
use crate::{
    Accepting, Class, Coalesce, DeviceId, Hold, ModelAdvert, Name, NetworkId, NostrKey, Paces,
    Relay, Title,
};
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;

/// What a catalog publisher is built from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seed {
    /// The network.
    pub network: NetworkId,
    /// The devices whose workers report what this node serves.
    pub devices: Vec<DeviceId>,
    /// What it publishes about its program and its machine.
    pub machine: Machine,
}

/// What a node publishes about its program and its machine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Machine {
    /// The program's version.
    pub app_version: Label<NAME_BYTES_MAX>,
    /// Processor, memory, GPUs, one line each, the most telling first.
    pub hardware: List<Label<NAME_BYTES_MAX>, HARDWARE_MAX>,
    /// What the program can do beyond the protocol's version.
    pub features: List<Label<NAME_BYTES_MAX>, FEATURES_MAX>,
    /// The megabytes of main memory that models may use, if that is known.
    pub ram_mb: Option<u32>,
    /// The same on all GPUs together.
    pub vram_mb: Option<u32>,
}

/// A message to a catalog publisher.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Input {
    /// From a worker: what a device serves.
    Models {
        /// The device.
        device: DeviceId,
        /// What it serves.
        models: List<ModelAdvert, MODELS_MAX>,
    },
    /// From a worker: how fast a device computes its models.
    Paces {
        /// The device.
        device: DeviceId,
        /// The pace of each measured one.
        paces: Paces,
    },
    /// From a worker: how busy a device is.
    Load {
        /// The device.
        device: DeviceId,
        /// How busy.
        load: Load,
    },
    /// From the gossip store: whether the owner lets members use this node.
    Accepting(Accepting),
    /// From the roster: where this node is reached.
    Reached {
        /// Where it listens.
        addrs: List<SocketAddr, ADDRS_MAX>,
        /// The relays that it names, as the network's owner.
        relays: List<Relay, RELAYS_MAX>,
        /// The key by which others call it through the network's relays of Nostr.
        nostr: Option<NostrKey>,
    },
    /// From the roster: what this computer and the network are called.
    Names(Name, Title),
    /// From the lender: why the owner lends nothing now, in any network, and how many requests of
    /// members the owner takes at once.
    Held(Option<Hold>, Option<u32>),
    /// From the relay signaler, which has started: it reports what this node serves.
    Signaler,
    /// The node leaves: its offers are withdrawn.
    Leave,
    /// From the control socket: this node leaves the network for good.
    Depart,
    /// From the waker: the cards that members may know of.
    Cards(crate::lan::Cards),
}

impl Input {
    /// Its delivery class.
    #[must_use]
    pub const fn class(&self) -> Class {
        match self {
            Self::Load { device, .. } => Class::Coalesce(Coalesce::Device(*device)),
            Self::Models { .. }
            | Self::Paces { .. }
            | Self::Accepting(_)
            | Self::Reached { .. }
            | Self::Names(..)
            | Self::Held(..)
            | Self::Cards(_)
            | Self::Signaler
            | Self::Leave
            | Self::Depart => Class::Control,
        }
    }
}
