//! Determinism checks: renders traces as text and finds where two diverge.

use super::shrink::without_place;
use super::{Outcome, Plan};
use crate::executor::machines::caught;
use crate::scenario::{self, Scenario};
use crate::{Error, Mesh, Report};
use kernel::Wanted;
use std::fmt::Write as _;
use std::ops::Range;

/// Summarises a run's trace: one line per round, with the digest of all entries so far.
///
/// The entries selected by `show` are appended, one per line.
#[must_use]
pub fn trace(plan: &Plan, show: Range<u64>) -> (String, Outcome) {
    let (mut text, outcome) = watched(show, |watch| plan.run_watched(watch));
    let _ = writeln!(text, "{:?}", outcome.tally);
    for line in outcome.failures.iter().chain(&outcome.crashes) {
        let _ = writeln!(text, "{line}");
    }
    (text, outcome)
}

/// Summarises a scenario's trace, with one line for the start, each active instant and the end.
pub fn trace_of(
    scenario: &Scenario,
    seed: u64,
    show: Range<u64>,
) -> (String, Result<scenario::Outcome, Error>) {
    watched(show, |watch| {
        caught(|| scenario.run_watched(seed, watch)).map_err(Error::Panicked)
    })
}

/// Returns a scenario's filtered timeline, one line per event.
pub fn timeline_of(
    scenario: &Scenario,
    seed: u64,
    wanted: &Wanted,
) -> (Vec<String>, Result<scenario::Outcome, Error>) {
    followed(wanted, |watch| {
        caught(|| scenario.run_watched(seed, watch)).map_err(Error::Panicked)
    })
}

/// Returns a swarm seed's filtered timeline.
pub fn timeline(plan: &Plan, wanted: &Wanted) -> (Vec<String>, Outcome) {
    followed(wanted, |watch| plan.run_watched(watch))
}

fn followed<T>(
    wanted: &Wanted,
    run: impl FnOnce(&mut dyn FnMut(&mut Mesh)) -> T,
) -> (Vec<String>, T) {
    let (mut lines, mut follows) = (Vec::new(), false);
    let outcome = run(&mut |mesh| {
        lines.extend(mesh.take_timeline());
        if !follows {
            mesh.follow(wanted.clone());
            follows = true;
        }
    });
    (lines, outcome)
}

fn watched<T>(show: Range<u64>, run: impl FnOnce(&mut dyn FnMut(&mut Mesh)) -> T) -> (String, T) {
    let (mut text, mut entries, mut begun) = (String::new(), Vec::new(), None);
    let outcome = run(&mut |mesh| {
        mesh.show(show.clone());
        let report = mesh.report();
        begun.get_or_insert(report.trace_events);
        let line = format!(
            "{} entries, {} µs, {} packets, {} bytes: {}\n",
            report.trace_events, report.time_us, report.packets, report.bytes, report.trace
        );
        // The last active instant may coincide with the end.
        if !text.ends_with(&line) {
            text.push_str(&line);
        }
        let new = mesh.shown().iter().skip(entries.len());
        entries.extend(new.map(|line| mesh.with_numbers(line)).collect::<Vec<_>>());
    });
    // The watcher misses the entries from node startup.
    let first = show.start.max(begun.unwrap_or(0));
    for (number, line) in (first..).zip(&entries) {
        let _ = writeln!(text, "{ENTRY}{number}: {line}");
    }
    (text, outcome)
}

/// Records a seed's run as a scenario, replays it and checks that both runs match.
///
/// # Errors
/// Returns a description of the mismatch.
pub fn rerun(seed: u64) -> Result<(), Error> {
    let drawn = Plan::draw(seed).run();
    let scenario = drawn.scenario()?;
    same(&drawn, &scenario.try_run(seed))
}

/// Checks that two runs had the same events and failures.
fn same(drawn: &Outcome, again: &Result<scenario::Outcome, Error>) -> Result<(), Error> {
    let told = |report: Option<&Report>, failures: &[String]| {
        let failures = failures.iter().map(|failure| without_place(failure));
        format!("{report:?}, {:?}", Vec::from_iter(failures))
    };
    let one = told(drawn.report.as_ref(), &drawn.failures);
    let two = match again {
        Ok(again) => told(Some(&again.report), &again.failures),
        Err(panic) => told(None, &[panic.to_string()]),
    };
    match one == two {
        true => Ok(()),
        false => Err(Error::NotReproduced(format!("{one} became {two}"))),
    }
}

/// Returns the first differing pair of lines. A missing line counts as empty.
fn first_difference(one: &[String], two: &[String]) -> Option<(String, String)> {
    let line = |lines: &[String], at: usize| lines.get(at).cloned().unwrap_or_default();
    (0..one.len().max(two.len()))
        .map(|at| (line(one, at), line(two, at)))
        .find(|(a, b)| a != b)
}

/// The prefix of trace entry lines.
const ENTRY: &str = "entry ";

/// The point at which two traces diverge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Parting {
    /// The first differing line from each trace.
    pub lines: (String, String),
    /// The range of entries containing the divergence, if a digest differs.
    pub entries: Range<u64>,
}

/// Finds where two traces diverge. Returns `None` if they are identical.
#[must_use]
pub fn parting(one: &str, two: &str) -> Option<Parting> {
    if one == two {
        return None;
    }
    let (ones, twos): (Vec<_>, Vec<_>) = (one.lines().collect(), two.lines().collect());
    let at = ones.iter().zip(&twos).take_while(|(a, b)| a == b).count();
    let last = ones[..at].iter().rev().find_map(|line| entries(line));
    let lines = [&ones, &twos].map(|lines| lines.get(at).copied().unwrap_or("(nothing)"));
    let end = lines.iter().filter_map(|line| entries(line)).max();
    let last = last.unwrap_or(0);
    Some(Parting {
        lines: (lines[0].to_owned(), lines[1].to_owned()),
        entries: last..end.unwrap_or(last),
    })
}

