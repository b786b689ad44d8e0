//! The actor. It owns the phase, and carries out what its parts decide. The modules below hold one
//! flow each; the parts keep their state to themselves.

mod failover;
mod moves;
mod others;
mod replies;
mod routing;

use crate::answer::Answer;
use crate::attempt::Attempt;
use crate::budget::{Attempts, Timeouts};
use crate::delivery::Delivery;
use crate::follower::Following;
use crate::handover::Handover;
use crate::helpers::Helpers;
use crate::refusals::Refusals;
use crate::request::Request;
use crate::search::{ProviderSearch, QueryState, Why};
use crate::stalled::Stalled;
use crate::witnesses::Witnesses;
use kernel::{Ctx, Deadline, How, Machine, Outbox, Signal, View};
use messages::ports::{gateway, stream};
use messages::request_proxy::{FOLLOWERS_FROM, Failure, GaveUp, HELPERS_FROM, Input, Seed};
use messages::router::{CacheLocation, Loss, Outcome};
use messages::{Address, EndReason, Message, Mono, Now};
use serde::{Deserialize, Serialize};
use std::fmt;

/// Serves one request, from its arrival to the end of its answer. See the crate docs.
#[derive(Serialize, Deserialize)]
pub struct RequestProxy {
    pub(crate) phase: Phase,
    pub(crate) request: Request,
    pub(crate) answer: Answer,
    pub(crate) delivery: Delivery,
    pub(crate) attempts: Attempts,
    timeouts: Timeouts,
    search: ProviderSearch,
    refusals: Refusals,
    handover: Handover,
    stalled: Stalled,
    following: Following,
    helpers: Helpers,
    witnesses: Witnesses,
    /// The cache of the previous, still healthy provider, for the next one to copy.
    left: Option<CacheLocation>,
}

#[derive(Serialize, Deserialize)]
#[expect(
    clippy::large_enum_variant,
    reason = "a request has one phase, and serves for nearly all of its time"
)]
pub(crate) enum Phase {
    /// Waiting for the router to choose a provider.
    Routing(QueryState),
    /// A provider has the job. While it is overdue, the router is queried for another.
    Serving(Attempt, Option<QueryState>),
    Done,
}

impl Phase {
    pub(crate) const fn attempt(&self) -> Option<&Attempt> {
        match self {
            Self::Serving(attempt, _) => Some(attempt),
            Self::Routing(_) | Self::Done => None,
        }
    }

    /// Ends this phase without a query, and returns its attempt.
    fn take_attempt(&mut self) -> Option<Attempt> {
        match std::mem::replace(self, Self::Routing(QueryState::Held)) {
            Self::Serving(attempt, _) => Some(attempt),
            Self::Routing(_) | Self::Done => None,
        }
    }

    /// The state of the router query, if there is one.
    const fn question(&self) -> Option<QueryState> {
        match self {
            Self::Routing(question) => Some(*question),
            Self::Serving(_, question) => *question,
            Self::Done => None,
        }
    }

    const fn ask(&mut self, next: QueryState) {
        match self {
            Self::Routing(question) => *question = next,
            Self::Serving(_, question) => *question = Some(next),
            Self::Done => {}
        }
    }

    /// Whether a router query is in flight.
    pub(crate) const fn is_asked(&self) -> bool {
        matches!(self.question(), Some(QueryState::Asked(_)))
    }
}

impl RequestProxy {
    /// Creates a request that has not started yet.
    #[must_use]
    pub fn new(seed: Seed, ctx: Ctx) -> Self {
        Self {
            phase: Phase::Routing(QueryState::Held),
            answer: Answer::new(&seed),
            delivery: Delivery::new(seed.request),
            request: Request::new(seed, ctx.entropy),
            attempts: Attempts::default(),
            timeouts: Timeouts::default(),
            search: ProviderSearch::default(),
            refusals: Refusals::default(),
            handover: Handover::default(),
            stalled: Stalled::default(),
            following: Following::default(),
            helpers: Helpers::default(),
            witnesses: Witnesses::default(),
            left: None,
        }
    }

