//! The wait for a sleeping computer. The router has it woken, and says so at each question.

use crate::RequestProxy;
use crate::search::Question;
use kernel::Outbox;
use messages::ports::gateway::Interim;
use messages::request_proxy::Failure;
use messages::router::Wake;
use messages::waker::WAKE_WAIT;
use messages::{List, Micros, Mono, Name};

impl RequestProxy {
    /// An answer that has begun wakes nobody for a provider that may yet go on. One that has
    /// filled its context is complete, and does not risk that for a computer that may not wake.
    /// A search can rank by words instead.
    pub(crate) fn may_wake(&self) -> Wake {
        let can_do_without = self.filled || self.seed.options.scope.is_passage;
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
        // A provider that fell asleep with the job is given up by its own silence.
        if self.phase.attempt().is_none() {
            self.quiet = now;
        }
        self.search.forget();
        self.search.not_before = now + RESUME_WAIT;
        self.search.has_seen_model = true;
        self.phase.ask(Question::Pause(now + ASK_AGAIN));
        self.deliver_interim(
            Interim::Waking {
                name,
                left: until.since(now),
            },
            out,
        );
    }
}

/// Short beside the seconds that a computer takes to wake.
const ASK_AGAIN: Micros = Micros::from_millis(500);
/// A computer that has just woken connects before it knows that nobody uses it.
const RESUME_WAIT: Micros = Micros::from_secs(10);
