use super::ms;
use crate::backlog::Backlog;
use crate::tests::{PEER, record};
use kernel::ReturnReason::{Busy, NoActor};
use messages::NodeId;
use messages::roster::Input;

fn revoked(n: u8) -> Input {
    let (from, record) = (PEER, record(NodeId([n; 32])));
    Input::Revoked { from, record }
}

#[test]
fn resends_newest_64_returned_revocations_once() {
    let mut backlog = Backlog::default();
    for n in 0..68 {
        backlog.on_returned(ms(0), revoked(n), Busy);
    }
    let active = Input::Active { peer: PEER };
    backlog.on_returned(ms(0), active.clone(), Busy);
    assert_eq!(backlog.take_due(ms(199)), []);
    assert_eq!(
        backlog.take_due(ms(200)),
        Vec::from_iter((4..68).map(revoked).chain([active]))
    );
    assert_eq!(backlog.deadline(), None);
}

#[test]
fn buffers_only_peer_updates_for_absent_roster() {
    let mut backlog = Backlog::default();
    backlog.on_returned(ms(0), Input::InUse { peer: PEER }, Busy);
    backlog.on_returned(ms(0), Input::Active { peer: PEER }, NoActor);
    backlog.on_returned(ms(0), revoked(1), NoActor);
    assert_eq!(backlog.take_due(ms(9_999)), []);
    assert_eq!(backlog.take_due(ms(10_000)), [revoked(1)]);
}

#[test]
fn keeps_newest_revocations_without_duplicates() {
    let mut backlog = Backlog::default();
    for n in (0..70).chain(60..70) {
        backlog.remember(*record(NodeId([n; 32])));
    }
    let authors = backlog.revocations().map(|it| it.record.author.0[0]);
    assert_eq!(Vec::from_iter(authors), Vec::from_iter(6..70));
}
