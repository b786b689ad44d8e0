//! Applies a narrower audience to all work in flight.

use crate::attempt::Attempt;
use crate::{Phase, RequestProxy};
use kernel::Outbox;
use messages::router::{Loss, Outcome};
use messages::{Audience, Mono};

impl RequestProxy {
    pub(crate) fn on_narrow(&mut self, now: Mono, audience: &Audience, out: &mut Outbox) {
        if !self.seed.audience.narrow(audience) {
            return;
        }
        self.following.release(out);
        self.helpers.release(out);
        self.release_stalled(out);
        if (self.handover.outgoing()).is_some_and(|it| !self.may_keep(it)) {
            self.release_outgoing(Loss::Queued, out);
        }
        if matches!(&self.phase, Phase::Serving(attempt, _) if !self.may_keep(attempt)) {
            self.leave_outsider(now, out);
        }
    }

    /// A split model picks helpers from its job's audience, so it needs a new job. A model that was
    /// not loaded yet may turn out to be split.
    fn may_keep(&self, attempt: &Attempt) -> bool {
        let advert = &attempt.advert;
        let is_whole = advert.compute.is_loaded() && advert.details.split.helpers.is_empty();
        is_whole && (self.seed.audience).includes_offer(attempt.via, advert)
    }

    /// The provider is not at fault, so the attempt is not counted.
    fn leave_outsider(&mut self, now: Mono, out: &mut Outbox) {
        kernel::sometimes!(true, "request: its audience no longer has its provider");
        if self.handover.is_underway() {
            return self.fall_back(now, Loss::Queued, true, out);
        }
        self.counted = self.counted.saturating_sub(1);
        self.end_attempt(Outcome::Lost(Loss::Queued), true, out);
        self.was_narrowed = true;
        if self.may_move() {
            self.ask_router(now, out);
        } else {
            self.fail(self.unwanted(), out);
        }
    }
}
