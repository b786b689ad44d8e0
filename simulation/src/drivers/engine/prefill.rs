//! Models chunked prefill as in the real engine: a job is accepted immediately, its prefill is
//! interleaved with other jobs' decode steps, and earlier turns are cached.
//!
//! Costs scale with context length like Granite 3.1 1B on a CPU. Prefill runs at 142 tokens/s at a
//! context of 200 and 70 at 4,000; decode runs at 49 and 12.

use super::{CHUNK_US, Engine, Work};
use crate::drivers::DriverOut;
use kernel::scripted;
use messages::ports::engine::Event;
use messages::{Digest, Hasher, Job, JobId, Pace};

/// The context length at which the prefill cost per token doubles.
pub(super) const PREFILL_DOUBLES_AT: u32 = 3_500;
/// The context length at which the decode cost per token doubles.
const DECODE_DOUBLES_AT: u64 = 1_000;
/// Prompt cache capacity. No run fills it, so there is no memory pressure.
const CACHED_MAX: usize = 4_096;

#[derive(Debug, Default)]
pub(super) struct Prefill {
    pub(super) key: Digest,
    pub(super) read: u32,
    pub(super) total: u32,
}

impl Prefill {
    pub(super) const fn is_done(&self) -> bool {
        self.read >= self.total
    }
}

/// Returns the digest and token count of the conversation up to each message of the job.
pub(crate) fn prefixes(job: &Job, tenant: &[u8]) -> Vec<(Digest, u32)> {
    let (mut hasher, mut bytes) = (Hasher::new("simulated cache"), 0);
    hasher.part(tenant);
    hasher.part(&job.model.0);
    let texts = job.prompt.texts().into_iter();
    Vec::from_iter(texts.map(|text| {
        hasher.part(&text.0);
        bytes += text.len();
        (hasher.finish(), (bytes / scripted::BYTES_PER_TOKEN) as u32)
    }))
}

impl Engine {
    /// Starts an accepted job's prefill, reusing the longest cached prefix.
    pub(super) fn begin_prefill(&mut self, job: &Job, out: &mut DriverOut) {
        let left = self.left_for(job);
        let progress = self.jobs.get_mut(&job.id);
        let Some(progress) = progress.filter(|_| self.device.token_us > 0) else {
            return;
        };
        let prefixes = prefixes(job, &job.tenant.0);
        let (key, prompt) = prefixes.last().copied().unwrap_or_default();
        let cached = prefixes.iter().rfind(|(key, _)| self.cached.contains(key));
        let total = prompt + progress.position;
        let read = cached.map_or(0, |it| it.1).max(left.min(total));
        progress.prefill = Prefill { key, read, total };
        if read > 0 {
            self.event(
                Event::Reused {
                    job: job.id,
                    tokens: read,
                },
                out,
            );
        }
    }

    /// Starts a step. All prefills in the step share one batch.
    pub(super) fn step(&mut self, jobs: Vec<JobId>, out: &mut DriverOut) {
        let is_held = |job| self.jobs.get(job).is_some_and(|it| it.moving.is_held);
        if !jobs.is_empty() && jobs.iter().all(is_held) {
            self.held_step = Some(jobs);
            return;
        }
        let Some(jobs) = self.step_shared(jobs, out) else {
            return;
        };
        let device = self.device;
        let mut span = device.step_us + device.further_us * (jobs.len() as u64).saturating_sub(1);
        let known = jobs.iter().filter_map(|job| self.jobs.get(job));
        let prompts = known.filter(|it| !it.prefill.is_done()).count() as u64;
        for job in &jobs {
            let progress = self.jobs.get_mut(job).filter(|it| !it.moving.is_held);
            let Some(prefill) = progress.map(|it| &mut it.prefill) else {
                continue;
            };
            let from = prefill.read;
            if prefill.is_done() {
                span += device.step_us * u64::from(from) / DECODE_DOUBLES_AT;
                continue;
            }
            let time = |to: u32| device.token_us * Pace::work(from..to, PREFILL_DOUBLES_AT);
            let batch = (CHUNK_US / prompts / time(from + 1)).max(1) as u32;
            prefill.read = prefill.total.min(from + batch);
            span += time(prefill.read);
        }
        let read = jobs.iter().filter_map(|job| self.jobs.get(job));
        for it in read.filter(|it| it.prefill.is_done() && it.prefill.total > 0) {
            if self.cached.len() < CACHED_MAX {
                self.cached.insert(it.prefill.key);
            }
        }
        self.compute(jobs, span, out);
    }

    /// Schedules the end of a step.
    pub(super) fn compute(&mut self, jobs: Vec<JobId>, span: u64, out: &mut DriverOut) {
        // The real engine sends beacons during a long computation.
        for at in (CHUNK_US..span).step_by(CHUNK_US as usize) {
            if self.device.token_us > 0 {
                self.later(at, Work::Beacon, out);
            }
        }
        self.later(span, Work::Step(jobs), out);
    }

    pub(super) fn report_prefills(&self, out: &mut DriverOut) {
        for (job, progress) in self.jobs.iter().filter(|(_, it)| !it.prefill.is_done()) {
            let (job, tokens) = (*job, progress.prefill.read);
            self.event(Event::Progress { job, tokens }, out);
        }
    }
}
