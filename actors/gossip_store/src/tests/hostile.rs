//! Admitted but hostile neighbours, reordered records and arbitrary bytes.

use super::*;
use crate::unknown::UnknownAuthors;
use messages::wire::{
    AskId, BATCH_RECORDS_MAX, ControlFrame, Entry, Frame, HEADER_BYTES, Part, batch,
};
use messages::{Digest, Prefix, RecordKey};

/// Node 0's query in flight.
fn question(world: &World) -> Gossip {
    let asked = world.air.iter().rev().find(|(from, ..)| *from == 0);
    asked.expect("a question").2.clone()
}

/// The id of node 0's query in flight.
fn asked(world: &World) -> AskId {
    let (Gossip::Compare { ask, .. } | Gossip::Want { ask, .. }) = question(world) else {
        panic!("another question");
    };
    ask
}

/// A key that collides with the other crafted keys at every tree level.
fn crafted(n: u16) -> RecordKey {
    let mut key = [5; 32];
    key[30..].copy_from_slice(&n.to_be_bytes());
    RecordKey(key)
}

/// The deepest prefix of the crafted keys.
fn lowest() -> Prefix {
    let below = |at: Prefix, depth| at.child(crafted(0).nibble(depth) as u8);
    (0..Prefix::DEPTH_MAX).fold(Prefix::ROOT, below)
}

/// A store that has sent its first query to a test-controlled neighbour.
fn asking() -> World {
    let mut world = World::new(2);
    world.tell(0, Input::Active(id(1)));
    world
}

fn entry(n: u8) -> Entry {
    Entry {
        key: RecordKey([n; 32]),
        stamp: Stamp(WALL),
        digest: Digest([n; 32]),
    }
}

#[test]
fn ignores_responses_that_do_not_match_query() {
    let mut world = asking();
    let ask = asked(&world);
    let parts = List::truncated([Part::Entries(List::truncated([entry(1)]))]);
    let two = List::truncated([Part::Same, Part::Same]);
    let records = List::truncated([record(1, "a", WALL, Some("x"))]);
    let differ = |ask, parts| Gossip::Differ { ask, parts };
    world.air.clear();
    for gossip in [
        differ(AskId(ask.0 + 1), parts.clone()),
        differ(ask, two),
        Gossip::Have { ask, records },
    ] {
        assert_eq!(world.hear(0, 1, gossip), []);
    }
    assert_eq!(world.registers(0).len(), 0);
    // The matching response is still accepted.
    world.hear(0, 1, Gossip::Differ { ask, parts });
    let Gossip::Want { ask, keys, .. } = question(&world) else {
        panic!("another question");
    };
    assert_eq!(&*keys, [RecordKey([1; 32])]);
    // The response substitutes a record that was not requested.
    let records = List::truncated([record(1, "b", WALL, Some("x"))]);
    assert_eq!(world.hear(0, 1, Gossip::Have { ask, records }), []);
    assert_eq!(world.registers(0).len(), 0);
}

#[test]
fn abandons_sync_with_endlessly_differing_neighbour() {
    let mut world = World::new(3);
    world.tell(0, Input::Active(id(1)));
    let mut questions = 0;
    while let Gossip::Compare { ask, places, .. } = question(&world) {
        questions += 1;
        assert!(questions < 10_000, "it is asked for ever");
        world.air.clear();
        world.now.mono = world.now.mono + Micros::from_millis(10);
        let lie = |n: u8| Digest([n + 1; 32]);
        let part = Part::Branches(List::truncated((0..16).map(lie)));
        let parts = List::truncated(places.iter().map(|_| part.clone()));
        if world.hear(0, 1, Gossip::Differ { ask, parts }).is_empty() {
            break;
        }
    }
    assert!(questions > 16, "{questions} questions");
    // A sync with the other neighbour starts after the usual newcomer delay.
    world.tell(0, Input::Active(id(2)));
    world.now.mono = world.now.mono + Micros::from_secs(2);
    world.wake(0);
    let mut asked = world.air.iter();
    let is_asked = asked.any(|(from, to, _)| (*from, *to) == (0, 2));
    assert!(is_asked, "the sync with the liar still goes on");
}

