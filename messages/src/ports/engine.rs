//! An engine on one device.

use crate::bounded::{Label, List};
use crate::limits::{MODELS_MAX, REASON_BYTES_MAX};
use crate::{
    Digest, EndReason, Job, JobId, ModelAdvert, ModelId, NetworkId, Refusal, Text, TokenPiece,
    Usage,
};
use serde::{Deserialize, Serialize};

/// A command to an engine.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Command {
    /// Report what is served. Answered by Ready or Failed, now or when it is known. The engine
    /// forgets every job: a worker that attaches has none.
    Attach,
    /// Render and read a prompt and the resumed tokens. Answered by Began or Rejected.
    Begin(Box<Job>),
    /// Draw the next token of these jobs. Answered by Stepped, with one entry for each job, as soon
    /// as there is a result for one of them.
    Step(Vec<JobId>),
    /// Forget this job; no effect where it is unknown.
    End(JobId),
    /// From the splitter, about the run with this token. Only the engine of a split model gets it.
    Split(crate::Token, crate::splitter::Update),
    /// From the scheduler. An engine that has one gets no commands from the worker.
    Processes(super::processes::Command),
    /// About the caches of a model, which need not be in memory.
    Cache(ModelId, super::cache::Command),
}

/// What an engine reports to its worker.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Event {
    /// A real one-token inference of each model succeeded.
    Ready {
        /// What is served.
        models: List<ModelAdvert, MODELS_MAX>,
    },
    /// The engine cannot serve; it may become Ready later by itself. All jobs are lost.
    Failed {
        /// Why, for users.
        why: Label<REASON_BYTES_MAX>,
    },
    /// A job's prompt was turned into tokens: it may be stepped.
    Began {
        /// The job.
        job: JobId,
        /// Digest of the prompt's tokens, resumed ones not included.
        prompt: Digest,
        /// How many tokens the prompt has.
        prompt_tokens: u32,
    },
    /// A job cannot be done.
    Rejected {
        /// The job.
        job: JobId,
        /// Why.
        why: Refusal,
    },
    /// A step is done.
    Stepped(Vec<Stepped>),
    /// The engine's loop makes progress, though nothing else is reported: a long prompt is being
    /// read.
    Beacon {
        /// Chunks of work done since the engine started.
        steps: u64,
    },
    /// After Ready: where its models run, and which configured models are not served.
    Note {
        /// For users.
        text: Label<REASON_BYTES_MAX>,
    },
    /// Before a job's first token: some of its prompt was read for an earlier one.
    Reused {
        /// The job.
        job: JobId,
        /// How many of the prompt's tokens.
        tokens: u32,
    },
    /// Before a job's last token or its end: the counts of a server whose pieces are not tokens.
    Usage {
        /// The job.
        job: JobId,
        /// Its tokens.
        usage: Usage,
    },
    /// Models that are being read, or wait for that: none of them is served yet. The next Ready or
    /// Loading replaces them.
    Loading {
        /// As they will be offered, as far as that is known.
        models: List<ModelAdvert, MODELS_MAX>,
    },
    /// From now on only this network may use its models, because members of it help to compute
    /// them.
    Network(NetworkId),
    /// Before Failed: the model that waits for helpers, with the reason in its details, or that
    /// none does any more. The next Ready or Loading replaces it too.
    Waiting(Option<Box<ModelAdvert>>),
    /// Between Began and a job's first token: how much of its prompt has been read.
    Progress {
        /// The job.
        job: JobId,
        /// Tokens read so far, including cached and resumed ones.
        tokens: u32,
    },
    /// More of a tool call that the job's tokens hold back until it is complete.
    Preview {
        /// The job.
        job: JobId,
        /// The next bytes of the call's JSON, at most [`crate::limits::PREVIEW_BYTES_MAX`].
        text: Text,
    },
    /// About a cache that moves.
    Cache(super::cache::Event),
    /// A model is being unloaded, so its answers should move to another provider.
    Unloading(ModelId),
}

/// One job's part of a step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stepped {
    /// The job.
    pub job: JobId,
    /// What it drew.
    pub drawn: Drawn,
}

/// What a step drew for a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Drawn {
    /// The next token.
    Token(TokenPiece),
    /// Nothing yet: other jobs were faster. It is to be stepped again.
    Later,
    /// The answer is over.
    End(EndReason),
    /// The job cannot go on.
    Failed(Refusal),
}
