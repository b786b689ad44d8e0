//! What verifies, and what does not.

use super::*;
use membership::{TicketFault, ed25519, verify_revocation};

type Change = fn(&mut Record);

fn verify_ticket(ticket: &Ticket, now: Wall) -> Result<(), TicketFault> {
    membership::verify_ticket(&ed25519, ticket, now)
}

fn verify_credential(peer: u8, credential: &Credential, now: Wall) -> Result<Option<Wall>, Deny> {
    membership::verify_credential(&ed25519, network(), node(peer), credential, now)
}

#[test]
fn a_ticket_admits_those_that_joined_with_it_and_nobody_else() {
    let made = joined(100, PEER);
    assert_eq!(verify_credential(PEER, &made, WALL), Ok(None));
    let other = verify_credential(4, &made, WALL);
    assert_eq!(other, Err(Deny::BadCredential), "it names its node");
    let elsewhere = NetworkId([0; 32]);
    let other = membership::verify_credential(&ed25519, elsewhere, node(PEER), &made, WALL);
    assert_eq!(other, Err(Deny::BadCredential), "and its network");
    let owner = credential(OWNER);
    assert_eq!(verify_credential(OWNER, &owner, WALL), Ok(None));
    let other = verify_credential(PEER, &owner, WALL);
    assert_eq!(other, Err(Deny::BadCredential), "only the owner is it");
}

#[test]
fn a_ticket_that_somebody_changed_admits_nobody() {
    let signed_again = |ticket: &mut Ticket| {
        ticket.grant.signature = sign(PEER, &ticket.grant.grant.signing_bytes());
    };
    let mut forged = ticket(100, None);
    signed_again(&mut forged);
    let mut stolen = ticket(100, None);
    stolen.secret = [101; 32];
    // One of another owner with the same label opens another network.
    let mut foreign = ticket(100, None);
    foreign.grant.grant.owner = node(PEER);
    signed_again(&mut foreign);
    for (ticket, fault) in [
        (forged, Err(TicketFault::Forged)),
        (stolen, Err(TicketFault::WrongSecret)),
        (foreign, Ok(())),
    ] {
        let verdict = verify_credential(4, &join(&ticket, node(4)), WALL);
        assert_eq!(verdict, Err(Deny::BadCredential), "{fault:?}");
        assert_eq!(verify_ticket(&ticket, WALL), fault);
    }
}

#[test]
fn a_membership_ends_with_its_tickets_time() {
    let end = WALL + Micros::from_secs(60);
    let short = ticket(100, Some(end));
    let made = join(&short, node(PEER));
    assert_eq!(verify_credential(PEER, &made, WALL), Ok(Some(end)));
    assert_eq!(verify_credential(PEER, &made, end), Err(Deny::Expired));
    assert_eq!(verify_ticket(&short, WALL), Ok(()));
    assert_eq!(verify_ticket(&short, end), Err(TicketFault::Expired));
}

#[test]
fn each_fault_of_an_introduction_is_found() {
    assert_eq!(fault(&advert(PEER, 1)), None);
    let changed = |change: Change| {
        let mut record = advert(PEER, 1).record.record.clone();
        change(&mut record);
        introduction(PEER, record)
    };
    let late = changed(|record| record.stamp = Stamp(u64::MAX));
    assert_eq!(fault(&late), None);
    let faults: [Change; 6] = [
        |record| record.network = NetworkId([0; 32]),
        |record| record.kind = Kind::REVOCATION,
        |record| record.class = RecordClass::OptIn,
        |record| record.id = Label::truncated("x"),
        |record| record.value = None,
        |record| record.value = Some(Bytes::from_static(&[255; 9])),
    ];
    for change in faults {
        let entry = changed(change);
        assert_eq!(fault(&entry), Some(Skipped::NotAnAdvert), "{entry:?}");
    }
    assert_eq!(fault(&forged(PEER)), Some(Skipped::Forged));
    let mut unknown = advert(PEER, 1);
    unknown.credential = credential(4);
    let no_member = Skipped::NotAMember(Deny::BadCredential);
    assert_eq!(fault(&unknown), Some(no_member));
}

#[test]
fn only_the_owner_revokes_and_nothing_takes_it_back() {
    let verify =
        |record: &SignedRecord| verify_revocation(&ed25519, network(), node(OWNER), record);
    assert_eq!(verify(&revocation(100)), Some(ticket_key(100)));
    let wrong: [(u8, Change); 5] = [
        (PEER, |_| {}),
        (PEER, |record| record.author = node(PEER)),
        (OWNER, |record| record.value = None),
        (OWNER, |record| record.id = Label::default()),
        (OWNER, |record| record.network = NetworkId([0; 32])),
    ];
    for (signer, change) in wrong {
        let mut record = revocation(100).record.clone();
        change(&mut record);
        let record = signed(signer, record);
        assert_eq!(verify(&record), None, "signed by {signer}: {record:?}");
    }
}
