//! Runs batches on one loaded model and samples its answers.

mod controls;
mod moves;
mod sharing;

use super::batching::{self, Pace, Parts};
use super::budget::Budget;
use super::calls::{Arguments, written};
use super::chat::Chat;
use super::grammar::{GrammarFactory, GrammarMatcher};
use super::heartbeat::now;
use super::job::Running;
use super::llama::{BatchToken, Fault, Llama, Vocabulary, Weights, alone, narrow, pick, wide};
use super::no_calls::NoCalls;
use super::overlap::{self, Pieces};
use super::prompt::Tokenizer;
use super::reasoning::{self, Next};
use super::sequences::Sequences;
use super::speculation::{Drafts, Speculator};
use super::state_format::Format;
use crate::sampling::{Draw, scores};
use data_encoding::BASE64;
use messages::limits::TOKEN_BYTES_MAX;
use messages::ports::engine::Drawn;
use messages::unserved::EngineError;
use messages::{
    Constraint, Digest, EndReason, Job, Label, Output, Prompt, Refusal, Sampling, Text, TokenId,
    TokenPiece, Xtc,
};
use models::ipc::protocol::{FromChild, ModelSetup, Placed, Purpose, Setup};
use serde_json::json;
pub(crate) use sharing::{Outcome, Shared};
use std::cell::OnceCell;
use std::sync::Arc;

pub(super) struct Model {
    pub(super) tokenizer: Arc<Tokenizer>,
    vocabulary: Vocabulary,
    llama: Llama,
    /// Extracts tool calls from answers.
    chat: Arc<Chat>,
    pub(super) sequences: Sequences,
    /// `None` if speculative decoding is off.
    speculator: Option<Speculator>,
    pace: Pace,
    /// The prefill chunk size in exact mode, where each job runs alone.
    exact: Option<usize>,
    /// The grammar engine, created on first use.
    forms: OnceCell<Result<GrammarFactory, String>>,
    /// Whether the last batch was an image, in which case text goes next.
    has_looked: bool,
    support: sharing::Support,
    origins: sharing::Origins,
}

impl Model {
    /// Creates a model from its weights and runs a smoke test.
    pub(super) fn new(
        mut weights: Weights,
        setup: &ModelSetup,
        all: &Setup,
        chat: &Arc<Chat>,
    ) -> Result<Self, String> {
        let vocabulary = weights.vocabulary();
        let vision = weights.vision.take();
        let mut llama = Llama::new(weights, setup)?;
        llama.placed.sees = vision.is_some();
        let mut tokenizer = Tokenizer::new(vocabulary, setup, llama.placed.room.context, chat)?;
        tokenizer.vision = vision;
        let mut format = None;
        match setup.purpose {
            Purpose::Embed => drop(llama.embed(&vocabulary.tokenize_whole("hello"))?),
            Purpose::Rerank => drop(llama.score(&vocabulary.tokenize_whole("hello"))?),
            Purpose::Generate => {
                let first = vocabulary.first().unwrap_or(0);
                if llama.placed.layers > 0 {
                    warm_up(&mut llama, first)?;
                }
                probe(&mut llama, first)?;
                format = Format::of(&mut llama, setup, all);
                llama.keep(0, 0);
            }
        }
        let chunk = usize::try_from(all.chunk).unwrap_or(1).max(1);
        let exact = setup.run.exact.then_some(chunk.min(EXACT_CHUNK));
        let sequences = Sequences::new(&llama, setup, all, exact, format);
        let speculator = Speculator::new(&mut llama, setup, all);
        let pace = Pace::of(llama.batch_max, llama.placed.layers > 0);
        Ok(Self {
            support: sharing::Support::of(&llama, all, setup.run.exact),
            origins: sharing::Origins::new(&super::gpus::build_with_driver(&all.gpus)),
            tokenizer: Arc::new(tokenizer),
            vocabulary,
            llama,
            chat: Arc::clone(chat),
            sequences,
            speculator,
            pace,
            exact,
            forms: OnceCell::new(),
            has_looked: false,
        })
    }

