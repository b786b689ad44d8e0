//! Convergence between stores, and its cost.

use super::*;
use crate::neighbours::Neighbour;
use crate::sync::{ANSWER_WAIT, BatchSize};
use messages::limits::RECORD_BYTES_MAX;
use messages::wire::{AskId, BATCH_BYTES_MAX, BATCH_RECORDS_MAX, Part, TreeMessage};

const MINUTE: Micros = Micros::from_secs(60);

/// The number of records and the total number of frames sent.
pub(super) fn cost(world: &World) -> (usize, usize) {
    let records = world.heard.iter().map(|(_, _, gossip)| match gossip {
        Gossip::Update(records)
        | Gossip::Have { records, .. }
        | Gossip::Tree(_, TreeMessage::Payload { records, .. }) => records.len(),
        Gossip::RootDigests(_)
        | Gossip::Compare { .. }
        | Gossip::Differ { .. }
        | Gossip::Want { .. }
        | Gossip::Who(_)
        | Gossip::Credentials(_)
        | Gossip::Tree(..) => 0,
    });
    (records.sum(), world.heard.len())
}

#[test]
fn late_joiner_receives_each_record_once() {
    let mut world = World::new(5);
    for n in 1..4 {
        world.connect(0, n);
    }
    for n in 0..1_000 {
        world.publish((n % 4) as u8, &format!("{n}"), Some("value"));
    }
    world.run_for(MINUTE);
    world.heard.clear();
    for n in 0..4 {
        world.connect(4, n);
    }
    world.settle();
    assert!(world.agree());
    assert_eq!(world.registers(4).len(), 1_000);
    let to_joiner = |(_, to, _): &Sent| *to == 4;
    world.heard.retain(to_joiner);
    assert_eq!(cost(&world).0, 1_000, "each record is sent once");
}

#[test]
fn sync_cost_scales_with_difference_not_size() {
    let mut world = World::new(2);
    for n in 0..4_000 {
        world.publish(0, &format!("{n}"), Some("value"));
    }
    world.connect(0, 1);
    world.run_for(Micros::from_secs(5));
    assert!(world.agree());
    for missing in [1, 10, 100] {
        world.part(0, 1);
        for n in 0..missing {
            world.publish(0, &format!("{n}"), Some(&format!("changed {missing}")));
        }
        world.heard.clear();
        world.connect(0, 1);
        world.settle();
        let (records, frames) = cost(&world);
        assert_eq!(records, missing);
        // At most one tree descent per record, in queries of eight prefixes, plus responses.
        let most = 2 * (3 * missing + missing.div_ceil(BATCH_RECORDS_MAX) + 8);
        assert!(frames <= most, "{frames} frames for {missing} records");
        assert!(world.agree());
    }
}

#[test]
fn converged_stores_compare_each_class_once_a_minute() {
    let mut world = World::new(2);
    world.publish(0, "a", Some("x"));
    world.connect(0, 1);
    world.run_for(MINUTE);
    world.heard.clear();
    for _ in 0..10 {
        world.run_for(MINUTE);
    }
    let (records, frames) = cost(&world);
    assert_eq!(records, 0);
    // Each node syncs both classes about every 52 s on average, given the jitter.
    assert!((72..=96).contains(&frames), "{frames} in ten minutes");
}

#[test]
fn syncs_updates_that_exceed_rate_limit() {
    let mut world = World::pair();
    world.settle();
    for n in 0..600 {
        world.publish(0, &format!("{n}"), Some("value"));
    }
    world.run_for(Micros::from_secs(4));
    let is_update = |it: &Sent| matches!(it, (.., Gossip::Update(_)));
    world.heard.retain(is_update);
    let (sent, _) = cost(&world);
    // The rest arrive by sync.
    assert!((32..300).contains(&sent), "{sent} are sent");
    assert_eq!(world.registers(1).len(), 600);
}

/// Returns a message for node 1's session to node 0.
fn comes_back(world: &mut World, gossip: Gossip, why: ReturnReason) {
    let input = peer_session::Input::Gossip(Box::new(gossip));
    world.returned(0, Message::Session(NETWORK, id(1), input), why);
}

