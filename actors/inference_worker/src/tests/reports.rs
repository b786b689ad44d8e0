//! The worker's reports to the router, publishers and observer.

use super::*;
use messages::{NetworkId, Output};

const NETWORK: NetworkId = NetworkId([1; 32]);

fn only(lines: Vec<String>, words: &[&str]) -> Vec<String> {
    let wanted = |line: &String| words.iter().any(|word| line.starts_with(word));
    lines.into_iter().filter(wanted).collect()
}

#[test]
fn reports_no_models_on_start() {
    let mut bench = Bench::new(2, 4, 4);
    let lines = bench.start();
    assert_eq!(lines, ["attach", "local 0 0+0", "fact false 0 0"]);
    assert!(bench.effects.contains(&Effect::Watch(Address::Router)));
    assert!(bench.effects.contains(&Effect::Watch(Address::Observer)));
}

#[test]
fn reports_model_changes_immediately() {
    let mut bench = Bench::started(2, 4, 4);
    assert_eq!(
        bench.tell(Input::Attach(NETWORK)),
        ["models 0", "paces 0", "load 0+0"]
    );
    let serves = [
        "local 1 0+0",
        "models 1",
        "paces 0",
        "load 0+0",
        "fact true 1 0",
    ];
    let serves_nothing = [
        "local 0 0+0",
        "models 0",
        "paces 0",
        "load 0+0",
        "fact false 0 0",
    ];
    assert_eq!(bench.engine(ready()), serves);
    assert_eq!(bench.engine(failed()), serves_nothing);
    assert_eq!(bench.engine(ready()), serves);
    assert_eq!(bench.tell(Input::Drain), serves_nothing);
    assert_eq!(bench.on.actor.view().phase, "draining");
}

#[test]
fn throttles_load_reports_except_to_router() {
    let mut bench = Bench::ready(4, 4, 9);
    bench.tell(Input::Attach(NETWORK));
    let told = ["local", "load", "fact"];
    let lines = only(bench.job(id('a', 1, 1), stream(1)), &told);
    assert_eq!(lines, ["local 1 1+0", "load 1+0", "fact true 1 0"]);
    for n in 2..=4 {
        let lines = only(bench.job(id('a', n, 1), stream(n)), &told);
        assert_eq!(lines, [format!("local 1 {n}+0")]);
    }
    assert!(only(bench.wait(249), &told).is_empty());
    assert_eq!(only(bench.wait(1), &told), ["load 4+0", "fact true 1 0"]);
    assert!(only(bench.wait(10_000), &told).is_empty());
}

#[test]
fn reports_finished_job_count() {
    let mut bench = Bench::ready(1, 4, 9);
    bench.job(id('a', 1, 1), stream(1));
    bench.began(id('a', 1, 1));
    bench.later(250);
    let lines = bench.engine(drawn(id('a', 1, 1), Drawn::End(EndReason::Stop)));
    let told = only(lines, &["local", "fact"]);
    assert_eq!(told, ["local 1 0+0", "fact true 1 1"]);
    assert_eq!(bench.on.actor.view().facts[3], ("finished", "1".to_owned()));
}

#[test]
fn rewatches_and_resyncs_restarted_actors() {
    let (mut bench, engine) = (Bench::ready(1, 4, 9), Address::Engine(DEVICE));
    bench.down(engine, Exit::Killed);
    assert!(bench.effects.contains(&Effect::Watch(engine)));
    let both = [
        (Address::Router, "local 1 0+0"),
        (Address::Observer, "fact true 1 0"),
    ];
    for (who, told) in both {
        let mut bench = Bench::ready(1, 4, 9);
        assert_eq!(bench.down(who, Exit::Killed), [told]);
        assert!(bench.effects.contains(&Effect::Watch(who)));
        let parked = Exit::StartFailed(String::new());
        assert!(bench.down(who, parked).is_empty());
        assert!(bench.wait(9_999).is_empty());
        assert_eq!(bench.wait(1), [told]);
    }
}

