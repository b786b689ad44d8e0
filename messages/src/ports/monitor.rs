//! The monitor, which exposes the node's state through the log, `seen.json` and readiness.

use crate::observer::{FactKey, NetworkFact};
use crate::{Class, Coalesce, MembersFact, NetworkId};
use serde::{Deserialize, Serialize};

/// A report from the observer to the monitor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// A network's state has changed.
    Network(NetworkId, Box<NetworkFact>),
    /// A network's members have changed.
    Members(NetworkId, Box<MembersFact>),
}

impl Command {
    /// The delivery class: only the latest report matters.
    #[must_use]
    pub const fn class(&self) -> Class {
        Class::Coalesce(Coalesce::Fact(match self {
            Self::Network(network, _) => FactKey::Network(*network),
            Self::Members(network, _) => FactKey::Members(*network),
        }))
    }
}
