//! Tests for actor stream frames.

use crate::wire::actors::*;
use crate::{ActorName, List};

fn envelope(body: Body) -> ActorFrame {
    let (from, to) = (ActorName::new("a").unwrap(), ActorName::new("b").unwrap());
    ActorFrame::Envelope(Envelope { from, to, body })
}

fn samples() -> Vec<ActorFrame> {
    let payload = || Payload(vec![7].into());
    let child = ActorName::new("a").unwrap().child("b").unwrap();
    vec![
        ActorFrame::Directory(List::truncated([(ActorName::new("a").unwrap(), 3)])),
        envelope(Body::Tell(payload())),
        envelope(Body::Ask(5, payload())),
        envelope(Body::Reply(5, payload())),
        envelope(Body::Rejected(Some(5), Rejection::Incompatible)),
        ActorFrame::Watch(child),
        ActorFrame::Down((child, true)),
    ]
}

#[test]
fn actor_frames_match_golden_bytes() {
    let bytes = data_encoding::HEXLOWER.encode(&encode_frames(&samples()).unwrap());
    let golden = [
        "06000000010001016103",
        "09000000020001610162000107",
        "0a00000002000161016201050107",
        "0a00000002000161016202050107",
        "0a00000002000161016203010502",
        "06000000030003612f62",
        "07000000040003612f6201",
    ];
    assert_eq!(bytes, golden.concat());
}

#[test]
fn decodes_across_any_split_and_skips_unknown_kinds() {
    let bytes = [
        &[3, 0, 0, 0, 99, 0, 1],
        &encode_frames(&samples()).unwrap()[..],
    ]
    .concat();
    for cut in 0..=bytes.len() {
        let (first, used) = decode_frames(&bytes[..cut]).unwrap();
        let (rest, more) = decode_frames(&bytes[used..]).unwrap();
        assert_eq!(
            ([first, rest].concat(), used + more),
            (samples(), bytes.len())
        );
    }
}

#[test]
fn enforces_payload_size_limit() {
    let name = ActorName::new(&"n".repeat(32)).unwrap();
    let frames = |more| {
        let payload = Payload(vec![0; FINGERPRINT_BYTES + PAYLOAD_BYTES_MAX + more].into());
        let (from, to, body) = (name, name, Body::Ask(u64::MAX, payload));
        encode_frames(&[ActorFrame::Envelope(Envelope { from, to, body })]).unwrap()
    };
    assert_eq!(decode_frames(&frames(0)).unwrap().0.len(), 1);
    assert!(decode_frames(&frames(1)).is_err());
    assert!(decode_frames(&[255, 255, 255, 255, 2, 0]).is_err());
}

#[test]
fn mutated_frames_are_rejected_or_round_trip() {
    let whole = encode_frames(&samples()).unwrap();
    for (at, byte) in (0..whole.len()).flat_map(|at| (0..=255).map(move |byte| (at, byte))) {
        let mut bytes = whole.clone();
        bytes[at] = byte;
        if let Ok((frames, _)) = decode_frames(&bytes) {
            let again = decode_frames(&encode_frames(&frames).unwrap());
            assert_eq!(again.unwrap().0, frames);
        }
    }
}
