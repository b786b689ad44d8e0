//! The data of lending: the owner's rules, usage, and the reasons for a refusal.

mod demand;
mod rules;
mod usage;

pub use demand::Demand;
pub use rules::{AT_ONCE_MAX, Change, KEYS_MAX, Key, Limit, PERSONS_MAX, Rules};
pub use usage::{Account, Day, Hours, Row, Used};

use crate::DailyLimit;
use serde::{Deserialize, Serialize};

/// Why a request is not served now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Denial {
    /// The owner lends nothing at the moment.
    Paused,
    /// Its key was revoked.
    KeyRevoked,
    /// A daily limit is used up.
    Limit(DailyLimit),
    /// Requests in progress may use up the rest of a limit. It can be tried again when one ends.
    Reserved,
    /// The rules are not known at the moment, so nothing is lent.
    Unavailable,
    /// Members have as many requests here as the owner takes at once.
    Full,
}
