//! `mesh-sim shrink` and `mesh-sim replay`: a failing seed becomes a short scenario.

use anyhow::{Context as _, Result, anyhow, ensure};
use simulation::Wanted;
use simulation::scenario::{Outcome, Scenario};
use simulation::swarm::meta::{timeline_of, trace_of};
use simulation::swarm::{Plan, Shrunk, shrink, shrink_scenario};
use std::ops::Range;
use std::path::Path;

/// Shortens a failing run, of a file or of a drawn seed, and writes it to a file.
pub(crate) fn run(file: Option<&Path>, seed: Option<u64>, attempts: u64, out: &Path) -> Result<()> {
    // A run that panics reports that in its outcome. Hundreds of runs need not print it too.
    std::panic::set_hook(Box::new(|_| {}));
    match (file, seed) {
        (Some(file), _) => shorten_file(&crate::scenarios::read(file)?, seed, attempts, out),
        (None, Some(seed)) => shorten(&Plan::draw(seed), attempts, out),
        (None, None) => Err(anyhow!("name a file or a seed")),
    }
}

fn shorten_file(scenario: &Scenario, seed: Option<u64>, attempts: u64, out: &Path) -> Result<()> {
    let holds = |seed: &u64| {
        let ran = scenario.try_run(*seed);
        ran.is_ok_and(|outcome| outcome.failures.is_empty())
    };
    let first = || scenario.seeds().iter().copied().find(|seed| !holds(seed));
    let seed = seed.or_else(first);
    let seed = seed.context("there is nothing to shrink: it does not fail")?;
    let short = shrink_scenario(scenario, seed, attempts);
    write(short.map_err(|why| anyhow!("seed {seed}: {why}"))?, out)
}

fn shorten(plan: &Plan, attempts: u64, out: &Path) -> Result<()> {
    let (seed, outcome) = (plan.seed, plan.run());
    for failure in &outcome.failures {
        say!("seed {seed}, {} nodes: {failure}", plan.nodes);
    }
    let short = shrink(&outcome, attempts).map_err(|why| anyhow!("seed {seed}: {why}"))?;
    write(short, out)
}

fn write(short: Shrunk, out: &Path) -> Result<()> {
    say!(
        "after {} runs: {} nodes, {} faults and requests\n{}",
        short.attempts,
        short.nodes,
        short.acts,
        short.failures.join("\n")
    );
    ensure!(!short.failures.is_empty(), "the shortened run holds");
    std::fs::write(out, short.text).with_context(|| format!("cannot write {}", out.display()))?;
    say!(
        "replay: cargo run --release -p mesh-sim -- replay {}",
        out.display()
    );
    Ok(())
}

/// Runs a scenario with a seed, by default its first one.
pub(crate) fn replay(file: &Path, seed: Option<u64>, show: Range<u64>) -> Result<()> {
    let scenario = crate::scenarios::read(file)?;
    let seed = seed.or_else(|| scenario.seeds().first().copied());
    let seed = seed.context("it has no seed")?;
    let (text, outcome) = trace_of(&scenario, seed, show.clone());
    if !show.is_empty() {
        say!("{text}");
    }
    judge(outcome)
}

/// Prints a timeline of one seed's run, and what fails.
pub(crate) fn follow(
    file: &Path,
    seed: Option<u64>,
    wanted: &Wanted,
    is_whole: bool,
) -> Result<()> {
    let scenario = crate::scenarios::read(file)?;
    let seed = seed.or_else(|| scenario.seeds().first().copied());
    let seed = seed.context("it has no seed")?;
    let (lines, outcome) = timeline_of(&scenario, seed, wanted);
    crate::print::timeline(&lines, is_whole);
    judge(outcome)
}

