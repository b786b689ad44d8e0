//! Fails a request over from one provider to the next.

use crate::attempt::{Attempt, CLOSING_WAIT};
use crate::conversation::turn;
use crate::search::{ASK_AGAIN, QueryState, Why};
use crate::{ATTEMPTS_MAX, Phase, RequestProxy, is_due};
use kernel::{Deadline, Outbox, ReturnReason};
use messages::ports::gateway;
use messages::request_proxy::{Failure, Flow, GaveUp, NotOpened};
use messages::router::{Choice, EXCLUDED_MAX, Loss, NoRoute, Outcome, Query, Via};
use messages::{
    Address, EndReason, Job, JobId, Label, Message, Micros, Mono, Output, Prompt, Refusal,
    Sampling, Scope, StreamId, inference_worker, peer_session, router,
};

impl RequestProxy {
    pub(crate) fn is_current(&self, attempt: u32) -> bool {
        (self.phase.attempt()).is_some_and(|current| current.number == attempt)
    }

    pub(crate) fn ask_router(&mut self, now: Mono, out: &mut Outbox) {
        let suspected = self.phase.attempt().map(|attempt| attempt.via);
        let query = self.query(now, suspected);
        out.tell(Message::Router(router::Input::Route(Box::new(query))));
        self.is_reviewing = false;
        self.phase.ask(QueryState::asked(now));
    }

    /// Builds a routing query that excludes the suspected provider.
    pub(crate) fn query(&self, now: Mono, suspected: Option<Via>) -> Query {
        let resumable = !self.log.is_empty();
        let first = self.first.as_ref();
        let suspended_at = self.background().and(self.left).map(|it| it.via);
        Query {
            request: self.seed.request,
            attempt: self.attempts + 1,
            model: self.seed.model.clone(),
            pinned: first.map(|(_, advert)| advert.model),
            prefer: first
                .map(|(accepted, _)| accepted.compute)
                .filter(|_| resumable),
            resumable,
            exclude: self.search.excluded(now, suspected),
            context_above: self.length_known(),
            has_controls: self.request().options.has_controls(),
            media: self.seed.options.media.kind(),
            wish: self.seed.wish.clone(),
            audience: self.seed.audience.clone(),
            auto: self.seed.auto.clone(),
            turn: turn(&self.seed),
            prompt: self
                .length_known()
                .max(self.request().prompt.estimated_tokens()),
            answer: self.request().max_tokens,
            waits_at: None,
            prefill: None,
            warm: self.following.via().or(suspended_at),
            standby_for: None,
            wake: self.may_wake(),
            background: self.background(),
            helpers: None,
        }
    }

    /// Whether the request is for reranking, infill or word timestamps.
    const fn is_special_task(&self) -> bool {
        matches!(self.seed.prompt, Prompt::Pair { .. } | Prompt::Infill(_))
            || matches!(self.seed.options.output, Output::Relevance | Output::Words)
    }

