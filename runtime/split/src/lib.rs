//! One model over two computers. Pure.
//!
//! The **owner** serves the model: it computes the last layers and draws the tokens. A **helper**
//! computes the first layers, its **stage**. The owner knows all that a helper has read, so a
//! helper holds nothing that cannot be made again.
//!
//! | part         | where it runs      | what it decides                                        |
//! |--------------|--------------------|--------------------------------------------------------|
//! | [`Costs`]    | both nodes         | the memory of each side, the cut, the speed to expect  |
//! | [`Splitter`] | the owner's node   | who helps, when it is lost, and when nobody is left    |
//! | [`Mirror`]   | the owner's engine | what a helper must read again before it can go on      |
//!
//! The [`Splitter`] has one helper at a time, in these phases:
//!
//! ```text
//! Asking ─Offer─▶ Measuring ─Echo─▶ Loading ─Loaded─▶ Ready
//!    └──────── once there is a plan ────▲
//! ```
//!
//! In each phase a helper is lost if it refuses, says what is not its turn, or is silent for four
//! seconds. The call that waits goes to the next helper as it is. That one has read nothing, and
//! replies `Behind`, upon which the [`Mirror`] replays the sequences. The engine gets the rows of a
//! call only when they are complete, so it never notices which helper has computed them.

mod mirror;
mod plan;
mod splitter;
#[cfg(test)]
mod tests;

pub use mirror::{Mirror, Saved, Unread};
pub use plan::{CONTEXT_LEAST, Costs, GUESSES_MAX, Layer, Plan, Shortage, Wish, size};
pub use splitter::{ALIVE_EVERY, Candidate, Effect, Input, SILENCE_MAX, Splitter};
