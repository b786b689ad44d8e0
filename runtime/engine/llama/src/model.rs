//! One loaded model: its sequences, its computations, its answers.

mod controls;
mod moves;

use super::budget::Budget;
use super::calls::{Arguments, written};
use super::chat::Chat;
use super::form::{Forms, Held};
use super::heartbeat::now;
use super::job::Running;
use super::llama::{Fault, Llama, Place, Vocabulary, Weights, alone, narrow, pick, wide};
use super::no_calls::NoCalls;
use super::overlap::{self, Pieces};
use super::plan::{self, Pace, Parts};
use super::prompt::Tokenizer;
use super::reader::{self, Next};
use super::sequences::Sequences;
use super::speculation::{Guesses, Speculator};
use super::state_format::Format;
use crate::sampling::{Draw, scores};
use data_encoding::BASE64;
use messages::limits::TOKEN_BYTES_MAX;
use messages::ports::engine::Drawn;
use messages::{
    Digest, EndReason, Form, Job, Label, Output, Prompt, Refusal, Sampling, Text, TokenId,
    TokenPiece, Xtc,
};
use models::ipc::protocol::{FromChild, ModelSetup, Placed, Purpose, Setup};
use serde_json::json;
use std::cell::OnceCell;
use std::sync::Arc;

pub(super) struct Model {
    pub(super) tokenizer: Arc<Tokenizer>,
    vocabulary: Vocabulary,
    llama: Llama,
    /// Extracts tool calls from answers.
    chat: Arc<Chat>,
    pub(super) sequences: Sequences,
    /// Nothing if it does not guess.
    speculator: Option<Speculator>,
    pace: Pace,
    /// The number of prompt tokens that are read at once, if each job is computed alone.
    exact: Option<usize>,
    /// The constraints for forms, created at their first use.
    forms: OnceCell<Result<Forms, String>>,
    /// Whether the last computation read a picture: then texts have their turn.
    has_looked: bool,
}