    /// Looks for a free slot elsewhere when the job is queued or its provider wants the slot back.
    pub(crate) fn on_waits(&mut self, now: Mono, out: &mut Outbox) {
        if self.handover.is_underway() {
            // Never hand a running answer over to a queue.
            return self.fall_back(now, Loss::Queued, true, out);
        }
        let tokens = self.request().prompt.estimated_tokens();
        let Phase::Serving(attempt, None) = &mut self.phase else {
            return;
        };
        attempt.has_no_slot = true;
        let (via, waited) = (attempt.via, now.since(attempt.begun));
        if !attempt.waits() {
            if self.may_hand_over(now) && !self.following.is_moving() {
                let query = Box::new(self.query_for_follower(now, via));
                out.tell(Message::Router(router::Input::Route(query)));
            }
            return;
        }
        attempt.stay_queued(tokens);
        let waits_at = Some((via, waited));
        let query = Query {
            waits_at,
            ..self.query(now, None)
        };
        out.tell(Message::Router(router::Input::Route(Box::new(query))));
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
            self.counted -= 1;
            self.end_attempt(Outcome::Lost(Loss::Queued), true, out);
            self.begin(now, choice, out);
        } else if std::mem::take(&mut self.is_reviewing) {
            self.move_to_faster(now, choice, out);
        }
    }

    /// The context length that a provider needs, based on earlier providers' token counts.
    pub(crate) fn length_known(&self) -> u32 {
        let counted = self.prompt_tokens().saturating_add(self.log.len());
        let refused = self.exceeded.map_or(0, |(context, _)| context);
        counted.max(refused)
    }

    /// Handles the router's reply. Late replies to abandoned queries are ignored.
    pub(crate) fn on_routed(
        &mut self,
        now: Mono,
        attempt: u32,
        choice: Result<Box<Choice>, NoRoute>,
        out: &mut Outbox,
    ) {
        let is_next = attempt == self.attempts + 1;
        if !is_next || !self.phase.is_asked() {
            kernel::sometimes!(!is_next, "request: an answer to an earlier question");
            if let Ok(choice) = choice
                && is_next
            {
                self.leave_queue(now, *choice, out);
            }
            return;
        }
        self.search.has_seen_model |= matches!(choice, Err(NoRoute::NoneLeft));
        match choice {
            Ok(choice) if self.will_do(now, &choice) => {
                if let Some(suspected) = self.phase.attempt().map(|attempt| attempt.via) {
                    kernel::sometimes!(true, "request: a suspected provider is left for another");
                    self.suspicions += 1;
                    self.counted -= u32::from(self.is_uncounted());
                    self.search.rule_out(now, suspected, Some(FAILED_WAIT));
                    self.search.note(Why::Lost);
                    self.leave_suspected(now, out);
                }
                self.begin(now, *choice, out);
            }
            Ok(_) => self.found_nobody(now, Why::Lost, out),
            Err(why) => self.on_no_route(now, why, out),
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
            NoRoute::Removed if self.attempts > 0 && self.phase.attempt().is_none() => {
                kernel::sometimes!(true, "request: its only provider was removed");
                self.give_up(GaveUp::Removed, out);
            }
            why if self.is_model_unknown(&why) => {
                kernel::sometimes!(true, "request: nobody knows the model");
                self.fail(Failure::UnknownModel, out);
            }
            NoRoute::Unwanted if self.attempts == 0 || self.was_narrowed => {
                self.fail(self.unwanted(), out);
            }
            NoRoute::NoneLeft | NoRoute::UnknownModel | NoRoute::Removed | NoRoute::Unwanted
                if self.exceeded.is_some() && self.first.is_none() =>
            {
                let (context, prompt) = self.exceeded.unwrap_or_default();
                self.fail(Failure::ContextExceeded { context, prompt }, out);
            }
            NoRoute::NoneLeft | NoRoute::Unwanted
                if self.unable.is_some() && self.phase.attempt().is_none() =>
            {
                self.give_up(GaveUp::NoneLeft, out);
            }
            // Keep the reason given by the excluded providers.
            NoRoute::NoneLeft | NoRoute::Unwanted => {
                self.found_nobody(now, self.search.why, out);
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
        let is_unseen = *why == NoRoute::UnknownModel && !self.search.has_seen_model;
        self.attempts == 0 && (is_unseen || *why == NoRoute::Removed)
    }

    /// Whether abandoning the provider is free: it never replied, and the exclusion list still has
    /// room. Half of a mesh may fail at once and briefly appear alive.
    fn is_uncounted(&self) -> bool {
        let has_no_reply = self.phase.attempt().is_some_and(|it| !it.has_replied());
        has_no_reply && self.attempts < UNANSWERED_MAX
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

    pub(crate) fn on_opened(&mut self, now: Mono, stream: StreamId, out: &mut Outbox) {
        let Phase::Serving(attempt, question) = &mut self.phase else {
            return;
        };
        if !attempt.open(now, stream, out) {
            return;
        }
        if self.full {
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
            self.quiet = now;
        }
    }

    /// Looks for a replacement for an overdue provider, which keeps running until one is found.
    pub(crate) fn suspect(&mut self, now: Mono, out: &mut Outbox) {
        let attempt = self.phase.attempt();
        let given_up = attempt.and_then(|attempt| attempt.given_up(self.quiet));
        if self.handover.is_underway() {
            self.lose(now, Loss::Overdue, out);
        } else if self.is_whole() {
            self.finish(EndReason::Length, true, out);
        } else if is_due(given_up, now) {
            kernel::sometimes!(true, "request: a silent provider is given up");
            self.lose(now, Loss::Silent, out);
        } else if self.may_move() && (self.counted < ATTEMPTS_MAX || self.is_uncounted()) {
            self.ask_router(now, out);
        } else {
            self.phase.ask(QueryState::Held);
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
        let fresh = self.first.is_none();
        let loss = match why {
            // Another computer may have enough memory for a longer context.
            Refusal::ContextExceeded { context, prompt } if fresh => {
                self.exceeded = self.exceeded.max(Some((context, prompt)));
                Loss::TooShort
            }
            // Upstream servers differ in what they support, even for the same model name.
            Refusal::Unsupported(why) if fresh && self.is_special_task() => {
                self.unable = Some(why);
                Loss::Unfit
            }
            Refusal::Unsupported(why) if fresh => {
                self.end_attempt(Outcome::Served, false, out);
                return self.fail(Failure::Unsupported(Label::truncated(&why)), out);
            }
            Refusal::NotUnderstood => {
                self.unable = fresh.then(|| Label::truncated(OUTDATED));
                Loss::Unfit
            }
            // Each provider counts separately.
            Refusal::Limited(limit) => {
                if let Some(attempt) = self.phase.attempt() {
                    self.limits.on_limited(attempt.via.node(), limit);
                }
                Loss::Unfit
            }
            Refusal::Busy { retry_after_ms } => Loss::Busy(retry_after_ms),
            // Another provider has already accepted the request, so only this one is at fault.
            Refusal::ContextExceeded { .. } | Refusal::Unsupported(_) | Refusal::PromptMismatch => {
                Loss::Unfit
            }
            // A provider briefly serves no models while its engine restarts.
            Refusal::NoModel => Loss::NoModel,
            Refusal::NotAdmitted => Loss::NotAdmitted,
            Refusal::EngineFailed(error) => {
                self.engine_error = Some(error).filter(|it| !it.is_empty());
                Loss::EngineFailed
            }
            Refusal::Draining => Loss::Leaving,
            Refusal::TooSlow if self.full => Loss::TooSlow,
            Refusal::TooSlow => Loss::Failed,
        };
        self.lose(now, loss, out);
    }

    /// Whether there is no point in waiting for a new provider to appear.
    fn has_nothing_to_wait_for(&self) -> bool {
        let is_limited = self.first.is_none() && self.limits.are_everywhere();
        (self.filled || is_limited) && self.phase.attempt().is_none()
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
            && self.seed.auto.is_some()
            && attempt.advert.context <= self.length_known();
        if matches!(loss, Loss::Failed | Loss::Severed | Loss::Silent) {
            self.engine_error = None;
        }
        if !may_have_other {
            self.search.rule_out(now, via, wait);
        }
        if self.handover.is_underway() {
            return self.fall_back(now, loss, goes_on, out);
        }
        self.search.without_model += u32::from(loss == Loss::NoModel);
        if has_replied {
            self.search.lost += 1;
        }
        self.left = self.kept().or(self.left).filter(|_| !loss.is_failure());
        self.end_attempt(Outcome::Lost(loss), goes_on, out);
        if let Loss::Busy(retry_after_ms) | Loss::Unanswered(retry_after_ms) = loss
            && !has_replied
        {
            self.counted -= 1;
            self.search.no(now, Why::Busy(retry_after_ms));
        } else if let (Loss::Busy(retry_after_ms), None) = (loss, &self.first) {
            // The provider was paused while the job was in its queue.
            self.search.note(Why::Busy(retry_after_ms));
        } else {
            self.search.note(Why::Lost);
        }
        if self.is_whole() {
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

    /// Checks whether it is worth trying another provider.
    fn may_go_on(&self, now: Mono) -> Result<(), GaveUp> {
        if self.counted >= ATTEMPTS_MAX {
            kernel::sometimes!(true, "request: all attempts are spent");
            Err(GaveUp::TooManyFailed)
        } else if !self.may_move() {
            kernel::sometimes!(true, "request: its tokens cannot go on elsewhere");
            Err(GaveUp::NotResumable)
        } else if is_due(self.stalls(), now) {
            kernel::sometimes!(true, "request: it made no progress");
            Err(GaveUp::NoProgress)
        } else {
            Ok(())
        }
    }

    pub(crate) fn unwanted(&self) -> Failure {
        Failure::Unsupported(Label::truncated(match self.seed.wish {
            Some(_) => UNWANTED,
            None => messages::request_proxy::NONE_ALLOWED,
        }))
    }

    /// Whether the client has placed no restriction on the choice of computers.
    pub(crate) const fn is_open(&self) -> bool {
        self.seed.wish.is_none() && self.seed.audience.is_anyone()
    }

    /// Ends the request because no provider is left.
    pub(crate) fn give_up(&mut self, why: GaveUp, out: &mut Outbox) {
        if self.filled {
            return self.finish(EndReason::Length, false, out);
        }
        if self.attempts == 0 && !self.is_open() || self.was_narrowed {
            return self.fail(self.unwanted(), out);
        }
        if let Some(failure) = self.limits.failure().filter(|_| self.first.is_none()) {
            return self.fail(failure, out);
        }
        let has_only_refusals = self.first.is_none() && self.engine_error.is_none();
        if let Some(why) = self.unable.take().filter(|_| has_only_refusals)
            && self.search.retry_after_ms().is_none()
        {
            return self.fail(Failure::Unsupported(Label::truncated(&why)), out);
        }
        kernel::sometimes!(true, "request: it gives up");
        let failure = match self.search.retry_after_ms().filter(|_| self.log.is_empty()) {
            Some(retry_after_ms) => Failure::Busy { retry_after_ms },
            None => Failure::ProvidersLost {
                attempts: self.attempts,
                why,
                engine_error: self.engine_error.take(),
            },
        };
        let busy = matches!(failure, Failure::Busy { .. });
        kernel::sometimes!(busy, "request: all providers are full for too long");
        self.fail(failure, out);
    }

    /// Ends the current attempt, if any, and reports its outcome to the router.
    pub(crate) fn end_attempt(&mut self, result: Outcome, cancel: bool, out: &mut Outbox) {
        if result == Outcome::Served {
            self.report_kept(out);
        }
        self.helpers.release(out);
        let routing = Phase::Routing(QueryState::Held);
        if let Phase::Serving(attempt, _) = std::mem::replace(&mut self.phase, routing) {
            attempt.end(result, cancel, out);
        }
    }

    /// Resets the timeouts after a token arrives or the client resumes.
    pub(crate) fn progress(&mut self, now: Mono) {
        self.quiet = now;
        self.expires = Some(now + self.seed.silence);
        (self.engine_error, self.wakes_by) = (None, None);
        self.search.forget();
    }

    /// When the answer last made progress; `None` if no provider has accepted the job.
    pub(crate) fn last_progress(&self) -> Option<Mono> {
        self.first.is_some().then_some(self.quiet)
    }

    /// When the request counts as stalled and no further provider is tried; `None` while the client
    /// is applying backpressure.
    pub(crate) fn stalls(&self) -> Option<Deadline> {
        let at = (!self.full).then(|| self.quiet + STALL_MAX);
        Deadline::at(at, "the request stands still")
    }

    pub(crate) fn begin(&mut self, now: Mono, choice: Choice, out: &mut Outbox) {
        self.helpers.release(out);
        if let Err(why) = self.resolve(&choice) {
            return self.fail(why, out);
        }
        if self.is_stalled_at(choice.via) {
            self.release_stalled(out);
        }
        self.following.on_attempt(choice.via, out);
        self.witnesses.on_asked(&self.seed, &choice, out);
        self.was_narrowed = false;
        self.attempts += 1;
        self.limits.on_asked(choice.via.node());
        self.counted += 1;
        let span = self.entropy.number();
        let mut job = Box::new(self.job(&choice, span));
        self.adapt(&mut job, &choice);
        let kept = self
            .left
            .take()
            .or_else(|| choice.kept.filter(|_| self.log.is_empty()));
        // A background attempt may be suspended before it has a cache of its own.
        self.left = self.background().and(kept);
        job.options.transfer.source = kept.and_then(|kept| self.permit(kept, &choice, out));
        let waits = (self.suspicions, self.seed.silence);
        let attempt = Attempt::begin(now, choice, job, waits, out);
        if self.full {
            attempt.flow(Flow::Full, out);
        }
        self.phase = Phase::Serving(attempt, None);
    }

    pub(crate) fn job(&self, choice: &Choice, span: u64) -> Job {
        let seed = self.request();
        let expect = self.first.as_ref().map(|(accepted, _)| accepted.prompt);
        let mut prompt = seed.prompt.clone();
        if let Prompt::Infill(infill) = &mut prompt {
            infill.tokens = (!self.log.is_empty()).then(|| self.prompt_tokens());
        }
        let mut options = seed.options.clone();
        options.scope = Scope {
            is_passage: options.scope.is_passage,
            is_background: self.seed.options.scope.is_background,
            ..self.seed.audience.scope(choice.via.node(), &choice.advert)
        };
        Job {
            id: JobId {
                origin: seed.me,
                request: seed.request,
                attempt: self.attempts,
            },
            trace: seed.trace.under(span),
            model: choice.advert.model,
            prompt,
            template_time: seed.arrived,
            sampling: Sampling {
                temperature_e6: seed.temperature_e6,
                top_p_e6: seed.top_p_e6,
                seed: seed.seed.unwrap_or(self.draw),
            },
            max_tokens: seed.max_tokens,
            resume: self.log.resume(),
            // The prompt digest only has to match when there are tokens to resume from.
            expect: expect.filter(|_| !self.log.is_empty()),
            tenant: seed.tenant,
            options,
        }
    }

    /// Whether only the End is missing. A zero-token answer is complete once it is accepted.
    pub(crate) const fn is_whole(&self) -> bool {
        self.first.is_some() && self.log.is_full()
    }

    /// Whether another provider can take over, by resuming from token ids or by starting again.
    pub(crate) fn may_move(&self) -> bool {
        let resumable = self
            .first
            .as_ref()
            .is_none_or(|(accepted, _)| accepted.compute.resumable);
        resumable || self.log.is_empty()
    }

    /// Whether the choice still fits the request, whose needs may have changed since the query.
    pub(crate) fn will_do(&self, now: Mono, choice: &Choice) -> bool {
        let attempt = self.phase.attempt();
        let suspected = attempt.is_some_and(|attempt| attempt.via == choice.via);
        let first = self.first.as_ref();
        let same_model = first.is_none_or(|(_, advert)| advert.model == choice.advert.model);
        let resumes = choice.advert.compute.resumable || self.log.is_empty();
        let audience = &self.seed.audience;
        audience.includes_offer(choice.via, &choice.advert)
            && !suspected
            && same_model
            && resumes
            && !self.search.is_ruled_out(now, choice.via)
    }

    /// When the search for a provider times out.
    pub(crate) fn gives_up(&self) -> Option<Deadline> {
        match self.phase.question()? {
            QueryState::Asked(_) | QueryState::Pause(_) => {
                self.search.gives_up(self.last_progress())
            }
            QueryState::Held => None,
        }
    }

    fn give_up_if_due(&mut self, now: Mono, out: &mut Outbox) {
        if is_due(self.gives_up(), now) {
            self.give_up(GaveUp::NoneLeft, out);
        }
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
            if query.attempt == self.attempts + 1 && self.phase.is_asked() {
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
            self.on_taken(now, out);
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

/// How long to exclude a failed provider. A worker restarts faster than this.
const FAILED_WAIT: Micros = Micros::from_secs(1);
/// The exclusion after a lost connection. A computer that changed address reconnects sooner.
const SEVERED_WAIT: Micros = Micros::from_millis(500);
/// The error when the `x-mesh-node` header rules out every provider.
const UNWANTED: &str = "The chosen computer does not offer this model right now. Check the \
                        `x-mesh-node` header: `mesh-node status --json` shows which computers \
                        offer it.";
/// The error when no provider understands the job.
const OUTDATED: &str = "The computers that have this model run an older version of mesh-node, \
                        which cannot do this. Update them.";
/// Up to this many attempts, unanswered ones are free. Matches the size of the exclusion list.
const UNANSWERED_MAX: u32 = EXCLUDED_MAX as u32;
/// How long a request may go without progress, however many providers remain. Long enough to
/// abandon three stalled providers, even with doubling timeouts.
const STALL_MAX: Micros = Micros::from_secs(30);
/// The default retry delay when an actor is busy and gives none.
pub(crate) const RETRY_AFTER_MS: u32 = 1_000;