#[test]
fn syncs_updates_rejected_by_session() {
    let mut world = World::pair();
    world.settle();
    world.loses = |gossip| matches!(gossip, Gossip::Update(_));
    world.publish(0, "a", Some("x"));
    world.settle();
    assert_eq!(world.value(1, 0, "a"), None);
    let mine = world.registers(0).all().cloned();
    let update = Gossip::Update(List::truncated(mine));
    comes_back(&mut world, update, ReturnReason::Busy);
    world.run_for(Micros::from_secs(1));
    assert_eq!(world.value(1, 0, "a").as_deref(), Some("x"));
}

#[test]
fn removes_neighbour_when_session_is_gone() {
    let mut world = World::new(2);
    world.tell(0, Input::Active(id(1)));
    let question = world.air.pop_front().unwrap().2;
    comes_back(&mut world, question, ReturnReason::NoActor);
    world.air.clear();
    world.run_for(Micros::from_secs(200));
    assert_eq!(world.heard, []);
    assert!(world.nodes[0].on.deadline().is_none());
}

#[test]
fn retries_unresponsive_neighbour_after_others() {
    let mut world = World::new(3);
    world.publish(1, "a", Some("x"));
    world.loses = |gossip| matches!(gossip, Gossip::Differ { .. });
    world.connect(0, 1);
    world.connect(0, 2);
    world.settle();
    let asked = |world: &mut World| -> Vec<u8> {
        let heard = std::mem::take(&mut world.heard).into_iter();
        let from_0 = heard
            .filter(|(from, _, gossip)| *from == 0 && matches!(gossip, Gossip::Compare { .. }));
        from_0.map(|(_, to, _)| to).collect()
    };
    let first = asked(&mut world);
    world.run_for(Micros::from_secs(5));
    let then = asked(&mut world);
    assert_eq!(first.len(), 1);
    assert_eq!((then.len(), then[1]), (2, first[0]));
    assert_ne!(then[0], first[0]);
    world.loses = |_| false;
    world.run_for(Micros::from_secs(5));
    assert_eq!(world.value(0, 1, "a").as_deref(), Some("x"));
}

/// Connects a new store, optionally with a record of its own, to three established ones.
fn a_newcomer_comes(differs: bool) -> World {
    let mut world = World::new(4);
    for (a, b) in [(0, 1), (0, 2), (1, 2)] {
        world.connect(a, b);
    }
    world.publish(0, "a", Some("x"));
    if differs {
        world.publish(3, "b", Some("y"));
    }
    world.run_for(Micros::from_secs(6));
    world.heard.clear();
    for other in 0..3 {
        world.connect(other, 3);
    }
    world.settle();
    world
}

fn asked_by(world: &World, who: u8) -> usize {
    let asks = |it: &&Sent| matches!(it, (from, 3, Gossip::Compare { .. }) if *from == who);
    world.heard.iter().filter(asks).count()
}

#[test]
fn newcomer_syncs_first_and_most_neighbours_skip_sync() {
    let mut world = a_newcomer_comes(false);
    assert_eq!(world.value(3, 0, "a").as_deref(), Some("x"));
    let ask = |world: &World| (0..3).filter(|who| asked_by(world, *who) > 0).count();
    assert_eq!(ask(&world), 0);
    // The new store announces changes to every neighbour except the one it synced with. Those with
    // matching digests skip their sync.
    world.run_for(Micros::from_millis(2_100));
    // Only the neighbour that received no announcement syncs.
    assert_eq!(ask(&world), 1);
}

#[test]
fn syncs_newcomer_records_within_two_seconds() {
    let mut world = a_newcomer_comes(true);
    assert_eq!(world.value(3, 0, "a").as_deref(), Some("x"));
    assert!((0..3).all(|who| world.value(who, 3, "b").is_none()));
    world.run_for(Micros::from_millis(2_100));
    let value = |who| world.value(who, 3, "b");
    assert!((0..3).all(|who| value(who).as_deref() == Some("y")));
}

#[test]
fn root_digests_schedule_sync_per_class() {
    let digest = |n: u8| messages::Digest([n; 32]);
    let digests = |public, opt_in: Option<u8>| RootDigests {
        public: digest(public),
        opt_in: opt_in.map(digest),
    };
    let told = |theirs: &[RootDigests]| {
        let mut neighbour = Neighbour::new(Mono(1), None);
        for theirs in theirs {
            neighbour.differs(theirs, &digests(1, Some(1)));
        }
        let public = neighbour.class_to_sync(true) == Some(RecordClass::Public);
        neighbour.set_sync_due(RecordClass::Public, false);
        let opt_in = neighbour.class_to_sync(true) == Some(RecordClass::OptIn);
        (public, opt_in)
    };
    assert_eq!(told(&[]), (true, true));
    assert_eq!(told(&[digests(1, Some(1))]), (false, false));
    assert_eq!(told(&[digests(1, None)]), (false, true));
    assert_eq!(
        told(&[digests(1, Some(1)), digests(2, None)]),
        (true, false)
    );
    assert_eq!(
        told(&[digests(2, Some(1)), digests(1, Some(2))]),
        (false, true)
    );
}

