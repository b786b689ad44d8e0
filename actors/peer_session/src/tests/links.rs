//! Two links to one peer: which one stays.

use super::*;

const OTHER: LinkId = LinkId(11);

/// A session in `phase` over a link that this side dialled if `first`, with a second link
/// announced.
fn two_links(phase: Phase, first: bool, then: bool) -> Fixture {
    let mut bench = Fixture::in_phase(phase);
    bench.tell(link_up(LINK, first));
    assert_eq!(bench.tell(link_up(OTHER, then)), [SendGreeting]);
    bench
}

/// The link in use, and how many there are besides.
fn kept(bench: &Fixture) -> (LinkId, usize) {
    let links = &bench.on.actor.links;
    (links.in_use(), links.ids().count() - 1)
}

#[test]
fn at_the_same_boot_the_link_dialled_by_the_smaller_node_stays() {
    // This node is the smaller one.
    let mut bench = two_links(Phase::Judging, true, false);
    assert_eq!(bench.tell(on(OTHER, hello(false, 1))), [CloseLink]);
    assert_eq!(kept(&bench), (LINK, 0));
    let mut bench = two_links(Phase::Judging, false, true);
    assert_eq!(
        bench.tell(on(OTHER, hello(false, 1))),
        [CloseLink, SendProof]
    );
    assert_eq!(kept(&bench), (OTHER, 0));
}

#[test]
fn of_two_links_dialled_by_the_same_side_the_newer_stays() {
    for dialled in [true, false] {
        let mut bench = two_links(Phase::Active, dialled, dialled);
        let did = bench.tell(on(OTHER, hello(false, 1)));
        assert_eq!(
            did,
            [
                SendPing,
                CloseLink,
                SendProof,
                StoreGone,
                RouterPeer(Silent)
            ]
        );
        assert_eq!(kept(&bench), (OTHER, 0));
    }
}

#[test]
fn a_newer_boot_of_the_peer_wins_and_an_older_one_loses() {
    let mut bench = two_links(Phase::Active, true, false);
    let did = bench.tell(on(OTHER, hello(false, 2)));
    assert_eq!(
        did,
        [
            SendPing,
            SendDuplicate,
            CloseLink,
            SendProof,
            StoreGone,
            RouterPeer(Silent)
        ]
    );
    assert_eq!(kept(&bench), (OTHER, 0));
    let mut bench = two_links(Phase::Active, false, true);
    assert_eq!(
        bench.tell(on(OTHER, hello(false, 0))),
        [SendPing, SendDuplicate, CloseLink]
    );
    assert_eq!(kept(&bench), (LINK, 0));
}

#[test]
fn two_nodes_with_one_identity_are_both_told() {
    let mut bench = Fixture::in_phase(Phase::Active);
    bench.steps(Micros::from_millis(1_499));
    assert_eq!(bench.tell(link_up(OTHER, false)), [SendGreeting]);
    let older = on(OTHER, hello(false, 0));
    assert_eq!(
        bench.tell(older.clone()),
        [SendPing, SendDuplicate, CloseLink]
    );
    bench.on.pass(Micros::from_millis(1));
    let third = LinkId(12);
    bench.tell(link_up(third, false));
    let steps = bench.tell(on(third, hello(false, 0)));
    assert_eq!(steps, [SendPing, SendDuplicate, SendDuplicate, CloseLink]);
    let sent = kernel::told!(
        &bench.did,
        Message::Transport(transport::Command::Send { link, frame, .. }) => (*link, frame)
    );
    let warned = sent.filter(|(_, frame)| ***frame == ControlFrame::Duplicate(()));
    let warned: Vec<LinkId> = warned.map(|(link, _)| link).collect();
    assert_eq!(warned, [third, LINK]);
}

#[test]
fn nobody_who_dials_this_node_has_it_warn_its_user_before_it_is_admitted() {
    for (phase, expected) in [
        (Phase::Judging, vec![]),
        (Phase::Active, vec![RosterDuplicate]),
    ] {
        let mut bench = Fixture::in_phase(phase);
        bench.tell(link_up(LINK, false));
        assert_eq!(bench.hear(ControlFrame::Duplicate(())), expected);
    }
}

#[test]
fn a_link_in_use_stays_if_it_carries_something() {
    let mut bench = two_links(Phase::Active, true, false);
    assert_eq!(bench.tell(on(OTHER, hello(false, 1))), [SendPing]);
    assert_eq!(kept(&bench), (LINK, 1));
    bench.on.pass(Micros::from_millis(40));
    assert_eq!(bench.hear(ControlFrame::Pong(2)), [CloseLink]);
    assert_eq!(kept(&bench), (LINK, 0));
}

#[test]
fn a_link_in_use_that_carries_nothing_is_replaced_in_1500_ms() {
    let mut bench = two_links(Phase::Active, true, false);
    assert_eq!(bench.tell(on(OTHER, hello(false, 1))), [SendPing]);
    let steps = bench.steps(Micros::from_millis(1_500));
    assert_eq!(
        *steps.last().unwrap(),
        [CloseLink, SendProof, StoreGone, RouterPeer(Silent)]
    );
    assert_eq!(kept(&bench), (OTHER, 0));
}

