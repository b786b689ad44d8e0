//! What the computers of a split model know. Pure.
//!
//! The **owner** serves the model: it computes the last layers and draws the tokens. Each
//! **helper** computes a range of the layers before them, its **stage**. The owner knows all that
//! the helpers have read, so a helper holds nothing that cannot be computed again.
//!
//! | part        | where it runs      | what it decides                                     |
//! |-------------|--------------------|-----------------------------------------------------|
//! | [`Planner`] | all nodes          | the helpers, their layers, their memory, the speed  |
//! | [`Mirror`]  | the owner's engine | what the helpers read ahead, and what they reread   |

mod cuts;
mod memory;
mod mirror;
mod plan;
#[cfg(test)]
mod tests;

use messages::Micros;

pub use memory::{GUESSES_MAX, size, state_cache};
pub use mirror::{Chain, Mirror, PIECE_TOKENS, Saved, Unread};
pub use plan::{CANDIDATES_MAX, CONTEXT_LEAST, Helper, Planner, Share, Shortage};

/// Each end of a connection sends a frame at least this often.
pub const ALIVE_EVERY: Micros = Micros::from_millis(500);
