//! One job: its tokens, how many of them are read, and what was drawn.

use super::budget::Budget;
use super::calls::Calls;
use super::form::Held;
use super::llama::narrow;
use super::no_calls::NoCalls;
use super::reader::Reader;
use super::schema_or_call::SchemaOrCall;
use super::sight::{Pictures, Shown};
use super::speculation::TextKind;
use super::transcript::Turn;
use crate::sampling::{Biases, Draw};
use messages::ports::engine::Drawn;
use messages::wire::cache::{Follow, TOKENS_MIN};
use messages::{Digest, EndReason, Job, Output, Prompt, RequestId, TokenId, TokenPiece};
use std::collections::VecDeque;

/// The tokens that the model is to continue.
#[derive(Debug, Default)]
pub(super) struct Asked {
    pub(super) tokens: Vec<i32>,
    pub(super) pictures: Pictures,
    /// Whether they end where the model's thoughts begin.
    pub(super) thinks: bool,
    pub(super) calls: Option<Calls>,
    /// Whether the model was not trained to make several calls in one message: it would guess the
    /// results of the first one.
    pub(super) calls_singly: bool,
    /// Set if the answer may call none of the tools.
    pub(super) no_calls: Option<NoCalls>,
    /// Whether they are a transcript, with which the model would go on beyond its own turn.
    pub(super) is_transcript: bool,
    /// Whether they end within the answer.
    pub(super) goes_on: bool,
}

pub(super) struct Running {
    /// Its sequence, once its prompt is being read.
    pub(super) slot: Option<usize>,
    /// Prompt, resumed and drawn tokens, in order.
    pub(super) tokens: Vec<i32>,
    pub(super) pictures: Pictures,
    /// The number of prompt tokens.
    pub(super) prompt: usize,
    /// The number of prompt tokens that were cached already, until this is reported.
    pub(super) reused: Option<u32>,
    /// The number of tokens in the sequence's cache. At least one more token is always left to
    /// read: the next one is drawn from its logits.
    pub(super) read: usize,
    /// The maximum number of tokens: the requested ones, or those of the context.
    pub(super) end: usize,
    /// The number of tokens at which the requested answer is complete.
    pub(super) wanted: usize,
    pub(super) tenant: Digest,
    pub(super) request: RequestId,
    /// Set if it only fills its sequence, and ends before its last token.
    pub(super) follow: Option<Follow>,
    /// Whether it waits for its cache from another computer.
    pub(super) is_held_for_copy: bool,
    /// Whether that cache may still come, while it waits or reads.
    pub(super) expects_copy: bool,
    /// Whether the worker knows that its cache is worth a copy.
    is_announced: bool,
    /// How its first token is drawn.
    pub(super) draw: Draw,
    /// The changes to the likelihood of tokens; nothing if there are none.
    pub(super) biases: Option<Biases>,
    /// The constraint of its answer; nothing if it is free.
    pub(super) form: Option<Held>,
    /// Set until the answer has chosen between its schema and a call.
    pub(super) schema_or_call: Option<SchemaOrCall>,
    pub(super) budget: Option<Budget>,
    /// The special tokens whose names the client's stop strings have.
    pub(super) stop_tokens: Vec<i32>,
    pub(super) output: Output,
    /// Whether the prompt is a chat's: its answer begins without the vocabulary's own blank, unless
    /// it continues a begun answer.
    pub(super) chat: bool,
    pub(super) goes_on: bool,
    /// Selects the part of its answer that the client sees.
    pub(super) reader: Reader,
    /// Extracts calls from its answer, if the model has its own format for them.
    pub(super) calls: Option<Calls>,
    /// Set if its answer may call none of the tools.
    pub(super) no_calls: Option<NoCalls>,
    /// Finds the end of its answer, if the model does not mark it.
    pub(super) turn: Option<Turn>,
    /// Whether its prompt ends where the model's thoughts begin.
    pub(super) thinks: bool,
    /// Its number in the order in which jobs began.
    pub(super) order: u64,
    /// The number of the computation that served it last.
    pub(super) served: u64,
    /// Whether a step has asked for it.
    pub(super) asked: bool,
    /// Whether it lost its cells to an older job: it waits until another one ends.
    pub(super) waits: bool,
    /// A computation reads its prompt no further than this number of tokens: there another prompt
    /// differs, which waits to copy what is read.
    pub(super) lends_at: usize,
    /// The numbers of tokens at which its sequence gets a checkpoint, in order.
    pub(super) checkpoints: Vec<usize>,
    /// The tokens of its prompt that another job has read so far, while it waits to copy them.
    pub(super) read_for_it: usize,
    /// The last progress that was reported.
    reported: Option<usize>,
    pub(super) text_kind: TextKind,
    /// The key of the state on its way from the disk that it waits for.
    pub(super) awaits: Option<u64>,
    /// Results that no step has taken yet.
    pub(super) drawn: VecDeque<Drawn>,
    /// The result of every step after those.
    pub(super) over: Option<Drawn>,
}

