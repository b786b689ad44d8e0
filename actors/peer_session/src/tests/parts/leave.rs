use super::ms;
use crate::leave::Leave;
use crate::leave::Leaver::{Peer, ThisNode};

#[test]
fn this_node_has_left_with_its_last_job_or_after_a_minute() {
    let mut leave = Leave::default();
    assert_eq!(leave.completed(ms(0), false), None);
    assert!(leave.begin(ms(0), ThisNode) && !leave.begin(ms(9), ThisNode));
    assert_eq!(leave.completed(ms(1), false), Some(ThisNode));
    assert_eq!(leave.completed(ms(59_999), true), None);
    assert_eq!(leave.completed(ms(60_000), true), Some(ThisNode));
}

#[test]
fn a_peer_that_leaves_gets_a_minute_unless_it_boots_again() {
    let mut leave = Leave::default();
    assert!(leave.begin(ms(0), Peer(Some(1))));
    leave.on_peer_boot(1);
    assert_eq!(leave.completed(ms(59_999), false), None);
    assert_eq!(leave.completed(ms(60_000), false), Some(Peer(Some(1))));
    leave.on_peer_boot(2);
    assert!(!leave.is_leaving());
}

#[test]
fn the_leave_of_this_node_replaces_the_peers_and_is_never_cancelled() {
    let mut leave = Leave::default();
    assert!(leave.begin(ms(0), Peer(Some(1))) && leave.begin(ms(5), ThisNode));
    assert!(!leave.begin(ms(9), Peer(Some(1))));
    leave.on_peer_boot(2);
    assert_eq!(leave.deadline().map(|due| due.at), Some(ms(60_005)));
}