#[test]
fn limits_number_of_attached_networks() {
    let mut bench = Bench::ready(1, 4, 9);
    for n in 0..64 {
        assert_eq!(bench.tell(Input::Attach(NetworkId([n; 32]))).len(), 3);
    }
    assert!(bench.tell(Input::Attach(NetworkId([64; 32]))).is_empty());
    assert_eq!(bench.tell(Input::Attach(NetworkId([3; 32]))).len(), 3);
}

#[test]
fn deadlines_carry_reasons() {
    let mut bench = Bench::started(1, 4, 9);
    let due = bench.on.deadline().unwrap();
    assert_eq!((due.at, due.why), (at(30_000), "resync an actor"));
    bench.engine(ready());
    assert_eq!(bench.on.deadline(), None);
    bench.later(1_000);
    bench.job(id('a', 1, 1), stream(1));
    let due = bench.on.deadline().unwrap();
    assert_eq!((due.at, due.why), (at(1_400), "a beacon is owed"));
}

#[test]
fn pace_excludes_load_time_and_cached_tokens() {
    let one = id('a', 1, 1);
    let measured = |output, tokens| {
        let mut bench = Bench::ready(4, 4, 9);
        let mut job = resumed(one, 100);
        job.options.output = output;
        bench.ask(job, stream(1));
        // Simulate the model's load time.
        bench.later(9_000);
        bench.began(one);
        if tokens > 0 {
            bench.engine(Event::Reused { job: one, tokens });
        }
        bench.later(510);
        bench.drew(&[one]);
        for _ in 0..5 {
            bench.later(20);
            bench.drew(&[one]);
        }
        let told = bench.on.actor.measured.told();
        // Round, because integer arithmetic loses a few microseconds.
        let millis = |micros: u32| (micros + 500) / 1_000;
        told.first()
            .map(|(_, pace)| (millis(pace.prompt), millis(pace.answer)))
    };
    assert_eq!(measured(Output::Text, 0), Some((5, 20)));
    assert_eq!(measured(Output::Text, 3), Some((5, 20)));
    assert_eq!(measured(Output::Text, 90), Some((0, 20)));
    assert_eq!(measured(Output::Tokens, 0), None);
}

#[test]
fn pace_expires_after_ten_minutes() {
    let (mut bench, one) = (Bench::ready(4, 4, 9), id('a', 1, 1));
    bench.tell(Input::Attach(NETWORK));
    bench.job(one, stream(1));
    bench.began(one);
    for _ in 0..6 {
        bench.later(20);
        bench.drew(&[one]);
    }
    bench.engine(drawn(one, Drawn::End(EndReason::Stop)));
    assert!(!bench.on.actor.measured.told().is_empty());
    let told = ["local", "paces"];
    assert!(only(bench.wait(590_000), &told).is_empty());
    assert_eq!(only(bench.wait(10_000), &told), ["local 1 0+0", "paces 0"]);
}

#[test]
fn sends_usage() {
    let one = id('a', 1, 1);
    let (mut bench, job) = (Bench::ready(4, 4, 9), resumed(one, 0));
    bench.ask(job, stream(1));
    bench.began(one);
    let usage = messages::Usage::default();
    let sent = bench.engine(Event::Usage { job: one, usage });
    assert!(sent.iter().any(|it| it.starts_with("usage")));
}

#[test]
fn sends_previews_and_progress() {
    let one = id('a', 1, 1);
    let (mut bench, job) = (Bench::ready(4, 4, 9), resumed(one, 0));
    bench.ask(job, stream(1));
    bench.began(one);
    let mut sent = Vec::new();
    for tokens in [100, 200] {
        sent.extend(bench.engine(Event::Progress { job: one, tokens }));
        sent.extend(bench.engine(Event::Preview {
            job: one,
            text: "abc".into(),
        }));
    }
    sent.extend(bench.wait(2_000));
    let sent = only(sent, &["progress", "preview"]);
    let numbers = Vec::from_iter(sent.iter().filter_map(|it| it.rsplit(' ').next()));
    assert_eq!(numbers.join(" "), "0 3 200");
}
