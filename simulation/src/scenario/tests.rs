//! Tests that every file in `simulation/scenarios` passes and that invalid files get clear errors.

mod files;

use super::file::{Arrive, AskPart, File, MeshPart};
use super::run::Run;
use super::values::Span;
use super::{Outcome, Scenario, seeds_of};
use crate::checkers::tests::wiring::{SAID, plant};
use crate::{Mesh, millis, secs};
use files::read;
use kernel::Entropy;
use std::collections::BTreeSet;
use toml::Spanned;

#[test]
fn violation_fails_scenario() {
    let source = include_str!("../../scenarios/50_server_wedges.toml");
    let scenario = read(source);
    let plan = scenario.plan(1);
    let run = |spoil: fn(&mut Mesh)| {
        let mut run = Run::new(plan, 1, plan.builder(Mesh::seed(1)).checked());
        spoil(&mut run.mesh);
        run.go(&mut |_| ()).failures
    };
    assert_eq!(run(|_| ()), Vec::<String>::new());
    let output = run(plant);
    assert!(output.iter().any(|it| it.contains(SAID)), "{output:?}");
}

#[test]
fn arrival_patterns_have_same_mean_rate() {
    for arrive in [Arrive::Steady, Arrive::Random, Arrive::Bursts(10)] {
        let mut draw = Entropy::from_number(1);
        let gaps = (1..=1_000).map(|n| arrive.wait(millis(50), n, &mut draw).0);
        let gaps: Vec<u64> = gaps.collect();
        let all: u64 = gaps.iter().sum();
        assert!((45_000_000..55_000_000).contains(&all), "{arrive:?}: {all}");
        let distinct = BTreeSet::from_iter(gaps);
        match arrive {
            Arrive::Steady => assert_eq!(distinct, [50_000].into()),
            Arrive::Random => assert!(distinct.len() > 900, "{distinct:?}"),
            Arrive::Bursts(_) => assert_eq!(distinct, [0, 500_000].into()),
        }
    }
}

/// Injects two faults at the given tokens and returns warnings about lines with no effect.
fn two_kills(first: &str, second: &str) -> Vec<String> {
    let source = format!(
        r#"
guards = "what is expected after two faults"
seeds = "0..4"

[each]
first = [{first}]
second = [{second}]

[mesh]
nodes = 4
engines = [0, 2, 3]

[[ask]]
name = "a"
node = 1
at = "2s"
tokens = 24

[[fault]]
when = {{ tokens = {{ of = "a", number = "$first" }} }}
do = {{ wedge = 3 }}

[[fault]]
when = {{ tokens = {{ of = "a", number = "$second" }} }}
do = {{ busy = {{ node = 3, late = "1s" }} }}

[[expect]]
that = [{{ alive = {{ node = 0, actor = "router" }} }}, {{ jobs = {{ node = 1, at_most = 0 }} }}]
after = "10ms"
"#
    );
    let scenario = read(&source);
    let outcomes: Vec<_> = (0..4).map(|seed| scenario.run(seed)).collect();
    assert!(
        outcomes.iter().all(|it| it.failures.is_empty()),
        "{outcomes:?}"
    );
    Scenario::idle(&outcomes)
}

#[test]
fn reports_missed_faults_and_unchecked_expectations() {
    assert_eq!(two_kills("3, 4", "5, 6"), Vec::<String>::new());
    // Each fault fires in half of the seeds, so both fire in one of four.
    let unseen = "the expectation of line 28 has no moment with 3 of 4 seeds";
    assert_eq!(two_kills("3, 99", "5, 99"), [unseen]);
    let missed = "the fault of line 23 finds nobody with 4 of 4 seeds";
    let unseen = "the expectation of line 28 has no moment with 4 of 4 seeds";
    assert_eq!(two_kills("3, 4", "98, 99"), [missed, unseen]);
}

/// Builds a scenario with an engine on node 0 and a request `a` on node 1. `more` starts at line 12
/// if `mesh` has two lines.
fn with_request(mesh: &str, tokens: u32, more: &str) -> Scenario {
    read(&format!(
        r#"guards = "what is said of a request and its mesh"
seeds = [1]
[mesh]
engines = [0]
{mesh}
[[ask]]
name = "a"
node = 1
at = "2s"
tokens = {tokens}
{more}"#
    ))
}

/// Returns the line numbers of no-op faults. Node 0 has an engine and node 2 is down.
fn missed(faults: &[&str]) -> Vec<usize> {
    let faults = faults.iter().map(|what| {
        let at = "at = \"3s\"";
        format!("[[fault]]\n{at}\ndo = {what}\n")
    });
    let faults: String = faults.collect();
    let scenario = with_request("nodes = 3\nabsent = [2]", 4, &faults);
    scenario.run(1).missed
}

