//! Durability and batched publication of own records.

use super::admin::{SECOND, prompt, publish};
use super::*;
use crate::registers::{AUTHOR_RECORDS_MAX, CAPACITY, LEASE, RENEWED_AFTER, TOMBSTONE_AGE_MAX};
use messages::limits::RECORD_BYTES_MAX;

#[test]
fn batches_rapid_changes_every_half_second() {
    let mut world = World::pair();
    world.run_for(SECOND);
    let begun = world.now.mono;
    world.heard.clear();
    for n in 0..10_000_u64 {
        publish(&mut world, n, &(n % 7).to_string(), Some(&n.to_string()));
        world.run_for(Micros(300));
    }
    world.run_for(SECOND);
    let halves = world.now.mono.since(begun).0 / 500_000;
    let updates = world.updates() as u64;
    let is_few = (4..=halves).contains(&updates);
    assert!(is_few, "{updates} in {halves} halves");
    assert_eq!(world.value(1, 0, "3").as_deref(), Some("9999"));
    assert_eq!(world.nodes[0].answers.len(), 10_000);
}

#[test]
fn edit_is_stamped_after_record_it_supersedes() {
    let mut world = World::new(1);
    let after = Stamp(WALL + 60_000_000);
    let fact = Fact {
        after,
        ..prompt("a", Some("x"))
    };
    world.edit(0, 1, vec![fact.clone()]);
    let stamp = |world: &World| world.registers(0).all().next().unwrap().record.stamp;
    assert_eq!(stamp(&world), Stamp(after.0 + 1));
    // Republishing the same value is a no-op unless others have published since.
    world.edit(0, 2, vec![fact.clone()]);
    assert_eq!(stamp(&world), Stamp(after.0 + 1));
    let after = Stamp(after.0 + 5);
    world.edit(0, 3, vec![Fact { after, ..fact }]);
    assert_eq!(stamp(&world), Stamp(after.0 + 1));
    // Deleting a record that never existed is also a no-op.
    publish(&mut world, 4, "never there", None);
    assert_eq!(world.registers(0).len(), 1);
}

#[test]
fn newer_commit_completes_edit_whose_write_failed() {
    let mut world = World::new(1);
    world.nodes[0].disk = None;
    publish(&mut world, 1, "a", Some("first"));
    publish(&mut world, 2, "a", Some("second"));
    world.commit(0, false);
    assert_eq!(world.nodes[0].answers, []);
    world.commit(0, true);
    let answers = &world.nodes[0].answers;
    assert_eq!(answers[..], [(1, Answer::Done), (2, Answer::Done)]);
}

#[test]
fn keeps_value_republished_as_tombstone_expires() {
    let mut world = World::new(1);
    publish(&mut world, 1, "a", Some("x"));
    world.run_for(SECOND);
    publish(&mut world, 2, "a", None);
    world.run_for(SECOND);
    world.nodes[0].disk = None;
    // The value is republished just as its tombstone expires.
    world.now.wall = Wall(world.now.wall.0 + TOMBSTONE_AGE_MAX);
    publish(&mut world, 3, "a", Some("again"));
    world.nodes[0].disk = Some(true);
    world.flush(0);
    world.run_for(SECOND);
    assert_eq!(world.nodes[0].answers.last(), Some(&(3, Answer::Done)));
    world.restart(0);
    assert_eq!(world.value(0, 0, "a").as_deref(), Some("again"));
}

#[test]
fn keeps_own_records_when_network_is_full() {
    let mut world = World::new(1);
    let registers = &mut world.nodes[0].on.actor.registers;
    super::merging::crowd(registers, CAPACITY / AUTHOR_RECORDS_MAX + 1, None);
    registers.take_changed(usize::MAX, |_| true);
    for n in 0..100 {
        publish(&mut world, n, &n.to_string(), Some("x"));
    }
    world.run_for(SECOND);
    let done = |(_, answer): &(u64, Answer)| *answer == Answer::Done;
    assert!(world.nodes[0].answers.iter().all(done));
    assert_eq!(world.registers(0).count_of(id(0)), 100);
}

