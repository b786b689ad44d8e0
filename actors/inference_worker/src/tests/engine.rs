//! Engine failures, hangs, crashes and recovery.

use super::*;
use messages::NetworkId;

fn with_jobs() -> Bench {
    let mut bench = Bench::running(1, &[id('a', 1, 1)]);
    bench.job(id('b', 1, 1), stream(2));
    bench
}

#[test]
fn engine_failure_discards_step_in_flight() {
    let mut bench = with_jobs();
    bench.engine(failed());
    bench.engine(ready());
    bench.job(id('c', 1, 1), stream(3));
    check(bench.began(id('c', 1, 1)), &["accepted s3", "step c1.1"]);
    check(bench.drew(&[id('a', 1, 1)]), &[]);
    check(bench.drew(&[id('c', 1, 1)]), &["tokens s3 0", "step c1.1"]);
}

#[test]
fn replies_busy_while_engine_restarts() {
    let mut bench = with_jobs();
    bench.down(Address::Engine(DEVICE), Exit::Killed);
    check(bench.job(id('c', 1, 1), stream(3)), &["busy s3 1000"]);
}

#[test]
fn retries_parked_engine_after_ten_seconds() {
    let mut bench = with_jobs();
    let lines = bench.down(
        Address::Engine(DEVICE),
        Exit::StartFailed("no device".to_owned()),
    );
    check(lines, &["failed s1", "failed s2"]);
    check(bench.job(id('c', 1, 1), stream(3)), &["failed s3"]);
    let attach = Message::Engine(DEVICE, Command::Attach);
    bench.returned(attach, ReturnReason::StartFailed);
    check(bench.wait(9_999), &[]);
    check(bench.wait(1), &["attach"]);
}

#[test]
fn hung_engine_times_out_after_thirty_seconds() {
    let mut bench = with_jobs();
    bench.drew(&[id('a', 1, 1)]);
    bench.wait(29_000);
    check(bench.engine(Event::Beacon { steps: 1 }), &[]);
    check(silent(bench.wait(29_999)), &[]);
    let lines = silent(bench.wait(1));
    check(lines, &["failed s1", "end a1.1", "failed s2", "attach"]);
    check(bench.drew(&[id('a', 1, 1)]), &[]);
    bench.engine(ready());
    check(bench.job(id('c', 1, 1), stream(3)), &["begin c1.1"]);
}

#[test]
fn new_jobs_do_not_reset_engine_timeout() {
    let mut bench = Bench::ready(2, 4, 9);
    bench.job(id('a', 1, 1), stream(1));
    for n in 2..=30 {
        let lines = bench.job(id('b', n, 1), stream(n));
        assert!(lines.contains(&format!("begin b{n}.1")), "{lines:?}");
        bench.wait(1_000);
        bench.cancel(n, 1);
    }
    let lines = bench.wait(1_000);
    assert!(lines.contains(&"failed s1".to_owned()), "{lines:?}");
}

#[test]
fn later_prompts_do_not_reset_step_timeout() {
    let mut bench = Bench::ready(2, 4, 9);
    bench.job(id('a', 1, 1), stream(1));
    bench.began(id('a', 1, 1));
    for n in 2..=30 {
        bench.job(id('b', n, 1), stream(n));
        bench.began(id('b', n, 1));
        bench.cancel(n, 1);
        check(silent(bench.wait(1_000)), &[]);
    }
    let lines = bench.wait(1_000);
    assert!(lines.contains(&"failed s1".to_owned()), "{lines:?}");
}

#[test]
fn advertises_loading_model_and_replies_busy() {
    let of_coming = |n| Job {
        model: COMING,
        ..job(id('a', n, 1))
    };
    let mut bench = Bench::started(1, 4, 9);
    bench.tell(Input::Attach(NetworkId([1; 32])));
    check(bench.ask(of_coming(1), stream(1)), &["busy s1 1000"]);
    // The model is advertised to members, but not to the local router.
    assert_eq!(bench.engine(loading())[..2], ["local 0 0+0", "models 1"]);
    check(bench.ask(of_coming(2), stream(2)), &["busy s2 1000"]);
    // Another model becomes ready first.
    bench.engine(ready());
    assert_eq!(bench.engine(loading())[..2], ["local 1 0+0", "models 2"]);
    check(bench.ask(of_coming(3), stream(3)), &["busy s3 1000"]);
    check(bench.job(id('a', 4, 1), stream(4)), &["begin a4.1"]);
    // The load fails.
    bench.engine(ready());
    check(bench.ask(of_coming(5), stream(5)), &["nomodel s5"]);
    // A failed engine retries the load.
    bench.engine(failed());
    bench.engine(loading());
    check(bench.ask(of_coming(6), stream(6)), &["busy s6 1000"]);
}

