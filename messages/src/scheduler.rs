//! Messages to a device's scheduler.

use crate::ports::{engine, processes};
use crate::{DeviceId, Micros, ModelId, Token};
use serde::{Deserialize, Serialize};

/// Startup parameters for a scheduler.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seed {
    pub device: DeviceId,
}

/// A message to a scheduler.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Input {
    /// From the worker, which treats the scheduler as its engine.
    Worker(engine::Command),
    /// From the engine driver, tagged with the token of the last `Attach` it received.
    Driver(Token, processes::Event),
    /// From the library, or from whatever else has changed the device's assignment.
    Order(Order),
}

/// A request for a new plan, which reflects the device's current assignment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Order {
    /// The assignment may have changed.
    Replan,
    /// The user also wants this model in memory now, even if it has failed.
    Load(ModelId),
    /// Keep this model in memory for this time after its last request. Zero applies once.
    KeepAlive(ModelId, Micros),
}

impl Order {
    /// Adds it to the orders to resend, where it replaces one of its kind for the same model.
    pub fn join(self, orders: &mut Vec<Self>) {
        orders.retain(|it| match (*it, self) {
            (Self::KeepAlive(one, _), Self::KeepAlive(other, _)) => one != other,
            (one, other) => one != other,
        });
        orders.push(self);
    }

    /// Whether the plan has its model, but not its effect.
    #[must_use]
    pub fn is_missing_from(self, plan: &processes::DevicePlan) -> bool {
        plan.models.iter().any(|it| match self {
            Self::Replan => false,
            Self::Load(model) => it.id == model && !it.changes.load,
            Self::KeepAlive(model, time) => it.id == model && it.changes.keep_alive != Some(time),
        })
    }
}