#[test]
fn a_hello_that_is_faster_than_the_rosters_verdict_is_kept_for_it() {
    let mut bench = Fixture::in_phase(Phase::Judging);
    assert_eq!(bench.tell(on(OTHER, hello(false, 2))), []);
    let proof = ControlFrame::Proof(credential("peer").into());
    assert_eq!(bench.tell(on(OTHER, proof)), []);
    let did = bench.tell(link_up(OTHER, false));
    assert_eq!(
        did,
        [SendAnswer, SendDuplicate, CloseLink, SendProof, RosterJudge]
    );
    assert_eq!(kept(&bench), (OTHER, 0));
}

#[test]
fn a_second_link_that_stays_silent_is_closed_with_the_handshakes_time() {
    let mut bench = two_links(Phase::Active, true, false);
    let steps = bench.live(6);
    assert!(steps.concat().contains(&CloseLink), "{steps:?}");
    assert_eq!(kept(&bench), (LINK, 0));
}

#[test]
fn when_the_link_in_use_is_lost_the_other_one_takes_over() {
    let mut bench = two_links(Phase::Active, true, false);
    assert_eq!(bench.tell(link_down(LINK)), [StoreGone, RouterPeer(Silent)]);
    assert_eq!(kept(&bench), (OTHER, 0));
    assert_eq!(bench.tell(on(OTHER, hello(false, 1))), [SendProof]);
    // Frames that the lost link still delivers are ignored.
    assert_eq!(bench.tell(on(LINK, ControlFrame::Deny(Deny::Revoked))), []);
    assert_eq!(bench.on.actor.phase(), Phase::Judging);
}

#[test]
fn a_fifth_link_is_closed_at_once() {
    let mut bench = Fixture::in_phase(Phase::Active);
    let steps = [20, 21, 22, 23].map(|link| bench.tell(link_up(LinkId(link), false)));
    assert_eq!(
        steps,
        [[SendGreeting], [SendGreeting], [SendGreeting], [CloseLink]]
    );
    for link in 30..40 {
        let steps = bench.tell(on(LinkId(link), hello(false, 1)));
        assert_eq!(steps, [], "no room for a Hello");
    }
}

#[test]
fn faults_on_a_second_link_cost_only_that_link() {
    let (link, why) = (OTHER, Label::truncated("oversize"));
    for fault in [
        on(OTHER, ControlFrame::Deny(Deny::TooSlow)),
        Input::BadFrame { link, why },
        on(OTHER, foreign_hello()),
    ] {
        let mut bench = two_links(Phase::Active, true, false);
        assert_eq!(bench.tell(fault), [CloseLink]);
        assert_eq!(bench.on.actor.phase(), Phase::Active);
    }
}

#[test]
fn a_link_for_a_session_that_refused_the_peer_is_closed() {
    let mut bench = Fixture::in_phase(Phase::Active);
    bench.tell(Input::Cut(Deny::Revoked));
    assert_eq!(bench.tell(link_up(OTHER, false)), [CloseLink]);
}

#[test]
fn the_router_learns_whether_the_peer_may_come_back() {
    for (input, expected) in [
        (Input::Cut(Deny::Revoked), true),
        (Input::Cut(Deny::Expired), true),
        // This node is no member: the roster names the network to the router.
        (on(LINK, ControlFrame::Deny(Deny::Revoked)), false),
        (on(LINK, ControlFrame::Deny(Deny::Enough)), false),
        (on(LINK, ControlFrame::Leave(true)), false),
    ] {
        let mut bench = Fixture::in_phase(Phase::Active);
        bench.tell(input.clone());
        let mut told = kernel::told!(
            &bench.did,
            Message::Router(router::Input::PeerGone { is_final, .. }) => *is_final
        );
        assert_eq!(told.next(), Some(expected), "{input:?}");
    }
}

#[test]
fn a_node_has_no_session_with_itself() {
    let why = Deny::Protocol(Label::truncated("a node cannot connect to itself"));
    let end = ending(Phase::Greeting, Ended::DeniedHere(why));
    assert_eq!(
        Fixture::unstarted(ME, ME).start(),
        [vec![Watch; 5], end].concat()
    );
}

#[test]
fn a_peer_that_was_leaving_and_boots_again_leaves_no_more() {
    let mut bench = two_links(Phase::Active, true, false);
    bench.hear(ControlFrame::Leave(false));
    assert!(bench.on.actor.leave.is_leaving());
    // The same boot that starts over is still leaving.
    bench.tell(on(OTHER, hello(false, 1)));
    assert!(bench.on.actor.leave.is_leaving());
    let mut bench = two_links(Phase::Active, true, false);
    bench.hear(ControlFrame::Leave(false));
    bench.tell(on(OTHER, hello(false, 2)));
    assert_eq!(kept(&bench), (OTHER, 0));
    assert!(!bench.on.actor.leave.is_leaving());
    // If this node leaves, it continues to leave.
    let mut bench = two_links(Phase::Active, true, false);
    bench.tell(Input::Leave);
    bench.tell(on(OTHER, hello(false, 2)));
    assert!(bench.on.actor.ended().is_some() || bench.on.actor.leave.is_leaving());
}
