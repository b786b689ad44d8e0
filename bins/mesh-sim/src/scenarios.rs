//! Runs scenario files.

use anyhow::{Context, Result, bail, ensure};
use simulation::scenario::{Outcome, Scenario, seeds_of};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

/// The number of failures printed for one file: the first seed that fails is the one to replay.
const FAILURES_SHOWN_MAX: usize = 10;

/// Which seeds to run.
#[derive(Clone, Debug)]
pub(crate) struct Seeds(pub(crate) Vec<u64>);

/// Reads `--seeds`.
pub(crate) fn seeds(text: &str) -> Result<Seeds, String> {
    Ok(Seeds(seeds_of(text)?))
}

/// Runs one file with each of its seeds, or with these.
pub(crate) fn one(file: &Path, seeds: Option<Seeds>, jobs: usize) -> Result<()> {
    let scenario = read(file)?;
    say!("guards: {}", scenario.guards());
    // Only a run with its own seeds shows whether a file guards what it names.
    let is_whole = seeds.is_none();
    let seeds = seeds.map_or_else(|| scenario.seeds().to_vec(), |seeds| seeds.0);
    let mut failed = 0;
    let mut outcomes = Vec::new();
    let run = |seed: &u64| (*seed, scenario.try_run(*seed));
    in_order(jobs, seeds.iter(), run, |(seed, ran)| match ran {
        Ok(outcome) => {
            print(seed, &outcome);
            failed += usize::from(!outcome.failures.is_empty());
            outcomes.push(outcome);
        }
        Err(panic) => {
            say!("seed {seed}\n  FAILED {panic}");
            failed += 1;
        }
    });
    let idle = if is_whole {
        Scenario::idle(&outcomes)
    } else {
        Vec::new()
    };
    for failure in &idle {
        say!("FAILED {failure}");
    }
    let holds = failed == 0 && idle.is_empty();
    match scenario.open().filter(|_| is_whole) {
        Some(bug) if holds => bail!("it holds: take `open` out, which says {bug}"),
        Some(bug) => {
            say!(
                "{failed} of {} seeds fail, as `open` says: {bug}",
                seeds.len()
            );
            return Ok(());
        }
        None => {}
    }
    ensure!(failed == 0, "{failed} of {} seeds failed", seeds.len());
    ensure!(idle.is_empty(), "{} of its lines guard nothing", idle.len());
    say!("{} seeds, all hold", seeds.len());
    Ok(())
}

fn print(seed: u64, outcome: &Outcome) {
    let report = outcome.report;
    say!(
        "seed {seed}: {} ms, {} steps, {} packets, {} bytes, trace {}",
        report.time_us / 1_000,
        report.steps,
        report.packets,
        report.bytes,
        report.trace
    );
    for line in &outcome.missed {
        say!("  the fault of line {line} found nobody");
    }
    for line in &outcome.unseen {
        say!("  the moment of the expectation of line {line} never came");
    }
    for failure in &outcome.failures {
        say!("  FAILED {failure}");
    }
}

/// Runs every file of a folder, on so many threads.
pub(crate) fn all(dir: &Path, jobs: usize) -> Result<()> {
    let files = files(dir)?;
    let mut failed = Vec::new();
    in_order(
        jobs,
        files.iter(),
        |file| judge(file),
        |verdict| {
            verdict.lines.iter().for_each(|line| say!("{line}"));
            if !verdict.is_well {
                failed.push(verdict.name);
            }
        },
    );
    match failed.as_slice() {
        [] => {
            say!("{} files, all as they say", files.len());
            Ok(())
        }
        names => bail!(
            "{} of {} files failed: {}",
            names.len(),
            files.len(),
            names.join(", ")
        ),
    }
}

/// Runs this for each of these items, on so many threads, and tells the results in the order of the
/// items, each as soon as those before it are there.
pub(crate) fn in_order<T, R: Send>(
    jobs: usize,
    items: impl Iterator<Item = T> + Send,
    run: impl Fn(T) -> R + Sync,
    tell: impl FnMut(R) + Send,
) {
    let told = Mutex::new((BTreeMap::new(), 0, tell));
    on_threads(jobs, items.enumerate(), |(at, item)| {
        let result = run(item);
        let mut told = told.lock().unwrap_or_else(PoisonError::into_inner);
        let (waiting, next, tell) = &mut *told;
        waiting.insert(at, result);
        while let Some(result) = waiting.remove(next) {
            *next += 1;
            tell(result);
        }
    });
}

/// Runs this for each of these items, on so many threads.
pub(crate) fn on_threads<T>(
    jobs: usize,
    items: impl Iterator<Item = T> + Send,
    run: impl Fn(T) + Sync,
) {
    let items = Mutex::new(items);
    let next = || items.lock().unwrap_or_else(PoisonError::into_inner).next();
    std::thread::scope(|scope| {
        for _ in 0..jobs.max(1) {
            scope.spawn(|| std::iter::from_fn(next).for_each(&run));
        }
    });
}

/// The result of a file.
struct Verdict {
    name: String,
    lines: Vec<String>,
    /// Whether it is as the file says.
    is_well: bool,
}

/// Runs one file over its own seeds.
fn judge(file: &Path) -> Verdict {
    let name = file.file_stem().unwrap_or_default().to_string_lossy();
    let name = name.into_owned();
    let scenario = match read(file) {
        Ok(scenario) => scenario,
        Err(error) => {
            return Verdict {
                name,
                lines: vec![format!("FAILED {error:#}")],
                is_well: false,
            };
        }
    };
    #[expect(
        clippy::disallowed_methods,
        reason = "how long a person waits is real time"
    )]
    let began = Instant::now();
    let failures = scenario.failures(scenario.seeds());
    let verdict = match (scenario.open(), failures.is_empty()) {
        (None, true) => "holds",
        (None, false) => "FAILED",
        (Some(_), true) => "FIXED",
        (Some(_), false) => "open",
    };
    let (seeds, seconds) = (scenario.seeds().len(), began.elapsed().as_secs_f32());
    let mut lines = vec![format!(
        "{verdict:6} {name} ({seeds} seeds, {seconds:.1} s)"
    )];
    let shown = failures.iter().take(FAILURES_SHOWN_MAX);
    lines.extend(shown.map(|failure| format!("       {failure}")));
    Verdict {
        name,
        lines,
        is_well: failures.is_empty() != scenario.open().is_some(),
    }
}

pub(crate) fn read(file: &Path) -> Result<Scenario> {
    let text = std::fs::read_to_string(file)
        .with_context(|| format!("{} cannot be read", file.display()))?;
    Scenario::parse(&text).map_err(|error| anyhow::anyhow!("{}: {error}", file.display()))
}

pub(crate) fn files(dir: &Path) -> Result<Vec<PathBuf>> {
    let entries = std::fs::read_dir(dir).with_context(|| {
        format!(
            "{} is no folder of scenarios: run this in the repository, or use --dir",
            dir.display()
        )
    })?;
    let mut files = Vec::new();
    for entry in entries {
        let path = entry?.path();
        if path
            .extension()
            .is_some_and(|extension| extension == "toml")
        {
            files.push(path);
        }
    }
    files.sort();
    ensure!(!files.is_empty(), "{} holds no scenario", dir.display());
    Ok(files)
}
