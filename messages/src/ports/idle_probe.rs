//! Probes keyboard, mouse and GPU activity. The lender decides whether the computer is idle.

use crate::Micros;
use serde::{Deserialize, Serialize};

/// A command to the probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// From the lender: reply with a [`Sample`].
    Measure,
}

/// One measurement.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sample {
    /// The time since the last user input, or `None` if the system does not report it.
    pub since_input: Option<Micros>,
    /// Whether this node is running a job or a stage.
    pub is_computing: bool,
    /// The busiest GPU's utilisation. Not measured while this node is computing.
    pub gpu_percent: Option<u64>,
}
