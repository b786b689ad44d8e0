//! The engine's side of KV cache transfers and shared prefill. The worker makes the decisions, and
//! the engine holds the data.

use crate::wire::cache::{Need, Offer, Piece, Span};
use crate::{Digest, JobId, Micros, RequestId, Token};
use serde::{Deserialize, Serialize};

/// A command for one model's KV caches.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Command {
    /// Snapshot a conversation's cache. Answered by `Offered`.
    Export(Export),
    /// Read part of a snapshot. Answered by `Piece`, which is empty if the snapshot is gone.
    Read(Token, Span),
    /// Release a snapshot.
    Release(Token),
    /// Store a piece of the cache that a job is copying. Answered by `Written`.
    Write {
        job: JobId,
        /// The total size of the cache.
        total: u64,
        /// The piece's byte range.
        span: Span,
        piece: Piece,
    },
    /// Verify and load the cache once all pieces are written. Answered by `Imported`.
    Import(JobId),
    /// Discard a job's pieces.
    Discard(JobId),
    /// Stop waiting for the job's cache and start prefill.
    Proceed(JobId),
    /// Prefill the job in batches that start at multiples of this size. Answered by `Terms`.
    Share(JobId, u32),
    /// Replace the bounds of a shared prefill.
    Bound(JobId, Bounds),
    /// The written pieces are a helper's results for the batch that starts at this position.
    Feed(JobId, u32),
}

/// Which batches of a shared prefill may run. Until the first `Bound`, none may.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bounds {
    /// A batch that starts before this position does not wait for a helper's results.
    pub alone: u32,
    /// No batch starts at or after this position.
    pub limit: u32,
}

/// The facts of a job's shared prefill.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Terms {
    /// A digest of the cache format, the prompt and the batch size. A whole chain must agree.
    pub key: Digest,
    /// The number of tokens prefilled so far.
    pub position: u32,
    /// The end of the last batch. The provider prefills the rest alone.
    pub end: u32,
    /// The maximum size of one batch's results.
    pub bytes_max: u64,
}

/// A computed batch of a shared prefill.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Batch {
    pub start: u32,
    pub tokens: u32,
    /// The estimated time for all layers, and the part of it that the previous node has saved.
    pub whole: Micros,
    pub saved: Micros,
    /// The size of a helper's results, which are a snapshot until they are released.
    pub bytes: u64,
}

/// The conversation to export, as identified by a permit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Export {
    pub token: Token,
    /// The conversation's tenant.
    pub tenant: Digest,
    /// The conversation's last request.
    pub request: RequestId,
    /// The target's requirements.
    pub need: Need,
}

/// A cache event from an engine. Engines that cannot transfer caches send none.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Event {
    /// The job's cache is large enough to be worth copying.
    Keeps(JobId),
    /// Follows `Began` for a job with a cache source. The job waits for `Import` or `Proceed`.
    Wants(JobId, Option<Wanted>),
    /// The snapshot's size, or `None` if the conversation is gone or the target cannot use it.
    Offered(Token, Option<Offer>),
    /// A part of a snapshot.
    Piece(Token, Span, Piece),
    /// A piece was written and has left the queues.
    Written(JobId, Span),
    /// The number of tokens restored from the copy; 0 if it was corrupt or unusable.
    Imported(JobId, u32),
    /// Follows `Began` if a helper could share the prefill. Holds the number of cached tokens.
    Shares(JobId, u32),
    /// `None` if the job cannot share its prefill. It may also follow later, after invalid results.
    Terms(JobId, Option<Terms>),
    Computed(JobId, Batch),
}

/// A job's requirements for a copied cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wanted {
    /// The cache format, and the tokens already cached locally.
    pub need: Need,
    /// The job's total token count.
    pub tokens: u32,
    /// The maximum size of a cache that fits the context.
    pub bytes_max: u64,
}

impl Event {
    #[must_use]
    pub const fn job(&self) -> Option<JobId> {
        match self {
            Self::Keeps(job)
            | Self::Wants(job, _)
            | Self::Written(job, _)
            | Self::Shares(job, _)
            | Self::Terms(job, _)
            | Self::Computed(job, _)
            | Self::Imported(job, _) => Some(*job),
            Self::Offered(..) | Self::Piece(..) => None,
        }
    }
}
