//! Drives jobs on the engine: prefill, decode steps, and handling of an unresponsive engine.

use crate::InferenceWorker;
use crate::admission::count;
use crate::engine::{Models, Phase};
use crate::jobs::{Entry, Stage};
use crate::watched::RETURNED_WAIT;
use kernel::{Outbox, ReturnReason};
use messages::limits::PREVIEW_BYTES_MAX;
use messages::ports::engine::{Command, Drawn, Event, Stepped};
use messages::unserved::{EngineError, Unserved};
use messages::wire::{Accepted, Helpers, JobReply, Preview, Reused, UsageReport};
use messages::{
    Digest, EndReason, JobId, List, Mono, Now, Refusal, Text, TokenBatch, TokenPiece, Usage,
};

impl InferenceWorker {
    pub(crate) fn on_event(&mut self, now: Now, event: Event, out: &mut Outbox) {
        match event {
            Event::Ready { models } => self.on_ready(now, models, out),
            Event::Note { text } => {
                self.engine.note = Some(text);
                self.report.urgent = true;
            }
            Event::Failed { why } => {
                kernel::sometimes!(true, "worker: the engine fails");
                self.engine.enter(Phase::Failed(why.clone()));
                self.refuse_all(&why.error, out);
                let engine = self.seed.engine();
                self.watched.set(engine, now.mono + RETURNED_WAIT);
            }
            Event::Began {
                job,
                prompt,
                prompt_tokens,
            } => {
                self.engine.began(now.mono);
                self.on_began(now, job, prompt, prompt_tokens, out);
            }
            Event::Reused { job, tokens } => self.on_reused(now, job, tokens, out),
            Event::Usage { job, usage } => self.on_usage(now, job, usage, out),
            Event::Progress { job, tokens } => self.on_progress(now, job, tokens),
            Event::Preview { job, text } => self.on_preview(now, job, text, out),
            Event::Rejected { job, why } => {
                kernel::sometimes!(true, "worker: the engine rejects a job");
                self.engine.began(now.mono);
                self.reject(job, why, out);
            }
            Event::Stepped(parts) => {
                self.engine.answered(now.mono);
                let parts = self.engine.stepped(parts);
                let others = count(parts.len()).saturating_sub(1);
                // Decoding is slower during a concurrent prefill, so do not sample it.
                let reads = |entry: &Entry| entry.stage == Stage::Running && entry.read > 0;
                let is_reading = self.jobs.values().any(reads);
                let others = (!is_reading).then_some(others);
                for Stepped { job, drawn } in parts {
                    match drawn {
                        Drawn::Token(piece) => {
                            self.measure(now.mono, job, others);
                            self.on_token(now, job, piece, out);
                        }
                        Drawn::Later => {}
                        Drawn::End(reason) => self.end_job(job, reason, out),
                        Drawn::Failed(why) => self.refuse_job(job, why, out),
                    }
                }
            }
            Event::Network(network) => self.on_network(network, out),
            Event::Waiting(model) => (self.engine.waiting, self.report.urgent) = (model, true),
            Event::Beacon { steps } => self.engine.beacon(now.mono, steps),
            Event::Loading { models } => self.on_loading(models),
            Event::Cache(event) => self.on_cache_event(now, event, out),
            Event::Unloading(model) => self.evacuate(|it| it.model == model, out),
        }
    }

    fn on_network(&mut self, network: messages::NetworkId, out: &mut Outbox) {
        if self
            .engine
            .network
            .replace(network)
            .is_some_and(|old| old != network)
        {
            self.refuse_all(&EngineError::new("it has moved to another network"), out);
        }
        self.report.urgent = true;
    }

    fn on_loading(&mut self, models: Models) {
        if self.engine.models().is_none() {
            self.engine.enter(Phase::Loading);
        }
        self.engine.coming = models;
        self.report.urgent = true;
    }

    fn on_ready(&mut self, now: Now, models: Models, out: &mut Outbox) {
        self.engine.answered(now.mono);
        self.engine.enter(Phase::Ready(models));
        let engine = self.seed.engine();
        self.watched.forget(engine);
        out.watch(engine);
        let Self {
            engine, measured, ..
        } = self;
        measured.retain(|model| engine.advert(model).is_some());
        self.report.urgent = true;
        for id in self.queue.ids() {
            let model = self.jobs.get(&id).map(|entry| entry.model);
            if model.is_some_and(|model| self.engine.advert(model).is_none()) {
                kernel::sometimes!(true, "worker: a waiting job's model is gone");
                self.refuse_job(id, Refusal::NoModel, out);
            }
        }
        for id in self.jobs_that(|_| true) {
            self.review_helpers(now, id, out);
        }
    }

