//! Begins and ends attempts, and fails a request over from one provider to the next.

use super::{Phase, RequestProxy, is_due};
use crate::attempt::{Attempt, CLOSING_WAIT};
use crate::conversation::turn;
use crate::refusals::Refused;
use crate::search::{ASK_AGAIN, FAILED_WAIT, QueryState, Why};
use kernel::{Deadline, Outbox, ReturnReason};
use messages::ports::gateway;
use messages::request_proxy::{Failure, Flow, GaveUp, NotOpened};
use messages::router::{CacheLocation, Choice, Loss, Outcome, Via};
use messages::{
    Address, Audience, EndReason, Message, Micros, Mono, Refusal, StreamId, inference_worker,
    peer_session, router,
};

impl RequestProxy {
    pub(crate) fn is_current(&self, attempt: u32) -> bool {
        (self.phase.attempt()).is_some_and(|current| current.number == attempt)
    }

    pub(crate) fn begin(&mut self, now: Mono, choice: Choice, out: &mut Outbox) {
        self.helpers.release(out);
        if let Err(why) = self.request.resolve(&choice, &mut self.answer) {
            return self.fail(why, out);
        }
        if self.stalled.is_at(choice.via) {
            self.stalled.release(out);
        }
        self.following.on_attempt(choice.via, out);
        self.witnesses.on_asked(self.request.seed(), &choice, out);
        self.refusals.on_asked(choice.via.node(), &self.answer);
        let mut job = (self.request).job(&choice, &self.answer, self.attempts.begin());
        let kept = self
            .left
            .take()
            .or_else(|| choice.kept.filter(|_| self.answer.log().is_empty()));
        // A background attempt may be suspended before it has a cache of its own.
        self.left = kept.filter(|_| self.request.is_background());
        job.options.transfer.source = kept.and_then(|kept| self.request.permit(kept, &choice, out));
        if job.options.transfer.source.is_some()
            && kept.is_some_and(|it| it.request == job.id.request)
        {
            self.answer.on_cache_moved();
        }
        let waits = (self.attempts.suspicions(), self.request.seed().silence);
        let attempt = Attempt::begin(now, choice, job, waits, out);
        if self.delivery.is_full() {
            attempt.flow(Flow::Full, out);
        }
        self.phase = Phase::Serving(attempt, None);
    }

    pub(crate) fn on_opened(&mut self, now: Mono, stream: StreamId, out: &mut Outbox) {
        let Phase::Serving(attempt, question) = &mut self.phase else {
            return;
        };
        if !attempt.open(now, stream, out) {
            return;
        }
        if self.delivery.is_full() {
            attempt.flow(Flow::Full, out);
        }
        if !attempt.has_replied() {
            *question = None;
        }
    }

    /// Handles upload progress. No other provider would receive the job sooner.
    pub(crate) fn on_sending(&mut self, now: Mono) {
        if let Phase::Serving(attempt, question) = &mut self.phase
            && !attempt.has_replied()
        {
            kernel::sometimes!(true, "request: a long job takes a while to arrive");
            *question = None;
            // Upload time does not count against the search timeout.
            self.search.extend(now.since(attempt.progress));
            attempt.sends(now);
            self.timeouts.excuse_until(now);
        }
    }

    pub(crate) fn on_not_opened(&mut self, now: Mono, why: NotOpened, out: &mut Outbox) {
        let loss = match why {
            NotOpened::Refused(why) => return self.on_refusal(now, why, out),
            NotOpened::Full => Loss::Busy(RETRY_AFTER_MS),
            NotOpened::Unanswered => Loss::Unanswered(RETRY_AFTER_MS),
        };
        self.lose(now, loss, out);
    }

    /// Handles a provider rejecting or aborting the job.
    pub(crate) fn on_refusal(&mut self, now: Mono, why: Refusal, out: &mut Outbox) {
        let at = Refused {
            request: &self.request,
            answer: &self.answer,
            provider: self.phase.attempt().map(|it| it.via.node()),
            is_paused: self.delivery.is_full(),
        };
        match self.refusals.judge(why, at) {
            Ok(loss) => self.lose(now, loss, out),
            Err(failure) => {
                self.end_attempt(Outcome::Served, false, out);
                self.fail(failure, out);
            }
        }
    }

