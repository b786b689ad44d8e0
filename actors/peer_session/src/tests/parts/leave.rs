use super::ms;
use crate::leave::Leave;
use crate::leave::Leaver::{Peer, ThisNode};

#[test]
fn local_leave_completes_on_last_job_or_timeout() {
    let mut leave = Leave::default();
    assert_eq!(leave.completed(ms(0), false), None);
    assert!(leave.begin(ms(0), ThisNode) && !leave.begin(ms(9), ThisNode));
    assert_eq!(leave.completed(ms(1), false), Some(ThisNode));
    assert_eq!(leave.completed(ms(59_999), true), None);
    assert_eq!(leave.completed(ms(60_000), true), Some(ThisNode));
}

#[test]
fn peer_leave_times_out_unless_peer_reboots() {
    let mut leave = Leave::default();
    assert!(leave.begin(ms(0), Peer(Some(1))));
    leave.on_peer_boot(1);
    assert_eq!(leave.completed(ms(59_999), false), None);
    assert_eq!(leave.completed(ms(60_000), false), Some(Peer(Some(1))));
    leave.on_peer_boot(2);
    assert!(!leave.is_leaving());
}

#[test]
fn local_leave_overrides_peer_leave_permanently() {
    let mut leave = Leave::default();
    assert!(leave.begin(ms(0), Peer(Some(1))) && leave.begin(ms(5), ThisNode));
    assert!(!leave.begin(ms(9), Peer(Some(1))));
    leave.on_peer_boot(2);
    assert_eq!(leave.deadline().map(|due| due.at), Some(ms(60_005)));
}
