//! Shared prefill: a job's place in a chain of computers that each compute some of the layers.
//!
//! A job may fetch each batch's first layers from the helper before it (`fetch.rs`). A helper's job
//! also serves its own results to the next node (`serve.rs`). The engine is told which batches it
//! may compute, so that no node runs more than a few batches ahead of the next one.

mod fetch;
mod serve;

use crate::InferenceWorker;
use crate::jobs::Stage;
use fetch::Fetch;
use kernel::Outbox;
use messages::ports::cache::{Batch, Bounds, Command, Terms};
use messages::ports::engine;
use messages::wire::cache::Part;
use messages::wire::prefill::{Assignment, BATCH_TOKENS, Link};
use messages::wire::{JobReply, Shares};
use messages::{EndReason, JobId, Label, Micros, ModelId, Mono, Now, Refusal};
use serde::{Deserialize, Serialize};
use serve::Serve;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Sharing {
    model: ModelId,
    batch: u32,
    /// Known once the engine has passed its self-test. Its position is kept current.
    terms: Option<Terms>,
    fetch: Option<Fetch>,
    serve: Option<Serve>,
    /// The bounds that the engine has.
    told: Bounds,
}

impl Sharing {
    pub(crate) fn deadline(&self) -> Option<Mono> {
        let fetch = self.fetch.as_ref().and_then(Fetch::deadline);
        fetch
            .into_iter()
            .chain(self.serve.as_ref().map(Serve::deadline))
            .min()
    }

    pub(crate) const fn on_progress(&mut self, tokens: u32) {
        if let Some(terms) = &mut self.terms {
            terms.position = tokens;
        }
    }
}

impl InferenceWorker {
    /// Tells the request that helpers are welcome, or that this one is ready.
    pub(crate) fn announce_sharing(&mut self, now: Now, job: JobId, cached: u32, out: &mut Outbox) {
        if self.jobs.contains_key(&job) {
            let shares = Shares {
                attempt: job.attempt,
                device: self.seed.device,
                cached,
            };
            self.reply(now, job, JobReply::Shares(shares), out);
        }
    }

    pub(crate) fn begin_helping(
        &mut self,
        now: Mono,
        job: JobId,
        to: Assignment,
        out: &mut Outbox,
    ) {
        match self.begin_sharing(job, to.batch, out) {
            Some(it) => it.serve = Some(Serve::new(now, to)),
            None => self.refuse_job(job, cannot_help(), out),
        }
    }

    pub(crate) fn on_link(&mut self, now: Mono, link: &Link, out: &mut Outbox) {
        if !BATCH_TOKENS.contains(&link.batch) {
            return;
        }
        let known = self.sharing.get(&link.job);
        if known.is_some_and(|it| it.serve.is_none()) {
            // A new chain replaces the old one, and may have another batch size.
            self.end_sharing(link.job, out);
        }
        if !self.sharing.contains_key(&link.job) {
            self.begin_sharing(link.job, link.batch, out);
        }
        let sharing = self.sharing.get_mut(&link.job);
        if let Some(it) = sharing.filter(|it| it.batch == link.batch) {
            it.fetch.get_or_insert_with(|| Fetch::new(now, link.source));
        }
    }

    fn begin_sharing(&mut self, job: JobId, batch: u32, out: &mut Outbox) -> Option<&mut Sharing> {
        let entry = self.jobs.get(&job)?;
        if entry.stage != Stage::Running || entry.read == 0 || !BATCH_TOKENS.contains(&batch) {
            return None;
        }
        let model = entry.model;
        self.cache_command(model, Command::Share(job, batch), out);
        Some(self.sharing.entry(job).or_insert_with(|| Sharing {
            model,
            batch,
            terms: None,
            fetch: None,
            serve: None,
            told: Bounds::default(),
        }))
    }

    pub(crate) fn on_terms(&mut self, now: Now, job: JobId, new: Option<Terms>, out: &mut Outbox) {
        let Some(it) = self.sharing.get_mut(&job) else {
            return;
        };
        it.terms = new;
        if let Some(fetch) = &mut it.fetch {
            // The self-test is not the helper's delay.
            fetch.restart_timers(now.mono);
        }
        match (new, it.serve.is_some()) {
            (Some(terms), true) => self.announce_sharing(now, job, terms.position, out),
            (Some(_), false) => {}
            (None, true) => self.refuse_job(job, cannot_help(), out),
            (None, false) => self.end_sharing(job, out),
        }
    }

    pub(crate) fn on_computed(&mut self, now: Mono, job: JobId, batch: Batch) {
        let Some(it) = self.sharing.get_mut(&job) else {
            return;
        };
        it.on_progress(batch.start.saturating_add(batch.tokens));
        if let Some(fetch) = &mut it.fetch {
            fetch.on_computed(now, batch);
        }
        if let Some(serve) = &mut it.serve {
            serve.on_computed(batch);
        }
        if batch.start < MEASURED_TOKENS {
            (self.measured).add_batch(now, it.model, batch.whole, batch.tokens);
        }
        if let Some(entry) = self
            .jobs
            .get_mut(&job)
            .filter(|_| batch.saved > Micros::ZERO)
        {
            // The time to the first token would overstate this device's speed.
            entry.drawn = None;
            self.helped += 1;
        }
    }

    /// Sends the questions, answers and bounds that are due.
    pub(crate) fn advance_sharing(&mut self, now: Mono, out: &mut Outbox) {
        for job in Vec::from_iter(self.sharing.keys().copied()) {
            if !self.advance_serving(now, job, out) {
                self.end_job(job, EndReason::Length, out);
            }
            self.advance_fetching(now, job, out);
            let Some(it) = self.sharing.get_mut(&job).filter(|it| it.terms.is_some()) else {
                continue;
            };
            let bounds = Bounds {
                alone: it.fetch.as_ref().map_or(u32::MAX, Fetch::alone),
                limit: (it.serve.as_ref()).map_or(u32::MAX, |serve| ahead(serve.wanted, it.batch)),
            };
            if std::mem::replace(&mut it.told, bounds) != bounds {
                let model = it.model;
                self.cache_command(model, Command::Bound(job, bounds), out);
            }
        }
    }

    /// Releases both neighbours in the chain.
    pub(crate) fn end_sharing(&mut self, job: JobId, out: &mut Outbox) {
        self.end_fetching(job, out);
        if let Some(mut serve) = self.sharing.remove(&job).and_then(|it| it.serve) {
            serve.refuse_pending(out);
        }
    }

    fn end_fetching(&mut self, job: JobId, out: &mut Outbox) {
        let Some(it) = self.sharing.get_mut(&job) else {
            return;
        };
        if let (Some(fetch), model) = (it.fetch.take(), it.model) {
            self.ask(fetch.source, Part::Close, out);
            if !self.imports.contains_key(&job) {
                self.cache_command(model, Command::Discard(job), out);
            }
        }
    }

    fn cache_command(&self, model: ModelId, command: Command, out: &mut Outbox) {
        self.command(engine::Command::Cache(model, command), out);
    }
}

/// The position up to which a node may work ahead of the one that it feeds.
const fn ahead(position: u32, batch: u32) -> u32 {
    position.saturating_add(BATCHES_AHEAD * batch)
}

fn cannot_help() -> Refusal {
    Refusal::Unsupported(Label::truncated("it cannot share this prefill"))
}

/// One batch is being computed, one is in transit, and one absorbs jitter. Their results use memory
/// outside the model's budget.
const BATCHES_AHEAD: u32 = 3;
/// Later batches are slower, and would not compare with another computer's pace.
const MEASURED_TOKENS: u32 = 2_048;
