//! Long prompts at honest and dishonest providers, and previews of tool calls.

use super::*;
use gateway::Interim;
use messages::router::Loss;

/// A request of 12,000 tokens.
fn unrouted() -> Rig {
    let prompt = Prompt::Raw("word".repeat(12_000).into());
    let silence = Micros::from_secs(4_200);
    Rig::new(Seed {
        prompt,
        silence,
        ..seed()
    })
}

fn long() -> Rig {
    let mut rig = unrouted();
    rig.accepted(peer(1));
    rig
}

/// The provider's engine works for so many seconds, and reports these counts. Returns the second in
/// which it is suspected.
fn works(rig: &mut Rig, seconds: u32, read: impl Fn(u32) -> Option<u32>) -> Option<u32> {
    (1..=seconds).find(|second| {
        for _ in 0..2 {
            rig.wait(500);
            rig.beacon(rig.on.now.mono.0);
        }
        if let Some(tokens) = read(*second) {
            rig.progress(tokens);
        }
        rig.phase() != "Streaming"
    })
}

#[test]
fn a_prompt_that_advances_outlasts_every_deadline() {
    let mut rig = long();
    assert_eq!(works(&mut rig, 5_999, |second| Some(2 * second)), None);
    rig.scripted(0..2);
    assert_eq!((rig.attempt(), rig.text.is_empty()), (1, false));
}

#[test]
fn a_provider_that_freezes_while_it_reads_is_suspected_after_a_second() {
    let mut rig = long();
    works(&mut rig, 100, |second| Some(40 * second));
    rig.wait(999);
    assert_eq!(rig.phase(), "Streaming");
    rig.wait(1);
    assert_eq!(rig.phase(), "Suspecting");
}

/// The first provider stalls at 4,000 tokens, and a second one has accepted the job.
fn stalled() -> Rig {
    let mut rig = long();
    works(&mut rig, 100, |second| Some(40 * second));
    rig.wait(1_000);
    rig.accepted(peer(2));
    assert_eq!(rig.outcomes, []);
    rig
}

fn first_reads(rig: &mut Rig, tokens: u32) {
    let progress = messages::wire::latest::Progress { attempt: 1, tokens };
    rig.reply(JobReply::Progress(progress));
}

#[test]
fn a_prompt_returns_to_a_stalled_provider_only_while_that_is_ahead() {
    for (first, second, returns) in [(4_040, 50, true), (4_000, 50, false), (4_040, 5_000, false)] {
        let mut rig = stalled();
        rig.progress(second);
        first_reads(&mut rig, first);
        let left = returns.then_some((peer(2), Outcome::Lost(Loss::Queued)));
        assert_eq!(rig.outcomes, Vec::from_iter(left));
    }
}

#[test]
fn only_the_next_token_brings_an_answer_back_to_a_stalled_provider() {
    for (first, left) in [(2, None), (3, Some(peer(2))), (4, Some(peer(1)))] {
        let mut rig = long();
        rig.stream_tokens(0..3);
        rig.wait(1_000);
        rig.accepted(peer(2));
        let tokens = List::truncated([scripted::token(5, first)]);
        rig.reply(JobReply::Tokens(TokenBatch {
            attempt: 1,
            first,
            tokens,
        }));
        assert_eq!(rig.outcomes.pop().map(|it| it.0), left);
        assert_eq!(rig.text, scripted::text(5, 3 + u32::from(first == 3)));
    }
}

#[test]
fn a_stalled_provider_is_released_after_ten_seconds_or_at_the_first_token() {
    let (mut waited, mut answered) = (stalled(), stalled());
    works(&mut waited, 10, Some);
    answered.scripted(0..1);
    for mut rig in [waited, answered] {
        first_reads(&mut rig, 9_000);
        assert_eq!(rig.outcomes, [(peer(1), Outcome::Lost(Loss::Overdue))]);
    }
}

#[test]
fn a_provider_that_reports_nothing_gets_the_time_of_a_slow_computer() {
    assert_eq!(works(&mut long(), 3_000, |_| None), Some(2_079));
    // Half of a client's five minutes are left for another provider.
    let mut rig = Rig::new(Seed {
        prompt: long().job().prompt.clone(),
        ..seed()
    });
    rig.accepted(peer(1));
    assert_eq!(works(&mut rig, 300, |_| None), Some(150));
}

