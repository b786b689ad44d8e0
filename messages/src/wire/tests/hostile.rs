//! Fuzz tests with random and corrupted input.

use super::*;
use crate::wire::{ControlFrame, JobReply, JobRequest, Preface};
use crate::{Capabilities, NodeId, Ticket};

const CASES: usize = 20_000;

/// Asserts that any frame that decodes also round-trips. Returns whether it decoded.
fn feed<F: Frame + PartialEq + Debug>(kind: u16, body: &[u8]) -> bool {
    let Ok(Some(frame)) = F::decode_body(kind, body) else {
        return false;
    };
    // `Unknown` has no body, and is never sent.
    if frame.encoded_len() == HEADER_BYTES {
        return false;
    }
    let bytes = frame.encode().unwrap();
    let (kind, body) = split::<F>(&bytes).unwrap();
    assert_eq!(F::decode_body(kind, body), Ok(Some(frame)));
    true
}

#[test]
fn random_bodies_are_rejected_or_round_trip() {
    let mut dice = Dice(0x1234_5678_9abc_def1);
    let (mut read, mut refused) = (0, 0);
    for _ in 0..CASES {
        let kind = u16::try_from(dice.below(14)).unwrap();
        let most = [4, 200][dice.below(2)];
        let body = dice.bytes(most);
        let results = [
            feed::<ControlFrame>(kind, &body),
            feed::<JobRequest>(kind, &body),
            feed::<JobReply>(kind, &body),
        ];
        read += results.iter().filter(|result| **result).count();
        refused += results.iter().filter(|result| !**result).count();
    }
    assert!(
        read > 100 && refused > CASES,
        "{read} read, {refused} refused"
    );
}

#[test]
fn corrupted_frames_are_rejected_or_round_trip() {
    let mut dice = Dice(0xfeed_beef_0bad_cafe);
    let control = samples::control();
    let requests = samples::requests();
    let replies = samples::replies();
    for _ in 0..CASES {
        damage_one(&mut dice, &control);
        damage_one(&mut dice, &requests);
        damage_one(&mut dice, &replies);
    }
}

fn damage_one<F: Frame + PartialEq + Debug>(dice: &mut Dice, samples: &[F]) {
    let bytes = samples[dice.below(samples.len())].encode().unwrap();
    let (kind, body) = split::<F>(&bytes).unwrap();
    let mut body = body.to_vec();
    for _ in 0..=dice.below(3) {
        if body.is_empty() {
            break;
        }
        let at = dice.below(body.len());
        match dice.below(3) {
            0 => body[at] = dice.number().to_le_bytes()[0],
            1 => drop(body.remove(at)),
            _ => body.insert(at, dice.number().to_le_bytes()[0]),
        }
    }
    feed::<F>(kind, &body);
}

#[test]
fn parsers_do_not_panic_on_random_input() {
    let mut dice = Dice(0x0dd_ba11);
    for _ in 0..CASES {
        let bytes = dice.bytes(1_100);
        let filled = [&bytes[..], &[0; Preface::BYTES]].concat();
        if let Ok(header) = Header::parse(*filled.first_chunk().unwrap(), 1_000) {
            assert!(header.body <= 998);
        }
        let preface = filled.first_chunk().unwrap();
        if let Ok(read) = Preface::decode(preface) {
            assert_eq!(read.encode(), *preface);
        }
        drop(Capabilities::decode(&bytes));
        let text = String::from_utf8_lossy(&bytes);
        assert!(text.parse::<NodeId>().is_err());
        assert!(Ticket::parse(&text).is_err());
    }
}
