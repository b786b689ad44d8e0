//! The target side of a KV cache copy: fetches pieces, verifies them and passes them to the engine.
//!
//! On any failure the job falls back to prefill. `race.rs` holds the policy.

use crate::InferenceWorker;
use crate::race::{Runner, Window, head_start, is_late, reading_wins};
use crate::transfer::{Incoming, is_intact};
use kernel::Outbox;
use messages::ports::cache::{Command, Event, Wanted};
use messages::ports::{engine, transport};
use messages::wire::cache::{Answer, Part, Question, Source, Span};
use messages::wire::{Copied, JobReply, Keeps};
use messages::{JobId, Message, Micros, ModelId, Mono, NodeId, Now};
use serde::{Deserialize, Serialize};

/// One job's KV cache copy.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Import {
    source: Source,
    model: ModelId,
    wanted: Wanted,
    began: Mono,
    /// When the source last answered.
    heard: Mono,
    reading: Prefill,
    stage: Stage,
}

/// The state of the job's prefill during the copy.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Prefill {
    /// Prefill is held back until this time.
    Held(Mono),
    /// Prefill is running: its start time, and its last reported time and position.
    Since(Mono, Option<(Mono, u32)>),
}

#[derive(Debug, Serialize, Deserialize)]
enum Stage {
    /// Request the offer at this time, or as soon after as another copy may run.
    Due(Mono),
    Asked,
    /// Holds the number of tokens in the cache.
    Copying(Incoming, u32),
    /// The engine is validating the cache.
    Importing,
}

impl Import {
    pub(crate) fn deadline(&self) -> Option<Mono> {
        let held = match self.reading {
            Prefill::Held(until) => Some(until),
            Prefill::Since(..) => None,
        };
        let own = match self.stage {
            Stage::Due(at) => Some(at),
            Stage::Asked | Stage::Copying(..) => Some(self.heard + SILENCE_MAX),
            Stage::Importing => None,
        };
        held.into_iter().chain(own).min()
    }

    pub(crate) const fn is_held(&self) -> bool {
        matches!(self.reading, Prefill::Held(_))
    }

    /// Whether the copy uses memory, or is about to.
    pub(crate) const fn is_running(&self) -> bool {
        !matches!(self.stage, Stage::Due(_))
    }

    pub(crate) const fn on_progress(&mut self, now: Mono, tokens: u32) {
        if let Prefill::Since(_, latest) = &mut self.reading {
            *latest = Some((now, tokens));
        }
    }

    /// Whether the job should stop waiting for its cache and start prefill.
    fn should_proceed(&self, now: Mono) -> bool {
        let Prefill::Held(until) = self.reading else {
            return false;
        };
        let rest = until.since(now);
        until <= now
            || matches!(&self.stage, Stage::Copying(it, _) if is_late(it.runner(now), rest))
    }

    fn is_lost(&self, now: Mono) -> bool {
        let is_silent = now >= self.heard + SILENCE_MAX;
        let Stage::Copying(it, offered) = &self.stage else {
            return is_silent && matches!(self.stage, Stage::Asked);
        };
        let Prefill::Since(since, Some((at, tokens))) = self.reading else {
            return is_silent;
        };
        let copying = it.runner(now);
        let read = self.wanted.need.known..tokens;
        is_silent || reading_wins(copying, Runner::reading(at.since(since), read, *offered))
    }

    /// Returns the requests to send to the source now.
    fn take_questions(&mut self, now: Mono, has_room: bool) -> Vec<Part> {
        let mut parts = Vec::new();
        match &mut self.stage {
            Stage::Due(at) if *at <= now && has_room => {
                (self.stage, self.heard) = (Stage::Asked, now);
                parts.push(Part::Offer(self.wanted.need));
            }
            Stage::Due(at) if *at <= now => *at = now + RETRY_AFTER,
            Stage::Copying(it, _) => {
                parts.extend(std::iter::from_fn(|| it.next(now)).map(Part::Piece))
            }
            Stage::Due(_) | Stage::Asked | Stage::Importing => {}
        }
        parts
    }
}

