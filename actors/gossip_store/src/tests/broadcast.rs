//! Propagation of changes through the broadcast trees.

use super::admin::{SECOND, prompt};
use super::*;
use crate::neighbours::NEW_FOR;
use messages::wire::{PAYLOAD_BYTES_MAX, TreeMessage};

/// Converged stores in a ring with chords, each with six neighbours.
fn network(count: u8) -> World {
    let mut world = World::new(count);
    for n in 0..count {
        for step in [1, 5, 11] {
            world.connect(n, (n + step) % count);
        }
    }
    world.run_for(NEW_FOR + SECOND);
    world.heard.clear();
    world
}

/// The number of payloads sent to each node.
fn payloads(world: &World, count: u8) -> Vec<usize> {
    let is_payload = |it: &&Sent| matches!(it, (.., Gossip::Tree(_, TreeMessage::Payload { .. })));
    let payloads = || world.heard.iter().filter(is_payload);
    let of = |n| payloads().filter(|(_, to, _)| *to == n).count();
    (0..count).map(of).collect()
}

fn have(world: &World, count: u8, value: &str) -> usize {
    let has = |n: &u8| world.value(*n, 0, "a").as_deref() == Some(value);
    (0..count).filter(has).count()
}

#[test]
fn broadcast_reaches_all_nodes_with_few_duplicates() {
    let mut world = network(40);
    for value in ["1", "2", "3", "4"] {
        world.heard.clear();
        world.publish(0, "a", Some(value));
        // Changes are batched for 500 ms, and frames have no latency here.
        world.run_for(Micros::from_millis(501));
        assert_eq!(have(&world, 40, value), 40, "value {value}");
    }
    let sent: usize = payloads(&world, 40).iter().sum();
    assert!((39..=60).contains(&sent), "{sent} payloads for 39 nodes");
    // Some nodes then compare digests and find no difference.
    let is_other = |gossip: &Gossip| !matches!(gossip, Gossip::Tree(..) | Gossip::RootDigests(_));
    let others = world.heard.iter().filter(|(_, _, gossip)| is_other(gossip));
    assert!(others.count() < 10);
}

#[test]
fn recovers_lost_payload_within_seconds() {
    let mut world = network(40);
    world.loses = |gossip| matches!(gossip, Gossip::Tree(..));
    world.publish(0, "a", Some("1"));
    world.run_for(Micros::from_millis(501));
    assert_eq!(have(&world, 40, "1"), 1);
    world.loses = |_| false;
    world.run_for(Micros::from_secs(5));
    assert_eq!(have(&world, 40, "1"), 40);
}

#[test]
fn pushes_updates_directly_to_first_release_neighbour() {
    let mut world = network(13);
    // The last node acts as if it did not support trees.
    for n in 0..12 {
        world.part(n, 12);
    }
    world.connect(0, 12);
    world.run_for(NEW_FOR);
    world.heard.clear();
    world.publish(0, "a", Some("1"));
    world.run_for(Micros::from_millis(501));
    let to = |n, is: fn(&Gossip) -> bool| {
        let mut heard = world.heard.iter();
        heard.any(|(_, to, gossip)| *to == n && is(gossip))
    };
    assert!((1..12).all(|n| !to(n, |gossip| matches!(gossip, Gossip::Update(_)))));
    assert!(to(12, |gossip| matches!(gossip, Gossip::Update(_))));
    assert!(!to(12, |gossip| matches!(gossip, Gossip::Tree(..))));
    assert_eq!(have(&world, 13, "1"), 13);
    // Its neighbour broadcasts its changes for it.
    world.publish(12, "a", Some("2"));
    world.run_for(Micros::from_millis(501));
    let has = |n: &u8| world.value(*n, 12, "a").is_some();
    assert_eq!((0..13).filter(has).count(), 13);
}

#[test]
fn small_mesh_sends_each_change_once_per_neighbour() {
    let mut world = World::new(4);
    for (a, b) in [(0, 1), (0, 2), (0, 3), (1, 2), (1, 3), (2, 3)] {
        world.connect(a, b);
    }
    world.run_for(SECOND);
    world.heard.clear();
    world.publish(0, "a", Some("1"));
    world.run_for(Micros::from_secs(5));
    assert_eq!(have(&world, 4, "1"), 4);
    assert_eq!(super::agreement::cost(&world).0, 3);
}

