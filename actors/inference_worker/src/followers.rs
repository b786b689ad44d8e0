//! Follower jobs, and the migration of answers to another provider.

use crate::InferenceWorker;
use crate::jobs::Entry;
use kernel::Outbox;
use messages::wire::cache::Follow;
use messages::wire::{JobReply, Waits};
use messages::{JobId, Micros, ModelId, Mono, Now, Refusal};
use serde::{Deserialize, Serialize};

/// Tracks whether an answer can migrate with its KV cache, and whether it should.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Migration {
    /// Whether `Keeps` was sent.
    keeps: bool,
    /// When to next ask the sink to migrate the answer.
    due: Option<Mono>,
}

impl Migration {
    /// Records that the engine has a KV cache for the job. Returns whether to notify the sink.
    pub(crate) const fn on_keeps(&mut self) -> bool {
        !std::mem::replace(&mut self.keeps, true)
    }
}

impl InferenceWorker {
    /// Whether a follower can start now. Followers never queue, and a standby needs an idle device
    /// with the model loaded.
    pub(crate) fn can_follow(&self, model: ModelId, follow: Follow) -> bool {
        let advert = self.engine.advert(model);
        match follow {
            Follow::Move => self.load().active < self.seed.slots,
            Follow::Standby => {
                self.jobs.is_empty() && advert.is_some_and(|it| it.compute.is_loaded())
            }
        }
    }

    /// Evicts any standby, and the request's own follower, whose cancellation may be late.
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

    /// Prepares the matching jobs for losing their engine. Followers end immediately, long answers
    /// are asked to migrate, and short ones finish here.
    pub(crate) fn evacuate(&mut self, is_meant: impl Fn(&Entry) -> bool, out: &mut Outbox) {
        for id in self.jobs_that(|it| is_meant(it) && it.follow.is_some()) {
            self.refuse_job(id, Refusal::Draining, out);
        }
        for entry in self.jobs.values_mut().filter(|it| is_meant(it)) {
            entry.leave.due.get_or_insert_default();
        }
    }

    /// Needs no deadline: every job gets a token or a beacon more often than `ASK_EVERY`.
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

/// Another provider may become free at any time, but each request makes the asker route again.
const ASK_EVERY: Micros = Micros::from_secs(1);