#[test]
fn renews_own_records_before_lease_expires() {
    let mut world = World::pair();
    world.publish(0, "a", Some("x"));
    world.edit(0, 1, vec![prompt("p", Some("lasts"))]);
    world.run_for(SECOND);
    let stamp = |world: &World, key: &str| {
        let mut all = world.registers(1).all();
        all.find(|signed| &*signed.record.id == key)
            .map(|signed| signed.record.stamp)
    };
    let first = stamp(&world, "a");
    // Advance a year, one renewal interval at a time.
    for _ in 0..30 {
        world.now.wall = Wall(world.now.wall.0 + RENEWED_AFTER);
        world.run_for(Micros::from_secs(7_200));
    }
    assert!(stamp(&world, "a") > first);
    let lasts = stamp(&world, "p").map(|of| of.0 / 1_000_000);
    assert_eq!(lasts, Some(WALL / 1_000_000));
    // A node partitioned for a whole lease drops the record, but the author keeps it.
    world.part(0, 1);
    world.now.wall = Wall(world.now.wall.0 + LEASE);
    world.run_for(Micros::from_secs(2 * 3_600 + 1));
    assert_eq!(stamp(&world, "a"), None);
    assert!(stamp(&world, "p").is_some());
    world.restart(0);
    world.connect(0, 1);
    world.run_for(SECOND);
    assert_eq!(world.value(1, 0, "a").as_deref(), Some("x"));
    assert!(world.agree());
}

#[test]
fn renewal_does_not_overwrite_pending_write() {
    let mut world = World::new(1);
    world.publish(0, "a", Some("first"));
    world.run_for(SECOND);
    world.now.wall = Wall(world.now.wall.0 + RENEWED_AFTER);
    world.run_for(Micros::from_secs(1_000));
    world.nodes[0].disk = None;
    world.publish(0, "a", Some("second"));
    world.run_for(Micros::from_secs(7_200));
    world.nodes[0].disk = Some(true);
    world.flush(0);
    world.run_for(SECOND);
    assert_eq!(world.value(0, 0, "a").as_deref(), Some("second"));
}

#[test]
fn transient_clock_jump_does_not_restamp_records() {
    let mut world = World::new(1);
    world.publish(0, "a", Some("x"));
    world.run_for(Micros::from_secs(3_700));
    let year = 365 * 24 * 60 * 60 * 1_000_000;
    world.now.wall = Wall(world.now.wall.0 + year);
    world.publish(0, "b", Some("x"));
    world.run_for(SECOND);
    world.now.wall = Wall(world.now.wall.0 - year);
    world.run_for(Micros::from_secs(3_700));
    let a = world.registers(0).all().find(|of| &*of.record.id == "a");
    assert!(a.unwrap().record.stamp.0 < WALL + 1_000_000);
}

#[test]
fn rejects_lapsed_own_record_from_peers() {
    let mut world = World::pair();
    let old = record(0, "a", WALL - LEASE, Some("deleted since"));
    let recent = record(0, "b", WALL - 1, Some("lost with the disk"));
    let update = Gossip::Update(List::truncated([old, recent]));
    world.hear(0, 1, update);
    assert_eq!(world.value(0, 0, "a"), None);
    let recent = world.value(0, 0, "b");
    assert_eq!(recent.as_deref(), Some("lost with the disk"));
}

#[test]
fn new_neighbour_gets_unpublished_record_only_once() {
    let mut world = World::new(3);
    world.connect(0, 1);
    world.run_for(Micros::from_secs(1));
    world.publish(0, "a", Some("x"));
    world.run_for(Micros::from_millis(1));
    world.connect(0, 2);
    world.run_for(Micros::from_secs(2));
    for n in [1, 2] {
        assert_eq!(world.value(n, 0, "a").as_deref(), Some("x"));
        let counts = &world.nodes[usize::from(n)].on.actor.counts;
        assert_eq!(counts.known, 0, "node {n}");
    }
}

#[test]
fn rejects_backdated_record_at_author_limit() {
    let mut world = World::new(1);
    let facts = (0..AUTHOR_RECORDS_MAX).map(|n| fact(&n.to_string(), Some("x")));
    world.tell(0, Input::Publish(facts.collect()));
    world.now.wall = Wall(world.now.wall.0 - 1_000_000);
    world.publish(0, "late", Some("x"));
    world.run_for(Micros::from_secs(1));
    assert_eq!(world.value(0, 0, "late"), None);
    assert_eq!(world.nodes[0].rows.len(), AUTHOR_RECORDS_MAX);
}

#[test]
fn syncs_large_records_across_multiple_frames() {
    let mut world = World::new(2);
    let long = "x".repeat(RECORD_BYTES_MAX);
    let facts = (0..100).map(|n| prompt(&n.to_string(), Some(&long)));
    world.edit(0, 1, facts.collect());
    world.run_for(SECOND);
    world.connect(0, 1);
    world.run_for(Micros::from_secs(3));
    assert!(world.agree());
    let (records, _) = super::agreement::cost(&world);
    assert_eq!(records, 100, "each once");
}