    pub(super) const fn placed(&self) -> Placed {
        self.llama.placed
    }

    pub(super) const fn is_split(&self) -> bool {
        self.llama.partner.is_some()
    }

    /// The numbers of drafted and accepted tokens.
    pub(super) fn guessed(&self) -> Option<(u64, u64)> {
        self.speculator.as_ref().map(Speculator::counts)
    }

    /// Rejects a job whose output type the model does not support.
    pub(super) fn takes(&self, job: &Job) -> Result<(), Refusal> {
        let is_pair = matches!(job.prompt, Prompt::Pair { .. });
        let why = match (self.tokenizer.purpose, job.options.output) {
            (_, Output::Tokens)
            | (Purpose::Embed, Output::Embedding)
            | (Purpose::Generate, Output::Text | Output::Scores(_)) => return Ok(()),
            (Purpose::Rerank, Output::Relevance) if is_pair => return Ok(()),
            (_, Output::Words) => NO_SPEECH,
            (Purpose::Rerank, _) => ONLY_SCORES,
            (_, Output::Relevance) => NO_SCORES,
            (Purpose::Embed, Output::Text | Output::Scores(_)) => NO_TEXT,
            (Purpose::Generate, Output::Embedding) => NO_VECTOR,
        };
        Err(unsupported(why))
    }

    pub(super) fn hold(&self, form: &Constraint) -> Result<Option<GrammarMatcher>, Refusal> {
        if *form == Constraint::Free {
            return Ok(None);
        }
        self.forms()?.hold(form)
    }

    fn forms(&self) -> Result<&GrammarFactory, Refusal> {
        let forms = self
            .forms
            .get_or_init(|| GrammarFactory::new(&self.tokenizer));
        forms.as_ref().map_err(failed)
    }

    /// Runs one batch and samples a token for each job whose input is fully evaluated. Returns
    /// whether there was any work. `answers`: whether any model has running answers that this batch
    /// delays.
    pub(super) fn compute(&mut self, jobs: &mut [&mut Running], turn: u64, answers: bool) -> bool {
        if self.tokenizer.purpose.pools() {
            return self.pool(jobs);
        }
        self.sequences.assign(&mut self.llama, jobs);
        if let Some(has_computed) = self.compute_shared(jobs, turn, answers) {
            return has_computed;
        }
        if self.llama.partner.is_some() || jobs.iter().any(|job| job.picture().is_some()) {
            self.sequences.reserve(&mut self.llama, jobs);
        }
        if !std::mem::take(&mut self.has_looked) && self.look(jobs, turn) {
            return true;
        }
        let mut may_guess = true;
        loop {
            let mut parts = self.plan(jobs, answers);
            if parts.is_empty() {
                return self.look(jobs, turn);
            }
            may_guess &= !self.send_ahead(jobs, &mut parts, answers);
            let guesses = self.guess(jobs, &parts, may_guess);
            let places = places(jobs, &parts, &guesses);
            let begin = now();
            match self.llama.decode(&places) {
                Ok(()) => {
                    let decoded = begin.elapsed();
                    self.took(jobs, &parts, &guesses, turn);
                    match self.speculator.as_mut().filter(|_| !guesses.is_empty()) {
                        Some(speculator) => speculator.on_step(&guesses, begin.elapsed()),
                        None => self.pace.learn(places.len(), decoded),
                    }
                    return true;
                }
                // Draft tokens must not cause evictions.
                Err(Fault::Full) if guesses.iter().any(|it| !it.sent.is_empty()) => {
                    may_guess = false;
                }
                Err(Fault::Full) if self.make_room(jobs) => {}
                Err(fault) => {
                    let why = failed(fault.to_string());
                    for (at, _) in parts {
                        jobs[at].over = Some(Drawn::Failed(why.clone()));
                    }
                    return true;
                }
            }
        }
    }

