//! Frames of a job stream: one request, then replies until End or Refused. Cancel is a reset of
//! the stream: no frame can overtake it.

use super::frame::frames;
use crate::job::{OptionFields, bounded, bounded_prompt};
use crate::limits::{JOB_FRAME_BYTES_MAX, PREVIEW_BYTES_MAX, REPLY_FRAME_BYTES_MAX, TOKENS_MAX};
use crate::splitter::HELPERS_MAX;
use crate::wire::cache::Transfer;
use crate::{
    Compute, Controls, DailyLimit, DeviceId, Digest, EndReason, Job, JobId, List, Media, ModelId,
    NodeId, Options, Prompt, Refusal, Sampling, Scope, Text, TokenBatch, TokenId, TraceContext,
    Usage, Wall,
};
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};

/// What the asking side sends: once, first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobRequest {
    /// A job without options.
    Open(Box<PlainJob>),
    /// A job with options, for peers that announce [`super::control::Hello::OPTIONS`]: others skip
    /// it.
    OpenWith(Box<JobWithOptions>),
    /// A job with media, for peers whose model takes them. The bytes of its files follow the frame.
    OpenWithMedia(Box<MediaJob>),
    /// A job with controls, for peers that announce [`super::control::Hello::CONTROLS`].
    OpenWithControls(Box<ControlledJob>),
    /// A job that moves a cache, for peers that announce [`super::control::Hello::CACHES`].
    OpenWithTransfer(Box<(ControlledJob, Transfer)>),
    /// A job with a scope, for peers that announce [`super::control::Hello::SCOPES`].
    OpenWithScope(Box<(ControlledJob, Transfer, Scope)>),
}

/// Either kind of job with options, and its controls.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ControlledJob(JobWithOptions, Option<Files>, Controls);

/// A [`Job`] without media.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobWithOptions(PlainJob, #[serde(with = "OptionFields")] Options);

/// A [`Job`] whose files have no bytes yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MediaJob(JobWithOptions, Files);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Files(#[serde(deserialize_with = "valid")] Media);

fn valid<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Media, D::Error> {
    let media = Some(Media::deserialize(deserializer)?).filter(Media::is_valid);
    media.ok_or_else(|| D::Error::custom("no job has such files"))
}

/// A [`Job`] as every node knows it: without options.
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
        if scope != Scope::default() {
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
    /// The job that is asked for.
    #[must_use]
    pub fn into_job(self) -> Box<Job> {
        let (mut transfer, mut scope) = (Transfer::default(), Scope::default());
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
        };
        let options = Options {
            media: files.map(|it| it.0).unwrap_or_default(),
            controls,
            transfer,
            scope,
            ..options
        };
        Box::new(Job { options, ..job })
    }
}

/// The job was taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Accepted {
    /// The attempt.
    pub attempt: u32,
    /// The digest of the prompt's tokens: a later provider must get the same.
    pub prompt: Digest,
    /// How many tokens the prompt has.
    pub prompt_tokens: u32,
    /// Which other providers draw the same bytes.
    pub compute: Compute,
}

/// The provider has read the prompt's beginning before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reused {
    /// The attempt.
    pub attempt: u32,
    /// How many of the prompt's tokens it need not read again.
    pub tokens: u32,
}

/// How much of this job's prompt the provider has read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// The attempt.
    pub attempt: u32,
    /// Tokens read so far, including cached and resumed ones.
    pub tokens: u32,
}

/// Part of a tool call that the provider holds back until it is complete. The answer's tokens bring
/// the whole call later, so any provider can resume the answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Preview {
    /// The attempt.
    pub attempt: u32,
    /// Bytes of the call that this attempt has sent before.
    pub offset: u32,
    /// More of the call's JSON, in whole characters.
    #[serde(deserialize_with = "bounded::<_, PREVIEW_BYTES_MAX>")]
    pub text: Text,
}

/// What the server behind a provider has counted. It replaces the provider's estimates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsageReport {
    /// The attempt.
    pub attempt: u32,
    /// The tokens of the whole job.
    pub usage: Usage,
}

/// The job still runs, or waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Beacon {
    /// The attempt.
    pub attempt: u32,
    /// Steps of the engine's loop so far. Where the number stands still, so does the engine.
    pub steps: u64,
}

/// The job has no slot yet: another provider may begin it sooner. After [`Accepted`], it asks for
/// the answer to be moved.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Waits {
    /// The attempt.
    pub attempt: u32,
}

/// The beacon that a provider sends while it still receives the job: attempts are counted from 1,
/// and the provider does not know the attempt yet.
pub const ARRIVING: Beacon = Beacon {
    attempt: 0,
    steps: 0,
};

/// The answer ended by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct End {
    /// The attempt.
    pub attempt: u32,
    /// Why.
    pub reason: EndReason,
    /// Tokens of the answer, resumed ones included: a check against a lost frame.
    pub tokens: u32,
}

/// The job was not taken, or given up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refused {
    /// The attempt.
    pub attempt: u32,
    /// Why.
    pub why: Refusal,
}

/// The asker's person has reached a limit of this provider. [`Refused`] follows, for nodes that
/// skip this frame.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limited {
    /// The attempt.
    pub attempt: u32,
    /// Which limit.
    pub limit: DailyLimit,
}

/// The provider has a cache of this conversation that another one can copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keeps {
    /// The attempt.
    pub attempt: u32,
    /// Where the cache is.
    pub device: DeviceId,
}

/// A follower's copy is over.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Copied {
    /// The attempt.
    pub attempt: u32,
    /// The tokens that it has brought, prompt included; 0 if the follower has to read instead.
    pub tokens: u32,
}

/// The computers that help with the job from now on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Helpers {
    /// The attempt.
    pub attempt: u32,
    /// In the order of their layers.
    pub nodes: List<NodeId, HELPERS_MAX>,
}

/// What the serving side sends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobReply {
    /// First, unless refused.
    Accepted(Accepted),
    /// The next tokens.
    Tokens(TokenBatch),
    /// At most 500 ms after the previous reply.
    Beacon(Beacon),
    /// Last.
    End(End),
    /// Last.
    Refused(Refused),
    /// Before any tokens, where some of the prompt is known.
    Reused(Reused),
    /// After a beacon, while the job waits; or between tokens, while the provider is paused.
    Waits(Waits),
    /// First, before a refusal.
    Limited(Limited),
    /// Before the last token or the end, for peers that announce [`super::control::Hello::TASKS`].
    Usage(UsageReport),
    /// After a beacon, for peers that announce [`super::control::Hello::PROGRESS`].
    Progress(Progress),
    /// Between tokens, for the same peers.
    Preview(Preview),
    /// Once, after `Accepted`, for peers that announce [`super::control::Hello::CACHES`].
    Keeps(Keeps),
    /// Once, after `Accepted` of a follower that names a source.
    Copied(Copied),
    /// After `Accepted` and each change, for peers that announce [`super::control::Hello::SCOPES`].
    Helpers(Helpers),
}

impl JobReply {
    /// The attempt that it belongs to.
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
        }
    }

    /// Whether nothing follows it.
    #[must_use]
    pub const fn is_last(&self) -> bool {
        matches!(self, Self::End(_) | Self::Refused(_))
    }

    /// About how many bytes it takes in a queue.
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
});
