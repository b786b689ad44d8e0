//! A small model that drafts for a large one. It prefills each text separately, on demand.

use super::{DRAFT_BATCH, Drafter};
use crate::context::Context;
use crate::job::Running;
use crate::state_cache::common;
use llama_cpp_2::LlamaStateSeqFlags;
use llama_cpp_2::context::params::LlamaContextParams;
use llama_cpp_2::model::LlamaModel;
use messages::Digest;
use models::config::rooms::GUESSED_ANSWERS;

pub(super) struct DraftModel {
    context: Context,
    sequences: [Sequence; GUESSED_ANSWERS as usize],
    /// The vocabulary size.
    tokens: i32,
    is_recurrent: bool,
    /// A recurrent model's length and state from before drafting. Its snapshots cannot undo tokens
    /// evaluated one at a time.
    checkpoint: Option<(usize, Vec<u8>)>,
}

#[derive(Debug, Default)]
struct Sequence {
    /// The owning job's `order`. Once that job ends, the sequence is kept for the next turn.
    owner: Option<u64>,
    tenant: Digest,
    /// The tokens in its cache.
    tokens: Vec<i32>,
    /// Whether the job's text did not fit in the cache.
    is_given_up: bool,
}

impl DraftModel {
    pub(super) fn new(
        model: &'static LlamaModel,
        params: LlamaContextParams,
    ) -> Result<Self, String> {
        let params = params.with_n_seq_max(GUESSED_ANSWERS);
        let context = Context::new(model, params.with_swa_full(true));
        let mut draft = Self {
            context: context.ok_or("its context does not fit in memory")?,
            sequences: Default::default(),
            tokens: model.n_vocab(),
            is_recurrent: model.is_recurrent() || model.is_hybrid(),
            checkpoint: None,
        };
        draft.read(0, &[0]).ok_or("it failed to run")?;
        draft.cut(0, 0);
        Ok(draft)
    }

    /// A job's tokens, without images or ids outside the draft vocabulary.
    fn text(&self, job: &Running) -> Vec<i32> {
        let known = job.tokens.iter().filter(|it| (0..self.tokens).contains(it));
        known.copied().collect()
    }

    fn owned_by(&self, job: &Running) -> Option<usize> {
        (self.sequences.iter()).position(|it| it.owner == Some(job.order))
    }

    /// Finds the job's sequence, or the free one with the longest matching prefix, and the number
    /// of reusable tokens. The last token is always evaluated again for its logits.
    fn find(&self, job: &Running, text: &[i32]) -> Option<(usize, usize)> {
        let usable = |at: usize| {
            let own = &self.sequences[at];
            let same = common(&own.tokens, &text[..text.len().saturating_sub(1)]);
            let is_usable =
                own.tenant == job.tenant && (!self.is_recurrent || same == own.tokens.len());
            (at, if is_usable { same } else { 0 })
        };
        if let Some(at) = self.owned_by(job) {
            return (!self.sequences[at].is_given_up).then(|| usable(at));
        }
        let free = (0..self.sequences.len()).filter(|at| self.sequences[*at].owner.is_none());
        free.map(usable).max_by_key(|(_, same)| *same)
    }

    /// Assigns the job a sequence, and returns it with the tokens still to evaluate.
    fn claim(&mut self, job: &Running) -> Option<(usize, Vec<i32>)> {
        let mut text = self.text(job);
        let (at, same) = self.find(job, &text)?;
        (self.sequences[at].owner, self.sequences[at].tenant) = (Some(job.order), job.tenant);
        // Clear idle sequences, since every batch scans all used cells.
        for other in 0..self.sequences.len() {
            if self.sequences[other].owner.is_none() {
                self.cut(other, 0);
            }
        }
        self.cut(at, same);
        Some((at, text.split_off(self.sequences[at].tokens.len())))
    }

    fn cut(&mut self, at: usize, length: usize) {
        let tokens = &mut self.sequences[at].tokens;
        if length >= tokens.len() {
            return;
        }
        tokens.truncate(length);
        if !self.context.truncate(at, length) {
            // Removing a whole sequence always succeeds.
            self.context.clear(at);
            tokens.clear();
        }
    }

    /// Evaluates tokens in a sequence. Returns the row of the last token's logits.
    fn read(&mut self, at: usize, tokens: &[i32]) -> Option<usize> {
        let last = tokens.len().checked_sub(1)?;
        let first = self.sequences[at].tokens.len();
        let place = |(row, &token)| crate::llama::BatchToken {
            token,
            slot: at,
            position: first + row,
            wanted: row == last,
        };
        self.sequences[at].tokens.extend(tokens);
        if self
            .context
            .decode(tokens.iter().enumerate().map(place))
            .is_err()
        {
            self.cut(at, 0);
            (self.sequences[at].is_given_up, self.checkpoint) = (true, None);
            return None;
        }
        Some(last)
    }
}

impl Drafter for DraftModel {
    fn lag(&mut self, job: &Running) -> Option<usize> {
        if job.tokens.len() >= self.context.cells() as usize {
            return None;
        }
        let text = self.text(job);
        self.find(job, &text).map(|(_, same)| text.len() - same)
    }

    fn catch_up(&mut self, job: &Running) -> usize {
        let Some((at, unread)) = self.claim(job) else {
            return 0;
        };
        let count = unread.len().saturating_sub(1).min(DRAFT_BATCH);
        let read = self.read(at, &unread[..count]);
        self.context.synchronize();
        read.map_or(0, |_| count)
    }

    fn logits(&mut self, job: &Running, guesses: &[i32]) -> Option<&[f32]> {
        let (at, unread) = match guesses.last() {
            None => self.claim(job)?,
            Some(guess) => (self.owned_by(job)?, vec![*guess]),
        };
        if self.is_recurrent && guesses.len() == 1 {
            let state = self.context.state(at, LlamaStateSeqFlags::PARTIAL_ONLY);
            self.checkpoint = Some((self.sequences[at].tokens.len(), state?));
        }
        let row = self.read(at, &unread)?;
        Some(self.context.logits(row)).filter(|it| !it.is_empty())
    }

    fn finish(&mut self, job: &Running) {
        if let Some(((length, state), at)) = self.checkpoint.take().zip(self.owned_by(job)) {
            let flags = LlamaStateSeqFlags::PARTIAL_ONLY;
            let is_set = self.context.set_state(at, flags, &state);
            self.cut(at, if is_set { length } else { 0 });
        }
    }

    fn release(&mut self, job: &Running) {
        if let Some(at) = self.owned_by(job) {
            (self.sequences[at].owner, self.sequences[at].is_given_up) = (None, false);
        }
    }
}
