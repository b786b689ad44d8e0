//! Size limits and malformed input for gossip frames.

use super::*;
use crate::limits::{CONTROL_FRAME_BYTES_MAX, NAME_BYTES_MAX, RECORD_BYTES_MAX};
use crate::peer_session::Input;
use crate::tests::{delegated, longest_grant, place};
use crate::wire::{
    AUTHORS_MAX, AskId, BATCH_RECORDS_MAX, BRANCHES, ControlFrame, ENTRIES_MAX, Entry, Gossip,
    IHAVES_MAX, PLACES_MAX, Part, RootDigests, TreeMessage, batch, payload,
};
use crate::{
    Class, Digest, Kind, Label, List, NodeId, Prefix, RecordClass, RecordKey, SignedRecord, Stamp,
    gossip_store,
};
use samples::gossip::entry;

const KIND: u16 = 11;

fn largest_record() -> SignedRecord {
    let mut signed = samples::record(None);
    signed.record.id = Label::truncated(&"x".repeat(NAME_BYTES_MAX));
    signed.record.kind = Kind(u16::MAX);
    signed.record.stamp = Stamp(u64::MAX);
    signed.record.value = Some(vec![0xff; RECORD_BYTES_MAX].into());
    signed
}

fn largest_entry() -> Entry {
    Entry {
        stamp: Stamp(u64::MAX),
        ..entry(0xff)
    }
}

/// Each variant at its maximum size.
fn largest() -> [Gossip; 11] {
    let (ask, digest) = (AskId(u32::MAX), Digest([0xff; 32]));
    let records = batch(vec![largest_record(); BATCH_RECORDS_MAX]);
    assert!(records.len() >= 10);
    let entries = Part::Entries(List::truncated([largest_entry(); ENTRIES_MAX]));
    let branches = Part::Branches(List::truncated([digest; BRANCHES]));
    let differ = |part| Gossip::Differ {
        ask,
        parts: List::truncated(vec![part; PLACES_MAX]),
    };
    let class = RecordClass::OptIn;
    let proof = (NodeId([0xff; 32]), delegated(longest_grant()));
    [
        Gossip::Update(records.clone()),
        Gossip::RootDigests(RootDigests {
            public: digest,
            opt_in: Some(digest),
        }),
        Gossip::Compare {
            ask,
            class,
            places: List::truncated([(place(&[0xf; 16]), digest); PLACES_MAX]),
        },
        differ(entries),
        differ(branches),
        Gossip::Want {
            ask,
            class,
            keys: List::truncated([RecordKey([0xff; 32]); BATCH_RECORDS_MAX]),
        },
        Gossip::Have { ask, records },
        Gossip::Who(List::truncated([NodeId([0xff; 32]); AUTHORS_MAX])),
        Gossip::Credentials(List::truncated(vec![proof; AUTHORS_MAX])),
        Gossip::Tree(
            class,
            TreeMessage::IHave(List::truncated([(digest, u16::MAX); IHAVES_MAX])),
        ),
        Gossip::Tree(
            class,
            TreeMessage::Payload {
                hops: u16::MAX,
                records: payload(&[&largest_record()]).unwrap(),
            },
        ),
    ]
}

/// Decodes a body built from raw fields. The first field is the variant index.
fn decode(value: &impl Serialize) -> Result<Option<ControlFrame>, FrameError> {
    ControlFrame::decode_body(KIND, &encoded(value))
}

#[test]
fn largest_variants_fit_in_frame_and_round_trip() {
    for gossip in largest() {
        let frame = ControlFrame::Gossip(Box::new(gossip));
        let bytes = frame.encode().unwrap();
        let (kind, body) = split::<ControlFrame>(&bytes).unwrap();
        assert_eq!(kind, KIND);
        assert_eq!(ControlFrame::decode_body(kind, body), Ok(Some(frame)));
    }
}

#[test]
fn oversized_record_is_bounded_only_by_frame_limit() {
    // Only the frame length bounds a value. The receiver accepts the frame and rejects the record.
    let of = |len: usize| {
        let mut signed = samples::record(None);
        signed.record.value = Some(vec![0; len].into());
        let frame = ControlFrame::Gossip(Box::new(Gossip::Update(List::truncated([signed]))));
        frame.encode()
    };
    assert!(of(RECORD_BYTES_MAX + 1).is_ok());
    assert!(of(CONTROL_FRAME_BYTES_MAX).is_err());
}

