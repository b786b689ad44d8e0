//! The usage reports that a member job's meter sends to the lender.

use super::{NOON, answer_of};
use kernel::scripted;
use lending::{Denial, Meter, Used};
use messages::lender::Input;
use messages::wire::cache::Follow;
use messages::wire::prefill::Assignment;
use messages::wire::{Accepted, End, JobReply, Progress, Reused, UsageReport};
use messages::{
    Compute, Digest, EndReason, JobId, List, Micros, NodeId, RequestId, StreamId, Token, TokenBatch,
};

fn meter() -> Meter {
    let (origin, request) = (NodeId([2; 32]), RequestId { boot: 1, n: 1 });
    let job = scripted::job(JobId {
        origin,
        request,
        attempt: 1,
    });
    Meter::new(StreamId(1), (super::NETWORK, origin), &"Carla".into(), &job)
}

const ACCEPTED: JobReply = JobReply::Accepted(Accepted {
    attempt: 1,
    prompt: Digest([0; 32]),
    prompt_tokens: 0,
    compute: Compute {
        digest: Digest([0; 32]),
        resumable: true,
    },
});

fn token(first: u32) -> JobReply {
    JobReply::Tokens(TokenBatch {
        attempt: 1,
        first,
        tokens: List::truncated([scripted::token(7, first)]),
    })
}

#[test]
fn reports_tokens_in_batches_exactly_once() {
    // Microseconds per token for 1,000 tokens, and the expected reports, including the first and
    // last.
    for (pace, expected) in [(1, 5), (20_000, 21)] {
        let mut meter = meter();
        let mut inputs = Vec::from_iter(meter.follow(NOON, &ACCEPTED, false).report);
        for n in 0..1_000 {
            let now = NOON + Micros(pace * u64::from(n));
            inputs.extend(meter.follow(now, &token(n), false).report);
        }
        inputs.extend(meter.finish());
        assert_eq!(meter.finish(), None);
        let mut total = Used::default();
        for input in &inputs {
            let Input::Report(report) = input else {
                panic!("{input:?}")
            };
            total.add(report.used);
        }
        assert_eq!((total, inputs.len()), (answer_of(1_000), expected));
    }
}

#[test]
fn pause_rejects_queued_job_and_migrates_running_job() {
    let mut meter = meter();
    assert_eq!(meter.refuse_if_held(&ACCEPTED, false), None);
    let refusal = meter.refuse_if_held(&ACCEPTED, true);
    assert!(matches!(refusal, Some(JobReply::Refused(_))));

    meter.follow(NOON, &ACCEPTED, false);
    assert_eq!(meter.refuse_if_held(&token(0), true), None);
    assert_eq!(meter.refuse(Denial::Paused), None);
    let asks = [0, 999, 1_000].map(|millis| {
        let metered = meter.follow(NOON + Micros::from_millis(millis), &token(0), true);
        metered.request_to_move.is_some()
    });
    assert_eq!(asks, [true, false, true]);
}

#[test]
fn server_usage_raises_estimate_without_double_counting() {
    let mut meter = meter();
    let usage = messages::Usage {
        prompt: 1_234,
        completion: 56,
        cached: 0,
    };
    let counted = JobReply::Usage(UsageReport { attempt: 1, usage });
    let replies = [ACCEPTED, token(0), counted, token(1)];
    let reports = replies.map(|reply| meter.follow(NOON, &reply, false).report);
    let mut total = Used::default();
    for input in reports.into_iter().flatten().chain(meter.finish()) {
        let Input::Report(report) = input else {
            panic!("{input:?}")
        };
        total.add(report.used);
    }
    assert_eq!((total.prompt_tokens, total.answer_tokens), (1_234, 56));
}

fn follower(follow: Follow) -> Meter {
    let (origin, request, attempt) = (NodeId([2; 32]), RequestId { boot: 1, n: 1 }, 1);
    let mut job = scripted::job(JobId {
        origin,
        request,
        attempt,
    });
    job.options.transfer.follow = Some(follow);
    Meter::new(StreamId(1), (super::NETWORK, origin), &"Carla".into(), &job)
}

#[test]
fn charges_follower_only_for_uncopied_tokens() {
    let (mut meter, attempt) = (follower(Follow::Move), 1);
    for reply in [
        ACCEPTED,
        JobReply::Reused(Reused {
            attempt,
            tokens: 4_000,
        }),
        JobReply::Progress(Progress {
            attempt,
            tokens: 4_100,
        }),
    ] {
        assert_eq!(meter.follow(NOON, &reply, false).report, None);
    }
    let Some(Input::Report(report)) = meter.finish() else {
        panic!("no report")
    };
    assert_eq!((report.used.requests, report.used.prompt_tokens), (0, 100));
}

#[test]
fn standby_is_not_charged_and_ends_on_pause() {
    let mut meter = follower(Follow::Standby);
    let report = meter.follow(NOON, &ACCEPTED, false).report;
    assert!(matches!(report, Some(Input::Close(_))), "{report:?}");
    let refusal = meter.refuse_if_held(&ACCEPTED, true);
    assert!(matches!(refusal, Some(JobReply::Refused(_))));
    assert_eq!(meter.finish(), None);
}

#[test]
fn helper_is_charged_only_if_no_provider_counts_the_prompt() {
    let (origin, request, attempt) = (NodeId([2; 32]), RequestId { boot: 1, n: 1 }, 1);
    for (target, expected) in [(origin, Some(600)), (NodeId([3; 32]), None)] {
        let mut job = scripted::job(JobId {
            origin,
            request,
            attempt,
        });
        job.options.transfer.follow = Some(Follow::Standby);
        job.options.assignment = Some(Assignment {
            target,
            token: Token(1),
            batch: 128,
            depth: 128,
        });
        let mut meter = Meter::new(StreamId(1), (super::NETWORK, origin), &"Carla".into(), &job);
        for reply in [
            ACCEPTED,
            JobReply::Progress(Progress {
                attempt,
                tokens: 600,
            }),
        ] {
            _ = meter.follow(NOON, &reply, false);
        }
        let end = JobReply::End(End {
            attempt,
            reason: EndReason::Length,
            tokens: 0,
        });
        let tokens = meter.follow(NOON, &end, false).report.map(|it| {
            let Input::Report(report) = it else {
                panic!("{it:?}")
            };
            report.used.prompt_tokens
        });
        assert_eq!(tokens, expected);
    }
}
