//! Messages to the relay signaler of a network.

use crate::bounded::List;
use crate::limits::{ADDRS_MAX, RELAYS_MAX};
use crate::ports::nostr::{Lent, ServedModels};
use crate::{Attempt, Call, Class, NetworkId, NodeId, NostrKey, Relay};
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;

/// What a relay signaler is built from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seed {
    /// The network.
    pub network: NetworkId,
    /// This node.
    pub me: NodeId,
    /// The number of this node's boot.
    pub boot: u64,
}

/// A message to a relay signaler.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Input {
    /// From the roster: the network's relays of Nostr, and where this node listens.
    Reached {
        /// The relays.
        relays: List<Relay, RELAYS_MAX>,
        /// Where this node listens.
        addrs: List<SocketAddr, ADDRS_MAX>,
        /// The key by which the network's owner signs: in a community, its relay.
        owner: Option<NostrKey>,
    },
    /// From the catalog publisher: what this node serves to members.
    Serves(ServedModels, Lent),
    /// From the roster: nobody answered where this member was dialled.
    NotReached {
        /// The member.
        peer: NodeId,
        /// Its key of Nostr.
        key: NostrKey,
        /// This node's own, for a member that cannot know it yet.
        introduction: Option<Box<crate::wire::latest::Introduction>>,
    },
    /// From the roster: a call came from the member that it names.
    Confirmed {
        /// The member.
        peer: NodeId,
        /// Its key of Nostr.
        key: NostrKey,
        /// Which call it is.
        attempt: Attempt,
    },
    /// From the client of Nostr: a relay delivers calls from now on.
    Connected,
    /// From the client of Nostr: a list of members, signed by this key.
    Listed {
        /// The key.
        key: NostrKey,
        /// The members' keys.
        members: Vec<NostrKey>,
    },
    /// From the client of Nostr: a call, signed by this key.
    Heard {
        /// The key.
        key: NostrKey,
        /// The call.
        call: Box<Call>,
    },
}

impl Input {
    /// Its delivery class.
    #[must_use]
    pub const fn class(&self) -> Class {
        match self {
            // Anybody who knows this node's key can send it some.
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