    /// The phase's name in the crate docs, where `Serving` is split into three.
    const fn phase_name(&self) -> &'static str {
        match &self.phase {
            Phase::Routing(_) => "Routing",
            Phase::Serving(_, Some(_)) => "Suspecting",
            Phase::Serving(attempt, None) if attempt.has_replied() => "Streaming",
            Phase::Serving(_, None) => "Opening",
            Phase::Done => "Done",
        }
    }

    /// Flushes buffered text and completes the answer. `cancel` stops a provider that is still
    /// generating.
    fn finish(&mut self, reason: EndReason, cancel: bool, out: &mut Outbox) {
        self.delivery.buffer().push_str(&self.answer.flush());
        self.delivery.send(out);
        self.end_attempt(Outcome::Served, cancel, out);
        self.delivery.send_all(out);
        let request = self.request.id();
        let finished = self.answer.finished(request, reason, self.delivery.sent());
        self.witnesses.flush(request, out);
        out.tell(Message::Gateway(finished));
        if self.following.linger(self.timeouts.quiet()) {
            self.release_attempts(out);
        } else {
            self.stop(out);
        }
    }

    fn fail(&mut self, why: Failure, out: &mut Outbox) {
        let outcome = match &self.phase {
            Phase::Serving(_, Some(_)) => Outcome::Lost(Loss::Overdue),
            Phase::Serving(_, None) | Phase::Routing(_) | Phase::Done => Outcome::Served,
        };
        self.end_attempt(outcome, true, out);
        self.delivery.send_all(out);
        let request = self.request.id();
        self.witnesses.flush(request, out);
        out.tell(Message::Gateway(gateway::Command::Failed { request, why }));
        self.stop(out);
    }

    /// Ends the request after the client has disconnected.
    fn quit(&mut self, out: &mut Outbox) {
        kernel::sometimes!(true, "request: the client or its gateway is gone");
        self.end_attempt(Outcome::Served, true, out);
        self.stop(out);
    }

    fn release_attempts(&mut self, out: &mut Outbox) {
        self.handover.release(Loss::Leaving, out);
        self.stalled.release(out);
        self.phase = Phase::Done;
    }

    fn stop(&mut self, out: &mut Outbox) {
        self.release_attempts(out);
        self.following.release(out);
        out.stop(Address::Proxy(self.request.id()), How::Drain);
    }
}

impl RequestProxy {
    /// Handles an input that is about neither a helper nor a follower.
    fn on_input(&mut self, now: Mono, input: Input, out: &mut Outbox) {
        match input {
            Input::Reply(reply) if self.handover.is_outgoing(reply.attempt()) => {
                if self.handover.hold(self.request.id(), reply, out) {
                    self.fall_back(now, Loss::Queued, true, out);
                }
            }
            Input::StreamEnded { attempt } if self.handover.is_outgoing(attempt) => {
                self.handover.release(Loss::Severed, out);
            }
            Input::Opened { attempt, stream } if self.handover.is_outgoing(attempt) => {
                self.handover.on_opened(now, stream, out);
            }
            Input::Reply(reply) if self.stalled.is(reply.attempt()) => {
                self.on_stalled_reply(now, reply, out);
            }
            Input::StreamEnded { attempt } if self.stalled.is(attempt) => self.stalled.release(out),
            // Streams of stale attempts are cancelled in every phase.
            Input::Opened { attempt, stream } if !self.is_current(attempt) => {
                out.tell(Message::Stream(stream, stream::Command::Cancel));
            }
            _ if matches!(self.phase, Phase::Done) => {}
            // Ignore inputs from earlier attempts.
            Input::NotOpened { attempt, .. }
            | Input::Sending { attempt }
            | Input::StreamEnded { attempt }
            | Input::Silent { attempt }
                if !self.is_current(attempt) => {}
            Input::Reply(reply) if !self.is_current(reply.attempt()) => {}
            Input::Opened { stream, .. } => self.on_opened(now, stream, out),
            Input::Routed {
                attempt,
                choice,
                others,
            } => {
                self.refusals.on_routed(&others);
                self.search.on_routed(&others, self.attempts.begun());
                self.on_routed(now, attempt, choice, out);
            }
            Input::Helpers { attempt, chain } if self.is_current(attempt) => match chain {
                Ok(chain) => self.on_chain(now, &chain, out),
                Err(_) => self.helpers.release(out),
            },
            Input::Helpers { .. } => {}
            Input::NotOpened { why, .. } => self.on_not_opened(now, why, out),
            Input::Reply(reply) => self.on_reply(now, reply, out),
            Input::Sending { .. } => self.on_sending(now),
            Input::StreamEnded { .. } => self.lose(now, Loss::Severed, out),
            Input::Silent { .. } => {
                let is_sending = self.phase.attempt().is_some_and(|it| it.is_sending(now));
                if !(self.delivery.is_full() || self.phase.question().is_some() || is_sending) {
                    self.suspect(now, out);
                }
            }
            Input::ClientGone => self.quit(out),
            Input::Client(flow) => {
                self.delivery.on_client(flow);
                self.regulate(now, out);
            }
            Input::Taken => {
                self.delivery.on_taken(out);
                self.regulate(now, out);
            }
            Input::Narrow(audience) => self.on_narrow(now, &audience, out),
        }
    }
}

impl Machine for RequestProxy {
    type Input = Input;

    fn handle(&mut self, now: Now, input: Input, out: &mut Outbox) -> Result<(), kernel::Failure> {
        let now = now.mono;
        match input.attempt() {
            Some(number @ HELPERS_FROM..) => {
                let served = (self.request.seed(), self.phase.attempt());
                self.helpers.on_input(now, (number, &input), served, out);
            }
            Some(number @ FOLLOWERS_FROM..) => self.on_follower(now, number, input, out),
            _ => self.on_input(now, input, out),
        }
        Ok(())
    }