impl Model {
    /// Creates a model from its weights, and lets it draw a token as a test.
    pub(super) fn new(
        mut weights: Weights,
        setup: &ModelSetup,
        all: &Setup,
        chat: &Arc<Chat>,
    ) -> Result<Self, String> {
        let vocabulary = weights.vocabulary();
        let sight = weights.sight.take();
        let mut llama = Llama::new(weights, setup)?;
        llama.placed.sees = sight.is_some();
        let mut tokenizer = Tokenizer::new(vocabulary, setup, llama.placed.room.context, chat)?;
        tokenizer.sight = sight;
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

    /// How many tokens it has guessed, and how many of them were right.
    pub(super) fn guessed(&self) -> Option<(u64, u64)> {
        self.speculator.as_ref().map(Speculator::counts)
    }

    /// Refuses a job of a kind that the model is not made for.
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

    pub(super) fn hold(&self, form: &Form) -> Result<Option<Held>, Refusal> {
        if *form == Form::Free {
            return Ok(None);
        }
        self.forms()?.hold(form)
    }

    fn forms(&self) -> Result<&Forms, Refusal> {
        let forms = self.forms.get_or_init(|| Forms::new(&self.tokenizer));
        forms.as_ref().map_err(failed)
    }

    /// Runs one computation for the jobs that need it: reads some of their tokens, and draws the
    /// next token of each job whose tokens are all read. Returns whether any job needed it.
    /// `answers`: whether any model has running answers, which wait for this computation.
    pub(super) fn compute(&mut self, jobs: &mut [&mut Running], turn: u64, answers: bool) -> bool {
        if self.tokenizer.purpose.pools() {
            return self.pool(jobs);
        }
        self.sequences.assign(&mut self.llama, jobs);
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
                // A guess must not evict anything.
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

    /// Reads the next picture of the oldest job that has come to one. Returns whether there is one.
    fn look(&mut self, jobs: &mut [&mut Running], turn: u64) -> bool {
        let due = jobs.iter().enumerate();
        let due = due.filter_map(|(at, job)| Some((job.order, at, job.slot?, job.picture()?)));
        let next = due.min_by_key(|(order, ..)| *order);
        let (Some((_, at, slot, picture)), Some(sight)) = (next, &self.tokenizer.sight) else {
            return false;
        };
        let (read, tokens) = (jobs[at].read, picture.size.tokens);
        let position = jobs[at].pictures.position(read);
        match sight.look(picture, &mut self.llama, (slot, position)) {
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

    /// Turns the text of the next job into a vector or a score.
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
        match self.exact {
            Some(chunk) => plan::alone(ready, chunk),
            None => plan::together(ready, self.piece(answers), self.llama.batch_max),
        }
    }

    /// The number of prompt tokens that a computation reads.
    fn piece(&self, answers: bool) -> usize {
        let most = self.llama.partner.as_ref().map(|_| split::PIECE_TOKENS);
        (self.pace.prompt_tokens(answers)).min(most.unwrap_or(usize::MAX))
    }

    /// Has the helpers of a split model begin with these parts and with what follows them. Parts
    /// that have their turn later are taken out. Returns whether it is too late for guesses.
    fn send_ahead(&mut self, jobs: &[&mut Running], parts: &mut Parts, answers: bool) -> bool {
        let pieces = (self.exact).map_or_else(|| Pieces::Even(self.piece(answers)), Pieces::Exact);
        let Some(partner) = &mut self.llama.partner else {
            return false;
        };
        // Tokens that find no room would have to be taken back.
        let holding = jobs.iter().filter(|job| job.slot.is_some());
        let cells: usize = holding.map(|job| job.tokens.len()).sum();
        if cells <= wide(self.llama.placed.room.cells) {
            let groups = overlap::take_groups(jobs, parts, partner.count);
            // A running answer would wait behind the pieces of a prompt.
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

    /// Guesses how the answer of each part continues. There are no guesses beside a prompt, which
    /// fills the batch anyway.
    fn guess(&mut self, jobs: &[&mut Running], parts: &Parts, may_guess: bool) -> Vec<Guesses> {
        let jobs: Vec<&Running> = parts.iter().map(|(at, _)| &*jobs[*at]).collect();
        // A guess would be in the state of a prompt that is kept.
        let are_answers = (jobs.iter()).all(|job| job.is_decoding() && job.read >= job.prompt);
        let free = self.llama.batch_max.saturating_sub(parts.len());
        match &mut self.speculator {
            Some(speculator) if may_guess && are_answers => speculator.guess(&jobs, free),
            Some(_) | None => Vec::new(),
        }
    }

    /// Records what was read, and draws.
    fn took(&mut self, jobs: &mut [&mut Running], parts: &Parts, guesses: &[Guesses], turn: u64) {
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

    /// Draws the next token from a row's logits, and one more after each guess that was right.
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

    /// Draws the next token from a row's logits; nothing if the answer has ended.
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
        if position == 0 && job.thinks && bytes.len() + reader::OPEN.len() <= TOKEN_BYTES_MAX {
            bytes.splice(0..0, reader::OPEN.iter().copied());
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

    /// The text that is added at the end of an answer: calls in the general format, or the text
    /// that was held back as a possible call. `is_whole`: the model has ended the answer.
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

    /// The text of the model's tokens, including the names of these special tokens.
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

    /// Whether a token may come next in a part of the answer that no form covers. The model's
    /// thoughts do not end an answer that has a form, and a message's header calls an offered tool.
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

    /// Whether a token may come next in an answer that may call no tool.
    fn begins_no_call(&self, job: &Running, no_calls: &NoCalls, token: i32) -> bool {
        let marks = &self.tokenizer.marks;
        if self.vocabulary.ends(token) {
            // A model whose messages have headers ends a call like this.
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

    /// Whether the next token belongs to the answer itself, and not to the model's thoughts.
    fn is_answer(&self, job: &Running, token: i32) -> bool {
        match job.reader.next(&self.tokenizer.marks) {
            _ if !job.chat => true,
            Next::Answer => true,
            Next::Thoughts => false,
            // Only special tokens begin thoughts.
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

    /// Passes a token through the job's form, its reader and its parser of calls.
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
            // A form that does not allow a call begins after it.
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
            // This is the required call, if one was required.
            job.form = None;
        }
        text
    }

    /// Constrains the arguments of a call to their schema, from their beginning to their end.
    fn hold_arguments(&self, job: &mut Running) {
        let Some(calls) = &mut job.calls else { return };
        match calls.arguments() {
            Some(Arguments::Begin(Some(tool), begun)) => {
                let none = json!({ "type": "object", "properties": {} });
                let schema = tool.get("parameters").unwrap_or(&none);
                // Without this form, only the template defines the format of a call.
                job.form = self.forms().ok().and_then(|it| it.hold_arguments(schema));
                if let Some(form) = &mut job.form {
                    form.take_text(&begun);
                }
            }
            Some(Arguments::Begin(None, _) | Arguments::End) => job.form = None,
            None => {}
        }
    }

    /// A line with the likelihood of a token, and of its alternatives.
    fn scored(&self, row: usize, id: i32, text: &[u8], most: usize) -> Vec<u8> {
        let logits = self.llama.logits(row);
        let (score, others) = scores(&logits, id.unsigned_abs(), most);
        let entry = |text: &[u8], score: f64| format!("{}:{score:.5}", BASE64.encode(text));
        let mut line = entry(text, score);
        for (id, score) in others {
            let text = self.vocabulary.piece(id.cast_signed(), false);
            let entry = entry(&text, score);
            // The alternatives that do not fit are the least likely ones.
            if line.len() + entry.len() + 2 > TOKEN_BYTES_MAX {
                break;
            }
            line.push(' ');
            line.push_str(&entry);
        }
        line.push('\n');
        line.into_bytes()
    }

    /// Frees the cells of an idle sequence, or else of the youngest job, which continues after
    /// another one has ended. Returns whether any were freed.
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

    /// Continues an answer that another provider has begun, as if its tokens had been drawn here.
    pub(super) fn resume(&self, running: &mut Running, job: &Job) -> Result<(), Refusal> {
        let all = 0..self.vocabulary.count();
        let of = |id: &TokenId| i32::try_from(id.0).ok().filter(|id| all.contains(id));
        let tokens: Option<Vec<i32>> = job.resume.iter().map(of).collect();
        // The first provider had another vocabulary, although the model's id is the same.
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
        // There is an end token for each piece of the end that was sent.
        if let Some(end) = ends.first() {
            let rest = self.rest(running, true);
            running.finish_with(&rest, *end, ends.len());
        }
        Ok(())
    }

    /// Takes a job's sequence back.
    pub(super) fn release(&mut self, job: &Running) {
        if let Some(speculator) = self.speculator.as_mut().filter(|_| job.slot.is_some()) {
            speculator.release(job);
        }
        self.sequences.release(&mut self.llama, job);
    }

    /// Hands all conversations to the parent.
    pub(super) fn export(&mut self, send: impl FnMut(FromChild)) {
        self.sequences.export(&mut self.llama, send);
    }

    /// More of the JSON of a call that a job holds back, if it is time to look for that.
    pub(super) fn preview(&self, job: &mut Running) -> Option<Text> {
        let calls = job
            .calls
            .as_mut()
            .filter(|it| it.is_long() && it.preview.is_due(now()))?;
        // A provider that takes over may draw other tokens than those that were not sent yet.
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

/// The batch of these parts. The last token of a part has logits if it is the job's last one, and
/// so has each guess.
fn places(jobs: &[&mut Running], parts: &Parts, guesses: &[Guesses]) -> Vec<Place> {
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
        places.extend(tokens.enumerate().map(|(at, token)| Place {
            token: *token,
            slot,
            position: first + at,
            wanted: job.read + at + 1 >= job.tokens.len(),
        }));
    }
    places
}

/// Reads texts of several lengths. A GPU's driver compiles other programs for each length at its
/// first use. That takes seconds, and no request should wait for it.
pub(super) fn warm_up(llama: &mut Llama, token: i32) -> Result<(), String> {
    let most = llama.batch_max.min(wide(llama.placed.room.context));
    for length in WARM_UP.map(|length| length.min(most)) {
        let read = llama.decode(&alone(&vec![token; length], false));
        llama.keep(0, 0);
        match read {
            // A context of few tokens has no room for a long text.
            Ok(()) | Err(Fault::Full) => {}
            Err(Fault::Failed(why)) => return Err(why),
        }
    }
    Ok(())
}

/// Computes one token with the whole model, so that Ready is only sent if the model works. The
/// token stays in the first sequence.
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
    Refusal::EngineFailed(Label::truncated(why.as_ref()))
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
/// Numbers of tokens: llama.cpp's back ends have separate programs for some, for dozens and for
/// hundreds at once.
const WARM_UP: [usize; 3] = [16, 64, 512];
/// The number of prompt tokens that are read at once if results are exact: all providers must cut
/// prompts alike.
const EXACT_CHUNK: usize = 128;