#[test]
fn publishes_latest_edit_only_once_durable() {
    let mut world = World::pair();
    world.settle();
    world.nodes[0].disk = None;
    for value in ["x", "y", "z"] {
        world.publish(0, "a", Some(value));
    }
    world.settle();
    assert_eq!(world.registers(0).len(), 0);
    assert_eq!(world.value(1, 0, "a"), None);
    world.nodes[0].disk = Some(true);
    world.flush(0);
    // Durable records are published within this time.
    world.run_for(Micros::from_millis(500));
    assert_eq!(world.value(1, 0, "a").as_deref(), Some("z"));
}

#[test]
fn records_survive_restart() {
    let mut world = World::pair();
    for n in 0..300 {
        world.publish(0, &n.to_string(), Some("x"));
    }
    world.publish(0, "7", None);
    world.run_for(Micros::from_secs(5));
    let before = world.root_digests(1);
    world.part(0, 1);
    world.restart(1);
    assert_eq!(world.root_digests(1), before);
    assert_eq!(world.value(1, 0, "7"), None);
    assert_eq!(world.registers(1).len(), 300);
}

#[test]
fn fails_on_unreadable_row() {
    let loads = |table: Table| {
        let (key, _) = crate::writing::row::<()>(table, NETWORK, &[7; 32], None);
        let loaded = Input::Loaded(vec![(key, Bytes::new())]);
        let mut bench = store(0, true);
        let read = bench.actor.handle(bench.now, loaded, &mut Outbox::new());
        read.is_ok()
    };
    for table in [Table::Records, Table::Authors, Table::Settings] {
        assert!(!loads(table), "{table:?}");
    }
}

#[test]
fn deletes_former_member_rows_in_either_load_order() {
    let [own, item] = [0, 1].map(|author| row(&record(author, "a", WALL, Some("x"))));
    for members_first in [true, false] {
        let mut bench = store(0, true);
        // The roster lists only the other members.
        let members = Input::Members(vec![member(2)]);
        let loaded = Input::Loaded(vec![item.clone(), own.clone()]);
        let told = if members_first {
            [members, loaded]
        } else {
            [loaded, members]
        };
        let did = told.map(|input| bench.tell(input)).concat();
        assert_eq!(bench.actor.registers.len(), 1, "its own, {members_first}");
        let deletes = |effect: &Effect| {
            let Effect::Tell(Message::Store(Command::Commit { writes, .. })) = effect else {
                return false;
            };
            let gone = |(of, value): &(_, Option<Bytes>)| *of == item.0 && value.is_none();
            writes.iter().any(gone)
        };
        assert!(did.iter().any(deletes), "{members_first}");
    }
}

#[test]
fn retries_watch_when_database_is_absent() {
    let mut world = World::new(1);
    assert_eq!(world.signal(0, store_is_down(Exit::NoActor)), []);
    world.now.mono = world.now.mono + Micros::from_secs(10);
    assert_eq!(world.wake(0), [Effect::Watch(Address::Store)]);
}

#[test]
fn value_published_while_loading_supersedes_stored_row() {
    let mut bench = store(0, true);
    let rows = vec![row(&record(0, "a", WALL + 1_000, Some("before")))];
    let told = [
        Input::Publish(vec![fact("a", Some("after"))]),
        Input::Loaded(rows),
    ];
    let did = told.map(|input| bench.tell(input)).concat();
    let mut commits = kernel::told!(did, Message::Store(Command::Commit { token, .. }) => token);
    let committed = Input::Committed(commits.next().expect("a commit"));
    bench.tell(committed);
    let newest = bench.actor.registers.all().next().unwrap();
    assert_eq!(newest.record.value.as_deref(), Some(&b"after"[..]));
    assert_eq!(newest.record.stamp, Stamp(WALL + 1_001));
}

#[test]
fn returned_update_does_not_busy_loop_while_loading() {
    // The database never responds.
    let mut bench = store(1, true);
    bench.signal(Signal::Started(Incarnation { boot: 1, n: 2 }));
    bench.tell(Input::Active(id(0)));
    // A full mailbox returns an update sent by the previous incarnation.
    let update = peer_session::Input::Gossip(Box::new(Gossip::Update(List::new())));
    let update = Message::Session(NETWORK, id(0), update);
    bench.signal(Signal::returned(update, ReturnReason::Busy));
    for _ in 0..20 {
        let next = bench.deadline().expect("it loads again").at;
        assert!(next > bench.now.mono, "{:?}", bench.deadline());
        bench.go(next);
        bench.wake();
    }
}
