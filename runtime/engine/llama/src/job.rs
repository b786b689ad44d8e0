//! The state of one job: its tokens, its prefill progress and its sampled output.

use super::budget::Budget;
use super::calls::Calls;
use super::grammar::GrammarMatcher;
use super::llama::narrow;
use super::model::{Outcome, Shared};
use super::no_calls::NoCalls;
use super::reasoning::Reader;
use super::schema_or_call::SchemaOrCall;
use super::speculation::TextKind;
use super::transcript::Turn;
use super::vision::{Pictures, PromptPicture};
use crate::sampling::{Biases, Draw};
use messages::ports::engine::Drawn;
use messages::wire::cache::{Follow, TOKENS_MIN};
use messages::wire::prefill::Assignment;
use messages::{Digest, EndReason, Job, Output, Prompt, RequestId, TokenId, TokenPiece};
use std::collections::VecDeque;

/// A tokenised prompt.
#[derive(Debug, Default)]
pub(super) struct Asked {
    pub(super) tokens: Vec<i32>,
    pub(super) pictures: Pictures,
    /// Whether the prompt ends by opening a reasoning block.
    pub(super) thinks: bool,
    pub(super) calls: Option<Calls>,
    /// Whether the model lacks training for parallel calls and would invent the first call's
    /// result.
    pub(super) calls_singly: bool,
    /// Set if tool calls are forbidden.
    pub(super) no_calls: Option<NoCalls>,
    /// Whether the prompt is a plain transcript, which the model would continue past its own turn.
    pub(super) is_transcript: bool,
    /// Whether the prompt ends with a partial answer.
    pub(super) goes_on: bool,
}

pub(super) struct Running {
    /// The job's sequence, assigned when prefill starts.
    pub(super) slot: Option<usize>,
    /// Prompt, resumed and sampled tokens, in order.
    pub(super) tokens: Vec<i32>,
    pub(super) pictures: Pictures,
    /// The number of prompt tokens.
    pub(super) prompt: usize,
    /// The number of prompt tokens found in the cache. Cleared once reported.
    pub(super) reused: Option<u32>,
    /// The number of tokens in the KV cache. At least one token always remains to be evaluated,
    /// since sampling needs its logits.
    pub(super) read: usize,
    /// The token limit: the requested length, capped by the context size.
    pub(super) end: usize,
    /// The total token count at which the answer reaches its requested length.
    pub(super) wanted: usize,
    pub(super) tenant: Digest,
    pub(super) request: RequestId,
    /// Set if the job only fills the KV cache, stopping before its last token.
    pub(super) follow: Option<Follow>,
    pub(super) is_background: bool,
    /// Set if the job computes only the first layers, for another computer.
    pub(super) assignment: Option<Assignment>,
    /// Set while the prefill is shared.
    pub(super) shared: Option<Shared>,
    /// Cleared once reported.
    pub(super) outcome: Option<Outcome>,
    /// Whether the job is waiting for a KV cache from another computer.
    pub(super) is_held_for_copy: bool,
    /// Whether that cache may still arrive, even after prefill has started.
    pub(super) expects_copy: bool,
    /// Whether the worker has been notified that the cache is worth copying.
    is_announced: bool,
    /// The sampling parameters for the first token.
    pub(super) draw: Draw,
    pub(super) biases: Option<Biases>,
    /// The grammar that constrains the answer, if any.
    pub(super) form: Option<GrammarMatcher>,
    /// Set until the output commits to either the schema or a tool call.
    pub(super) schema_or_call: Option<SchemaOrCall>,
    pub(super) budget: Option<Budget>,
    /// The special tokens named in the client's stop strings.
    pub(super) stop_tokens: Vec<i32>,
    pub(super) output: Output,
    /// Whether this is a chat. The tokeniser's leading space is then stripped from the answer,
    /// unless it continues a partial one.
    pub(super) chat: bool,
    pub(super) goes_on: bool,
    /// Selects the output that the client sees.
    pub(super) reader: Reader,
    /// Extracts tool calls, if the model has a native format for them.
    pub(super) calls: Option<Calls>,
    /// Set if tool calls are forbidden.
    pub(super) no_calls: Option<NoCalls>,
    /// Detects the end of the turn if the model does not mark it.
    pub(super) turn: Option<Turn>,
    /// Whether the prompt ends by opening a reasoning block.
    pub(super) thinks: bool,
    /// The job's position in start order.
    pub(super) order: u64,
    /// The number of the last batch that included this job.
    pub(super) served: u64,
    /// Whether a step is waiting for this job's output.
    pub(super) asked: bool,
    /// Whether an older job preempted this one, which resumes when another job ends.
    pub(super) waits: bool,
    /// Prefill pauses at this token count, so that a waiting job can copy the shared prefix.
    pub(super) lends_at: usize,
    /// The token counts at which to checkpoint the sequence, in order.
    pub(super) checkpoints: Vec<usize>,
    /// The length of the shared prefix prefilled so far by the job that this one waits to copy.
    pub(super) read_for_it: usize,
    /// The last reported progress.
    reported: Option<usize>,
    pub(super) text_kind: TextKind,
    /// The key of the state being loaded from disk for this job.
    pub(super) awaits: Option<u64>,
    /// Results not yet returned to a step.
    pub(super) drawn: VecDeque<Drawn>,
    /// The final result, repeated once `drawn` is empty.
    pub(super) over: Option<Drawn>,
}

