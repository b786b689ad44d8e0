//! Background requests, which wait at the router for spare capacity and may be suspended at any
//! token. Only the client's timeout limits such a wait.

use crate::RequestProxy;
use crate::search::Why;
use kernel::Outbox;
use messages::Mono;
use messages::router::{Background, Loss, Outcome};

impl RequestProxy {
    pub(crate) fn background(&self) -> Option<Background> {
        self.seed.options.scope.is_background.then(|| Background {
            tenant: self.seed.tenant,
            has_provider: self.phase.attempt().is_some(),
        })
    }

    /// Whether this loss only means that the provider has other work.
    pub(crate) fn is_suspension(&self, loss: Loss) -> bool {
        let can_resume = self.may_move() && !self.is_whole() && !self.handover.is_underway();
        matches!(loss, Loss::Busy(_) | Loss::Unanswered(_))
            && self.background().is_some()
            && can_resume
    }

    /// Ends the attempt without counting it. The next provider may copy its cache.
    pub(crate) fn suspend(&mut self, now: Mono, loss: Loss, out: &mut Outbox) {
        self.left = self.kept().or(self.left);
        self.end_attempt(Outcome::Lost(loss), false, out);
        self.counted -= 1;
        self.wait_for_capacity(now, out);
    }

    /// Repeats the query. The time in the router's queue is neither a failed search nor a stall.
    pub(crate) fn wait_for_capacity(&mut self, now: Mono, out: &mut Outbox) {
        self.quiet = now;
        self.search.forget();
        self.search.note(Why::Lost);
        self.ask_router(now, out);
    }
}
