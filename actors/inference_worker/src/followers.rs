//! Jobs that only follow an answer, and answers that are asked to move to another provider.

use crate::InferenceWorker;
use crate::jobs::Entry;
use kernel::Outbox;
use messages::inference_worker::Sink;
use messages::wire::cache::Follow;
use messages::wire::latest::{JobReply, Waits};
use messages::{Job, JobId, Micros, ModelId, Mono, Now, Refusal};
use serde::{Deserialize, Serialize};

/// Whether an answer can move with its cache, and whether it should.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Leave {
    /// Whether its sink knows the reply `Keeps`.
    is_understood: bool,
    /// Whether that reply was sent.
    keeps: bool,
    /// When the sink is next asked to move the answer.
    due: Option<Mono>,
}

impl Leave {
    pub(crate) fn of(sink: Sink, job: &Job) -> Self {
        Self {
            is_understood: matches!(sink, Sink::Proxy(_)) || job.options.peer_moves_caches,
            ..Self::default()
        }
    }

    /// The engine has a cache of the job. Returns whether its sink is to be told.
    pub(crate) const fn on_keeps(&mut self) -> bool {
        self.is_understood && !std::mem::replace(&mut self.keeps, true)
    }
}

impl InferenceWorker {
    /// Whether a follower can begin now. It never waits in the queue, and a standby needs an idle
    /// device with the model in memory.
    pub(crate) fn can_follow(&self, model: ModelId, follow: Follow) -> bool {
        let advert = self.engine.advert(model);
        match follow {
            Follow::Move => self.load().active < self.seed.slots,
            Follow::Standby => {
                self.jobs.is_empty() && advert.is_some_and(|it| it.compute.is_loaded())
            }
        }
    }

    /// Ends the standby's job and the request's own follower, whose cancel may be late.
    pub(crate) fn displace_followers(&mut self, by: JobId, out: &mut Outbox) {
        let is_displaced = |(id, entry): &(&JobId, &Entry)| match entry.follow {
            Some(Follow::Standby) => true,
            Some(Follow::Move) => (id.origin, id.request) == (by.origin, by.request),
            None => false,
        };
        for id in Vec::from_iter(self.jobs.iter().filter(is_displaced).map(|(id, _)| *id)) {
            self.refuse_job(id, self.busy(), out);
        }
    }

    /// These jobs will soon lose their engine. Followers end at once, and long answers are asked to
    /// move. A short one may as well finish here.
    pub(crate) fn evacuate(&mut self, is_meant: impl Fn(&Entry) -> bool, out: &mut Outbox) {
        for id in self.jobs_that(|it| is_meant(it) && it.follow.is_some()) {
            self.refuse_job(id, Refusal::Draining, out);
        }
        for entry in self.jobs.values_mut().filter(|it| is_meant(it)) {
            entry.leave.due.get_or_insert_default();
        }
    }

    /// Needs no deadline: each job has a token or a beacon more often than it is asked.
    pub(crate) fn ask_to_move(&mut self, now: Now, out: &mut Outbox) {
        for (id, entry) in self.jobs.iter_mut().filter(|(_, it)| it.leave.keeps) {
            if entry.leave.due.is_some_and(|at| at <= now.mono) {
                entry.leave.due = Some(now.mono + ASK_EVERY);
                let attempt = id.attempt;
                out.tell(entry.sink.reply(JobReply::Waits(Waits { attempt })));
            }
        }
    }
}

/// Another provider may become free at any time, and each question costs the asker one routing.
const ASK_EVERY: Micros = Micros::from_secs(1);