#[test]
fn mailbox_weight_covers_encoded_size() {
    let all = samples::gossip::all();
    for gossip in largest().into_iter().chain(all) {
        let frame = ControlFrame::Gossip(Box::new(gossip.clone()));
        let bytes = frame.encode().unwrap().len();
        assert!(gossip.weight() >= bytes, "{} < {bytes}", gossip.weight());
        assert!(frame.weight() >= gossip.weight());
        let class = Class::Frame(gossip.weight());
        let peer = samples::record(None).record.author;
        let heard = gossip_store::Input::Heard(peer, Box::new(gossip.clone()));
        assert_eq!(heard.class(), class);
        assert_eq!(Input::Gossip(Box::new(gossip)).class(), class);
    }
}

#[test]
fn payload_fits_one_large_or_several_small_records() {
    let long = largest_record();
    assert!(payload(&[&long]).is_some());
    assert_eq!(payload(&[&long, &long]), None);
    let short = samples::record(None);
    assert_eq!(payload(&[&short; 12]).unwrap().len(), 12);
    assert_eq!(payload(&vec![&short; BATCH_RECORDS_MAX]), None);
}

#[track_caller]
fn check(most: usize, body_of: impl Fn(usize) -> Vec<u8>) {
    check_limit::<ControlFrame>(KIND, most, body_of);
}

#[test]
fn rejects_oversized_lists() {
    let (ask, public, digest) = (AskId(1), RecordClass::Public, Digest::default());
    let records = |n| vec![samples::record(None); n];
    check(BATCH_RECORDS_MAX, |n| encoded(&(0_u8, records(n))));
    check(BATCH_RECORDS_MAX, |n| encoded(&(5_u8, ask, records(n))));
    let places = |n| vec![(Prefix::ROOT, digest); n];
    check(PLACES_MAX, |n| encoded(&(2_u8, ask, public, places(n))));
    let keys = |n| vec![RecordKey([1; 32]); n];
    check(BATCH_RECORDS_MAX, |n| {
        encoded(&(4_u8, ask, public, keys(n)))
    });
    // Part variants: 0 is Same, 1 is Branches and 2 is Entries.
    check(PLACES_MAX, |n| encoded(&(3_u8, ask, vec![0_u8; n])));
    let branches = |n| vec![(1_u8, vec![digest; n])];
    check(BRANCHES, |n| encoded(&(3_u8, ask, branches(n))));
    let entries = |n| vec![(2_u8, vec![entry(1); n])];
    check(ENTRIES_MAX, |n| encoded(&(3_u8, ask, entries(n))));
    // Tree messages: announcements, then a payload.
    let announced = |n| vec![(digest, 0_u16); n];
    check(IHAVES_MAX, |n| encoded(&(8_u8, public, 3_u8, announced(n))));
    let of_tree = |n| (8_u8, public, 0_u8, 0_u16, records(n));
    check(BATCH_RECORDS_MAX, |n| encoded(&of_tree(n)));
}

#[test]
fn rejects_list_length_exceeding_frame() {
    for claim in [&[0xff, 0xff, 0xff, 0xff, 0x0f][..], &[0xff; 9], &[0x08]] {
        for head in [&[0][..], &[2, 1, 0], &[3, 1], &[4, 1, 0], &[5, 1]] {
            let body = [head, claim].concat();
            assert!(ControlFrame::decode_body(KIND, &body).is_err(), "{body:?}");
        }
        for part in [1, 2] {
            let body = [&[3, 1, 1, part], claim].concat();
            assert!(ControlFrame::decode_body(KIND, &body).is_err(), "{body:?}");
        }
    }
}

#[test]
fn rejects_invalid_variants() {
    let digest = Digest::default();
    // A truncated `Who`, an unknown class, an unknown part and an invalid `Option` tag.
    assert!(decode(&(6_u8, AskId(1))).is_err());
    assert!(decode(&(2_u8, AskId(1), 2_u8, [(); 0].as_slice())).is_err());
    assert!(decode(&(4_u8, AskId(1), 2_u8, [(); 0].as_slice())).is_err());
    assert!(decode(&(3_u8, AskId(1), vec![3_u8])).is_err());
    assert!(decode(&(1_u8, digest, 0_u8)).is_ok());
    assert!(decode(&(1_u8, digest, 2_u8)).is_err());
}

#[test]
fn rejects_compare_with_invalid_prefix() {
    let ask = |depth: u8, path: u64| {
        let places = vec![((depth, path), Digest::default())];
        decode(&(2_u8, AskId(1), RecordClass::Public, places))
    };
    assert!(ask(0, 0).is_ok());
    assert!(ask(1, 0xa << 60).is_ok());
    assert!(ask(16, u64::MAX).is_ok());
    for (depth, path) in [(0, 1), (1, 1), (1, 0xaa << 56), (15, 1), (17, 0), (255, 0)] {
        let malformed = FrameError::Malformed { kind: KIND };
        assert_eq!(ask(depth, path), Err(malformed), "{depth} {path:x}");
    }
}
