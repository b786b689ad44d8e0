//! `mesh-sim marks`: the scenario files and some swarm seeds must hold, and together reach every
//! mark of the sources.

use crate::scenarios::{files, on_threads, read};
use anyhow::{Result, ensure};
use clap::Args;
use simulation::marks::{Coverage, Place, catalogue};
use simulation::swarm::Plan;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Mutex;

/// What the threads have found.
#[derive(Default)]
struct Results {
    coverage: Coverage,
    failures: Vec<String>,
}

/// Runs a world. Returns what is wrong with it.
type World = Box<dyn Fn() -> Vec<String> + Send + Sync>;

/// The runs that search for marks.
#[derive(Debug, Args)]
pub(crate) struct Search {
    /// The folder of the scenario files.
    #[arg(long, default_value = "simulation/scenarios")]
    dir: PathBuf,
    /// The swarm's first seed, and the one after the last.
    #[arg(long, value_parser = crate::seeds, default_value = "0..300")]
    seeds: Range<u64>,
    /// Has no effect: only files and seeds are run.
    #[arg(long, hide = true)]
    without_campaign: bool,
    /// Threads.
    #[arg(long, default_value_t = 2)]
    jobs: usize,
    /// Prints in how many worlds each mark was seen, how often, and where first. The rarest come
    /// first.
    #[arg(long)]
    verbose: bool,
}

pub(crate) fn run(search: &Search) -> Result<()> {
    let results = Mutex::new(Results::default());
    on_threads(search.jobs, worlds(search)?.into_iter(), |(place, run)| {
        let failures = run();
        if let Ok(mut results) = results.lock() {
            results.coverage.collect(&place);
            results.failures.extend(failures);
        }
    });
    let Results { coverage, failures } = results.into_inner().unwrap_or_default();
    let catalogue = catalogue();
    if search.verbose {
        say!("   worlds     times  mark, and the first world that came to it");
        for (name, it) in coverage.rarest() {
            say!(
                "{:9} {:9}  {name}  ({})",
                it.worlds,
                it.times,
                it.first.name
            );
        }
    }
    let wrong = [failures, coverage.failures(&catalogue)].concat();
    for failure in &wrong {
        say!("FAILED: {failure}");
    }
    let excused = catalogue.values().flatten().count();
    say!(
        "{} marks, {} seen, {excused} excused",
        catalogue.len(),
        coverage.seen().len()
    );
    ensure!(wrong.is_empty(), "{} failures", wrong.len());
    Ok(())
}

fn worlds(search: &Search) -> Result<Vec<(Place, World)>> {
    let Search { dir, seeds, .. } = search;
    let mut worlds: Vec<(Place, World)> = Vec::new();
    let mut add = |number, name, run: World| worlds.push((Place { number, name }, run));
    let files = files(dir)?;
    for (at, file) in files.iter().enumerate() {
        let scenario = read(file)?;
        let name = file.file_stem().unwrap_or_default().display().to_string();
        let file = name.clone();
        // Checking the files here saves a landing a second run of them.
        let run = move || match (scenario.open(), scenario.failures(scenario.seeds())) {
            (Some(_), found) if found.is_empty() => {
                vec![format!("{file}: it is fixed, so remove `open`")]
            }
            (Some(_), _) => Vec::new(),
            (None, found) => found.iter().map(|it| format!("{file}: {it}")).collect(),
        };
        add((at, 0), name, Box::new(run));
    }
    for seed in seeds.clone() {
        let name = format!("swarm seed {seed}");
        let run = move || {
            let failures = Plan::draw(seed).run().failures.into_iter();
            failures
                .map(|it| format!("swarm seed {seed}: {it}"))
                .collect()
        };
        add((files.len(), seed), name, Box::new(run));
    }
    Ok(worlds)
}
