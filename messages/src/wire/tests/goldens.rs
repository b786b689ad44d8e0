//! Golden tests for every frame variant. A failure here means that the protocol has changed.

use super::golden_bytes::{CONTROL, GOSSIP, HELLO, REPLIES, REQUESTS};
use super::*;
use crate::wire::{ControlFrame, Deny, Hello, JobReply, JobRequest, Preface, Purpose, VERSION};
use data_encoding::HEXLOWER;

/// A name and the complete frame in hex.
pub(super) type Golden = (&'static str, &'static str);

#[track_caller]
pub(super) fn check<F: Frame + PartialEq + Debug>(samples: &[F], goldens: &[Golden]) {
    assert_eq!(samples.len(), goldens.len());
    for (sample, (name, golden)) in samples.iter().zip(goldens) {
        let bytes = sample.encode().unwrap();
        assert_eq!(HEXLOWER.encode(&bytes), *golden, "{name}");
        let (kind, body) = split::<F>(&bytes).unwrap();
        assert_eq!(kind, sample.kind(), "{name}");
        let read = F::decode_body(kind, body).unwrap();
        assert_eq!(read.as_ref(), Some(sample), "{name}");
        refuses_other_lengths::<F>(name, kind, body);
        // Fields that a later release might add.
        let with = |fields: &[u8]| F::decode_body(kind, &[body, fields].concat()).unwrap();
        assert_eq!(
            with(b"\x01\x03new\x7f\x00"),
            read,
            "{name} with optional fields"
        );
        let required = with(b"\x01\x00\x80\x01!");
        assert!(required.is_none_or(|it| it != *sample && it.encoded_len() == HEADER_BYTES));
    }
}

/// Asserts that a body is rejected if it is truncated at any byte or ends inside a field.
#[track_caller]
fn refuses_other_lengths<F: Frame + Debug>(name: &str, kind: u16, body: &[u8]) {
    let malformed = FrameError::Malformed { kind };
    for len in 0..body.len() {
        let cut = F::decode_body(kind, &body[..len]);
        assert_eq!(cut.err(), Some(malformed.clone()), "{name} cut at {len}");
    }
    for extra in [0, 1, 0xff] {
        let longer = F::decode_body(kind, &[body, &[extra]].concat());
        assert_eq!(
            longer.err(),
            Some(malformed.clone()),
            "{name} and a byte more"
        );
    }
}

#[track_caller]
fn each_kind_has_a_golden<F: Frame>(samples: &[F], last: u16) {
    for kind in 1..=last {
        let has_one = samples.iter().any(|sample| sample.kind() == kind);
        assert!(has_one, "kind {kind} has no golden");
    }
}

#[test]
fn control_frames_match_golden_bytes() {
    check(&samples::control(), &[&CONTROL[..], &GOSSIP].concat());
    each_kind_has_a_golden(&samples::control(), 13);
}

#[test]
fn job_requests_match_golden_bytes() {
    check(&samples::requests(), &REQUESTS);
}

#[test]
fn job_replies_match_golden_bytes() {
    check(&samples::replies(), &REPLIES);
    each_kind_has_a_golden(&samples::replies(), 7);
}

#[test]
fn hello_has_fixed_20_byte_encoding() {
    let hello = samples::hello();
    let bytes = encoded(&hello);
    assert_eq!(HEXLOWER.encode(&bytes), HELLO);
    assert_eq!(bytes.len(), 20);
    assert_eq!(postcard::from_bytes::<Hello>(&bytes).unwrap(), hello);
    for len in 0..bytes.len() {
        assert!(
            postcard::from_bytes::<Hello>(&bytes[..len]).is_err(),
            "cut at {len}"
        );
    }
}

#[test]
fn another_version_is_refused_with_the_side_that_is_outdated() {
    let refusal = |version| {
        Hello {
            version,
            ..samples::hello()
        }
        .mismatch()
    };
    assert_eq!(
        [VERSION - 1, VERSION, VERSION + 1].map(refusal),
        [
            Some(Deny::ReceiverOutdated),
            None,
            Some(Deny::SenderOutdated)
        ]
    );
}

#[test]
fn prefaces_match_golden_bytes() {
    let tag = [9; 32];
    for (purpose, first) in [
        (Purpose::Control, 1),
        (Purpose::Job, 2),
        (Purpose::Actors, 3),
        (Purpose::Lane, 4),
    ] {
        let preface = Preface { purpose, tag };
        let bytes = preface.encode();
        assert_eq!(bytes, [&[first][..], &tag].concat()[..]);
        assert_eq!(Preface::decode(&bytes), Ok(preface));
    }
    for unknown in (0..=255).filter(|byte| !(1..=4).contains(byte)) {
        let mut bytes = [9; Preface::BYTES];
        bytes[0] = unknown;
        let kind = u16::from(unknown);
        assert_eq!(Preface::decode(&bytes), Err(FrameError::Malformed { kind }));
    }
}

#[test]
fn unknown_kinds_are_reported_or_skipped_regardless_of_body() {
    for body in [&b""[..], &[0], &[0xff; 100]] {
        for kind in (20..=u16::MAX).chain([0]) {
            assert_eq!(
                ControlFrame::decode_body(kind, body),
                Ok(Some(ControlFrame::Unknown(kind)))
            );
        }
        for kind in [0, 2, 99, u16::MAX] {
            assert_eq!(
                JobRequest::decode_body(kind, body),
                Ok(Some(JobRequest::Unknown(kind)))
            );
        }
        for kind in [0, 16, 17, 99, u16::MAX] {
            assert_eq!(JobReply::decode_body(kind, body), Ok(None));
        }
    }
}

#[test]
fn wake_frame_matches_golden_bytes() {
    let wake = crate::wire::ControlFrame::Wake(crate::NodeId([1; 32]));
    let golden = format!("220000001000{}", "01".repeat(32));
    check(&[wake], &[("wake", golden.leak())]);
}
