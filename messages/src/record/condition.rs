//! What members show their users about a computer. No routing decision depends on it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A computer's state and size. Releases up to `859949f6` publish none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Condition {
    /// Why it lends nothing at the moment.
    pub hold: Option<Hold>,
    /// The megabytes of main memory that its models may use.
    pub ram_mb: Option<u32>,
    /// The same on all its GPUs together.
    pub vram_mb: Option<u32>,
    /// Whether it has left this network. Only owners say so, because nobody can remove them.
    pub has_left: bool,
    /// The most requests of members that it takes at once. Records have it in a field of its own.
    #[serde(skip)]
    pub at_once: Option<u32>,
}

/// Why a computer lends nothing in any network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Hold {
    /// Its user has paused it.
    Paused,
    /// It is lent only when idle, and is not known to be idle.
    InUse,
    /// Its rules cannot be read.
    NoRules,
}
