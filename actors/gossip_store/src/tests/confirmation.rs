//! Records from authors that are not in the roster.

use super::admin::SECOND;
use super::agreement::cost;
use super::*;
use crate::confirmed::{AuthorRejected, Confirmed};
use crate::neighbours::Resync;
use crate::registers::Refused;
use crate::unknown::UNKNOWN_MAX;
use messages::wire::BATCH_RECORDS_MAX;

const MINUTE: Micros = Micros::from_secs(60);

/// A chain of nodes whose rosters list only adjacent nodes.
fn row(count: u8) -> World {
    let mut world = World::new(count);
    for n in 0..count {
        let beside = [n.saturating_sub(1), n, (n + 1).min(count - 1)];
        world.kept[usize::from(n)] = beside.into_iter().collect();
        world.tell_members(n);
    }
    for n in 1..count {
        world.connect(n - 1, n);
    }
    world.settle();
    world
}

fn asked(world: &World) -> usize {
    let who = |it: &&Sent| matches!(it, (.., Gossip::Who(_)));
    world.heard.iter().filter(who).count()
}

/// Signed records from unknown authors.
fn made_up(world: &mut World, count: u16, ticket: Option<u8>) -> Vec<SignedRecord> {
    let of = |n: u16| {
        let mut secret = [7; 32];
        secret[..2].copy_from_slice(&n.to_le_bytes());
        let key = NodeKey(SigningKey::from_bytes(&secret));
        let author = Signer::node(&key);
        if let Some(ticket) = ticket {
            world.tickets.insert(author, ticket);
        }
        let mut record = record(0, "x", WALL, Some("y")).record.clone();
        record.author = author;
        let signature = key.sign(&record.signing_bytes());
        SignedRecord::new(record, signature)
    };
    (0..count).map(of).collect()
}

/// Confirms the authors of these records on node 1.
fn confirm(world: &mut World, records: &[SignedRecord]) {
    for signed in records {
        let author = signed.record.author;
        let proof = world.proof(author);
        world.tell(1, Input::Confirmed(vec![(author, proof)]));
    }
}

/// A frame with node `n`'s credential under `ticket`.
fn shown(ticket: u8, n: u8) -> Gossip {
    let credential = proof_by(ticket, id(n), None);
    Gossip::Credentials(List::truncated([(id(n), credential)]))
}

/// Sends these records from node 1 to node 0 as updates.
fn updates(world: &mut World, records: &[SignedRecord]) {
    for some in records.chunks(BATCH_RECORDS_MAX) {
        let update = Gossip::Update(List::truncated(some.to_vec()));
        world.hear(0, 1, update);
    }
}

#[test]
fn record_reaches_nodes_that_do_not_know_author() {
    let mut world = row(6);
    world.publish(0, "a", Some("by 0"));
    world.publish(5, "a", Some("by 5"));
    world.run_for(Micros::from_secs(3));
    for n in 0..6 {
        assert_eq!(world.value(n, 0, "a").as_deref(), Some("by 0"), "{n}");
        assert_eq!(world.value(n, 5, "a").as_deref(), Some("by 5"), "{n}");
    }
    assert!(world.agree());
    // Each record crossed each edge once, and each node asked once about each unknown author.
    assert_eq!((cost(&world).0, asked(&world)), (10, 8));
    // A later record from the same author is accepted immediately.
    world.publish(0, "a", Some("later"));
    world.run_for(Micros::from_secs(3));
    assert_eq!(world.value(5, 0, "a").as_deref(), Some("later"));
    assert_eq!(asked(&world), 8);
}

#[test]
fn rejects_revoked_author_and_backs_off_queries() {
    let mut world = row(4);
    // Node 1 still lists a member whose ticket the others know to be revoked.
    world.tickets.insert(id(0), 5);
    world.withdrawn.insert(5);
    world.publish(0, "a", Some("by 0"));
    world.run_for(Micros::from_secs(5));
    assert_eq!(world.value(1, 0, "a").as_deref(), Some("by 0"));
    assert_eq!(world.value(2, 0, "a"), None);
    let (before, once) = (cost(&world).0, asked(&world));
    assert_eq!(once, 1);
    world.run_for(MINUTE);
    // The query is repeated only after the negative cache entry expires.
    assert!(asked(&world) <= once + 4 && cost(&world).0 <= before + 4);
    assert_eq!(world.value(2, 0, "a"), None);
}