    /// Evaluates the next image of the oldest job that has reached one. Returns whether there was
    /// one.
    fn look(&mut self, jobs: &mut [&mut Running], turn: u64) -> bool {
        let due = jobs
            .iter()
            .enumerate()
            .filter(|it| it.1.assignment.is_none());
        let due = due.filter_map(|(at, job)| Some((job.order, at, job.slot?, job.picture()?)));
        let next = due.min_by_key(|(order, ..)| *order);
        let (Some((_, at, slot, picture)), Some(vision)) = (next, &self.tokenizer.vision) else {
            return false;
        };
        let (read, tokens) = (jobs[at].read, picture.size.tokens);
        let position = jobs[at].pictures.position(read);
        match vision.look(picture, &mut self.llama, (slot, position)) {
            Ok(()) => {
                let job = &mut *jobs[at];
                (job.read, job.served) = (read + tokens, turn);
                self.sequences.on_read(&mut self.llama, job);
            }
            Err(fault) => {
                jobs[at].set_read(read, |positions| self.llama.keep(slot, positions));
                if fault != Fault::Full || !self.make_room(jobs) {
                    jobs[at].over = Some(Drawn::Failed(failed(fault.to_string())));
                }
            }
        }
        self.has_looked = true;
        true
    }

    /// Computes the next job's embedding or reranking score.
    fn pool(&mut self, jobs: &mut [&mut Running]) -> bool {
        let waiting = jobs.iter_mut().filter(|job| job.over.is_none());
        let Some(job) = waiting.min_by_key(|job| job.order) else {
            return false;
        };
        let sent = job.tokens.split_off(job.prompt).len();
        let answer = if job.output == Output::Relevance {
            self.llama.score(&job.tokens).map(|score| score.to_string())
        } else {
            self.llama.embed(&job.tokens).map(|vector| {
                let bytes: Vec<u8> = vector.into_iter().flat_map(f32::to_le_bytes).collect();
                BASE64.encode(&bytes)
            })
        };
        match answer {
            Ok(text) => job.answer_with(&text, sent),
            Err(why) => job.over = Some(Drawn::Failed(failed(&why))),
        }
        true
    }

    fn plan(&self, jobs: &[&mut Running], answers: bool) -> Parts {
        let ready = jobs.iter().enumerate().map(|(at, job)| (at, &**job));
        let ready = ready.filter(|(_, job)| job.slot.is_some() && job.picture().is_none());
        let ready = ready.filter(|(_, job)| job.assignment.is_none());
        match self.exact {
            Some(chunk) => batching::alone(ready, chunk),
            None => batching::together(ready, self.piece(jobs, answers), self.llama.batch_max),
        }
    }

    /// The number of prompt tokens per batch.
    fn piece(&self, jobs: &[&mut Running], answers: bool) -> usize {
        let most = self.llama.partner.as_ref().map(|_| split::PIECE_TOKENS);
        let tokens = match !answers && jobs.iter().all(|it| it.is_background) {
            true => self.pace.background_tokens(),
            false => self.pace.prompt_tokens(answers),
        };
        tokens.min(most.unwrap_or(usize::MAX))
    }

    /// Sends these parts and the following ones to the helpers early, and removes deferred parts
    /// from `parts`. Returns whether it is too late to add draft tokens.
    fn send_ahead(&mut self, jobs: &[&mut Running], parts: &mut Parts, answers: bool) -> bool {
        let pieces =
            (self.exact).map_or_else(|| Pieces::Even(self.piece(jobs, answers)), Pieces::Exact);
        let Some(partner) = &mut self.llama.partner else {
            return false;
        };
        // Tokens that do not fit in the cache would have to be rolled back.
        let holding = jobs.iter().filter(|job| job.slot.is_some());
        let cells: usize = holding.map(|job| job.tokens.len()).sum();
        if cells <= wide(self.llama.placed.room.cells) {
            let groups = overlap::take_groups(jobs, parts, partner.count);
            // A running answer would queue behind the prefill chunks.
            let reads_alone = !answers && parts.iter().any(|(_, part)| *part > 1);
            if reads_alone || !groups.is_empty() {
                for group in [&*parts].into_iter().chain(&groups) {
                    partner.send_ahead(&places(jobs, group, &[]));
                }
            }
            if reads_alone {
                overlap::send_prompts(partner, jobs, parts, pieces);
            }
        }
        let mut slots = jobs.iter().filter_map(|job| job.slot);
        slots.any(|slot| partner.ahead(slot) > 0)
    }

