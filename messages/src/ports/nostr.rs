//! The client of Nostr, which connects to relays. Its events are the
//! [`crate::relay_signaler::Input`] variants that name it as their sender.

use crate::bounded::{Label, List};
use crate::limits::{ADDRS_MAX, MODELS_MAX, NAME_BYTES_MAX, RELAYS_MAX};
use crate::{Call, Name, NodeId, NostrKey, Relay};
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;

/// A command to the client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Stay connected to these relays. They replace those that were named before.
    Relays(List<Relay, RELAYS_MAX>),
    /// Send a call through all relays that are connected. It is lost where none is.
    Send {
        /// The key of its receiver.
        to: NostrKey,
        /// The call.
        call: Box<Call>,
    },
    /// Tell the relay of the community what this node serves. It is lost where none is connected.
    Report(Box<StatusReport>),
}

/// What a node reports to the relay of its community.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatusReport {
    /// The node.
    pub node: NodeId,
    /// Where it listens.
    pub addrs: List<SocketAddr, ADDRS_MAX>,
    /// What it serves.
    pub models: ServedModels,
    /// How much it lends.
    pub lent: Lent,
}

/// The names of models that a node serves to members, each with its tokens of context.
pub type ServedModels = List<(Label<NAME_BYTES_MAX>, u32), MODELS_MAX>;

/// A computer, and the most that it lends to members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lent {
    /// What the computer calls itself.
    pub name: Name,
    /// Requests that it computes at once.
    pub at_once: u32,
    /// Megabytes of main memory.
    pub ram_mb: Option<u32>,
    /// Megabytes on its GPUs.
    pub vram_mb: Option<u32>,
}