#[test]
fn removes_records_when_membership_expires() {
    let mut world = row(4);
    let end = Wall(world.now.wall.0 + 2 * MINUTE.0);
    let proof = proof_by(1, id(0), Some(end));
    world.publish(0, "a", Some("by 0"));
    world.loses = |gossip| matches!(gossip, Gossip::Credentials(_));
    world.run_for(SECOND);
    assert_eq!(world.value(2, 0, "a"), None);
    let shown = Gossip::Credentials(List::truncated([(id(0), proof)]));
    world.hear(2, 1, shown);
    assert!(world.value(2, 0, "a").is_some());
    world.run_for(MINUTE);
    assert!(world.value(2, 0, "a").is_some());
    world.run_for(MINUTE);
    assert_eq!(world.value(2, 0, "a"), None);
}

#[test]
fn retries_credential_query_then_falls_back_to_sync() {
    let mut world = row(3);
    world.loses = |gossip| matches!(gossip, Gossip::Credentials(_));
    world.publish(0, "a", Some("by 0"));
    world.run_for(Micros::from_secs(5));
    assert_eq!(asked(&world), 3);
    let held = world.nodes[2].on.actor.unknown.len();
    assert_eq!((held, world.value(2, 0, "a")), (1, None));
    world.run_for(Micros::from_secs(6));
    assert_eq!(world.nodes[2].on.actor.unknown.len(), 0);
    world.loses = |_| false;
    world.run_for(Micros(2 * MINUTE.0));
    assert_eq!(world.value(2, 0, "a").as_deref(), Some("by 0"));
}

#[test]
fn ignores_unsolicited_credentials() {
    let mut world = row(3);
    world.tickets.insert(id(9), 1);
    world.hear(0, 1, shown(1, 9));
    assert_eq!(world.nodes[0].on.actor.confirmed.len(), 0);
    // A credential is also ignored unless it comes from the record's sender.
    world.loses = |gossip| matches!(gossip, Gossip::Credentials(_));
    world.connect(0, 2);
    let record = record(9, "a", WALL, Some("y"));
    updates(&mut world, &[record]);
    world.hear(0, 2, shown(1, 9));
    assert_eq!(world.nodes[0].on.actor.confirmed.len(), 0);
    world.hear(0, 1, shown(1, 9));
    assert_eq!(world.nodes[0].on.actor.confirmed.len(), 1);
    assert_eq!(world.value(0, 9, "a").as_deref(), Some("y"));
}

#[test]
fn does_not_hold_forged_record_from_unknown_author() {
    let mut world = row(2);
    let mut forged = record(9, "a", WALL, Some("y"));
    forged.record.stamp = Stamp(WALL + 1);
    updates(&mut world, &[forged]);
    assert_eq!(world.nodes[0].on.actor.unknown.len(), 0);
    let refused = world.nodes[0].on.actor.counts.refused.to_string();
    assert!(refused.contains(&Refused::Forged.to_string()), "{refused}");
}

#[test]
fn caps_held_records_per_neighbour_and_frees_on_leave() {
    let mut world = row(3);
    world.connect(0, 2);
    let all = made_up(&mut world, 400, None);
    updates(&mut world, &all);
    assert_eq!(world.nodes[0].on.actor.unknown.len(), UNKNOWN_MAX / 4);
    let other = record(9, "a", WALL, Some("y"));
    let gossip = Gossip::Update(List::truncated([other]));
    world.hear(0, 2, gossip);
    assert_eq!(world.nodes[0].on.actor.unknown.len(), UNKNOWN_MAX / 4 + 1);
    // Neither held records nor those rejected for lack of capacity are verified again.
    let before = world.nodes[0].on.actor.counts.dropped.count();
    updates(&mut world, &all);
    assert_eq!(world.nodes[0].on.actor.counts.dropped.count(), before + 400);
    world.part(0, 1);
    assert_eq!(world.nodes[0].on.actor.unknown.len(), 1);
}

