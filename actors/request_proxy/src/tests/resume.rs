//! Failover at every token position and in every failure mode. The client must receive the same
//! text as in a fault-free run.

use super::{LOCAL, Rig, choice, lost, names, peer, seed};
use kernel::{Effect, scripted};
use messages::ports::gateway::Resumption;
use messages::request_proxy::{GaveUp, Input, Seed};
use messages::router::{Loss, Outcome};
use messages::unserved::EngineError;
use messages::wire::{Accepted, JobReply};
use messages::{
    Address, Compute, DeviceId, Digest, EndReason, Refusal, TokenBatch, TraceContext, Usage,
};
use std::collections::BTreeSet;

/// The answer's length. With the seeds below, some characters span a resume point.
const TOKENS: u32 = 40;

/// A name, the loss reported to the router, and a function that injects the fault.
type FailureMode = (&'static str, Loss, fn(&mut Rig, u32) -> Vec<Effect>);

const FAILURE_MODES: [FailureMode; 10] = [
    ("its stream ends", Loss::Severed, |rig, _| {
        rig.stream_ended()
    }),
    ("its stream goes down", Loss::Severed, |rig, _| {
        let effects = rig.down(Address::Stream(rig.stream()));
        assert_eq!(names(&effects), "", "its last replies may be on their way");
        rig.wait(50)
    }),
    (WORKER, Loss::Failed, |rig, _| {
        rig.down(Address::Worker(DeviceId(0)))
    }),
    ("it refuses", Loss::EngineFailed, |rig, _| {
        rig.refused(Refusal::EngineFailed(EngineError::default()))
    }),
    ("it unloads the model", Loss::NoModel, |rig, _| {
        rig.refused(Refusal::NoModel)
    }),
    ("it expels this node", Loss::NotAdmitted, |rig, _| {
        rig.refused(Refusal::NotAdmitted)
    }),
    ("it is silent", Loss::Overdue, |rig, _| rig.wait(1_000)),
    ("a gap", Loss::Broken, |rig, received| {
        rig.scripted(received + 1..received + 3)
    }),
    ("an early end", Loss::Broken, |rig, received| {
        rig.end(EndReason::Stop, received + 1)
    }),
    (
        "another answer",
        Loss::Broken,
        |rig, received| match received.checked_sub(1) {
            Some(last) => rig.tokens(last, vec![super::piece(9_999, b"other")]),
            None => rig.scripted(1..2),
        },
    ),
];
const WORKER: &str = "its worker goes down";

/// Loses the provider after `k` tokens, then finishes on another.
fn check(draw: u64, (way, loss, lose): FailureMode, k: u32) {
    let mut rig = Rig::new(Seed {
        seed: Some(draw),
        ..seed()
    });
    let first = if way == WORKER { LOCAL } else { peer(1) };
    rig.accepted(first);
    rig.stream_tokens(0..k);
    lose(&mut rig, k);
    let query = rig.query.as_ref().unwrap();
    assert_eq!((query.attempt, query.resumable), (2, k > 0));
    assert_eq!(query.prefer, Some(rig.compute).filter(|_| k > 0));
    assert_eq!(query.pinned, Some(scripted::model()));
    assert!(rig.excludes(first), "the lost one is asked for");
    rig.asked(peer(2));
    let old_tokens = (0..k + 5).map(|at| scripted::token(draw, at)).collect();
    late_replies(&mut rig, old_tokens);
    let job = rig.job();
    let resumed: Vec<_> = (0..k).map(|at| scripted::token(draw, at).id).collect();
    assert_eq!(*job.resume, *resumed);
    assert_eq!(job.expect.is_some(), k > 0);
    assert_eq!(job.sampling.seed, draw);
    assert_eq!(job.template_time, seed().arrived);
    rig.accept();
    rig.stream_tokens(k..TOKENS);
    rig.end(EndReason::Length, TOKENS);
    assert_eq!(rig.text, scripted::text(draw, TOKENS), "{way} at {k}");
    let usage = Usage {
        prompt: scripted::prompt(&seed().prompt).1,
        completion: TOKENS,
        cached: 0,
    };
    let resumption = Resumption {
        providers: u32::from(k > 0) + u32::from(k < TOKENS),
        exact: true,
    };
    let ended = (EndReason::Length, usage, resumption);
    assert_eq!(rig.finished(), ended, "{way} at {k}");
    assert!(rig.stopped);
    let lost = (first, Outcome::Lost(loss));
    assert_eq!(rig.outcomes, [lost, (peer(2), Outcome::Served)]);
}

/// Delivers late replies from the lost provider.
fn late_replies(rig: &mut Rig, tokens: Vec<messages::TokenPiece>) {
    let (attempt, first) = (rig.attempt() - 1, 0);
    let tokens = messages::List::truncated(tokens);
    let late = JobReply::Tokens(TokenBatch {
        attempt,
        first,
        tokens,
    });
    assert_eq!(names(&rig.reply(late)), "");
    assert_eq!(names(&rig.tell(Input::StreamEnded { attempt })), "");
    assert_eq!(names(&rig.opened(attempt)), "cancel");
}

#[test]
fn failover_is_lossless_at_every_token() {
    let (mut inside, mut between) = (0, 0);
    for draw in 0..6 {
        for k in 0..=TOKENS {
            let bytes: Vec<u8> = (0..k)
                .flat_map(|at| scripted::token(draw, at).bytes.to_vec())
                .collect();
            match std::str::from_utf8(&bytes) {
                Ok(_) => between += 1,
                Err(_) => inside += 1,
            }
            for way in FAILURE_MODES {
                check(draw, way, k);
            }
        }
    }
    assert!(inside > 5 && between > 5, "{inside}, {between}");
}

#[test]
fn mixed_compute_digests_mark_answer_inexact() {
    let mut rig = Rig::new(seed());
    let usual = rig.compute;
    rig.compute.digest = Digest::of("another", &[]);
    rig.accepted(peer(1));
    rig.stream_tokens(0..4);
    rig.stream_ended();
    // Prefer the `Compute` from the first provider's `Accepted`, not from its advert.
    assert_eq!(rig.query.as_ref().unwrap().prefer, Some(rig.compute));
    rig.compute = usual;
    rig.accepted(peer(2));
    rig.stream_tokens(4..8);
    rig.end(EndReason::Stop, 8);
    let (providers, exact) = (2, false);
    assert_eq!(rig.finished().2, Resumption { providers, exact });
}

#[test]
fn non_resumable_job_retries_only_before_first_token() {
    for received in 0..3 {
        let mut rig = Rig::new(seed());
        rig.compute.resumable = false;
        rig.accepted(peer(1));
        rig.stream_tokens(0..received);
        rig.query = None;
        rig.stream_ended();
        if received == 0 {
            assert!(rig.query.is_some(), "it could begin again");
        } else {
            assert_eq!(rig.query, None);
            assert_eq!(rig.ended, lost(1, GaveUp::NotResumable));
        }
    }
}

#[test]
fn waits_for_stalled_non_resumable_provider() {
    let mut rig = Rig::new(seed());
    rig.compute.resumable = false;
    rig.accepted(peer(1));
    rig.stream_tokens(0..2);
    assert_eq!(names(&rig.wait(9_000)), "");
    rig.stream_tokens(2..4);
    assert_eq!(rig.text, scripted::text(5, 4));
    assert_eq!(names(&rig.wait(10_000)), "cancel fail");
}

#[test]
fn excludes_provider_accepting_incompatible_resume() {
    for (prompt, resumable) in [
        (Digest([1; 32]), true),
        (scripted::prompt(&seed().prompt).0, false),
    ] {
        let mut rig = Rig::streaming(peer(1), 2);
        rig.stream_ended();
        rig.asked(peer(2));
        let compute = Compute {
            resumable,
            ..rig.compute
        };
        let accepted = Accepted {
            attempt: 2,
            prompt,
            prompt_tokens: 3,
            compute,
        };
        let did = rig.reply(JobReply::Accepted(accepted));
        assert_eq!(names(&did), "cancel route");
        rig.wait(2_500);
        assert!(rig.excludes(peer(2)));
    }
}

#[test]
fn skips_providers_unable_to_resume() {
    let mut rig = Rig::streaming(peer(1), 2);
    rig.stream_ended();
    let mut plain = choice(peer(2));
    plain.advert.compute.resumable = false;
    let mut other_model = choice(peer(2));
    other_model.advert.model.0[0] ^= 1;
    for unfit in [plain, other_model, choice(peer(1))] {
        assert_eq!(names(&rig.routed(Ok(unfit))), "");
        rig.wait(200);
    }
    rig.asked(peer(2));
}

#[test]
fn completes_when_only_end_frame_is_lost() {
    let lost: [fn(&mut Rig) -> Vec<kernel::Effect>; 2] = [Rig::stream_ended, |rig| rig.wait(1_000)];
    for lose in lost {
        let mut rig = Rig::limited(TOKENS);
        rig.accepted(peer(1));
        rig.stream_tokens(0..TOKENS);
        lose(&mut rig);
        assert_eq!(rig.text, scripted::text(5, TOKENS));
        assert_eq!(rig.finished().0, EndReason::Length);
    }
}

#[test]
fn zero_token_answer_completes_once_accepted() {
    let mut rig = Rig::limited(0);
    rig.asked(peer(1));
    rig.stream_ended();
    assert_eq!((&rig.ended, rig.begun), (&None, false));
    rig.accepted(peer(2));
    rig.stream_ended();
    assert!(rig.begun && rig.text.is_empty());
    let (reason, usage, _) = rig.finished();
    assert_eq!((reason, usage.completion), (EndReason::Length, 0));
}

#[test]
fn truncates_output_beyond_max_tokens() {
    let mut rig = Rig::limited(6);
    rig.accepted(peer(1));
    assert_eq!(names(&rig.scripted(0..9)), "text cancel end");
    assert_eq!(rig.text, scripted::text(5, 6));
    assert_eq!(rig.finished().1.completion, 6);
}

#[test]
fn reuses_random_seed_across_attempts() {
    let mut rig = Rig::new(Seed {
        seed: None,
        ..seed()
    });
    rig.accepted(peer(1));
    rig.stream_ended();
    rig.asked(peer(2));
    assert_eq!(rig.jobs[0].1.sampling, rig.jobs[1].1.sampling);
    assert_ne!(rig.jobs[0].1.sampling.seed, 0);
}

#[test]
fn reports_cached_tokens_from_first_provider() {
    let mut rig = Rig::new(seed());
    let prompt = scripted::prompt(&seed().prompt).1;
    rig.accepted(peer(1));
    rig.reused(prompt + 7);
    rig.stream_tokens(0..3);
    rig.stream_ended();
    rig.accepted(peer(2));
    rig.reused(0);
    rig.stream_tokens(3..TOKENS);
    rig.end(EndReason::Length, TOKENS);
    let (_, usage, _) = rig.finished();
    // The provider cannot have cached more tokens than the prompt has.
    assert_eq!((usage.cached, usage.prompt), (prompt, prompt));
}

/// Returns the jobs' span ids, asserting that they are distinct and in the request's trace.
pub(super) fn spans(rig: &Rig) -> Vec<String> {
    let of = rig.on.actor.request.seed().trace;
    let mut seen = BTreeSet::from([of.parent_id().to_string()]);
    let spans = rig.jobs.iter().map(|(_, job)| {
        assert_eq!(job.trace.under(1), of.under(1), "another trace, or flags");
        let span = job.trace.parent_id().to_string();
        assert!(seen.insert(span.clone()), "a span of another attempt");
        span
    });
    spans.collect()
}

#[test]
fn span_ids_are_independent_of_client_trace() {
    let drawn = |trace| {
        let mut rig = Rig::new(Seed { trace, ..seed() });
        rig.asked(peer(1));
        rig.stream_ended();
        rig.asked(peer(2));
        spans(&rig)
    };
    let trace = seed().trace;
    assert_eq!(drawn(trace), drawn(trace));
    let other = TraceContext::new([0x4b; 16], [0xf0; 8], 0).unwrap();
    assert_eq!(drawn(trace), drawn(other), "a client has no part in it");
}

#[test]
fn discards_upstream_usage_after_failover() {
    let counted = Usage {
        prompt: 1_234,
        completion: 56,
        cached: 7,
    };
    for is_lost in [false, true] {
        let mut rig = Rig::new(seed());
        rig.asked(peer(1));
        rig.accept();
        rig.usage(counted);
        if is_lost {
            rig.stream_ended();
            rig.asked(peer(2));
            rig.accept();
        }
        rig.stream_tokens(0..2);
        rig.end(EndReason::Stop, 2);
        let usage = rig.finished().1;
        assert_eq!(
            (usage == counted, usage.completion == 2),
            (!is_lost, is_lost)
        );
    }
}
