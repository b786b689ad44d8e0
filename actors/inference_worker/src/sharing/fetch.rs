//! Fetches a helper's results, batch by batch.
//!
//! The engine can always compute a batch alone. It waits for late results only as long as the last
//! ones saved, so a slow, frozen or lost helper never costs more than it has gained.

use super::{Fetcher, Sharing, ahead};
use crate::race::Window;
use crate::transfer::{Incoming, is_intact};
use kernel::Outbox;
use messages::ports::cache::{Batch, Command, Terms};
use messages::wire::cache::{Answer, Need, Part, Question, Source, Span};
use messages::{JobId, Micros, Mono, NodeId};
use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Fetch {
    source: Source,
    stage: Stage,
    /// The start of the first batch whose results are still useful and have not arrived.
    next: u32,
    /// How long the engine may wait for a batch, and when the current wait ends.
    patience: Micros,
    waits_until: Option<Mono>,
    /// When results were last used, and the number of batches computed alone since then.
    used: Mono,
    missed: u32,
}

#[derive(Debug, Serialize, Deserialize)]
enum Stage {
    Idle(Window),
    Asked(Window),
    /// Holds the start of the batch.
    Copying(Incoming, u32),
}

impl Fetch {
    pub(super) fn new(now: Mono, source: Source) -> Self {
        Self {
            source,
            stage: Stage::Idle(Window::default()),
            next: 0,
            patience: FIRST_WAIT,
            waits_until: None,
            used: now,
            missed: 0,
        }
    }

    pub(super) const fn restart_timers(&mut self, now: Mono) {
        self.used = now;
    }

    pub(super) const fn deadline(&self) -> Option<Mono> {
        self.waits_until
    }

    /// No further results will arrive for batches before this position.
    pub(super) const fn alone(&self) -> u32 {
        self.next
    }

    pub(super) fn on_computed(&mut self, now: Mono, batch: Batch) {
        self.waits_until = None;
        if batch.saved > Micros::ZERO {
            kernel::sometimes!(true, "worker: a helper's batch is used");
            (self.patience, self.used, self.missed) = (batch.saved, now, 0);
        } else {
            self.missed += 1;
        }
    }

    /// Gives up on the batch that the engine is waiting for, once its patience has run out.
    fn skip_late(&mut self, now: Mono, position: u32, batch: u32) {
        self.next = self.next.max(position.next_multiple_of(batch));
        if position < self.next {
            self.waits_until = None;
        } else if *self.waits_until.get_or_insert(now + self.patience) <= now {
            kernel::sometimes!(true, "worker: a helper's batch is late");
            (self.next, self.patience) = (position + batch, Micros::ZERO);
            self.waits_until = None;
        }
    }

    fn is_over(&self, now: Mono, terms: Terms) -> bool {
        let is_useless = self.missed >= MISSED_MAX && now >= self.used + USELESS_MAX;
        is_useless || self.next >= terms.end
    }

    /// The next question for the helper, if one is due.
    fn take_question(&mut self, now: Mono, terms: Terms, batch: u32) -> Option<Part> {
        let window = match &mut self.stage {
            Stage::Copying(it, start) if *start >= self.next => {
                return it.next(now).map(Part::Piece);
            }
            // The batch is obsolete, but its questions must end first: the next one repeats them.
            Stage::Copying(it, _) if it.is_idle() => it.window,
            Stage::Idle(window) => *window,
            Stage::Copying(..) | Stage::Asked(_) => return None,
        };
        (self.next < ahead(terms.position, batch)).then(|| {
            self.stage = Stage::Asked(window);
            let (format, known) = (terms.key, self.next);
            Part::Offer(Need { format, known })
        })
    }
}

