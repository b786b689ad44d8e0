//! Timeouts for suspecting, replacing and giving up on a provider.

use super::{Ended, LOCAL, Rig, choice, names, peer, seed};
use kernel::scripted;
use messages::request_proxy::{Failure, Input, Seed};
use messages::router::{Loss, NoRoute, Outcome, Via};
use messages::{EndReason, Micros, Refusal};

/// A faulty provider's behaviour in each 100 ms tick.
type Misbehaviour = fn(&mut Rig, u64);

/// Runs a request against providers that all behave as `misdeed`, routing to any that is not
/// excluded. Returns the end time in milliseconds and the result.
fn run(rig: &mut Rig, providers: &[Via], misdeed: Misbehaviour) -> (u64, Ended) {
    for tick in 0..7_000 {
        if rig.on.actor.phase.is_asked() {
            let free = providers.iter().find(|via| !rig.excludes(**via));
            rig.routed(free.copied().map(choice).ok_or(NoRoute::NoneLeft));
        }
        if rig.on.actor.phase.attempt().is_some() {
            misdeed(rig, tick);
        }
        if let Some(ended) = rig.ended.clone() {
            return (rig.on.now.mono.0 / 1_000, ended);
        }
        rig.wait(100);
    }
    panic!("it hangs")
}

fn check(providers: &[Via], misdeed: Misbehaviour, within: std::ops::RangeInclusive<u64>) -> Rig {
    let mut rig = Rig::new(seed());
    let (millis, ended) = run(&mut rig, providers, misdeed);
    assert!(within.contains(&millis), "{millis} ms: {ended:?}");
    assert!(ended.is_err(), "{ended:?}");
    rig
}

/// Accepts the job unless it is already accepted.
fn accept(rig: &mut Rig) {
    if rig.phase() == "Opening" {
        rig.accept();
    }
}

const MANY: [Via; 6] = [LOCAL, peer(1), peer(2), peer(3), peer(4), peer(5)];

#[test]
fn times_out_when_sole_provider_keeps_resetting() {
    let rig = check(
        &[peer(1)],
        |rig, _| {
            accept(rig);
            rig.stream_ended();
        },
        3_000..=3_200,
    );
    assert!(rig.attempt() >= 3, "it is asked again: {}", rig.attempt());
}

#[test]
fn times_out_when_sole_provider_makes_no_progress() {
    let misdeeds: [(&str, Misbehaviour); 7] = [
        ("silence", |rig, _| accept(rig)),
        ("a repeated promise", |rig, _| drop(rig.accept())),
        ("an engine that stands still", |rig, _| {
            accept(rig);
            rig.beacon(7);
        }),
        ("the same before it accepts", |rig, _| drop(rig.beacon(7))),
        // The engine advances once per attempt, then stalls.
        ("one step in each try", |rig, tick| {
            accept(rig);
            rig.beacon(if tick % 110 == 0 { 1 } else { 2 });
        }),
        ("empty tokens", |rig, _| {
            accept(rig);
            rig.tokens(0, Vec::new());
        }),
        // The token extends the deadline only the first time it arrives.
        ("a known token", |rig, _| {
            accept(rig);
            rig.scripted(0..1);
        }),
    ];
    for (what, misdeed) in misdeeds {
        for provider in [peer(1), LOCAL] {
            eprintln!("{what} of {provider:?}");
            let rig = check(&[provider], misdeed, 12_900..=13_400);
            assert_eq!(rig.attempt(), 2);
            assert_eq!(rig.outcomes, [(provider, Outcome::Lost(Loss::Silent)); 2]);
        }
    }
}

#[test]
fn accepted_and_first_beacon_do_not_extend_timeout() {
    // Neither Accepted nor the first beacon proves that the engine is advancing.
    let promises: [fn(&mut Rig); 2] = [|rig| drop(rig.accept()), |rig| drop(rig.beacon(7))];
    for promise in promises {
        let mut rig = Rig::new(seed());
        rig.asked(peer(1));
        rig.wait(900);
        promise(&mut rig);
        while rig.attempt() == 1 && rig.outcomes.is_empty() {
            if rig.phase() == "Suspecting" {
                rig.routed(Err(NoRoute::NoneLeft));
            }
            rig.wait(50);
        }
        assert_eq!(rig.on.now.mono.0 / 1_000, 10_000);
    }
}

#[test]
fn times_out_within_30s_when_all_providers_stall() {
    let rig = check(&MANY, |rig, _| accept(rig), 13_000..=31_000);
    assert!(rig.attempt() >= MANY.len() as u32, "all are asked");
    let busy: Misbehaviour = |rig, _| {
        accept(rig);
        rig.beacon(7);
    };
    check(&MANY, busy, 13_000..=31_000);
}

