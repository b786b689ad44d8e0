//! A paused provider requests a handover, and keeps the job until another provider accepts it.

use super::*;
use messages::router::Loss;

fn cancels(effects: &[Effect], stream: u64) -> bool {
    let cancel = Message::Stream(StreamId(stream), stream::Command::Cancel);
    effects.contains(&Effect::Tell(cancel))
}

/// The first provider paused after three tokens, and the job has been sent to a second.
fn underway() -> Rig {
    let mut rig = Rig::streaming(peer(1), 3);
    rig.waits();
    assert!(rig.excludes(peer(1)));
    let effects = rig.routed(Ok(choice(peer(2))));
    assert!(!cancels(&effects, 1));
    rig.opened(2);
    rig
}

/// Sends tokens from the first attempt.
fn from_first(rig: &mut Rig, positions: std::ops::Range<u32>) -> Vec<Effect> {
    let (first, tokens) = (positions.start, positions.map(|at| scripted::token(5, at)));
    rig.reply(JobReply::Tokens(TokenBatch {
        attempt: 1,
        first,
        tokens: List::truncated(tokens),
    }))
}

fn first_ends(rig: &mut Rig, tokens: u32) -> Vec<Effect> {
    let (attempt, reason) = (1, EndReason::Stop);
    rig.reply(JobReply::End(End {
        attempt,
        reason,
        tokens,
    }))
}

#[track_caller]
fn is_whole(rig: &Rig, tokens: u32, providers: u32) {
    assert_eq!(rig.text, scripted::text(5, tokens));
    let (.., resumption) = rig.ended.clone().expect("an end").expect("an answer");
    assert_eq!(resumption.providers, providers);
    assert_eq!(rig.outcomes.len(), rig.jobs.len(), "one outcome for each");
}

#[test]
fn hands_over_once_new_provider_accepts() {
    let mut rig = underway();
    from_first(&mut rig, 3..5);
    assert_eq!(rig.text, scripted::text(5, 3), "they are held back");
    assert!(cancels(&rig.accept(), 1));
    from_first(&mut rig, 5..6);
    rig.stream_tokens(3..8);
    rig.end(EndReason::Stop, 8);
    is_whole(&rig, 8, 2);
    assert_eq!(rig.outcomes[0], (peer(1), Outcome::Lost(Loss::Leaving)));
}

#[test]
fn falls_back_on_any_handover_failure() {
    let failures: [fn(&mut Rig); 5] = [
        |rig| drop(rig.limit_reached()),
        |rig| drop(rig.refused(Refusal::Busy { retry_after_ms: 1 })),
        |rig| drop(rig.stream_ended()),
        |rig| drop(rig.waits()),
        |rig| drop(rig.wait(1_100)),
    ];
    for fail in failures {
        let mut rig = underway();
        from_first(&mut rig, 3..5);
        fail(&mut rig);
        assert_eq!(rig.text, scripted::text(5, 5));
        from_first(&mut rig, 5..8);
        first_ends(&mut rig, 8);
        is_whole(&rig, 8, 1);
    }
}

#[test]
fn falls_back_when_old_provider_finishes_or_fills_buffer() {
    let mut rig = underway();
    from_first(&mut rig, 3..5);
    assert!(cancels(&first_ends(&mut rig, 5), 2));
    is_whole(&rig, 5, 1);

    let mut rig = underway();
    rig.behind = true;
    let back = (3..).find(|at| cancels(&from_first(&mut rig, *at..at + 1), 2));
    let held = back.expect("a limit") as usize;
    assert!(held * 64 < crate::handover::HELD_BYTES_MAX);
    assert_eq!(rig.on.actor.answer.log().len() as usize, held + 1);
}

#[test]
fn handles_old_provider_or_client_loss_during_handover() {
    let mut rig = underway();
    rig.tell(Input::StreamEnded { attempt: 1 });
    rig.accept();
    rig.stream_tokens(3..4);
    rig.end(EndReason::Stop, 4);
    is_whole(&rig, 4, 2);

    let effects = underway().tell(Input::ClientGone);
    assert!(cancels(&effects, 1) && cancels(&effects, 2));
}

#[test]
fn failed_handovers_are_rate_limited_and_capped() {
    let mut rig = Rig::streaming(peer(1), 1);
    let mut tries = Vec::new();
    for half_second in 1..200 {
        rig.wait(500);
        from_first(&mut rig, half_second..half_second + 1);
        rig.query = None;
        rig.reply(JobReply::Waits(Waits { attempt: 1 }));
        if rig.query.is_some() {
            tries.push(half_second);
            rig.asked(peer(2));
            rig.refused(Refusal::Busy { retry_after_ms: 1 });
        }
    }
    assert_eq!(tries, [1, 11, 21, 31, 41, 51, 61, 71]);
    first_ends(&mut rig, 200);
    is_whole(&rig, 200, 1);
}

#[test]
fn keeps_old_provider_stream_opened_during_handover() {
    let mut rig = Rig::new(seed());
    rig.routed(Ok(choice(peer(1))));
    rig.accept();
    rig.waits();
    rig.asked(peer(2));
    assert!(!cancels(&rig.opened(1), 1));
    assert!(cancels(&rig.accept(), 1));
}
