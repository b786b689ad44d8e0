//! A job's lifecycle from arrival to final reply, including stalled sinks.

use super::*;
use messages::limits::TOKENS_MAX;

#[test]
fn accepted_carries_prompt_and_compute_digests() {
    let mut bench = Bench::ready(1, 4, 4);
    bench.job(id('a', 1, 4), stream(1));
    bench.began(id('a', 1, 4));
    let (_, reply) = bench.effects.iter().find_map(reply_of).unwrap();
    let JobReply::Accepted(accepted) = reply else {
        panic!("{reply:?}")
    };
    assert_eq!((accepted.attempt, accepted.prompt_tokens), (4, 2));
    assert_eq!(accepted.prompt, Digest([7; 32]));
    assert_eq!(accepted.compute, scripted::advert().compute);
}

#[test]
fn batches_concurrent_jobs_into_one_step() {
    let mut bench = Bench::ready(2, 4, 4);
    let (a, b) = (id('a', 1, 1), id('b', 1, 1));
    bench.job(a, stream(1));
    bench.job(b, stream(2));
    check(bench.began(a), &["accepted s1", "step a1.1"]);
    check(bench.began(b), &["accepted s2"]);
    check(bench.drew(&[a]), &["tokens s1 0", "step a1.1 b1.1"]);
    check(
        bench.drew(&[a, b]),
        &["tokens s1 1", "tokens s2 0", "step a1.1 b1.1"],
    );
    let end = bench.engine(drawn(a, Drawn::End(EndReason::Length)));
    check(end, &["done s1 length 2", "end a1.1", "step b1.1"]);
    let end = bench.engine(drawn(b, Drawn::End(EndReason::Stop)));
    check(end, &["done s2 stop 1", "end b1.1"]);
}

#[test]
fn ends_job_at_max_tokens() {
    let mut bench = Bench::ready(1, 4, 4);
    let a = id('a', 1, 1);
    let job = Job {
        max_tokens: Some(5),
        ..resumed(a, 3)
    };
    bench.ask(job, stream(1));
    bench.began(a);
    check(bench.drew(&[a]), &["tokens s1 3", "step a1.1"]);
    check(
        bench.drew(&[a]),
        &["tokens s1 4", "done s1 length 5", "end a1.1"],
    );
}

#[test]
fn job_resumed_at_max_tokens_ends_without_slot() {
    let mut bench = Bench::ready(1, 0, 1);
    bench.job(id('b', 1, 1), stream(9));
    for (max, tokens, line) in [(3, 3, "done s1 length 3"), (2, 3, "done s1 length 3")] {
        let job = Job {
            max_tokens: Some(max),
            ..resumed(id('a', 1, 2), tokens)
        };
        check(bench.ask(job, stream(1)), &[line]);
    }
}

#[test]
fn zero_token_job_ends_once_accepted() {
    let mut bench = Bench::ready(1, 4, 4);
    let a = id('a', 2, 1);
    let nothing = Job {
        max_tokens: Some(0),
        ..job(a)
    };
    check(bench.ask(nothing, stream(1)), &["begin a2.1"]);
    let ended = ["accepted s1", "done s1 length 0", "end a2.1"];
    check(bench.began(a), &ended);
}

#[test]
fn caps_answer_at_resume_log_capacity() {
    let mut bench = Bench::ready(1, 4, 4);
    let a = id('a', 1, 2);
    bench.ask(resumed(a, TOKENS_MAX - 1), stream(1));
    bench.began(a);
    let last = bench.drew(&[a]);
    check(
        last,
        &["tokens s1 131071", "done s1 length 131072", "end a1.2"],
    );
}

#[test]
fn rejects_job_for_unknown_model() {
    let mut bench = Bench::ready(1, 4, 4);
    let job = Job {
        model: ModelId([9; 32]),
        ..job(id('a', 1, 1))
    };
    check(bench.ask(job, stream(1)), &["nomodel s1"]);
    let (_, refused) = bench.on.actor.view().facts.pop().unwrap();
    assert_eq!(refused, "1; the last: the model is not served here");
}

#[test]
fn rejects_waiting_jobs_when_model_is_removed() {
    let mut bench = Bench::ready(1, 4, 4);
    bench.job(id('a', 1, 1), stream(1));
    bench.job(id('a', 2, 1), stream(2));
    check(bench.engine(ready_with_another()), &["nomodel s2"]);
    check(bench.began(id('a', 1, 1)), &["nomodel s1", "end a1.1"]);
}

#[test]
fn ignores_stale_or_unrelated_job_on_busy_sink() {
    let mut bench = Bench::ready(2, 4, 4);
    bench.job(id('a', 1, 2), stream(1));
    check(bench.job(id('a', 1, 1), stream(1)), &[]);
    check(bench.job(id('a', 7, 9), stream(1)), &[]);
    check(bench.began(id('a', 1, 2)), &["accepted s1", "step a1.2"]);
}

