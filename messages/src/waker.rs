//! Messages to the waker, which wakes the computer that has a model.

use crate::lan::{Cards, Places};
use crate::{Class, Micros, ModelAdvert, Name, NetworkId, NodeId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How long a request waits for a computer to wake. One that hibernates takes about a minute.
pub const WAKE_WAIT: Micros = Micros::from_secs(90);

/// In the features of a computer that lends nothing only because it is in use. It counts as idle
/// once it sleeps, so members may wake it.
pub const IDLE_IN_SLEEP: &str = "idle-in-sleep";

/// A message to the waker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Input {
    /// From the observer.
    Network(NetworkId, Box<Places>),
    /// From the lender: whether the owner lets members wake this computer.
    Wakeable(bool),
    /// From the driver: this computer's cards.
    Cards(Cards),
    /// From the router: a request waits for this computer.
    Wanted(NetworkId, NodeId),
    /// From a session: a request at its peer does.
    Asked(NetworkId, NodeId),
}

impl Input {
    /// Its delivery class.
    #[must_use]
    pub const fn class(&self) -> Class {
        match self {
            // Both are repeated while the request waits.
            Self::Wanted(..) | Self::Asked(..) => Class::Data(64),
            Self::Network(..) | Self::Wakeable(_) | Self::Cards(_) => Class::Control,
        }
    }
}

/// A member that can be woken, whether or not it sleeps at the moment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sleeper {
    /// The network in which it serves this node.
    pub network: NetworkId,
    /// Its id.
    pub node: NodeId,
    /// What users call it.
    pub name: Name,
    /// Its models.
    pub models: Vec<ModelAdvert>,
    /// Whether it is slow to wake, or did not wake last time. It may be off.
    pub is_late: bool,
}

/// An absent member whose owner lets others wake it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SleeperFact {
    /// Its id.
    pub node: NodeId,
    /// Whether it is woken.
    pub state: Sleep,
    /// The names of its models.
    pub models: Vec<String>,
}

/// The state of such a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Sleep {
    /// A request for one of its models wakes it.
    Asleep,
    /// It is being woken.
    Waking,
    /// No member on its local network is awake.
    OutOfReach,
    /// It did not wake, and is not offered until it is seen again.
    DidNotWake,
    /// It was woken too often within an hour.
    WokenTooOften,
}

impl Sleep {
    /// Whether the member's models are listed.
    #[must_use]
    pub const fn is_offered(self) -> bool {
        matches!(self, Self::Asleep | Self::Waking)
    }
}