impl Running {
    pub(super) fn new(job: &Job, asked: Asked, order: u64) -> Self {
        let prompt = asked.tokens.len();
        let wanted = job.max_tokens.map(usize::try_from);
        let wanted = wanted.and_then(Result::ok).unwrap_or(usize::MAX);
        let end = prompt.saturating_add(wanted);
        let marks = asked.no_calls.as_ref().map(|it| it.marks.clone());
        let chat = matches!(job.prompt, Prompt::Chat(_));
        let budget = job.options.controls.reasoning_budget;
        let budget = budget.filter(|_| chat && !asked.goes_on);
        Self {
            slot: None,
            prompt,
            end,
            wanted: end,
            tokens: asked.tokens,
            pictures: asked.pictures,
            reused: None,
            read: 0,
            tenant: job.tenant,
            request: job.id.request,
            follow: job.options.transfer.follow,
            is_background: job.options.scope.is_background,
            assignment: job.options.assignment,
            shared: None,
            outcome: None,
            is_held_for_copy: job.options.transfer.source.is_some(),
            expects_copy: job.options.transfer.source.is_some(),
            is_announced: false,
            draw: Draw {
                sampling: job.sampling,
                position: 0,
                top_k: job.options.top_k,
                min_p_e6: job.options.min_p_e6,
                xtc: job.options.controls.xtc,
            },
            biases: Biases::new(&job.options),
            form: None,
            schema_or_call: None,
            budget: budget.map(|tokens| Budget::new(tokens, asked.thinks)),
            stop_tokens: Vec::new(),
            output: job.options.output,
            chat,
            goes_on: asked.goes_on,
            reader: Reader::new(asked.thinks, asked.calls.is_some()),
            calls: asked.calls,
            no_calls: asked.no_calls,
            turn: Turn::new(asked.is_transcript, marks.unwrap_or_default()),
            thinks: asked.thinks,
            order,
            served: 0,
            asked: false,
            waits: false,
            lends_at: usize::MAX,
            checkpoints: Vec::new(),
            read_for_it: 0,
            reported: None,
            text_kind: TextKind::new(job.sampling),
            awaits: None,
            drawn: VecDeque::new(),
            over: None,
        }
    }

    /// The number of tokens to evaluate before sampling, or 0 if the job is not runnable.
    pub(super) fn pending(&self) -> usize {
        let waits = self.waits || self.is_held_for_copy;
        if self.over.is_some() || waits || self.drawn.len() >= AHEAD_MAX {
            return 0;
        }
        (self.tokens.len() - self.read).saturating_sub(self.follow.is_some().into())
    }

    /// Whether batches must stay short. A long one would delay the answer, the cache copy, or a job
    /// that preempts this standby.
    pub(super) fn needs_short_steps(&self) -> bool {
        self.is_answering() || self.expects_copy || self.follow == Some(Follow::Standby)
    }

    /// The number of tokens that another job may reuse. A helper's cache lacks the last layers.
    pub(super) const fn cached(&self) -> usize {
        if self.assignment.is_some() {
            0
        } else {
            self.read
        }
    }

    /// Ends a follower that has caught up.
    pub(super) fn end_if_followed(&mut self) {
        if self.follow.is_some() && self.read + 1 >= self.tokens.len() {
            self.over.get_or_insert(Drawn::End(EndReason::Length));
        }
    }

