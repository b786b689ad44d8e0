//! Messages to the scheduler of a device.

use crate::ports::{engine, processes};
use crate::{DeviceId, Token};
use serde::{Deserialize, Serialize};

/// What a scheduler is built from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seed {
    /// The device.
    pub device: DeviceId,
}

/// A message to a scheduler.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Input {
    /// From the worker, which treats the scheduler as its engine.
    Worker(engine::Command),
    /// From the engine's driver, with the token of the last `Attach` that it got.
    Driver(Token, processes::Event),
}
