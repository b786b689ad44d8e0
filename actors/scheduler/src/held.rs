//! Queue for jobs whose model has no process yet, or is draining to make room for another.

use messages::{Job, JobId, Micros, ModelId, Mono};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Jobs not yet dispatched to a process.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Held {
    /// Models that have a process.
    open: BTreeSet<ModelId>,
    /// Models selected for eviction.
    leaving: Vec<ModelId>,
    /// Held jobs with their arrival times, oldest first.
    jobs: VecDeque<(Mono, Box<Job>)>,
    /// When a job last timed out waiting for each model.
    in_vain: BTreeMap<ModelId, Mono>,
}

impl Held {
    /// Returns the job if its process can start it now, and holds it otherwise.
    pub(crate) fn admit(&mut self, now: Mono, job: Box<Job>) -> Option<Box<Job>> {
        if self.takes(now, job.model) {
            return Some(job);
        }
        self.jobs.push_back((now, job));
        None
    }

    /// Whether to reject jobs for this model because one just timed out waiting for it. Its node
    /// would retry immediately and stall the running models again.
    pub(crate) fn refuses(&self, now: Mono, model: ModelId) -> bool {
        let is_recent = |at: &Mono| now.since(*at) < REJECT_PERIOD;
        !self.open.contains(&model) && self.in_vain.get(&model).is_some_and(is_recent)
    }

    pub(crate) fn remove(&mut self, job: JobId) {
        self.jobs.retain(|(_, held)| held.id != job);
    }

    /// Registers a new process and returns the jobs held for it.
    pub(crate) fn open(&mut self, model: ModelId) -> Vec<Job> {
        self.open.insert(model);
        self.take(|_, job| job.model == model)
    }

    /// Unregisters a process that is exiting and will free its memory.
    pub(crate) fn close(&mut self, model: ModelId) {
        self.open.remove(&model);
        self.forget_waits();
    }

    /// Clears recorded timeouts once their cause is gone, so that new jobs may wait again.
    pub(crate) fn forget_waits(&mut self) {
        self.in_vain.clear();
    }

    /// Sets the models to evict and returns the held jobs that can now start.
    pub(crate) fn release(&mut self, now: Mono, leaving: Vec<ModelId>) -> Vec<Job> {
        self.leaving = leaving;
        let open = Vec::from_iter(self.open.iter().copied().filter(|it| self.takes(now, *it)));
        self.take(|_, job| open.contains(&job.model))
    }

    /// Removes and returns the jobs that timed out.
    pub(crate) fn expire(&mut self, now: Mono) -> Vec<Job> {
        let late = self.take(|since, _| now.since(since) >= WAIT_MAX);
        self.in_vain.extend(late.iter().map(|job| (job.model, now)));
        late
    }

    /// Removes and returns the jobs whose model is not offered.
    pub(crate) fn without_model(&mut self, is_offered: impl Fn(ModelId) -> bool) -> Vec<Job> {
        self.take(|_, job| !is_offered(job.model))
    }

    /// Models that held jobs need but that have no process, ordered by oldest job.
    pub(crate) fn missing(&self) -> Vec<ModelId> {
        let all = self.jobs.iter().map(|(_, job)| job.model);
        all.filter(|it| !self.open.contains(it)).collect()
    }

    pub(crate) fn len(&self) -> usize {
        self.jobs.len()
    }

    /// Whether a model accepts new jobs. Without draining, a busy model could never be evicted.
    fn takes(&self, now: Mono, model: ModelId) -> bool {
        let mut jobs = self.jobs.iter();
        let oldest = jobs.find(|(_, job)| !self.open.contains(&job.model));
        let is_draining = oldest.is_some_and(|(since, _)| now.since(*since) >= GRACE);
        self.open.contains(&model) && !(is_draining && self.leaving.contains(&model))
    }

    fn take(&mut self, is_meant: impl Fn(Mono, &Job) -> bool) -> Vec<Job> {
        let all = std::mem::take(&mut self.jobs).into_iter();
        let (meant, others): (VecDeque<_>, _) = all.partition(|(since, job)| is_meant(*since, job));
        self.jobs = others;
        meant.into_iter().map(|(_, job)| *job).collect()
    }
}

/// How long loaded models keep accepting jobs while another waits: about one model swap.
const GRACE: Micros = Micros::from_secs(10);
/// How long a job waits for running jobs, which it never preempts: one long response on a CPU.
const WAIT_MAX: Micros = Micros::from_secs(180);
/// Longer than a request's search for a free provider.
const REJECT_PERIOD: Micros = Micros::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jobs::tests::job;

    const A: ModelId = ModelId([1; 32]);
    const B: ModelId = ModelId([2; 32]);
    const C: ModelId = ModelId([3; 32]);
    const START: Mono = Mono(1);

    fn numbers(jobs: &[Job]) -> Vec<u64> {
        jobs.iter().map(|job| job.id.request.n).collect()
    }

    /// Models A and C are loaded. Job 1 waits for B, and A is selected for eviction.
    fn waiting() -> Held {
        let mut held = Held::default();
        held.open(A);
        held.open(C);
        assert_eq!(held.admit(START, job(1, B)), None);
        assert_eq!(held.release(START, vec![A]), []);
        held
    }

    #[test]
    fn busy_model_drains_after_grace_period() {
        let mut held = waiting();
        assert!(held.admit(START + Micros(GRACE.0 - 1), job(2, A)).is_some());
        let late = START + GRACE;
        assert_eq!(held.admit(late, job(3, A)), None);
        assert_eq!(held.admit(late, job(4, B)), None);
        assert!(held.admit(late, job(5, C)).is_some(), "it stays");
        assert_eq!(held.release(late, vec![A]), []);
        held.close(A);
        assert_eq!(held.missing(), [B, A, B]);
        assert_eq!(numbers(&held.open(B)), [1, 4]);
        assert_eq!(held.missing(), [A]);
    }

    #[test]
    fn releases_jobs_when_blocking_job_is_cancelled() {
        let late = START + GRACE;
        let mut held = waiting();
        held.admit(late, job(2, A));
        held.remove(job(1, B).id);
        assert_eq!(numbers(&held.release(late, Vec::new())), [2]);
        assert_eq!(held.len(), 0);
    }

    #[test]
    fn drops_jobs_on_timeout_or_missing_model() {
        let mut held = waiting();
        held.admit(START + GRACE, job(2, A));
        assert_eq!(held.expire(START + Micros(WAIT_MAX.0 - 1)), []);
        assert_eq!(numbers(&held.expire(START + WAIT_MAX)), [1]);
        let refuses = |after, model| held.refuses(START + WAIT_MAX + after, model);
        assert!(refuses(GRACE, B) && !refuses(GRACE, A) && !refuses(REJECT_PERIOD, B));
        assert_eq!(held.without_model(|_| true), []);
        assert_eq!(numbers(&held.without_model(|model| model == B)), [2]);
    }

    #[test]
    fn holds_jobs_for_exiting_process() {
        let mut held = Held::default();
        held.open(A);
        held.close(A);
        assert_eq!(held.admit(START, job(1, A)), None);
        assert_eq!(held.missing(), [A]);
    }
}
