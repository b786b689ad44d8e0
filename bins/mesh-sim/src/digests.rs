//! `mesh-sim digests`: prints the trace digest of many runs, so that two commits can be compared.
//!
//! A trace holds the inputs and effects of every step, and no machine's state. So a commit that
//! only moves code keeps every line. The checkers change no trace, and do not run.

use crate::scenarios::{files, in_order, read};
use anyhow::Result;
use clap::Args;
use simulation::Report;
use simulation::scenario::Scenario;
use simulation::swarm::Plan;
use std::ops::Range;
use std::path::PathBuf;

/// The runs whose digests are printed.
#[derive(Debug, Args)]
pub(crate) struct Runs {
    /// The folder of the scenario files.
    #[arg(long, default_value = "simulation/scenarios")]
    dir: PathBuf,
    /// The swarm's first seed, and the one after the last.
    #[arg(long, value_parser = crate::seeds, default_value = "0..200")]
    seeds: Range<u64>,
    /// Threads.
    #[arg(long, default_value_t = 2)]
    jobs: usize,
}

/// Prints a line for each file, by name, and then one for each swarm seed.
pub(crate) fn run(runs: &Runs) -> Result<()> {
    let mut scenarios = Vec::new();
    for file in files(&runs.dir)? {
        let name = file.file_stem().unwrap_or_default().to_string_lossy();
        scenarios.push((name.into_owned(), read(&file)?));
    }
    let print = |line: String| say!("{line}");
    in_order(runs.jobs, scenarios.iter(), of_scenario, print);
    in_order(runs.jobs, runs.seeds.clone(), of_swarm_seed, print);
    Ok(())
}

fn of_scenario((name, scenario): &(String, Scenario)) -> String {
    let seed = scenario.seeds().first().copied().unwrap_or_default();
    line(name, seed, scenario.report(seed).map_err(String::from))
}

fn of_swarm_seed(seed: u64) -> String {
    let mut plan = Plan::draw(seed);
    plan.checked = false;
    let outcome = plan.run();
    let report = outcome.report.ok_or_else(|| outcome.failures.join("; "));
    line("swarm", seed, report)
}

/// A world that panics has no digest: its line has the panic instead.
fn line(name: &str, seed: u64, report: Result<Report, String>) -> String {
    match report {
        Ok(report) => format!(
            "{name} seed {seed}: trace {} ({} events)",
            report.trace, report.trace_events
        ),
        Err(panic) => format!("{name} seed {seed}: {panic}"),
    }
}
