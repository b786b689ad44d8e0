//! Random inputs in random order. The client must always see a prefix of the fault-free answer, and
//! all of it once the mesh recovers.

use super::{LOCAL, Rig, choice, peer, seed};
use kernel::{Effect, Entropy, scripted};
use messages::request_proxy::{Flow, Input, NotOpened, Seed};
use messages::router::{NoRoute, Via};
use messages::unserved::EngineError;
use messages::wire::{Beacon, End, JobReply};
use messages::{Address, DeviceId, EndReason, List, Micros, Refusal, StreamId, TokenBatch};

/// The answer's length in tokens.
const TOKENS: u32 = 30;
/// The sampling seed.
const DRAW: u64 = 5;

/// Outcome counts across all runs.
#[derive(Default, Debug)]
struct Seen {
    finished: u32,
    failed: u32,
    attempts_max: u32,
    healed: u32,
}

fn either<T>(entropy: &mut Entropy, one: T, other: T) -> T {
    if entropy.chance(500_000) { one } else { other }
}

fn provider(entropy: &mut Entropy) -> Via {
    match u8::try_from(entropy.below(4)).unwrap() {
        0 => LOCAL,
        n => peer(n),
    }
}

fn refusal(entropy: &mut Entropy) -> Refusal {
    match entropy.below(8) {
        0 => Refusal::NoModel,
        1 => Refusal::PromptMismatch,
        2 => Refusal::Draining,
        3 => Refusal::TooSlow,
        4 => Refusal::EngineFailed(EngineError::default()),
        5 => Refusal::NotAdmitted,
        _ => Refusal::Busy { retry_after_ms: 5 },
    }
}

/// Sends correct tokens that may overlap the log or leave a gap.
fn some_tokens(rig: &mut Rig, entropy: &mut Entropy, attempt: u32) -> Vec<Effect> {
    let have = rig.on.actor.answer.log().len();
    let first = match entropy.below(8) {
        0 => have + 1,
        1 => have.saturating_sub(2),
        2 => 0,
        _ => have,
    };
    let len = u32::try_from(entropy.below(5)).unwrap();
    let end = (first + len).min(TOKENS).max(first);
    let tokens = List::truncated((first..end).map(|at| scripted::token(DRAW, at)));
    rig.reply(JobReply::Tokens(TokenBatch {
        attempt,
        first,
        tokens,
    }))
}

/// Applies one random input.
fn step(rig: &mut Rig, entropy: &mut Entropy) {
    let n = rig.attempt();
    let attempt = n.saturating_sub(u32::from(entropy.chance(150_000)));
    let stream = StreamId(u64::from(attempt));
    drop(match entropy.below(24) {
        0..=4 if rig.query.is_some() => rig.routed(Ok(choice(provider(entropy)))),
        5 if rig.query.is_some() => {
            let busy = NoRoute::Busy { retry_after_ms: 9 };
            rig.routed(Err(either(entropy, NoRoute::NoneLeft, busy)))
        }
        6 | 7 => rig.tell(Input::Opened { attempt, stream }),
        8 => {
            let why = match entropy.below(5) {
                0 | 1 => NotOpened::Refused(refusal(entropy)),
                2 | 3 => NotOpened::Unanswered,
                _ => NotOpened::Full,
            };
            rig.tell(Input::NotOpened { attempt, why })
        }
        9..=11 if n > 0 => rig.accept(),
        12..=16 => some_tokens(rig, entropy, attempt),
        17 => {
            let steps = entropy.below(6);
            rig.reply(JobReply::Beacon(Beacon { attempt, steps }))
        }
        18 if n > 0 => rig.refused(refusal(entropy)),
        19 => rig.tell(Input::StreamEnded { attempt }),
        20 => {
            let worker = Address::Worker(DeviceId(0));
            rig.down(either(entropy, worker, Address::Stream(stream)))
        }
        21 => rig.flow(either(entropy, Flow::Full, Flow::Ready)),
        // The runtime may fire a stale deadline.
        22 if entropy.chance(500_000) => rig.deadline(),
        22 => {
            let end = End {
                attempt,
                reason: EndReason::Stop,
                tokens: TOKENS,
            };
            rig.reply(JobReply::End(end))
        }
        _ => rig.wait(1 + entropy.below(400)),
    });
}

/// Stops injecting faults: the first provider that is not excluded finishes the answer.
fn heal(rig: &mut Rig) {
    rig.flow(Flow::Ready);
    for _ in 0..60 {
        if rig.ended.is_some() {
            return;
        }
        rig.query = None;
        // Drop the current provider, so that the next query triggers a failover.
        rig.stream_ended();
        while rig.query.is_none() && rig.ended.is_none() {
            rig.wait(50);
        }
        let Some(query) = rig.query.clone() else {
            return;
        };
        let mut providers = (1..40).map(peer);
        let via = providers.find(|via| !query.exclude.contains(via)).unwrap();
        let before = rig.attempt();
        rig.routed(Ok(choice(via)));
        if rig.attempt() > before {
            rig.opened(rig.attempt());
            rig.accept();
            let from = u32::try_from(rig.job().resume.len()).unwrap();
            rig.stream_tokens(from..TOKENS);
            rig.end(EndReason::Stop, TOKENS);
        }
    }
}

fn check(draw: u64, seen: &mut Seen) {
    let mut entropy = Entropy::from_number(draw);
    let silence = Micros::from_secs(3_600);
    let mut rig = Rig::new(Seed {
        seed: Some(DRAW),
        silence,
        ..seed()
    });
    let whole = scripted::text(DRAW, TOKENS);
    for _ in 0..entropy.below(500) {
        step(&mut rig, &mut entropy);
        assert!(whole.starts_with(&rig.text), "seed {draw}: {:?}", rig.text);
        assert_eq!(rig.ended.is_some(), rig.stopped, "seed {draw}");
    }
    seen.healed += u32::from(rig.ended.is_none());
    heal(&mut rig);
    match rig.ended.clone() {
        Some(Ok((_, usage, resumption))) => {
            seen.finished += 1;
            assert_eq!(rig.text, whole, "seed {draw}");
            assert_eq!(usage.completion, TOKENS);
            assert!(resumption.exact && resumption.providers > 0);
        }
        Some(Err(_)) => seen.failed += 1,
        None => panic!("seed {draw}: it never ends, {:?}", rig.on.actor),
    }
    super::resume::spans(&rig);
    seen.attempts_max = seen.attempts_max.max(rig.attempt());
    let (outcomes, jobs) = (rig.outcomes.len(), rig.jobs.len());
    assert_eq!(outcomes, jobs, "seed {draw}: an attempt without an outcome");
}

#[test]
fn random_inputs_never_repeat_or_drop_tokens() {
    let mut seen = Seen::default();
    for draw in 0..3_000 {
        check(draw, &mut seen);
    }
    let every = seen.finished > 500 && seen.failed > 100 && seen.healed > 500;
    assert!(every && seen.attempts_max > 12, "{seen:?}");
}
