//! Pings, timeouts, sleep and expiry, and the resulting router reports.

use super::world::{Early, World};
use super::*;
use messages::router::PeerState;

/// The peer states sent to the router in the last step.
fn states(bench: &Fixture) -> Vec<PeerState> {
    kernel::told!(&bench.did, Message::Router(router::Input::Peer(it)) => (**it).clone()).collect()
}

/// The number of the ping sent in the last step.
fn pinged(bench: &Fixture) -> u64 {
    let sent = kernel::told!(
        &bench.did,
        Message::Transport(transport::Command::Send { frame, .. }) => &**frame
    );
    let [ControlFrame::Ping(number)] = sent.collect::<Vec<_>>()[..] else {
        panic!("not one ping: {:?}", bench.did);
    };
    *number
}

/// The effects of an active session timing out.
fn timed_out() -> Vec<Seen> {
    ending(Phase::Active, Ended::LinkLost(LinkLoss::TimedOut))
}

#[test]
fn idle_session_pings_from_one_side_only() {
    let mut world = World::new(Early::Hold);
    world.dial(0);
    world.run(Micros::from_secs(5));
    let before = world.frames;
    world.run(Micros::from_secs(10));
    assert_eq!(world.frames - before, 20, "a ping and a pong a second");
    assert_eq!(world.settled(), Ok(0));
}

#[test]
fn passive_side_pings_when_peer_is_late() {
    let mut bench = Fixture::between(PEER, ME, Phase::Active);
    let mut steps = Vec::new();
    for number in 1..10 {
        bench.hear(ControlFrame::Ping(number));
        steps.extend(bench.steps(Micros::from_secs(1)));
    }
    assert_eq!(
        steps,
        [[SendPing]],
        "before it knew that its answers arrive"
    );
    assert_eq!(bench.steps(Micros::from_millis(250)), [[SendPing]]);
}

#[test]
fn repeated_ping_number_signals_lost_pongs() {
    let mut bench = Fixture::between(PEER, ME, Phase::Active);
    let mut steps = Vec::new();
    for number in [1, 2, 3, 3, 3, 3] {
        bench.hear(ControlFrame::Ping(number));
        steps.extend(bench.steps(Micros::from_secs(1)));
    }
    let stale = steps
        .iter()
        .filter(|step| **step == [RouterPeer(Silent)])
        .count();
    assert_eq!(stale, 1, "{steps:?}");
    // The next ping acknowledges an old pong; only the one after proves a recent delivery.
    assert_eq!(bench.hear(ControlFrame::Ping(4)), [SendPong]);
    assert_eq!(
        bench.hear(ControlFrame::Ping(5)),
        [SendPong, RouterPeer(Fresh)]
    );
}

#[test]
fn reuses_ping_number_until_answered() {
    let mut bench = Fixture::in_phase(Phase::Active);
    let mut numbers = Vec::new();
    for answered in [false, false, true, true, false] {
        bench.steps(Micros::from_secs(1));
        let number = pinged(&bench);
        numbers.push(number);
        if answered {
            bench.hear(ControlFrame::Pong(number));
        }
    }
    assert_eq!(numbers, [1, 1, 1, 2, 3]);
}

#[test]
fn silent_peer_goes_stale_then_times_out() {
    let mut bench = Fixture::in_phase(Phase::Active);
    let steps = bench.steps(Micros::from_millis(2_499));
    assert!(!steps.concat().contains(&RouterPeer(Silent)), "{steps:?}");
    assert_eq!(bench.steps(Micros::from_millis(1)), [[RouterPeer(Silent)]]);
    let steps = bench.steps(Micros::from_millis(14_999));
    assert!(steps.iter().all(|step| *step == [SendPing]), "{steps:?}");
    assert_eq!(bench.steps(Micros::from_millis(1)), [timed_out()]);
    let lost = Ended::LinkLost(LinkLoss::TimedOut);
    assert_eq!(bench.on.actor.ended(), Some(&lost));
}

#[test]
fn one_way_partition_marks_peer_stale() {
    let mut bench = Fixture::in_phase(Phase::Active);
    let mut steps = Vec::new();
    for number in 0..40 {
        steps.extend(bench.steps(Micros::from_millis(100)));
        steps.push(bench.hear(ControlFrame::Ping(number)));
    }
    let stale = steps
        .iter()
        .filter(|step| **step == [RouterPeer(Silent)])
        .count();
    assert_eq!(stale, 1, "{steps:?}");
    // A Pong for a ping that was never sent is ignored.
    assert_eq!(bench.hear(ControlFrame::Pong(1_000)), []);
    assert_eq!(bench.hear(ControlFrame::Pong(1)), [RouterPeer(Fresh)]);
}

