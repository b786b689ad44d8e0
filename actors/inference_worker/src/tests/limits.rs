//! Slot, queue and per-origin limits, and fairness between origins.

use super::*;
use crate::jobs::Stage;
use std::collections::BTreeMap;

/// The user-visible reason for the last refusal.
fn last_refusal(bench: &Bench) -> String {
    let facts = bench.on.actor.view().facts.into_iter();
    let (_, refused) = facts.last().expect("some figures");
    let last = refused.split_once("the last: ");
    last.map_or("none", |(_, why)| why).to_owned()
}

#[test]
fn replies_busy_when_slots_and_queue_are_full() {
    let mut bench = Bench::ready(1, 2, 9);
    bench.job(id('a', 1, 1), stream(1));
    bench.job(id('a', 2, 1), stream(2));
    check(bench.job(id('b', 3, 1), stream(3)), &[]);
    assert_eq!(last_refusal(&bench), "none");
    check(bench.job(id('c', 4, 1), stream(4)), &["busy s4 3000"]);
    assert_eq!(last_refusal(&bench), "the queue is full");
    check(bench.job(id('a', 1, 1), stream(5)), &["busy s5 3000"]);
    assert_eq!(last_refusal(&bench), "the same request arrived twice");
}

#[test]
fn notifies_router_only_of_queued_or_busy_remote_jobs() {
    let mut bench = Bench::ready(1, 1, 9);
    let origins = |bench: &mut Bench, job: Job, sink| -> Vec<NodeId> {
        bench.ask(job, sink);
        let told = kernel::told!(
            &bench.effects,
            Message::Router(router::Input::NoRoom { origin, model }) => (*origin, *model)
        );
        let told = told.inspect(|(_, model)| assert_eq!(*model, scripted::advert().model));
        told.map(|(origin, _)| origin).collect()
    };
    assert_eq!(origins(&mut bench, job(id('a', 1, 1)), stream(1)), []);
    assert_eq!(
        origins(&mut bench, job(id('b', 1, 1)), stream(2)),
        [node('b')],
        "it waits"
    );
    assert_eq!(
        origins(&mut bench, job(id('c', 1, 1)), stream(3)),
        [node('c')]
    );
    let own = JobId {
        origin: bench.on.actor.seed.me,
        ..id('b', 2, 1)
    };
    assert_eq!(
        origins(&mut bench, job(own), proxy(2)),
        [],
        "it chose from all"
    );
    let unknown = Job {
        model: ModelId([9; 32]),
        ..job(id('b', 3, 1))
    };
    assert_eq!(
        origins(&mut bench, unknown, stream(4)),
        [],
        "it is not served here"
    );
}

#[test]
fn caps_retry_delay_at_thirty_seconds() {
    for (queued, advised) in [
        (29, "busy s99 30000"),
        (28, "busy s99 29000"),
        (60, "busy s99 30000"),
    ] {
        let mut bench = Bench::ready(1, 100, queued + 1);
        for n in 0..=queued {
            bench.job(id('a', u64::from(n), 1), stream(u64::from(n)));
        }
        check(bench.job(id('a', 99, 1), stream(99)), &[advised]);
    }
}

#[test]
fn fills_slots_with_zero_length_queue() {
    let mut bench = Bench::ready(2, 0, 9);
    check(bench.job(id('a', 1, 1), stream(1)), &["begin a1.1"]);
    check(bench.job(id('a', 2, 1), stream(2)), &["begin a2.1"]);
    check(bench.job(id('a', 3, 1), stream(3)), &["busy s3 1000"]);
}

#[test]
fn enforces_per_origin_limit() {
    let mut bench = Bench::ready(1, 8, 2);
    bench.job(id('a', 1, 1), stream(1));
    bench.job(id('a', 2, 1), stream(2));
    check(bench.job(id('a', 3, 1), stream(3)), &["busy s3 2000"]);
    assert_eq!(
        last_refusal(&bench),
        "the computer that asked has reached its limit of requests"
    );
    check(bench.job(id('b', 1, 1), stream(4)), &[]);
    bench.cancel(2, 1);
    check(bench.job(id('a', 3, 1), stream(3)), &[]);
}

/// Submits jobs from one origin until one is rejected. Returns the number accepted.
fn fill(bench: &mut Bench, origin: char, sinks: &mut u64) -> usize {
    let mut taken = 0;
    loop {
        *sinks += 1;
        let lines = bench.job(id(origin, *sinks, 1), stream(*sinks));
        if lines.iter().any(|line| line.starts_with("busy")) {
            return taken;
        }
        taken += 1;
    }
}

#[test]
fn reserves_queue_entries_for_other_origins() {
    let mut bench = Bench::ready(1, 64, 1_000);
    let mut sinks = 0;
    assert_eq!(fill(&mut bench, 'a', &mut sinks), 1 + 56);
    // Eight entries are reserved, one each for origins with no queued job.
    for origin in 'b'..='i' {
        assert_eq!(fill(&mut bench, origin, &mut sinks), 1, "{origin}");
    }
    assert_eq!(fill(&mut bench, 'j', &mut sinks), 0, "the queue is full");
}

#[test]
fn competing_origins_converge_to_equal_shares() {
    let mut bench = Bench::ready(1, 64, 1_000);
    let mut sinks = 0;
    let mut waiting: BTreeMap<char, usize> = BTreeMap::new();
    assert_eq!(fill(&mut bench, 'a', &mut sinks), 57);
    waiting.insert('a', 56);
    for _ in 0..200 {
        // The running job ends, then all three origins submit jobs until rejected.
        let running = running(&bench);
        let sink = Sink::Stream(StreamId(running.request.n));
        let lines = bench.tell(Input::Cancel { sink, attempt: 1 });
        let next = lines.iter().find_map(|line| line.strip_prefix("begin "));
        let origin = next.unwrap().chars().next().unwrap();
        *waiting.get_mut(&origin).unwrap() -= 1;
        for origin in ['a', 'b', 'c'] {
            *waiting.entry(origin).or_default() += fill(&mut bench, origin, &mut sinks);
        }
    }
    // Each origin has a third of the unreserved entries.
    assert_eq!(waiting, BTreeMap::from([('a', 18), ('b', 18), ('c', 18)]));
}

