//! What peers send: frames, and the values of records.

use data_encoding::HEXLOWER;
use messages::wire::actors::{ActorFrame, decode_frames};
use messages::wire::{ControlFrame, Frame, Header, JobReply, JobRequest, Preface};
use messages::wire::{cache, files, stage};
use messages::{Capabilities, SharedLimit, SharedPrompt, SharedUsage, ToolPermission};
use std::fmt::Debug;

pub(crate) fn run(bytes: &[u8]) -> bool {
    let accepted = [
        frame::<ControlFrame>(bytes),
        frame::<JobRequest>(bytes),
        frame::<JobReply>(bytes),
        frame::<ActorFrame>(bytes),
        decode_frames(bytes).is_ok_and(|(frames, _)| !frames.is_empty()),
        bytes.try_into().is_ok_and(|it| Preface::decode(it).is_ok()),
        messages::wire::read_body::<cache::Question>(bytes).is_some(),
        messages::wire::read_body::<cache::Answer>(bytes).is_some(),
        messages::wire::read_body::<files::FileQuestion>(bytes).is_some(),
        files::FileAnswer::from_bytes(&bytes.to_vec().into()).is_some(),
        messages::wire::read_body::<stage::ToHelper>(bytes).is_some(),
        messages::wire::read_body::<stage::FromHelper>(bytes).is_some(),
        Capabilities::decode(bytes).is_ok(),
        SharedLimit::decode(bytes).is_ok(),
        SharedUsage::decode(bytes).is_ok(),
        SharedPrompt::decode(bytes).is_ok(),
        ToolPermission::decode(bytes).is_ok(),
    ];
    accepted.contains(&true)
}

/// A frame that is passed on must mean the same to the next node. The body is taken whatever
/// length its header states, which few mutations would keep true.
fn frame<F: Frame + PartialEq + Debug>(bytes: &[u8]) -> bool {
    let read = |bytes: &[u8]| {
        let (head, body) = bytes.split_first_chunk()?;
        let header = Header::parse(*head, F::BYTES_MAX).ok()?;
        F::decode_body(header.kind, body).ok()?
    };
    let Some(frame) = read(bytes) else {
        return false;
    };
    // `Unknown` has no body, and is never sent.
    if let Some(again) = frame
        .encode()
        .ok()
        .filter(|it| it.len() > messages::wire::HEADER_BYTES)
    {
        assert_eq!(read(&again), Some(frame));
    }
    true
}

/// The frames that the tests of the wire format spell out.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let source = include_str!("../../../messages/src/wire/tests/golden_bytes.rs");
    let texts = source
        .split('"')
        .map(|it| it.replace(['\\', '\n', ' '], ""));
    let frames = texts.filter_map(|it| HEXLOWER.decode(it.as_bytes()).ok());
    let mut seeds = Vec::from_iter(frames.filter(|it| run(it)));
    seeds.extend(Capabilities::default().encode().map(Vec::from));
    seeds
}
