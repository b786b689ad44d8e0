//! The choice of prefill helpers, and their shares.

use super::*;
use messages::shared_prefill::{HelperSearch, NoHelper, SharedPrefill};
use messages::{Audience, Pace};
use std::ops::Range;

/// An idle peer on a wired network, with its prefill time per token in microseconds.
fn wired(n: u8, prompt: u32) -> PeerState {
    let (answer, other) = (0, 0);
    let pace = Pace {
        prompt,
        answer,
        other,
    };
    PeerState {
        paces: List::truncated([(m()[0].model, pace)]),
        rtt: Micros(500),
        ..peer(n, &m())
    }
}

/// Peer 1 is the provider, and the others may help.
fn pool(paces: &[u32]) -> Rig {
    let mut rig = Rig::routing();
    for (n, pace) in (1..).zip(paces) {
        rig.report(wired(n, *pace));
    }
    rig.tell(Input::SharedPrefill(NETWORK, SharedPrefill::On));
    rig
}

fn search(unread: Range<u32>) -> Query {
    Query {
        pinned: Some(m()[0].model),
        helpers: Some(HelperSearch {
            provider: peer_via(1),
            unread,
            left: None,
            working: Vec::new(),
        }),
        ..query(1, "m")
    }
}

/// Each helper's number and depth.
fn chain(rig: &mut Rig, query: Query) -> Result<Vec<(u8, u8)>, NoHelper> {
    let did = rig.ask(query);
    let mut all = kernel::told!(&did, Message::Proxy(_, Told::Helpers { chain, .. }) => chain);
    let helpers = all.next().unwrap().clone()?.helpers.into_iter();
    Ok(Vec::from_iter(
        helpers.map(|it| (it.0.via.node().0[0], it.1)),
    ))
}

#[test]
fn divides_layers_by_measured_speed() {
    for (paces, expected) in [
        (&[9_000, 9_000][..], &[(2, 128)][..]),
        (&[9_000, 0], &[(2, 128)]),
        (&[9_000, 27_000], &[(2, 64)]),
        (&[90_000, 100, 90_000], &[(2, 255)]),
        (&[9_000; 4], &[(2, 64), (3, 128), (4, 192)]),
        (&[9_000, 200_000, 9_000], &[(3, 128)]),
    ] {
        let found = chain(&mut pool(paces), search(0..12_000));
        assert_eq!(found.unwrap(), expected, "{paces:?}");
    }
}

#[test]
fn uses_no_helper_that_would_not_pay() {
    let no_gain = Err(NoHelper::NoGain);
    assert_eq!(chain(&mut pool(&[3_000; 2]), search(0..600)), no_gain);
    assert_eq!(chain(&mut pool(&[300; 2]), search(0..30_000)), no_gain);
    let mut rig = pool(&[9_000; 2]);
    assert!(chain(&mut rig, search(9_000..13_000)).is_ok());
    assert_eq!(chain(&mut rig, search(90_000..94_000)), no_gain);
    rig.report(PeerState {
        rtt: Micros::from_millis(60),
        ..wired(2, 9_000)
    });
    assert_eq!(chain(&mut rig, search(0..12_000)), no_gain);
}

#[test]
fn only_own_computers_help_by_default() {
    let mut rig = Rig::routing();
    (1..=3).for_each(|n| drop(rig.report(wired(n, 9_000))));
    let long = || search(0..12_000);
    assert_eq!(chain(&mut rig, long()), Err(NoHelper::Setting));
    rig.tell(Input::Linked(vec![node(3)]));
    assert_eq!(chain(&mut rig, long()), Ok(vec![(3, 128)]));
    rig.tell(Input::Linked(Vec::new()));
    assert_eq!(chain(&mut rig, long()), Err(NoHelper::Setting));
    rig.tell(local(0, &m(), load(0, 0)));
    assert_eq!(chain(&mut rig, long()), Ok(vec![(0, 128)]));
    rig.tell(Input::Held(true));
    assert_eq!(chain(&mut rig, long()), Err(NoHelper::Setting));
    rig.tell(Input::SharedPrefill(NETWORK, SharedPrefill::Off));
    rig.tell(Input::Linked(vec![node(3)]));
    assert_eq!(chain(&mut rig, long()), Err(NoHelper::Setting));
}

#[test]
fn helper_must_be_idle_and_in_audience() {
    let long = || search(0..12_000);
    for change in [
        (|it| it.load = load(1, 0)) as fn(&mut PeerState),
        |it| it.contact = Contact::Silent,
        |it| it.network = NetworkId([8; 32]),
    ] {
        let (mut rig, mut helper) = (pool(&[9_000]), wired(2, 9_000));
        change(&mut helper);
        rig.report(helper);
        assert_eq!(chain(&mut rig, long()), Err(NoHelper::NoneIdle));
    }
    let (mut rig, audience) = (pool(&[9_000; 3]), Audience::only([node(1), node(3)]));
    assert_eq!(
        chain(&mut rig, Query { audience, ..long() }),
        Ok(vec![(3, 128)])
    );
    rig.report(PeerState {
        load: load(2, 0),
        ..wired(1, 9_000)
    });
    assert_eq!(chain(&mut rig, long()), Err(NoHelper::Busy));
}

#[test]
fn computer_that_cannot_help_is_not_asked_again() {
    let mut rig = pool(&[9_000; 3]);
    rig.tell(Input::CannotHelp(peer_via(2), m()[0].model));
    assert_eq!(chain(&mut rig, search(0..12_000)), Ok(vec![(3, 128)]));
}

#[test]
fn pause_and_setting_revoke_working_helpers() {
    let mut rig = pool(&[9_000; 2]);
    let mut review = search(0..12_000);
    let here = Via::Local(node(0), DeviceId(0));
    review.helpers.as_mut().unwrap().working = vec![peer_via(2), here];
    let did = rig.ask(review.clone());
    assert_eq!(kernel::told!(&did, Message::Proxy(..) => ()).count(), 0);
    rig.tell(Input::Held(true));
    assert_eq!(chain(&mut rig, review.clone()), Err(NoHelper::Held));
    rig.tell(Input::SharedPrefill(NETWORK, SharedPrefill::Own));
    assert_eq!(chain(&mut rig, review), Err(NoHelper::Setting));
}