/// Returns the first differing pair among the printed entries.
#[must_use]
pub fn first_entry(one: &str, two: &str) -> Option<(String, String)> {
    let of = |text: &str| -> Vec<String> {
        let entries = text.lines().filter(|line| line.starts_with(ENTRY));
        entries.map(str::to_owned).collect()
    };
    first_difference(&of(one), &of(two))
}

fn entries(line: &str) -> Option<u64> {
    let (count, rest) = line.split_once(' ')?;
    rest.starts_with("entries")
        .then(|| count.parse().ok())
        .flatten()
}

#[cfg(test)]
mod tests {
    use super::*;
    use kernel::Entropy;

    #[test]
    fn replay_matches_only_unmodified_recording() {
        let drawn = Plan::draw(1).run();
        assert_eq!(rerun(1), Ok(()));
        let why = same(
            &drawn,
            &Err(Error::Panicked("the world panicked".to_owned())),
        );
        let why = why.expect_err("another failure");
        assert!(why.to_string().contains(" became ") && why.to_string().contains("panicked"));
        let mut less = drawn.clone();
        less.file.fault.clear();
        let less = less.scenario().expect("a scenario").run(1);
        assert!(same(&drawn, &Ok(less)).is_err());
    }

    #[test]
    fn timeline_filters_events_and_shows_node_numbers() {
        let text = r#"guards = "another node answers the request"
seeds = "1..2"
[mesh]
nodes = 3
engines = [2]
[[ask]]
name = "a"
node = 1
at = "1s"
tokens = 3
[[expect]]
that = { answered = "a" }
"#;
        let scenario = Scenario::parse(text).unwrap();
        let lines = |node, actor: &str, text: &str| {
            let wanted = Wanted {
                node,
                actor: (!actor.is_empty()).then(|| actor.to_owned()),
                text: (!text.is_empty()).then(|| text.to_owned()),
            };
            timeline_of(&scenario, 1, &wanted).0
        };
        let proxy = lines(Some(1), "proxy", "1-1");
        let says = |part: &str| proxy.iter().any(|line| line.contains(part));
        assert!(
            proxy[0].starts_with("1.000000 s node 1 Proxy("),
            "{proxy:?}"
        );
        assert!(says("served_by: node 2") && says("Exit("), "{proxy:?}");
        assert!(lines(Some(0), "proxy", "").is_empty());
        let workers = lines(None, "WORKER", "Stepped");
        assert!(workers.iter().all(|line| line.contains(" node 2 Worker(")));
        assert!(!workers.is_empty() && lines(None, "", "no such text").is_empty());
        assert!(!lines(Some(2), "worker", "origin: node 1,").is_empty());
    }

    #[test]
    fn timeline_distinguishes_request_ids_by_node() {
        let plan = Plan::draw(3);
        let about = |text: &str| {
            let text = Some(text.to_owned());
            let wanted = Wanted {
                text,
                ..Wanted::default()
            };
            timeline(&plan, &wanted).0
        };
        let all = about("1-1");
        let of = Vec::from_iter((0..plan.nodes).map(|node| about(&format!("{node}/1-1"))));
        let asked = of.iter().filter(|lines| !lines.is_empty()).count();
        assert!(asked > 1, "{asked} nodes asked");
        assert!(all.iter().all(|line| of.iter().any(|of| of.contains(line))));
        let served = |line: &&String| line.contains("Worker(") && line.contains("origin: node ");
        for (node, lines) in of.iter().enumerate() {
            let origin = format!("origin: node {node},");
            assert!(
                lines
                    .iter()
                    .filter(served)
                    .all(|line| line.contains(&origin))
            );
        }
    }

    #[test]
    fn scenario_trace_covers_whole_run() {
        let source = include_str!("../../scenarios/50_server_wedges.toml");
        let scenario = Scenario::parse(source).expect("a scenario");
        let (text, outcome) = trace_of(&scenario, 1, 300..301);
        let digest = outcome.expect("a run").report.trace.to_string();
        let (shown, moments): (Vec<&str>, Vec<&str>) =
            text.lines().partition(|line| line.starts_with(ENTRY));
        assert!(moments[0].contains("entries, 0 µs"), "{text}");
        assert!(moments[moments.len() - 1].ends_with(&digest), "{text}");
        let (longer, _) = trace_of(&scenario, 1, 0..301);
        assert_eq!(longer.lines().next_back(), shown.first().copied());
        assert!(
            longer.contains("node 1") && !longer.contains("NodeId("),
            "nodes have numbers"
        );
    }

    #[test]
    fn finds_first_differing_entry() {
        let mut other = Plan::draw(1);
        // Slightly increase the maximum burst size.
        other.workload.burst_max += 1 + Entropy::from_number(1).below(3);
        let (one, _) = trace(&Plan::draw(1), 0..0);
        let (two, _) = trace(&other, 0..0);
        let parting = parting(&one, &two).expect("another workload");
        assert!(!parting.entries.is_empty(), "{parting:?}");
        let (one, _) = trace(&Plan::draw(1), parting.entries.clone());
        let (two, _) = trace(&other, parting.entries);
        let (a, b) = first_entry(&one, &two).expect("an entry");
        assert_ne!(a, b);
        assert!(a.starts_with(ENTRY) && b.starts_with(ENTRY), "{a}\n{b}");
    }
}
