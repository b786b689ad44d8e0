//! Messages to the waker, which wakes the computer that has a model.

use crate::lan::{Cards, Places};
use crate::{Class, Micros, ModelAdvert, Name, NetworkId, NodeId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How long a request waits for a computer to wake. Resuming from hibernation takes about a minute.
pub const WAKE_WAIT: Micros = Micros::from_secs(90);

/// The feature flag of a computer that has suspended lending only because it is in use. It counts
/// as idle once asleep, so members may wake it.
pub const IDLE_IN_SLEEP: &str = "idle-in-sleep";

/// A message to the waker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Input {
    /// From the observer: where a network's members are located.
    Network(NetworkId, Box<Places>),
    /// From the lender: whether the owner lets members wake this computer.
    Wakeable(bool),
    /// From the driver: this computer's network interfaces.
    Cards(Cards),
    /// From the router: a request is waiting for this node to wake.
    Wanted(NetworkId, NodeId),
    /// From a session: one of the peer's requests is waiting for this node to wake.
    Asked(NetworkId, NodeId),
}

impl Input {
    #[must_use]
    pub const fn class(&self) -> Class {
        match self {
            // Both are resent while the request waits.
            Self::Wanted(..) | Self::Asked(..) => Class::Data(64),
            Self::Network(..) | Self::Wakeable(_) | Self::Cards(_) => Class::Control,
        }
    }
}

/// A member that can be woken, whether or not it is currently asleep.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sleeper {
    /// The network in which the member serves this node.
    pub network: NetworkId,
    pub node: NodeId,
    pub name: Name,
    pub models: Vec<ModelAdvert>,
    pub prospect: Prospect,
}

/// How likely a member is to wake, worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Prospect {
    /// It is being woken, and should be back by now. It may be powered off.
    Overdue,
    /// It failed to wake last time.
    Doubtful,
    Good,
}

/// An offline member whose owner lets others wake it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SleeperFact {
    pub node: NodeId,
    pub state: Sleep,
    /// The names of the member's models.
    pub models: Vec<String>,
    /// The same with their digests.
    pub files: Vec<crate::observer::ModelUse>,
}

/// The wake state of an offline member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Sleep {
    /// Asleep. A request for one of its models will wake it.
    Asleep,
    Waking,
    /// No member on its local network is awake.
    OutOfReach,
    /// It failed to wake, and its models are unlisted until it is seen again.
    DidNotWake,
    /// It has reached the hourly wake-up limit.
    WokenTooOften,
}

impl Sleep {
    /// Whether the member's models are listed.
    #[must_use]
    pub const fn is_offered(self) -> bool {
        matches!(self, Self::Asleep | Self::Waking)
    }
}
