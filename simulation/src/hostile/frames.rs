//! Frames that no honest peer sends: bytes that are no frame, and parts of an answer that no
//! provider generated.

use crate::event::NodeIndex;
use crate::mesh::{ClientId, Mesh};
use crate::network::Body;
use kernel::scripted;
use messages::wire::latest::{Accepted, Beacon, End, JobReply};
use messages::{Digest, EndReason, List, TokenBatch};
use serde::{Deserialize, Serialize};

/// Attempts of a request that forged replies claim to belong to.
const ATTEMPTS: std::ops::RangeInclusive<u32> = 1..=20;
/// The length field of a frame with a body of 32 bytes: it counts the kind too.
const NOISE_FRAME: u32 = 34;

/// Bytes that are no frame, or a frame without a meaning.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Garbage {
    /// Noise.
    Noise,
    /// A header that promises four gigabytes.
    Oversize,
    /// Fewer bytes than a header.
    Short,
    /// A known kind with an invalid body.
    Body,
    /// A frame of a kind that this version does not know: to be skipped.
    UnknownKind,
    /// Noise as a job's request.
    Job,
    /// Noise among the replies to a job.
    Reply,
}

/// What a forged reply contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[doc(alias = "forged_tokens")]
pub(crate) enum Forged {
    /// Tokens that the client already has.
    Repeated,
    /// Tokens that the client already has, and some that come next.
    Overlapping,
    /// Tokens far after the next ones: those between are lost.
    Lost,
    /// Tokens just after the next one.
    OneLost,
    /// The next four tokens, in two frames that arrive in the wrong order.
    Swapped,
    /// Other tokens at the positions of those that the client has.
    Changed,
    /// An end after tokens that never arrived.
    Ended,
    /// Tokens of an attempt before the first.
    Old,
    /// No tokens: the provider only reports that its engine makes progress.
    Moving,
    /// No tokens: the provider accepts the job, but has read another prompt.
    OtherPrompt,
}

impl Mesh {
    /// Sends garbage made of this noise from one member to another. Returns whether they are
    /// connected and, for a reply, whether one serves the other.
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
            // Kind 7 are introductions: a list longer than the frame.
            Garbage::Body => frame(NOISE_FRAME, 7, &[0xff; 32]),
            Garbage::UnknownKind => frame(NOISE_FRAME, 60_000, &noise),
            Garbage::Job => return self.send_job(from, to, noise.to_vec()),
            Garbage::Reply => return self.send_reply(from, to, noise.to_vec()),
        };
        self.send_control(from, to, bytes)
    }

    /// Sends these bytes on the first job stream on which a node serves another.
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

    /// Sends forged replies to a request for this text and at most so many tokens, for every
    /// attempt it may be at. Returns whether the request is alive.
    pub(crate) fn forge(
        &mut self,
        client: ClientId,
        (seed, most): (u64, u32),
        how: Forged,
    ) -> bool {
        let sent = self.answer(client).text.len();
        // The number of tokens in the text that the client was sent. The request has those, and
        // perhaps more. A token that ends within a character adds no text yet.
        let known = (0..most)
            .take_while(|n| scripted::text(seed, *n).len() < sent)
            .count();
        let known = u32::try_from(known).unwrap_or(u32::MAX);
        // This number grows from one call to the next.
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

/// The frames of one attempt, in the order in which they arrive.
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
        // Only tokens that the request has: it would accept other ones after those.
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