#[test]
fn an_upstream_server_gets_that_time_before_it_accepts() {
    let (mut rig, mut upstream) = (unrouted(), choice(LOCAL));
    upstream.advert.compute.resumable = false;
    rig.routed(Ok(upstream));
    assert_eq!(works(&mut rig, 3_000, |_| None), Some(2_079));
}

#[test]
fn a_long_conversation_keeps_its_place_in_a_queue_for_longer() {
    let mut rig = unrouted();
    rig.asked(peer(1));
    rig.waits();
    assert_eq!(works(&mut rig, 3_000, |_| None), Some(240));
}

#[test]
fn counts_that_do_not_rise_or_pass_the_end_buy_no_time() {
    let lies: [fn(u32) -> u32; 4] = [|_| 11_999, |n| 12_000 - n, |n| 12_000 + n, |_| u32::MAX];
    for lie in lies {
        assert_eq!(works(&mut long(), 60, |n| Some(lie(n))), Some(11));
    }
}

#[test]
fn a_provider_cannot_make_a_short_prompt_long() {
    let rig = Rig::new(seed());
    assert_eq!(rig.on.actor.tokens_to_read(u32::MAX), 541);
}

#[test]
fn a_fast_start_does_not_hide_a_crawl() {
    let mut rig = long();
    works(&mut rig, 300, |n| Some(1_000 * n.min(10) + n));
    let prefill = rig.query.unwrap().prefill.unwrap();
    let left = prefill.pace * messages::router::Prefill::work(prefill.unread);
    assert!(left > 1_700_000_000, "1,700 tokens at one a second: {left}");
}

#[test]
fn a_prompt_leaves_only_once_the_faster_provider_has_accepted() {
    let mut rig = long();
    works(&mut rig, 9, Some);
    assert_eq!(rig.query.as_ref().unwrap().prefill, None);
    works(&mut rig, 1, |_| Some(10));
    rig.asked(peer(2));
    assert_eq!(rig.outcomes, []);
    assert_eq!(names(&rig.accept()), "begin cancel");
    assert_eq!(rig.outcomes, [(peer(1), Outcome::Lost(Loss::Overdue))]);
    works(&mut rig, 10, Some);
    let prefill = rig.query.unwrap().prefill.unwrap();
    assert_eq!(
        (prefill.at, prefill.earlier[0].0),
        (peer(2), peer(1).node())
    );
}

#[test]
fn the_late_answer_to_a_withdrawn_suspicion_moves_nothing() {
    let mut rig = long();
    works(&mut rig, 11, Some);
    rig.wait(1_000);
    assert_eq!(rig.phase(), "Suspecting");
    rig.progress(100);
    assert_eq!(rig.routed(Ok(choice(peer(2)))), []);
}

#[test]
fn a_long_conversation_waits_for_a_beacon_and_then_for_a_working_engine() {
    let mut rig = long();
    rig.stream_tokens(0..20);
    rig.wait(599);
    assert_eq!(rig.phase(), "Streaming");
    rig.beacon(1);
    assert_eq!(works(&mut rig, 300, |_| None), Some(240));
}

#[test]
fn the_client_sees_how_far_the_prompt_is_and_cached_tokens_do_not_count_as_speed() {
    let mut rig = long();
    rig.progress(0);
    rig.reused(10_000);
    works(&mut rig, 8, |second| Some(10_000 + 100 * second));
    let Some(Interim::Reading { percent, left }) = rig.interims.last() else {
        panic!("{:?}", rig.interims)
    };
    assert_eq!((*percent, left.unwrap().0 / 1_000_000), (90, 12));
    rig.behind = true;
    works(&mut rig, 5, |second| Some(11_000 + second));
    assert_eq!(rig.interims.len(), 9, "a slow gateway gets one at a time");
}

#[test]
fn a_preview_has_no_gap_and_no_repeat_across_providers() {
    let mut rig = Rig::streaming(peer(1), 2);
    rig.preview(0, "abc");
    rig.preview(4, "gap");
    rig.stream_ended();
    rig.accepted(peer(2));
    rig.preview(0, "ab");
    rig.preview(2, "cde");
    assert_eq!(
        rig.interims,
        ["abc", "de"].map(|it| Interim::Preview(it.into()))
    );
}