impl Sharing {
    pub(super) fn end_fetching(&mut self, (job, is_importing): Fetcher, out: &mut Outbox) {
        if let Some(it) = self.all.get_mut(&job)
            && let Some(fetch) = it.fetch.take()
        {
            self.port.ask(fetch.source, Part::Close, out);
            if !is_importing {
                self.port.cache(it.model, Command::Discard(job), out);
            }
        }
    }

    pub(super) fn advance_fetching(
        &mut self,
        now: Mono,
        (job, is_importing): Fetcher,
        out: &mut Outbox,
    ) {
        let Some(it) = self.all.get_mut(&job) else {
            return;
        };
        let Some((fetch, terms)) = it.fetch.as_mut().zip(it.terms) else {
            return;
        };
        fetch.skip_late(now, terms.position.min(terms.end), it.batch);
        if fetch.is_over(now, terms) {
            return self.end_fetching((job, is_importing), out);
        }
        if is_importing {
            return;
        }
        while let Some(part) = fetch.take_question(now, terms, it.batch) {
            self.port.ask(fetch.source, part, out);
        }
    }

    /// The job that put this question to this helper.
    pub(crate) fn asker_of(&self, peer: NodeId, question: Question) -> Option<JobId> {
        self.all.iter().find_map(|(job, it)| {
            let source = it.terms.and(it.fetch.as_ref())?.source;
            (source.node == peer && source.question(question.part) == question).then_some(*job)
        })
    }

    pub(crate) fn on_answered(
        &mut self,
        now: Mono,
        (job, is_importing): Fetcher,
        (Question { token, part, .. }, answer): (Question, Answer),
        out: &mut Outbox,
    ) {
        let found = (self.all.get_mut(&job))
            .and_then(|it| Some((it.fetch.as_mut()?, it.terms?, it.model, it.batch)));
        let Some((fetch, terms, model, batch)) = found else {
            return;
        };
        match (part, answer, &mut fetch.stage) {
            (Part::Offer(need), Answer::Offer(offer), Stage::Asked(window))
                if (1..=terms.bytes_max).contains(&offer.bytes)
                    && (need.known..terms.end).contains(&offer.tokens)
                    && offer.tokens.is_multiple_of(batch) =>
            {
                fetch.stage =
                    Stage::Copying(Incoming::new(now, offer.bytes, *window), offer.tokens);
                fetch.next = fetch.next.max(offer.tokens);
                // Pieces of an obsolete batch may be left.
                self.port.cache(model, Command::Discard(job), out);
            }
            (Part::Offer(_), Answer::Busy, Stage::Asked(window)) => {
                fetch.stage = Stage::Idle(*window);
            }
            (Part::Piece(span), Answer::Piece(digest, piece), Stage::Copying(it, _))
                if is_intact(token, span, digest, &piece) =>
            {
                if it.on_piece(now, span) {
                    let total = it.bytes;
                    let write = Command::Write {
                        job,
                        total,
                        span,
                        piece,
                    };
                    self.port.cache(model, write, out);
                }
            }
            _ => self.end_fetching((job, is_importing), out),
        }
    }

    pub(crate) fn on_written(&mut self, job: JobId, span: Span, out: &mut Outbox) {
        let Some(it) = self.all.get_mut(&job) else {
            return;
        };
        if let Some(fetch) = &mut it.fetch
            && let Stage::Copying(incoming, start) = &mut fetch.stage
            && incoming.on_written(span)
        {
            let (model, start) = (it.model, *start);
            fetch.stage = Stage::Idle(incoming.window);
            fetch.next = fetch.next.max(start + it.batch);
            self.port.cache(model, Command::Feed(job, start), out);
        }
    }
}

/// The only wait that no earlier batch has paid for. It covers the first transfer on a local
/// network.
const FIRST_WAIT: Micros = Micros::from_millis(250);
/// A helper is dropped after this many batches and this long without useful results. That leaves it
/// time to copy a long conversation and catch up.
const MISSED_MAX: u32 = 6;
const USELESS_MAX: Micros = Micros::from_secs(30);
