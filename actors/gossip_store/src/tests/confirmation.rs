//! Records of authors that a roster does not know.

use super::admin::SECOND;
use super::agreement::cost;
use super::*;
use crate::confirmed::{Confirmed, NoPlace};
use crate::neighbours::Resync;
use crate::registers::Refused;
use crate::unknown::UNKNOWN_MAX;
use messages::wire::latest::BATCH_RECORDS_MAX;

const MINUTE: Micros = Micros::from_secs(60);

/// A row of nodes whose rosters keep only those beside them.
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

/// Signed records of unknown authors.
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

/// The roster of node 1 confirms the authors of these records.
fn confirm(world: &mut World, records: &[SignedRecord]) {
    for signed in records {
        let author = signed.record.author;
        let proof = world.proof(author);
        world.tell(1, Input::Confirmed(vec![(author, proof)]));
    }
}

/// The credential that a ticket gives the nth node, as a neighbour shows it.
fn shown(ticket: u8, n: u8) -> Gossip {
    let credential = proof_by(ticket, id(n), None);
    Gossip::Credentials(List::truncated([(id(n), credential)]))
}

/// Updates that node 0 hears from node 1.
fn updates(world: &mut World, records: &[SignedRecord]) {
    for some in records.chunks(BATCH_RECORDS_MAX) {
        let update = Gossip::Update(List::truncated(some.to_vec()));
        world.hear(0, 1, update);
    }
}

#[test]
fn a_record_reaches_nodes_that_do_not_know_its_author() {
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
    // A later record of the same author is taken at once.
    world.publish(0, "a", Some("later"));
    world.run_for(Micros::from_secs(3));
    assert_eq!(world.value(5, 0, "a").as_deref(), Some("later"));
    assert_eq!(asked(&world), 8);
}

#[test]
fn an_author_that_does_not_belong_is_not_kept_and_not_asked_for_again() {
    let mut world = row(4);
    // Node 1 keeps a member whose ticket is revoked for the others.
    world.tickets.insert(id(0), 5);
    world.withdrawn.insert(5);
    world.publish(0, "a", Some("by 0"));
    world.run_for(Micros::from_secs(5));
    assert_eq!(world.value(1, 0, "a").as_deref(), Some("by 0"));
    assert_eq!(world.value(2, 0, "a"), None);
    let (before, once) = (cost(&world).0, asked(&world));
    assert_eq!(once, 1);
    world.run_for(MINUTE);
    // It is asked again only when its record does not count as useless any more.
    assert!(asked(&world) <= once + 4 && cost(&world).0 <= before + 4);
    assert_eq!(world.value(2, 0, "a"), None);
}

