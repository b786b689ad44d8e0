//! Wire format tests for cache transfers.

use super::goldens::check;
use super::*;
use crate::wire::cache::*;
use crate::wire::{ControlFrame, Copied, JobReply, JobRequest, Keeps};
use crate::{DeviceId, Digest, ModelId, NodeId, RequestId, Token};
use data_encoding::HEXLOWER;

const SOURCE: Source = Source {
    node: NodeId([1; 32]),
    device: DeviceId(2),
    token: Token(300),
};

fn hex(value: &impl Serialize) -> String {
    HEXLOWER.encode(&encoded(value))
}

#[test]
fn permit_and_cache_replies_match_golden_bytes() {
    let permit = ControlFrame::Permit(Box::new(Permit {
        source: SOURCE,
        target: NodeId([3; 32]),
        model: ModelId([4; 32]),
        tenant: Digest([5; 32]),
        request: RequestId { boot: 6, n: 7 },
    }));
    let [a, b, c, d] = ["01", "03", "04", "05"].map(|it| it.repeat(32));
    let golden = format!("870000000f00{a}02ac02{b}{c}{d}0607");
    check(&[permit], &[("permit", golden.leak())]);
    let (attempt, device, tokens) = (1, DeviceId(2), 300);
    check(
        &[
            JobReply::Keeps(Keeps { attempt, device }),
            JobReply::Copied(Copied { attempt, tokens }),
        ],
        &[
            ("keeps", "040000000c000102"),
            ("copied", "050000000d0001ac02"),
        ],
    );
}

#[test]
fn transfer_is_encoded_in_job() {
    let mut job = Box::new(samples::job());
    let (follow, source) = (Some(Follow::Standby), Some(SOURCE));
    job.options.transfer = Transfer { follow, source };
    let bytes = JobRequest::from(job.clone()).encode().unwrap();
    let end = format!("010101{}02ac02", "01".repeat(32));
    assert!(HEXLOWER.encode(&bytes).contains(&end));
    let (kind, body) = split::<JobRequest>(&bytes).unwrap();
    let read = JobRequest::decode_body(kind, body).unwrap().unwrap();
    assert_eq!((kind, read.into_job()), (1, Some(job)));
}

#[test]
fn cache_requests_and_responses_match_golden_bytes() {
    let (format, known) = (Digest([9; 32]), 1);
    let (offset, length) = (300, 4);
    let parts = [
        Part::Offer(Need { format, known }),
        Part::Piece(Span { offset, length }),
        Part::Close,
    ];
    let nines = "09".repeat(32);
    assert_eq!(
        parts.map(|it| hex(&SOURCE.question(it))),
        [&format!("02ac0200{nines}01"), "02ac0201ac0204", "02ac0202"]
    );
    let answers = [
        Answer::Offer(Offer {
            tokens: 1,
            bytes: 300,
        }),
        Answer::Piece(format, Piece(b"a"[..].into())),
        Answer::Busy,
        Answer::Unknown,
        Answer::Refused,
    ];
    assert_eq!(
        answers.map(|it| hex(&it)),
        ["0001ac02", &format!("01{nines}0161"), "02", "03", "04"]
    );
}

#[test]
fn shared_prefill_frames_match_golden_bytes() {
    use crate::wire::Shares;
    use crate::wire::prefill::{Assignment, Link};
    let (attempt, device, batch) = (1, DeviceId(4), 128);
    let cached = 300;
    let shares = JobReply::Shares(Shares {
        attempt,
        device,
        cached,
    });
    check(&[shares], &[("shares", "060000000f000104ac02")]);
    let link = ControlFrame::Link(Box::new(Link {
        job: crate::JobId {
            origin: NodeId([3; 32]),
            request: RequestId { boot: 6, n: 7 },
            attempt,
        },
        device,
        source: SOURCE,
        batch,
    }));
    let [a, b] = ["03", "01"].map(|it| it.repeat(32));
    let golden = format!("4b0000001100{a}06070104{b}02ac028001");
    check(&[link], &[("link", golden.leak())]);

    let mut job = Box::new(samples::job());
    job.options.transfer.follow = Some(Follow::Standby);
    job.options.assignment = Some(Assignment {
        target: NodeId([1; 32]),
        token: Token(300),
        batch,
        depth: 200,
    });
    let bytes = JobRequest::from(job.clone()).encode().unwrap();
    assert!(HEXLOWER.encode(&bytes).ends_with(&format!("{b}ac028001c8")));
    let (kind, body) = split::<JobRequest>(&bytes).unwrap();
    let read = JobRequest::decode_body(kind, body).unwrap().unwrap();
    assert_eq!((kind, read.into_job()), (1, Some(job)));
}