    /// Returns true once, when the cache becomes worth copying.
    pub(super) fn take_keeps(&mut self) -> bool {
        let is_worth = self.follow.is_none() && self.read >= TOKENS_MIN as usize;
        is_worth && !std::mem::replace(&mut self.is_announced, true)
    }

    /// The most prompt tokens that the next batch may prefill.
    pub(super) fn prompt_part(&self) -> usize {
        let end = self.lends_at.min(self.text_end());
        self.pending().min(end.saturating_sub(self.read))
    }

    /// The index of the next image's first token, where a text batch must stop.
    fn text_end(&self) -> usize {
        let next = self.pictures.next(self.read);
        next.map_or(usize::MAX, |picture| picture.at)
    }

    /// The image to evaluate next, if the next input is an image.
    pub(super) fn picture(&self) -> Option<&PromptPicture> {
        let next = self.pictures.next(self.read);
        next.filter(|picture| picture.at == self.read && self.pending() > 0)
    }

    /// Sets the sequence length to `count` tokens, rounded down to avoid splitting an image.
    /// `change` receives the length in positions and returns it, or 0 if it cleared the sequence.
    pub(super) fn set_read(&mut self, count: usize, change: impl FnOnce(usize) -> usize) {
        let count = self.pictures.whole(count);
        let is_kept = change(self.pictures.position(count)) > 0;
        self.read = if is_kept { count } else { 0 };
    }

    /// The prefill progress, if it has changed and prefill is unfinished.
    pub(super) fn take_progress(&mut self) -> Option<u32> {
        let read = self.read.max(self.read_for_it);
        let is_reading = self.over.is_none() && self.awaits.is_none() && !self.is_decoding();
        (is_reading && self.reported.replace(read) != Some(read)).then(|| narrow(read))
    }

    /// Whether a grammar constrains the next non-reasoning token.
    pub(super) fn is_held(&self) -> bool {
        self.schema_or_call.is_some() || self.form.as_ref().is_some_and(GrammarMatcher::holds)
    }

    /// Whether only the last token remains to be evaluated.
    pub(super) fn is_decoding(&self) -> bool {
        self.tokens.len() - self.read == 1
    }

    /// Whether the job is decoding, even if it has run ahead of its client.
    pub(super) fn is_answering(&self) -> bool {
        self.slot.is_some() && self.over.is_none() && !self.waits && self.is_decoding()
    }

    /// Whether a result is ready.
    pub(super) fn has_new(&self) -> bool {
        !self.drawn.is_empty() || self.over.is_some()
    }

    pub(super) fn take(&mut self) -> Drawn {
        let drawn = self.drawn.pop_front().or_else(|| self.over.clone());
        drawn.unwrap_or(Drawn::Later)
    }

    /// Whether the answer has its requested length. If only the context is full, a provider with a
    /// longer one continues.
    pub(super) const fn has_all(&self) -> bool {
        self.tokens.len() >= self.wanted
    }

    /// Ends the job at its token limit.
    pub(super) fn end_if_full(&mut self) {
        if self.tokens.len() >= self.end && self.over.is_none() {
            self.over = Some(Drawn::End(EndReason::Length));
        }
    }

    /// The size of the next batch in exact mode, where jobs run alone and results must not depend
    /// on failovers. The prompt is split at multiples of `chunk`. Its last token and any resumed
    /// tokens are evaluated one at a time, as they were originally.
    pub(super) fn exact_part(&self, chunk: usize) -> usize {
        let prompt_end = self.prompt.saturating_sub(1);
        if self.read < prompt_end {
            let end = (self.read / chunk + 1) * chunk;
            end.min(prompt_end).min(self.text_end()) - self.read
        } else {
            1
        }
    }

    /// Answers with a fixed text instead of sampling, skipping the pieces that another provider has
    /// sent.
    pub(super) fn answer_with(&mut self, text: &str, sent: usize) {
        let pieces = (0..).map(TokenId).zip(text.as_bytes().chunks(PIECE_BYTES));
        self.end_with(pieces, sent);
    }

    /// Ends the answer with the token `end` and this text. The resume log has one `end` for each
    /// piece that another provider has sent.
    pub(super) fn finish_with(&mut self, text: &[u8], end: i32, sent: usize) {
        let pieces = std::iter::repeat(TokenId(end.unsigned_abs()));
        self.end_with(pieces.zip(text.chunks(PIECE_BYTES)), sent);
    }

