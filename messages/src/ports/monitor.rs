//! The monitor: it reports the node's state to the outside, in the log, in `seen.json` and as its
//! readiness.

use crate::observer::{FactKey, NetworkFact};
use crate::{Class, Coalesce, MembersFact, NetworkId};
use serde::{Deserialize, Serialize};

/// What the observer tells the monitor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// The state of a network has changed.
    Network(NetworkId, Box<NetworkFact>),
    /// Its members have.
    Members(NetworkId, Box<MembersFact>),
}

impl Command {
    /// Its delivery class: only the latest report matters.
    #[must_use]
    pub const fn class(&self) -> Class {
        Class::Coalesce(Coalesce::Fact(match self {
            Self::Network(network, _) => FactKey::Network(*network),
            Self::Members(network, _) => FactKey::Members(*network),
        }))
    }
}