#[test]
fn does_not_refetch_rejected_records() {
    let mut world = asking();
    // This kind is never opt-in, so the record is rejected.
    let mut unknown = record(1, "a", WALL, Some("x")).record.clone();
    unknown.class = RecordClass::OptIn;
    let unknown = signed(1, unknown);
    let listed = Entry {
        key: unknown.record.key(),
        stamp: unknown.record.stamp,
        digest: crate::tree::version_of(&unknown).1,
    };
    let tell = |world: &mut World| {
        let (ask, parts) = (asked(world), Part::Entries(List::truncated([listed])));
        let parts = List::truncated([parts]);
        world.air.clear();
        world.hear(0, 1, Gossip::Differ { ask, parts });
    };
    tell(&mut world);
    let ask = asked(&world);
    let records = List::truncated([unknown.clone()]);
    world.hear(0, 1, Gossip::Have { ask, records });
    assert_eq!(world.registers(0).len(), 0);
    for is_room_made in [false, true] {
        if is_room_made {
            world.tell(0, Input::NotMember(id(3)));
        }
        world.tell(0, Input::Gone(id(1)));
        world.air.clear();
        world.tell(0, Input::Active(id(1)));
        tell(&mut world);
        let is_want = |(_, _, gossip): &_| matches!(gossip, Gossip::Want { .. });
        assert_eq!(world.air.iter().any(is_want), is_room_made, "asked again");
    }
}

#[test]
fn rate_limits_responses_to_query_flood() {
    let mut world = asking();
    let mut answered = 0;
    for n in 0..10_000 {
        let places = List::truncated([(Prefix::ROOT, Digest([1; 32]))]);
        let (ask, class) = (AskId(n), RecordClass::Public);
        let gossip = world.hear(0, 1, Gossip::Compare { ask, class, places });
        answered += gossip.len();
    }
    assert!(answered <= 256, "{answered} answers at once");
    // The backlog is bounded and drains promptly.
    world.air.clear();
    world.loses = |_| true;
    world.run_for(Micros::from_secs(1));
    let late = world.nodes[0].on.deadline().map(|next| next.why);
    assert_ne!(late, Some("a neighbour may be told more, or a sync is due"));
}

#[test]
fn syncs_all_colliding_keys_despite_list_limit() {
    use crate::tree::Tree;
    let (mut theirs, mut mine) = (Tree::default(), Tree::default());
    for n in 0..300 {
        theirs.set(crafted(n), (Stamp(1), Digest([1; 32])));
    }
    // Each sync uses the same number of queries to descend that far.
    for ask in (0..40).map(|time| AskId(time * 19)) {
        let have = mine.digest(lowest());
        let Part::Entries(entries) = theirs.part(lowest(), have, ask) else {
            break;
        };
        for entry in entries.iter() {
            mine.set(entry.key, (entry.stamp, entry.digest));
        }
    }
    assert_eq!(mine.versions.len(), 300, "some are hidden");
    assert_eq!(mine.digest(Prefix::ROOT), theirs.digest(Prefix::ROOT));
}

/// The number of record sets, each delivered to two stores.
const SETS: u64 = 20;
/// The number of corrupted frames, and also of random ones.
const FRAMES: u64 = 5_000;
/// The frame kind for gossip.
const KIND: u16 = 11;

fn encoded(gossip: Gossip) -> Vec<u8> {
    ControlFrame::Gossip(Box::new(gossip)).encode().unwrap()
}

fn decoded(body: &[u8]) -> Option<Gossip> {
    match ControlFrame::decode_body(KIND, body) {
        Ok(Some(ControlFrame::Gossip(gossip))) => Some(*gossip),
        Ok(_) | Err(_) => None,
    }
}

/// Random records from three authors, with few registers and frequent stamp ties.
fn drawn(draw: &mut Entropy) -> Vec<SignedRecord> {
    let mut records = Vec::new();
    for _ in 0..40 {
        let author = draw.below(3) as u8;
        let (which, stamp) = (draw.below(4).to_string(), WALL + draw.below(3));
        let value = draw.below(4).to_string();
        let value = (value != "0").then_some(&*value);
        let mut signed = record(author, &which, stamp, value);
        if draw.chance(100_000) {
            // Invalidate the signature.
            signed.record.stamp = Stamp(WALL + 10);
        }
        records.push(signed);
    }
    records
}

/// Delivers the records in random order and batches, with duplicates, and returns the store's root
/// digests.
fn root_digests_after(records: &[SignedRecord], draw: &mut Entropy) -> RootDigests {
    let mut world = World::new(4);
    world.tell(3, Input::Active(id(0)));
    let mut left = records.to_vec();
    while !left.is_empty() {
        let mut some = Vec::new();
        for _ in 0..=draw.below(BATCH_RECORDS_MAX as u64 - 1) {
            let at = draw.below(left.len().max(1) as u64) as usize;
            some.extend(left.get(at).cloned());
            if at < left.len() && draw.chance(700_000) {
                left.swap_remove(at);
            }
        }
        let bytes = encoded(Gossip::Update(batch(some)));
        let gossip = decoded(&bytes[HEADER_BYTES..]).expect("a frame about records");
        world.hear(3, 0, gossip);
    }
    world.root_digests(3)
}

