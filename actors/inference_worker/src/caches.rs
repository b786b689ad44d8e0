//! Hands each message about a KV cache to the part that owns it, and applies that part's decision
//! to the job.

use crate::InferenceWorker;
use crate::imports::Lost;
use crate::jobs::Stage;
use crate::sharing::{Ending, Readiness};
use kernel::Outbox;
use messages::ports::cache::{Batch, Command, Event, Terms, Wanted};
use messages::wire::cache::{Answer, Question};
use messages::wire::prefill::{Assignment, Link};
use messages::wire::{Copied, JobReply, Keeps, Shares};
use messages::{EndReason, JobId, Label, Micros, ModelId, Mono, NodeId, Now, Refusal};

impl InferenceWorker {
    pub(crate) fn on_cache_event(&mut self, now: Now, event: Event, out: &mut Outbox) {
        match event {
            Event::Offered(token, offer) => self.exports.on_offered(token, offer, out),
            Event::Piece(token, span, piece) if self.exports.has(token) => {
                self.exports.on_piece(token, span, piece, out);
            }
            Event::Piece(token, span, piece) => self.sharing.on_piece(token, span, piece, out),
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
            Event::Written(job, span) if self.imports.has(job) => {
                self.imports.on_written(job, span, out);
            }
            Event::Written(job, span) => self.sharing.on_written(job, span, out),
            Event::Imported(job, _) if !self.imports.has(job) => {}
            Event::Imported(job, 0) => self.give_up_import(now, job, out),
            Event::Imported(job, tokens) => {
                self.imports.on_imported(job);
                self.tell_copied(now, job, tokens, out);
            }
        }
    }

    pub(crate) fn on_asked(&mut self, now: Mono, asked: (NodeId, Question), out: &mut Outbox) {
        if self.exports.permits(asked) {
            self.exports.on_asked(now, asked.1, out);
        } else if let Some((job, ending)) = self.sharing.on_asked(now, asked, out) {
            self.end_helping(job, ending, out);
        }
    }

    pub(crate) fn on_answered(
        &mut self,
        now: Now,
        (peer, question, answer): (NodeId, Question, Answer),
        out: &mut Outbox,
    ) {
        let (at, answer) = (now.mono, (question, answer));
        if let Some(job) = self.imports.asker_of(peer, question) {
            if (self.imports).on_answered(at, job, answer, &self.measured, out) == Err(Lost) {
                self.give_up_import(now, job, out);
            }
        } else if let Some(job) = self.sharing.asker_of(peer, question) {
            (self.sharing).on_answered(at, (job, self.imports.has(job)), answer, out);
        }
    }

    /// Sends the questions, answers and bounds that are due.
    pub(crate) fn advance_caches(&mut self, now: Now, out: &mut Outbox) {
        for job in self.imports.jobs() {
            if self.imports.advance(now.mono, job, out) == Err(Lost) {
                self.give_up_import(now, job, out);
            }
        }
        for job in self.sharing.jobs() {
            if let Some(ending) = self.sharing.advance_serving(now.mono, job, out) {
                self.end_helping(job, ending, out);
            }
            (self.sharing).advance(now.mono, (job, self.imports.has(job)), out);
        }
    }

    /// Ends the job's copy and its shared prefill, on all computers.
    pub(crate) fn end_transfers(&mut self, job: JobId, out: &mut Outbox) {
        self.imports.end(job, out);
        self.sharing.end((job, false), out);
    }

    fn on_wants(&mut self, now: Now, job: JobId, wanted: Option<Wanted>, out: &mut Outbox) {
        let entry = self.jobs.get_mut(&job);
        let Some((source, model)) = entry.and_then(|it| Some((it.source.take()?, it.model))) else {
            return;
        };
        let Some(wanted) = wanted.filter(|it| it.need.is_met_by(it.tokens)) else {
            for command in [Command::Discard(job), Command::Proceed(job)] {
                self.port.cache(model, command, out);
            }
            return self.tell_copied(now, job, 0, out);
        };
        (self.imports).begin(now.mono, job, (source, model, wanted), &self.measured);
    }

    fn give_up_import(&mut self, now: Now, job: JobId, out: &mut Outbox) {
        self.imports.give_up(job, out);
        self.tell_copied(now, job, 0, out);
    }

    fn tell_copied(&mut self, now: Now, job: JobId, tokens: u32, out: &mut Outbox) {
        if self.jobs.get(&job).is_some_and(|it| it.follow.is_some()) {
            let attempt = job.attempt;
            self.reply(now, job, JobReply::Copied(Copied { attempt, tokens }), out);
        }
    }

    /// Tells the request that helpers are welcome, or that this one is ready.
    fn announce_sharing(&mut self, now: Now, job: JobId, cached: u32, out: &mut Outbox) {
        let shares = Shares {
            attempt: job.attempt,
            device: self.seed.device,
            cached,
        };
        self.reply(now, job, JobReply::Shares(shares), out);
    }

    /// The job's model, while its prompt is being read.
    fn prefilling(&self, job: JobId) -> Option<ModelId> {
        let entry = self.jobs.get(&job)?;
        (entry.stage == Stage::Running && entry.read != 0).then_some(entry.model)
    }

    pub(crate) fn begin_helping(
        &mut self,
        now: Mono,
        job: JobId,
        to: Assignment,
        out: &mut Outbox,
    ) {
        let model = self.prefilling(job);
        if let Some(ending) = self.sharing.help(now, (job, model), to, out) {
            self.end_helping(job, ending, out);
        }
    }

    pub(crate) fn on_link(&mut self, now: Mono, link: &Link, out: &mut Outbox) {
        let (model, is_importing) = (self.prefilling(link.job), self.imports.has(link.job));
        self.sharing.link(now, link, (model, is_importing), out);
    }

    fn on_terms(&mut self, now: Now, job: JobId, terms: Option<Terms>, out: &mut Outbox) {
        let is_importing = self.imports.has(job);
        match (self.sharing).on_terms(now.mono, (job, is_importing), terms, out) {
            Some(Readiness::At(position)) => self.announce_sharing(now, job, position, out),
            Some(Readiness::Unable) => self.end_helping(job, Ending::Unable, out),
            None => {}
        }
    }

    fn on_computed(&mut self, now: Mono, job: JobId, batch: Batch) {
        let Some(model) = self.sharing.on_computed(now, job, batch) else {
            return;
        };
        if batch.start < MEASURED_TOKENS {
            (self.measured).add_batch(now, model, batch.whole, batch.tokens);
        }
        let entry = self.jobs.get_mut(&job);
        if let Some(entry) = entry.filter(|_| batch.saved > Micros::ZERO) {
            // The time to the first token would overstate this device's speed.
            entry.drawn = None;
        }
    }

    fn end_helping(&mut self, job: JobId, ending: Ending, out: &mut Outbox) {
        match ending {
            Ending::Done => self.end_job(job, EndReason::Length, out),
            Ending::Useless => self.refuse_job(job, self.busy(), out),
            Ending::Unable => {
                let why = Label::truncated("it cannot share this prefill");
                self.refuse_job(job, Refusal::Unsupported(why), out);
            }
        }
    }
}

/// Later batches are slower, and would not compare with another computer's pace.
const MEASURED_TOKENS: u32 = 2_048;