#[test]
fn unreachable_providers_do_not_exhaust_attempts() {
    let mut rig = Rig::new(seed());
    for n in 0..30 {
        rig.asked(peer(n));
        rig.silent();
        assert_eq!(rig.phase(), "Suspecting");
    }
    rig.accepted(peer(30));
    rig.scripted(0..1);
    rig.end(EndReason::Stop, 1);
    assert_eq!(rig.text, scripted::text(5, 1));
    // Uncounted attempts are limited too.
    let mut rig = Rig::new(seed());
    for n in 0..47 {
        rig.asked(peer(n));
        rig.silent();
    }
    assert_eq!(rig.on.actor.attempts.counted(), 16);
}

#[test]
fn busy_after_queueing_counts_as_attempt() {
    let rig = check(
        &MANY,
        |rig, tick| {
            rig.beacon(tick);
            if tick % 20 == 19 {
                rig.refused(Refusal::Busy { retry_after_ms: 1 });
            }
        },
        30_000..=40_000,
    );
    assert_eq!(rig.attempt(), 16);
}

#[test]
fn fails_over_when_engine_advances_without_tokens() {
    // The timeout is 10 s after Accepted and 60 s before it, doubled for the next provider.
    for (accepts, millis) in [(true, 10_000), (false, 60_000)] {
        let mut rig = Rig::new(seed());
        let mut steps = 0;
        for provider in 1..=2 {
            rig.asked(peer(provider));
            if accepts {
                rig.accept();
            }
            let begin = rig.on.now.mono;
            while rig.phase() != "Suspecting" {
                assert_eq!(rig.ended, None, "it is believed");
                rig.wait(200);
                steps += 1;
                rig.beacon(steps);
            }
            let suspected = rig.on.now.mono.since(begin).as_millis();
            assert_eq!(suspected, millis * u64::from(provider));
        }
        assert_eq!(rig.outcomes, [(peer(1), Outcome::Lost(Loss::Overdue))]);
    }
}

#[test]
fn does_not_suspect_slow_provider_sending_beacons() {
    let mut rig = Rig::streaming(peer(1), 0);
    for tick in 0..200 {
        rig.wait(400);
        rig.beacon(u64::from(tick));
        if tick % 20 == 19 {
            rig.scripted(tick / 20..tick / 20 + 1);
        }
        assert_eq!(rig.phase(), "Streaming");
    }
}

#[test]
fn waits_for_sole_active_engine_until_client_timeout() {
    let mut rig = Rig::new(seed());
    let (millis, ended) = run(&mut rig, &[peer(1)], |rig, tick| {
        accept(rig);
        rig.beacon(tick);
    });
    assert_eq!(ended, Err(Failure::DeadlineExceeded));
    assert_eq!((millis, rig.attempt()), (300_000, 1));
    // A late token is still accepted.
    let mut rig = Rig::streaming(peer(1), 0);
    for steps in 0..400 {
        rig.wait(200);
        rig.beacon(steps);
        if rig.phase() == "Suspecting" {
            rig.routed(Err(NoRoute::NoneLeft));
        }
    }
    rig.scripted(0..1);
    assert_eq!(rig.phase(), "Streaming");
    rig.end(EndReason::Stop, 1);
    assert_eq!(rig.text, scripted::text(5, 1));
}

#[test]
fn never_times_out_while_tokens_arrive() {
    // One token every eight seconds, from a provider that sends nothing else.
    let mut rig = Rig::new(seed());
    let (millis, ended) = run(&mut rig, &[peer(1)], |rig, tick| {
        accept(rig);
        if tick.is_multiple_of(80) {
            let at = u32::try_from(tick / 80).unwrap();
            rig.scripted(at..at + 1);
            if at == 75 {
                rig.end(EndReason::Stop, at + 1);
            }
        }
    });
    assert!(matches!(ended, Ok((EndReason::Stop, ..))), "{ended:?}");
    assert_eq!(millis, 600_000);
    // One token per minute counts as no progress.
    check(
        &[peer(1)],
        |rig, tick| {
            accept(rig);
            if tick % 600 == 5 {
                rig.scripted(0..1);
            }
        },
        13_000..=14_000,
    );
}

#[test]
fn long_prefill_does_not_use_up_search_timeout() {
    // The first attempt fails, the second fails after two minutes of prefill, the third succeeds.
    let mut rig = Rig::streaming(peer(1), 0);
    rig.stream_ended();
    rig.routed(Err(NoRoute::NoneLeft));
    rig.wait(200);
    rig.asked(peer(2));
    for steps in 0..300 {
        rig.wait(400);
        rig.beacon(steps);
        if rig.phase() == "Suspecting" {
            rig.routed(Err(NoRoute::NoneLeft));
        }
    }
    rig.stream_ended();
    assert_eq!((rig.phase(), rig.attempt()), ("Routing", 2));
    rig.accepted(peer(3));
    rig.stream_tokens(0..3);
    rig.end(EndReason::Stop, 3);
    assert_eq!(rig.text, scripted::text(5, 3));
}