impl InferenceWorker {
    pub(crate) fn on_cache_event(&mut self, now: Now, event: Event, out: &mut Outbox) {
        match event {
            Event::Offered(token, offer) => self.on_offered(token, offer, out),
            Event::Piece(token, span, piece) => self.on_piece(token, span, piece, out),
            Event::Keeps(job) => {
                let entry = self.jobs.get_mut(&job);
                if entry.is_some_and(|entry| entry.leave.on_keeps()) {
                    let (attempt, device) = (job.attempt, self.seed.device);
                    self.reply(now, job, JobReply::Keeps(Keeps { attempt, device }), out);
                }
            }
            Event::Shares(job, cached) => self.announce_sharing(now, job, cached, out),
            Event::Terms(job, terms) => self.on_terms(now, job, terms, out),
            Event::Computed(job, batch) => self.on_computed(now.mono, job, batch),
            Event::Wants(job, wanted) => self.on_wants(now, job, wanted, out),
            Event::Written(job, span) => self.on_written(job, span, out),
            Event::Imported(job, _) if !self.imports.contains_key(&job) => {}
            Event::Imported(job, 0) => self.give_up_import(now, job, out),
            Event::Imported(job, tokens) => {
                kernel::sometimes!(true, "worker: a cache is copied");
                self.imports.remove(&job);
                self.copied += 1;
                self.tell_copied(now, job, tokens, out);
            }
        }
    }

    fn on_wants(&mut self, now: Now, job: JobId, wanted: Option<Wanted>, out: &mut Outbox) {
        let entry = self.jobs.get_mut(&job);
        let Some((source, model)) = entry.and_then(|it| Some((it.source.take()?, it.model))) else {
            return;
        };
        let Some(wanted) = wanted.filter(|it| it.need.is_met_by(it.tokens)) else {
            for command in [Command::Discard(job), Command::Proceed(job)] {
                self.command(engine::Command::Cache(model, command), out);
            }
            return self.tell_copied(now, job, 0, out);
        };
        let unread = wanted.tokens - wanted.need.known;
        let until = now.mono + head_start(self.measured.prompt_pace(model), unread);
        let import = Import {
            source,
            model,
            wanted,
            began: now.mono,
            heard: now.mono,
            reading: Prefill::Held(until),
            stage: Stage::Due(now.mono),
        };
        self.imports.insert(job, import);
    }

    pub(crate) fn on_answered(
        &mut self,
        now: Now,
        (peer, question, answer): (NodeId, Question, Answer),
        out: &mut Outbox,
    ) {
        let Question { token, part, .. } = question;
        let is_asked = |it: &Import| it.source.node == peer && it.source.question(part) == question;
        let Some((&job, import)) = self.imports.iter_mut().find(|(_, it)| is_asked(it)) else {
            return self.on_helper_answer(now.mono, (peer, question, answer), out);
        };
        let (at, model, wanted) = (now.mono, import.model, import.wanted);
        import.heard = at;
        match (part, answer, &mut import.stage) {
            (Part::Offer(_), Answer::Offer(offer), Stage::Asked)
                if (1..=wanted.bytes_max).contains(&offer.bytes)
                    && wanted.need.is_met_by(offer.tokens) =>
            {
                if let Prefill::Held(until) = &mut import.reading {
                    let gain = offer.tokens - wanted.need.known;
                    let wait = head_start(self.measured.prompt_pace(model), gain);
                    *until = (*until).min(import.began + wait);
                }
                let incoming = Incoming::new(at, offer.bytes, Window::default());
                import.stage = Stage::Copying(incoming, offer.tokens);
            }
            (Part::Offer(_), Answer::Busy, Stage::Asked) => {
                import.stage = Stage::Due(at + RETRY_AFTER);
            }
            (Part::Offer(_), Answer::Unknown, Stage::Asked) if at < import.began + PERMIT_WAIT => {
                import.stage = Stage::Due(at + RETRY_AFTER);
            }
            (Part::Piece(span), Answer::Piece(digest, piece), Stage::Copying(it, _))
                if is_intact(token, span, digest, &piece) =>
            {
                if it.on_piece(at, span) {
                    let write = Command::Write {
                        job,
                        total: it.bytes,
                        span,
                        piece,
                    };
                    self.command(engine::Command::Cache(model, write), out);
                }
            }
            _ => self.give_up_import(now, job, out),
        }
    }