fn judge(outcome: Result<Outcome, simulation::Error>) -> Result<()> {
    let outcome = outcome?;
    // A fault that strikes nobody any more would look like a bug that is fixed.
    let idle = Scenario::idle(std::slice::from_ref(&outcome));
    for failure in outcome.failures.iter().chain(&idle) {
        say!("FAILED: {failure}");
    }
    say!(
        "{} virtual ms, trace {}",
        outcome.report.time_us / 1_000,
        outcome.report.trace
    );
    let failures = outcome.failures.len();
    ensure!(failures == 0, "{failures} failures");
    ensure!(idle.is_empty(), "{} of its lines guard nothing", idle.len());
    say!("nothing fails");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use simulation::swarm::{FaultKind, Topology};

    /// Two nodes that move before each knows an address of the other do not find each other again.
    fn failing() -> Plan {
        let mut plan = Plan {
            nodes: 2,
            engines: Vec::new(),
            late: Vec::new(),
            boxes: Vec::new(),
            outer: Vec::new(),
            relay: None,
            degree: None,
            core: vec![0, 1],
            movers: vec![0, 1],
            topology: Topology::Full,
            rounds: 12,
            ..Plan::draw(1)
        };
        plan.mix.faults = vec![FaultKind::CutPair, FaultKind::Rebind];
        plan.mix.per_round = 3;
        plan
    }

    #[test]
    fn a_failing_run_becomes_a_short_file_that_fails_in_the_same_way() {
        let folder = std::env::temp_dir().join(format!("mesh-sim-shrink-{}", std::process::id()));
        std::fs::create_dir_all(&folder).unwrap();
        let out = folder.join("short.toml");
        let plan = failing();
        let long = plan.run();
        assert_ne!(long.failures, Vec::<String>::new());
        shorten(&plan, 60, &out).unwrap();
        let short = std::fs::read_to_string(&out).unwrap();
        assert!(short.len() < long.text().unwrap().len() / 2, "{short}");
        assert!(short.contains("rebind"), "{short}");
        let scenario = crate::scenarios::read(&out).unwrap();
        let bug = scenario.open().expect("it names what fails");
        assert!(bug.contains("no session"), "{bug}");
        let why = replay(&out, None, 0..0).unwrap_err().to_string();
        assert!(why.ends_with(" failures"), "{why}");
        std::fs::remove_dir_all(&folder).unwrap();
    }

    #[test]
    fn a_scenario_that_fails_becomes_a_shorter_one() {
        let folder = std::env::temp_dir().join(format!("mesh-sim-file-{}", std::process::id()));
        std::fs::create_dir_all(&folder).unwrap();
        let (long, out) = (folder.join("long.toml"), folder.join("short.toml"));
        let text = r#"guards = "no request needs two providers"
seeds = "0..3"
[mesh]
nodes = 8
engines = [0, 2, 4, 6]
loss = 5
[[ask]]
name = "a"
node = 1
at = "2s"
tokens = 40
count = 6
[[ask]]
name = "other"
node = 3
at = "2s"
tokens = 40
[[fault]]
at = "1s"
do = { freeze = 7 }
[[fault]]
when = { tokens = { of = "a", number = 9 } }
do = { kill = "server of a" }
[[expect]]
that = [{ answered = "other" }, { providers = { of = "a", at_most = 1 } }]
"#;
        std::fs::write(&long, text).unwrap();
        run(Some(&long), None, 200, &out).unwrap();
        let short = crate::scenarios::read(&out).unwrap().text().unwrap();
        assert!(
            !short.contains("freeze") && !short.contains("other"),
            "{short}"
        );
        assert!(short.contains("kill") && !short.contains("loss"), "{short}");
        std::fs::write(&long, text.replace("at_most = 1 }", "at_most = 2 }")).unwrap();
        let why = run(Some(&long), None, 200, &out).unwrap_err().to_string();
        assert!(why.contains("does not fail"), "{why}");
        std::fs::remove_dir_all(&folder).unwrap();
    }

    #[test]
    fn a_file_whose_fault_strikes_nobody_does_not_hold() {
        let file = std::env::temp_dir().join(format!("mesh-sim-idle-{}.toml", std::process::id()));
        let text = r#"guards = "nodes send nothing after a fault"
seeds = [1]
[mesh]
nodes = 2
[[fault]]
when = { waiting = { node = 1, number = 100000, from = "1s" } }
do = { kill = 1 }
[[expect]]
after = "0s"
that = { packets = { at_most = 0 } }
"#;
        std::fs::write(&file, text).unwrap();
        let why = replay(&file, None, 0..0).unwrap_err().to_string();
        assert_eq!(why, "2 of its lines guard nothing");
        std::fs::remove_file(&file).unwrap();
    }

    #[test]
    fn a_run_that_holds_writes_nothing_and_a_file_that_holds_is_told_so() {
        let folder = std::env::temp_dir().join(format!("mesh-sim-hold-{}", std::process::id()));
        std::fs::create_dir_all(&folder).unwrap();
        let out = folder.join("nothing.toml");
        let mut plan = failing();
        plan.mix.faults = vec![FaultKind::None];
        let why = shorten(&plan, 60, &out).unwrap_err().to_string();
        assert!(why.contains("does not fail"), "{why}");
        assert!(!out.exists());
        std::fs::write(&out, plan.run().text().unwrap()).unwrap();
        replay(&out, None, 0..0).unwrap();
        std::fs::write(&out, "mesh = 1").unwrap();
        let why = replay(&out, None, 0..0).unwrap_err().to_string();
        assert!(why.contains("nothing.toml") && why.contains('1'), "{why}");
        std::fs::remove_dir_all(&folder).unwrap();
    }
}