#[test]
fn ends_session_when_membership_expires() {
    let mut bench = Fixture::in_phase(Phase::Judging);
    let until = Some(WALL + Micros::from_millis(2_500));
    bench.tell(Input::Verdict(Verdict::Admit { until }));
    assert_eq!(
        bench.hear(ControlFrame::Admit(())),
        [RosterActive, StoreActive, SendPing, RouterPeer(Fresh)]
    );
    let steps = bench.live(4);
    let expired = Ended::DeniedHere(Deny::Expired);
    let end = ending(Phase::Active, expired.clone());
    assert_eq!(steps, [vec![SendPing], vec![SendPing], end]);
    assert_eq!(bench.on.actor.ended(), Some(&expired));
    // An already expired admission is rejected.
    let over = Input::Verdict(Verdict::Admit { until: Some(WALL) });
    let did = Fixture::in_phase(Phase::Judging).tell(over);
    assert_eq!(did, ending(Phase::Judging, expired));
}

#[test]
fn restarting_handshake_does_not_extend_timeout() {
    let mut bench = Fixture::in_phase(Phase::Greeting);
    let mut steps = Vec::new();
    for _ in 0..9 {
        steps.push(bench.hear(hello(false, 1)));
        steps.extend(bench.steps(Micros::from_millis(600)));
    }
    let too_slow = ending(Phase::Judging, Ended::DeniedHere(Deny::TooSlow));
    assert!(steps.contains(&too_slow), "{steps:?}");
}

#[test]
fn denies_peer_on_hello_flood() {
    let mut bench = Fixture::in_phase(Phase::Active);
    let steps: Vec<_> = (0..16).map(|_| bench.hear(hello(false, 1))).collect();
    // The initial handshake already used one Hello.
    assert_eq!(steps[14], [SendAnswer, SendProof]);
    let why = Deny::Protocol(Label::truncated("too many Hellos"));
    assert_eq!(steps[15], ending(Phase::Judging, Ended::DeniedHere(why)));
    assert_eq!(bench.hear(hello(false, 1)), []);
}

#[test]
fn coalesces_router_updates_within_100_ms() {
    let mut bench = Fixture::in_phase(Phase::Active);
    for active in 1..5 {
        assert_eq!(bench.hear(ControlFrame::Load(load(active))), []);
    }
    assert_eq!(bench.hear(introductions(PEER, &["m"])), [RosterIntroduced]);
    bench.next_deadline();
    let states = states(&bench);
    assert_eq!(states.len(), 1);
    assert_eq!((states[0].load, states[0].models.len()), (load(4), 1));
    let late = bench.on.now.wall.since(WALL);
    assert!(late <= Micros::from_millis(100), "{late:?}");
}

#[test]
fn does_not_attribute_forwarded_adverts_to_peer() {
    let mut bench = Fixture::in_phase(Phase::Active);
    let of_another = introductions(NodeId([5; 32]), &["m"]);
    assert_eq!(bench.hear(of_another), [RosterIntroduced]);
    bench.on.pass(Micros::from_millis(200));
    bench.tell(Input::Serves(Vec::new(), Accepting::Available));
    assert_eq!(states(&bench), []);
}

#[test]
fn warns_requests_of_silence_once_within_650_ms() {
    let mut bench = Fixture::in_phase(Phase::Active);
    bench.steps(Micros::from_millis(300));
    bench.hear(ControlFrame::Pong(1));
    bench.tell(opened(9, 1));
    let steps = bench.steps(Micros::from_millis(449));
    assert_eq!(
        steps,
        [[SendPing], [SendPing], [SendPing]],
        "at once, then each 200 ms"
    );
    assert_eq!(
        bench.steps(Micros::from_millis(1)),
        [[ProxySilent, RouterPeer(Quiet)]]
    );
    let steps = bench.steps(Micros::from_millis(1_000));
    assert!(!steps.concat().contains(&ProxySilent), "{steps:?}");
}

#[test]
fn does_not_warn_requests_while_peer_responds() {
    let mut bench = Fixture::in_phase(Phase::Active);
    bench.tell(opened(9, 1));
    for number in 0..40 {
        let steps = bench.steps(Micros::from_millis(100));
        assert!(!steps.concat().contains(&ProxySilent), "{steps:?}");
        bench.hear(ControlFrame::Pong(number));
    }
}