    /// Drafts tokens for each part. Skipped during prefill, which fills the batch anyway.
    fn guess(&mut self, jobs: &[&mut Running], parts: &Parts, may_guess: bool) -> Vec<Drafts> {
        let jobs: Vec<&Running> = parts.iter().map(|(at, _)| &*jobs[*at]).collect();
        // A draft token would end up in the prompt's saved state.
        let are_answers = (jobs.iter()).all(|job| job.is_decoding() && job.read >= job.prompt);
        let free = self.llama.batch_max.saturating_sub(parts.len());
        match &mut self.speculator {
            Some(speculator) if may_guess && are_answers => speculator.guess(&jobs, free),
            Some(_) | None => Vec::new(),
        }
    }

    /// Advances each job past its evaluated tokens, and samples.
    fn took(&mut self, jobs: &mut [&mut Running], parts: &Parts, guesses: &[Drafts], turn: u64) {
        let mut row = 0;
        for (index, (at, part)) in parts.iter().enumerate() {
            let (job, guesses) = (&mut *jobs[*at], guesses.get(index));
            let (from, sent) = (job.read, guesses.map_or(&[][..], |it| &it.sent));
            job.read += part;
            job.served = turn;
            self.sequences.on_read(&mut self.llama, job);
            if job.read == job.tokens.len() {
                self.answer(job, row + part - 1, sent);
            }
            if let Some(speculator) = &mut self.speculator {
                speculator.on_read(job, (from, row), guesses);
            }
            row += part + sent.len();
        }
    }

    /// Samples the next token, and one more after each accepted draft token.
    fn answer(&mut self, job: &mut Running, row: usize, guess: &[i32]) {
        let mut right = 0;
        loop {
            match self.draw(job, row + right) {
                Ok(Some(token)) => job.drawn.push_back(Drawn::Token(token)),
                Ok(None) => {}
                Err(why) => job.over = Some(Drawn::Failed(why)),
            }
            job.end_if_full();
            match guess.get(right) {
                Some(next) if job.over.is_none() && job.tokens.last() == Some(next) => {
                    job.read += 1;
                    right += 1;
                }
                Some(_) | None => break,
            }
        }
        if let Some(slot) = job.slot.filter(|_| right < guess.len()) {
            job.set_read(job.read, |positions| self.llama.roll_back(slot, positions));
        }
    }

    /// Samples the next token from a row's logits. Returns `None` if the answer has ended.
    fn draw(&self, job: &mut Running, row: usize) -> Result<Option<TokenPiece>, Refusal> {
        let position = job.position();
        let id = self.choose(job, row)?;
        if self.vocabulary.ends(id) {
            let rest = self.rest(job, true);
            job.finish_with(&rest, id, 0);
            return Ok(None);
        }
        let mut bytes = self.add(job, id);
        if job.turn.as_ref().is_some_and(|turn| turn.is_over) {
            job.finish_with(&bytes, id, 0);
            return Ok(None);
        }
        let is_transcript = job.turn.as_ref().is_some_and(|turn| turn.is_transcript);
        let begins_with_blank = self.vocabulary.begins_with_blank() || is_transcript;
        if position == 0
            && job.chat
            && !job.goes_on
            && begins_with_blank
            && bytes.first() == Some(&b' ')
        {
            bytes.remove(0);
        }
        if position == 0 && job.thinks && bytes.len() + reasoning::OPEN.len() <= TOKEN_BYTES_MAX {
            bytes.splice(0..0, reasoning::OPEN.iter().copied());
        }
        if let Output::Scores(most) = job.output {
            bytes = self.scored(row, id, &bytes, usize::from(most));
        } else if job.has_all() {
            let rest = self.rest(job, false);
            // An incomplete call is useless.
            if bytes.len() + rest.len() <= TOKEN_BYTES_MAX {
                bytes.extend(rest);
            }
        }
        Ok(Some(TokenPiece {
            id: TokenId(id.unsigned_abs()),
            bytes: bytes.into(),
        }))
    }

