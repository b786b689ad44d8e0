//! What the two computers of a split model both know. Pure.
//!
//! The **owner** serves the model: it computes the last layers and draws the tokens. A **helper**
//! computes the first layers, its **stage**. The owner knows all that a helper has read, so a
//! helper holds nothing that cannot be computed again.
//!
//! | part        | where it runs      | what it decides                                     |
//! |-------------|--------------------|-----------------------------------------------------|
//! | [`Planner`] | both nodes         | the cut, the memory of each side, the speed         |
//! | [`Mirror`]  | the owner's engine | what a helper must read again before it can go on   |

mod mirror;
mod plan;
#[cfg(test)]
mod tests;

use messages::Micros;

pub use mirror::{Mirror, Saved, Unread};
pub use plan::{CONTEXT_LEAST, GUESSES_MAX, Planner, Shortage, size, state_cache};

/// Each end of a connection sends a frame at least this often.
pub const ALIVE_EVERY: Micros = Micros::from_millis(500);