#[test]
fn replies_busy_while_model_waits_for_helper() {
    let Event::Loading { models } = loading() else {
        unreachable!()
    };
    let of_coming = |n| Job {
        model: COMING,
        ..job(id('a', n, 1))
    };
    let mut bench = Bench::started(1, 4, 9);
    bench.engine(Event::Waiting(Some(models[0].clone().into())));
    bench.engine(failed());
    check(bench.ask(of_coming(1), stream(1)), &["busy s1 1000"]);
    bench.engine(Event::Waiting(None));
    assert_ne!(bench.ask(of_coming(2), stream(2))[0], "busy s2 1000");
}

/// Filters out `beacon` and `waits` lines.
fn silent(lines: Vec<String>) -> Vec<String> {
    let is_sign = |line: &String| line.starts_with("beacon") || line.starts_with("waits");
    lines.into_iter().filter(|line| !is_sign(line)).collect()
}

#[test]
fn detects_hung_engine_when_all_jobs_are_cancelled() {
    let mut bench = Bench::ready(2, 4, 9);
    for n in 1..=3 {
        bench.job(id('a', n, 1), stream(n));
        check(silent(bench.wait(9_999)), &[]);
        bench.cancel(n, 1);
    }
    // No jobs are left, but the timeout still runs from the first unanswered prompt.
    check(silent(bench.wait(2)), &[]);
    check(bench.wait(1), &["attach"]);
    check(bench.job(id('b', 1, 1), stream(9)), &["failed s9"]);
}

#[test]
fn probes_engine_once_after_abandoned_prefill() {
    let mut bench = Bench::ready(1, 4, 9);
    bench.job(id('a', 1, 1), stream(1));
    let cancel = |sink| Input::Cancel { sink, attempt: 1 };
    check(bench.tell(cancel(stream(1))), &["end a1.1", "step"]);
    check(bench.engine(Event::Stepped(Vec::new())), &[]);
    check(bench.wait(600_000), &[]);
    // The reply to a later job also proves liveness.
    bench.job(id('a', 2, 1), stream(2));
    bench.job(id('b', 1, 1), stream(3));
    check(bench.tell(cancel(stream(2))), &["end a2.1", "begin b1.1"]);
    check(bench.began(id('b', 1, 1)), &["accepted s3", "step b1.1"]);
    check(bench.tell(cancel(stream(3))), &["end b1.1"]);
    check(bench.drew(&[id('b', 1, 1)]), &[]);
    check(bench.wait(600_000), &[]);
}

#[test]
fn does_not_probe_after_rejected_or_returned_prompt() {
    let mut bench = Bench::ready(1, 4, 9);
    let a = id('a', 1, 1);
    bench.job(a, stream(1));
    let rejected = Event::Rejected {
        job: a,
        why: unsupported(),
    };
    check(bench.engine(rejected), &["unsupported s1", "end a1.1"]);
    bench.job(a, stream(1));
    let begin = Message::Engine(DEVICE, Command::Begin(Box::new(job(a))));
    let lines = bench.returned(begin, ReturnReason::Busy);
    check(lines, &["failed s1", "end a1.1"]);
    check(bench.wait(600_000), &[]);
}

#[test]
fn ignores_unknown_and_duplicate_step_results() {
    let (mut bench, a) = (with_jobs(), id('a', 1, 1));
    check(bench.drew(&[id('z', 1, 1)]), &[]);
    check(bench.drew(&[a, a]), &["tokens s1 0", "step a1.1"]);
}

fn split_with(helper: char) -> Event {
    let mut advert = scripted::advert();
    advert.details.split.helpers = List::truncated([node(helper)]);
    Event::Ready {
        models: List::truncated([advert]),
    }
}

#[test]
fn reports_helpers_and_enforces_job_scope() {
    let mut bench = Bench::ready(2, 4, 9);
    bench.engine(split_with('h'));
    let only = |n, nodes: [char; 2]| {
        let mut job = job(id('a', n, 1));
        job.options.scope.computers = Some(List::truncated(nodes.map(node)));
        job
    };
    check(bench.ask(only(1, ['m', 'x']), stream(1)), &["nomodel s1"]);
    check(bench.ask(only(2, ['m', 'h']), stream(2)), &["begin a2.1"]);
    assert!(bench.began(id('a', 2, 1)).contains(&"helpers s2 1".into()));
    bench.job(id('b', 1, 1), stream(3));
    let mut lines = bench.drew(&[id('a', 2, 1)]);
    lines.extend(bench.began(id('b', 1, 1)));
    lines.extend(bench.engine(split_with('x')));
    assert!(lines.contains(&"nomodel s2".into()) && lines.contains(&"accepted s3".into()));
    assert!(lines.contains(&"helpers s3 1".into()));
}
