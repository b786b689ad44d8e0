//! Imports a user's MyOwnMesh or MyOwnLLM home into a home of mesh-node.
//!
//! The foreign home is only read: a user who is not content deletes the new one and has lost
//! nothing. [`Source`] reads its files. [`Plan`] is made from their bytes alone, and each field is
//! checked by itself. [`import`] carries the plan out item by item, with a journal, so that the
//! same command continues after a power cut. The identity is the last item: a home with their key
//! has all the rest.
//!
//! ```text
//! identity                  the node's key, and so its id
//! prompts, permissions      records of the node's own network, signed by it
//! auto_gossip, accepting    settings of that network
//! the API's address, key    config.toml, where there is none
//! rosters, signed states    files below imported/: they prove nothing to members here
//! ```
//!
//! This is a crate of its own because it needs both the gossip store, whose records it writes, and
//! the store driver, whose home it fills: no driver depends on an actor.

mod config;
mod disk;
mod fields;
mod journal;
mod plan;
mod records;
mod source;
mod steps;
#[cfg(test)]
mod tests;

pub use plan::{Item, Plan};
pub use source::{Foreign, Source};
pub use steps::{Became, Outcome};

use disk::HomeDisk;
use driver_store::{Home, HomeError};
use messages::Wall;

/// What an import needs besides its plan.
#[derive(Clone, Copy, Debug)]
pub struct Terms<'a> {
    /// The foreign home, as users see it.
    pub from: &'a str,
    /// The time that records are stamped with.
    pub now: Wall,
    /// What a new config.toml begins with: every key, commented out.
    pub template: &'a str,
}

/// Why nothing is imported, or not all. Each is one sentence that says what to do.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    /// The folder is not a foreign home, or not one that this program knows, or neither home has an
    /// identity.
    #[error("{0}")]
    Foreign(String),
    /// The home cannot be used or written. What was done stays, and the same import continues it.
    #[error(transparent)]
    Home(#[from] HomeError),
    /// The records of the home are not what a gossip store writes.
    #[error("The records in state.redb cannot be used ({0}). Restore the file from a backup.")]
    Records(String),
}

/// Carries out what is left of a plan in a home. A finished import changes nothing when it runs
/// again.
///
/// # Errors
/// [`ImportError`]: what was done until then is durable, and the next run goes on after it.
pub fn import<'a>(
    home: &Home,
    plan: &'a Plan,
    terms: &Terms<'_>,
) -> Result<Vec<Outcome<'a>>, ImportError> {
    steps::run(&mut HomeDisk::new(home), plan, terms)
}
