//! Messages to a network's relay signaler.

use crate::bounded::List;
use crate::limits::{ADDRS_MAX, RELAYS_MAX};
use crate::ports::nostr::{Lent, ServedModels};
use crate::{Attempt, Call, Class, NetworkId, NodeId, NostrKey, Relay};
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;

/// Startup parameters for a relay signaler.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seed {
    pub network: NetworkId,
    pub me: NodeId,
    pub boot: u64,
}

/// A message to a relay signaler.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Input {
    /// From the roster: the network's Nostr relays and this node's listen addresses.
    Reached {
        relays: List<Relay, RELAYS_MAX>,
        /// This node's listen addresses.
        addrs: List<SocketAddr, ADDRS_MAX>,
        /// The network owner's signing key. In a community, this is the relay's key.
        owner: Option<NostrKey>,
    },
    /// From the catalog publisher: the models that this node serves to members.
    Serves(ServedModels, Lent),
    /// From the roster: dialling this member failed.
    NotReached {
        peer: NodeId,
        key: NostrKey,
        /// This node's introduction, for a member that cannot know this node yet.
        introduction: Option<Box<crate::wire::Introduction>>,
    },
    /// From the roster: the caller's claimed identity is confirmed.
    Confirmed {
        peer: NodeId,
        key: NostrKey,
        /// Identifies the call.
        attempt: Attempt,
    },
    /// From the Nostr client: a relay is connected and delivering calls.
    Connected,
    /// From the Nostr client: a signed member list.
    Listed {
        /// The signer's key.
        key: NostrKey,
        members: Vec<NostrKey>,
    },
    /// From the Nostr client: a signed call.
    Heard {
        /// The signer's key.
        key: NostrKey,
        call: Box<Call>,
    },
}

impl Input {
    #[must_use]
    pub const fn class(&self) -> Class {
        match self {
            // Anyone who knows this node's key can send these.
            Self::Heard { .. } => Class::Data(1_024),
            Self::Reached { .. }
            | Self::Serves(..)
            | Self::Listed { .. }
            | Self::NotReached { .. }
            | Self::Confirmed { .. }
            | Self::Connected => Class::Control,
        }
    }
}