    /// Ends a job if a helper is outside its scope. Otherwise reports helper changes to its sink.
    fn review_helpers(&mut self, now: Now, id: JobId, out: &mut Outbox) {
        let Some(entry) = self.jobs.get_mut(&id) else {
            return;
        };
        let Some(advert) = self.engine.advert(entry.model) else {
            return;
        };
        let (attempt, nodes) = (id.attempt, advert.details.split.helpers.clone());
        if !entry.scope.allows(advert) {
            self.refuse_job(id, Refusal::NoModel, out);
        } else if entry.helpers[..] != nodes[..] && entry.stage == Stage::Running {
            entry.helpers = nodes.to_vec();
            self.reply(now, id, JobReply::Helpers(Helpers { attempt, nodes }), out);
        }
    }

    fn on_began(
        &mut self,
        now: Now,
        id: JobId,
        prompt: Digest,
        prompt_tokens: u32,
        out: &mut Outbox,
    ) {
        let beginning = |entry: &&mut Entry| entry.stage == Stage::Beginning;
        let Some(entry) = self.jobs.get_mut(&id).filter(beginning) else {
            return;
        };
        entry.stage = Stage::Running;
        // Start timing here to exclude the model's load time.
        entry.drawn = Some(now.mono);
        entry.read = prompt_tokens.saturating_add(entry.position);
        if entry.expect.is_some_and(|expect| expect != prompt) {
            kernel::sometimes!(
                true,
                "worker: a prompt comes to other tokens than at the first provider"
            );
            return self.refuse_job(id, Refusal::PromptMismatch, out);
        }
        let (model, is_whole) = (entry.model, entry.position >= entry.end_at);
        let assignment = entry.assignment;
        let Some(compute) = self.engine.advert(model).map(|advert| advert.compute) else {
            return self.refuse_job(id, Refusal::NoModel, out);
        };
        let attempt = id.attempt;
        let accepted = Accepted {
            attempt,
            prompt,
            prompt_tokens,
            compute,
        };
        self.reply(now, id, JobReply::Accepted(accepted), out);
        self.review_helpers(now, id, out);
        if is_whole {
            // No tokens were requested: the client only wants the prompt's length.
            self.end_job(id, EndReason::Length, out);
        } else if let Some(assignment) = assignment {
            self.begin_helping(now.mono, id, assignment, out);
        }
    }

    fn on_reused(&mut self, now: Now, id: JobId, tokens: u32, out: &mut Outbox) {
        let entry = self.jobs.get_mut(&id);
        if let Some(entry) = entry.filter(|it| it.stage == Stage::Running) {
            // A cache hit skews the prefill timing, so discard the sample. Small hits are
            // tolerated: nearly every prompt reuses the first few tokens of its template.
            entry.drawn.take_if(|_| tokens > entry.read / 8);
            let attempt = id.attempt;
            self.reply(now, id, JobReply::Reused(Reused { attempt, tokens }), out);
        }
    }

    fn on_usage(&mut self, now: Now, id: JobId, usage: Usage, out: &mut Outbox) {
        if self.running(id).is_some() {
            let attempt = id.attempt;
            let report = UsageReport { attempt, usage };
            self.reply(now, id, JobReply::Usage(report), out);
        }
    }

    /// Progress goes out with the next beacon, so a short prompt costs no extra reply.
    fn on_progress(&mut self, now: Now, id: JobId, tokens: u32) {
        self.engine.advanced(now.mono);
        self.imports.on_progress(now.mono, id, tokens);
        self.sharing.on_progress(id, tokens);
        if let Some(entry) = self.running(id) {
            entry.progress = Some(tokens);
        }
    }

    fn on_preview(&mut self, now: Now, id: JobId, text: Text, out: &mut Outbox) {
        let Some(entry) = self.running(id) else {
            return;
        };
        let (attempt, offset) = (id.attempt, entry.previewed);
        entry.previewed = offset.saturating_add(count(text.len()));
        if text.len() <= PREVIEW_BYTES_MAX {
            let preview = Preview {
                attempt,
                offset,
                text,
            };
            self.reply(now, id, JobReply::Preview(preview), out);
        }
    }

    /// Returns the job if it is running.
    fn running(&mut self, id: JobId) -> Option<&mut Entry> {
        let entry = self.jobs.get_mut(&id);
        entry.filter(|entry| entry.stage == Stage::Running)
    }

    fn on_token(&mut self, now: Now, id: JobId, piece: TokenPiece, out: &mut Outbox) {
        self.end_transfers(id, out);
        let Some(entry) = self.jobs.get_mut(&id) else {
            return;
        };
        if entry.follow.is_some() {
            // Followers bypass the limits, so they must never receive tokens from any engine.
            return self.end_job(id, EndReason::Length, out);
        }
        let first = entry.position;
        entry.position += 1;
        entry.progress = None;
        let whole = entry.position >= entry.end_at;
        let tokens = List::truncated([piece]);
        let batch = TokenBatch {
            attempt: id.attempt,
            first,
            tokens,
        };
        self.reply(now, id, JobReply::Tokens(batch), out);
        if whole {
            self.end_job(id, EndReason::Length, out);
        }
    }