    /// The text that ends an answer: tool calls in the generic format, or text held back as a
    /// possible call. `is_whole`: the model itself ended the answer.
    fn rest(&self, job: &mut Running, is_whole: bool) -> Vec<u8> {
        let Some(mut calls) = job.calls.take() else {
            return job
                .turn
                .take()
                .map(|mut turn| turn.rest())
                .unwrap_or_default();
        };
        let (own, held) = calls.rest();
        if !calls.begun {
            return held;
        }
        let answer = self.spoken(&job.tokens[job.prompt..], &calls.form.names);
        let template = &self.tokenizer.template;
        let mut found = template.calls_in(&answer, is_whole, &calls, &self.chat);
        if found.is_empty() {
            found = calls.look_for(&own);
        }
        if !calls.several {
            found.truncate(1);
        }
        let text = written(&found, is_whole);
        if !text.is_empty() {
            text.into_bytes()
        } else if !is_whole && calls.tool_in(&own).is_some() {
            Vec::new()
        } else {
            held
        }
    }

    /// Detokenises `tokens`, keeping only the special tokens in `names`.
    fn spoken(&self, tokens: &[i32], names: &[String]) -> String {
        let mut text = Vec::new();
        for token in tokens {
            let name = self.name(*token);
            let name = name.filter(|name| names.iter().any(|known| known.as_bytes() == name));
            text.extend(name.unwrap_or_else(|| self.vocabulary.piece(*token, false)));
        }
        String::from_utf8_lossy(&text).into_owned()
    }

    fn choose(&self, job: &mut Running, row: usize) -> Result<i32, Refusal> {
        if let Some(token) = job.budget.as_ref().and_then(Budget::forced) {
            return Ok(token);
        }
        let draw = Draw {
            position: job.position(),
            ..job.draw
        };
        let is_held = job.is_held();
        if job.biases.is_none() && !is_held {
            let first = self.llama.draw(row, draw).map_err(failed)?;
            if self.may_follow(job, first) {
                return Ok(first);
            }
        }
        let mut logits = self.llama.logits(row);
        if let Some(biases) = &job.biases {
            let text = |token| self.vocabulary.piece(token, true);
            biases.apply(&mut logits, &job.tokens, text);
        }
        let pick = |logits: &[f32]| pick(logits, draw).map_err(failed);
        let first = pick(&logits)?;
        if !self.may_follow(job, first) {
            for (token, logit) in (0..).zip(&mut logits) {
                if !self.may_follow(job, token) {
                    *logit = f32::NEG_INFINITY;
                }
            }
            return pick(&logits);
        }
        let is_held = is_held && self.is_answer(job, first);
        if let Some(either) = job.schema_or_call.as_mut().filter(|_| is_held) {
            let text = |token| self.vocabulary.piece(token, true);
            if either.allows(first, &text(first))? {
                return Ok(first);
            }
            either.limit(&mut logits, text)?;
            return pick(&logits);
        }
        let Some(form) = job.form.as_mut().filter(|_| is_held) else {
            return Ok(first);
        };
        // Most tokens are allowed, and checking one is cheaper than checking all.
        if form.allows(first)? {
            return Ok(first);
        }
        form.limit(&mut logits)?;
        pick(&logits)
    }

    /// Whether a token is allowed next, outside any grammar. A constrained answer must not end
    /// during reasoning, and a message header may only name an offered tool.
    fn may_follow(&self, job: &Running, token: i32) -> bool {
        if let Some(no_calls) = &job.no_calls {
            return self.begins_no_call(job, no_calls, token);
        }
        let recipient = job.reader.recipient().zip(job.calls.as_ref());
        if self.vocabulary.ends(token) {
            let is_held = job.is_held();
            let thinks = job.chat && job.reader.next(&self.tokenizer.marks) == Next::Thoughts;
            return recipient.is_none() && !(is_held && thinks);
        }
        let Some((begun, calls)) = recipient else {
            return true;
        };
        let is_text = !self.tokenizer.special.contains(&token);
        let text = is_text.then(|| self.vocabulary.piece(token, false));
        calls.may_name(begun, text.as_deref())
    }

