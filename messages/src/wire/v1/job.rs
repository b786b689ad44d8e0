//! Frames of a job stream: one request, then replies until End or Refused. A job is cancelled by
//! resetting the stream, so no frame can overtake the cancellation.

use super::frame::frames;
use crate::job::{OptionFields, bounded, bounded_prompt};
use crate::limits::{JOB_FRAME_BYTES_MAX, PREVIEW_BYTES_MAX, REPLY_FRAME_BYTES_MAX, TOKENS_MAX};
use crate::splitter::HELPERS_MAX;
use crate::wire::cache::{Follow, Source, Transfer};
use crate::wire::prefill::Assignment;
use crate::{
    Compute, Controls, DailyLimit, DeviceId, Digest, EndReason, Job, JobId, List, Media, ModelId,
    NodeId, Options, Prompt, Refusal, Sampling, Scope, Text, TokenBatch, TokenId, TraceContext,
    Usage, Wall,
};
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};

/// The requester's first and only frame.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobRequest {
    /// A job without options.
    Open(Box<PlainJob>),
    /// A job with options, for peers that announce [`super::control::Hello::OPTIONS`]. Other peers
    /// skip it.
    OpenWith(Box<JobWithOptions>),
    /// A job with media, for peers whose model supports it. The file contents follow the frame.
    OpenWithMedia(Box<MediaJob>),
    /// A job with controls, for peers that announce [`super::control::Hello::CONTROLS`].
    OpenWithControls(Box<ControlledJob>),
    /// A job with a cache transfer, for peers that announce [`super::control::Hello::CACHES`].
    OpenWithTransfer(Box<(ControlledJob, Transfer)>),
    /// A job with a scope, for peers that announce [`super::control::Hello::SCOPES`].
    OpenWithScope(Box<(ControlledJob, Transfer, Scope)>),
    /// A helper's job, for peers that announce [`super::control::Hello::PREFILL`].
    OpenAsHelper(Box<HelperJob>),
}

/// A job that prefills the first layers for another node. It is admitted like a standby's.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HelperJob(ControlledJob, Option<Source>, Scope, Assignment);

/// A job with options, optional media and controls.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ControlledJob(JobWithOptions, Option<Files>, Controls);

/// A [`Job`] without media.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobWithOptions(PlainJob, #[serde(with = "OptionFields")] Options);

/// A [`Job`] with media metadata but no file contents yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MediaJob(JobWithOptions, Files);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Files(#[serde(deserialize_with = "valid")] Media);

fn valid<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Media, D::Error> {
    let media = Some(Media::deserialize(deserializer)?).filter(Media::is_valid);
    media.ok_or_else(|| D::Error::custom("no job has such files"))
}

/// A [`Job`] without options, which every release supports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlainJob(#[serde(with = "PlainFields")] Job);

#[derive(Serialize, Deserialize)]
#[serde(remote = "Job")]
struct PlainFields {
    id: JobId,
    trace: TraceContext,
    model: ModelId,
    #[serde(deserialize_with = "bounded_prompt")]
    prompt: Prompt,
    template_time: Wall,
    sampling: Sampling,
    max_tokens: Option<u32>,
    resume: List<TokenId, TOKENS_MAX>,
    expect: Option<Digest>,
    tenant: Digest,
    #[serde(skip)]
    options: Options,
}

impl From<Box<Job>> for JobRequest {
    fn from(mut job: Box<Job>) -> Self {
        let mut options = std::mem::take(&mut job.options);
        let (has_controls, plain) = (options.has_controls(), PlainJob(*job));
        let controls = std::mem::take(&mut options.controls);
        let files = Some(Files(std::mem::take(&mut options.media)));
        let files = files.filter(|it| !it.0.files.is_empty());
        let transfer = std::mem::take(&mut options.transfer);
        let scope = std::mem::take(&mut options.scope);
        if let Some(assignment) = options.assignment.take() {
            let job = ControlledJob(JobWithOptions(plain, options), files, controls);
            Self::OpenAsHelper(Box::new(HelperJob(job, transfer.source, scope, assignment)))
        } else if scope != Scope::default() {
            let job = ControlledJob(JobWithOptions(plain, options), files, controls);
            Self::OpenWithScope(Box::new((job, transfer, scope)))
        } else if transfer != Transfer::default() {
            let job = ControlledJob(JobWithOptions(plain, options), files, controls);
            Self::OpenWithTransfer(Box::new((job, transfer)))
        } else if has_controls {
            let job = JobWithOptions(plain, options);
            Self::OpenWithControls(Box::new(ControlledJob(job, files, controls)))
        } else if let Some(files) = files {
            Self::OpenWithMedia(Box::new(MediaJob(JobWithOptions(plain, options), files)))
        } else if options.are_none() {
            Self::Open(Box::new(plain))
        } else {
            Self::OpenWith(Box::new(JobWithOptions(plain, options)))
        }
    }
}