#[test]
fn resyncs_records_dropped_on_overflow() {
    let mut world = row(2);
    let all = made_up(&mut world, 400, Some(1));
    // Finish the first sync before adding records, so only the overflow can trigger another.
    world.run_for(Micros::from_secs(3));
    confirm(&mut world, &all);
    for some in &all {
        world.has(1, some.clone());
    }
    updates(&mut world, &all);
    assert_eq!(world.nodes[0].on.actor.unknown.len(), UNKNOWN_MAX / 4);
    world.run_for(Micros::from_secs(5));
    assert_eq!(world.registers(0).len(), 400);
}

#[test]
fn does_not_refetch_held_records() {
    let mut world = row(3);
    world.loses = |gossip| matches!(gossip, Gossip::Credentials(_));
    world.publish(0, "a", Some("by 0"));
    world.run_for(SECOND);
    assert_eq!(world.nodes[2].on.actor.unknown.len(), 1);
    let before = cost(&world).0;
    for _ in 0..5 {
        let theirs = world.root_digests(1);
        world.hear(2, 1, Gossip::RootDigests(theirs));
        world.run_for(Micros::from_millis(150));
    }
    assert_eq!(cost(&world).0, before);
}

/// Connects node 0 to nodes 1 and 2. Both have a record by node 3, but only node 2 has its
/// credential.
fn two_who_sent_it(world: &mut World) {
    for n in [1, 2] {
        world.tell(n, Input::Member(id(3), None));
        world.has(n, record(3, "a", WALL, Some("x")));
    }
    world.connect(0, 1);
    world.run_for(Micros::from_millis(10));
    world.connect(0, 2);
}

fn triangle() -> World {
    let mut world = World::new(4);
    world.kept = vec![
        [0, 1, 2].into(),
        [0, 1, 2].into(),
        [0, 1, 2, 3].into(),
        [3].into(),
    ];
    world.tell_members(0);
    world
}

#[test]
fn invalid_credential_does_not_block_valid_one() {
    let mut world = triangle();
    world.loses = |gossip| matches!(gossip, Gossip::Credentials(_));
    two_who_sent_it(&mut world);
    world.run_for(Micros::from_millis(500));
    // The record is held, so the sync with the other neighbour skipped it.
    assert_eq!(world.nodes[0].on.actor.unknown.len(), 1);
    world.hear(0, 1, shown(9, 3));
    // The same neighbour cannot immediately get the record held again.
    let update = Gossip::Update(List::truncated([record(3, "a", WALL, Some("x"))]));
    world.hear(0, 1, update);
    assert_eq!(world.nodes[0].on.actor.unknown.len(), 0);
    world.loses = |_| false;
    world.run_for(SECOND);
    assert_eq!(world.value(0, 3, "a").as_deref(), Some("x"));
}

#[test]
fn retries_failed_proof_after_delay_or_reconnect() {
    for (comes_again, seconds) in [(false, 16), (true, 3)] {
        let mut world = triangle();
        world.loses = |gossip| matches!(gossip, Gossip::Credentials(_));
        world.tell(1, Input::Member(id(3), None));
        world.has(1, record(3, "a", WALL, Some("x")));
        world.connect(0, 1);
        world.run_for(Micros::from_millis(500));
        world.hear(0, 1, shown(9, 3));
        // Node 1 now has the author's credential.
        world.kept[1].insert(3);
        world.loses = |_| false;
        world.run_for(SECOND);
        assert_eq!(world.value(0, 3, "a"), None);
        if comes_again {
            world.part(0, 1);
            world.connect(0, 1);
        }
        world.run_for(Micros::from_secs(seconds));
        assert_eq!(world.value(0, 3, "a").as_deref(), Some("x"));
    }
}

#[test]
fn silent_neighbour_does_not_block_querying_others() {
    let mut world = triangle();
    // Node 1's roster has no credential for node 3.
    two_who_sent_it(&mut world);
    world.run_for(Micros::from_secs(5));
    assert_eq!(world.value(0, 3, "a").as_deref(), Some("x"));
}