    /// Whether a token is allowed next when tool calls are forbidden.
    fn begins_no_call(&self, job: &Running, no_calls: &NoCalls, token: i32) -> bool {
        let marks = &self.tokenizer.marks;
        if self.vocabulary.ends(token) {
            // In models with message headers, an end token outside the answer ends a tool call.
            return !marks.has_headers() || job.reader.next(marks) == Next::Answer;
        }
        if self.tokenizer.special.contains(&token) {
            return !no_calls.bans(token);
        }
        let text = self.vocabulary.piece(token, false);
        match job.reader.header(marks) {
            Some(begun) => NoCalls::allows_header(begun, &text),
            None => marks.has_headers() || !self.is_answer(job, token) || no_calls.allows(&text),
        }
    }

    /// Whether the next token belongs to the answer rather than the reasoning.
    fn is_answer(&self, job: &Running, token: i32) -> bool {
        match job.reader.next(&self.tokenizer.marks) {
            _ if !job.chat => true,
            Next::Answer => true,
            Next::Thoughts => false,
            // Only special tokens can open a reasoning block.
            Next::Either => self.name(token).is_none_or(|name| {
                let name = String::from_utf8_lossy(&name);
                !self.tokenizer.marks.may_open_thoughts(&name)
            }),
        }
    }

    /// Adds a token to an answer. Returns the text for the client.
    fn add(&self, job: &mut Running, id: i32) -> Vec<u8> {
        let is_answer = self.is_answer(job, id);
        let mut text = self.read(job, id, is_answer);
        self.apply_controls(job, id, is_answer, &mut text);
        text
    }

    /// Passes a token through the job's grammar, reader and tool call parser.
    fn read(&self, job: &mut Running, id: i32, is_answer: bool) -> Vec<u8> {
        let bytes = self.vocabulary.piece(id, false);
        if let Some(form) = job.form.as_mut().filter(|_| is_answer) {
            form.take(id, &bytes);
        }
        if let Some(no_calls) = job.no_calls.as_mut().filter(|_| is_answer) {
            no_calls.take(&bytes);
        }
        if let Some(biases) = &mut job.biases {
            biases.count(id);
        }
        job.tokens.push(id);
        job.text_kind.add(&bytes);
        if !job.chat {
            return bytes;
        }
        let name = self.name(id);
        let marks = &self.tokenizer.marks;
        let mut text = job.reader.text(marks, id, bytes.clone(), name.as_deref());
        let mut is_first = job.reader.take_first();
        if is_first || job.reader.call().is_some() {
            job.schema_or_call = None;
        }
        if let Some(form) = job.form.as_mut().filter(|_| is_first) {
            // If the grammar does not allow the call, it applies only afterwards.
            is_first = !form.holds() || form.allows(id).unwrap_or(false);
            if is_first {
                form.take(id, &bytes);
            }
        }
        let Some(calls) = &mut job.calls else {
            text.extend(bytes.into_iter().filter(|_| is_first));
            return match &mut job.turn {
                Some(turn) if is_answer => turn.text(&text),
                Some(_) | None => text,
            };
        };
        if is_first {
            text.extend(calls.text(&bytes, name.as_deref()));
        } else if is_answer {
            text = calls.text(&text, name.as_deref());
            self.hold_arguments(job);
        } else if let Some(header) = job.reader.call() {
            calls.begin(header);
            // This satisfies any requirement to call a tool.
            job.form = None;
        }
        text
    }

    /// Constrains a call's arguments to the tool's schema.
    fn hold_arguments(&self, job: &mut Running) {
        let Some(calls) = &mut job.calls else { return };
        match calls.arguments() {
            Some(Arguments::Begin(Some(tool), begun)) => {
                let none = json!({ "type": "object", "properties": {} });
                let schema = tool.get("parameters").unwrap_or(&none);
                // Without this grammar, only the template defines the call format.
                job.form = self.forms().ok().and_then(|it| it.hold_arguments(schema));
                if let Some(form) = &mut job.form {
                    form.take_text(&begun);
                }
            }
            Some(Arguments::Begin(None, _) | Arguments::End) => job.form = None,
            None => {}
        }
    }

