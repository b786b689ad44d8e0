//! Asks the router for a provider, and gives up when there is none.

use super::{RequestProxy, is_due};
use crate::attempt::Attempt;
use crate::conversation::turn;
use crate::search::{FAILED_WAIT, QueryState, Why};
use kernel::{Deadline, Outbox};
use messages::ports::gateway::Interim;
use messages::request_proxy::{Failure, GaveUp};
use messages::router::{self, Background, Choice, Loss, NoRoute, Outcome, Query, Via, Wake};
use messages::{EndReason, List, Message, Micros, Mono, Name};

impl RequestProxy {
    pub(crate) fn ask_router(&mut self, now: Mono, out: &mut Outbox) {
        let suspected = self.phase.attempt().map(|attempt| attempt.via);
        let query = self.query(now, suspected);
        out.tell(Message::Router(router::Input::Route(Box::new(query))));
        self.handover.end_review();
        self.phase.ask(QueryState::asked(now));
    }

    /// Builds a routing query that excludes the suspected provider.
    pub(crate) fn query(&self, now: Mono, suspected: Option<Via>) -> Query {
        let resumable = !self.answer.log().is_empty();
        let is_background = self.request.is_background();
        let suspended_at = self.left.filter(|_| is_background).map(|it| it.via);
        Query {
            request: self.request.id(),
            attempt: self.attempts.begun() + 1,
            model: self.request.seed().model.clone(),
            pinned: self.answer.model(),
            prefer: self.answer.resumed_from().map(|it| it.compute),
            resumable,
            exclude: self.search.excluded(now, suspected),
            context_above: self.length_known(),
            has_controls: self.request.resolved().options.has_controls(),
            media: self.request.seed().options.media.kind(),
            wish: self.request.seed().wish.clone(),
            audience: self.request.seed().audience.clone(),
            auto: self.request.seed().auto.clone(),
            turn: turn(self.request.seed()),
            prompt: self
                .length_known()
                .max(self.request.resolved().prompt.estimated_tokens()),
            answer: self.request.resolved().max_tokens,
            waits_at: None,
            prefill: None,
            warm: self.following.via().or(suspended_at),
            standby_for: None,
            wake: self.may_wake(),
            background: is_background.then(|| Background {
                tenant: self.request.seed().tenant,
                has_provider: self.phase.attempt().is_some(),
            }),
            helpers: None,
        }
    }

    /// Wakes no computer while a started answer's provider may still recover. Nor does it for an
    /// answer that filled its context, which is already complete and would fail if the wake-up did,
    /// or for a passage search, which can fall back to keyword ranking, or for background work.
    fn may_wake(&self) -> Wake {
        let scope = &self.request.seed().options.scope;
        let can_do_without = self.answer.fills_context() || scope.is_passage || scope.is_background;
        match can_do_without || self.answer.has_begun() && self.phase.attempt().is_some() {
            true => Wake::Nobody,
            false => Wake::AllBut(List::truncated(self.witnesses.workers())),
        }
    }

    /// The context length that a provider needs, based on earlier providers' token counts.
    pub(crate) fn length_known(&self) -> u32 {
        let counted = self
            .answer
            .prompt_tokens()
            .saturating_add(self.answer.log().len());
        counted.max(self.refusals.short_context())
    }

    /// Whether the choice still fits the request, whose needs may have changed since the query.
    pub(crate) fn will_do(&self, now: Mono, choice: &Choice) -> bool {
        let attempt = self.phase.attempt();
        let suspected = attempt.is_some_and(|attempt| attempt.via == choice.via);
        let audience = &self.request.seed().audience;
        audience.includes_offer(choice.via, &choice.advert)
            && !suspected
            && self.answer.may_move_to(&choice.advert)
            && !self.search.is_ruled_out(now, choice.via)
    }

