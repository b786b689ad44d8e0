//! Tests for shrinking failing runs.

use super::*;
use crate::scenario::file::fault::Actor;
use crate::scenario::values::Span;
use crate::swarm::Plan;

fn ran(seed: u64) -> File {
    Plan::draw(seed).run().file
}

/// Kills the roster on a node other than the last.
fn kill() -> Fault {
    let (node, actor) = (Who::Node(1), Actor::Roster);
    Fault::KillActor { node, actor }
}

#[test]
fn shrinks_failing_run_to_minimal_case() {
    let mut fails = |file: &File| {
        let Ok(scenario) = Scenario::of(file) else {
            return false;
        };
        let mut crashes = Vec::new();
        let seed = scenario.seeds()[0];
        scenario.run_watched(seed, &mut |mesh| crashes = mesh.crashes());
        crashes.iter().any(|crash| crash.starts_with("1: roster"))
    };
    // Each attempt reruns the whole mesh, and a small one tests the shrinker just as well.
    let is_small = |it: &Plan| !it.is_calm() && (3..8).contains(&it.nodes) && it.late.is_empty();
    let mut files = (0..400)
        .map(Plan::draw)
        .filter(is_small)
        .map(|it| it.run().file);
    let mut long = files.find(|it| it.fault.len() > 20).unwrap();
    let planted = FaultPart {
        at: Some(Span(crate::secs(5))),
        when: None,
        after: None,
        what: kill(),
        ..long.fault[0].get_ref().clone()
    };
    long.fault.insert(0, Spanned::new(0..0, planted));
    let (file, attempts) = search(&long, 2_000, &mut fails).expect("it kills that roster");
    let faults = file.fault.iter().map(|part| &part.get_ref().what);
    assert_eq!(faults.collect::<Vec<_>>(), [&kill()]);
    assert_eq!(file.ask, []);
    let mesh = &file.mesh;
    assert_eq!((mesh.nodes, mesh.costs, mesh.clock.len()), (2, false, 0));
    assert!(attempts < 250, "{attempts} runs");
}

#[test]
fn refuses_to_shrink_passing_run() {
    assert!(search(&ran(1), 100, &mut |_| false).is_none());
    let why = shrink(&Plan::draw(1).run(), 100).map(drop);
    assert!(why.is_err_and(|why| why.to_string().contains("does not fail")));
}

#[test]
fn shrinking_stops_at_attempt_limit() {
    let mut runs = 0;
    let shrunk = search(&ran(1), 7, &mut |_| {
        runs += 1;
        true
    });
    assert_eq!((shrunk.map(|(_, attempts)| attempts), runs), (Some(7), 7));
}

#[test]
fn failure_kind_ignores_numbers_and_lists() {
    let one = kind_of("node 3 works on 2 jobs of nobody");
    assert_eq!(one, kind_of("node 12 works on 1 jobs of nobody"));
    let placed = "expectation of line 7, at 12 µs: node 3 works on 2 jobs of nobody";
    assert_eq!(one, kind_of(placed));
    assert_ne!(one, kind_of("the world panicked: 3"));
    let apart = kind_of("12.3 s after the healing: no session [(0, 1), (1, 0)]");
    assert_eq!(apart, kind_of("9 s after the healing: no session [(0, 1)]"));
    assert_eq!(apart, " s after the healing: no session ");
}
