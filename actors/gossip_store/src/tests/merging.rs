//! Merge, rejection and eviction rules for registers.

use super::*;
use crate::registers::{AUTHOR_RECORDS_MAX, LEASE, TOMBSTONE_AGE_MAX};
use crate::registers::{CAPACITY, FREE, Ground, RENEWED_AFTER, Refused, Registers};
use messages::limits::{AHEAD_MAX, RECORD_BYTES_MAX};
use messages::{Digest, Prefix};

const NOW: Wall = Wall(WALL);
/// Expired records are swept on the hour.
const HOUR: u64 = 60 * 60 * 1_000_000;

fn registers(members: u8) -> Registers {
    let mut registers = Registers::new(NETWORK, id(99));
    for n in 0..members {
        registers.admit(id(n), Ground::Member, None);
    }
    registers
}

fn root(of: &mut Registers) -> Digest {
    of.tree(RecordClass::Public).digest(Prefix::ROOT)
}

fn merge(into: &mut Registers, signed: SignedRecord) -> Result<bool, Refused> {
    let merged = into.merge(NOW, signed, is_of);
    into.invariants();
    merged
}

#[test]
fn rejects_forged_and_invalid_records() {
    use Refused::{Expired, Forged, NoTime, NotAMember, OtherClass, OtherNetwork, TooLarge};
    fn altered(change: impl FnOnce(&mut Record)) -> SignedRecord {
        let mut signed = record(0, "a", WALL, Some("x"));
        change(&mut signed.record);
        signed
    }
    let mut into = registers(2);
    let mut by_another = record(0, "a", WALL + 1, None);
    by_another.signature = key(1).sign(&by_another.record.signing_bytes());
    let too_long = Bytes::from(vec![0; RECORD_BYTES_MAX + 1]);
    for (signed, why) in [
        (by_another, Forged),
        (altered(|of| of.network = NetworkId([8; 32])), OtherNetwork),
        (altered(|of| of.stamp = Stamp(WALL + 1)), Forged),
        (altered(|of| of.value = None), Forged),
        (altered(|of| of.author = id(1)), Forged),
        (altered(|of| of.author = id(9)), NotAMember),
        (altered(|of| of.class = RecordClass::OptIn), OtherClass),
        (altered(|of| of.kind = Kind::PROMPT), OtherClass),
        (altered(|of| of.kind = Kind(999)), Forged),
        (altered(|of| of.value = Some(too_long)), TooLarge),
        (record(0, "b", WALL - TOMBSTONE_AGE_MAX, None), Expired),
        (record(0, "b", u64::MAX, Some("never")), NoTime),
    ] {
        assert_eq!(merge(&mut into, signed), Err(why));
    }
    assert_eq!(into.len(), 0);
    assert_eq!(merge(&mut into, altered(|_| {})), Ok(true));
}

#[test]
fn keeps_tombstone_for_thirty_days() {
    let mut into = registers(1);
    merge(&mut into, record(0, "a", WALL, None)).unwrap();
    into.advance(Wall(WALL + TOMBSTONE_AGE_MAX - 1));
    let back = merge(&mut into, record(0, "a", WALL - 5, Some("x")));
    assert_eq!(back, Ok(false));
    into.advance(Wall(WALL + TOMBSTONE_AGE_MAX + HOUR));
    assert_eq!(into.len(), 0);
}

#[test]
fn lease_expires_before_tombstone() {
    let mut into = registers(2);
    let session = record(0, "a", WALL, Some("x"));
    for signed in [&session, &prompt_of(0, "a", WALL, Some("x"))] {
        merge(&mut into, signed.clone()).unwrap();
    }
    into.advance(Wall(WALL + LEASE - 1));
    assert_eq!(into.len(), 2);
    into.advance(Wall(WALL + LEASE + HOUR));
    assert_eq!(into.len(), 1, "a prompt lasts");
    // The record is also rejected from peers, since other nodes may hold its tombstone.
    let again = into.merge(Wall(WALL + LEASE), session, is_of);
    assert_eq!(again, Err(Refused::Expired));
    const { assert!(LEASE + HOUR + AHEAD_MAX < TOMBSTONE_AGE_MAX && 2 * RENEWED_AFTER < LEASE) }
}

#[test]
fn author_keeps_newest_registers_in_any_order() {
    let records: Vec<_> = (0..AUTHOR_RECORDS_MAX as u64 + 10)
        .map(|n| record(0, &n.to_string(), WALL - n, Some("x")))
        .collect();
    let mut digests = Vec::new();
    for reversed in [false, true] {
        let mut into = registers(2);
        merge(&mut into, record(1, "a", WALL - 1_000_000, Some("theirs"))).unwrap();
        let mut order = records.clone();
        if reversed {
            order.reverse();
        }
        for signed in order {
            // Check invariants only at the end, because checking after each record is slow.
            let _ = into.merge(NOW, signed, |_| true);
        }
        into.invariants();
        assert_eq!(into.len(), AUTHOR_RECORDS_MAX + 1);
        assert!(into.get(&records[0].record.key()).is_some(), "the newest");
        assert!(
            into.get(&records[AUTHOR_RECORDS_MAX].record.key())
                .is_none()
        );
        digests.push(root(&mut into));
    }
    assert_eq!(digests[0], digests[1]);
}

