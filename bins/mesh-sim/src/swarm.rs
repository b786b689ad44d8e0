//! `mesh-sim swarm`: many seeds, and the command that replays the one that fails.

use crate::scenarios::on_threads;
use anyhow::{Result, ensure};
use clap::Args;
use simulation::swarm::{Pair, Plan, Tally, all_pairs};
use std::collections::BTreeSet;
use std::ops::Range;
use std::process::Command;
use std::sync::Mutex;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant};

/// What one campaign runs.
#[derive(Debug, Args)]
pub(crate) struct Campaign {
    /// The first seed, and the one after the last.
    #[arg(long, value_parser = crate::seeds)]
    seeds: Range<u64>,
    /// Begins no seed after this time.
    #[arg(long)]
    minutes: Option<f64>,
    /// Seeds that run at once.
    #[arg(long, default_value_t = 2)]
    jobs: usize,
    /// Prints every seed's plan.
    #[arg(long)]
    verbose: bool,
    /// Runs without checkers, as fast as possible.
    #[arg(long)]
    unchecked: bool,
    /// Begins no seed after one has failed.
    #[arg(long)]
    fail_fast: bool,
}

/// What came of a seed.
struct Ran {
    seed: u64,
    has_failed: bool,
    nodes: u64,
    virtual_us: u64,
    steps: u64,
    tally: Tally,
    is_calm: bool,
    covered: u64,
    pairs: BTreeSet<Pair>,
}

#[expect(clippy::disallowed_methods, reason = "a campaign's limit is wall time")]
pub(crate) fn run(campaign: &Campaign, draw: fn(u64) -> Plan) -> Result<()> {
    let begun = Instant::now();
    let limit = campaign
        .minutes
        .map(|minutes| Duration::from_secs_f64(minutes * 60.0));
    let results = Mutex::new(Vec::<Ran>::new());
    let Range { start, end } = campaign.seeds;
    say!("swarm seeds {start}..{end} commit {}", commit());
    let running = Running::default();
    let has_failed = || (results.lock()).is_ok_and(|all| all.iter().any(|ran| ran.has_failed));
    let goes_on = |_: &u64| {
        limit.is_none_or(|limit| begun.elapsed() < limit) && !(campaign.fail_fast && has_failed())
    };
    let seeds = (start..end).take_while(goes_on);
    std::thread::scope(|scope| {
        let (working, over) = channel::<()>();
        let running = &running;
        scope.spawn(move || watch(running, &over));
        on_threads(campaign.jobs, seeds, |seed| {
            running.begin(seed);
            one(draw(seed), campaign, &results);
            running.end(seed);
        });
        drop(working);
    });
    let results = results.into_inner().unwrap_or_default();
    let sum = |of: fn(&Ran) -> u64| results.iter().map(of).sum::<u64>();
    let most = |of: fn(&Ran) -> u64| results.iter().map(of).max().unwrap_or(0);
    let wall = begun.elapsed().as_secs_f64();
    say!(
        "{} seeds in {wall:.1} s, {:.1} virtual hours, {} steps, {} nodes at most; {} requests, \
         {} whole, {} clear errors; sessions agreed within {:.1} s of the healing, requests \
         ended {:.1} s later",
        results.len(),
        seconds(sum(|ran| ran.virtual_us)) / 3600.0,
        sum(|ran| ran.steps),
        most(|ran| ran.nodes),
        sum(|ran| ran.tally.asked),
        sum(|ran| ran.tally.finished),
        sum(|ran| ran.tally.failed),
        seconds(most(|ran| ran.tally.agreed_us)),
        seconds(most(|ran| ran.tally.ended_us)),
    );
    coverage(&results);
    let bad = results.iter().filter(|ran| ran.has_failed);
    let bad: Vec<u64> = bad.map(|ran| ran.seed).collect();
    ensure!(bad.is_empty(), "{} seeds failed: {bad:?}", bad.len());
    Ok(())
}

/// Prints how much the seeds have shown.
fn coverage(results: &[Ran]) {
    let calm = results.iter().filter(|ran| ran.is_calm);
    let asked: u64 = calm
        .clone()
        .map(|ran| ran.tally.asked - ran.tally.gone)
        .sum();
    let covered: u64 = calm.map(|ran| ran.covered).sum();
    let percent = (100 * covered).checked_div(asked).unwrap_or(0);
    say!("calm seeds: {covered} of {asked} awaited requests had to be answered ({percent} %)");
    let all = all_pairs();
    let has_met = |pair: &&Pair| results.iter().any(|ran| ran.pairs.contains(pair));
    let missing = Vec::from_iter(all.iter().filter(|pair| !has_met(pair)));
    say!(
        "{} of {} pairs of a feature and a fault never met",
        missing.len(),
        all.len()
    );
    for pairs in missing
        .chunk_by(|one, two| one.0 == two.0)
        .filter(|_| results.len() >= MANY)
    {
        let faults = Vec::from_iter(pairs.iter().map(|(_, fault)| *fault));
        say!("  {}: {}", pairs[0].0, faults.join(", "));
    }
}

/// After fewer seeds, most pairs are missing.
const MANY: usize = 100;

/// The seeds that run now, and since when.
#[derive(Default)]
struct Running(Mutex<Vec<(u64, Instant)>>);

impl Running {
    #[expect(clippy::disallowed_methods, reason = "a seed's limit is wall time")]
    fn begin(&self, seed: u64) {
        if let Ok(mut seeds) = self.0.lock() {
            seeds.push((seed, Instant::now()));
        }
    }