    /// Records a token's latency. `others` is the number of other jobs in the step, if known.
    fn measure(&mut self, now: Mono, id: JobId, others: Option<u32>) {
        let Some(entry) = self.jobs.get_mut(&id) else {
            return;
        };
        let (before, read) = (entry.drawn.replace(now), std::mem::take(&mut entry.read));
        let Some(before) = before.filter(|_| entry.is_text) else {
            return;
        };
        let (span, model) = (now.since(before), entry.model);
        match (read, others) {
            (0, Some(others)) => self.measured.add_token(now, model, span, others),
            (0, None) => {}
            (read, _) => self.measured.add_prompt(model, span, read),
        }
    }

    /// Assigns free slots to queued jobs.
    pub(crate) fn fill_slots(&mut self, now: Now, out: &mut Outbox) {
        while self.load().active < self.seed.slots {
            let running = self.jobs.values().filter(|it| !it.waits());
            let Some(job) = self.queue.pop(running.map(|it| it.party)) else {
                break;
            };
            self.expect_answer(now);
            if let Some(entry) = self.jobs.get_mut(&job.id) {
                entry.stage = Stage::Beginning;
            }
            self.port.command(Command::Begin(job), out);
        }
    }

    /// Requests the next token for every job whose sink has room. If a prefill was abandoned and no
    /// other command is in flight, an empty step probes the engine.
    pub(crate) fn step(&mut self, now: Now, out: &mut Outbox) {
        if self.engine.is_stepping() {
            return;
        }
        let ids = self.jobs_that(|entry| entry.stage == Stage::Running && entry.has_room());
        let ahead = self.beginning();
        let asks = self.engine.has_abandoned_prompt && ahead == 0;
        if ids.is_empty() && !asks {
            return;
        }
        self.expect_answer(now);
        self.engine.step(now.mono, &ids, ahead);
        self.port.command(Command::Step(ids), out);
    }

    /// Starts the silence timeout, unless an earlier command is still unanswered.
    fn expect_answer(&mut self, now: Now) {
        if self.silent_at().is_none() {
            self.engine.heard = now.mono;
        }
    }

    /// The time at which the engine is presumed dead, if a command is unanswered.
    pub(crate) fn silent_at(&self) -> Option<Mono> {
        self.engine.silent_at(self.beginning() > 0)
    }

    /// The number of live jobs whose `Begin` is unanswered.
    fn beginning(&self) -> usize {
        let jobs = self.jobs.values();
        jobs.filter(|entry| entry.stage == Stage::Beginning).count()
    }

    fn is_at(&self, id: JobId, stage: Stage) -> bool {
        self.jobs.get(&id).is_some_and(|entry| entry.stage == stage)
    }

    /// Refuses a job whose `Begin` the engine rejected or never received.
    fn reject(&mut self, id: JobId, why: Refusal, out: &mut Outbox) {
        let begun = |entry: &&mut Entry| entry.stage != Stage::Queued;
        if let Some(entry) = self.jobs.get_mut(&id).filter(begun) {
            entry.stage = Stage::Running;
            self.refuse_job(id, why, out);
        }
    }

    /// Handles a command that bounced because the engine's mailbox is full or the engine is gone.
    pub(crate) fn on_command_returned(
        &mut self,
        now: Now,
        command: Command,
        reason: ReturnReason,
        out: &mut Outbox,
    ) {
        let engine = self.seed.engine();
        let why = Unserved::new("the engine is not accepting commands");
        match command {
            Command::Begin(job) if self.is_at(job.id, Stage::Beginning) => {
                self.reject(job.id, Refusal::EngineFailed(why.error), out);
            }
            Command::Step(_) if self.engine.is_stepping() => {
                self.give_up_engine(why, out);
                self.watched.set(engine, now.mono + RETURNED_WAIT);
            }
            Command::Attach if reason.is_full() && self.engine.models().is_none() => {
                self.watched.set(engine, now.mono + RETURNED_WAIT);
            }
            // If the engine is gone, its Down signal schedules the retry. An engine that missed an
            // End drops the job at the next Attach.
            Command::Begin(_)
            | Command::Step(_)
            | Command::Attach
            | Command::End(_)
            | Command::Processes(_)
            | Command::Cache(..)
            | Command::Split(..) => {}
        }
    }

    /// Refuses all jobs, and ends them at the engine in case it is still alive.
    pub(crate) fn give_up_engine(&mut self, why: Unserved, out: &mut Outbox) {
        self.refuse_all(&why.error, out);
        self.engine.enter(Phase::Failed(why));
    }
}
