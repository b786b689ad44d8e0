//! Scenarios: a mesh, its clients, its faults and what must hold, in a file.
//!
//! `docs/internals/simulation.md` shows how to write one, and `docs/reference/scenarios.md` lists
//! all keys.

/// The examples of the page that explains scenarios.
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
use crate::{Mesh, MeshBuilder, Report};
use file::File;
use plan::Plan;
use run::Run;
use std::collections::BTreeMap;

/// A scenario that was read and checked.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// One plan per combination of the varying values.
    plans: Vec<Plan>,
}

/// The result of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// Time, handled inputs, traffic, and the digest of the trace.
    pub report: Report,
    /// What does not hold, a sentence each.
    pub failures: Vec<String>,
    /// Lines of faults that had no target.
    pub missed: Vec<usize>,
    /// Lines of expectations whose moment never came, because a fault before them had no target.
    pub unseen: Vec<usize>,
}

impl Scenario {
    /// Reads a file.
    ///
    /// # Errors
    /// The first thing that is wrong: where, and what is allowed.
    pub fn parse(source: &str) -> Result<Self, ScenarioError> {
        plan::scenario(source)
    }

    /// The scenario that was drawn.
    pub(crate) fn of(file: &File) -> Result<Self, String> {
        let text = file.text().map_err(|error| error.to_string())?;
        Self::parse(&text).map_err(|error| error.to_string())
    }

    /// The text of the file, with the first combination of what varies.
    ///
    /// # Errors
    /// A number does not fit into a file.
    pub fn text(&self) -> Result<String, String> {
        self.file().text().map_err(|error| error.to_string())
    }

    /// The sentence that names what holds as long as this scenario passes.
    #[must_use]
    pub fn guards(&self) -> &str {
        self.file().guards.get_ref()
    }

    /// The seeds of a test run.
    #[must_use]
    pub fn seeds(&self) -> &[u64] {
        &self.file().seeds.get_ref().0
    }

    /// Whether a debug build takes more than some ten seconds for its seeds. Then tests only read
    /// the file, and `mesh-sim scenarios` runs it.
    #[must_use]
    pub fn is_long(&self) -> bool {
        self.file().long
    }

    /// Whether it runs through real hosts as well.
    #[must_use]
    pub fn on_hosts(&self) -> bool {
        self.file().hosts
    }

    /// The known bug that breaks it, if there is one.
    #[must_use]
    pub fn open(&self) -> Option<&str> {
        self.file().open.as_deref()
    }

    /// The lines that guard nothing in a test run with these outcomes, a sentence each: a fault
    /// without a target with more than half of the seeds, and an expectation that is not checked
    /// with them.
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

    /// Runs the combination that belongs to this seed. Every draw comes from the seed.
    #[must_use]
    pub fn run(&self, seed: u64) -> Outcome {
        self.run_with(seed, MeshBuilder::checked)
    }

    /// The same, where a panic of the world is an error in a sentence.
    ///
    /// # Errors
    /// The world panicked.
    pub fn try_run(&self, seed: u64) -> Result<Outcome, String> {
        caught(|| self.run(seed))
    }

    /// The report of a run without the checkers, which has the same trace and takes less time.
    ///
    /// # Errors
    /// The world panicked.
    pub fn report(&self, seed: u64) -> Result<Report, String> {
        caught(|| self.run_with(seed, |world| world).report)
    }

    /// Runs a seed with a watcher that gets the mesh after each moment with an item of the plan.
    pub(crate) fn run_watched(&self, seed: u64, watch: &mut dyn FnMut(&mut Mesh)) -> Outcome {
        let plan = self.plan(seed);
        Run::new(plan, seed, plan.builder(Mesh::seed(seed)).checked()).go(watch)
    }

    /// The same in another world, as with real hosts. Hosts do not expose their machines, so only
    /// the report counts there.
    pub(crate) fn run_with(&self, seed: u64, world: fn(MeshBuilder) -> MeshBuilder) -> Outcome {
        let plan = self.plan(seed);
        Run::new(plan, seed, world(plan.builder(Mesh::seed(seed)))).go(&mut |_| ())
    }

    /// What does not hold with these seeds, and what guards nothing with them, a sentence each.
    #[must_use]
    pub fn failures(&self, seeds: &[u64]) -> Vec<String> {
        let (mut failures, mut outcomes) = (Vec::new(), Vec::new());
        for seed in seeds {
            // Nobody compares the traces.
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

    /// The file of one seed, with the combination that belongs to it.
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