#[test]
fn noop_fault_counts_as_missed() {
    let vain = [
        "{ kill = 2 }",
        "{ close = 2 }",
        "{ start = 1 }",
        "{ freeze = 2 }",
        "{ suspend = 2 }",
        "{ thaw = 1 }",
        "{ wedge = 1 }",
        "{ wedge = 2 }",
        "{ unwedge = 0 }",
        "{ unload = 1 }",
        "{ revoke = 0 }",
        "{ drain = 2 }",
        "\"heal\"",
        "{ cut = { between = [1], and = [1] } }",
        "{ reset = { between = [0], and = [2] } }",
        "{ read_again = { node = 1, from = 0 } }",
        "{ busy = { node = 1 } }",
        "{ kill_actor = { node = 2, actor = \"router\" } }",
        "{ hang_up = \"a\" }",
        "{ slow_reader = { of = \"a\" } }",
        "{ clock_ahead = { node = 1, by = \"0s\" } }",
        "{ disk = { node = 1, is = \"well\" } }",
        "{ engine = { node = 1, is = \"crashed\" } }",
        "{ garbage = { from = 0, to = 1, bytes = \"reply\" } }",
    ];
    for fault in vain {
        assert_eq!(missed(&[fault]), [12], "{fault}");
    }
    let on_one_line = "[{ kill = 2 }, { close = 2 }]";
    assert_eq!(missed(&[on_one_line]), [14], "a line is told once");
}

#[test]
fn effective_fault_does_not_count_as_missed() {
    let pairs = [
        ["{ freeze = 1 }", "{ thaw = 1 }"],
        ["{ suspend = 1 }", "{ thaw = 1 }"],
        ["{ wedge = 0 }", "{ unwedge = 0 }"],
        ["{ kill = 1 }", "{ start = 1 }"],
        ["{ cut = { between = [0], and = [1] } }", "\"heal\""],
        [
            "{ stop_reading = { node = 1, from = 0 } }",
            "{ read_again = { node = 1, from = 0 } }",
        ],
        [
            "{ busy = { node = 1, late = \"1s\" } }",
            "{ busy = { node = 1 } }",
        ],
        [
            "{ disk = { node = 1, is = \"full\" } }",
            "{ disk = { node = 1, is = \"well\" } }",
        ],
        ["{ unload = 0 }", "{ drain = 0 }"],
    ];
    for [fault, end] in pairs {
        assert_eq!(missed(&[fault, end]), Vec::<usize>::new(), "{fault}");
        assert_eq!(missed(&[fault, end, end]), [18], "{end} ends nothing again");
    }
}

#[test]
fn unwedge_applies_when_only_one_engine_is_wedged() {
    let faults = r#"[[fault]]
at = "3s"
do = [{ wedge = 0 }, { kill_actor = { node = 0, actor = { engine_of = 1 } } }]
[[fault]]
after = "5s"
do = { unwedge = 0 }
"#;
    let scenario = with_request("nodes = 2\nsecond = [0]", 4, faults);
    assert_eq!(scenario.run(1).missed, Vec::<usize>::new());
}

/// Runs a scenario in which recovery starts at 5 s, before request `b` is sent.
fn with_recovery(always: &str) -> Outcome {
    let more = format!(
        r#"[[ask]]
name = "b"
node = 1
when = {{ packets = {{ from = 1, to = 0, number = 1000000 }} }}
[[expect]]
at = "5s"
that = {{ recovers = "all" }}
[[expect]]
always = true
{always}
"#
    );
    with_request("nodes = 2", 4, &more).run(1)
}

#[test]
fn always_expectation_is_checked_until_recovery() {
    let late = with_recovery("at = \"6s\"\nthat = { packets = { at_most = 0 } }");
    assert_eq!(late.unseen, [18], "{late:?}");
    let failed = with_recovery("that = { unread = { of = \"b\", at_most = 1 } }");
    let [failure] = failed.failures.as_slice() else {
        panic!("{failed:?}")
    };
    assert!(failure.ends_with("nobody has asked `b`"), "{failure}");
}

/// Returns the failures of an expectation in a run where request `b` is never sent.
fn unasked(that: &str) -> Vec<String> {
    let more = format!(
        r#"[[ask]]
name = "b"
node = 1
when = {{ pieces = {{ of = "a", number = 99 }} }}
[[expect]]
that = {that}
"#
    );
    with_request("nodes = 2", 4, &more).run(1).failures
}