#[test]
fn resubmitted_job_ignores_token_from_cancelled_run() {
    let mut bench = Bench::ready(1, 4, 4);
    let a = id('a', 1, 1);
    bench.job(a, stream(1));
    bench.began(a);
    check(bench.cancel(1, 1), &["end a1.1"]);
    check(bench.job(a, stream(1)), &["begin a1.1"]);
    check(bench.began(a), &["accepted s1"]);
    check(bench.drew(&[a]), &["step a1.1"]);
    check(bench.drew(&[a]), &["tokens s1 0", "step a1.1"]);
}

#[test]
fn cancel_covers_earlier_attempts_on_same_sink_only() {
    let mut bench = Bench::ready(1, 4, 4);
    bench.job(id('a', 1, 2), stream(1));
    check(bench.cancel(1, 1), &[]);
    check(bench.cancel(7, 3), &[]);
    check(bench.cancel(1, 3), &["end a1.2", "step"]);
}

#[test]
fn watches_sink_until_job_ends() {
    let mut bench = Bench::ready(1, 4, 4);
    let sink = stream(1).address();
    bench.job(id('a', 1, 1), stream(1));
    assert!(bench.effects.contains(&Effect::Watch(sink)));
    bench.cancel(1, 1);
    assert!(bench.effects.contains(&Effect::Unwatch(sink)));
    check(bench.cancel(1, 1), &[]);
}

#[test]
fn skips_job_while_sink_is_full() {
    let (a, b) = (id('a', 1, 1), id('b', 1, 1));
    let mut bench = Bench::running(2, &[a, b]);
    bench.drew(&[a]);
    check(bench.tell(full(stream(1))), &[]);
    check(
        bench.drew(&[a, b]),
        &["tokens s1 1", "tokens s2 0", "step b1.1"],
    );
    check(bench.tell(has_room(stream(1))), &[]);
    check(bench.drew(&[b]), &["tokens s2 1", "step a1.1 b1.1"]);
}

#[test]
fn evicts_job_after_sink_is_full_for_thirty_seconds() {
    let a = id('a', 1, 1);
    let mut bench = Bench::running(1, &[a]);
    bench.job(id('b', 1, 1), stream(2));
    bench.tell(full(stream(1)));
    bench.drew(&[a]);
    let lines = bench.wait(29_900);
    assert!(lines.iter().all(|line| !line.starts_with("slow")));
    // A second report that the sink is full does not restart the timeout.
    bench.tell(full(stream(1)));
    bench.later(100);
    let lines = bench.wake();
    let over: Vec<&String> = lines
        .iter()
        .filter(|line| !line.starts_with("beacon") && !line.starts_with("waits"))
        .collect();
    assert_eq!(over[..3], ["slow s1", "end a1.1", "begin b1.1"]);
}

#[test]
fn ready_sink_resets_stall_timeout() {
    let a = id('a', 1, 1);
    let mut bench = Bench::running(1, &[a]);
    bench.drew(&[a]);
    for _ in 0..4 {
        bench.tell(full(stream(1)));
        bench.drew(&[a]);
        bench.wait(20_000);
        bench.tell(has_room(stream(1)));
    }
    let lines = bench.drew(&[a]);
    assert!(lines[0].starts_with("tokens s1"), "{lines:?}");
}

#[test]
fn ignores_returned_reply_from_earlier_attempt() {
    let mut bench = Bench::ready(1, 4, 4);
    bench.job(id('a', 1, 2), proxy(1));
    let refused = JobReply::Refused(Refused {
        attempt: 1,
        why: Refusal::TooSlow,
    });
    check(
        bench.returned(proxy(1).reply(refused), ReturnReason::Busy),
        &[],
    );
}

#[test]
fn sends_beacon_400_ms_after_last_reply() {
    let (a, b) = (id('a', 1, 1), id('b', 1, 1));
    let mut bench = Bench::running(1, &[a]);
    bench.job(b, stream(2));
    bench.later(300);
    bench.drew(&[a]);
    // The second job is queued.
    check(bench.wait(100), &["beacon s2 3", "waits s2"]);
    check(bench.wait(299), &[]);
    check(bench.wait(1), &["beacon s1 3"]);
    check(bench.wait(100), &["beacon s2 3", "waits s2"]);
}

#[test]
fn beacon_counter_advances_only_on_engine_progress() {
    let a = id('a', 1, 1);
    let mut bench = Bench::ready(1, 4, 4);
    bench.job(a, stream(1));
    check(bench.wait(400), &["beacon s1 1"]);
    bench.engine(Event::Beacon { steps: 10 });
    check(bench.wait(400), &["beacon s1 2"]);
    bench.engine(Event::Beacon { steps: 10 });
    check(bench.wait(400), &["beacon s1 2"]);
    bench.engine(Event::Beacon { steps: 11 });
    check(bench.wait(400), &["beacon s1 3"]);
    check(bench.wait(400), &["beacon s1 3"]);
}
