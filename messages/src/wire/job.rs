//! Frames of a job stream: one request, then replies until End or Refused. A job is cancelled by
//! resetting the stream, so no frame can overtake the cancellation.

use super::frame::frames;
use crate::job::bounded;
use crate::limits::{JOB_FRAME_BYTES_MAX, PREVIEW_BYTES_MAX, REPLY_FRAME_BYTES_MAX};
use crate::splitter::HELPERS_MAX;
use crate::wire::cache::Follow;
use crate::{
    Compute, DeviceId, Digest, EndReason, Job, List, NodeId, Refusal, Text, TokenBatch, Usage,
};
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};

/// The requester's first and only frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JobRequest {
    /// A job. The contents of its files follow the frame.
    Open(ValidJob),
    /// Stands for a request of this kind that this version does not understand.
    Unknown(u16),
}

/// A job whose parts fit together.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ValidJob(#[serde(deserialize_with = "valid")] Box<Job>);

fn valid<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Box<Job>, D::Error> {
    let job = Box::<Job>::deserialize(deserializer)?;
    let options = &job.options;
    // A helper is admitted like a standby, and only the provider knows who the requester is.
    let is_valid = options.media.is_valid()
        && (options.assignment.is_none() || options.transfer.follow == Some(Follow::Standby))
        && options.person.is_none();
    (is_valid.then_some(job)).ok_or_else(|| D::Error::custom("no job has such options"))
}

impl From<Box<Job>> for JobRequest {
    fn from(job: Box<Job>) -> Self {
        Self::Open(ValidJob(job))
    }
}

impl JobRequest {
    /// The job, or `None` if the reply is [`NOT_UNDERSTOOD`].
    #[must_use]
    pub fn into_job(self) -> Option<Box<Job>> {
        match self {
            Self::Open(ValidJob(job)) => Some(job),
            Self::Unknown(_) => None,
        }
    }
}

/// The provider accepted the job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Accepted {
    pub attempt: u32,
    /// The digest of the tokenised prompt. A provider that resumes the answer must match it.
    pub prompt: Digest,
    /// The prompt length in tokens.
    pub prompt_tokens: u32,
    /// Identifies which other providers produce identical output.
    pub compute: Compute,
}

/// The provider has a prefix of the prompt cached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reused {
    pub attempt: u32,
    /// The number of prompt tokens reused from the cache.
    pub tokens: u32,
}

/// The job's prefill progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    pub attempt: u32,
    /// Tokens prefilled so far, including cached and resumed ones.
    pub tokens: u32,
}

/// A fragment of a tool call that the provider is buffering until it is complete. The whole call
/// follows later as regular tokens, so any provider can resume the answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Preview {
    pub attempt: u32,
    /// The number of bytes of the call already sent in this attempt.
    pub offset: u32,
    /// The next fragment of the call's JSON, ending on a character boundary.
    #[serde(deserialize_with = "bounded::<_, PREVIEW_BYTES_MAX>")]
    pub text: Text,
}

/// Token counts from the provider's upstream server. They replace the provider's estimates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsageReport {
    pub attempt: u32,
    /// Token usage for the whole job.
    pub usage: Usage,
}

/// A heartbeat for a running or queued job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Beacon {
    pub attempt: u32,
    /// The engine loop's step count. If it stops increasing, the engine has stalled.
    pub steps: u64,
}

/// The job is waiting for a slot, so another provider may start it sooner. After [`Accepted`], this
/// requests that the answer be moved.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Waits {
    pub attempt: u32,
}

/// The beacon sent while the job is still being received. The attempt number is not yet known, so
/// it is 0. Real attempts start at 1.
pub const ARRIVING: Beacon = Beacon {
    attempt: 0,
    steps: 0,
};

/// The answer completed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct End {
    pub attempt: u32,
    pub reason: EndReason,
    /// The answer's token count, including resumed tokens. Detects lost frames.
    pub tokens: u32,
}

/// The job was rejected or aborted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refused {
    pub attempt: u32,
    pub why: Refusal,
}

/// The reply to a request that is not understood, and whose attempt is therefore unknown.
pub const NOT_UNDERSTOOD: Refused = Refused {
    attempt: 0,
    why: Refusal::NotUnderstood,
};

/// The provider holds a cache of this conversation that another provider can copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keeps {
    pub attempt: u32,
    /// The device that holds the cache.
    pub device: DeviceId,
}

/// A follower has finished copying the cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Copied {
    pub attempt: u32,
    /// The number of tokens copied, including the prompt, or 0 if the follower must prefill
    /// instead.
    pub tokens: u32,
}

