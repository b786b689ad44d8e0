//! A computer's state, for display only. Routing does not depend on it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A computer's state and memory size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Condition {
    /// Why lending is currently suspended.
    pub hold: Option<Hold>,
    /// RAM available to models, in megabytes.
    pub ram_mb: Option<u32>,
    /// VRAM available to models across all GPUs, in megabytes.
    pub vram_mb: Option<u32>,
    /// Whether the node has left this network. Only owners set this, as they cannot be removed.
    pub has_left: bool,
    /// The limit on concurrent requests from members. Encoded as a separate record field.
    #[serde(skip)]
    pub at_once: Option<u32>,
}

/// Why a computer has suspended lending in all networks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Hold {
    /// The user has paused lending.
    Paused,
    /// The computer is lent only when idle, and is not known to be idle.
    InUse,
    /// The lending rules cannot be read.
    NoRules,
}
