//! Swarm testing: each seed generates its own mesh, workload and faults.
//!
//! Even seeds are calm: see `calm.rs`. Odd seeds run in two phases. The first injects faults and
//! checks safety: no panic, broken invariant, unplanned crash, corrupt response or checker
//! violation. The second checks liveness: a random core of nodes is healed, the others are left as
//! they are, and the core must make progress.
//!
//! Each run is recorded as a [`Scenario`] that replays it exactly.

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
mod placement;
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
mod updates;

pub use faults::{FAULTS, FaultKind, Mix};
pub use pairs::{Pair, all_pairs};
pub use plan::{Plan, Topology, Workload};
#[cfg(test)]
pub(crate) use shrink::kind_of;
pub use shrink::{Shrunk, shrink, shrink_scenario};

use crate::scenario::Scenario;
use crate::scenario::file::File;
use crate::{Error, Report};
use std::collections::BTreeSet;

/// The result of one seed.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The seed.
    pub seed: u64,
    /// Failure messages. Empty if the run passed.
    pub failures: Vec<String>,
    /// Simulator statistics. `None` if the simulator itself panicked.
    pub report: Option<Report>,
    /// Request counts by outcome.
    pub tally: Tally,
    /// Incarnations that exited unexpectedly, in order.
    pub crashes: Vec<String>,
    /// The faults that had an effect on some node.
    pub struck: BTreeSet<FaultKind>,
    /// The features that were active when each kind of fault was injected.
    pub pairs: BTreeSet<Pair>,
    /// The number of requests that had to succeed according to the reference model.
    pub covered: u64,
    /// The recorded run, up to the point where it stopped.
    pub(crate) file: File,
}

/// Request outcomes and recovery times for one run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// Requests sent.
    pub asked: u64,
    /// Requests that completed.
    pub finished: u64,
    /// Requests that ended in an error or a broken connection.
    pub failed: u64,
    /// Requests whose client disconnected.
    pub gone: u64,
    /// Time from healing until all sessions in the core are active, in microseconds.
    pub agreed_us: u64,
    /// Further time until the last request affected by faults ends, in microseconds.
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

    /// Returns the run as a scenario file.
    ///
    /// # Errors
    /// Fails if a number is too large for TOML.
    pub fn text(&self) -> Result<String, Error> {
        self.file.text().map_err(Error::invalid)
    }

    /// Returns the run as a replayable scenario.
    ///
    /// # Errors
    /// Fails if the file cannot be serialised or parsed back.
    pub fn scenario(&self) -> Result<Scenario, Error> {
        Scenario::of(&self.file).map_err(Error::Invalid)
    }
}
