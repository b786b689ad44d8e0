use super::ms;
use crate::links::{Action, Links};
use crate::tests::{LINK, ME, PEER, credential, hello, seed};
use messages::peer_session::{Ended, LinkLoss};
use messages::wire::ControlFrame;
use messages::{LinkId, NodeId};

const OTHER: LinkId = LinkId(11);

fn greeted(links: &mut Links, id: LinkId, boot: u64) {
    let frame = hello(false, boot);
    assert!(links.receive(ms(0), id, &frame));
    let ControlFrame::Hello(hello) = frame else {
        panic!("no Hello");
    };
    assert_eq!(links.on_hello(ms(0), id, hello, false), []);
}

/// Returns the surviving link of two, each given as (dialled by this side, peer's boot).
fn kept(me: NodeId, peer: NodeId, first: (bool, u64), second: (bool, u64)) -> Vec<LinkId> {
    let mut links = Links::new(&seed(me, peer, LINK, first.0));
    greeted(&mut links, LINK, first.1);
    links.on_up(ms(0), OTHER, second.0);
    greeted(&mut links, OTHER, second.1);
    links.advance(ms(0), false);
    links.invariants();
    links.ids().collect()
}

#[test]
fn both_sides_keep_the_same_link() {
    for (first, second, expected) in [
        (true, false, LINK),
        (false, true, OTHER),
        (true, true, OTHER),
        (false, false, OTHER),
    ] {
        assert_eq!(kept(ME, PEER, (first, 1), (second, 1)), [expected]);
        assert_eq!(kept(PEER, ME, (!first, 1), (!second, 1)), [expected]);
    }
}

#[test]
fn newer_boot_wins_regardless_of_dialler() {
    assert_eq!(kept(ME, PEER, (true, 1), (false, 2)), [OTHER]);
    assert_eq!(kept(ME, PEER, (false, 2), (true, 1)), [LINK]);
}

#[test]
fn spare_link_is_judged_only_after_failover() {
    let mut links = Links::new(&seed(ME, PEER, LINK, true));
    greeted(&mut links, OTHER, 1);
    assert_eq!(links.on_proof(ms(0), OTHER, credential("peer").into()), []);
    assert_eq!(links.advance(ms(0), false), []);
    let actions = links.on_down(ms(1), LINK, LinkLoss::Reset);
    assert!(matches!(
        actions[..],
        [
            Action::Switched,
            Action::Send(OTHER, ControlFrame::Hello(_))
        ]
    ));
    let judge = Action::Judge(credential("peer").into());
    assert_eq!(links.advance(ms(1), false), [Action::Prove, judge]);
    assert!(!links.receive(ms(2), LINK, &hello(false, 1)), "a lost link");
    let lost = Action::End(Ended::LinkLost(LinkLoss::Reset));
    assert_eq!(links.on_down(ms(3), OTHER, LinkLoss::Reset), [lost]);
}

#[test]
fn only_fault_on_primary_link_ends_session() {
    let mut links = Links::new(&seed(ME, PEER, LINK, true));
    links.on_up(ms(0), OTHER, true);
    assert!(matches!(
        links.give_up(OTHER, Ended::Left, "")[..],
        [Action::Close(OTHER, _)]
    ));
    assert_eq!(links.give_up(OTHER, Ended::Left, ""), []);
    assert_eq!(
        links.give_up(LINK, Ended::Left, ""),
        [Action::End(Ended::Left)]
    );
}

#[test]
fn drops_frames_before_hello_and_retries_greeting() {
    let mut links = Links::new(&seed(ME, PEER, LINK, true));
    let mut greet = || links.greet(ms(0), LINK).unwrap();
    let (first, second) = (greet(), greet());
    assert!(!links.receive(ms(0), OTHER, &ControlFrame::Ping(1)));
    assert_eq!(links.on_admit(LINK), [Action::Dropped]);
    let proof = credential("peer").into();
    assert_eq!(links.on_proof(ms(0), LINK, proof), [Action::Dropped, first]);
    assert_eq!(links.on_deadline(ms(499)), []);
    assert_eq!(links.on_deadline(ms(500)), [second]);
}