#[test]
fn forged_copy_does_not_block_genuine_record() {
    let mut world = World::new(3);
    let true_one = record(2, "a", WALL, Some("x"));
    let mut forged = true_one.clone();
    forged.signature = Signature::from_bytes(&[7; 64]);
    world.connect(0, 1);
    updates(&mut world, &[forged]);
    assert_eq!(world.registers(0).len(), 0);
    world.has(2, true_one);
    world.connect(0, 2);
    world.run_for(Micros::from_secs(3));
    assert_eq!(world.value(0, 2, "a").as_deref(), Some("x"));
}

#[test]
fn caps_held_records_per_author() {
    let mut world = row(2);
    let of_one: Vec<SignedRecord> = (0..100)
        .map(|n| record(9, &n.to_string(), WALL, Some("x")))
        .collect();
    updates(&mut world, &of_one);
    let dropped = world.nodes[0].on.actor.counts.dropped.count();
    assert_eq!(100 - dropped, crate::unknown::OF_AUTHOR_MAX as u64, "held");
    // A newer version of a held record is also held.
    let newer = record(9, "0", WALL + 1, Some("newer"));
    updates(&mut world, &[newer]);
    world.tickets.insert(id(9), 1);
    world.hear(0, 1, shown(1, 9));
    assert_eq!(world.value(0, 9, "0").as_deref(), Some("newer"));
    assert_eq!(world.registers(0).len(), crate::unknown::OF_AUTHOR_MAX);
}

#[test]
fn late_joiner_syncs_many_unknown_authors() {
    let mut world = row(3);
    let all = made_up(&mut world, 900, Some(1));
    confirm(&mut world, &all);
    for some in all.chunks(BATCH_RECORDS_MAX) {
        let gossip = Gossip::Update(List::truncated(some.to_vec()));
        world.hear(1, 2, gossip);
    }
    world.part(0, 1);
    world.part(1, 2);
    world.connect(0, 1);
    // With latency on each frame, one sync turn ends before all records have arrived.
    while world.registers(0).len() < 900 && world.now.mono < Mono(40_000_000) {
        for _ in 0..world.air.len() {
            world.deliver_one();
        }
        world.run_clock(Micros::from_millis(200));
    }
    assert_eq!(world.registers(0).len(), 900, "{:?}", world.now.mono);
}

#[test]
fn applies_revocation_before_or_after_loading() {
    let mut world = row(4);
    world.tickets.insert(id(0), 5);
    world.publish(0, "a", Some("by 0"));
    world.run_for(Micros::from_secs(3));
    assert_eq!(world.nodes[3].on.actor.confirmed.len(), 1);
    let rows = world.nodes[3].rows.clone();
    for is_first in [true, false] {
        let mut incarnation = World::new(4);
        incarnation.kept[3] = [2, 3].into();
        incarnation.nodes[3].rows = rows.clone();
        incarnation.nodes[3].on = store(3, true);
        let revoked = Input::Revoked(vec![TicketKey([5; 32])]);
        if is_first {
            incarnation.tell(3, revoked.clone());
        }
        incarnation.start(3);
        incarnation.tell_members(3);
        if !is_first {
            assert_eq!(incarnation.nodes[3].on.actor.confirmed.len(), 1);
            incarnation.tell(3, revoked);
        }
        incarnation.run_for(SECOND);
        assert_eq!(incarnation.nodes[3].on.actor.confirmed.len(), 0);
        assert_eq!(incarnation.value(3, 0, "a"), None);
        assert!(!incarnation.nodes[3].has_row(id(0)));
    }
}

#[test]
fn retries_failed_author_write_without_rewriting() {
    let mut world = row(4);
    world.nodes[3].disk = Some(false);
    world.publish(0, "a", Some("by 0"));
    world.run_for(Micros::from_secs(3));
    assert_eq!(world.nodes[3].on.actor.confirmed.len(), 1);
    assert!(!world.nodes[3].has_row(id(0)));
    world.nodes[3].disk = Some(true);
    world.run_for(Micros::from_secs(6));
    let before = asked(&world);
    world.nodes[3].disk = None;
    world.restart(3);
    world.run_for(Micros::from_secs(3));
    assert_eq!(world.nodes[3].on.actor.confirmed.len(), 1);
    assert_eq!(world.value(3, 0, "a").as_deref(), Some("by 0"));
    assert_eq!(asked(&world), before, "it knows why the author belongs");
    assert_eq!(world.nodes[3].commits.len(), 0, "it writes no row again");
}