    /// Handles the router's reply. Late replies to abandoned queries are ignored.
    pub(crate) fn on_routed(
        &mut self,
        now: Mono,
        attempt: u32,
        choice: Result<Box<Choice>, NoRoute>,
        out: &mut Outbox,
    ) {
        let is_next = attempt == self.attempts.begun() + 1;
        if !is_next || !self.phase.is_asked() {
            kernel::sometimes!(!is_next, "request: an answer to an earlier question");
            if let Ok(choice) = choice
                && is_next
            {
                self.leave_queue(now, *choice, out);
            }
            return;
        }
        if matches!(choice, Err(NoRoute::NoneLeft)) {
            self.search.on_model_seen();
        }
        match choice {
            Ok(choice) if self.will_do(now, &choice) => {
                self.leave_suspected(now, out);
                self.begin(now, *choice, out);
            }
            Ok(_) => self.found_nobody(now, Why::Lost, out),
            Err(why) => self.on_no_route(now, why, out),
        }
    }

    fn leave_suspected(&mut self, now: Mono, out: &mut Outbox) {
        let Some(attempt) = self.phase.take_attempt() else {
            return;
        };
        kernel::sometimes!(true, "request: a suspected provider is left for another");
        self.attempts.on_suspected_left(&attempt);
        self.search.rule_out(now, attempt.via, Some(FAILED_WAIT));
        self.search.note(Why::Lost);
        let progress = (&self.answer, self.attempts.suspicions());
        self.stalled.keep(now, attempt, progress, out);
    }

    /// Moves a job to a provider with a free slot, if it is queued, asked to move or prefilling
    /// slowly. Time in a queue does not count as an attempt.
    fn leave_queue(&mut self, now: Mono, choice: Choice, out: &mut Outbox) {
        if !self.will_do(now, &choice) {
            return;
        }
        if self.may_hand_over(now) {
            self.relieve(now, choice, out);
        } else if self.phase.attempt().is_some_and(Attempt::waits) {
            kernel::sometimes!(true, "request: a job that waits goes where a slot is free");
            self.attempts.refund();
            self.end_attempt(Outcome::Lost(Loss::Queued), true, out);
            self.begin(now, choice, out);
        } else if self.handover.end_review() {
            self.move_to_faster(now, choice, out);
        }
    }

    fn on_no_route(&mut self, now: Mono, why: NoRoute, out: &mut Outbox) {
        match why {
            NoRoute::Busy { retry_after_ms } => {
                self.found_nobody(now, Why::Busy(retry_after_ms), out);
            }
            NoRoute::Asleep(name) => self.on_asleep(now, name, out),
            _ if self.has_nothing_to_wait_for() => {
                self.give_up(GaveUp::NoneLeft, out);
            }
            NoRoute::NotMember(network) if self.phase.attempt().is_none() => {
                kernel::sometimes!(
                    true,
                    "request: its model's network has no place for this node"
                );
                self.fail(Failure::NotMember(network), out);
            }
            NoRoute::Removed if self.attempts.begun() > 0 && self.phase.attempt().is_none() => {
                kernel::sometimes!(true, "request: its only provider was removed");
                self.give_up(GaveUp::Removed, out);
            }
            why if self.is_model_unknown(&why) => {
                kernel::sometimes!(true, "request: nobody knows the model");
                self.fail(Failure::UnknownModel, out);
            }
            NoRoute::Unwanted if self.attempts.begun() == 0 || self.refusals.was_narrowed() => {
                self.fail(self.request.unwanted(), out);
            }
            NoRoute::NoneLeft | NoRoute::UnknownModel | NoRoute::Removed | NoRoute::Unwanted
                if let Some(why) = self
                    .refusals
                    .too_long()
                    .filter(|_| !self.answer.has_begun()) =>
            {
                self.fail(why, out);
            }
            NoRoute::NoneLeft | NoRoute::Unwanted
                if self.refusals.has_unable() && self.phase.attempt().is_none() =>
            {
                self.give_up(GaveUp::NoneLeft, out);
            }
            // Keep the reason given by the excluded providers.
            NoRoute::NoneLeft | NoRoute::Unwanted => {
                self.found_nobody(now, self.search.why(), out);
            }
            // The model was known, so its providers must have gone.
            NoRoute::UnknownModel | NoRoute::NotMember(_) | NoRoute::Removed => {
                self.found_nobody(now, Why::Lost, out);
            }
        }
    }

