//! Seeds that draw their own mesh, workload and faults, and what every run must fulfil.
//!
//! Even seeds are calm: see `calm.rs`. An odd seed's run has two halves. While faults strike,
//! nothing false may happen: no panic, no broken invariant, no crash that no fault planned, no
//! answer with a wrong byte, and nothing that a checker objects to. Then a drawn core of the nodes
//! is healed, all others stay as they are, and the core must make progress.
//!
//! What was drawn is a [`Scenario`], which repeats the run without a draw.

mod apps;
pub mod bench;
mod calm;
mod conversations;
mod downloads;
mod episodes;
mod faults;
mod lending;
mod library;
pub mod meta;
mod pairs;
mod plan;
mod removals;
mod run;
mod settings;
mod shrink;
mod splits;
mod stage;
#[cfg(test)]
mod tests;
mod turns;

pub use faults::{FAULTS, FaultKind, Mix};
pub use pairs::{Pair, all_pairs};
pub use plan::{Plan, Topology, Workload};
#[cfg(test)]
pub(crate) use shrink::kind_of;
pub use shrink::{Shrunk, shrink, shrink_scenario};

use crate::Report;
use crate::scenario::Scenario;
use crate::scenario::file::File;
use std::collections::BTreeSet;

/// The result of one seed.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The seed.
    pub seed: u64,
    /// What went wrong. Empty in a good run.
    pub failures: Vec<String>,
    /// The world's own figures. None if the world itself panicked.
    pub report: Option<Report>,
    /// What became of the requests.
    pub tally: Tally,
    /// Incarnations that ended without being asked to, in order.
    pub crashes: Vec<String>,
    /// The faults that had an effect on some node.
    pub struck: BTreeSet<FaultKind>,
    /// The features that were active when each kind of fault struck.
    pub pairs: BTreeSet<Pair>,
    /// The requests that the reference model required to be answered.
    pub covered: u64,
    /// All that happened, as far as it came.
    pub(crate) file: File,
}

/// What became of the requests of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// Requests that were made.
    pub asked: u64,
    /// Whole answers.
    pub finished: u64,
    /// Clear errors, and connections that broke.
    pub failed: u64,
    /// Clients that went away.
    pub gone: u64,
    /// From the healing until the last session of the core is active, in microseconds.
    pub agreed_us: u64,
    /// From then to the end of the last request that faults had troubled, in microseconds.
    pub ended_us: u64,
}

impl Outcome {
    fn new(seed: u64, file: File) -> Self {
        Self {
            seed,
            failures: Vec::new(),
            report: None,
            tally: Tally::default(),
            crashes: Vec::new(),
            struck: BTreeSet::new(),
            pairs: BTreeSet::new(),
            covered: 0,
            file,
        }
    }

    /// What happened, as a scenario file.
    ///
    /// # Errors
    /// A number does not fit into a file.
    pub fn text(&self) -> Result<String, String> {
        self.file.text().map_err(|error| error.to_string())
    }

    /// The same, ready to run.
    ///
    /// # Errors
    /// It cannot be written, or read again.
    pub fn scenario(&self) -> Result<Scenario, String> {
        Scenario::of(&self.file)
    }
}