    fn end_with<'a>(&mut self, pieces: impl Iterator<Item = (TokenId, &'a [u8])>, sent: usize) {
        let pieces = pieces.skip(sent).map(|(id, bytes)| {
            Drawn::Token(TokenPiece {
                id,
                bytes: bytes.to_vec().into(),
            })
        });
        self.drawn.extend(pieces);
        self.over = Some(Drawn::End(EndReason::Stop));
    }

    /// Answers with the prompt's token ids.
    pub(super) fn answer_with_prompt(&mut self, sent: usize) {
        let numbers = self.tokens[..self.prompt].iter();
        // Images have no token ids.
        let text: String = numbers
            .map(|token| format!("{}\n", token.max(&0)))
            .collect();
        self.answer_with(&text, sent);
    }

    /// The next token's position in the answer.
    pub(super) fn position(&self) -> u32 {
        narrow(self.tokens.len() - self.prompt)
    }
}

/// An embedding with a thousand dimensions spans several pieces.
const PIECE_BYTES: usize = messages::limits::TOKEN_BYTES_MAX;
/// How many tokens may be sampled ahead of demand. This hides the round trip to the worker, and
/// wastes only a few tokens on cancellation.
const AHEAD_MAX: usize = 4;

#[cfg(test)]
pub(super) mod tests {
    use super::super::serve::tests::job;
    use super::*;
    use messages::ModelId;

    /// A job with the given numbers of prompt and resumed tokens.
    pub(crate) fn running(n: u64, prompt: usize, resumed: usize) -> Running {
        let asked = Asked {
            tokens: vec![0; prompt],
            ..Asked::default()
        };
        let mut running = Running::new(&job(ModelId([0; 32]), n), asked, n);
        running.tokens.resize(prompt + resumed, 0);
        running
    }

    fn parts(prompt: usize, resumed: usize, read: usize) -> Vec<usize> {
        let mut job = running(1, prompt, resumed);
        job.read = read;
        let mut found = Vec::new();
        while job.pending() > 0 {
            let part = job.exact_part(4);
            found.push(part);
            job.read += part;
        }
        found
    }

    #[test]
    fn exact_prefill_aligns_chunks_and_isolates_last_token() {
        assert_eq!(parts(10, 0, 0), [4, 4, 1, 1]);
        assert_eq!(parts(10, 0, 4), [4, 1, 1], "as if it had been read here");
        assert_eq!(parts(9, 0, 0), [4, 4, 1]);
        assert_eq!(parts(1, 0, 0), [1]);
    }

    #[test]
    fn replays_resumed_tokens_one_at_a_time() {
        assert_eq!(parts(6, 3, 0), [4, 1, 1, 1, 1, 1]);
        assert_eq!(running(1, 6, 3).position(), 3);
    }

    #[test]
    fn take_drains_queue_then_repeats_final_result() {
        let mut job = running(1, 2, 0);
        assert_eq!(job.take(), Drawn::Later);
        job.drawn.push_back(Drawn::End(EndReason::Stop));
        job.end = 2;
        job.end_if_full();
        assert_eq!(job.take(), Drawn::End(EndReason::Stop));
        assert_eq!(job.take(), Drawn::End(EndReason::Length));
        assert_eq!(job.take(), Drawn::End(EndReason::Length));
    }

    #[test]
    fn fixed_answer_skips_pieces_already_sent() {
        let text = "0123456789".repeat(300);
        let mut read = String::new();
        for sent in 0..3 {
            let mut job = running(1, 2, 0);
            job.answer_with(&text, sent);
            let Drawn::Token(piece) = job.take() else {
                panic!("no piece")
            };
            assert_eq!(piece.id, TokenId(sent as u32));
            read.push_str(std::str::from_utf8(&piece.bytes).unwrap());
        }
        assert_eq!(read, text);
        let mut job = running(1, 2, 0);
        job.answer_with(&text, 3);
        assert_eq!(job.take(), Drawn::End(EndReason::Stop));
    }

    #[test]
    fn pauses_when_output_is_not_consumed() {
        let mut job = running(1, 2, 0);
        for _ in 0..AHEAD_MAX {
            assert!(job.pending() > 0);
            job.drawn.push_back(Drawn::Later);
        }
        assert_eq!(job.pending(), 0);
    }
}
