//! Background jobs, which run only while the device has no other work. Beside another job they
//! would slow it down, even from a slot of their own.
//!
//! A job is suspended by refusing it. Its request has the tokens so far, and the engine keeps its
//! KV cache like that of any ended job.

use crate::InferenceWorker;
use crate::admission::count;
use crate::jobs::Entry;
use kernel::Outbox;
use messages::wire::Load;

impl InferenceWorker {
    pub(crate) fn has_foreground(&self) -> bool {
        self.jobs.values().any(|it| !it.scope.is_background)
    }

    /// An upstream server cannot resume an answer, so its running jobs are left to finish.
    fn can_suspend(&self, job: &Entry) -> bool {
        let can_resume = || (self.engine.advert(job.model)).is_none_or(|it| it.compute.resumable);
        job.scope.is_background && (job.waits() || can_resume())
    }

    pub(crate) fn suspend_background(&mut self, out: &mut Outbox) {
        for id in self.jobs_that(|it| self.can_suspend(it)) {
            kernel::sometimes!(true, "worker: a background job is suspended");
            self.refuse_job(id, self.busy(), out);
            // Peers need a report even if the number of jobs stays the same.
            self.report.urgent = true;
        }
    }

    /// The load that a new foreground job would meet, which is what routers compare.
    pub(crate) fn foreground_load(&self) -> Load {
        if self.has_foreground() {
            return self.load();
        }
        let staying = self.jobs.values().filter(|it| !self.can_suspend(it));
        Load {
            active: count(staying.count()),
            queued: 0,
            ..self.load()
        }
    }
}