    fn end(&self, seed: u64) {
        if let Ok(mut seeds) = self.0.lock() {
            seeds.retain(|(other, _)| *other != seed);
        }
    }

    /// A seed that has run for longer than this.
    fn over(&self, most: Duration) -> Option<u64> {
        let seeds = self.0.lock().ok()?;
        let over = seeds.iter().find(|(_, since)| since.elapsed() > most);
        over.map(|(seed, _)| *seed)
    }
}

/// Looks on until all workers have ended. A seed that never ends would block the campaign for ever
/// and never be named, so it ends the process.
fn watch(running: &Running, over: &Receiver<()>) {
    while over.recv_timeout(LOOK) != Err(RecvTimeoutError::Disconnected) {
        if let Some(seed) = running.over(SEED_MAX) {
            say!("seed {seed} FAILED: it runs for more than {SEED_MAX:?} of wall time");
            replay(seed);
            std::process::exit(1);
        }
    }
}

/// Prints how to run a seed again.
fn replay(seed: u64) {
    say!(
        "replay at commit {}: cargo run --release -p mesh-sim -- swarm --seeds {seed}..{}",
        commit(),
        seed + 1
    );
}

/// The time between two checks of the running seeds.
const LOOK: Duration = Duration::from_secs(1);
/// The longest time for one seed. The slowest of a debug build took less than a tenth of it.
const SEED_MAX: Duration = Duration::from_secs(300);

fn one(mut plan: Plan, campaign: &Campaign, results: &Mutex<Vec<Ran>>) {
    let (seed, verbose) = (plan.seed, campaign.verbose);
    plan.checked = !campaign.unchecked;
    let outcome = plan.run();
    let Ok(mut results) = results.lock() else {
        return;
    };
    if verbose || !outcome.failures.is_empty() {
        say!("\nseed {seed}: {plan:?}\n{:?}", outcome.tally);
    }
    if verbose {
        say!("{}", outcome.text().unwrap_or_else(String::from));
        say!("crashes\n{}", outcome.crashes.join("\n"));
    }
    for failure in &outcome.failures {
        say!("seed {seed} FAILED: {failure}");
    }
    let has_failed = !outcome.failures.is_empty();
    if has_failed {
        replay(seed);
        say!("shorten: cargo run --release -p mesh-sim -- shrink --seed {seed} --out {seed}.toml");
    }
    results.push(Ran {
        seed,
        has_failed,
        nodes: plan.nodes as u64,
        virtual_us: outcome.report.map_or(0, |report| report.time_us),
        steps: outcome.report.map_or(0, |report| report.steps),
        tally: outcome.tally,
        is_calm: plan.is_calm(),
        covered: outcome.covered,
        pairs: outcome.pairs,
    });
}

pub(crate) fn seconds(us: u64) -> f64 {
    us as f64 / 1_000_000.0
}

/// The commit that is checked out here, and whether something was changed since.
pub(crate) fn commit() -> String {
    let git = Command::new("git")
        .args([
            "--no-optional-locks",
            "describe",
            "--always",
            "--dirty",
            "--exclude=*",
        ])
        .output();
    git.ok()
        .filter(|output| output.status.success())
        .and_then(|output| String::from_utf8(output.stdout).ok())
        .map_or_else(|| "unknown".to_owned(), |text| text.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use simulation::swarm::Topology;

    #[test]
    fn a_seed_that_does_not_end_is_named() {
        let running = Running::default();
        for seed in [7, 8, 9] {
            running.begin(seed);
        }
        running.end(7);
        assert_eq!(running.over(Duration::ZERO), Some(8));
        assert_eq!(running.over(SEED_MAX), None);
    }

    /// Two nodes that meet, and nothing else.
    fn quiet(seed: u64) -> Plan {
        Plan {
            nodes: 2,
            engines: Vec::new(),
            late: Vec::new(),
            clocks: Vec::new(),
            boxes: Vec::new(),
            housed: Vec::new(),
            outer: Vec::new(),
            topology: Topology::Full,
            rounds: 0,
            core: vec![0, 1],
            ..Plan::draw(seed)
        }
    }

    /// The plan of one seed names a node that does not exist.
    fn impossible(seed: u64) -> Plan {
        let mut plan = quiet(seed);
        if seed == 9 {
            plan.core.push(9);
        }
        plan
    }

    #[test]
    fn a_seed_that_fails_fails_the_campaign_and_is_named() {
        let campaign = Campaign {
            seeds: 9..10,
            minutes: None,
            jobs: 2,
            verbose: false,
            unchecked: false,
            fail_fast: false,
        };
        let verdict = |draw| run(&campaign, draw).map_err(|error| error.to_string());
        assert_eq!(verdict(quiet), Ok(()));
        assert_eq!(verdict(impossible), Err("1 seeds failed: [9]".to_owned()));
    }

    #[test]
    fn fail_fast_begins_no_seed_after_a_failure() {
        let verdict = |fail_fast| {
            let campaign = Campaign {
                seeds: 9..12,
                minutes: None,
                jobs: 1,
                verbose: false,
                unchecked: false,
                fail_fast,
            };
            run(&campaign, |_| impossible(9)).unwrap_err().to_string()
        };
        assert_eq!(verdict(false), "3 seeds failed: [9, 9, 9]");
        assert_eq!(verdict(true), "1 seeds failed: [9]");
    }

    #[test]
    fn the_watch_ends_with_the_last_worker() {
        let (here, all_gone) = channel::<()>();
        let running = Running::default();
        drop(here);
        watch(&running, &all_gone);
    }
}
