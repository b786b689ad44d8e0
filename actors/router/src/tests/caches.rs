//! Cache location tracking and standby selection.

use super::*;
use messages::router::{CacheLocation, Turn};

pub(super) const fn kept(peer: u8) -> CacheLocation {
    CacheLocation {
        via: peer_via(peer),
        device: DeviceId(0),
        model: ModelId([1; 32]),
        request: RequestId { boot: 1, n: 0 },
        tokens: 4_000,
    }
}

fn turn(n: u64) -> Query {
    let (before, this) = (n.checked_sub(1), Some(n));
    Query {
        turn: Turn { before, this },
        prompt: 4_000,
        ..query(n, "m")
    }
}

/// The standby that the router picks for peer 1, if any.
fn standby(rig: &mut Rig, query: Query) -> Option<Via> {
    let standby_for = Some(peer_via(1));
    let did = rig.ask(Query {
        standby_for,
        ..query
    });
    let mut answers = kernel::told!(&did, Message::Proxy(_, Told::Routed { choice, .. }) => choice);
    answers.next().map(|it| it.as_ref().unwrap().via)
}

#[test]
fn next_turn_gets_cache_location_while_reachable() {
    let mut rig = Rig::routing();
    let paused = PeerState {
        accepting: Accepting::Busy,
        withheld: vec![kept(1).model],
        ..peer(1, &[])
    };
    rig.report(paused.clone());
    rig.report(peer(2, &m()));
    rig.tell(Input::Kept(0, kept(1)));
    let choice = rig.route(turn(1)).unwrap();
    assert_eq!((choice.via, choice.kept), (peer_via(2), Some(kept(1))));
    assert_eq!(rig.route(turn(5)).unwrap().kept, None);
    rig.report(silent(paused));
    assert_eq!(rig.route(turn(1)).unwrap().kept, None);
}

#[test]
fn standby_requires_idle_peer_and_network_opt_in() {
    let mut rig = Rig::routing();
    rig.report(peer(1, &m()));
    rig.report(peer(2, &m()));
    assert_eq!(standby(&mut rig, turn(0)), None);
    rig.tell(Input::Standby(NetworkId([8; 32]), true));
    assert_eq!(standby(&mut rig, turn(0)), None);
    rig.tell(Input::Standby(NETWORK, true));
    rig.report(busy(2, load(1, 0)));
    assert_eq!(standby(&mut rig, turn(0)), None);
    rig.report(peer(2, &m()));
    assert_eq!(standby(&mut rig, turn(0)), Some(peer_via(2)));
}

#[test]
fn conversation_keeps_standby_and_fails_over_to_it() {
    let mut rig = Rig::routing();
    (1..=9).for_each(|n| drop(rig.report(peer(n, &m()))));
    rig.tell(Input::Standby(NETWORK, true));
    let first = standby(&mut rig, turn(0));
    for n in 1..9 {
        rig.at(1_000 + 5_000 * n);
        assert_eq!(standby(&mut rig, turn(n)), first);
    }
    rig.tell(gone(1));
    assert_eq!(rig.route(turn(9)).ok().map(|it| it.via), first);
}

#[test]
fn no_second_standby_while_first_is_busy() {
    let mut rig = Rig::routing();
    (1..=3).for_each(|n| drop(rig.report(peer(n, &m()))));
    rig.tell(Input::Standby(NETWORK, true));
    let first = standby(&mut rig, turn(0)).unwrap();
    rig.report(PeerState {
        in_flight: 1,
        ..peer(first.node().0[0], &m())
    });
    assert_eq!(standby(&mut rig, turn(1)), None);
}

#[test]
fn local_device_is_standby_unless_paused() {
    let mut rig = Rig::routing();
    rig.report(peer(1, &m()));
    rig.tell(local(0, &m(), load(0, 0)));
    rig.tell(Input::Standby(NETWORK, true));
    rig.tell(Input::Held(true));
    assert_eq!(standby(&mut rig, turn(0)), None);
    rig.tell(Input::Held(false));
    assert_eq!(standby(&mut rig, turn(0)), Some(local_via(0)));
}
