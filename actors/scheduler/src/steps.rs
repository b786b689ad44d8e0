//! Fans the worker's steps out to the children and collects the results.
//!
//! The worker has one step pending, covering the jobs of all models. It completes as soon as any
//! job has a result, so a slow model never delays the others.

use crate::jobs::OutOfTurn;
use messages::ports::engine::{Drawn, Stepped};
use messages::{JobId, ModelId, Refusal};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Steps {
    /// The jobs in the worker's pending step.
    asked: Option<Vec<JobId>>,
    /// Each child's outstanding step, and whether each job's result is still wanted.
    owed: BTreeMap<ModelId, Vec<(JobId, bool)>>,
    /// Results not yet delivered to the worker.
    results: BTreeMap<JobId, Drawn>,
    /// Whether to reply even without a result, so that the next step can include a new job.
    is_due: bool,
}

impl Steps {
    pub(crate) fn ask(&mut self, jobs: Vec<JobId>) {
        self.asked = Some(jobs);
    }

    /// Discards the pending step and results after the worker is lost.
    pub(crate) fn forget_asked(&mut self) {
        (self.asked, self.is_due) = (None, false);
        self.results.clear();
    }

    pub(crate) const fn wake_worker(&mut self) {
        self.is_due = true;
    }

    pub(crate) fn is_owed_by(&self, model: ModelId) -> bool {
        self.owed.contains_key(&model)
    }

    /// Records an empty step sent to probe an idle child.
    pub(crate) fn probe(&mut self, model: ModelId) {
        self.owed.insert(model, Vec::new());
    }

    /// Records a child's reply. Fails if it does not match the outstanding step.
    pub(crate) fn on_stepped(
        &mut self,
        model: ModelId,
        parts: Vec<Stepped>,
    ) -> Result<(), OutOfTurn> {
        let owed = self.owed.remove(&model).ok_or(OutOfTurn)?;
        if !parts.iter().map(|it| it.job).eq(owed.iter().map(|it| it.0)) {
            return Err(OutOfTurn);
        }
        // A child may reply early so that the next step can include a new job.
        self.is_due |= !owed.is_empty();
        for (part, (_, is_wanted)) in parts.into_iter().zip(owed) {
            if is_wanted && part.drawn != Drawn::Later {
                self.results.insert(part.job, part.drawn);
            }
        }
        Ok(())
    }

    /// Drops an ended job, so that an in-flight result cannot reach a later job with the same id.
    pub(crate) fn forget(&mut self, job: JobId) {
        self.results.remove(&job);
        let parts = self.owed.values_mut().flatten();
        parts.for_each(|(id, is_wanted)| *is_wanted &= *id != job);
    }

    /// Removes a child. Its `jobs` fail at their next step.
    pub(crate) fn on_closed(&mut self, model: ModelId, jobs: &[JobId], why: &Refusal) {
        self.owed.remove(&model);
        let failed = jobs.iter().map(|job| (*job, Drawn::Failed(why.clone())));
        self.results.extend(failed);
    }

    /// Builds steps for children with none outstanding. `running` maps jobs to models.
    pub(crate) fn for_children(
        &mut self,
        running: &BTreeMap<JobId, ModelId>,
    ) -> BTreeMap<ModelId, Vec<JobId>> {
        let mut steps: BTreeMap<ModelId, Vec<JobId>> = BTreeMap::new();
        for job in self.asked.iter().flatten() {
            let model = running.get(job).filter(|it| !self.owed.contains_key(it));
            if let Some(model) = model.filter(|_| !self.results.contains_key(job)) {
                steps.entry(*model).or_default().push(*job);
            }
        }
        for (model, jobs) in &steps {
            (self.owed).insert(*model, jobs.iter().map(|job| (*job, true)).collect());
        }
        steps
    }

    /// Builds the reply to the worker's step if due. Jobs without a child fail with `unknown`.
    pub(crate) fn for_worker(
        &mut self,
        running: &BTreeMap<JobId, ModelId>,
        unknown: impl Fn() -> Refusal,
    ) -> Option<Vec<Stepped>> {
        let has_result = |job: &JobId| self.results.contains_key(job) || !running.contains_key(job);
        let is_due =
            |jobs: &mut Vec<JobId>| self.is_due || jobs.is_empty() || jobs.iter().any(has_result);
        let asked = self.asked.take_if(is_due)?;
        self.is_due = false;
        let part = |job| {
            let drawn =
                self.results
                    .remove(&job)
                    .unwrap_or_else(|| match running.contains_key(&job) {
                        true => Drawn::Later,
                        false => Drawn::Failed(unknown()),
                    });
            Stepped { job, drawn }
        };
        Some(asked.into_iter().map(part).collect())
    }
}