impl Running {
    /// Creates a job whose prompt has these tokens.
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

    /// The number of tokens to read before the next one is drawn; 0 if there is nothing to compute
    /// now.
    pub(super) fn pending(&self) -> usize {
        let waits = self.waits || self.is_held_for_copy;
        if self.over.is_some() || waits || self.drawn.len() >= AHEAD_MAX {
            return 0;
        }
        (self.tokens.len() - self.read).saturating_sub(self.follow.is_some().into())
    }

    /// Whether its computations must be short. A long one would hold up its answer, its copy, or a
    /// job that displaces it as a standby.
    pub(super) fn needs_short_steps(&self) -> bool {
        self.is_answering() || self.expects_copy || self.follow == Some(Follow::Standby)
    }

    /// Ends a follower that has read all that it can.
    pub(super) fn end_if_followed(&mut self) {
        if self.follow.is_some() && self.read + 1 >= self.tokens.len() {
            self.over.get_or_insert(Drawn::End(EndReason::Length));
        }
    }

    /// Whether its cache has just become worth a copy.
    pub(super) fn take_keeps(&mut self) -> bool {
        let is_worth = self.follow.is_none() && self.read >= TOKENS_MIN as usize;
        is_worth && !std::mem::replace(&mut self.is_announced, true)
    }

    /// The number of tokens of its prompt that one computation may read.
    pub(super) fn prompt_part(&self) -> usize {
        let end = self.lends_at.min(self.text_end());
        self.pending().min(end.saturating_sub(self.read))
    }

    /// The index of the next picture's first token, which no computation of text passes.
    fn text_end(&self) -> usize {
        let next = self.pictures.next(self.read);
        next.map_or(usize::MAX, |picture| picture.at)
    }

    /// The picture that is to be read next, if that is no text.
    pub(super) fn picture(&self) -> Option<&Shown> {
        let next = self.pictures.next(self.read);
        next.filter(|picture| picture.at == self.read && self.pending() > 0)
    }

    /// Makes its sequence hold so many tokens, or all before the picture that this would cut.
    /// `change` gets their number of positions, and returns it, or 0 if the sequence is empty then.
    pub(super) fn set_read(&mut self, count: usize, change: impl FnOnce(usize) -> usize) {
        let count = self.pictures.whole(count);
        let is_kept = change(self.pictures.position(count)) > 0;
        self.read = if is_kept { count } else { 0 };
    }

    /// How much of its prompt is read, if that is news and more of it is left.
    pub(super) fn take_progress(&mut self) -> Option<u32> {
        let read = self.read.max(self.read_for_it);
        let is_reading = self.over.is_none() && self.awaits.is_none() && !self.is_decoding();
        (is_reading && self.reported.replace(read) != Some(read)).then(|| narrow(read))
    }

    /// Whether a form constrains the next token of the answer itself.
    pub(super) fn is_held(&self) -> bool {
        self.schema_or_call.is_some() || self.form.as_ref().is_some_and(Held::holds)
    }

    /// Whether only the last token is unread.
    pub(super) fn is_decoding(&self) -> bool {
        self.tokens.len() - self.read == 1
    }

    /// Whether its answer is being generated, though some tokens may be ahead of its client.
    pub(super) fn is_answering(&self) -> bool {
        self.slot.is_some() && self.over.is_none() && !self.waits && self.is_decoding()
    }