#[test]
fn withdrawing_member_removes_all_its_records() {
    let mut into = registers(2);
    let empty = root(&mut into);
    for n in 0..100 {
        let stamp = WALL + 6 * n * AHEAD_MAX / 50;
        merge(&mut into, record(0, &n.to_string(), stamp, Some("x"))).unwrap();
    }
    into.withdraw(id(0), Ground::Confirmed);
    assert_eq!(into.len(), 100, "a member has another ground");
    into.withdraw(id(0), Ground::Member);
    assert_eq!(into.len(), 0);
    assert_eq!(root(&mut into), empty);
    let back = merge(&mut into, record(0, "a", WALL, Some("x")));
    assert_eq!(back, Err(Refused::NotAMember));
    into.invariants();
}

/// An unsigned record from one of many synthetic authors.
fn of(pattern: &SignedRecord, author: u16, which: u64, bytes: usize) -> SignedRecord {
    let mut signed = pattern.clone();
    signed.record.author = many(author);
    signed.record.id = Label::truncated(&which.to_string());
    signed.record.stamp = Stamp(WALL + which);
    signed.record.value = Some(vec![0; bytes].into());
    signed
}

fn many(author: u16) -> NodeId {
    let mut id = [0; 32];
    id[..2].copy_from_slice(&author.to_be_bytes());
    NodeId(id)
}

/// Adds authors under this ticket, each with the maximum number of records.
pub(super) fn crowd(into: &mut Registers, authors: usize, ticket: Option<TicketKey>) {
    let pattern = record(0, "", WALL, Some("x"));
    for author in 0..authors as u16 {
        into.admit(many(author), Ground::Member, ticket);
        for which in 0..AUTHOR_RECORDS_MAX as u64 {
            let _ = into.merge(NOW, of(&pattern, author, which, 1), |_| true);
        }
    }
}

#[test]
fn full_network_evicts_from_heaviest_author() {
    let mut into = Registers::new(NETWORK, id(99));
    let pattern = record(0, "", WALL, Some("x"));
    let ticket = |n: u8| Some(TicketKey([n; 32]));
    // A ticket holder creates many ids and fills the network with their records.
    let made_up = CAPACITY / AUTHOR_RECORDS_MAX + 10;
    crowd(&mut into, made_up, ticket(1));
    into.invariants();
    assert_eq!(into.len(), CAPACITY + made_up * FREE);
    // Other authors can still publish, even maximum-size records.
    for author in 1_000..1_010 {
        into.admit(many(author), Ground::Member, ticket(2));
        for which in 0..1_000 {
            let signed = of(&pattern, author, which, RECORD_BYTES_MAX);
            assert_eq!(into.merge(NOW, signed, |_| true), Ok(true));
        }
    }
    into.invariants();
    for author in 1_000..1_010 {
        assert_eq!(into.count_of(many(author)), 1_000);
    }
    // The heaviest author's oldest record was evicted and is not accepted again.
    let (most, count) = (0..made_up as u16)
        .map(|author| (author, into.count_of(many(author))))
        .max_by_key(|(author, count)| (*count, *author))
        .unwrap();
    let oldest = AUTHOR_RECORDS_MAX - count;
    let gone = of(&pattern, most, oldest as u64 - 1, 1);
    assert_eq!(into.merge(NOW, gone, |_| true), Err(Refused::NoRoom));
    // Withdrawing the ticket's authors removes all their records.
    for author in 0..made_up as u16 {
        into.withdraw(many(author), Ground::Member);
    }
    assert_eq!(into.len(), 10 * 1_000);
    into.invariants();
}

#[test]
fn share_follows_author_to_new_ticket() {
    let mut into = Registers::new(NETWORK, id(99));
    let pattern = record(0, "", WALL, Some("x"));
    for ticket in [None, Some(TicketKey([1; 32])), Some(TicketKey([2; 32]))] {
        into.admit(many(0), Ground::Member, ticket);
        for which in 0..100 {
            let _ = into.merge(NOW, of(&pattern, 0, which, 1_000), |_| true);
        }
        into.invariants();
    }
}

#[test]
fn tombstone_from_lagging_clock_deletes_stored_record() {
    let mut into = registers(1);
    let long_ago = WALL - 2 * TOMBSTONE_AGE_MAX;
    let lasting = |stamp, value| prompt_of(0, "a", stamp, value);
    let deletion = || lasting(long_ago + 1, None);
    let unknown = merge(&mut into, deletion());
    assert_eq!(unknown, Err(Refused::Expired), "nobody has it");
    merge(&mut into, lasting(long_ago, Some("x"))).unwrap();
    merge(&mut into, deletion()).unwrap();
    // The tombstone gets the full lifetime, since other nodes may still have the record.
    into.advance(Wall(WALL + TOMBSTONE_AGE_MAX - 1));
    let back = merge(&mut into, lasting(long_ago, Some("x")));
    assert_eq!(back, Ok(false));
    into.advance(Wall(WALL + TOMBSTONE_AGE_MAX + HOUR));
    assert_eq!(into.len(), 0);
    into.invariants();
}

#[test]
fn limit_outlasts_its_owners_absence() {
    let mut limit = prompt_of(0, "carla", WALL - 2 * TOMBSTONE_AGE_MAX, Some("x"));
    limit.record.kind = Kind::LIMIT;
    assert!(!crate::registers::has_lapsed(Wall(WALL), &limit));
}