#[test]
fn oversized_publication_spreads_without_tree() {
    let mut world = network(12);
    let long = "x".repeat(PAYLOAD_BYTES_MAX / 4);
    let facts = (0..4).map(|n| fact(&n.to_string(), Some(&long)));
    world.tell(0, Input::Publish(facts.collect()));
    world.run_for(Micros::from_secs(2));
    assert_eq!(payloads(&world, 12), [0; 12]);
    assert!(world.agree());
    assert_eq!(world.value(6, 0, "3"), Some(long));
}

#[test]
fn does_not_forward_payload_with_unverified_record() {
    let mut world = network(12);
    world.publish(3, "c", Some("x"));
    world.run_for(Micros::from_secs(5));
    let mut forged = record(3, "a", WALL, Some("x"));
    forged.record.value = Some(Bytes::from_static(b"y"));
    for records in [
        vec![forged.clone()],
        vec![record(3, "b", WALL, Some("x")), forged],
        // A record older than the stored one.
        vec![record(3, "c", 0, Some("junk"))],
    ] {
        let records = List::truncated(records);
        let payload = TreeMessage::Payload { hops: 0, records };
        world.heard.clear();
        world.hear(1, 0, Gossip::Tree(RecordClass::Public, payload));
        world.settle();
        assert_eq!(payloads(&world, 12), [0; 12]);
        assert_eq!(world.value(1, 3, "a"), None);
    }
    // The payload's valid record is announced instead.
    world.run_for(SECOND);
    assert_eq!(world.value(7, 3, "b").as_deref(), Some("x"));
}

#[test]
fn opt_in_records_travel_only_via_sharing_nodes() {
    let mut world = network(12);
    for n in [2, 5, 7] {
        world.share(n, false);
    }
    world.run_for(SECOND);
    world.heard.clear();
    world.tell(0, Input::Publish(vec![prompt("a", Some("1"))]));
    world.run_for(Micros::from_secs(4));
    let sent = payloads(&world, 12);
    assert_eq!([sent[2], sent[5], sent[7]], [0; 3], "{sent:?}");
    assert_eq!(have(&world, 12, "1"), 9);
}

#[test]
fn drops_broadcasts_beyond_rate_limit() {
    let mut world = network(4);
    let frame = || Gossip::Tree(RecordClass::Public, TreeMessage::IHave(List::new()));
    let before = world.nodes[0].on.actor.counts.dropped.count();
    for _ in 0..2_000 {
        world.hear(0, 1, frame());
    }
    let dropped = world.nodes[0].on.actor.counts.dropped.count() - before;
    assert!((1_000..2_000).contains(&dropped), "{dropped}");
}

#[test]
fn changes_spread_promptly_in_hub_topology() {
    // Six publicly reachable nodes, and thirty that can reach only those.
    let mut world = World::new(36);
    for a in 0..6 {
        for b in a + 1..36 {
            world.connect(a, b);
        }
    }
    world.run_for(Micros::from_secs(30));
    for (author, value) in [(0, "1"), (20, "2")] {
        world.publish(author, "a", Some(value));
        world.run_for(Micros::from_millis(1_500));
        let has = |n: &u8| world.value(*n, author, "a").as_deref() == Some(value);
        assert_eq!((0..36).filter(has).count(), 36, "by {author}");
    }
    world.heard.clear();
    world.run_for(Micros::from_secs(10));
    let is_tree = |it: &&Sent| matches!(it, (.., Gossip::Tree(..)));
    let sent = world.heard.iter().filter(is_tree).count();
    assert!(sent < 50, "{sent} although nothing changes");
}

#[test]
fn relearns_non_participants_after_restart() {
    let mut world = World::new(13);
    for n in 0..12 {
        for step in [1, 5, 4] {
            world.connect(n, (n + step) % 12);
        }
    }
    // With only one neighbour, node 12 stays out of the tree.
    world.connect(0, 12);
    world.run_for(NEW_FOR + SECOND);
    world.restart(0);
    world.run_for(NEW_FOR + SECOND);
    world.publish(5, "a", Some("1"));
    world.run_for(Micros::from_millis(1_500));
    assert_eq!(world.value(12, 5, "a").as_deref(), Some("1"));
}
