//! Commands and events of a device's inference engine.

use crate::bounded::{Label, List};
use crate::limits::{MODELS_MAX, REASON_BYTES_MAX};
use crate::unserved::Unserved;
use crate::{
    Digest, EndReason, Job, JobId, ModelAdvert, ModelId, NetworkId, Refusal, Text, TokenPiece,
    Usage,
};
use serde::{Deserialize, Serialize};

/// A command to an engine.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Command {
    /// Report the served models. Answered by Ready or Failed once known. The engine drops all jobs,
    /// since a newly attached worker has none.
    Attach,
    /// Render and prefill a prompt and any resumed tokens. Answered by Began or Rejected.
    Begin(Box<Job>),
    /// Decode the next token of these jobs. Answered by Stepped, with one entry per job, as soon as
    /// any of them has a result.
    Step(Vec<JobId>),
    /// Drop this job. Ignored if the job is unknown.
    End(JobId),
    /// From the splitter: an update for the run with this token. Only for split model engines.
    Split(crate::Token, crate::splitter::Update),
    /// From the scheduler. An engine with a scheduler receives no commands from the worker.
    Processes(super::processes::Command),
    /// A KV cache command for a model, which need not be loaded.
    Cache(ModelId, super::cache::Command),
}

/// An event from an engine to its worker.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Event {
    /// Every model passed a real one-token inference test.
    Ready {
        /// The served models.
        models: List<ModelAdvert, MODELS_MAX>,
    },
    /// The engine cannot serve, and all jobs are lost. It may recover and report Ready later.
    Failed {
        /// The reason shown to users.
        why: Unserved,
    },
    /// A job's prompt was tokenised, and the job can be stepped.
    Began {
        job: JobId,
        /// The digest of the prompt's tokens, excluding resumed ones.
        prompt: Digest,
        prompt_tokens: u32,
    },
    Rejected {
        job: JobId,
        why: Refusal,
    },
    Stepped(Vec<Stepped>),
    /// A liveness signal while there is nothing else to report, as during a long prefill.
    Beacon {
        /// Chunks of work done since the engine started.
        steps: u64,
    },
    /// After Ready: where the models run, and which configured models are not served.
    Note {
        /// The text shown to users.
        text: Label<REASON_BYTES_MAX>,
    },
    /// Before a job's first token: a prefix of its prompt was already cached.
    Reused {
        job: JobId,
        /// The number of cached prompt tokens.
        tokens: u32,
    },
    /// Before a job's last token or end: usage from a server whose chunks are not tokens.
    Usage {
        job: JobId,
        usage: Usage,
    },
    /// Models that are loading or queued to load, and not yet served. Replaced by the next Ready or
    /// Loading.
    Loading {
        /// Provisional adverts for the models.
        models: List<ModelAdvert, MODELS_MAX>,
    },
    /// Restricts the engine's models to this network, because its members help to run them.
    Network(NetworkId),
    /// Before Failed: the model that is waiting for helpers, with the reason in its details, or
    /// `None` to clear it. Also replaced by the next Ready or Loading.
    Waiting(Option<Box<ModelAdvert>>),
    /// Between Began and a job's first token: prefill progress.
    Progress {
        job: JobId,
        /// Tokens prefilled so far, including cached and resumed ones.
        tokens: u32,
    },
    /// The next chunk of a tool call whose tokens are held back until it is complete.
    Preview {
        job: JobId,
        /// The next bytes of the call's JSON, at most [`crate::limits::PREVIEW_BYTES_MAX`].
        text: Text,
    },
    /// A KV cache transfer event.
    Cache(super::cache::Event),
    /// A model is being unloaded, so its answers should move to another provider.
    Unloading(ModelId),
}

/// One job's result in a step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stepped {
    pub job: JobId,
    pub drawn: Drawn,
}

/// The result of a decode step for one job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Drawn {
    Token(TokenPiece),
    /// No token yet, because other jobs were faster. Step the job again.
    Later,
    /// Generation has finished.
    End(EndReason),
    Failed(Refusal),
}