fn opt_in(n: u8, world: &mut World, id: &str, value: &str) {
    let prompt = super::admin::prompt(id, Some(value));
    world.tell(n, Input::Publish(vec![prompt]));
}

#[test]
fn hides_opt_in_records_when_not_sharing() {
    let mut world = World::new(2);
    opt_in(0, &mut world, "a", "of 0");
    world.share(0, false);
    world.connect(0, 1);
    world.run_for(Micros::from_secs(200));
    for (from, _, gossip) in &world.heard {
        if let Gossip::Differ { parts, .. } = gossip {
            let is_same = |part: &Part| *part == Part::Same;
            assert!(*from != 0 || parts.iter().all(is_same), "{parts:?}");
        }
    }
    assert_eq!(world.registers(1).len(), 0);
}

#[test]
fn withholds_opt_in_record_requested_as_public() {
    let mut world = World::new(2);
    opt_in(0, &mut world, "a", "of 0");
    world.share(0, false);
    world.tell(0, Input::Active(id(1)));
    world.air.clear();
    let key = messages::RecordKey::of(Kind::PROMPT, id(0), "a");
    for class in [RecordClass::Public, RecordClass::OptIn] {
        let (ask, keys) = (AskId(7), messages::List::truncated([key]));
        let question = Gossip::Want { ask, class, keys };
        world.hear(0, 1, question);
        let records = messages::List::new();
        let (_, _, gossip) = world.air.pop_back().unwrap();
        assert_eq!(gossip, Gossip::Have { ask, records }, "{class:?}");
    }
}

#[test]
fn received_record_spreads_by_sync_not_republishing() {
    let mut world = World::new(3);
    world.connect(0, 1);
    world.connect(1, 2);
    world.settle();
    world.publish(0, "a", Some("x"));
    world.run_for(Micros::from_secs(3));
    assert_eq!(world.value(2, 0, "a").as_deref(), Some("x"));
    world.heard.retain(|(from, ..)| *from != 0);
    assert_eq!(world.updates(), 0);
    let own = [1, 2].map(|n| world.registers(n).count_of(id(n)));
    assert_eq!(own, [0; 2]);
}

/// Simulates repeated queries over a path. Returns the mean size of the last 100 responses and how
/// many of them timed out.
fn sync_over(bytes_per_sec: u64, round_trip: Micros) -> (u64, usize) {
    let (mut pace, mut answers) = (BatchSize::FIRST, Vec::new());
    // The root response is only a few bytes.
    pace.answered(round_trip, 0);
    for _ in 0..120 {
        let bytes = (pace.records() * RECORD_BYTES_MAX).min(BATCH_BYTES_MAX) as u64;
        let took = round_trip + Micros(bytes * 1_000_000 / bytes_per_sec);
        if took < ANSWER_WAIT {
            pace.answered(took, pace.records())
        } else {
            pace.is_late()
        }
        answers.push((bytes, took < ANSWER_WAIT));
    }
    let last = &answers[20..];
    let late = last.iter().filter(|(_, in_time)| !in_time).count();
    (last.iter().map(|(bytes, _)| bytes).sum::<u64>() / 100, late)
}

#[test]
fn batch_size_adapts_to_bandwidth_without_timeouts() {
    for kib_per_sec in [3, 7, 20, 125, 10_000] {
        for round_trip in [1, 50, 600] {
            let (bytes, late) = sync_over(kib_per_sec * 1_024, Micros::from_millis(round_trip));
            assert_eq!(late, 0, "{kib_per_sec} KiB a second");
            // At least a third of a second's worth of bandwidth, or the maximum response size.
            let least = (kib_per_sec * 1_024 / 3).min(BATCH_BYTES_MAX as u64);
            assert!(bytes >= least, "{bytes} at {kib_per_sec} KiB a second");
        }
    }
}
