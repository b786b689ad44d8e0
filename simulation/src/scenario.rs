//! Scenario files, which describe a mesh, its clients, faults and expectations.
//!
//! `docs/internals/simulation.md` shows how to write one, and `docs/reference/scenarios.md` lists
//! all keys.

/// Runs the examples in the simulation guide as doctests.
#[cfg(doctest)]
#[doc = include_str!("../../docs/internals/simulation.md")]
struct Page;

mod check;
mod error;
mod expectations;
mod faults;
pub(crate) mod file;
pub(crate) mod plan;
mod recovery;
pub(crate) mod reference;
pub(crate) mod run;
pub(crate) mod values;
mod write;

#[cfg(test)]
mod tests;

pub use error::ScenarioError;
pub use values::seeds_of;

use crate::executor::machines::caught;
use crate::{Error, Mesh, MeshBuilder, Report};
use file::File;
use plan::Plan;
use run::Run;
use std::collections::BTreeMap;

/// A parsed and validated scenario.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// One plan per combination of the varying values.
    plans: Vec<Plan>,
}

/// The result of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// Elapsed time, inputs handled, traffic and the trace digest.
    pub report: Report,
    /// One message per failure.
    pub failures: Vec<String>,
    /// Line numbers of faults that had no target.
    pub missed: Vec<usize>,
    /// Line numbers of expectations that never triggered because an earlier fault had no target.
    pub unseen: Vec<usize>,
}

impl Scenario {
    /// Parses and validates a scenario file.
    ///
    /// # Errors
    /// The first error, with its location and the allowed values.
    pub fn parse(source: &str) -> Result<Self, ScenarioError> {
        plan::scenario(source)
    }

    /// Builds a scenario from a generated file.
    pub(crate) fn of(file: &File) -> Result<Self, String> {
        let text = file.text().map_err(|error| error.to_string())?;
        Self::parse(&text).map_err(|error| error.to_string())
    }

    /// Serialises the scenario, using the first combination of the varying values.
    ///
    /// # Errors
    /// If a number is out of range for TOML.
    pub fn text(&self) -> Result<String, Error> {
        self.file().text().map_err(Error::invalid)
    }

    /// The property that this scenario verifies, as one sentence.
    #[must_use]
    pub fn guards(&self) -> &str {
        self.file().guards.get_ref()
    }

    /// The seeds that tests run.
    #[must_use]
    pub fn seeds(&self) -> &[u64] {
        &self.file().seeds.get_ref().0
    }

    /// Whether its seeds take more than about ten seconds in a debug build. If so, tests only parse
    /// the file, and `mesh-sim scenarios` runs it.
    #[must_use]
    pub fn is_long(&self) -> bool {
        self.file().long
    }

    /// Whether it also runs on real hosts.
    #[must_use]
    pub fn on_hosts(&self) -> bool {
        self.file().hosts
    }

    /// The known bug that makes it fail, if any.
    #[must_use]
    pub fn open(&self) -> Option<&str> {
        self.file().open.as_deref()
    }

    /// Reports ineffective lines: faults that had no target, and expectations that went unchecked,
    /// in more than half of the runs.
    #[must_use]
    pub fn idle(outcomes: &[Outcome]) -> Vec<String> {
        let count = |lines: fn(&Outcome) -> &Vec<usize>| {
            let mut times = BTreeMap::new();
            for line in outcomes.iter().flat_map(lines) {
                *times.entry(*line).or_insert(0) += 1;
            }
            times.into_iter().filter(|(_, n)| n * 2 > outcomes.len())
        };
        let seeds = outcomes.len();
        let missed = count(|it| &it.missed).map(|(line, n)| {
            format!("the fault of line {line} finds nobody with {n} of {seeds} seeds")
        });
        let unseen = count(|it| &it.unseen).map(|(line, n)| {
            format!("the expectation of line {line} has no moment with {n} of {seeds} seeds")
        });
        missed.chain(unseen).collect()
    }

    /// Runs the combination that this seed selects. All randomness derives from the seed.
    #[must_use]
    pub fn run(&self, seed: u64) -> Outcome {
        self.run_with(seed, MeshBuilder::checked)
    }

    /// Like `run`, but catches panics.
    ///
    /// # Errors
    /// If the simulation panicked.
    pub fn try_run(&self, seed: u64) -> Result<Outcome, Error> {
        caught(|| self.run(seed)).map_err(Error::Panicked)
    }

    /// Runs without the checkers, which is faster and yields the same trace.
    ///
    /// # Errors
    /// If the simulation panicked.
    pub fn report(&self, seed: u64) -> Result<Report, Error> {
        caught(|| self.run_with(seed, |world| world).report).map_err(Error::Panicked)
    }

    /// Runs a seed, calling `watch` after each instant at which a plan item fires.
    pub(crate) fn run_watched(&self, seed: u64, watch: &mut dyn FnMut(&mut Mesh)) -> Outcome {
        let plan = self.plan(seed);
        Run::new(plan, seed, plan.builder(Mesh::seed(seed)).checked()).go(watch)
    }

    /// Runs a seed in a customised world, such as one with real hosts. Hosts do not expose their
    /// machines, so only the report is meaningful there.
    pub(crate) fn run_with(&self, seed: u64, world: fn(MeshBuilder) -> MeshBuilder) -> Outcome {
        let plan = self.plan(seed);
        Run::new(plan, seed, world(plan.builder(Mesh::seed(seed)))).go(&mut |_| ())
    }

    /// Runs these seeds and returns one message per failure or ineffective line.
    #[must_use]
    pub fn failures(&self, seeds: &[u64]) -> Vec<String> {
        let (mut failures, mut outcomes) = (Vec::new(), Vec::new());
        for seed in seeds {
            // Traces are not compared here.
            let run = || self.run_with(*seed, |world| world.checked().untraced());
            let told = match caught(run) {
                Ok(outcome) => {
                    let told = outcome.failures.clone();
                    outcomes.push(outcome);
                    told
                }
                Err(panic) => vec![panic],
            };
            failures.extend(told.iter().map(|failure| format!("seed {seed}: {failure}")));
        }
        failures.extend(Self::idle(&outcomes));
        failures
    }

    /// The file narrowed to one seed and the combination that it selects.
    pub(crate) fn with_seed(&self, seed: u64) -> File {
        let mut file = self.plan(seed).file.clone();
        file.seeds.get_mut().0 = vec![seed];
        (file.hosts, file.long, file.open) = (false, false, None);
        file
    }

    /// The file, with the first combination of the varying values.
    fn file(&self) -> &File {
        &self.plans[0].file
    }

    fn plan(&self, seed: u64) -> &Plan {
        &self.plans[(seed % self.plans.len() as u64) as usize]
    }
}