    /// Looks for a replacement for an overdue provider, which keeps running until one is found.
    pub(crate) fn suspect(&mut self, now: Mono, out: &mut Outbox) {
        let attempt = self.phase.attempt();
        let given_up = attempt.and_then(|attempt| attempt.given_up(self.timeouts.quiet()));
        let is_free = attempt.is_some_and(|it| self.attempts.is_free(it));
        if self.handover.is_underway() {
            self.lose(now, Loss::Overdue, out);
        } else if self.answer.is_whole() {
            self.finish(EndReason::Length, true, out);
        } else if is_due(given_up, now) {
            kernel::sometimes!(true, "request: a silent provider is given up");
            self.lose(now, Loss::Silent, out);
        } else if self.answer.may_move() && (!self.attempts.are_spent() || is_free) {
            self.ask_router(now, out);
        } else {
            self.phase.ask(QueryState::Held);
        }
    }

    /// Ends a failed attempt and looks for another provider, unless that is pointless.
    pub(crate) fn lose(&mut self, now: Mono, loss: Loss, out: &mut Outbox) {
        mark(loss);
        let Some(attempt) = self.phase.attempt() else {
            return;
        };
        if self.is_suspension(loss) {
            return self.suspend(now, loss, out);
        }
        let (via, has_replied) = (attempt.via, attempt.has_replied());
        let (wait, goes_on) = exclusion_after(loss);
        // The same device may have another model for `auto`; this one's context length rules it
        // out.
        let may_have_other = loss == Loss::TooShort
            && self.request.seed().auto.is_some()
            && attempt.advert.context <= self.length_known();
        if matches!(loss, Loss::Failed | Loss::Severed | Loss::Silent) {
            self.refusals.forget_engine_error();
        }
        if !may_have_other {
            self.search.rule_out(now, via, wait);
        }
        if self.handover.is_underway() {
            return self.fall_back(now, loss, goes_on, out);
        }
        self.search.on_lost(loss, has_replied);
        self.left = self.kept().or(self.left).filter(|_| !loss.is_failure());
        self.end_attempt(Outcome::Lost(loss), goes_on, out);
        if let Loss::Busy(retry_after_ms) | Loss::Unanswered(retry_after_ms) = loss
            && !has_replied
        {
            self.attempts.refund();
            self.search.no(now, Why::Busy(retry_after_ms));
        } else if let (Loss::Busy(retry_after_ms), false) = (loss, self.answer.has_begun()) {
            // The provider was paused while the job was in its queue.
            self.search.note(Why::Busy(retry_after_ms));
        } else {
            self.search.note(Why::Lost);
        }
        if self.answer.is_whole() {
            // Only the End was missing.
            kernel::sometimes!(true, "request: only the end of an answer is lost");
            self.finish(EndReason::Length, false, out);
        } else if let Err(why) = self.may_go_on(now) {
            self.give_up(why, out);
        } else if loss == Loss::TooSlow {
            // Another provider would be blocked by the same slow client.
            self.phase.ask(QueryState::Held);
        } else {
            self.ask_router(now, out);
            self.give_up_if_due(now, out);
        }
    }

    /// Whether this loss only means that a background request's provider has other work. Only the
    /// client's timeout limits the wait that follows.
    fn is_suspension(&self, loss: Loss) -> bool {
        let can_resume =
            self.answer.may_move() && !self.answer.is_whole() && !self.handover.is_underway();
        matches!(loss, Loss::Busy(_) | Loss::Unanswered(_))
            && self.request.is_background()
            && can_resume
    }

