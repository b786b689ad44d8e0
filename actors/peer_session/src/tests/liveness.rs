//! Pings, silence, sleep, expiry, and what the router is told of them.

use super::world::{Early, World};
use super::*;
use messages::router::PeerState;

/// What the router was told after the last input.
fn states(bench: &Bench) -> Vec<PeerState> {
    kernel::told!(&bench.did, Message::Router(router::Input::Peer(it)) => (**it).clone()).collect()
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
fn who_is_asked_each_second_asks_when_the_peer_is_late() {
    let mut bench = Bench::between(PEER, ME).led_to(Phase::Active);
    let mut steps = Vec::new();
    for number in 1..10 {
        bench.hear(ControlFrame::Ping(number));
        steps.extend(bench.wait(Micros::from_secs(1)));
    }
    assert_eq!(steps, ["ping"], "before it knew that its answers arrive");
    assert_eq!(bench.wait(Micros::from_millis(250)), ["ping"]);
}

#[test]
fn a_ping_that_is_repeated_says_that_its_answer_does_not_arrive() {
    let mut bench = Bench::between(PEER, ME).led_to(Phase::Active);
    let mut steps = Vec::new();
    for number in [1, 2, 3, 3, 3, 3] {
        bench.hear(ControlFrame::Ping(number));
        steps.extend(bench.wait(Micros::from_secs(1)));
    }
    let stale = steps.iter().filter(|step| *step == "stale").count();
    assert_eq!(stale, 1, "{steps:?}");
    // The next ping shows that one of the answers arrived, and the one after it when.
    assert_eq!(bench.hear(ControlFrame::Ping(4)), "pong");
    assert_eq!(bench.hear(ControlFrame::Ping(5)), "pong, fresh");
}

#[test]
fn a_ping_keeps_its_number_until_it_is_answered() {
    let mut bench = Bench::in_phase(Phase::Active);
    let mut numbers = Vec::new();
    for answered in [false, false, true, true, false] {
        bench.wait(Micros::from_secs(1));
        numbers.push(bench.pinged);
        if answered {
            bench.hear(ControlFrame::Pong(bench.pinged));
        }
    }
    assert_eq!(numbers, [1, 1, 1, 2, 3]);
}

#[test]
fn silence_makes_the_peer_stale_in_2500_ms_and_ends_the_session_15_s_later() {
    let mut bench = Bench::in_phase(Phase::Active);
    let steps = bench.wait(Micros::from_millis(2_499));
    assert!(!steps.contains(&"stale".to_owned()), "{steps:?}");
    assert_eq!(bench.wait(Micros::from_millis(1)), ["stale"]);
    let steps = bench.wait(Micros::from_millis(14_999));
    assert!(steps.iter().all(|step| step == "ping"), "{steps:?}");
    assert_eq!(bench.wait(Micros::from_millis(1)), ["end"]);
    let lost = Ended::LinkLost(LinkLoss::TimedOut);
    assert_eq!(bench.on.actor.ended(), Some(&lost));
}

#[test]
fn a_peer_that_speaks_but_does_not_hear_is_stale_too() {
    let mut bench = Bench::in_phase(Phase::Active);
    let mut steps = Vec::new();
    for number in 0..40 {
        steps.extend(bench.wait(Micros::from_millis(100)));
        steps.push(bench.hear(ControlFrame::Ping(number)));
    }
    let stale = steps.iter().filter(|step| *step == "stale").count();
    assert_eq!(stale, 1, "{steps:?}");
    // A Pong with a number that was never pinged is ignored.
    assert_eq!(bench.hear(ControlFrame::Pong(1_000)), "·");
    assert_eq!(bench.hear(ControlFrame::Pong(1)), "fresh");
}

#[test]
fn a_membership_that_ends_while_the_session_lives_ends_the_session() {
    let mut bench = Bench::in_phase(Phase::Judging);
    let until = Some(WALL + Micros::from_millis(2_500));
    bench.tell(Input::Verdict(Verdict::Admit { until }));
    assert_eq!(bench.hear(ControlFrame::Admit(())), "up");
    let steps = bench.live(4);
    assert_eq!(steps, ["ping", "ping", "deny, end"]);
    let expired = Ended::DeniedHere(Deny::Expired);
    assert_eq!(bench.on.actor.ended(), Some(&expired));
    // An admission that is over already is none.
    let over = Input::Verdict(Verdict::Admit { until: Some(WALL) });
    assert_eq!(Bench::in_phase(Phase::Judging).tell(over), "deny, end");
}

#[test]
fn the_handshake_has_five_seconds_in_all_however_often_it_begins_again() {
    let mut bench = Bench::new();
    let mut steps = Vec::new();
    for _ in 0..9 {
        steps.push(bench.hear(hello(false, 1)));
        steps.extend(bench.wait(Micros::from_millis(600)));
    }
    assert!(steps.contains(&"deny, end".to_owned()), "{steps:?}");
}

#[test]
fn a_peer_that_says_hello_without_end_is_refused() {
    let mut bench = Bench::in_phase(Phase::Active);
    let steps: Vec<String> = (0..16).map(|_| bench.hear(hello(false, 1))).collect();
    // One more Hello began the session.
    assert_eq!(steps[14..], ["again", "deny, end"], "{steps:?}");
    assert_eq!(bench.hear(hello(false, 1)), "·");
}

#[test]
fn the_router_hears_of_adverts_within_100_ms_and_of_many_changes_once() {
    let mut bench = Bench::in_phase(Phase::Active);
    for active in 1..5 {
        assert_eq!(bench.hear(ControlFrame::Load(load(active))), "·");
    }
    assert_eq!(bench.hear(introductions(PEER, &["m"])), "introduced");
    bench.step();
    let states = states(&bench);
    assert_eq!(states.len(), 1);
    assert_eq!((states[0].load, states[0].models.len()), (load(4), 1));
    let late = bench.on.now.wall.since(WALL);
    assert!(late <= Micros::from_millis(100), "{late:?}");
}

#[test]
fn adverts_of_others_are_no_adverts_of_the_peer() {
    let mut bench = Bench::in_phase(Phase::Active);
    let of_another = introductions(NodeId([5; 32]), &["m"]);
    assert_eq!(bench.hear(of_another), "introduced");
    bench.on.pass(Micros::from_millis(200));
    bench.tell(Input::Serves(Vec::new(), Accepting::Available));
    assert_eq!(states(&bench), []);
}

#[test]
fn requests_at_a_silent_peer_are_told_within_650_ms_and_once() {
    let mut bench = Bench::in_phase(Phase::Active);
    bench.wait(Micros::from_millis(300));
    bench.hear(ControlFrame::Pong(1));
    bench.tell(opened(9, 1));
    let steps = bench.wait(Micros::from_millis(449));
    assert_eq!(steps, ["ping", "ping", "ping"], "at once, then each 200 ms");
    assert_eq!(bench.wait(Micros::from_millis(1)), ["silent, quiet"]);
    let steps = bench.wait(Micros::from_millis(1_000));
    assert!(!steps.contains(&"silent".to_owned()), "{steps:?}");
}

#[test]
fn requests_at_a_peer_that_answers_are_told_nothing() {
    let mut bench = Bench::in_phase(Phase::Active);
    bench.tell(opened(9, 1));
    for number in 0..40 {
        let steps = bench.wait(Micros::from_millis(100));
        assert!(!steps.contains(&"silent".to_owned()), "{steps:?}");
        bench.hear(ControlFrame::Pong(number));
    }
}

#[test]
fn what_had_no_room_in_its_introduction_a_peer_serves_by_its_records() {
    let offer = |name: &str| scripted::plain(200, name);
    // With few models nothing was cut: the record may be older than the peer's own message.
    for (names, counts) in [(&["a", "b"][..], false), (&["a", "b", "c", "d", "e"], true)] {
        let mut bench = Bench::in_phase(Phase::Active);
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
fn woken(slept: Micros) -> Bench {
    let mut bench = Bench::in_phase(Phase::Active);
    assert_eq!(bench.wait(Micros::from_secs(1)), ["ping"]);
    bench.hear(ControlFrame::Pong(1));
    bench.on.now.wall = bench.on.now.wall + slept;
    bench
}

#[test]
fn who_wakes_asks_at_once_and_gives_up_a_peer_that_does_not_answer_in_two_seconds() {
    let mut bench = woken(Micros::from_secs(5));
    // The first input may be of any kind.
    assert_eq!(bench.hear(ControlFrame::Ping(9)), "pong, ping, stale");
    let steps = bench.wait(Micros::from_millis(1_999));
    assert!(steps.iter().all(|step| step == "ping"), "{steps:?}");
    assert_eq!(bench.wait(Micros::from_millis(1)), ["end"]);
    let lost = Ended::LinkLost(LinkLoss::TimedOut);
    assert_eq!(bench.on.actor.ended(), Some(&lost));
}

#[test]
fn who_wakes_by_its_clock_alone_asks_within_a_second() {
    let mut bench = woken(Micros::from_secs(300));
    let steps = bench.wait(Micros::from_secs(3));
    assert_eq!(steps.last().map(String::as_str), Some("end"), "{steps:?}");
}

#[test]
fn an_answer_to_the_ping_after_the_sleep_keeps_the_session() {
    let mut bench = woken(Micros::from_secs(60));
    bench.hear(ControlFrame::Ping(9));
    assert_eq!(bench.hear(ControlFrame::Pong(1)), "·");
    assert_eq!(bench.hear(ControlFrame::Pong(2)), "fresh");
    for _ in 0..5 {
        bench.wait(Micros::from_secs(1));
        let last = bench.pinged;
        bench.hear(ControlFrame::Pong(last));
    }
    assert_eq!(bench.on.actor.ended(), None);
}

#[test]
fn an_answer_from_before_the_sleep_shows_nothing() {
    let mut bench = Bench::in_phase(Phase::Active);
    assert_eq!(bench.wait(Micros::from_secs(1)), ["ping"]);
    bench.on.now.wall = bench.on.now.wall + Micros::from_secs(60);
    assert_eq!(bench.hear(ControlFrame::Pong(1)), "ping, stale");
    let steps = bench.wait(Micros::from_secs(2));
    assert_eq!(steps.last().map(String::as_str), Some("end"), "{steps:?}");
}

#[test]
fn a_clock_that_is_set_a_little_ahead_or_back_is_no_sleep() {
    for set in [Micros::from_millis(4_999), Micros(0)] {
        let mut bench = woken(set);
        assert_eq!(bench.hear(ControlFrame::Ping(9)), "pong");
    }
    let mut bench = woken(Micros(0));
    bench.on.now.wall = Wall(bench.on.now.wall.0 - 3_600_000_000);
    assert_eq!(bench.hear(ControlFrame::Ping(9)), "pong");
    // A wall clock that is set back is no sleep either, once it runs on from there.
    bench.wait(Micros::from_millis(900));
    assert_eq!(bench.hear(ControlFrame::Ping(10)), "pong");
}