    /// Whether there is a result for a step.
    pub(super) fn has_new(&self) -> bool {
        !self.drawn.is_empty() || self.over.is_some()
    }

    /// Takes the result for a step.
    pub(super) fn take(&mut self) -> Drawn {
        let drawn = self.drawn.pop_front().or_else(|| self.over.clone());
        drawn.unwrap_or(Drawn::Later)
    }

    /// Whether it has all requested tokens. If only the context is full, a provider with a longer
    /// one continues.
    pub(super) const fn has_all(&self) -> bool {
        self.tokens.len() >= self.wanted
    }

    /// Ends it if there is no room for another token.
    pub(super) fn end_if_full(&mut self) {
        if self.tokens.len() >= self.end && self.over.is_none() {
            self.over = Some(Drawn::End(EndReason::Length));
        }
    }

    /// The number of tokens that the next computation may read, if each job is computed alone and
    /// its results never depend on how an answer was spread over providers. A prompt is cut at
    /// multiples of `chunk`, its last token is read alone, and resumed tokens are read as they were
    /// drawn, one by one.
    pub(super) fn exact_part(&self, chunk: usize) -> usize {
        let prompt_end = self.prompt.saturating_sub(1);
        if self.read < prompt_end {
            let end = (self.read / chunk + 1) * chunk;
            end.min(prompt_end).min(self.text_end()) - self.read
        } else {
            1
        }
    }

    /// Sets the answer to this text, for which no token was drawn. The pieces that another provider
    /// has sent already are skipped.
    pub(super) fn answer_with(&mut self, text: &str, sent: usize) {
        let pieces = (0..).map(TokenId).zip(text.as_bytes().chunks(PIECE_BYTES));
        self.end_with(pieces, sent);
    }

    /// Ends the answer with the token `end` and this text. Another provider may have sent some of
    /// its pieces: the resume log has `end` once for each.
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

    /// Sets the answer to the prompt's own tokens.
    pub(super) fn answer_with_prompt(&mut self, sent: usize) {
        let numbers = self.tokens[..self.prompt].iter();
        // A picture has no tokens of the vocabulary.
        let text: String = numbers
            .map(|token| format!("{}\n", token.max(&0)))
            .collect();
        self.answer_with(&text, sent);
    }

    /// The position in the answer of the next token.
    pub(super) fn position(&self) -> u32 {
        narrow(self.tokens.len() - self.prompt)
    }
}

/// A vector of a thousand numbers takes several such pieces.
const PIECE_BYTES: usize = messages::limits::TOKEN_BYTES_MAX;
/// Tokens that are drawn before a step asks for them. This hides the round trip to the worker, and
/// a cancelled answer wastes a few tokens at most.
const AHEAD_MAX: usize = 4;

#[cfg(test)]
pub(super) mod tests {
    use super::super::serve::tests::job;
    use super::*;
    use messages::ModelId;

    /// A job whose prompt has so many tokens, followed by so many resumed ones.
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
    fn a_prompt_is_cut_at_multiples_and_its_last_token_is_read_alone() {
        assert_eq!(parts(10, 0, 0), [4, 4, 1, 1]);
        assert_eq!(parts(10, 0, 4), [4, 1, 1], "as if it had been read here");
        assert_eq!(parts(9, 0, 0), [4, 4, 1]);
        assert_eq!(parts(1, 0, 0), [1]);
    }

    #[test]
    fn resumed_tokens_are_read_as_they_were_drawn() {
        assert_eq!(parts(6, 3, 0), [4, 1, 1, 1, 1, 1]);
        assert_eq!(running(1, 6, 3).position(), 3);
    }

    #[test]
    fn a_step_is_told_each_token_once_then_the_end() {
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
    fn a_text_that_is_no_models_comes_in_pieces_that_another_provider_goes_on_with() {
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
    fn a_job_that_nobody_steps_is_not_computed_for_ever() {
        let mut job = running(1, 2, 0);
        for _ in 0..AHEAD_MAX {
            assert!(job.pending() > 0);
            job.drawn.push_back(Drawn::Later);
        }
        assert_eq!(job.pending(), 0);
    }
}