/// The helpers that compute the job from now on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Helpers {
    pub attempt: u32,
    /// The helpers, in layer order.
    pub nodes: List<NodeId, HELPERS_MAX>,
}

/// The job's prefill can be shared. From a helper: it is ready to be linked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shares {
    pub attempt: u32,
    /// The device that runs the job.
    pub device: DeviceId,
    /// The number of prompt tokens that are cached there.
    pub cached: u32,
}

/// A frame from the provider.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobReply {
    /// The first reply, unless the job is refused.
    Accepted(Accepted),
    /// The next tokens.
    Tokens(TokenBatch),
    /// Sent at most 500 ms after the previous reply.
    Beacon(Beacon),
    /// The final frame of a completed job.
    End(End),
    /// The final frame of a rejected or aborted job.
    Refused(Refused),
    /// Sent before any tokens, if part of the prompt is cached.
    Reused(Reused),
    /// Sent after a beacon while the job is queued, or between tokens while the provider is paused.
    Waits(Waits),
    /// Sent before the last token or the end.
    Usage(UsageReport),
    /// Sent after a beacon.
    Progress(Progress),
    /// Sent between tokens.
    Preview(Preview),
    /// Sent once after `Accepted`.
    Keeps(Keeps),
    /// Sent once after `Accepted`, by a follower whose job specifies a source.
    Copied(Copied),
    /// Sent after `Accepted` and on each change.
    Helpers(Helpers),
    /// Sent once after `Accepted`.
    Shares(Shares),
}

impl JobReply {
    #[must_use]
    pub const fn attempt(&self) -> u32 {
        match self {
            Self::Accepted(accepted) => accepted.attempt,
            Self::Tokens(batch) => batch.attempt,
            Self::Beacon(beacon) => beacon.attempt,
            Self::End(end) => end.attempt,
            Self::Refused(refused) => refused.attempt,
            Self::Reused(reused) => reused.attempt,
            Self::Waits(waits) => waits.attempt,
            Self::Usage(report) => report.attempt,
            Self::Progress(progress) => progress.attempt,
            Self::Preview(preview) => preview.attempt,
            Self::Keeps(keeps) => keeps.attempt,
            Self::Copied(copied) => copied.attempt,
            Self::Helpers(helpers) => helpers.attempt,
            Self::Shares(shares) => shares.attempt,
        }
    }

    /// This reply on the stream of an attempt. A provider may reply only for its own attempt.
    #[must_use]
    pub fn of_attempt(self, attempt: u32) -> Option<Self> {
        if self == Self::Refused(NOT_UNDERSTOOD) {
            let why = Refusal::NotUnderstood;
            return Some(Self::Refused(Refused { attempt, why }));
        }
        (self.attempt() == attempt).then_some(self)
    }

    /// Whether this is the stream's final frame.
    #[must_use]
    pub const fn is_last(&self) -> bool {
        matches!(self, Self::End(_) | Self::Refused(_))
    }

    /// The approximate size in bytes, for queue accounting.
    #[must_use]
    pub fn weight(&self) -> usize {
        const REPLY_BYTES: usize = 64;
        match self {
            Self::Tokens(batch) => {
                REPLY_BYTES
                    + batch
                        .tokens
                        .iter()
                        .map(|token| 16 + token.bytes.len())
                        .sum::<usize>()
            }
            Self::Preview(preview) => REPLY_BYTES + preview.text.len(),
            Self::Helpers(helpers) => REPLY_BYTES + size_of_val(&helpers.nodes[..]),
            Self::Accepted(_)
            | Self::Beacon(_)
            | Self::End(_)
            | Self::Refused(_)
            | Self::Reused(_)
            | Self::Waits(_)
            | Self::Usage(_)
            | Self::Progress(_)
            | Self::Keeps(_)
            | Self::Copied(_)
            | Self::Shares(_) => REPLY_BYTES,
        }
    }
}

frames!(JobRequest, JOB_FRAME_BYTES_MAX, {
    1 => Open(ValidJob),
}, Unknown);

frames!(JobReply, REPLY_FRAME_BYTES_MAX, {
    1 => Accepted(Accepted),
    2 => Tokens(TokenBatch),
    3 => Beacon(Beacon),
    4 => End(End),
    5 => Refused(Refused),
    6 => Reused(Reused),
    7 => Waits(Waits),
    9 => Usage(UsageReport),
    10 => Progress(Progress),
    11 => Preview(Preview),
    12 => Keeps(Keeps),
    13 => Copied(Copied),
    14 => Helpers(Helpers),
    15 => Shares(Shares),
});
