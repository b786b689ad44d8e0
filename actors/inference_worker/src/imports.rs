//! The target side of a KV cache copy: fetches pieces, verifies them and passes them to the engine.
//!
//! On any failure the job falls back to prefill. `race.rs` holds the policy.

use crate::pace::Measured;
use crate::port::Port;
use crate::race::{Runner, Window, head_start, is_late, reading_wins};
use crate::transfer::{Incoming, is_intact};
use kernel::Outbox;
use messages::ports::cache::{Command, Wanted};
use messages::wire::cache::{Answer, Part, Question, Source, Span};
use messages::{JobId, Micros, ModelId, Mono, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Imports {
    port: Port,
    /// At most one per active job.
    all: BTreeMap<JobId, Import>,
    copied: u64,
}

/// The copy has failed, or prefill has won. It remains until it is given up.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Lost;

/// One job's KV cache copy.
#[derive(Debug, Serialize, Deserialize)]
struct Import {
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
    fn deadline(&self) -> Option<Mono> {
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

    const fn is_held(&self) -> bool {
        matches!(self.reading, Prefill::Held(_))
    }

    /// Whether the copy uses memory, or is about to.
    const fn is_running(&self) -> bool {
        !matches!(self.stage, Stage::Due(_))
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

impl Imports {
    pub(crate) const fn new(port: Port) -> Self {
        Self {
            port,
            all: BTreeMap::new(),
            copied: 0,
        }
    }

    pub(crate) fn jobs(&self) -> Vec<JobId> {
        self.all.keys().copied().collect()
    }

    pub(crate) fn has(&self, job: JobId) -> bool {
        self.all.contains_key(&job)
    }

    /// Whether the job's prefill is waiting for its copy.
    pub(crate) fn holds(&self, job: JobId) -> bool {
        self.all.get(&job).is_some_and(Import::is_held)
    }

    /// The number of completed copies.
    pub(crate) const fn copied(&self) -> u64 {
        self.copied
    }

    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.all.values().filter_map(Import::deadline).min()
    }

    pub(crate) fn invariants(&self) {
        assert!(self.running() <= IMPORTS_MAX, "too many copies");
    }

    fn running(&self) -> usize {
        self.all.values().filter(|it| it.is_running()).count()
    }

    pub(crate) fn begin(
        &mut self,
        now: Mono,
        job: JobId,
        (source, model, wanted): (Source, ModelId, Wanted),
        measured: &Measured,
    ) {
        let unread = wanted.tokens - wanted.need.known;
        let import = Import {
            source,
            model,
            wanted,
            began: now,
            heard: now,
            reading: Prefill::Held(now + head_start(measured.prompt_pace(model), unread)),
            stage: Stage::Due(now),
        };
        self.all.insert(job, import);
    }

    pub(crate) fn on_progress(&mut self, now: Mono, job: JobId, tokens: u32) {
        if let Some(Prefill::Since(_, latest)) = self.all.get_mut(&job).map(|it| &mut it.reading) {
            *latest = Some((now, tokens));
        }
    }

    /// The job whose copy put this question to this peer.
    pub(crate) fn asker_of(&self, peer: NodeId, question: Question) -> Option<JobId> {
        let is_asked = |it: Source| it.node == peer && it.question(question.part) == question;
        (self.all.iter()).find_map(|(job, it)| is_asked(it.source).then_some(*job))
    }

    pub(crate) fn on_answered(
        &mut self,
        at: Mono,
        job: JobId,
        (Question { token, part, .. }, answer): (Question, Answer),
        measured: &Measured,
        out: &mut Outbox,
    ) -> Result<(), Lost> {
        let import = self.all.get_mut(&job).ok_or(Lost)?;
        let (model, wanted) = (import.model, import.wanted);
        import.heard = at;
        match (part, answer, &mut import.stage) {
            (Part::Offer(_), Answer::Offer(offer), Stage::Asked)
                if (1..=wanted.bytes_max).contains(&offer.bytes)
                    && wanted.need.is_met_by(offer.tokens) =>
            {
                if let Prefill::Held(until) = &mut import.reading {
                    let gain = offer.tokens - wanted.need.known;
                    let wait = head_start(measured.prompt_pace(model), gain);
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
                    self.port.cache(model, write, out);
                }
            }
            _ => return Err(Lost),
        }
        Ok(())
    }

    pub(crate) fn on_written(&mut self, job: JobId, span: Span, out: &mut Outbox) {
        if let Some(import) = self.all.get_mut(&job)
            && let Stage::Copying(it, _) = &mut import.stage
            && it.on_written(span)
        {
            import.stage = Stage::Importing;
            self.port.cache(import.model, Command::Import(job), out);
        }
    }

    pub(crate) fn on_imported(&mut self, job: JobId) {
        kernel::sometimes!(true, "worker: a cache is copied");
        self.all.remove(&job);
        self.copied += 1;
    }

    /// Requests more pieces, and starts prefill once the copy's head start is over.
    pub(crate) fn advance(&mut self, now: Mono, job: JobId, out: &mut Outbox) -> Result<(), Lost> {
        let has_room = self.running() < IMPORTS_MAX;
        let import = self.all.get_mut(&job).filter(|it| !it.is_lost(now));
        let import = import.ok_or(Lost)?;
        let proceeds = import.should_proceed(now);
        if proceeds {
            import.reading = Prefill::Since(now, None);
        }
        for part in import.take_questions(now, has_room) {
            self.port.ask(import.source, part, out);
        }
        if proceeds {
            self.port.cache(import.model, Command::Proceed(job), out);
        }
        Ok(())
    }

    /// Ends the copy of a job that goes on.
    pub(crate) fn give_up(&mut self, job: JobId, out: &mut Outbox) {
        kernel::sometimes!(true, "worker: a copy is given up");
        let held = self
            .all
            .get(&job)
            .filter(|it| it.is_held())
            .map(|it| it.model);
        self.end(job, out);
        if let Some(model) = held {
            self.port.cache(model, Command::Proceed(job), out);
        }
    }

    /// Frees the memory of an unfinished copy, on both computers.
    pub(crate) fn end(&mut self, job: JobId, out: &mut Outbox) {
        let Some(import) = self.all.remove(&job) else {
            return;
        };
        if matches!(import.stage, Stage::Asked | Stage::Copying(..)) {
            self.port.ask(import.source, Part::Close, out);
        }
        if !matches!(import.stage, Stage::Importing) {
            self.port.cache(import.model, Command::Discard(job), out);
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
const IMPORTS_MAX: usize = 2;
