//! The token log: all tokens received, contiguous from position 0, and their providers. After a
//! failover, the next provider resumes from it. Text sent to the client is tracked separately.

use crate::ATTEMPTS_MAX;
use messages::limits::TOKENS_MAX;
use messages::ports::gateway::Resumption;
use messages::router::Via;
use messages::{Compute, Digest, List, TokenBatch, TokenId, TokenPiece};
use serde::{Deserialize, Serialize};

/// The ids of all tokens received, and their providers.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Log {
    ids: Vec<TokenId>,
    /// The maximum length of the answer, in tokens.
    max: usize,
    /// The distinct providers that contributed tokens.
    providers: Vec<Via>,
    /// The first provider's compute digest.
    compute: Option<Digest>,
    /// Whether a later provider had a different digest.
    mixed: bool,
}

impl Log {
    /// Creates a log limited to `max_tokens` and to the size that a job can carry.
    pub(crate) fn new(max_tokens: Option<u32>) -> Self {
        let asked = max_tokens.and_then(|max| usize::try_from(max).ok());
        Self {
            ids: Vec::new(),
            max: asked.unwrap_or(TOKENS_MAX).min(TOKENS_MAX),
            providers: Vec::new(),
            compute: None,
            mixed: false,
        }
    }

    /// Returns the batch's new tokens, which may be none. Returns `None` if the batch leaves a gap
    /// or contradicts logged tokens, since two different answers cannot be joined.
    pub(crate) fn fit<'a>(&self, batch: &'a TokenBatch) -> Option<&'a [TokenPiece]> {
        let known = self.ids.get(usize::try_from(batch.first).ok()?..)?;
        let (again, next) = batch.tokens.split_at(known.len().min(batch.tokens.len()));
        let agrees = again.iter().zip(known).all(|(token, id)| token.id == *id);
        agrees.then_some(next)
    }

    /// Appends a token. Returns false if the log is full, which ends the answer.
    pub(crate) fn push(&mut self, id: TokenId, via: Via, compute: Compute) -> bool {
        if self.is_full() {
            return false;
        }
        self.ids.push(id);
        // A background answer may be resumed by any number of providers.
        if !self.providers.contains(&via) && self.providers.len() < ATTEMPTS_MAX as usize {
            self.providers.push(via);
        }
        // Compare per attempt, not per provider: its engine may have been replaced.
        self.mixed |= *self.compute.get_or_insert(compute.digest) != compute.digest;
        true
    }

    /// Summarises the answer's providers for the client. All of them derived the same prompt
    /// tokens; any others were rejected.
    pub(crate) fn resumption(&self) -> Resumption {
        Resumption {
            providers: u32::try_from(self.providers.len()).unwrap_or(u32::MAX),
            exact: !self.mixed,
        }
    }

    /// The tokens that the next provider resumes from.
    pub(crate) fn resume(&self) -> List<TokenId, TOKENS_MAX> {
        List::truncated(self.ids.iter().copied())
    }

    pub(crate) fn invariants(&self) {
        assert!(self.ids.len() <= self.max, "the log is longer than asked");
        let providers = self.resumption().providers;
        assert!(providers <= ATTEMPTS_MAX, "too many gave tokens");
    }

    pub(crate) fn len(&self) -> u32 {
        u32::try_from(self.ids.len()).unwrap_or(u32::MAX)
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.ids.is_empty()
    }

    pub(crate) const fn is_full(&self) -> bool {
        self.ids.len() >= self.max
    }
}