    /// Formats a line with the log probabilities of a token and its alternatives.
    fn scored(&self, row: usize, id: i32, text: &[u8], most: usize) -> Vec<u8> {
        let logits = self.llama.logits(row);
        let (score, others) = scores(&logits, id.unsigned_abs(), most);
        let entry = |text: &[u8], score: f64| format!("{}:{score:.5}", BASE64.encode(text));
        let mut line = entry(text, score);
        for (id, score) in others {
            let text = self.vocabulary.piece(id.cast_signed(), false);
            let entry = entry(&text, score);
            // Alternatives are sorted, so only the least likely ones are dropped.
            if line.len() + entry.len() + 2 > TOKEN_BYTES_MAX {
                break;
            }
            line.push(' ');
            line.push_str(&entry);
        }
        line.push('\n');
        line.into_bytes()
    }

    /// Evicts an idle sequence, or else preempts the newest job until another one ends. Returns
    /// whether any cells were freed.
    fn make_room(&mut self, jobs: &mut [&mut Running]) -> bool {
        if self.sequences.evict_one(&mut self.llama) {
            return true;
        }
        let holding = jobs.iter_mut();
        let holding = holding.filter(|it| it.slot.is_some() && it.over.is_none());
        let mut holding: Vec<_> = holding.collect();
        holding.sort_by_key(|job| job.order);
        let Some(job) = holding.pop().filter(|_| !holding.is_empty()) else {
            return false;
        };
        self.release(job);
        self.sequences.evict_one(&mut self.llama);
        (job.slot, job.read, job.waits) = (None, 0, true);
        true
    }

    /// The name of a special token.
    fn name(&self, token: i32) -> Option<Vec<u8>> {
        let is_special = self.tokenizer.special.contains(&token);
        is_special.then(|| self.vocabulary.piece(token, true))
    }

    /// Resumes another provider's answer as if its tokens had been sampled here.
    pub(super) fn resume(&self, running: &mut Running, job: &Job) -> Result<(), Refusal> {
        let all = 0..self.vocabulary.count();
        let of = |id: &TokenId| i32::try_from(id.0).ok().filter(|id| all.contains(id));
        let tokens: Option<Vec<i32>> = job.resume.iter().map(of).collect();
        // The first provider had a different vocabulary under the same model id.
        let tokens = tokens.ok_or(Refusal::PromptMismatch)?;
        let end = tokens.iter().position(|id| self.vocabulary.ends(*id));
        let (tokens, ends) = tokens.split_at(end.unwrap_or(tokens.len()));
        let context = wide(self.tokenizer.context);
        if running.prompt + tokens.len() > context {
            return Err(self.tokenizer.exceeded(narrow(running.prompt)));
        }
        running.end = running.end.min(context);
        for id in tokens {
            self.add(running, *id);
        }
        if running.turn.as_ref().is_some_and(|turn| turn.is_over) {
            running.over = Some(Drawn::End(EndReason::Stop));
        }
        // The log has one end token per trailing piece already sent.
        if let Some(end) = ends.first() {
            let rest = self.rest(running, true);
            running.finish_with(&rest, *end, ends.len());
        }
        Ok(())
    }

    pub(super) fn release(&mut self, job: &Running) {
        if let Some(speculator) = self.speculator.as_mut().filter(|_| job.slot.is_some()) {
            speculator.release(job);
        }
        self.sequences.release(&mut self.llama, job);
    }

    /// Sends all cached conversations to the parent.
    pub(super) fn export(&mut self, send: impl FnMut(FromChild)) {
        self.sequences.export(&mut self.llama, send);
    }

