//! Spreads the worker's steps over the children, and gathers their results.
//!
//! The worker has one step open, for the jobs of all models. It is answered as soon as any of them
//! has a result, so no answer waits for a slower model.

use crate::jobs::OutOfTurn;
use messages::ports::engine::{Drawn, Stepped};
use messages::{JobId, ModelId, Refusal};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Steps {
    /// The jobs of the worker's open step.
    asked: Option<Vec<JobId>>,
    /// The step that each child owes, and whether each job's result is still wanted.
    owed: BTreeMap<ModelId, Vec<(JobId, bool)>>,
    /// What the worker has not got yet.
    results: BTreeMap<JobId, Drawn>,
    /// Whether the worker is answered without a result, so that its next step can name a new job.
    is_due: bool,
}

impl Steps {
    pub(crate) fn ask(&mut self, jobs: Vec<JobId>) {
        self.asked = Some(jobs);
    }

    /// The worker that has asked is gone.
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

    /// A child that owes nothing is sent a step without jobs.
    pub(crate) fn probe(&mut self, model: ModelId) {
        self.owed.insert(model, Vec::new());
    }

    /// Takes a child's answer. Fails if it was asked for something else.
    pub(crate) fn on_stepped(
        &mut self,
        model: ModelId,
        parts: Vec<Stepped>,
    ) -> Result<(), OutOfTurn> {
        let owed = self.owed.remove(&model).ok_or(OutOfTurn)?;
        if !parts.iter().map(|it| it.job).eq(owed.iter().map(|it| it.0)) {
            return Err(OutOfTurn);
        }
        // A child also answers for the sake of a job that no step has named.
        self.is_due |= !owed.is_empty();
        for (part, (_, is_wanted)) in parts.into_iter().zip(owed) {
            if is_wanted && part.drawn != Drawn::Later {
                self.results.insert(part.job, part.drawn);
            }
        }
        Ok(())
    }

    /// A job has ended: a result that is on its way is not for a later job with its id.
    pub(crate) fn forget(&mut self, job: JobId) {
        self.results.remove(&job);
        let parts = self.owed.values_mut().flatten();
        parts.for_each(|(id, is_wanted)| *is_wanted &= *id != job);
    }

    /// A child is gone, and these jobs fail at their next step.
    pub(crate) fn on_closed(&mut self, model: ModelId, jobs: &[JobId], why: &Refusal) {
        self.owed.remove(&model);
        let failed = jobs.iter().map(|job| (*job, Drawn::Failed(why.clone())));
        self.results.extend(failed);
    }

    /// The steps for the children that owe none. `running` has the model of each job.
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

    /// The answer to the worker's step, if it is due. A job that no child has gets `unknown`.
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
