//! Tests the locator of a node with one peer.

use super::*;
use kernel::{Bench, Effect, Exit, Harness, told};
use messages::lan::MemberLocation;
use messages::locator::Mapping;
use messages::ports::{lan, transport};
use messages::{List, Micros, NodeId, RelayAccess, Wall, roster};
use std::net::Ipv4Addr;

const PEER: NodeId = NodeId([1; 32]);
const HOME: [u8; 4] = [192, 168, 1, 9];

fn places(ip: [u8; 4], is_here: bool) -> Places {
    let (name, cards, wakes_for) = Default::default();
    Places {
        addrs: List::truncated([(ip, 7).into()]),
        stun: Vec::new(),
        members: vec![MemberLocation {
            node: PEER,
            name,
            is_here,
            cards,
            wakes_for,
        }],
    }
}

fn network(places: Places) -> Input {
    Input::Network(NetworkId([9; 32]), Box::new(places))
}

fn heard(is_answer: bool) -> Input {
    Input::Heard {
        peer: PEER,
        addr: ([10, 0, 0, 5], 7).into(),
        is_answer,
    }
}

fn locator(setting: Option<bool>) -> Bench<Locator> {
    let mut bench = Bench::new(Locator::default(), Wall(1 << 50));
    bench.start();
    bench.tell(Input::Search(setting));
    bench
}

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "any other message fails the test"
)]
fn words(effects: Vec<Effect>) -> Vec<&'static str> {
    let word = |message| match message {
        Message::Lan(lan::Command::Listen(peers)) if peers.is_empty() => "stop listening",
        Message::Lan(lan::Command::Listen(_)) => "listen",
        Message::Lan(lan::Command::Beacon {
            is_answer: true, ..
        }) => "reply",
        Message::Lan(lan::Command::Beacon { .. }) => "beacon",
        Message::Lan(lan::Command::Probe(_)) => "probe",
        Message::Roster(
            _,
            roster::Input::Seek {
                peer: PEER,
                at: Some(_),
            },
        ) => "dial",
        other => panic!("{other:?}"),
    };
    told!(effects, message => word(message)).collect()
}

#[test]
fn documented_table_matches_each_setting() {
    let moved = [10, 0, 0, 9];
    let rows = [
        ("a member is lost", network(places(HOME, false))),
        ("own addresses change", network(places(moved, false))),
        ("beacon from a lost member", heard(false)),
        ("reply from a lost member", heard(true)),
        ("no member is lost", network(places(moved, true))),
    ];
    let mut benches = [Some(true), None, Some(false)].map(locator);
    for (row, input) in rows {
        let line = include_str!("lib.rs")
            .lines()
            .find(|it| it.contains(row))
            .unwrap();
        let cells = line.split('|').skip(2).map(str::trim);
        for (bench, cell) in benches.iter_mut().zip(cells) {
            let did = words(bench.tell(input.clone())).join(", ");
            assert_eq!(if did.is_empty() { "·" } else { &did }, cell, "{row}");
            bench.wait(Micros::from_secs(29));
        }
    }
}

#[test]
fn beacon_backoff_is_not_reset_by_brief_connections() {
    let mut bench = locator(Some(true));
    bench.tell(network(places(HOME, false)));
    assert_eq!(words(bench.wait(Micros::from_secs(31))), ["beacon"; 5]);
    assert_eq!(words(bench.wait(Micros::from_secs(600))), ["beacon"; 20]);
    for (lasts, beacons) in [(1, 0), (10, 4)] {
        bench.tell(network(places(HOME, true)));
        assert!(bench.wait(Micros::from_secs(lasts)).is_empty());
        let mut effects = bench.tell(network(places(HOME, false)));
        effects.extend(bench.wait(Micros::from_secs(10)));
        assert_eq!(words(effects).len(), beacons);
    }
}

#[test]
fn rate_limits_beacons_and_ignores_loopback() {
    let mut bench = locator(Some(true));
    assert!(
        bench
            .tell(network(places([127, 0, 0, 1], false)))
            .is_empty()
    );
    assert_eq!(bench.deadline(), None);
    bench.tell(network(places(HOME, false)));
    let flood = (0..100).flat_map(|_| bench.tell(heard(false)));
    assert_eq!(words(flood.collect()), ["dial", "reply"]);
    assert_eq!(words(bench.down(Address::Lan, Exit::Killed)), ["listen"]);
}

#[test]
fn uses_public_address_only_if_nat_preserves_ports() {
    let stun = vec!["stun:example.org".parse::<RelayAccess>().unwrap().relay];
    let with_stun = |is_here| {
        network(Places {
            stun: stun.clone(),
            ..places(HOME, is_here)
        })
    };
    let outside = |effects: Vec<Effect>| {
        told!(effects, Message::Transport(transport::Command::Outside(ip)) => ip).next()
    };
    let (mut bench, ip) = (locator(Some(false)), Ipv4Addr::new(203, 0, 113, 5));
    assert_eq!(words(bench.tell(with_stun(true))), ["probe"]);
    assert_eq!(
        outside(bench.tell(Input::Probed(Mapping::KeepsPorts(ip)))),
        Some(Some(ip))
    );
    assert_eq!(words(bench.wait(Micros::from_secs(620))).len(), 3);
    assert_eq!(
        words(bench.tell(with_stun(false))),
        ["probe"],
        "a loss may mean a new address"
    );
    bench.tell(Input::Probed(Mapping::Unanswered));
    assert_eq!(
        outside(bench.down(Address::Transport, Exit::Killed)),
        Some(Some(ip))
    );
    assert_eq!(
        outside(bench.tell(Input::Probed(Mapping::ChangesPorts))),
        Some(None)
    );
    bench.tell(network(places(HOME, false)));
    assert_eq!(bench.deadline(), None, "no server, no probe");
}