    /// The next JSON fragment of a buffered tool call, if a preview is due.
    pub(super) fn preview(&self, job: &mut Running) -> Option<Text> {
        let calls = job
            .calls
            .as_mut()
            .filter(|it| it.is_long() && it.preview.is_due(now()))?;
        // After a failover, tokens not yet sent may be sampled differently.
        let sent = job.tokens.len().saturating_sub(job.drawn.len());
        let answer = self.spoken(job.tokens.get(job.prompt..sent)?, &calls.form.names);
        let begin = now();
        let found = (self.tokenizer.template).calls_in(&answer, false, calls, &self.chat);
        calls
            .preview
            .extend(found.first(), begin, now())
            .map(Text::from)
    }
}

/// Builds the batch. Logits are requested for each job's last token and for all draft tokens.
fn places(jobs: &[&mut Running], parts: &Parts, guesses: &[Drafts]) -> Vec<BatchToken> {
    let mut places = Vec::new();
    for (index, (at, part)) in parts.iter().enumerate() {
        let (job, guess) = (
            &jobs[*at],
            guesses.get(index).map_or(&[][..], |it| &it.sent),
        );
        let Some(slot) = job.slot else { continue };
        let last = (job.read + part).min(job.tokens.len());
        let tokens = job.tokens[job.read..last].iter().chain(guess);
        let first = job.pictures.position(job.read);
        places.extend(tokens.enumerate().map(|(at, token)| BatchToken {
            token: *token,
            slot,
            position: first + at,
            wanted: job.read + at + 1 >= job.tokens.len(),
        }));
    }
    places
}

/// Runs batches of several sizes. GPU drivers compile different kernels for each size on first use,
/// which takes seconds and should not delay a request.
pub(super) fn warm_up(llama: &mut Llama, token: i32) -> Result<(), String> {
    let most = llama.batch_max.min(wide(llama.placed.room.context));
    for length in WARM_UP.map(|length| length.min(most)) {
        let read = llama.decode(&alone(&vec![token; length], false));
        llama.keep(0, 0);
        match read {
            // A small context cannot hold the longer batches.
            Ok(()) | Err(Fault::Full) => {}
            Err(Fault::Failed(why)) => return Err(why),
        }
    }
    Ok(())
}

/// Runs one token through the whole model, so that Ready is only sent if the model works. The token
/// stays in the first sequence.
fn probe(llama: &mut Llama, token: i32) -> Result<(), String> {
    let read = llama.decode(&alone(&[token], true));
    read.map_err(|fault| fault.to_string())?;
    let sampling = Sampling {
        temperature_e6: 0,
        top_p_e6: 0,
        seed: 0,
    };
    let draw = Draw {
        sampling,
        position: 0,
        top_k: 0,
        min_p_e6: None,
        xtc: Xtc::default(),
    };
    llama.draw(0, draw).map(|_| ())
}

pub(super) fn digest(tokens: &[i32]) -> Digest {
    let bytes = tokens.iter().flat_map(|token| token.to_le_bytes());
    let bytes: Vec<u8> = bytes.collect();
    Digest::of("mesh-node llama prompt v1", &[&bytes])
}

pub(super) fn failed(why: impl AsRef<str>) -> Refusal {
    Refusal::EngineFailed(EngineError::new(why.as_ref()))
}

pub(super) fn unsupported(why: impl std::fmt::Display) -> Refusal {
    Refusal::Unsupported(Label::truncated(&why.to_string()))
}

const NO_TEXT: &str =
    "it is an embedding model, which turns text into vectors and cannot write text";
pub(super) const NO_SPEECH: &str = "it cannot transcribe speech. Use a Whisper model";
const ONLY_SCORES: &str = "this model is a reranker. Send a query and documents to /v1/rerank";
const NO_SCORES: &str =
    "this model is not a reranker. Choose one that has `mesh.reranks` in /v1/models";
const NO_VECTOR: &str = "it is not an embedding model, so it cannot return vectors";
/// Batch sizes: llama.cpp's backends use separate kernels for small, medium and large batches.
const WARM_UP: [usize; 3] = [16, 64, 512];
/// The prefill chunk size in exact mode. All providers must split prompts identically.
const EXACT_CHUNK: usize = 128;
