//! Frames that no honest peer sends: malformed bytes and forged job replies.

use crate::event::NodeIndex;
use crate::mesh::{ClientId, Mesh};
use crate::network::Body;
use kernel::scripted;
use messages::wire::{Accepted, Beacon, End, JobReply};
use messages::{Digest, EndReason, List, TokenBatch};
use serde::{Deserialize, Serialize};

/// The attempt numbers that forged replies claim.
const ATTEMPTS: std::ops::RangeInclusive<u32> = 1..=20;
/// The length field for a 32-byte body, which includes the two bytes of the frame kind.
const NOISE_FRAME: u32 = 34;

/// Malformed or meaningless frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Garbage {
    /// Random bytes.
    Noise,
    /// A header that declares a length of 4 GB.
    Oversize,
    /// A truncated header.
    Short,
    /// A known kind with an invalid body.
    Body,
    /// An unknown frame kind, which must be skipped.
    UnknownKind,
    /// Random bytes as a job request.
    Job,
    /// Random bytes as a job reply.
    Reply,
}

/// The contents of a forged reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[doc(alias = "forged_tokens")]
pub(crate) enum Forged {
    /// Tokens that the client already has.
    Repeated,
    /// Tokens that the client already has, followed by new ones.
    Overlapping,
    /// Tokens after a large gap.
    Lost,
    /// Tokens after a gap of one.
    OneLost,
    /// The next four tokens, in two reordered frames.
    Swapped,
    /// Different tokens at positions that the client already has.
    Changed,
    /// An end frame that counts tokens that never arrived.
    Ended,
    /// Tokens from attempt 0, which precedes the first attempt.
    Old,
    /// A progress beacon without any tokens.
    Moving,
    /// An acceptance with the wrong prompt digest, and no tokens.
    OtherPrompt,
}

impl Mesh {
    /// Sends garbage built from `noise`. Returns whether the nodes are connected and, for a reply,
    /// whether `from` is serving a job for `to`.
    pub(crate) fn send_garbage(
        &mut self,
        (from, to): (NodeIndex, NodeIndex),
        garbage: Garbage,
        noise: [u8; 32],
    ) -> bool {
        let frame = |length: u32, kind: u16, body: &[u8]| {
            let head = [&length.to_le_bytes()[..], &kind.to_le_bytes()[..]].concat();
            [&head, body].concat()
        };
        let bytes = match garbage {
            Garbage::Noise => noise.to_vec(),
            Garbage::Oversize => frame(u32::MAX, 5, &noise),
            Garbage::Short => noise[..3].to_vec(),
            // Kind 7 is the introductions frame. Its list length exceeds the frame.
            Garbage::Body => frame(NOISE_FRAME, 7, &[0xff; 32]),
            Garbage::UnknownKind => frame(NOISE_FRAME, 60_000, &noise),
            Garbage::Job => return self.send_job(from, to, noise.to_vec()),
            Garbage::Reply => return self.send_reply(from, to, noise.to_vec()),
        };
        self.send_control(from, to, bytes)
    }

    /// Sends raw bytes on the first job stream that `from` serves for `to`.
    fn send_reply(&mut self, from: NodeIndex, to: NodeIndex, bytes: Vec<u8>) -> bool {
        let boot = self.boot(from);
        let found = boot.and_then(|boot| boot.drivers.transport.serves(to));
        let Some((connection, stream)) = found else {
            return false;
        };
        let packet = self.packet(from, to, connection, Body::JobReply { stream, bytes });
        self.world.send(vec![packet]);
        true
    }

    /// Sends forged replies for every possible attempt of a request with this seed and token limit.
    /// Returns whether the request is alive.
    pub(crate) fn forge(
        &mut self,
        client: ClientId,
        (seed, most): (u64, u32),
        how: Forged,
    ) -> bool {
        let sent = self.answer(client).text.len();
        // Count the tokens that the client has received. The request may have more, since a token
        // that ends mid-character produces no text yet.
        let known = (0..most)
            .take_while(|n| scripted::text(seed, *n).len() < sent)
            .count();
        let known = u32::try_from(known).unwrap_or(u32::MAX);
        // Use the time as a step count that increases between calls.
        let steps = self.time();
        let mut any = false;
        for attempt in ATTEMPTS {
            for reply in forged(how, (seed, known), attempt, steps) {
                any |= self.forge_reply(client, reply);
            }
        }
        any
    }
}

/// Builds the forged frames for one attempt, in arrival order.
fn forged(how: Forged, (seed, known): (u64, u32), attempt: u32, steps: u64) -> Vec<JobReply> {
    let back = known.saturating_sub(3);
    let tokens = |attempt: u32, first: u32, count: u32, seed: u64| {
        let tokens = (first..first + count).map(|at| scripted::token(seed, at));
        let tokens = List::truncated(tokens);
        JobReply::Tokens(TokenBatch {
            attempt,
            first,
            tokens,
        })
    };
    let batch = |first, count| tokens(attempt, first, count, seed);
    let only = match how {
        Forged::Repeated => batch(back, known - back),
        Forged::Overlapping => batch(back, known - back + 3),
        Forged::Lost => batch(known + 40, 2),
        Forged::OneLost => batch(known + 1, 2),
        Forged::Swapped => return vec![batch(known + 2, 2), batch(known, 2)],
        // Alter only known positions, since the request would accept any token at a new one.
        Forged::Changed => tokens(attempt, back, (known - back).min(2), !seed),
        Forged::Ended => JobReply::End(End {
            attempt,
            reason: EndReason::Stop,
            tokens: known + 40,
        }),
        Forged::Old => tokens(0, known, 1, !seed),
        Forged::Moving => JobReply::Beacon(Beacon { attempt, steps }),
        Forged::OtherPrompt => JobReply::Accepted(Accepted {
            attempt,
            prompt: Digest::default(),
            prompt_tokens: 1,
            compute: scripted::advert().compute,
        }),
    };
    vec![only]
}
