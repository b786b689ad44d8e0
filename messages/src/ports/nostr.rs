//! The Nostr relay client. Its events are the [`crate::relay_signaler::Input`] variants that name
//! it as their sender.

use crate::bounded::{Label, List};
use crate::limits::{ADDRS_MAX, MODELS_MAX, NAME_BYTES_MAX, RELAYS_MAX};
use crate::{Call, Name, NodeId, NostrKey, Relay};
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;

/// A command to the client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Stay connected to these relays, replacing the previous set.
    Relays(List<Relay, RELAYS_MAX>),
    /// Send a call through all connected relays. Dropped if none is connected.
    Send {
        /// The recipient's key.
        to: NostrKey,
        call: Box<Call>,
    },
    /// Report this node's status to the community's relay. Dropped if not connected.
    Report(Box<StatusReport>),
}

/// A node's status report to its community's relay.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatusReport {
    pub node: NodeId,
    /// The node's listen addresses.
    pub addrs: List<SocketAddr, ADDRS_MAX>,
    pub models: ServedModels,
    /// The resources that the node lends.
    pub lent: Lent,
}

/// The names and context lengths of the models that a node serves to members.
pub type ServedModels = List<(Label<NAME_BYTES_MAX>, u32), MODELS_MAX>;

/// The maximum resources that a computer lends to members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lent {
    /// The computer's self-reported name.
    pub name: Name,
    /// Maximum concurrent requests.
    pub at_once: u32,
    /// RAM in megabytes.
    pub ram_mb: Option<u32>,
    /// VRAM in megabytes.
    pub vram_mb: Option<u32>,
}
