//! What verifies, and what does not.

use crate::{BY_CONTROLLER_MAX, Revocations, TicketFault, ed25519, join, verify_revocation};
use bytes::Bytes;
use ed25519_dalek::{Signer as _, SigningKey};
use messages::wire::Deny;
use messages::{
    Credential, Grant, Kind, Label, List, Micros, NetworkId, NodeId, Record, RecordClass, Right,
    Signature, SignedGrant, SignedRecord, Stamp, Ticket, TicketKey, Wall, network_of,
};

const WALL: Wall = Wall(1_700_000_000_000_000);
const LABEL: &str = "home";
const OWNER: u8 = 1;
const PEER: u8 = 3;

/// A node by its number: its key is made of nothing else.
fn key(node: u8) -> SigningKey {
    SigningKey::from_bytes(&[node; 32])
}

fn node(number: u8) -> NodeId {
    NodeId(key(number).verifying_key().to_bytes())
}

fn network() -> NetworkId {
    network_of(node(OWNER), LABEL)
}

fn sign(by: u8, bytes: &[u8]) -> Signature {
    Signature::from_bytes(&key(by).sign(bytes).to_bytes())
}

/// A ticket of the owner; its number is its secret.
fn ticket(number: u8, expires: Option<Wall>) -> Ticket {
    let secret = [number; 32];
    let grant = Grant {
        owner: node(OWNER),
        label: Label::truncated(LABEL),
        ticket: ticket_key(number),
        name: Label::truncated("a ticket"),
        issued: WALL,
        expires,
    };
    let signature = sign(OWNER, &grant.signing_bytes());
    let grant = SignedGrant { grant, signature };
    Ticket {
        grant,
        secret,
        issuer: node(OWNER),
        addrs: List::new(),
        right: Right::Member,
        relays: List::new(),
    }
}

fn ticket_key(number: u8) -> TicketKey {
    TicketKey(node(number).0)
}

fn credential(member: u8) -> Credential {
    match member {
        OWNER => Credential::Owner {
            label: Label::truncated(LABEL),
        },
        _ => joined(100, member),
    }
}

/// The credential of a member that joined by this ticket.
fn joined(number: u8, member: u8) -> Credential {
    join(&ticket(number, None), node(member))
}

fn record(author: u8, kind: Kind, id: &str, stamp: u64, value: impl Into<Bytes>) -> Record {
    Record {
        network: network(),
        class: RecordClass::Public,
        kind,
        author: node(author),
        id: Label::truncated(id),
        stamp: Stamp(stamp),
        value: Some(value.into()),
    }
}

fn signed(by: u8, record: Record) -> SignedRecord {
    let signature = sign(by, &record.signing_bytes());
    SignedRecord::new(record, signature)
}

fn revocation(number: u8) -> SignedRecord {
    let id = ticket_key(number).to_string();
    signed(OWNER, record(OWNER, Kind::REVOCATION, &id, 1, Bytes::new()))
}

type Change = fn(&mut Record);

fn verify_ticket(ticket: &Ticket, now: Wall) -> Result<(), TicketFault> {
    crate::verify_ticket(&ed25519, ticket, now)
}

fn verify_credential(peer: u8, credential: &Credential, now: Wall) -> Result<Option<Wall>, Deny> {
    crate::verify_credential(&ed25519, network(), node(peer), credential, now)
}

#[test]
fn a_ticket_admits_those_that_joined_with_it_and_nobody_else() {
    let made = joined(100, PEER);
    assert_eq!(verify_credential(PEER, &made, WALL), Ok(None));
    let other = verify_credential(4, &made, WALL);
    assert_eq!(other, Err(Deny::BadCredential), "it names its node");
    let elsewhere = NetworkId([0; 32]);
    let other = crate::verify_credential(&ed25519, elsewhere, node(PEER), &made, WALL);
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

#[test]
fn a_revocation_voids_the_credentials_of_its_ticket_alone() {
    let mut revoked = Revocations::default();
    revoked.add(ticket_key(100), &revocation(100));
    let credentials = [joined(100, PEER), joined(101, PEER), credential(OWNER)];
    let void = credentials.map(|credential| revoked.voids(&credential));
    assert_eq!(void, [true, false, false]);
}

#[test]
fn a_controller_has_a_share_of_the_revocations_which_goes_with_its_ticket() {
    let by = joined(100, PEER).joined().unwrap().clone();
    let value = postcard::to_stdvec(&(ticket_key(7), by)).unwrap();
    let of_controller = signed(PEER, record(PEER, Kind::REVOCATION, "", 1, value));
    let mut revoked = Revocations::default();
    for number in 0..2 * BY_CONTROLLER_MAX {
        let mut key = [0; 32];
        key[..8].copy_from_slice(&(number as u64).to_le_bytes());
        revoked.add(TicketKey(key), &of_controller);
    }
    assert_eq!(revoked.after(None).count(), BY_CONTROLLER_MAX);
    assert!(revoked.has_room_for(&revocation(100)), "for the owner");
    revoked.add(ticket_key(100), &revocation(100));
    assert_eq!(revoked.newest(usize::MAX), [revocation(100)]);
    assert!(!revoked.has_room_for(&of_controller));
    revoked.invariants(0);
}

#[test]
fn one_controllers_removal_of_a_computer_does_not_stand_in_for_anothers() {
    let (holder, mut revoked) = (messages::Holder::from(node(9)), Revocations::default());
    let mut remove = |number: u8| {
        let by = joined(number, number).joined().unwrap().clone();
        let value = postcard::to_stdvec(&(holder.key([number; 32]), by)).unwrap();
        let record = signed(number, record(number, Kind::REVOCATION, "", 1, value));
        revoked.add(TicketKey([number; 32]), &record);
        revoked.removals_of(holder, &[ticket_key(101).of_guests()])
    };
    assert_eq!(remove(100), 0, "it is not among the holder's inviters");
    assert!(remove(101) > 0);
}
