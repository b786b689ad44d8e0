//! Tests for the waker on node 0. Node 1 is the tower, and all homes use the same subnet.

use super::*;
use kernel::{Bench, Effect, Exit, Harness, scripted, told};
use messages::lan::{Mac, MemberLocation, Subnet};
use messages::waker::Prospect::{Doubtful, Good, Overdue};
use messages::waker::Sleep;
use messages::{NodeId, Wall, peer_session};

const NETWORK: NetworkId = NetworkId([9; 32]);
const TOWER: NodeId = NodeId([1; 32]);
const WANTED: Input = Input::Wanted(NETWORK, TOWER);
const ASKED: Input = Input::Asked(NETWORK, TOWER);
const SUBNET: Subnet = Subnet {
    network: std::net::Ipv4Addr::new(192, 168, 1, 0),
    prefix: 24,
};

fn cards(node: u8, home: u8) -> Cards {
    List::truncated([Card {
        subnet: SUBNET,
        router: Some([home; 2]),
        mac: Some(Mac([node; 6])),
    }])
}

fn member(node: u8, home: u8, is_here: bool) -> MemberLocation {
    MemberLocation {
        node: NodeId([node; 32]),
        name: "tower".into(),
        is_here,
        cards: cards(node, home),
        wakes_for: Vec::from_iter((node == 1).then(scripted::advert)),
    }
}

fn network(members: &[MemberLocation]) -> Input {
    let addrs = List::truncated([([192, 168, 1, 9], 7).into()]);
    Input::Network(
        NETWORK,
        Box::new(Places {
            addrs,
            stun: Vec::new(),
            members: members.to_vec(),
        }),
    )
}

/// A waker for node 0, which is in home 0.
fn waker(members: &[MemberLocation]) -> Bench<Waker> {
    let mut bench = Bench::new(Waker::default(), Wall(1 << 50));
    bench.start();
    bench.tell(network(members));
    bench.tell(Input::Cards(cards(0, 0)));
    bench
}

fn packets(effects: &[Effect]) -> Vec<(Subnet, Mac)> {
    told!(effects, Message::Lan(lan::Command::Wake(subnet, mac)) => (*subnet, *mac)).collect()
}

fn asked(effects: &[Effect]) -> Vec<u8> {
    told!(effects, Message::Session(_, to, peer_session::Input::Wake(TOWER)) => to.0[0]).collect()
}

/// The tower's state, and whether the router may wake it.
fn state(bench: &Bench<Waker>) -> (Option<Sleep>, bool) {
    let shown = bench.actor.shown.iter().flatten().map(|it| it.state).next();
    (
        shown,
        bench
            .actor
            .offered
            .as_ref()
            .is_some_and(|it| !it.is_empty()),
    )
}

#[test]
fn resends_packet_every_five_seconds_until_awake() {
    let mut bench = waker(&[member(1, 0, false)]);
    assert_eq!(state(&bench), (Some(Sleep::Asleep), true));
    assert_eq!(packets(&bench.tell(WANTED)), [(SUBNET, Mac([1; 6]))]);
    assert!((0..100).all(|_| bench.tell(WANTED).is_empty()));
    assert_eq!(state(&bench), (Some(Sleep::Waking), true));
    assert_eq!(packets(&bench.wait(Micros::from_secs(12))).len(), 2);
    bench.tell(network(&[member(1, 0, true)]));
    assert_eq!(packets(&bench.wait(Micros::from_secs(200))), []);
    assert_eq!(state(&bench), (None, true));
}

#[test]
fn sleeper_is_overdue_after_twenty_seconds_and_then_doubted_until_seen() {
    let mut bench = waker(&[member(1, 0, false)]);
    let prospect = |bench: &Bench<Waker>| bench.actor.offered.as_ref().unwrap()[0].prospect;
    bench.tell(WANTED);
    for (seconds, expected) in [(19, Good), (2, Overdue), (200, Doubtful)] {
        bench.wait(Micros::from_secs(seconds));
        assert_eq!(prospect(&bench), expected);
    }
    bench.tell(network(&[member(1, 0, true)]));
    assert_eq!(prospect(&bench), Good);
}

#[test]
fn retries_failed_sleeper_when_another_is_late() {
    let other = MemberLocation {
        wakes_for: vec![scripted::advert()],
        ..member(2, 0, false)
    };
    let mut bench = waker(&[member(1, 0, false), other.clone()]);
    let prospects = |bench: &Bench<Waker>| {
        Vec::from_iter(bench.actor.offered.iter().flatten().map(|it| it.prospect))
    };
    bench.tell(WANTED);
    bench.wait(Micros::from_secs(200));
    bench.tell(Input::Wanted(NETWORK, other.node));
    assert_eq!(prospects(&bench), [Doubtful, Good]);
    bench.wait(Micros::from_secs(21));
    assert_eq!(prospects(&bench), [Doubtful, Overdue]);
    bench.tell(WANTED);
    assert_eq!(prospects(&bench), [Good, Overdue]);
}

