//! Waking sleeping computers on demand.

use super::*;
use messages::router::{Auto, Wake};
use messages::waker::{self, Prospect, Sleeper};

fn sleeper(number: u8, models: &[ModelAdvert], prospect: Prospect) -> Sleeper {
    Sleeper {
        network: NETWORK,
        node: node(number),
        name: "tower".into(),
        models: models.to_vec(),
        prospect,
    }
}

pub(super) fn asleep(number: u8, models: &[ModelAdvert]) -> Input {
    Input::Sleepers(vec![sleeper(number, models, Prospect::Good)])
}

/// A router in the routing phase, where node 5 is asleep and serves "big".
fn rig() -> Rig {
    let mut rig = Rig::new();
    rig.at(600);
    rig.tell(asleep(5, &[advert("big", 4, "a")]));
    rig
}

/// Whether the query wakes node 5. Also asserts that the reply agrees.
fn wakes(rig: &mut Rig, query: Query) -> bool {
    let effects = rig.ask(query);
    let wanted = kernel::told!(&effects, Message::Waker(waker::Input::Wanted(_, it)) => *it).next();
    let choice = kernel::told!(&effects, Message::Proxy(_, Told::Routed { choice, .. }) => choice);
    let told = choice
        .filter(|it| **it == Err(NoRoute::Asleep("tower".into())))
        .count();
    assert_eq!(wanted, (told == 1).then(|| node(5)));
    told == 1
}

#[test]
fn lists_model_as_asleep_only_without_online_provider() {
    let mut rig = rig();
    let listed = |rig: &Rig| {
        let models = rig.on.actor.table.names.models();
        Vec::from_iter(models.iter().map(|it| it.compute.is_asleep()))
    };
    assert_eq!(listed(&rig), [true]);
    for compute in [advert("big", 4, "a").compute, messages::Compute::NOT_LOADED] {
        rig.report(peer(
            1,
            &[ModelAdvert {
                compute,
                ..advert("big", 4, "a")
            }],
        ));
        assert_eq!(listed(&rig), [false]);
    }
    rig.tell(gone(1));
    rig.tell(Input::Sleepers(Vec::new()));
    assert!(listed(&rig).is_empty());
}

#[test]
fn wakes_only_eligible_computers() {
    let (mut rig, big) = (rig(), || query(1, "big"));
    let auto = |networks| {
        Some(Auto {
            networks,
            has_tools: false,
        })
    };
    assert!(wakes(&mut rig, big()));
    assert!(wakes(
        &mut rig,
        Query {
            auto: auto(vec![NETWORK]),
            ..query(1, "auto")
        }
    ));
    for other in [
        query(1, "small"),
        Query {
            auto: auto(Vec::new()),
            ..query(1, "auto")
        },
        Query {
            audience: messages::Audience::only([node(1)]),
            ..big()
        },
        Query {
            context_above: u32::MAX,
            ..big()
        },
        Query {
            media: Some(messages::MediaKind::Picture),
            ..big()
        },
        Query {
            wake: Wake::Nobody,
            ..big()
        },
        Query {
            wake: Wake::AllBut(List::truncated([node(5)])),
            ..big()
        },
    ] {
        assert!(!wakes(&mut rig, other.clone()), "{other:?}");
    }
    let pinned = Some(advert("big", 4, "a").model);
    assert!(wakes(&mut rig, Query { pinned, ..big() }));
}

#[test]
fn does_not_wake_while_online_provider_may_serve() {
    let mut rig = rig();
    rig.report(peer(1, &[advert("big", 4, "a")]));
    let exclude = List::truncated([peer_via(1)]);
    assert!(!wakes(
        &mut rig,
        Query {
            exclude,
            ..query(1, "big")
        }
    ));
    rig.tell(gone(1));
    // Its engine is restarting, but the node still responds.
    rig.report(peer(5, &[]));
    assert!(!wakes(&mut rig, query(2, "big")));
    rig.report(PeerState {
        contact: Contact::Quiet,
        ..peer(5, &[advert("big", 4, "a")])
    });
    assert!(
        wakes(&mut rig, query(3, "big")),
        "its session has not ended yet"
    );
}

#[test]
fn wakes_all_others_once_one_is_overdue() {
    let (mut rig, big) = (rig(), [advert("big", 4, "a")]);
    for (first, expected) in [(Prospect::Doubtful, 1), (Prospect::Overdue, 3)] {
        let all = [(5, first), (6, Prospect::Good), (7, Prospect::Good)];
        let all = all.map(|(number, prospect)| sleeper(number, &big, prospect));
        rig.tell(Input::Sleepers(all.to_vec()));
        let effects = rig.ask(query(1, "big"));
        let wanted = kernel::told!(&effects, Message::Waker(waker::Input::Wanted(_, it)) => *it);
        assert_eq!(wanted.count(), expected);
    }
}