/// The job in the only slot.
fn running(bench: &Bench) -> JobId {
    bench.on.actor.jobs_that(|job| job.stage != Stage::Queued)[0]
}

#[test]
fn runs_thousand_streams_from_each_of_two_nodes() {
    let mut bench = Bench::ready(2_048, 64, 2_112);
    for (origin, first) in [('a', 1), ('b', 1_001)] {
        for n in first..first + 1_000 {
            let lines = bench.job(id(origin, n, 1), stream(n));
            assert!(lines.contains(&format!("begin {origin}{n}.1")), "{n}");
        }
    }
    let mut sinks = 2_000;
    // The origin gets the remaining slots and the unreserved part of the queue.
    assert_eq!(fill(&mut bench, 'a', &mut sinks), 48 + 56);
}

#[test]
fn newer_attempt_replaces_older_at_full_capacity() {
    let mut bench = Bench::ready(1, 0, 1);
    bench.job(id('a', 1, 1), proxy(1));
    check(
        bench.job(id('a', 1, 2), proxy(1)),
        &["end a1.1", "begin a1.2"],
    );
}

#[test]
fn serves_origins_round_robin() {
    let mut bench = Bench::ready(1, 9, 9);
    bench.job(id('x', 1, 1), stream(100));
    let order = [('a', 1), ('a', 2), ('a', 3), ('b', 4), ('c', 5), ('b', 6)];
    for (origin, n) in order {
        bench.job(id(origin, n, 1), stream(n));
    }
    let mut begun = Vec::new();
    let mut sink = 100;
    for _ in order {
        let lines = bench.cancel(sink, 1);
        let begin = lines
            .iter()
            .find_map(|line| line.strip_prefix("begin "))
            .unwrap()
            .to_owned();
        sink = begin[1..2].parse().unwrap();
        begun.push(begin);
    }
    assert_eq!(begun, ["a1.1", "b4.1", "c5.1", "a2.1", "b6.1", "a3.1"]);
}

#[test]
fn clamps_zero_slots_to_one() {
    let mut bench = Bench::ready(0, 0, 1);
    check(bench.job(id('a', 1, 1), stream(1)), &["begin a1.1"]);
}

#[test]
fn limited_device_runs_one_member_job_without_queueing() {
    let limited = |bench: &mut Bench, origin, n, to| {
        bench.tell(Input::Job {
            network: None,
            sink: stream(to),
            job: Box::new(job(id(origin, n, 1))),
            limited: true,
        })
    };
    let mut bench = Bench::ready(2, 8, 9);
    check(limited(&mut bench, 'a', 1, 1), &["begin a1.1"]);
    check(limited(&mut bench, 'b', 1, 2), &["busy s2 1000"]);
    check(limited(&mut bench, 'a', 2, 3), &["busy s3 1000"]);
    assert_eq!(
        last_refusal(&bench),
        "its owner allows members only one request at a time"
    );
    bench.cancel(1, 1);
    // Local clients have priority: a member's job never takes a slot that a local job is waiting
    // for.
    let mut bench = Bench::ready(1, 8, 9);
    let own = JobId {
        origin: bench.on.actor.seed.me,
        ..id('a', 7, 1)
    };
    bench.job(own, stream(7));
    check(limited(&mut bench, 'b', 1, 2), &["busy s2 1000"]);
    let mut bench = Bench::ready(2, 8, 9);
    bench.job(own, stream(7));
    check(limited(&mut bench, 'b', 1, 2), &["begin b1.1"]);
}

#[test]
fn limits_unread_tokens_for_local_request() {
    let mut bench = Bench::ready(1, 0, 9);
    let (job, sink) = (id('a', 1, 1), proxy(1));
    let is_stepped = |bench: &Bench| {
        let steps = kernel::told!(&bench.effects, Message::Engine(_, Command::Step(_)) => ());
        steps.count() > 0
    };
    bench.job(job, sink);
    bench.began(job);
    let mut sent = 0;
    while is_stepped(&bench) && sent < 1_000 {
        bench.drew(&[job]);
        sent += 1;
    }
    assert_eq!(sent, 256);
    bench.tell(Input::Read { sink, tokens: 128 });
    assert!(is_stepped(&bench));
}

#[test]
fn split_model_serves_only_its_current_network() {
    use messages::NetworkId;
    use messages::ports::engine::Event;
    let [family, club] = [1, 2].map(|it| NetworkId([it; 32]));
    let mut bench = Bench::ready(4, 4, 4);
    bench.engine(Event::Network(family));
    for (n, network, is_taken) in [
        (1, Some(club), false),
        (2, Some(family), true),
        (3, None, true),
    ] {
        let lines = bench.tell(Input::Job {
            sink: stream(n),
            job: Box::new(resumed(id('a', n, 1), 0)),
            limited: false,
            network,
        });
        assert_eq!(
            lines.iter().any(|it| it.contains("begin")),
            is_taken,
            "{lines:?}"
        );
    }
    assert!(
        bench
            .engine(Event::Network(family))
            .iter()
            .all(|it| !it.contains("end"))
    );
    let moved = bench.engine(Event::Network(club));
    assert_eq!(
        moved.iter().filter(|it| it.contains("end")).count(),
        2,
        "{moved:?}"
    );
}