#[test]
fn wakes_remote_sleeper_via_two_lan_peers() {
    let others = [
        member(2, 0, true),
        member(3, 1, false),
        member(4, 1, true),
        member(5, 1, true),
        member(6, 1, true),
    ];
    let mut bench = waker(&[&[member(1, 1, false)], &others[..]].concat());
    assert!(bench.tell(ASKED).is_empty(), "a question is not passed on");
    let effects = bench.tell(WANTED);
    assert_eq!(
        (packets(&effects), asked(&effects)),
        (Vec::new(), vec![4, 5])
    );
    let mut alone = waker(&[&[member(1, 1, false)], &others[..2]].concat());
    assert_eq!(state(&alone), (Some(Sleep::OutOfReach), false));
    assert!(alone.tell(WANTED).is_empty());
}

#[test]
fn checks_relayed_wake_against_local_record() {
    let mut bench = waker(&[member(1, 0, false), member(2, 0, true)]);
    let effects = bench.tell(ASKED);
    assert_eq!((packets(&effects).len(), asked(&effects)), (1, Vec::new()));
    let paused = MemberLocation {
        wakes_for: Vec::new(),
        ..member(1, 0, false)
    };
    bench.tell(network(&[paused]));
    assert_eq!(packets(&bench.wait(Micros::from_secs(10))), []);
    for input in [ASKED, WANTED, Input::Asked(NETWORK, NodeId([7; 32]))] {
        assert!(bench.tell(input).is_empty());
    }
}

#[test]
fn withdraws_sleeper_after_two_failed_wakes() {
    let mut bench = waker(&[member(1, 0, false)]);
    for expected in [
        (Some(Sleep::Asleep), true),
        (Some(Sleep::DidNotWake), false),
    ] {
        bench.tell(WANTED);
        assert_eq!(packets(&bench.wait(Micros::from_secs(7_200))).len(), 18);
        assert_eq!(state(&bench), expected);
    }
    assert!(bench.tell(WANTED).is_empty());
    for is_here in [true, false] {
        bench.tell(network(&[member(1, 0, is_here)]));
    }
    assert_eq!(state(&bench), (Some(Sleep::Asleep), true));
}

#[test]
fn limits_wakes_to_thirty_per_hour() {
    let mut bench = waker(&[member(1, 0, false)]);
    let mut woken = 0;
    for _ in 0..40 {
        woken += packets(&bench.tell(ASKED)).len();
        bench.tell(network(&[member(1, 0, true)]));
        bench.wait(Micros::from_secs(60));
        bench.tell(network(&[member(1, 0, false)]));
    }
    assert_eq!(
        (woken, state(&bench)),
        (30, (Some(Sleep::WokenTooOften), false))
    );
    bench.wait(Micros::from_secs(1_800));
    assert_eq!(state(&bench), (Some(Sleep::Asleep), true));
}

#[test]
fn requests_for_awake_computer_use_no_budget() {
    let mut bench = waker(&[member(1, 0, true)]);
    for _ in 0..100 {
        bench.tell(ASKED);
        bench.wait(Micros::from_secs(5));
    }
    bench.tell(network(&[member(1, 0, false)]));
    assert_eq!(state(&bench), (Some(Sleep::Asleep), true));
}

#[test]
fn publishes_mac_only_while_waking_is_enabled() {
    let published = |effects: Vec<Effect>| {
        told!(effects, Message::Publisher(_, catalog_publisher::Input::Cards(it)) => it).next()
    };
    let mut bench = waker(&[]);
    let hidden = Some(Card::without_macs(&cards(0, 0)));
    assert_eq!(published(bench.tell(Input::Wakeable(false))), hidden);
    assert_eq!(
        published(bench.tell(Input::Wakeable(true))),
        Some(cards(0, 0))
    );
    let forgotten = List::truncated([Card {
        router: None,
        ..cards(0, 0)[0]
    }]);
    assert_eq!(
        published(bench.tell(Input::Cards(forgotten))),
        None,
        "the router stays known"
    );
    let restarted = bench.down(Address::Publisher(NETWORK), Exit::Killed);
    assert_eq!(published(restarted), Some(cards(0, 0)));
    assert_eq!(published(bench.tell(Input::Wakeable(false))), hidden);
}
