//! Lending types: the owner's rules, usage and denial reasons.

mod demand;
mod rules;
mod usage;

pub use demand::Demand;
pub use rules::{AT_ONCE_MAX, Change, Invitees, KEYS_MAX, Key, KeyKind, Limit, PERSONS_MAX, Rules};
pub use usage::{Account, Day, Hours, Row, Used};

use crate::DailyLimit;
use serde::{Deserialize, Serialize};

/// Why a request was denied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Denial {
    Paused,
    KeyRevoked,
    /// A daily limit is exhausted.
    Limit(DailyLimit),
    /// In-flight requests have reserved the remaining quota. Retry when one finishes.
    Reserved,
    /// The rules are unavailable, so all lending is denied.
    Unavailable,
    /// The owner's limit on concurrent member requests is reached.
    Full,
}