#[test]
fn evicted_author_stays_out_and_row_is_deleted() {
    let mut world = row(2);
    world.nodes[0].on.actor.confirmed = Confirmed::new(1);
    world.tickets.insert(id(8), 1);
    world.tickets.insert(id(9), 1);
    let (first, second) = if id(8) < id(9) { (9, 8) } else { (8, 9) };
    for n in [first, second] {
        world.tell(0, Input::Confirmed(vec![(id(n), proof_by(1, id(n), None))]));
        let record = record(n, "a", WALL, Some("x"));
        updates(&mut world, &[record]);
    }
    // Confirming the evicted author again does not readmit it.
    world.tell(
        0,
        Input::Confirmed(vec![(id(first), proof_by(1, id(first), None))]),
    );
    assert_eq!(world.value(0, first, "a"), None);
    assert_eq!(world.value(0, second, "a").as_deref(), Some("x"));
    world.run_for(SECOND);
    assert!(!world.nodes[0].has_row(id(first)));
    assert!(world.nodes[0].has_row(id(second)));
}

#[test]
fn keeps_records_of_member_evicted_from_roster() {
    let mut world = World::pair();
    world.publish(1, "a", Some("x"));
    world.run_for(SECOND);
    let proof = world.proof(id(1));
    let ticket = proof.ticket().unwrap();
    world.tell(0, Input::Evicted(id(1), proof));
    assert_eq!(world.value(0, 1, "a").as_deref(), Some("x"));
    world.tell(0, Input::Revoked(vec![ticket]));
    assert_eq!(world.value(0, 1, "a"), None);
}

fn add(to: &mut Confirmed, ticket: u8, n: u8) -> Result<Option<NodeId>, AuthorRejected> {
    let author = NodeId([n; 32]);
    let added = to.add(author, proof_by(ticket, author, None));
    to.invariants();
    added
}

#[test]
fn evicts_author_from_heaviest_ticket() {
    let mut confirmed = Confirmed::new(4);
    for n in 10..13 {
        assert_eq!(add(&mut confirmed, 1, n), Ok(None));
    }
    assert_eq!(add(&mut confirmed, 2, 200), Ok(None));
    // A newcomer from the heaviest ticket is rejected unless its id is smaller.
    assert_eq!(add(&mut confirmed, 1, 13), Err(AuthorRejected));
    assert_eq!(add(&mut confirmed, 1, 9), Ok(Some(NodeId([12; 32]))));
    assert_eq!(add(&mut confirmed, 3, 250), Ok(Some(NodeId([11; 32]))));
    // Another author would tie the second ticket with the first, so it evicts one of its own.
    assert_eq!(add(&mut confirmed, 2, 201), Err(AuthorRejected));
    assert_eq!(add(&mut confirmed, 2, 199), Ok(Some(NodeId([200; 32]))));
    assert_eq!(add(&mut confirmed, 1, 8), Ok(Some(NodeId([10; 32]))));
    assert_eq!(confirmed.len(), 4);
}

#[test]
fn prefers_longer_lived_credential() {
    let mut confirmed = Confirmed::new(8);
    let author = NodeId([1; 32]);
    let by = |ticket, end: Option<u64>| proof_by(ticket, author, end.map(Wall));
    confirmed.add(author, by(1, Some(50))).unwrap();
    confirmed.add(author, by(2, Some(40))).unwrap();
    assert_eq!(confirmed.next_end(), Some(Wall(50)));
    confirmed.add(author, by(2, None)).unwrap();
    confirmed.invariants();
    assert_eq!((confirmed.len(), confirmed.next_end()), (1, None));
    let mut registers = Registers::new(NETWORK, id(0));
    for (ticket, resync, left) in [(1, Resync::NONE, 1), (2, Resync::All, 0)] {
        let tickets = vec![TicketKey([ticket; 32])];
        assert_eq!(confirmed.revoke(tickets, &mut registers), resync);
        assert_eq!(confirmed.len(), left);
    }
}