    fn on_written(&mut self, job: JobId, span: Span, out: &mut Outbox) {
        let Some(import) = self.imports.get_mut(&job) else {
            return self.on_batch_written(job, span, out);
        };
        if let Stage::Copying(it, _) = &mut import.stage
            && it.on_written(span)
        {
            import.stage = Stage::Importing;
            let command = engine::Command::Cache(import.model, Command::Import(job));
            self.command(command, out);
        }
    }

    /// Starts prefill for jobs whose head start is over, abandons losing copies, and requests more
    /// pieces for the rest.
    pub(crate) fn advance_imports(&mut self, now: Now, out: &mut Outbox) {
        for job in Vec::from_iter(self.imports.keys().copied()) {
            let has_room = self.imports.values().filter(|it| it.is_running()).count() < IMPORTS_MAX;
            let Some(import) = self.imports.get_mut(&job) else {
                continue;
            };
            if import.is_lost(now.mono) {
                self.give_up_import(now, job, out);
                continue;
            }
            let (source, model) = (import.source, import.model);
            let proceeds = import.should_proceed(now.mono);
            if proceeds {
                import.reading = Prefill::Since(now.mono, None);
            }
            for part in import.take_questions(now.mono, has_room) {
                self.ask(source, part, out);
            }
            if proceeds {
                self.command(engine::Command::Cache(model, Command::Proceed(job)), out);
            }
        }
    }

    fn give_up_import(&mut self, now: Now, job: JobId, out: &mut Outbox) {
        kernel::sometimes!(true, "worker: a copy is given up");
        if let Some(import) = self.end_import(job, out).filter(Import::is_held) {
            self.command(
                engine::Command::Cache(import.model, Command::Proceed(job)),
                out,
            );
        }
        self.tell_copied(now, job, 0, out);
    }

    /// Frees the memory of an unfinished copy, on both computers.
    pub(crate) fn end_import(&mut self, job: JobId, out: &mut Outbox) -> Option<Import> {
        let import = self.imports.remove(&job)?;
        if matches!(import.stage, Stage::Asked | Stage::Copying(..)) {
            self.ask(import.source, Part::Close, out);
        }
        if !matches!(import.stage, Stage::Importing) {
            self.command(
                engine::Command::Cache(import.model, Command::Discard(job)),
                out,
            );
        }
        Some(import)
    }

    pub(crate) fn ask(&self, source: Source, part: Part, out: &mut Outbox) {
        let (device, question) = (self.seed.device, source.question(part));
        let command = transport::Command::AskForCache(device, source.node, question);
        out.tell(Message::Transport(command));
    }

    fn tell_copied(&mut self, now: Now, job: JobId, tokens: u32, out: &mut Outbox) {
        if self.jobs.get(&job).is_some_and(|it| it.follow.is_some()) {
            let attempt = job.attempt;
            self.reply(now, job, JobReply::Copied(Copied { attempt, tokens }), out);
        }
    }
}

/// The source takes its snapshot between two computations, each of which can take seconds.
const SILENCE_MAX: Micros = Micros::from_secs(10);
/// The permit takes a different path from the job and may arrive later.
const PERMIT_WAIT: Micros = Micros::from_secs(1);
/// A copy on a local network takes about a second.
const RETRY_AFTER: Micros = Micros::from_millis(100);
/// Each copy uses memory outside the model's budget.
pub(crate) const IMPORTS_MAX: usize = 2;