    /// Ends the attempt without counting it. The next provider may copy its cache.
    fn suspend(&mut self, now: Mono, loss: Loss, out: &mut Outbox) {
        self.left = self.kept().or(self.left);
        self.end_attempt(Outcome::Lost(loss), false, out);
        self.attempts.refund();
        self.wait_for_capacity(now, out);
    }

    /// Checks whether it is worth trying another provider.
    fn may_go_on(&self, now: Mono) -> Result<(), GaveUp> {
        if self.attempts.are_spent() {
            kernel::sometimes!(true, "request: all attempts are spent");
            Err(GaveUp::TooManyFailed)
        } else if !self.answer.may_move() {
            kernel::sometimes!(true, "request: its tokens cannot go on elsewhere");
            Err(GaveUp::NotResumable)
        } else if is_due(self.stalls(), now) {
            kernel::sometimes!(true, "request: it made no progress");
            Err(GaveUp::NoProgress)
        } else {
            Ok(())
        }
    }

    /// Ends the current attempt, if any, and reports its outcome to the router.
    pub(crate) fn end_attempt(&mut self, result: Outcome, cancel: bool, out: &mut Outbox) {
        if result == Outcome::Served {
            self.report_kept(out);
        }
        self.helpers.release(out);
        if let Some(attempt) = self.phase.take_attempt() {
            attempt.end(result, cancel, out);
        }
    }

    /// The current attempt's cache, if its provider has announced one.
    pub(crate) fn kept(&self) -> Option<CacheLocation> {
        let attempt = self.phase.attempt()?;
        Some(CacheLocation {
            via: attempt.via,
            device: attempt.keeps?,
            model: attempt.advert.model,
            request: self.request.id(),
            tokens: self.length_known(),
        })
    }

    /// Reports the cache's location to the router, for the next turn and for edits of this one.
    /// Skipped if the client chose a computer, as it may not want others to see this turn.
    fn report_kept(&self, out: &mut Outbox) {
        if let Some(kept) = self.kept().filter(|_| self.request.is_open()) {
            let turn = turn(self.request.seed());
            for mark in turn.before.into_iter().chain(turn.this) {
                out.tell(Message::Router(router::Input::Kept(mark, kept)));
            }
        }
    }

    /// Resets the timeouts after a token arrives or the client resumes.
    pub(crate) fn progress(&mut self, now: Mono) {
        self.timeouts.reset(now, self.request.seed().silence);
        self.refusals.forget_engine_error();
        self.search.forget();
    }

    /// When the request counts as stalled and no further provider is tried; `None` while the client
    /// is applying backpressure.
    pub(crate) fn stalls(&self) -> Option<Deadline> {
        self.timeouts.stall().filter(|_| !self.delivery.is_full())
    }

    pub(crate) fn on_down(&mut self, now: Mono, who: Address, out: &mut Outbox) {
        if who == Address::Gateway {
            return self.quit(out);
        }
        if let Address::Stream(stream) = who {
            self.handover.on_stream_down(now, stream);
        }
        let Phase::Serving(attempt, _) = &mut self.phase else {
            return;
        };
        if let Address::Stream(stream) = who
            && attempt.stream == Some(stream)
        {
            kernel::sometimes!(true, "request: a stream goes down");
            attempt.closing.get_or_insert(now + CLOSING_WAIT);
        } else if let Address::Worker(device) = who
            && matches!(attempt.via, Via::Local(_, serving) if serving == device)
        {
            self.lose(now, Loss::Failed, out);
        }
    }

    pub(crate) fn on_returned(
        &mut self,
        now: Mono,
        message: Message,
        why: ReturnReason,
        out: &mut Outbox,
    ) {
        // Other returned messages are ignored: the recipient's `Down` covers them.
        if let Message::Router(router::Input::Route(query)) = message {
            if query.attempt == self.attempts.begun() + 1 && self.phase.is_asked() {
                self.found_nobody(now, Why::Lost, out);
            }
        } else if let Message::Worker(_, inference_worker::Input::Job { job, .. })
        | Message::Session(_, _, peer_session::Input::Open { job, .. }) = message
        {
            let loss = match why.is_full() {
                true => Loss::Busy(RETRY_AFTER_MS),
                false => Loss::Failed,
            };
            if self.is_current(job.id.attempt) {
                self.lose(now, loss, out);
            }
        } else if let Message::Gateway(gateway::Command::Delta { .. }) = message {
            self.fail(Failure::Internal, out);
        } else if let Message::Gateway(gateway::Command::Interim(..)) = message {
            self.delivery.end_preview();
            self.delivery.on_taken(out);
            self.regulate(now, out);
        }
    }

