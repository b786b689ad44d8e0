//! A community's owner runs from an older copy of its folder, which lacks some tickets.

use super::durable::rows;
use super::tickets::{answers, issue, listening, revoke};
use super::*;
use messages::ports::control::Answer;

/// A ticket that the owner signed but has no record of.
const LOST: u8 = 100;

/// The owner, connected to a member that joined with a known ticket.
fn owner() -> Fixture {
    let mut bench = listening(Seed {
        revokes_unknown: true,
        ..seed(OWNER)
    });
    let known = issue(&mut bench, "known", None);
    bench.admit(PEER, join(&known, node(PEER)));
    bench.sent.clear();
    bench
}

/// The names of the tickets reported as revoked.
fn removed(bench: &Fixture) -> Vec<String> {
    let sent = &bench.sent;
    kernel::told!(sent, Message::Control(control::Command::Removed(name)) => name.to_string())
        .collect()
}

/// Checks that the owner revokes the ticket once, notifies its peer and reports the removal.
#[track_caller]
fn check(meets: impl FnOnce(&mut Fixture)) {
    let mut bench = owner();
    meets(&mut bench);
    assert_eq!(removed(&bench), ["a ticket"]);
    let told = bench.told(PEER).into_iter();
    let mut revoked = told.filter_map(|input| {
        let peer_session::Input::Revoke(record) = input else {
            return None;
        };
        Some(record)
    });
    let record = revoked.next().expect("its member is told");
    let verified =
        membership::verify_revocation(&membership::ed25519, network(), node(OWNER), &record);
    assert_eq!(verified, Some(ticket_key(LOST)));
    assert_eq!(revoked.next(), None);
    assert!(!bench.on.actor.members.knows(node(10)));
    assert_eq!(bench.verdict(10, joined(LOST, 10)), REVOKED);
    assert_eq!(removed(&bench).len(), 1);
    // The revocation is written, so it survives a restart.
    assert!(!bench.writes().is_empty());
    let listed = tickets::rows(&mut bench).into_iter();
    let listed = listed.map(|row| (row.name.to_string(), row.issued, row.revoked));
    assert!(
        listed.eq([("known", false), ("a ticket", true)]
            .map(|(name, revoked)| { (name.to_owned(), WALL, revoked) }))
    );
}

#[test]
fn revokes_unknown_ticket_on_any_encounter() {
    check(|bench| assert_eq!(bench.verdict(10, joined(LOST, 10)), REVOKED));
    check(|bench| drop(bench.tell(introduced(PEER, [advert_by(LOST, 10)]))));
    check(|bench| {
        drop(bench.tell(Input::Confirm {
            from: node(PEER),
            shown: vec![(node(10), joined(LOST, 10))],
        }));
    });
}

#[test]
fn revokes_unknown_tickets_of_stored_members_on_load() {
    let mut earlier = listening(seed(OWNER));
    earlier.admit(10, joined(LOST, 10));
    earlier.wait(Micros::from_secs(2));
    let mut bench = Fixture::loading(Seed {
        revokes_unknown: true,
        ..seed(OWNER)
    });
    bench.tell(Input::Loaded(rows(&earlier)));
    assert_eq!(removed(&bench).len(), 1);
    assert!(!bench.on.actor.members.knows(node(10)));
}

#[test]
fn invalid_credentials_trigger_no_revocation() {
    let expired = join(&ticket(LOST, Some(WALL)), node(10));
    for (peer, shown) in [(11, joined(LOST, 10)), (10, expired)] {
        let mut bench = owner();
        assert_ne!(bench.verdict(peer, shown), ADMITTED);
        assert!(removed(&bench).is_empty());
    }
    let mut other = listening(seed(OWNER));
    assert_eq!(other.verdict(10, joined(LOST, 10)), ADMITTED);
    assert!(removed(&other).is_empty());
}

#[test]
fn refuses_unknown_ticket_when_revocation_list_is_full() {
    let mut bench = Fixture::loading(Seed {
        revokes_unknown: true,
        ..seed(OWNER)
    });
    let value = postcard::to_stdvec(&revocation(1)).unwrap();
    let revoked = |n: u32| {
        let mut row = [0; 32];
        row[..4].copy_from_slice(&n.to_le_bytes());
        let key = row_key(store::Table::Revoked, &row);
        (key, value.clone().into())
    };
    let all = (0..4_096).map(revoked).collect();
    bench.tell(Input::Loaded(all));
    assert_eq!(bench.verdict(10, joined(LOST, 10)), REVOKED);
    assert!(removed(&bench).is_empty());
}

#[test]
fn operator_can_revoke_unknown_ticket() {
    let mut bench = owner();
    assert_eq!(bench.tell(revoke(ticket_key(LOST))), [Write]);
    bench.commit(true);
    assert_eq!(answers(&mut bench), [Answer::Done]);
    assert_eq!(bench.verdict(10, joined(LOST, 10)), REVOKED);
    assert!(removed(&bench).is_empty());
}
