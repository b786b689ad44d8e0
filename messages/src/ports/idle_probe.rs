//! The probe of the keyboard, the mouse and the GPUs. It measures, and the lender judges.

use crate::Micros;
use serde::{Deserialize, Serialize};

/// A command to the probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// From the lender: answer with a [`Sample`].
    Measure,
}

/// One measurement.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sample {
    /// The time since the last input; `None` if the system does not tell.
    pub since_input: Option<Micros>,
    /// Whether this node computes an answer or a stage.
    pub is_computing: bool,
    /// The load of the busiest GPU. It is not measured while this node computes.
    pub gpu_percent: Option<u64>,
}
