//! Pings, silence, sleep, expiry, and what the router is told of them.

use super::world::{Early, World};
use super::*;
use messages::router::PeerState;

/// What the router was told after the last input.
fn states(bench: &Fixture) -> Vec<PeerState> {
    kernel::told!(&bench.did, Message::Router(router::Input::Peer(it)) => (**it).clone()).collect()
}

/// The number of the ping of the last step.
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

/// The effects with which an active session gives its peer up.
fn timed_out() -> Vec<Seen> {
    ending(Phase::Active, Ended::LinkLost(LinkLoss::TimedOut))
}

#[test]
fn an_idle_session_pings_from_one_side() {
    let mut world = World::new(Early::Hold);
    world.dial(0);
    world.run(Micros::from_secs(5));
    let before = world.frames;
    world.run(Micros::from_secs(10));
    assert_eq!(world.frames - before, 20, "a ping and a pong a second");
    assert_eq!(world.settled(), Ok(0));
}

#[test]
fn a_side_that_is_pinged_each_second_pings_when_the_peer_is_late() {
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
fn a_ping_that_is_repeated_says_that_its_answer_does_not_arrive() {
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
    // The next ping shows that one of the answers arrived, and the one after it when.
    assert_eq!(bench.hear(ControlFrame::Ping(4)), [SendPong]);
    assert_eq!(
        bench.hear(ControlFrame::Ping(5)),
        [SendPong, RouterPeer(Fresh)]
    );
}

#[test]
fn a_ping_keeps_its_number_until_it_is_answered() {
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
fn silence_makes_the_peer_stale_in_2500_ms_and_ends_the_session_15_s_later() {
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
fn a_peer_that_speaks_but_does_not_hear_is_stale_too() {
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
    // A Pong with a number that was never pinged is ignored.
    assert_eq!(bench.hear(ControlFrame::Pong(1_000)), []);
    assert_eq!(bench.hear(ControlFrame::Pong(1)), [RouterPeer(Fresh)]);
}

#[test]
fn a_membership_that_ends_while_the_session_lives_ends_the_session() {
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
    // An admission that is over already is none.
    let over = Input::Verdict(Verdict::Admit { until: Some(WALL) });
    let did = Fixture::in_phase(Phase::Judging).tell(over);
    assert_eq!(did, ending(Phase::Judging, expired));
}

#[test]
fn the_handshake_has_five_seconds_in_all_however_often_it_begins_again() {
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
fn a_peer_that_says_hello_without_end_is_refused() {
    let mut bench = Fixture::in_phase(Phase::Active);
    let steps: Vec<_> = (0..16).map(|_| bench.hear(hello(false, 1))).collect();
    // One more Hello began the session.
    assert_eq!(steps[14], [SendAnswer, SendProof]);
    let why = Deny::Protocol(Label::truncated("too many Hellos"));
    assert_eq!(steps[15], ending(Phase::Judging, Ended::DeniedHere(why)));
    assert_eq!(bench.hear(hello(false, 1)), []);
}

#[test]
fn the_router_hears_of_adverts_within_100_ms_and_of_many_changes_once() {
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
fn adverts_of_others_are_no_adverts_of_the_peer() {
    let mut bench = Fixture::in_phase(Phase::Active);
    let of_another = introductions(NodeId([5; 32]), &["m"]);
    assert_eq!(bench.hear(of_another), [RosterIntroduced]);
    bench.on.pass(Micros::from_millis(200));
    bench.tell(Input::Serves(Vec::new(), Accepting::Available));
    assert_eq!(states(&bench), []);
}

#[test]
fn requests_at_a_silent_peer_are_told_within_650_ms_and_once() {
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
fn requests_at_a_peer_that_answers_are_told_nothing() {
    let mut bench = Fixture::in_phase(Phase::Active);
    bench.tell(opened(9, 1));
    for number in 0..40 {
        let steps = bench.steps(Micros::from_millis(100));
        assert!(!steps.concat().contains(&ProxySilent), "{steps:?}");
        bench.hear(ControlFrame::Pong(number));
    }
}

#[test]
fn what_had_no_room_in_its_introduction_a_peer_serves_by_its_records() {
    let offer = |name: &str| scripted::plain(200, name);
    // With few models nothing was cut: the record may be older than the peer's own message.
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
        // The origin of a model was left out as well.
        assert_eq!(
            models.next().map(|model| model.lineage == lineage),
            Some(counts)
        );
        assert_eq!(models.any(|model| &*model.name == "n"), counts, "{names:?}");
    }
}

/// A session that has pinged twice and was answered, on a machine that sleeps and wakes.
fn woken(slept: Micros) -> Fixture {
    let mut bench = Fixture::in_phase(Phase::Active);
    assert_eq!(bench.steps(Micros::from_secs(1)), [[SendPing]]);
    bench.hear(ControlFrame::Pong(1));
    bench.on.now.wall = bench.on.now.wall + slept;
    bench
}

#[test]
fn a_node_that_wakes_pings_at_once_and_gives_the_peer_two_seconds() {
    let mut bench = woken(Micros::from_secs(5));
    // The first input may be of any kind.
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
fn a_node_that_wakes_without_an_input_pings_within_a_second() {
    let mut bench = woken(Micros::from_secs(300));
    let steps = bench.steps(Micros::from_secs(3));
    assert_eq!(steps.last(), Some(&timed_out()), "{steps:?}");
}

#[test]
fn an_answer_to_the_ping_after_the_sleep_keeps_the_session() {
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
fn an_answer_from_before_the_sleep_shows_nothing() {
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
fn a_clock_that_is_set_a_little_ahead_or_back_is_no_sleep() {
    for set in [Micros::from_millis(4_999), Micros(0)] {
        let mut bench = woken(set);
        assert_eq!(bench.hear(ControlFrame::Ping(9)), [SendPong]);
    }
    let mut bench = woken(Micros(0));
    bench.on.now.wall = Wall(bench.on.now.wall.0 - 3_600_000_000);
    assert_eq!(bench.hear(ControlFrame::Ping(9)), [SendPong]);
    // A wall clock that is set back is no sleep either, once it runs on from there.
    bench.steps(Micros::from_millis(900));
    assert_eq!(bench.hear(ControlFrame::Ping(10)), [SendPong]);
}
