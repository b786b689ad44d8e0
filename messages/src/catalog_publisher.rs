//! Messages to a network's catalog publisher.

use crate::bounded::{Label, List};
use crate::limits::{
    ADDRS_MAX, FEATURES_MAX, HARDWARE_MAX, MODELS_MAX, NAME_BYTES_MAX, RELAYS_MAX,
};
use crate::wire::Load;
use crate::{
    Accepting, Class, Coalesce, DeviceId, Hold, ModelAdvert, Name, NetworkId, NostrKey, Paces,
    Relay, Title,
};
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;

/// A catalog publisher's startup parameters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seed {
    pub network: NetworkId,
    /// The devices whose workers report what this node serves.
    pub devices: Vec<DeviceId>,
    /// The software and hardware description to publish.
    pub machine: Machine,
}

/// A node's published software and hardware description.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Machine {
    pub app_version: Label<NAME_BYTES_MAX>,
    /// CPU, memory and GPUs, one line each, most significant first.
    pub hardware: List<Label<NAME_BYTES_MAX>, HARDWARE_MAX>,
    /// Optional features supported beyond the protocol version.
    pub features: List<Label<NAME_BYTES_MAX>, FEATURES_MAX>,
    /// RAM available to models in megabytes, if known.
    pub ram_mb: Option<u32>,
    /// Total VRAM available to models in megabytes, if known.
    pub vram_mb: Option<u32>,
}

impl Machine {
    /// About the largest model file that fits in memory, or `u64::MAX` if that is unknown.
    #[must_use]
    pub fn holds(&self) -> u64 {
        let bytes = |megabytes: u32| u64::from(megabytes) << 20;
        let is_shared = self.hardware.iter().any(|line| line.starts_with("macos "));
        let gpu = self.vram_mb.filter(|_| !is_shared).map_or(0, bytes);
        self.ram_mb.map_or(u64::MAX, |it| holds(bytes(it), gpu))
    }
}

/// The largest model file for this memory, estimated without a header. The system keeps a quarter
/// of the main memory, up to 4 GiB, and a ninth of the rest stays for the context.
#[must_use]
pub fn holds(memory: u64, gpu: u64) -> u64 {
    (memory - (memory / 4).min(4 << 30) + gpu) / 9 * 8
}

/// A message to a catalog publisher.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Input {
    /// From a worker: the models that a device serves.
    Models {
        device: DeviceId,
        models: List<ModelAdvert, MODELS_MAX>,
    },
    /// From a worker: the measured speeds of a device's models.
    Paces { device: DeviceId, paces: Paces },
    /// From a worker: a device's load.
    Load { device: DeviceId, load: Load },
    /// From the gossip store: whether the owner lets members use this node.
    Accepting(Accepting),
    /// From the roster: how to reach this node.
    Reached {
        /// The listen addresses.
        addrs: List<SocketAddr, ADDRS_MAX>,
        /// The relays that this node publishes as the network's owner.
        relays: List<Relay, RELAYS_MAX>,
        /// The key for calling this node through the network's Nostr relays.
        nostr: Option<NostrKey>,
    },
    /// From the roster: the names of this computer and the network.
    Names(Name, Title),
    /// From the lender: why lending is suspended in all networks, and the limit on concurrent
    /// member requests.
    Held(Option<Hold>, Option<u32>),
    /// From the relay signaler on startup: asks for the models that this node serves.
    Signaler,
    /// The node is leaving: withdraw its offers.
    Leave,
    /// From the control socket: this node is leaving the network permanently.
    Depart,
    /// From the waker: the network cards that may be published to members.
    Cards(crate::lan::Cards),
    /// From the roster: more revocations that the disk has refused, to hand to its successor. An
    /// empty list says that all have been written.
    Unwritten(Vec<crate::SignedRecord>),
}

impl Input {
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
            | Self::Unwritten(_)
            | Self::Signaler
            | Self::Leave
            | Self::Depart => Class::Control,
        }
    }
}