impl JobRequest {
    #[must_use]
    pub fn into_job(self) -> Box<Job> {
        let (mut transfer, mut scope) = (Transfer::default(), Scope::default());
        let mut assignment = None;
        let ControlledJob(JobWithOptions(PlainJob(job), options), files, controls) = match self {
            Self::Open(plain) => return Box::new(plain.0),
            Self::OpenWith(with) => ControlledJob(*with, None, Controls::default()),
            Self::OpenWithMedia(with) => ControlledJob(with.0, Some(with.1), Controls::default()),
            Self::OpenWithControls(with) => *with,
            Self::OpenWithTransfer(with) => {
                transfer = with.1;
                with.0
            }
            Self::OpenWithScope(with) => {
                let job;
                (job, transfer, scope) = *with;
                job
            }
            Self::OpenAsHelper(with) => {
                let HelperJob(job, source, within, part) = *with;
                let follow = Some(Follow::Standby);
                (transfer, scope, assignment) = (Transfer { follow, source }, within, Some(part));
                job
            }
        };
        let options = Options {
            media: files.map(|it| it.0).unwrap_or_default(),
            controls,
            transfer,
            scope,
            assignment,
            ..options
        };
        Box::new(Job { options, ..job })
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

/// The requesting user has reached a limit at this provider. [`Refused`] follows, for nodes that
/// skip this frame.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limited {
    pub attempt: u32,
    pub limit: DailyLimit,
}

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
    /// Sent first, before a refusal.
    Limited(Limited),
    /// Sent before the last token or the end, to peers that announce
    /// [`super::control::Hello::TASKS`].
    Usage(UsageReport),
    /// Sent after a beacon, to peers that announce [`super::control::Hello::PROGRESS`].
    Progress(Progress),
    /// Sent between tokens, to the same peers as `Progress`.
    Preview(Preview),
    /// Sent once after `Accepted`, to peers that announce [`super::control::Hello::CACHES`].
    Keeps(Keeps),
    /// Sent once after `Accepted`, by a follower whose job specifies a source.
    Copied(Copied),
    /// Sent after `Accepted` and on each change, to peers that announce
    /// [`super::control::Hello::SCOPES`].
    Helpers(Helpers),
    /// Sent once after `Accepted`, to peers that announce [`super::control::Hello::PREFILL`].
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
            Self::Limited(limited) => limited.attempt,
            Self::Usage(report) => report.attempt,
            Self::Progress(progress) => progress.attempt,
            Self::Preview(preview) => preview.attempt,
            Self::Keeps(keeps) => keeps.attempt,
            Self::Copied(copied) => copied.attempt,
            Self::Helpers(helpers) => helpers.attempt,
            Self::Shares(shares) => shares.attempt,
        }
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
            | Self::Shares(_)
            | Self::Limited(_) => REPLY_BYTES,
        }
    }
}

frames!(JobRequest, JOB_FRAME_BYTES_MAX, {
    1 => Open(Box<PlainJob>),
    2 => OpenWith(Box<JobWithOptions>),
    3 => OpenWithMedia(Box<MediaJob>),
    4 => OpenWithControls(Box<ControlledJob>),
    5 => OpenWithTransfer(Box<(ControlledJob, Transfer)>),
    6 => OpenWithScope(Box<(ControlledJob, Transfer, Scope)>),
    7 => OpenAsHelper(Box<HelperJob>),
});

frames!(JobReply, REPLY_FRAME_BYTES_MAX, {
    1 => Accepted(Accepted),
    2 => Tokens(TokenBatch),
    3 => Beacon(Beacon),
    4 => End(End),
    5 => Refused(Refused),
    6 => Reused(Reused),
    7 => Waits(Waits),
    8 => Limited(Limited),
    9 => Usage(UsageReport),
    10 => Progress(Progress),
    11 => Preview(Preview),
    12 => Keeps(Keeps),
    13 => Copied(Copied),
    14 => Helpers(Helpers),
    15 => Shares(Shares),
});