    /// A newly started router can briefly miss a model, until the provider's model list arrives. So
    /// a request that has already seen the model keeps searching.
    fn is_model_unknown(&self, why: &NoRoute) -> bool {
        let is_unseen = *why == NoRoute::UnknownModel && !self.search.has_seen_model();
        self.attempts.begun() == 0 && (is_unseen || *why == NoRoute::Removed)
    }

    /// Whether there is no point in waiting for a new provider to appear.
    fn has_nothing_to_wait_for(&self) -> bool {
        let is_limited = !self.answer.has_begun() && self.refusals.is_limited_everywhere();
        (self.answer.fills_context() || is_limited) && self.phase.attempt().is_none()
    }

    fn on_asleep(&mut self, now: Mono, name: Name, out: &mut Outbox) {
        let until = self.timeouts.wakes_by(now);
        if until <= now {
            kernel::sometimes!(true, "request: its computer does not wake");
            return self.fail(Failure::NotWoken(name), out);
        }
        // A provider that fell asleep during the job must still hit the silence timeout.
        if self.phase.attempt().is_none() {
            self.timeouts.excuse_until(now);
        }
        self.search.wait_until(now + RESUME_WAIT);
        self.phase.ask(QueryState::Pause(now + ASK_AGAIN));
        self.delivery.send_interim(
            Interim::Waking {
                name,
                left: until.since(now),
            },
            out,
        );
    }

    /// Repeats the query. The time in the router's queue is neither a failed search nor a stall.
    pub(crate) fn wait_for_capacity(&mut self, now: Mono, out: &mut Outbox) {
        self.timeouts.excuse_until(now);
        self.search.forget();
        self.search.note(Why::Lost);
        self.ask_router(now, out);
    }

    pub(crate) fn found_nobody(&mut self, now: Mono, why: Why, out: &mut Outbox) {
        self.phase.ask(QueryState::pause(now));
        if self.phase.attempt().is_some() {
            kernel::sometimes!(true, "request: no other provider for a suspected one");
            return;
        }
        self.search.no(now, why);
        self.give_up_if_due(now, out);
    }

    /// When the search for a provider times out.
    pub(crate) fn gives_up(&self) -> Option<Deadline> {
        match self.phase.question()? {
            QueryState::Asked(_) | QueryState::Pause(_) => {
                let progress = self.answer.has_begun().then(|| self.timeouts.quiet());
                self.search.gives_up(progress)
            }
            QueryState::Held => None,
        }
    }

    pub(crate) fn give_up_if_due(&mut self, now: Mono, out: &mut Outbox) {
        if is_due(self.gives_up(), now) {
            self.give_up(GaveUp::NoneLeft, out);
        }
    }

    /// Ends the request because no provider is left.
    pub(crate) fn give_up(&mut self, why: GaveUp, out: &mut Outbox) {
        if self.answer.fills_context() {
            return self.finish(EndReason::Length, false, out);
        }
        let (tried, busy_for) = ((self.attempts.begun(), why), self.search.retry_after_ms());
        let failure = (self.refusals).failure((&self.request, &self.answer), tried, busy_for);
        self.fail(failure, out);
    }
}

/// The polling interval, short compared with the seconds a computer takes to wake.
const ASK_AGAIN: Micros = Micros::from_millis(500);
/// A computer that has just woken connects before it detects that it is idle.
const RESUME_WAIT: Micros = Micros::from_secs(10);