/// Asserts that the `expected` effects occur after exactly `millis`.
fn after(rig: &mut Rig, millis: u64, expected: &str) {
    assert_eq!(names(&rig.wait(millis - 1)), "", "too early");
    assert_eq!(names(&rig.wait(1)), expected);
}

/// A request with enough tokens to establish the provider's pace.
fn streaming() -> Rig {
    Rig::streaming(peer(1), 20)
}

#[test]
fn allows_one_second_each_for_open_and_first_reply() {
    let mut rig = Rig::new(seed());
    rig.routed(Ok(choice(peer(1))));
    rig.wait(999);
    rig.opened(1);
    after(&mut rig, 1_000, "route");
    assert_eq!(rig.phase(), "Suspecting");
    for via in [LOCAL, peer(1)] {
        rig = Rig::new(seed());
        rig.routed(Ok(choice(via)));
        after(&mut rig, 1_000, "route");
    }
    // The stream finally opens, which clears the suspicion.
    rig.opened(1);
    assert_eq!(rig.phase(), "Opening");
}

#[test]
fn suspects_provider_after_eight_token_intervals() {
    let mut rig = Rig::streaming(peer(1), 0);
    for at in 0..20 {
        rig.wait(280);
        rig.scripted(at..at + 1);
    }
    after(&mut rig, 8 * 280, "route");
}

#[test]
fn advancing_beacons_defer_suspicion() {
    let mut rig = Rig::new(seed());
    rig.asked(peer(1));
    // A long queue and a long prompt.
    for steps in 1..40 {
        assert_eq!(names(&rig.wait(400)), "");
        rig.beacon(steps);
    }
    rig.accept();
    for steps in 40..60 {
        assert_eq!(names(&rig.wait(400)), "");
        rig.beacon(steps);
    }
    // The engine stalls, but its worker still replies.
    rig.wait(400);
    rig.beacon(59);
    rig.wait(400);
    rig.beacon(59);
    after(&mut rig, 200, "route");
    assert_eq!(rig.phase(), "Suspecting");
    rig.beacon(59);
    assert_eq!(rig.phase(), "Suspecting");
    rig.beacon(60);
    assert_eq!(rig.phase(), "Streaming");
}

#[test]
fn does_not_flap_between_slow_providers() {
    // Both providers take 1.5 s per token and send nothing in between.
    let mut rig = Rig::streaming(peer(1), 0);
    let mut at = 0;
    while at < 60 {
        let before = rig.attempt();
        for _ in 0..15 {
            rig.wait(100);
            let other = if rig.attempt().is_multiple_of(2) {
                peer(1)
            } else {
                peer(2)
            };
            if rig.phase() == "Suspecting" && !rig.excludes(other) {
                rig.routed(Ok(choice(other)));
            } else if rig.phase() == "Suspecting" {
                rig.routed(Err(NoRoute::NoneLeft));
            }
            if rig.attempt() != before {
                break;
            }
        }
        if rig.attempt() == before {
            rig.scripted(at..at + 1);
            at += 1;
        } else {
            rig.opened(rig.attempt());
            rig.accept();
        }
    }
    assert_eq!(rig.text, scripted::text(5, 60));
    assert!(rig.attempt() < 6, "{} attempts", rig.attempt());
}

#[test]
fn drains_replies_from_closed_stream() {
    let mut rig = streaming();
    rig.down(messages::Address::Stream(rig.stream()));
    rig.wait(49);
    rig.scripted(20..22);
    rig.end(EndReason::Stop, 22);
    assert_eq!(rig.text, scripted::text(5, 22));
    assert_eq!(rig.attempt(), 1);
}

#[test]
fn accepts_replies_before_opened_event() {
    let mut rig = Rig::new(seed());
    rig.routed(Ok(choice(peer(1))));
    rig.accept();
    rig.scripted(0..3);
    rig.opened(1);
    rig.stream_tokens(3..9);
    assert_eq!(rig.text, scripted::text(5, 9));
    assert_eq!(names(&rig.tell(Input::ClientGone)), "cancel quit");
}

#[test]
fn client_timeout_applies_in_every_phase() {
    let silence = Micros::from_millis(700);
    for phase in ["Routing", "Opening", "Streaming", "Suspecting"] {
        let mut rig = Rig::new(Seed { silence, ..seed() });
        if phase != "Routing" {
            rig.asked(peer(1));
        }
        if matches!(phase, "Streaming" | "Suspecting") {
            rig.accept();
        }
        if phase == "Suspecting" {
            // A provider with a known pace is suspected sooner.
            rig.stream_tokens(0..20);
        }
        rig.wait(499);
        assert_eq!(rig.phase(), phase);
        rig.wait(201);
        assert_eq!(rig.ended, Some(Err(Failure::DeadlineExceeded)), "{phase}");
    }
}