#[test]
fn expectation_on_unsent_request_fails() {
    for that in [
        "{ answered = \"b\" }",
        "{ failed = { of = \"b\", with = \"busy\" } }",
        "{ pause = { of = \"b\", at_most = \"1s\" } }",
        "{ first = { of = \"b\", at_most = \"1s\" } }",
        "{ took = { of = \"b\", at_most = \"1s\" } }",
        "{ served_by = { of = \"b\", node = 0 } }",
        "{ unread = { of = \"b\", at_most = 1 } }",
        "{ unread = { of = \"b\", at_most = 1 } }\nalways = true",
    ] {
        let failures = unasked(that);
        let [failure] = failures.as_slice() else {
            panic!("{that}: {failures:?}")
        };
        assert!(failure.ends_with("nobody has asked `b`"), "{failure}");
        assert_eq!(
            unasked(&that.replace("\"b\"", "\"a\"")).len(),
            usize::from(that.contains("busy"))
        );
    }
}

#[test]
fn pause_limit_covers_start_middle_and_end_of_response() {
    let run = |moment: &str, that: &str| {
        let more = format!(
            r#"[[fault]]
{moment}
do = {{ cut = {{ between = [0], and = [1] }} }}
[[fault]]
after = "700ms"
do = "heal"
[[expect]]
that = {{ {that} = {{ of = "a", at_most = "600ms" }} }}
"#
        );
        with_request("nodes = 2", 24, &more).run(1).failures
    };
    let (before, within, after) = (
        "at = \"2s\"",
        "when = { pieces = { of = \"a\", number = 4 } }",
        "when = { tokens = { of = \"a\", number = 24 } }",
    );
    for moment in [before, within, after] {
        let output = run(moment, "pause");
        assert!(
            output.iter().any(|it| it.contains("its longest pause")),
            "{moment}: {output:?}"
        );
    }
    assert_eq!(run(within, "first"), Vec::<String>::new());
}

/// Runs four conversations of three turns each on two providers and returns the failures.
fn with_conversations(fault: &str, that: &str) -> Vec<String> {
    read(&format!(
        r#"guards = "what is said of conversations and their servers"
seeds = [1]
[mesh]
nodes = 3
engines = [0, 1]
[[ask]]
name = "a"
node = 2
at = "2s"
tokens = 8
count = 4
every = "20ms"
turns = 3
pause = "1s"
{fault}
[[expect]]
that = {that}
"#
    ))
    .run(1)
    .failures
}

#[test]
fn counts_conversation_turns_and_moves_per_provider() {
    let holds = |fault: &str, that: &str| with_conversations(fault, that).is_empty();
    assert!(holds("", "{ answered = \"a\" }"));
    assert!(holds("", "{ moved = { of = \"a\", at_most = 0 } }"));
    assert!(!holds("", "{ moved = { of = \"a\", at_least = 1 } }"));
    // Twelve requests, shared between two providers.
    for (node, fits) in [(0, true), (1, true), (2, false)] {
        let some = format!("{{ serves = {{ node = {node}, of = \"a\", at_least = 3 }} }}");
        assert_eq!(holds("", &some), fits, "{node}");
        let all = format!("{{ serves = {{ node = {node}, of = \"a\", at_least = 10 }} }}");
        assert!(!holds("", &all), "{node}");
    }
    let kill = "[[fault]]\nat = \"2500ms\"\ndo = { kill = 0 }";
    assert!(!holds(kill, "{ moved = { of = \"a\", at_most = 0 } }"));
    assert!(holds(kill, "{ ends_cleanly = \"a\" }"));
}

#[test]
fn counts_providers_and_treats_error_as_clean_end() {
    let kill = "[[fault]]\nwhen = { pieces = { of = \"a\", number = 3 } }\ndo = { kill = 0 }";
    let check = |mesh: &str, that: &str| {
        let more = format!("{kill}\n[[expect]]\nthat = {that}");
        with_request(mesh, 24, &more).run(1).failures.is_empty()
    };
    let (alone, of_two) = ("nodes = 2", "nodes = 3\nsecond = [2]");
    for mesh in [alone, of_two] {
        assert!(check(mesh, "{ ends_cleanly = \"a\" }"), "{mesh}");
        assert!(!check(mesh, "{ answered = \"a\" }"), "{mesh}");
        assert!(!check(mesh, "{ providers = { of = \"a\" } }"), "{mesh}");
    }
    let whole = |that: &str| {
        let more = format!("[[expect]]\nthat = {that}");
        with_request(alone, 4, &more).run(1).failures.is_empty()
    };
    assert!(whole(
        "{ providers = { of = \"a\", at_least = 1, at_most = 1 } }"
    ));
    assert!(!whole("{ providers = { of = \"a\", at_least = 2 } }"));
}

