//! Reasons for dropping a helper or candidate.

use messages::Micros;
use serde::{Deserialize, Serialize};
use split::size;
use std::fmt;

/// Displayed as a clause after the computer's name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Loss {
    /// The transport closed the connection, with its reason.
    Closed(String),
    /// The helper refused, with its reason.
    Refused(String),
    /// This computer cannot read the stage file.
    Unreadable(String),
    NotLent,
    NotAllowed,
    /// Not a failure: its offer is stale or a better one exists.
    Outdated,
    /// Seven others have more memory, and another candidate needs its connection slot.
    Smallest,
    Silent,
    Slow,
    OutOfTurn,
    WrongRows,
    NotFinite,
    HelperTooSmall {
        room: u64,
        needed: u64,
    },
}

/// Retry delay for a computer whose user may be about to enable lending.
const RETRY_SOON: Micros = Micros::from_secs(2);
/// Retry delay for computers that are slow or short of memory.
pub(super) const RETRY_LATER: Micros = Micros::from_secs(20);
/// Retry delay for a helper that responses are waiting on. One of its actors may have restarted.
pub(super) const RETRY_AT_ONCE: Micros = Micros::from_millis(300);

impl Loss {
    /// Whether this reason is not worth showing to the user.
    pub(super) const fn is_harmless(&self) -> bool {
        matches!(self, Self::Outdated | Self::Smallest)
    }

    /// Backoff before retrying a computer after this loss.
    pub(super) const fn rest(&self) -> Micros {
        match self {
            Self::Outdated => Micros::ZERO,
            Self::Slow | Self::HelperTooSmall { .. } | Self::Smallest => RETRY_LATER,
            Self::Closed(_)
            | Self::Refused(_)
            | Self::Unreadable(_)
            | Self::NotLent
            | Self::NotAllowed
            | Self::Silent
            | Self::OutOfTurn
            | Self::WrongRows
            | Self::NotFinite => RETRY_SOON,
        }
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Closed(why) | Self::Refused(why) => why,
            Self::Unreadable(why) => return write!(f, "its part cannot be read here: {why}"),
            Self::NotLent => {
                "it is not lending memory. Run `mesh-node lend-memory SIZE` on that computer"
            }
            Self::NotAllowed => "it was removed from the network, or is no longer allowed to help",
            Self::Outdated | Self::Smallest => "it is not needed",
            Self::Silent => "it stopped responding",
            Self::Slow => "it is taking too long",
            Self::OutOfTurn => "it sent an unexpected frame",
            Self::WrongRows => "it returned the wrong number of rows",
            Self::NotFinite => "it returned NaN or infinity",
            Self::HelperTooSmall { room, needed } => {
                let (room, needed) = (size(*room), size(*needed));
                return write!(f, "it can lend {room}, but its part needs {needed}");
            }
        })
    }
}
