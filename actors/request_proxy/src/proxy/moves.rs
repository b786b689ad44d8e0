//! Moves an answer from a provider that still has it: a handover, and the return to a stalled one.

use super::{Phase, RequestProxy};
use crate::attempt::Attempt;
use crate::follower::Migration;
use crate::permit::is_worth_copying;
use crate::witnesses::name_helpers;
use kernel::Outbox;
use messages::ports::gateway;
use messages::request_proxy::Flow;
use messages::router::{self, Choice, Loss, Outcome, Query};
use messages::wire::JobReply;
use messages::wire::cache::Follow;
use messages::{Message, Mono};

impl RequestProxy {
    /// Looks for a free slot elsewhere when the job is queued or its provider wants the slot back.
    pub(crate) fn on_waits(&mut self, now: Mono, out: &mut Outbox) {
        if self.handover.is_underway() {
            // Never hand a running answer over to a queue.
            return self.fall_back(now, Loss::Queued, true, out);
        }
        let tokens = self.request.resolved().prompt.estimated_tokens();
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

    /// Whether the current provider has asked for a handover and one may start now.
    pub(crate) fn may_hand_over(&self, now: Mono) -> bool {
        let is_asked = matches!(&self.phase, Phase::Serving(it, None) if it.is_asked_to_move());
        is_asked && self.may_try_another(now)
    }

    fn may_try_another(&self, now: Mono) -> bool {
        let has_tries = self.handover.may_begin(now) && !self.attempts.are_spent();
        has_tries && self.answer.may_move() && !self.delivery.is_full()
    }

    /// Migrates the answer to this provider, copying the KV cache if that is worthwhile.
    pub(crate) fn relieve(&mut self, now: Mono, choice: Choice, out: &mut Outbox) {
        let is_worth = self.kept().is_some_and(|it| is_worth_copying(&it, &choice));
        if !is_worth || !self.following.may_copy() {
            return self.hand_over(now, choice, out);
        }
        self.following.appoint(choice, Follow::Move, out);
        self.catch_up(now, out);
    }

    /// Advances a migration: waits for the round, starts another, or hands over.
    pub(crate) fn catch_up(&mut self, now: Mono, out: &mut Outbox) {
        match self.following.migration(self.answer.log().len()) {
            Migration::Wait => {}
            Migration::BeginRound => self.begin_round(now, out),
            Migration::HandOver(choice, is_close) if self.may_hand_over(now) => {
                kernel::sometimes!(is_close, "request: an answer moves with its cache");
                self.hand_over(now, *choice, out);
            }
            // The provider will ask again in a second.
            Migration::HandOver(..) => self.following.release(out),
        }
    }

    /// Periodically asks the router whether another provider would finish much sooner.
    pub(crate) fn review(&mut self, now: Mono, out: &mut Outbox) {
        // An image's processing time cannot be estimated from its token count.
        let may_move =
            self.may_try_another(now) && self.request.seed().options.media.kind().is_none();
        if let Phase::Serving(attempt, None) = &mut self.phase
            && let Some(reading) = attempt.reading.as_mut().filter(|_| may_move)
            && let Some(pace) = reading.take_review(now)
        {
            let (at, unread) = (attempt.via, reading.unread());
            let query = Query {
                prefill: Some(self.handover.begin_review(at, unread, pace)),
                ..self.query(now, Some(at))
            };
            out.tell(Message::Router(router::Input::Route(Box::new(query))));
        }
    }

    /// Starts a handover to a faster provider. The current one keeps prefilling until it accepts.
    pub(crate) fn move_to_faster(&mut self, now: Mono, choice: Choice, out: &mut Outbox) {
        if let Phase::Serving(attempt, None) = &self.phase
            && let Some(pace) = attempt.reading.as_ref().and_then(|it| it.pace(now))
            && self.may_try_another(now)
        {
            kernel::sometimes!(true, "request: a prompt moves to a faster provider");
            self.handover.on_outpaced(attempt.via.node(), pace);
            self.left = self.kept();
            self.hand_over(now, choice, out);
        }
    }

    /// Starts an attempt at another provider while keeping the current one as a fallback.
    fn hand_over(&mut self, now: Mono, choice: Choice, out: &mut Outbox) {
        if let Some(attempt) = self.phase.take_attempt() {
            self.handover.begin(attempt);
        }
        self.begin(now, choice, out);
    }

    /// Aborts the handover and continues with the outgoing provider. `cancel` stops the new
    /// provider if it is still running the job.
    pub(crate) fn fall_back(&mut self, now: Mono, why: Loss, cancel: bool, out: &mut Outbox) {
        let Some((mut attempt, held)) = self.handover.abort(now, why) else {
            return;
        };
        self.end_attempt(Outcome::Lost(why), cancel, out);
        self.attempts.refund();
        self.timeouts.excuse_until(now);
        attempt.resume(now);
        if self.delivery.is_full() {
            attempt.flow(Flow::Full, out);
        }
        let number = attempt.number;
        self.phase = Phase::Serving(attempt, None);
        for reply in held {
            if self.is_current(number) {
                self.on_reply(now, reply, out);
            }
        }
    }

    pub(crate) fn on_stalled_reply(&mut self, now: Mono, reply: JobReply, out: &mut Outbox) {
        if let JobReply::Preview(preview) = &reply {
            // A preview precedes its token; dropping it would leave a gap before the next preview.
            return self.on_preview(preview, out);
        } else if let JobReply::Helpers(it) = &reply {
            return name_helpers(self.request.id(), &it.nodes, out);
        }
        let rivals = self
            .phase
            .attempt()
            .into_iter()
            .chain(self.handover.outgoing());
        let progress = (
            self.answer.log(),
            rivals.map(Attempt::tokens_read).max().unwrap_or(0),
        );
        let Some((mut attempt, start)) = self.stalled.on_reply(now, &reply, progress, out) else {
            return;
        };
        kernel::sometimes!(true, "request: it returns to a provider that had stalled");
        self.handover.release(Loss::Queued, out);
        if self.phase.attempt().is_some() {
            self.attempts.refund();
        }
        self.end_attempt(Outcome::Lost(Loss::Queued), true, out);
        self.answer.return_to(start);
        attempt.resume(now);
        let is_full = self.delivery.is_full();
        attempt.flow(if is_full { Flow::Full } else { Flow::Ready }, out);
        let (request, served_by) = (self.request.id(), attempt.via.node());
        out.tell(Message::Gateway(gateway::Command::Moved {
            request,
            served_by,
        }));
        self.phase = Phase::Serving(attempt, None);
        self.progress(now);
        self.on_reply(now, reply, out);
    }
}