    fn signal(
        &mut self,
        now: Now,
        signal: Signal,
        out: &mut Outbox,
    ) -> Result<(), kernel::Failure> {
        let now = now.mono;
        match signal {
            _ if matches!(self.phase, Phase::Done) => {}
            Signal::Started(_) if !self.timeouts.has_started() => {
                self.progress(now);
                out.watch(Address::Gateway);
                self.ask_router(now, out);
            }
            // `Started` arrives only once per incarnation.
            Signal::Started(_) => {}
            Signal::Down { who, .. } => self.on_down(now, who, out),
            Signal::Returned { message, why } => self.on_returned(now, *message, why, out),
        }
        Ok(())
    }

    fn deadline(&self) -> Option<Deadline> {
        let silent = self.timeouts.expiry();
        let stalled = Deadline::earliest([self.stalled.deadline(), self.following.deadline()]);
        match &self.phase {
            Phase::Routing(question) => {
                Deadline::earliest([silent, stalled, question.deadline(), self.gives_up()])
            }
            Phase::Serving(attempt, question) => {
                let own = match question {
                    _ if self.delivery.is_full() => None,
                    Some(question) => Deadline::earliest([
                        question.deadline(),
                        attempt.given_up(self.timeouts.quiet()),
                    ]),
                    None => attempt.suspected(),
                };
                Deadline::earliest([silent, stalled, own, self.stalls(), attempt.closing()])
            }
            Phase::Done => self.following.deadline(),
        }
    }

    fn on_deadline(&mut self, now: Now, out: &mut Outbox) -> Result<(), kernel::Failure> {
        let now = now.mono;
        if is_due(self.stalled.deadline(), now) {
            self.stalled.release(out);
        }
        if is_due(self.following.deadline(), now) {
            self.end_round(now, false, out);
        }
        let asks = |question: &QueryState| is_due(question.deadline(), now);
        match &self.phase {
            Phase::Done => {}
            _ if is_due(self.timeouts.expiry(), now) => {
                kernel::sometimes!(true, "request: the client has waited too long");
                self.fail(Failure::DeadlineExceeded, out);
            }
            Phase::Routing(_) if is_due(self.gives_up(), now) => {
                kernel::sometimes!(true, "request: the search takes too long");
                self.give_up(GaveUp::NoneLeft, out);
            }
            Phase::Routing(question @ QueryState::Asked(_))
                if asks(question) && self.request.is_background() =>
            {
                self.wait_for_capacity(now, out);
            }
            Phase::Routing(question) if asks(question) => {
                // An unanswered query was lost in a router crash.
                if self.phase.is_asked() {
                    kernel::sometimes!(true, "request: the router does not answer");
                    self.search.no(now, Why::Lost);
                }
                self.ask_router(now, out);
            }
            Phase::Routing(_) => {}
            Phase::Serving(attempt, _) if is_due(attempt.closing(), now) => {
                self.lose(now, Loss::Severed, out);
            }
            Phase::Serving(..) if self.delivery.is_full() => {}
            Phase::Serving(..) if is_due(self.stalls(), now) => self.lose(now, Loss::Silent, out),
            Phase::Serving(attempt, Some(question)) => {
                if is_due(attempt.given_up(self.timeouts.quiet()), now) {
                    self.lose(now, Loss::Silent, out);
                } else if asks(question) {
                    self.ask_router(now, out);
                }
            }
            Phase::Serving(attempt, None) if is_due(attempt.suspected(), now) => {
                self.suspect(now, out);
            }
            Phase::Serving(_, None) => {}
        }
        Ok(())
    }

    fn view(&self) -> View {
        View {
            phase: self.phase_name(),
            facts: vec![
                ("attempts", self.attempts.begun().to_string()),
                (
                    "providers",
                    self.answer.log().resumption().providers.to_string(),
                ),
                ("tokens", self.answer.log().len().to_string()),
                ("sent_bytes", self.delivery.sent().to_string()),
            ],
        }
    }

    fn invariants(&self) {
        match &self.phase {
            Phase::Routing(QueryState::Held) => {
                assert!(
                    self.delivery.is_full() || !self.timeouts.has_started(),
                    "it waits for nothing"
                );
            }
            Phase::Serving(attempt, _) => attempt.invariants(),
            Phase::Routing(QueryState::Asked(_) | QueryState::Pause(_)) | Phase::Done => {}
        }
        self.attempts.invariants();
        self.answer.invariants();
        self.search.invariants();
        self.delivery.invariants();
    }
}

fn is_due(deadline: Option<Deadline>, now: Mono) -> bool {
    deadline.is_some_and(|due| due.at <= now)
}

impl fmt::Debug for RequestProxy {
    /// Shows the request's id and phase, not its content.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RequestProxy")
            .field("request", &self.request.id())
            .field("phase", &self.phase_name())
            .finish_non_exhaustive()
    }
}
