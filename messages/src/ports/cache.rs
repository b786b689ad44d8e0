//! An engine's part in moving the cache of a conversation. The worker decides, and the engine
//! holds the bytes.

use crate::wire::cache::{Need, Offer, Piece, Span};
use crate::{Digest, JobId, RequestId, Token};
use serde::{Deserialize, Serialize};

/// A command about the caches of one model.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Command {
    /// Take a snapshot of a conversation. Answered by `Offered`.
    Export(Export),
    /// Answered by `Piece`, which is empty if the snapshot is gone.
    Read(Token, Span),
    /// Forget a snapshot.
    Release(Token),
    /// Keep a piece of the cache that a job copies. Answered by `Written`.
    Write {
        /// The job.
        job: JobId,
        /// The size of the whole cache.
        total: u64,
        /// The piece's place in it.
        span: Span,
        /// The piece.
        piece: Piece,
    },
    /// All pieces are written: check them, and use them. Answered by `Imported`.
    Import(JobId),
    /// Forget a job's pieces.
    Discard(JobId),
    /// Begin to read a job's prompt, without waiting for its cache any longer.
    Proceed(JobId),
}

/// The conversation that a permit names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Export {
    /// Names the snapshot.
    pub token: Token,
    /// Its tenant.
    pub tenant: Digest,
    /// Its last request.
    pub request: RequestId,
    /// What the target can use.
    pub need: Need,
}

/// What an engine reports about caches. One that cannot move them reports none of this.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Event {
    /// A job has read enough to be worth a copy.
    Keeps(JobId),
    /// After `Began` of a job that names a source. The job waits for `Import` or `Proceed`.
    Wants(JobId, Option<Wanted>),
    /// The size of a snapshot; `None` if the conversation is gone, or of no use to the target.
    Offered(Token, Option<Offer>),
    /// A part of a snapshot.
    Piece(Token, Span, Piece),
    /// A piece has left the queues.
    Written(JobId, Span),
    /// The job has so many tokens from its copy; 0 if that was damaged or of no use.
    Imported(JobId, u32),
}

/// What a job can take from a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wanted {
    /// Its format, and the tokens that are cached here.
    pub need: Need,
    /// All its tokens.
    pub tokens: u32,
    /// No cache that fits the context is larger.
    pub bytes_max: u64,
}

impl Event {
    /// The job that it is about, if any.
    #[must_use]
    pub const fn job(&self) -> Option<JobId> {
        match self {
            Self::Keeps(job)
            | Self::Wants(job, _)
            | Self::Written(job, _)
            | Self::Imported(job, _) => Some(*job),
            Self::Offered(..) | Self::Piece(..) => None,
        }
    }
}
