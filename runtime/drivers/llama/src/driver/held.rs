//! Jobs that wait for another process, because the running one has no room for their models. Pure.

use messages::{Job, JobId, Micros, ModelId, Mono};
use std::collections::VecDeque;

/// The jobs that the driver holds back from its child.
#[derive(Debug, Default)]
pub(super) struct Held {
    /// The models of the running child; none while no child runs.
    open: Vec<ModelId>,
    /// Each job with the time of its arrival, the oldest first.
    jobs: VecDeque<(Mono, Box<Job>)>,
    /// When a job last waited in vain for the running child.
    in_vain: Option<Mono>,
}

impl Held {
    /// Returns a job that the child may begin now, and keeps any other.
    pub(super) fn admit(&mut self, now: Mono, job: Box<Job>) -> Option<Box<Job>> {
        if self.open.contains(&job.model) && !self.is_draining(now) {
            return Some(job);
        }
        self.jobs.push_back((now, job));
        None
    }

    /// Whether a job for this model is refused at once, because another one has just waited in
    /// vain. Its node asks again at once, and would hold up the child's jobs all over.
    pub(super) fn refuses(&self, now: Mono, model: ModelId) -> bool {
        !self.open.contains(&model) && self.in_vain.is_some_and(|at| now.since(at) < PAUSE)
    }

    /// Whether a child takes commands.
    pub(super) const fn is_open(&self) -> bool {
        !self.open.is_empty()
    }

    /// Forgets a job. Returns whether it was held.
    pub(super) fn remove(&mut self, job: JobId) -> bool {
        !self.take(|_, held| held.id == job).is_empty()
    }

    /// A child with these models begins. Returns its jobs.
    pub(super) fn open(&mut self, models: Vec<ModelId>) -> Vec<Job> {
        let jobs = self.take(|_, job| models.contains(&job.model));
        self.open = models;
        jobs
    }

    /// The child takes no more jobs.
    pub(super) fn close(&mut self) {
        self.open.clear();
        self.in_vain = None;
    }

    /// Returns the child's jobs, once they need not let another model go first any more.
    pub(super) fn release(&mut self, now: Mono) -> Vec<Job> {
        if self.is_draining(now) {
            return Vec::new();
        }
        self.open(self.open.clone())
    }

    /// Returns the jobs that have waited too long.
    pub(super) fn expire(&mut self, now: Mono) -> Vec<Job> {
        let late = self.take(|since, _| now.since(since) >= WAIT_MAX);
        if !late.is_empty() {
            self.in_vain = Some(now);
        }
        late
    }

    /// Returns the jobs whose models the engine does not offer.
    pub(super) fn without_model(&mut self, is_offered: impl Fn(ModelId) -> bool) -> Vec<Job> {
        self.take(|_, job| !is_offered(job.model))
    }

    /// The models that jobs wait for, that of the oldest job first.
    pub(super) fn models(&self) -> Vec<ModelId> {
        self.jobs.iter().map(|(_, job)| job.model).collect()
    }

    /// Whether a job waits for a model that the child lacks.
    pub(super) fn needs_another_child(&self) -> bool {
        self.oldest_outside().is_some()
    }

    pub(super) fn len(&self) -> usize {
        self.jobs.len()
    }

    /// Whether new jobs of the child wait too. A model that always has a request would otherwise
    /// never make room.
    fn is_draining(&self, now: Mono) -> bool {
        let oldest = self.oldest_outside();
        oldest.is_some_and(|since| now.since(since) >= GRACE)
    }

    fn oldest_outside(&self) -> Option<Mono> {
        let mut jobs = self.jobs.iter();
        let oldest = jobs.find(|(_, job)| !self.open.contains(&job.model));
        oldest.map(|(since, _)| *since)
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
    use messages::{NodeId, RequestId};

    const A: ModelId = ModelId([1; 32]);
    const B: ModelId = ModelId([2; 32]);
    const START: Mono = Mono(1);

    fn job(number: u64, model: ModelId) -> Box<Job> {
        let job = kernel::scripted::job(JobId {
            origin: NodeId([0; 32]),
            request: RequestId { boot: 1, n: number },
            attempt: 1,
        });
        Box::new(Job { model, ..job })
    }

    fn numbers(jobs: &[Job]) -> Vec<u64> {
        jobs.iter().map(|job| job.id.request.n).collect()
    }

    /// A child with model A, and job 1 that waits for B.
    fn waiting() -> Held {
        let mut held = Held::default();
        held.open(vec![A]);
        assert!(!held.needs_another_child());
        assert_eq!(held.admit(START, job(1, B)), None);
        assert!(held.needs_another_child());
        held
    }

    #[test]
    fn a_busy_model_takes_new_jobs_for_a_while_and_then_lets_the_other_one_go_first() {
        let mut held = waiting();
        assert!(held.admit(START + Micros(GRACE.0 - 1), job(2, A)).is_some());
        let late = START + GRACE;
        assert_eq!(held.admit(late, job(3, A)), None);
        assert_eq!(held.admit(late, job(4, B)), None);
        assert_eq!(held.release(late), []);
        assert_eq!(held.models(), [B, A, B]);
        assert_eq!(numbers(&held.open(vec![B])), [1, 4]);
        assert_eq!(held.models(), [A]);
    }

    #[test]
    fn jobs_go_on_when_the_one_that_they_waited_for_is_given_up() {
        let late = START + GRACE;
        let mut held = waiting();
        held.admit(late, job(2, A));
        assert!(held.remove(job(1, B).id) && !held.remove(job(1, B).id));
        assert_eq!(numbers(&held.release(late)), [2]);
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
        held.open(vec![A]);
        held.close();
        assert_eq!(held.admit(START, job(1, A)), None);
        assert!(held.needs_another_child());
    }
}