#[test]
fn a_membership_that_is_over_takes_its_records_with_it() {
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
fn a_store_that_gets_no_proof_asks_again_and_at_last_syncs_again() {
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
fn what_nobody_asked_for_is_no_proof() {
    let mut world = row(3);
    world.tickets.insert(id(9), 1);
    world.hear(0, 1, shown(1, 9));
    assert_eq!(world.nodes[0].on.actor.confirmed.len(), 0);
    // Nor is a credential a proof that comes from another neighbour than the record.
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
fn a_forged_record_of_an_unknown_author_is_not_held() {
    let mut world = row(2);
    let mut forged = record(9, "a", WALL, Some("y"));
    forged.record.stamp = Stamp(WALL + 1);
    updates(&mut world, &[forged]);
    assert_eq!(world.nodes[0].on.actor.unknown.len(), 0);
    let refused = world.nodes[0].on.actor.counts.refused.to_string();
    assert!(refused.contains(&Refused::Forged.to_string()), "{refused}");
}

#[test]
fn one_neighbour_fills_a_quarter_and_its_going_leaves_nothing() {
    let mut world = row(3);
    world.connect(0, 2);
    let all = made_up(&mut world, 400, None);
    updates(&mut world, &all);
    assert_eq!(world.nodes[0].on.actor.unknown.len(), UNKNOWN_MAX / 4);
    let other = record(9, "a", WALL, Some("y"));
    let gossip = Gossip::Update(List::truncated([other]));
    world.hear(0, 2, gossip);
    assert_eq!(world.nodes[0].on.actor.unknown.len(), UNKNOWN_MAX / 4 + 1);
    // Records that are held are not checked again, nor are those that are rejected for lack of
    // room.
    let before = world.nodes[0].on.actor.counts.dropped.count();
    updates(&mut world, &all);
    assert_eq!(world.nodes[0].on.actor.counts.dropped.count(), before + 400);
    world.part(0, 1);
    assert_eq!(world.nodes[0].on.actor.unknown.len(), 1);
}

#[test]
fn records_that_were_rejected_for_lack_of_room_are_synced_again() {
    let mut world = row(2);
    let all = made_up(&mut world, 400, Some(1));
    // The first sync is over before there are records: only the lack of room leads to another one.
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
fn a_record_that_is_held_is_not_asked_for_again() {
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

/// Node 0 is a neighbour of 1 and of 2, who both have a record of 3; only 2 can prove it.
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
fn an_invalid_proof_does_not_keep_one_of_another_neighbour_from_counting() {
    let mut world = triangle();
    world.loses = |gossip| matches!(gossip, Gossip::Credentials(_));
    two_who_sent_it(&mut world);
    world.run_for(Micros::from_millis(500));
    // The record is held, so the sync with the other neighbour did not take it.
    assert_eq!(world.nodes[0].on.actor.unknown.len(), 1);
    world.hear(0, 1, shown(9, 3));
    // Nor is the record held again at once for that neighbour.
    let update = Gossip::Update(List::truncated([record(3, "a", WALL, Some("x"))]));
    world.hear(0, 1, update);
    assert_eq!(world.nodes[0].on.actor.unknown.len(), 0);
    world.loses = |_| false;
    world.run_for(SECOND);
    assert_eq!(world.value(0, 3, "a").as_deref(), Some("x"));
}

#[test]
fn a_neighbour_that_could_not_prove_an_author_is_asked_again_later_or_when_it_returns() {
    for (comes_again, seconds) in [(false, 16), (true, 3)] {
        let mut world = triangle();
        world.loses = |gossip| matches!(gossip, Gossip::Credentials(_));
        world.tell(1, Input::Member(id(3), None));
        world.has(1, record(3, "a", WALL, Some("x")));
        world.connect(0, 1);
        world.run_for(Micros::from_millis(500));
        world.hear(0, 1, shown(9, 3));
        // From now on node 1 can prove the author.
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
fn a_silent_neighbour_does_not_keep_others_from_being_asked() {
    let mut world = triangle();
    // The roster of node 1 has no credential of 3.
    two_who_sent_it(&mut world);
    world.run_for(Micros::from_secs(5));
    assert_eq!(world.value(0, 3, "a").as_deref(), Some("x"));
}

#[test]
fn a_forged_copy_does_not_keep_the_true_one_from_being_synced() {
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
fn one_author_of_many_records_leaves_room_for_others() {
    let mut world = row(2);
    let of_one: Vec<SignedRecord> = (0..100)
        .map(|n| record(9, &n.to_string(), WALL, Some("x")))
        .collect();
    updates(&mut world, &of_one);
    let dropped = world.nodes[0].on.actor.counts.dropped.count();
    assert_eq!(100 - dropped, crate::unknown::OF_AUTHOR_MAX as u64, "held");
    // A newer version of a record that is held is held too.
    let newer = record(9, "0", WALL + 1, Some("newer"));
    updates(&mut world, &[newer]);
    world.tickets.insert(id(9), 1);
    world.hear(0, 1, shown(1, 9));
    assert_eq!(world.value(0, 9, "0").as_deref(), Some("newer"));
    assert_eq!(world.registers(0).len(), crate::unknown::OF_AUTHOR_MAX);
}

#[test]
fn a_late_joiner_syncs_the_records_of_many_authors_in_one_go() {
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
    // Each frame takes a while: the time for one sync is over before it has all records.
    while world.registers(0).len() < 900 && world.now.mono < Mono(40_000_000) {
        for _ in 0..world.air.len() {
            world.deliver_one();
        }
        world.run_clock(Micros::from_millis(200));
    }
    assert_eq!(world.registers(0).len(), 900, "{:?}", world.now.mono);
}

#[test]
fn a_revoked_ticket_counts_whether_it_is_told_before_the_rows_or_after() {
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
fn an_author_and_its_records_that_the_disk_did_not_take_are_written_later_and_once() {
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
fn an_author_that_is_evicted_for_another_stays_out_also_after_a_restart() {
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
    // There is no place for it when it is confirmed again.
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
fn the_records_of_a_member_that_the_roster_evicts_still_count() {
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

fn add(to: &mut Confirmed, ticket: u8, n: u8) -> Result<Option<NodeId>, NoPlace> {
    let author = NodeId([n; 32]);
    let added = to.add(author, proof_by(ticket, author, None));
    to.invariants();
    added
}

#[test]
fn an_author_of_the_heaviest_ticket_is_evicted_for_one_of_a_lighter_ticket() {
    let mut confirmed = Confirmed::new(4);
    for n in 10..13 {
        assert_eq!(add(&mut confirmed, 1, n), Ok(None));
    }
    assert_eq!(add(&mut confirmed, 2, 200), Ok(None));
    // The heaviest ticket's own newcomers change nothing, unless their id is smaller.
    assert_eq!(add(&mut confirmed, 1, 13), Err(NoPlace));
    assert_eq!(add(&mut confirmed, 1, 9), Ok(Some(NodeId([12; 32]))));
    assert_eq!(add(&mut confirmed, 3, 250), Ok(Some(NodeId([11; 32]))));
    // With one more author the second ticket would have as many as the first: it evicts one of its
    // own.
    assert_eq!(add(&mut confirmed, 2, 201), Err(NoPlace));
    assert_eq!(add(&mut confirmed, 2, 199), Ok(Some(NodeId([200; 32]))));
    assert_eq!(add(&mut confirmed, 1, 8), Ok(Some(NodeId([10; 32]))));
    assert_eq!(confirmed.len(), 4);
}

#[test]
fn of_two_proofs_the_one_that_lasts_longer_counts() {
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
