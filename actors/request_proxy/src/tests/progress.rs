//! Long prefills on honest and dishonest providers, and tool call previews.

use super::*;
use gateway::Interim;
use messages::router::Loss;

/// A request with a 12,000-token prompt.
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

/// Sends beacons and prefill counts for `seconds`. Returns the second at which the provider is
/// suspected, if any.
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
fn advancing_prefill_never_times_out() {
    let mut rig = long();
    assert_eq!(works(&mut rig, 5_999, |second| Some(2 * second)), None);
    rig.scripted(0..2);
    assert_eq!((rig.attempt(), rig.text.is_empty()), (1, false));
}

#[test]
fn suspects_frozen_prefill_after_one_second() {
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
    let progress = messages::wire::Progress { attempt: 1, tokens };
    rig.reply(JobReply::Progress(progress));
}

#[test]
fn returns_to_stalled_provider_only_if_ahead() {
    for (first, second, returns) in [(4_040, 50, true), (4_000, 50, false), (4_040, 5_000, false)] {
        let mut rig = stalled();
        rig.progress(second);
        first_reads(&mut rig, first);
        let left = returns.then_some((peer(2), Outcome::Lost(Loss::Queued)));
        assert_eq!(rig.outcomes, Vec::from_iter(left));
    }
}

#[test]
fn returns_to_stalled_provider_only_on_next_token() {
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
fn releases_stalled_provider_on_timeout_or_first_token() {
    let (mut waited, mut answered) = (stalled(), stalled());
    works(&mut waited, 10, Some);
    answered.scripted(0..1);
    for mut rig in [waited, answered] {
        first_reads(&mut rig, 9_000);
        assert_eq!(rig.outcomes, [(peer(1), Outcome::Lost(Loss::Overdue))]);
    }
}

#[test]
fn assumes_slowest_prefill_without_progress_reports() {
    assert_eq!(works(&mut long(), 3_000, |_| None), Some(2_079));
    // Half of the client's five-minute timeout is reserved for another provider.
    let mut rig = Rig::new(Seed {
        prompt: long().job().prompt.clone(),
        ..seed()
    });
    rig.accepted(peer(1));
    assert_eq!(works(&mut rig, 300, |_| None), Some(150));
}

#[test]
fn allows_upstream_prefill_time_before_accepted() {
    let (mut rig, mut upstream) = (unrouted(), choice(LOCAL));
    upstream.advert.compute.resumable = false;
    rig.routed(Ok(upstream));
    assert_eq!(works(&mut rig, 3_000, |_| None), Some(2_079));
}

#[test]
fn long_prompt_extends_queue_timeout() {
    let mut rig = unrouted();
    rig.asked(peer(1));
    rig.waits();
    assert_eq!(works(&mut rig, 3_000, |_| None), Some(240));
}

#[test]
fn bogus_progress_does_not_extend_timeout() {
    let lies: [fn(u32) -> u32; 4] = [|_| 11_999, |n| 12_000 - n, |n| 12_000 + n, |_| u32::MAX];
    for lie in lies {
        assert_eq!(works(&mut long(), 60, |n| Some(lie(n))), Some(11));
    }
}

#[test]
fn caps_claimed_prompt_length() {
    let rig = Rig::new(seed());
    assert_eq!(rig.on.actor.request.prompt_tokens_at_most(u32::MAX), 541);
}

#[test]
fn detects_slowdown_after_fast_start() {
    let mut rig = long();
    works(&mut rig, 300, |n| Some(1_000 * n.min(10) + n));
    let prefill = rig.query.unwrap().prefill.unwrap();
    let left = prefill.pace * messages::router::Prefill::work(prefill.unread);
    assert!(left > 1_700_000_000, "1,700 tokens at one a second: {left}");
}

#[test]
fn keeps_prefilling_until_faster_provider_accepts() {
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
fn ignores_late_route_after_suspicion_clears() {
    let mut rig = long();
    works(&mut rig, 11, Some);
    rig.wait(1_000);
    assert_eq!(rig.phase(), "Suspecting");
    rig.progress(100);
    assert_eq!(rig.routed(Ok(choice(peer(2)))), []);
}

#[test]
fn long_context_extends_token_timeouts() {
    let mut rig = long();
    rig.stream_tokens(0..20);
    rig.wait(599);
    assert_eq!(rig.phase(), "Streaming");
    rig.beacon(1);
    assert_eq!(works(&mut rig, 300, |_| None), Some(240));
}

#[test]
fn prefill_eta_excludes_cached_tokens() {
    let mut rig = long();
    rig.progress(0);
    rig.reused(10_000);
    works(&mut rig, 8, |second| Some(10_000 + 100 * second));
    let Some(Interim::Reading { percent, left, .. }) = rig.interims.last() else {
        panic!("{:?}", rig.interims)
    };
    assert_eq!((*percent, left.unwrap().0 / 1_000_000), (90, 12));
    rig.behind = true;
    works(&mut rig, 5, |second| Some(11_000 + second));
    assert_eq!(rig.interims.len(), 9, "a slow gateway gets one at a time");
}

#[test]
fn preview_is_contiguous_across_failover() {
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
