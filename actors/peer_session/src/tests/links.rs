//! Choosing between two links to the same peer.

use super::*;

const OTHER: LinkId = LinkId(11);

/// A session in `phase` with two links. `first` and `then` say whether this side dialled each.
fn two_links(phase: Phase, first: bool, then: bool) -> Fixture {
    let mut bench = Fixture::in_phase(phase);
    bench.tell(link_up(LINK, first));
    assert_eq!(bench.tell(link_up(OTHER, then)), [SendGreeting]);
    bench
}

/// The primary link and the number of other links.
fn kept(bench: &Fixture) -> (LinkId, usize) {
    let links = &bench.on.actor.links;
    (links.in_use(), links.ids().count() - 1)
}

#[test]
fn keeps_link_dialled_by_smaller_node_id() {
    // This node has the smaller id.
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
fn keeps_newer_link_when_same_side_dialled_both() {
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
fn keeps_link_to_newer_boot() {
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
fn warns_both_nodes_of_duplicate_identity() {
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
fn ignores_duplicate_frame_from_unadmitted_dialler() {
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
fn keeps_responsive_primary_link() {
    let mut bench = two_links(Phase::Active, true, false);
    assert_eq!(bench.tell(on(OTHER, hello(false, 1))), [SendPing]);
    assert_eq!(kept(&bench), (LINK, 1));
    bench.on.pass(Micros::from_millis(40));
    assert_eq!(bench.hear(ControlFrame::Pong(2)), [CloseLink]);
    assert_eq!(kept(&bench), (LINK, 0));
}

#[test]
fn replaces_silent_primary_link_after_1500_ms() {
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
fn buffers_hello_until_roster_announces_link() {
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
fn closes_silent_second_link_on_handshake_timeout() {
    let mut bench = two_links(Phase::Active, true, false);
    let steps = bench.live(6);
    assert!(steps.concat().contains(&CloseLink), "{steps:?}");
    assert_eq!(kept(&bench), (LINK, 0));
}

#[test]
fn fails_over_to_second_link() {
    let mut bench = two_links(Phase::Active, true, false);
    assert_eq!(bench.tell(link_down(LINK)), [StoreGone, RouterPeer(Silent)]);
    assert_eq!(kept(&bench), (OTHER, 0));
    assert_eq!(bench.tell(on(OTHER, hello(false, 1))), [SendProof]);
    // Late frames from the lost link are ignored.
    assert_eq!(bench.tell(on(LINK, ControlFrame::Deny(Deny::Revoked))), []);
    assert_eq!(bench.on.actor.phase(), Phase::Judging);
}

#[test]
fn closes_fifth_link_immediately() {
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
fn fault_on_second_link_closes_only_that_link() {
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
fn closes_new_link_after_denying_peer() {
    let mut bench = Fixture::in_phase(Phase::Active);
    bench.tell(Input::Cut(Deny::Revoked));
    assert_eq!(bench.tell(link_up(OTHER, false)), [CloseLink]);
}

#[test]
fn reports_to_router_whether_peer_loss_is_final() {
    for (input, expected) in [
        (Input::Cut(Deny::Revoked), true),
        (Input::Cut(Deny::Expired), true),
        // This node is the revoked one; the roster reports that for the whole network.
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
fn rejects_connection_to_self() {
    let why = Deny::Protocol(Label::truncated("a node cannot connect to itself"));
    let end = ending(Phase::Greeting, Ended::DeniedHere(why));
    assert_eq!(
        Fixture::unstarted(ME, ME).start(),
        [vec![Watch; 5], end].concat()
    );
}

#[test]
fn peer_reboot_cancels_its_leave() {
    let mut bench = two_links(Phase::Active, true, false);
    bench.hear(ControlFrame::Leave(false));
    assert!(bench.on.actor.leave.is_leaving());
    // A new handshake from the same boot does not cancel the leave.
    bench.tell(on(OTHER, hello(false, 1)));
    assert!(bench.on.actor.leave.is_leaving());
    let mut bench = two_links(Phase::Active, true, false);
    bench.hear(ControlFrame::Leave(false));
    bench.tell(on(OTHER, hello(false, 2)));
    assert_eq!(kept(&bench), (OTHER, 0));
    assert!(!bench.on.actor.leave.is_leaving());
    // A local leave is not cancelled by a peer reboot.
    let mut bench = two_links(Phase::Active, true, false);
    bench.tell(Input::Leave);
    bench.tell(on(OTHER, hello(false, 2)));
    assert!(bench.on.actor.ended().is_some() || bench.on.actor.leave.is_leaving());
}