#[test]
fn completes_truncated_introduction_from_records() {
    let offer = |name: &str| scripted::plain(200, name);
    // A short list is never truncated, so the possibly older records are ignored.
    for (names, counts) in [(&["a", "b"][..], false), (&["a", "b", "c", "d", "e"], true)] {
        let mut bench = Fixture::in_phase(Phase::Active);
        bench.hear(introductions(PEER, names));
        bench.on.pass(Micros::from_millis(200));
        let lineage = messages::Lineage {
            family: Label::truncated("smollm2"),
            ..messages::Lineage::default()
        };
        let known = ModelAdvert {
            model: MODEL,
            lineage: lineage.clone(),
            ..offer("older")
        };
        let offers = List::truncated([offer("n"), known]);
        bench.tell(Input::Offers(offers));
        let states = states(&bench);
        let mut models = states[0].models.iter();
        // The model's lineage was truncated too.
        assert_eq!(
            models.next().map(|model| model.lineage == lineage),
            Some(counts)
        );
        assert_eq!(models.any(|model| &*model.name == "n"), counts, "{names:?}");
    }
}

/// A session that has sent two pings and received a pong, then slept for `slept`.
fn woken(slept: Micros) -> Fixture {
    let mut bench = Fixture::in_phase(Phase::Active);
    assert_eq!(bench.steps(Micros::from_secs(1)), [[SendPing]]);
    bench.hear(ControlFrame::Pong(1));
    bench.on.now.wall = bench.on.now.wall + slept;
    bench
}

#[test]
fn probes_peer_on_wake_with_two_second_timeout() {
    let mut bench = woken(Micros::from_secs(5));
    // Any input triggers the sleep check.
    assert_eq!(
        bench.hear(ControlFrame::Ping(9)),
        [SendPong, SendPing, RouterPeer(Silent)]
    );
    let steps = bench.steps(Micros::from_millis(1_999));
    assert!(steps.iter().all(|step| *step == [SendPing]), "{steps:?}");
    assert_eq!(bench.steps(Micros::from_millis(1)), [timed_out()]);
    let lost = Ended::LinkLost(LinkLoss::TimedOut);
    assert_eq!(bench.on.actor.ended(), Some(&lost));
}

#[test]
fn detects_sleep_without_any_input() {
    let mut bench = woken(Micros::from_secs(300));
    let steps = bench.steps(Micros::from_secs(3));
    assert_eq!(steps.last(), Some(&timed_out()), "{steps:?}");
}

#[test]
fn keeps_session_when_wake_probe_is_answered() {
    let mut bench = woken(Micros::from_secs(60));
    bench.hear(ControlFrame::Ping(9));
    assert_eq!(bench.hear(ControlFrame::Pong(1)), []);
    assert_eq!(bench.hear(ControlFrame::Pong(2)), [RouterPeer(Fresh)]);
    for _ in 0..5 {
        bench.steps(Micros::from_secs(1));
        let last = pinged(&bench);
        bench.hear(ControlFrame::Pong(last));
    }
    assert_eq!(bench.on.actor.ended(), None);
}

#[test]
fn pong_from_before_sleep_does_not_satisfy_probe() {
    let mut bench = Fixture::in_phase(Phase::Active);
    assert_eq!(bench.steps(Micros::from_secs(1)), [[SendPing]]);
    bench.on.now.wall = bench.on.now.wall + Micros::from_secs(60);
    assert_eq!(
        bench.hear(ControlFrame::Pong(1)),
        [SendPing, RouterPeer(Silent)]
    );
    let steps = bench.steps(Micros::from_secs(2));
    assert_eq!(steps.last(), Some(&timed_out()), "{steps:?}");
}

#[test]
fn small_or_backward_clock_jump_is_not_sleep() {
    for set in [Micros::from_millis(4_999), Micros(0)] {
        let mut bench = woken(set);
        assert_eq!(bench.hear(ControlFrame::Ping(9)), [SendPong]);
    }
    let mut bench = woken(Micros(0));
    bench.on.now.wall = Wall(bench.on.now.wall.0 - 3_600_000_000);
    assert_eq!(bench.hear(ControlFrame::Ping(9)), [SendPong]);
    // Running on after a backward jump does not count as sleep either.
    bench.steps(Micros::from_millis(900));
    assert_eq!(bench.hear(ControlFrame::Ping(10)), [SendPong]);
}
