//! Why a computer does not help.

use messages::Micros;
use serde::{Deserialize, Serialize};
use split::size;
use std::fmt;

/// Shown as a clause that follows the computer's name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Loss {
    /// The transport's reason.
    Closed(String),
    /// The helper's own reason.
    Refused(String),
    /// The reason why this computer cannot read the stage's file.
    Unreadable(String),
    NotLent,
    NotAllowed,
    NotShared,
    /// It would have to fetch its stage, and a helper that has one may still turn up.
    Deferred,
    Silent,
    Slow,
    OutOfTurn,
    WrongRows,
    NotFinite,
    HelperTooSmall {
        room: u64,
        needed: u64,
    },
    OwnerTooSmall {
        room: u64,
        needed: u64,
    },
}

/// When a named computer is asked again: its user may be typing the command that allows it.
const RETRY_SOON: Micros = Micros::from_secs(2);
/// When any other is, and one that lacks memory.
pub(super) const RETRY_LATER: Micros = Micros::from_secs(20);
/// How long answers wait for a helper that has its stage, before one fetches it.
pub(super) const FETCH_AFTER: Micros = Micros::from_secs(4);

impl Loss {
    /// How long a helper that is wanted is left alone after this.
    pub(super) const fn rest(&self) -> Micros {
        match self {
            Self::Deferred => FETCH_AFTER,
            Self::Slow | Self::HelperTooSmall { .. } | Self::OwnerTooSmall { .. } => RETRY_LATER,
            Self::Closed(_)
            | Self::Refused(_)
            | Self::Unreadable(_)
            | Self::NotLent
            | Self::NotAllowed
            | Self::NotShared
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
            Self::NotLent => "it lends no memory: `mesh-node lend-memory SIZE` there allows it",
            Self::NotAllowed => "it was removed from the network, or the network was closed",
            Self::NotShared => "it lacks the file, and share-files is off here",
            Self::Deferred => "it would have to fetch its part",
            Self::Silent => "it stopped responding",
            Self::Slow => "it takes too long",
            Self::OutOfTurn => "it sent an unexpected frame",
            Self::WrongRows => "it returned the wrong number of rows",
            Self::NotFinite => "it returned NaN or infinity",
            Self::HelperTooSmall { room, needed } => {
                let (room, needed) = (size(*room), size(*needed));
                return write!(f, "it has {room} to lend, and its part takes {needed}");
            }
            Self::OwnerTooSmall { room, needed } => {
                let (room, needed) = (size(*room), size(*needed));
                return write!(
                    f,
                    "this computer has {room} itself, and its part takes {needed}"
                );
            }
        })
    }
}
