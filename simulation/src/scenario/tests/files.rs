//! One test per file of `simulation/scenarios`: the build script writes them.

#[cfg(feature = "conformance")]
use crate::MeshBuilder;
use crate::scenario::Scenario;

/// The number of failures that are shown.
const SHOWN: usize = 5;

pub(super) fn read(source: &str) -> Scenario {
    Scenario::parse(source).unwrap_or_else(|error| panic!("{error}"))
}

fn holds(source: &str) {
    let scenario = read(source);
    if scenario.is_long() {
        return;
    }
    // Each combination once, and at least four seeds: a debug build has time for these.
    let seeds = scenario.seeds();
    let few = scenario.plans.len().max(4).min(seeds.len());
    let mut failures = scenario.failures(&seeds[..few]);
    if let Some(bug) = scenario.open() {
        assert!(!failures.is_empty(), "fixed, so take `open` out: {bug}");
        return;
    }
    failures.truncate(SHOWN);
    assert_eq!(failures, Vec::<String>::new());
}

/// The trace of the machines alone equals that of real hosts under real supervisors, and that of
/// machines whose state is saved and read again after each step.
#[cfg(feature = "conformance")]
fn is_equal_on_hosts(source: &str) {
    let scenario = read(source);
    assert!(scenario.on_hosts());
    let seeds = scenario.seeds();
    let most = if scenario.is_long() { 1 } else { 3 };
    // What a file varies repeats with the seeds: a step with a common factor meets one value alone.
    let len = seeds.len();
    let shares = |step: usize, factor| step.is_multiple_of(factor) && len.is_multiple_of(factor);
    let step = (len.div_ceil(most)..).find(|step| !(2..=*step).any(|it| shares(*step, it)));
    let step = step.unwrap_or(1);
    for seed in seeds.iter().step_by(step) {
        let machines = scenario.run(*seed).report;
        let hosts = scenario.run_with(*seed, MeshBuilder::hosts).report;
        assert_eq!(machines, hosts, "seed {seed}");
        if !scenario.is_long() {
            let saved = scenario.run_with(*seed, MeshBuilder::saved).report;
            assert_eq!(machines, saved, "seed {seed}, saved after each step");
        }
        assert!(machines.trace_events > 100, "something happened");
    }
}

#[test]
fn the_examples_of_the_documentation_hold() {
    let page = include_str!("../../../../docs/internals/simulation.md");
    let examples: Vec<&str> = page
        .split("```toml\n")
        .skip(1)
        .filter_map(|rest| rest.split("```").next())
        .collect();
    assert_eq!(examples.len(), 2, "as many as the page has");
    for example in examples {
        holds(example);
    }
}

include!(concat!(env!("OUT_DIR"), "/scenarios.rs"));