    /// Applies a narrower audience to all work in flight.
    pub(crate) fn on_narrow(&mut self, now: Mono, audience: &Audience, out: &mut Outbox) {
        if !self.request.narrow(audience) {
            return;
        }
        self.following.release(out);
        self.helpers.release(out);
        self.stalled.release(out);
        if (self.handover.outgoing()).is_some_and(|it| !self.request.may_keep(it)) {
            self.handover.release(Loss::Queued, out);
        }
        if matches!(&self.phase, Phase::Serving(attempt, _) if !self.request.may_keep(attempt)) {
            self.leave_outsider(now, out);
        }
    }

    /// The provider is not at fault, so the attempt is not counted.
    fn leave_outsider(&mut self, now: Mono, out: &mut Outbox) {
        kernel::sometimes!(true, "request: its audience no longer has its provider");
        if self.handover.is_underway() {
            return self.fall_back(now, Loss::Queued, true, out);
        }
        self.attempts.refund();
        self.end_attempt(Outcome::Lost(Loss::Queued), true, out);
        self.refusals.on_narrowed();
        if self.answer.may_move() {
            self.ask_router(now, out);
        } else {
            self.fail(self.request.unwanted(), out);
        }
    }
}

fn mark(loss: Loss) {
    match loss {
        Loss::Busy(_) => kernel::sometimes!(true, "request: a provider is busy"),
        Loss::Failed | Loss::EngineFailed => kernel::sometimes!(true, "request: a provider fails"),
        Loss::Severed => {
            kernel::sometimes!(true, "request: the connection to a provider is lost");
        }
        Loss::Broken => kernel::sometimes!(true, "request: a provider leaves a hole"),
        Loss::Unfit => kernel::sometimes!(true, "request: a provider cannot do it"),
        Loss::Rejected => kernel::sometimes!(true, "request: a provider read another prompt"),
        Loss::Leaving => kernel::sometimes!(true, "request: a provider is leaving"),
        Loss::TooSlow => {
            kernel::sometimes!(true, "request: a provider waits no longer for the client");
        }
        Loss::Unanswered(_)
        | Loss::Queued
        | Loss::Silent
        | Loss::Overdue
        | Loss::TooShort
        | Loss::NoModel
        | Loss::NotAdmitted => {}
    }
}

/// Returns how long to exclude a provider after this loss (`None`: permanently), and whether its
/// job must be cancelled.
const fn exclusion_after(loss: Loss) -> (Option<Micros>, bool) {
    match loss {
        Loss::Unfit | Loss::TooShort => (None, false),
        Loss::Rejected => (None, true),
        Loss::Broken | Loss::Silent | Loss::Overdue => (Some(FAILED_WAIT), true),
        Loss::Failed | Loss::Leaving | Loss::NoModel | Loss::NotAdmitted | Loss::EngineFailed => {
            (Some(FAILED_WAIT), false)
        }
        Loss::Severed => (Some(SEVERED_WAIT), false),
        // Exclude it just long enough to try the others first.
        Loss::Busy(_) | Loss::Unanswered(_) | Loss::Queued | Loss::TooSlow => {
            (Some(ASK_AGAIN), false)
        }
    }
}

/// The exclusion after a lost connection. A computer that changed address reconnects sooner.
const SEVERED_WAIT: Micros = Micros::from_millis(500);
/// The default retry delay when an actor is busy and gives none.
pub(crate) const RETRY_AFTER_MS: u32 = 1_000;
