//! Wire format tests. They define the protocol.

mod actors;
mod caches;
mod golden_bytes;
mod goldens;
mod gossip;
mod hostile;
mod limits;
mod samples;
mod scopes;

use super::frame::{Frame, FrameError, HEADER_BYTES, Header};
use serde::Serialize;
use std::fmt::Debug;

/// Splits a complete frame into kind and body, as a stream reader would.
fn split<F: Frame>(frame: &[u8]) -> Result<(u16, &[u8]), FrameError> {
    let (head, body) = frame.split_at(HEADER_BYTES);
    let header = Header::parse(head.try_into().unwrap(), F::BYTES_MAX)?;
    assert_eq!(
        header.body,
        body.len(),
        "the header names the body's length"
    );
    Ok((header.kind, body))
}

fn encoded(value: &impl Serialize) -> Vec<u8> {
    postcard::to_stdvec(value).unwrap()
}

/// Asserts that a body of size `most` decodes and one of size `most + 1` is rejected.
#[track_caller]
fn check_limit<F: Frame + Debug>(kind: u16, most: usize, body_of: impl Fn(usize) -> Vec<u8>) {
    assert!(matches!(F::decode_body(kind, &body_of(most)), Ok(Some(_))));
    let longer = F::decode_body(kind, &body_of(most + 1));
    assert_eq!(longer.err(), Some(FrameError::Malformed { kind }));
}

/// A small xorshift generator that keeps test cases deterministic.
struct Dice(u64);

impl Dice {
    fn number(&mut self) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0
    }

    fn below(&mut self, end: usize) -> usize {
        usize::try_from(self.number() % end as u64).unwrap()
    }

    fn bytes(&mut self, most: usize) -> Vec<u8> {
        let len = self.below(most + 1);
        (0..len).map(|_| self.number().to_le_bytes()[0]).collect()
    }
}
