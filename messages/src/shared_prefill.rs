//! The router's plan for a prefill that several computers share.

use crate::Micros;
use crate::router::{Choice, Via};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// Which members of a network may help to prefill this node's long prompts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SharedPrefill {
    /// Only this computer and those linked to it.
    #[default]
    Own,
    /// Any member in the request's audience.
    On,
    /// None.
    Off,
}

/// A request's search for helpers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HelperSearch {
    pub provider: Via,
    /// The prompt positions that the provider has yet to prefill.
    pub unread: Range<u32>,
    /// The request's own estimate of how long that takes, once it has one.
    pub left: Option<Micros>,
    /// The request's current helpers. If it has any, the router only replies to revoke them.
    pub working: Vec<Via>,
}

/// The helpers of a prefill.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Chain {
    /// Each helper with its last layer, in 256ths of the model's depth, in layer order.
    pub helpers: Vec<(Choice, u8)>,
    /// The batch size in tokens.
    pub batch: u32,
    /// The estimated prefill time without the helpers, and with them.
    pub alone: Micros,
    pub together: Micros,
}

/// Why a provider prefills a prompt alone, worded for logs and consoles.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum NoHelper {
    #[error("no other allowed computer is idle with the model in memory")]
    NoneIdle,
    #[error("the setting shared-prefill excludes the idle computers")]
    Setting,
    #[error("its computer has other requests")]
    Busy,
    #[error("a helper would save too little time")]
    NoGain,
    #[error("this computer is paused or in use, so it has stopped helping")]
    Held,
}
