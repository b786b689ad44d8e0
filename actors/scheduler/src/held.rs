//! Jobs whose models have no child yet, and jobs that let those go first.

use messages::{Job, JobId, Micros, ModelId, Mono};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The jobs that are held back from the processes.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Held {
    /// The models that have children.
    open: BTreeSet<ModelId>,
    /// Those of them that are to make room.
    leaving: Vec<ModelId>,
    /// Each job with the time of its arrival, the oldest first.
    jobs: VecDeque<(Mono, Box<Job>)>,
    /// When a job last waited in vain for each model.
    in_vain: BTreeMap<ModelId, Mono>,
}

impl Held {
    /// Returns a job that its child may begin now, and keeps any other.
    pub(crate) fn admit(&mut self, now: Mono, job: Box<Job>) -> Option<Box<Job>> {
        if self.takes(now, job.model) {
            return Some(job);
        }
        self.jobs.push_back((now, job));
        None
    }

    /// Whether a job for this model is refused at once, because another one has just waited in
    /// vain. Its node asks again at once, and would hold up the running models all over.
    pub(crate) fn refuses(&self, now: Mono, model: ModelId) -> bool {
        let is_recent = |at: &Mono| now.since(*at) < PAUSE;
        !self.open.contains(&model) && self.in_vain.get(&model).is_some_and(is_recent)
    }

    pub(crate) fn remove(&mut self, job: JobId) {
        self.jobs.retain(|(_, held)| held.id != job);
    }

    /// A child begins. Returns its jobs.
    pub(crate) fn open(&mut self, model: ModelId) -> Vec<Job> {
        self.open.insert(model);
        self.take(|_, job| job.model == model)
    }

    /// A child takes no more jobs, and its memory will be free.
    pub(crate) fn close(&mut self, model: ModelId) {
        self.open.remove(&model);
        self.forget_waits();
    }

    /// What jobs have waited for in vain is over, so the next one may wait again.
    pub(crate) fn forget_waits(&mut self) {
        self.in_vain.clear();
    }

    /// Returns the jobs that need not let another model go first any more.
    pub(crate) fn release(&mut self, now: Mono, leaving: Vec<ModelId>) -> Vec<Job> {
        self.leaving = leaving;
        let open = Vec::from_iter(self.open.iter().copied().filter(|it| self.takes(now, *it)));
        self.take(|_, job| open.contains(&job.model))
    }

    /// Returns the jobs that have waited too long.
    pub(crate) fn expire(&mut self, now: Mono) -> Vec<Job> {
        let late = self.take(|since, _| now.since(since) >= WAIT_MAX);
        self.in_vain.extend(late.iter().map(|job| (job.model, now)));
        late
    }

    /// Returns the jobs whose models the engine does not offer.
    pub(crate) fn without_model(&mut self, is_offered: impl Fn(ModelId) -> bool) -> Vec<Job> {
        self.take(|_, job| !is_offered(job.model))
    }

    /// The models without a child that jobs wait for, that of the oldest job first.
    pub(crate) fn missing(&self) -> Vec<ModelId> {
        let all = self.jobs.iter().map(|(_, job)| job.model);
        all.filter(|it| !self.open.contains(it)).collect()
    }

    pub(crate) fn len(&self) -> usize {
        self.jobs.len()
    }

    /// Whether a model's child gets new jobs. One that always has a request would otherwise never
    /// make room.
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

/// How long the models in memory take new jobs while another model is wanted: about the time that a
/// change of models takes.
const GRACE: Micros = Micros::from_secs(10);
/// How long a job waits for running answers: a long one on a processor. No answer is cut for it.
const WAIT_MAX: Micros = Micros::from_secs(180);
/// Longer than a request looks for a provider that is not busy.
const PAUSE: Micros = Micros::from_secs(60);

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

    /// Children with the models A and C. Job 1 waits for B, which A is to make room for.
    fn waiting() -> Held {
        let mut held = Held::default();
        held.open(A);
        held.open(C);
        assert_eq!(held.admit(START, job(1, B)), None);
        assert_eq!(held.release(START, vec![A]), []);
        held
    }

    #[test]
    fn a_busy_model_takes_new_jobs_for_a_while_and_then_lets_the_other_one_go_first() {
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
    fn jobs_go_on_when_the_one_that_they_waited_for_is_given_up() {
        let late = START + GRACE;
        let mut held = waiting();
        held.admit(late, job(2, A));
        held.remove(job(1, B).id);
        assert_eq!(numbers(&held.release(late, Vec::new())), [2]);
        assert_eq!(held.len(), 0);
    }

    #[test]
    fn no_job_waits_for_ever_or_for_a_model_that_is_gone() {
        let mut held = waiting();
        held.admit(START + GRACE, job(2, A));
        assert_eq!(held.expire(START + Micros(WAIT_MAX.0 - 1)), []);
        assert_eq!(numbers(&held.expire(START + WAIT_MAX)), [1]);
        let refuses = |after, model| held.refuses(START + WAIT_MAX + after, model);
        assert!(refuses(GRACE, B) && !refuses(GRACE, A) && !refuses(PAUSE, B));
        assert_eq!(held.without_model(|_| true), []);
        assert_eq!(numbers(&held.without_model(|model| model == B)), [2]);
    }

    #[test]
    fn a_child_that_ends_gets_no_job() {
        let mut held = Held::default();
        held.open(A);
        held.close(A);
        assert_eq!(held.admit(START, job(1, A)), None);
        assert_eq!(held.missing(), [A]);
    }
}
