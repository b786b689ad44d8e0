//! Waits for a sleeping computer. The router triggers the wake-up and reports it in every reply.

use crate::RequestProxy;
use crate::search::QueryState;
use kernel::Outbox;
use messages::ports::gateway::Interim;
use messages::request_proxy::Failure;
use messages::router::Wake;
use messages::waker::WAKE_WAIT;
use messages::{List, Micros, Mono, Name};

impl RequestProxy {
    /// Wakes no computer while a started answer's provider may still recover. Nor does it for an
    /// answer that filled its context, which is already complete and would fail if the wake-up did,
    /// or for a passage search, which can fall back to keyword ranking, or for background work.
    pub(crate) fn may_wake(&self) -> Wake {
        let scope = &self.seed.options.scope;
        let can_do_without = self.filled || scope.is_passage || scope.is_background;
        match can_do_without || self.first.is_some() && self.phase.attempt().is_some() {
            true => Wake::Nobody,
            false => Wake::AllBut(List::truncated(self.witnesses.workers())),
        }
    }

    pub(crate) fn on_asleep(&mut self, now: Mono, name: Name, out: &mut Outbox) {
        let until = *self.wakes_by.get_or_insert(now + WAKE_WAIT);
        if until <= now {
            kernel::sometimes!(true, "request: its computer does not wake");
            return self.fail(Failure::NotWoken(name), out);
        }
        // A provider that fell asleep during the job must still hit the silence timeout.
        if self.phase.attempt().is_none() {
            self.quiet = now;
        }
        self.search.forget();
        self.search.not_before = now + RESUME_WAIT;
        self.search.has_seen_model = true;
        self.phase.ask(QueryState::Pause(now + ASK_AGAIN));
        self.deliver_interim(
            Interim::Waking {
                name,
                left: until.since(now),
            },
            out,
        );
    }
}

/// The polling interval, short compared with the seconds a computer takes to wake.
const ASK_AGAIN: Micros = Micros::from_millis(500);
/// A computer that has just woken connects before it detects that it is idle.
const RESUME_WAIT: Micros = Micros::from_secs(10);