#[test]
fn node_paths_share_access_link_bandwidth() {
    let with = |mesh: &str, to: &str| {
        let source = format!(
            r#"guards = "how long two prompts take on their way"
seeds = [1]
[mesh]
nodes = 4
engines = [0]
second = [1]
{mesh}
[[ask]]
name = "a"
node = {to}
at = "2s"
tokens = 1
prompt = 100000
[[ask]]
name = "b"
node = 2
at = "2s"
tokens = 1
prompt = 100000
model = "second"
[[expect]]
that = [{{ first = {{ of = "a", at_most = "8s" }} }}, {{ first = {{ of = "b", at_most = "8s" }} }}]
"#
        );
        read(&source).run(1).failures.is_empty()
    };
    // Each prompt takes five seconds.
    assert!(with("bytes_per_sec = 20000", "2"), "two paths");
    assert!(
        !with("access = [{ node = 2, up = 20000 }]", "2"),
        "one line"
    );
    assert!(
        with("access = [{ node = 2, up = 20000 }]", "3"),
        "two lines"
    );
    assert!(
        with("access = [{ node = 0, down = 20000 }]", "2"),
        "one way"
    );
    assert!(
        !with("access = [{ node = 0, down = 10000 }]", "2"),
        "the other way"
    );
}

/// A valid scenario file.
const VALID: &str = r#"guards = "an answer crosses the mesh"
seeds = "0..4"

[each]
death = ["kill", "close"]

[mesh]
nodes = 3
engines = [0, 2]

[[ask]]
name = "a"
node = 1
at = "2s"
tokens = 8

[[fault]]
when = { tokens = { of = "a", number = 3 } }
do = { "$death" = "server of a" }

[[fault]]
after = "1s"
do = { start = "server of a" }

[[expect]]
that = { answered = "a" }
"#;

/// Three lines per case: a substring of [`VALID`], its replacement and the expected error.
const ERRORS: &str = include_str!("tests/errors.txt");

#[test]
fn parse_error_reports_location_and_allowed_values() {
    for lines in ERRORS.split("\n\n") {
        let lines: Vec<String> = lines.lines().map(|it| it.replace("\\n", "\n")).collect();
        let [right, wrong, told] = lines.as_slice() else {
            panic!("{lines:?}")
        };
        assert!(VALID.contains(right), "{right}");
        let error = Scenario::parse(&VALID.replacen(right, wrong, 1)).expect_err(told);
        assert_eq!(error.to_string(), *told);
    }
}

#[test]
fn valid_file_runs_deterministically() {
    let scenario = Scenario::parse(VALID).expect("it is right");
    assert_eq!(scenario.guards(), "an answer crosses the mesh");
    for seed in scenario.seeds() {
        let outcome = scenario.run(*seed);
        assert_eq!(outcome.failures, Vec::<String>::new());
        assert_eq!(outcome.missed, Vec::<usize>::new());
        assert_eq!(outcome, scenario.run(*seed), "a seed is a run");
    }
    assert_ne!(scenario.run(0).report.trace, scenario.run(1).report.trace);
}

#[test]
fn failed_expectation_reports_line_and_reason() {
    let source = VALID.replace("{ answered = \"a\" }", "{ drawn = { at_most = 2 } }");
    let outcome = Scenario::parse(&source).expect("it is right").run(0);
    let [failure] = outcome.failures.as_slice() else {
        panic!("{outcome:?}")
    };
    assert!(
        failure.starts_with("expectation of line 25, at "),
        "{failure}"
    );
    assert!(
        failure.ends_with("drawn tokens, where 0 to 2 are allowed"),
        "{failure}"
    );
}

#[test]
fn invalid_toml_reports_line_number() {
    let error = Scenario::parse("guards = \"one two three\"\nseeds = [1,\n").expect_err("cut off");
    assert!((2..=3).contains(&error.line), "{error}");
}

#[test]
fn accepts_seed_above_i64_max() {
    let seed = 1 << 63;
    let mesh = MeshPart {
        nodes: 2,
        engines: vec![0],
        ..MeshPart::default()
    };
    let mut file = File::new("large seeds are seeds too".to_owned(), seed, mesh);
    let ask = AskPart {
        at: Some(Span(secs(2))),
        tokens: Some(4),
        ..AskPart::new("a".to_owned(), 1)
    };
    file.ask.push(Spanned::new(0..0, ask));
    let scenario = Scenario::of(&file).expect("a scenario");
    assert_eq!(scenario.seeds(), [seed]);
    assert_eq!(scenario.run(seed).failures, Vec::<String>::new());
}

#[test]
fn parses_seed_numbers_and_ranges() {
    assert_eq!(seeds_of("7"), Ok(vec![7]));
    assert_eq!(seeds_of("2..5"), Ok(vec![2, 3, 4]));
    assert_eq!(seeds_of("2..=3"), Ok(vec![2, 3]));
    assert_eq!(
        seeds_of("5..2"),
        Err(crate::Error::Invalid("no seed lies in `5..2`".to_owned()))
    );
    assert_eq!(
        seeds_of("0..99999"),
        Err(crate::Error::Invalid(
            "`0..99999` are more than 10000 seeds".to_owned()
        ))
    );
}