#[test]
fn root_digests_are_independent_of_delivery_order() {
    let mut seen = BTreeSet::new();
    for seed in 0..SETS {
        let mut draw = Entropy::from_number(seed);
        let records = drawn(&mut draw);
        let (one, other) = (
            root_digests_after(&records, &mut draw),
            root_digests_after(&records, &mut draw),
        );
        assert_eq!(one, other, "seed {seed}");
        seen.insert(one.public);
    }
    assert_eq!(seen.len() as u64, SETS, "other records have other digests");
}

/// One sample message of each kind, using the given query id.
fn samples(ask: u32) -> Vec<Gossip> {
    let (ask, class, digest) = (AskId(ask), RecordClass::Public, Digest([1; 32]));
    let (one, key) = (record(1, "a", WALL, Some("x")), RecordKey([1; 32]));
    let entry = Entry {
        key: one.record.key(),
        stamp: Stamp(WALL),
        digest,
    };
    vec![
        Gossip::Update(List::truncated([one.clone(), record(2, "b", WALL, None)])),
        Gossip::RootDigests(RootDigests {
            public: digest,
            opt_in: Some(digest),
        }),
        Gossip::Compare {
            ask,
            class,
            places: List::truncated([(Prefix::ROOT, digest), (Prefix::ROOT.child(3), digest)]),
        },
        Gossip::Differ {
            ask,
            parts: List::truncated([Part::Entries(List::truncated([entry]))]),
        },
        Gossip::Differ {
            ask,
            parts: List::truncated([Part::Branches(List::truncated([digest; 16]))]),
        },
        Gossip::Want {
            ask,
            class,
            keys: List::truncated([key, one.record.key()]),
        },
        Gossip::Have {
            ask,
            records: List::truncated([one]),
        },
        Gossip::Who(List::truncated([id(1), id(9)])),
        Gossip::Credentials(List::truncated([(id(9), proof_by(1, id(9), None))])),
    ]
}

/// Corrupts a body by changing, removing or inserting bytes.
fn damage(draw: &mut Entropy, body: &mut Vec<u8>) {
    for _ in 0..draw.below(4) {
        let at = draw.below(body.len().max(1) as u64) as usize;
        let byte = draw.bytes()[0];
        match draw.below(3) {
            0 => body.iter_mut().skip(at).take(1).for_each(|it| *it = byte),
            1 => body.truncate(body.len().saturating_sub(1)),
            _ => body.insert(at.min(body.len()), byte),
        }
    }
}

#[test]
fn arbitrary_bytes_preserve_invariants() {
    let mut draw = Entropy::from_number(7);
    let mut world = World::new(3);
    world.tell(0, Input::Active(id(1)));
    let (mut heard, mut refused) = (0, 0);
    let samples: Vec<Vec<u8>> = (0..8)
        .flat_map(samples)
        .map(|gossip| encoded(gossip).split_off(HEADER_BYTES))
        .collect();
    for _ in 0..FRAMES {
        let mut body = samples[draw.below(samples.len() as u64) as usize].clone();
        damage(&mut draw, &mut body);
        let noise = draw.bytes();
        for body in [&body[..], &noise[..draw.below(33) as usize]] {
            // The harness checks the store's invariants after each message.
            match decoded(body) {
                Some(gossip) => {
                    world.hear(0, 1, gossip);
                    heard += 1;
                }
                None => refused += 1,
            }
        }
        world.air.clear();
        if draw.chance(10_000) {
            world.run_clock(Micros::from_millis(draw.below(3_000)));
        }
    }
    let fewest = heard.min(refused);
    assert!(fewest > FRAMES / 4, "{heard} heard, {refused} refused");
}

#[test]
fn negative_caches_are_bounded() {
    let mut signed = record(0, "", 1, Some("x"));
    let mut registers = Registers::new(NETWORK, id(0));
    let mut unknown = UnknownAuthors::default();
    let mut entries = Vec::new();
    for n in 0..=4_096 {
        signed.record.id = Label::truncated(&n.to_string());
        let (key, (stamp, digest)) = (signed.record.key(), crate::tree::version_of(&signed));
        entries.push(Entry { key, stamp, digest });
        registers.note_refusal(&signed);
        unknown.set_useless(Mono(1), id(1), key);
    }
    assert!(!registers.wants(&entries[4_096]) && registers.wants(&entries[1]));
    let is_useless = |n: usize| unknown.is_useless(Mono(1), id(1), entries[n].key);
    assert!(is_useless(4_096) && !is_useless(1));
}

#[test]
fn limits_neighbour_count() {
    let world = World::new(1);
    let mut store = world.nodes.into_iter().next().expect("a node").on;
    for n in 0..=1_024_u64 {
        let mut peer = [7; 32];
        peer[..8].copy_from_slice(&n.to_le_bytes());
        store.tell(Input::Active(NodeId(peer)));
    }
    assert_eq!(store.actor.neighbours.len(), 1_024);
}
