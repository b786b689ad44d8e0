//! Shared prefill: a job's place in a chain of computers that each compute some of the layers.
//!
//! A job may fetch each batch's first layers from the helper before it (`fetch.rs`). A helper's job
//! also serves its own results to the next node (`serve.rs`). The engine is told which batches it
//! may compute, so that no node runs more than a few batches ahead of the next one.

mod fetch;
mod serve;

use crate::port::Port;
use fetch::Fetch;
use kernel::Outbox;
use messages::ports::cache::{Batch, Bounds, Command, Terms};
use messages::wire::prefill::{Assignment, BATCH_TOKENS, Link};
use messages::{JobId, Micros, ModelId, Mono};
use serde::{Deserialize, Serialize};
use serve::Serve;
use std::collections::BTreeMap;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Sharing {
    port: Port,
    /// At most one per active job.
    all: BTreeMap<JobId, Place>,
    helped: u64,
}

/// One job's place in its chain.
#[derive(Debug, Serialize, Deserialize)]
struct Place {
    model: ModelId,
    batch: u32,
    /// Known once the engine has passed its self-test. Its position is kept current.
    terms: Option<Terms>,
    fetch: Option<Fetch>,
    serve: Option<Serve>,
    /// The bounds that the engine has.
    told: Bounds,
}

/// A job, and whether it is also copying a cache. The engine collects the pieces of one transfer
/// per job, so such a job neither fetches nor discards any.
pub(crate) type Fetcher = (JobId, bool);

/// Why a helper's job ends.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Ending {
    /// The target needs no more, or has gone quiet.
    Done,
    /// Its results were of no use, so the request should not choose it again.
    Useless,
    /// It cannot compute what the target needs.
    Unable,
}

/// The result of a helper's self-test.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Readiness {
    /// It has this many tokens.
    At(u32),
    Unable,
}

impl Sharing {
    pub(crate) const fn new(port: Port) -> Self {
        Self {
            port,
            all: BTreeMap::new(),
            helped: 0,
        }
    }

    pub(crate) fn jobs(&self) -> Vec<JobId> {
        self.all.keys().copied().collect()
    }

    /// The number of batches whose first layers came from a helper.
    pub(crate) const fn helped(&self) -> u64 {
        self.helped
    }

    pub(crate) fn deadline(&self) -> Option<Mono> {
        let fetches = self
            .all
            .values()
            .filter_map(|it| it.fetch.as_ref()?.deadline());
        let serves = self.all.values().filter_map(|it| it.serve.as_ref());
        fetches.chain(serves.map(Serve::deadline)).min()
    }

    pub(crate) fn on_progress(&mut self, job: JobId, tokens: u32) {
        if let Some(terms) = self.all.get_mut(&job).and_then(|it| it.terms.as_mut()) {
            terms.position = tokens;
        }
    }

    /// Makes the job a helper. It has a `model` while it reads its prompt.
    pub(crate) fn help(
        &mut self,
        now: Mono,
        (job, model): (JobId, Option<ModelId>),
        to: Assignment,
        out: &mut Outbox,
    ) -> Option<Ending> {
        let Some(model) = model.filter(|_| BATCH_TOKENS.contains(&to.batch)) else {
            return Some(Ending::Unable);
        };
        self.begin(job, model, to.batch, out).serve = Some(Serve::new(now, to));
        None
    }

    /// Gives a job a helper to fetch from.
    pub(crate) fn link(
        &mut self,
        now: Mono,
        link: &Link,
        (model, is_importing): (Option<ModelId>, bool),
        out: &mut Outbox,
    ) {
        if !BATCH_TOKENS.contains(&link.batch) {
            return;
        }
        if self.all.get(&link.job).is_some_and(|it| it.serve.is_none()) {
            // A new chain replaces the old one, and may have another batch size.
            self.end((link.job, is_importing), out);
        }
        if let Some(model) = model.filter(|_| !self.all.contains_key(&link.job)) {
            self.begin(link.job, model, link.batch, out);
        }
        if let Some(it) = self
            .all
            .get_mut(&link.job)
            .filter(|it| it.batch == link.batch)
        {
            it.fetch.get_or_insert_with(|| Fetch::new(now, link.source));
        }
    }

    fn begin(&mut self, job: JobId, model: ModelId, batch: u32, out: &mut Outbox) -> &mut Place {
        self.port.cache(model, Command::Share(job, batch), out);
        self.all.entry(job).or_insert_with(|| Place {
            model,
            batch,
            terms: None,
            fetch: None,
            serve: None,
            told: Bounds::default(),
        })
    }

    /// Takes the result of the engine's self-test. Only a helper's request needs to hear of it.
    pub(crate) fn on_terms(
        &mut self,
        now: Mono,
        job: Fetcher,
        new: Option<Terms>,
        out: &mut Outbox,
    ) -> Option<Readiness> {
        let it = self.all.get_mut(&job.0)?;
        it.terms = new;
        if let Some(fetch) = &mut it.fetch {
            // The self-test is not the helper's delay.
            fetch.restart_timers(now);
        }
        if it.serve.is_some() {
            return Some(new.map_or(Readiness::Unable, |it| Readiness::At(it.position)));
        }
        if new.is_none() {
            self.end(job, out);
        }
        None
    }

    /// Returns the model, if the job is in a chain.
    pub(crate) fn on_computed(&mut self, now: Mono, job: JobId, batch: Batch) -> Option<ModelId> {
        self.on_progress(job, batch.start.saturating_add(batch.tokens));
        let it = self.all.get_mut(&job)?;
        if let Some(fetch) = &mut it.fetch {
            fetch.on_computed(now, batch);
        }
        if let Some(serve) = &mut it.serve {
            serve.on_computed(batch);
        }
        self.helped += u64::from(batch.saved > Micros::ZERO);
        Some(it.model)
    }

    /// Sends the questions and bounds that are due.
    pub(crate) fn advance(&mut self, now: Mono, job: Fetcher, out: &mut Outbox) {
        self.advance_fetching(now, job, out);
        let Some(it) = self.all.get_mut(&job.0).filter(|it| it.terms.is_some()) else {
            return;
        };
        let bounds = Bounds {
            alone: it.fetch.as_ref().map_or(u32::MAX, Fetch::alone),
            limit: (it.serve.as_ref()).map_or(u32::MAX, |serve| ahead(serve.wanted, it.batch)),
        };
        if std::mem::replace(&mut it.told, bounds) != bounds {
            self.port
                .cache(it.model, Command::Bound(job.0, bounds), out);
        }
    }

    /// Releases both neighbours in the chain.
    pub(crate) fn end(&mut self, job: Fetcher, out: &mut Outbox) {
        self.end_fetching(job, out);
        if let Some(mut serve) = self.all.remove(&job.0).and_then(|it| it.serve) {
            serve.refuse_pending(out);
        }
    }
}

/// The position up to which a node may work ahead of the one that it feeds.
const fn ahead(position: u32, batch: u32) -> u32 {
    position.saturating_add(BATCHES_AHEAD * batch)
}

/// One batch is being computed, one is in transit, and one absorbs jitter. Their results use memory
/// outside the model's budget.
const BATCHES_AHEAD: u32 = 3;
