//! Simulated shared prefill. A batch costs its share of the layers, and its results cost their full
//! size on the network.

use super::caches::TOKEN_BYTES;
use super::prefill::PREFILL_DOUBLES_AT;
use super::{CHUNK_US, Engine, Work};
use crate::drivers::DriverOut;
use kernel::scripted;
use messages::ports::cache::{Batch, Bounds, Event, Terms};
use messages::wire::prefill::{Assignment, TOKENS_MIN};
use messages::{Digest, Job, JobId, Micros, Pace, Token, read_whole};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// As in Granite 3.1 1B.
const LAYERS: u64 = 24;
const HIDDEN_BYTES: u64 = 4_096;
/// The last tokens of a prompt, which the provider prefills alone.
const TAIL: u32 = 16;

/// A job's part in a shared prefill.
#[derive(Debug, Default)]
pub(super) struct Sharing {
    pub(super) assignment: Option<Assignment>,
    prompt: Digest,
    end: u32,
    /// The key and the batch size, while the prefill is shared.
    terms: Option<(Digest, u32)>,
    bounds: Bounds,
    /// The last piece that has arrived, and the number of layers of each batch that was fed.
    pub(super) arrived: bytes::Bytes,
    fed: BTreeMap<u32, u64>,
    /// A helper's unreleased results.
    pub(super) ready: BTreeMap<Token, Results>,
    /// Whether the job could use helpers, and has not said so yet.
    may_announce: bool,
    /// The batch that the running step computes.
    computing: Option<Batch>,
}

/// Stands for a batch's results.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Results {
    key: Digest,
    start: u32,
    layers: u64,
}

const fn bytes_of(layers: u64, tokens: u32) -> u64 {
    (TOKEN_BYTES * layers / LAYERS + HIDDEN_BYTES) * tokens as u64
}

impl Sharing {
    pub(super) fn of(job: &Job) -> Self {
        let (prompt, tokens) = scripted::prompt(&job.prompt);
        let is_text = job.options.media.kind().is_none();
        Self {
            assignment: job.options.assignment,
            may_announce: job.options.transfer.follow.is_none() && !job.options.scope.is_background,
            prompt,
            end: if is_text {
                tokens.saturating_sub(TAIL)
            } else {
                0
            },
            ..Self::default()
        }
    }

    fn until(&self) -> u64 {
        let layers =
            |it: Assignment| ((LAYERS * u64::from(it.depth) + 128) / 256).clamp(1, LAYERS - 1);
        self.assignment.map_or(LAYERS, layers)
    }
}

impl Engine {
    /// Called at the start of a job, or once its copy of a cache has ended.
    pub(super) fn announce_sharing(&mut self, job: JobId, out: &mut DriverOut) {
        let moves = self.moves_caches();
        if let Some(it) = self.jobs.get_mut(&job).filter(|_| moves)
            && std::mem::take(&mut it.sharing.may_announce)
            && it.sharing.end >= it.prefill.read + TOKENS_MIN
        {
            let cached = it.prefill.read;
            self.cache_event(Event::Shares(job, cached), out);
        }
    }

    pub(super) fn share(&mut self, job: JobId, batch: u32) -> Option<Terms> {
        let (format, moves) = (self.format(), self.moves_caches());
        let other_tokens = [self.device.other_tokens.into()];
        let it = self.jobs.get_mut(&job).filter(|_| moves)?;
        let parts = [
            &format.0[..],
            &it.sharing.prompt.0,
            &other_tokens,
            &batch.to_le_bytes(),
        ];
        let key = Digest::of("simulated shared prefill", &parts);
        (it.sharing.terms, it.sharing.bounds) = (Some((key, batch)), Bounds::default());
        it.sharing.fed.clear();
        Some(Terms {
            key,
            position: it.prefill.read,
            end: it.sharing.end,
            bytes_max: bytes_of(LAYERS, batch),
        })
    }

    pub(super) fn bound(&mut self, job: JobId, bounds: Bounds, out: &mut DriverOut) {
        self.jobs
            .entry(job)
            .and_modify(|it| it.sharing.bounds = bounds);
        self.wake(out);
    }

    pub(super) fn feed(&mut self, job: JobId, start: u32, out: &mut DriverOut) {
        let Some(it) = self.jobs.get_mut(&job).map(|it| &mut it.sharing) else {
            return;
        };
        if let Some((key, _)) = it.terms {
            match read_whole::<Results>(&std::mem::take(&mut it.arrived)) {
                Some(results) => {
                    // A real engine cannot detect this, and would answer from a wrong cache.
                    assert_eq!(
                        (results.key, results.start),
                        (key, start),
                        "a wrong batch is fed"
                    );
                    it.fed.insert(start, results.layers);
                }
                None => {
                    it.terms = None;
                    self.cache_event(Event::Terms(job, None), out);
                }
            }
        }
        self.wake(out);
    }

    /// Starts a shared batch or waits for one. Returns the jobs if they need an ordinary step.
    pub(super) fn step_shared(
        &mut self,
        jobs: Vec<JobId>,
        out: &mut DriverOut,
    ) -> Option<Vec<JobId>> {
        let (is_alone, token_us) = (self.jobs.len() == 1, self.device.token_us);
        let only = jobs.first().filter(|_| is_alone);
        let Some(job) = only.and_then(|it| self.jobs.get_mut(it)) else {
            return Some(jobs);
        };
        let (it, start) = (&mut job.sharing, job.prefill.read);
        it.fed.retain(|at, _| *at >= start);
        let is_over = start >= it.end || it.bounds.alone == u32::MAX && it.fed.is_empty();
        if it.assignment.is_none() && (it.terms.is_none() || is_over) {
            return Some(jobs);
        }
        let waits = |size| {
            start.is_multiple_of(size) && start >= it.bounds.alone && !it.fed.contains_key(&start)
        };
        let may_run = start < it.end.min(it.bounds.limit);
        let Some((key, size)) = it.terms.filter(|(_, size)| may_run && !waits(*size)) else {
            self.held_step = Some(jobs);
            self.beacon_while_held(out);
            return None;
        };
        let stop = (start + 1).next_multiple_of(size).min(it.end);
        let (skipped, layers) = (it.fed.remove(&start).unwrap_or(0), it.until());
        let whole = token_us * Pace::work(start..stop, PREFILL_DOUBLES_AT);
        let output = it.assignment.filter(|_| start.is_multiple_of(size));
        (it.ready).extend(output.map(|to| (to.token_of(start), Results { key, start, layers })));
        it.computing = Some(Batch {
            start,
            tokens: stop - start,
            whole: Micros(whole),
            saved: Micros(whole * skipped / LAYERS),
            bytes: output.map_or(0, |_| bytes_of(layers, stop - start)),
        });
        job.prefill.read = stop;
        self.compute(
            jobs,
            self.device.step_us + whole * layers.saturating_sub(skipped) / LAYERS,
            out,
        );
        None
    }

    /// The real engine sends beacons while a shared prefill waits.
    pub(super) fn beacon_while_held(&mut self, out: &mut DriverOut) {
        let is_due = self.under_way.values().any(|it| matches!(it, Work::Held));
        if self.held_step.is_some() && !is_due {
            self.later(CHUNK_US, Work::Held, out);
        }
    }

    pub(super) fn report_batches(&mut self, out: &mut DriverOut) {
        let all = self.jobs.iter_mut();
        let done = all.filter_map(|(job, it)| Some((*job, it.sharing.computing.take()?)));
        for (job, batch) in Vec::from_iter(done) {
            self.cache_event(Event::Computed(job, batch), out);
        }
    }
}
