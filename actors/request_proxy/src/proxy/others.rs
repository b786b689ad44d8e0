//! Finds the computers that work beside the provider: a standby, and the helpers of a prefill.

use super::{Phase, RequestProxy};
use crate::follower::Event;
use kernel::Outbox;
use messages::request_proxy::Input;
use messages::router::{self, Choice, Query, Via};
use messages::shared_prefill::{Chain, HelperSearch};
use messages::wire::cache::Follow;
use messages::{List, Message, Mono};

impl RequestProxy {
    /// Asks the router for a standby. It knows whether the user wants one, and which providers are
    /// idle.
    pub(crate) fn keep_up(&mut self, now: Mono, out: &mut Outbox) {
        let (logged, length) = (self.answer.log().len(), self.length_known());
        if let Phase::Serving(provider, None) = &self.phase
            && let Some(attempt) = self.following.seek_standby(now, provider, logged, length)
        {
            let query = Query {
                attempt,
                standby_for: Some(provider.via),
                ..self.query_for_follower(now, provider.via)
            };
            out.tell(Message::Router(router::Input::Route(Box::new(query))));
        }
    }

    /// Builds a query that excludes the current provider and recently failed followers.
    pub(crate) fn query_for_follower(&self, now: Mono, current: Via) -> Query {
        let mut query = self.query(now, Some(current));
        let all = (query.exclude.iter().copied()).chain(self.following.excluded(now));
        query.exclude = List::truncated(all);
        query
    }

    /// Handles an input for the follower job with this attempt number.
    pub(crate) fn on_follower(&mut self, now: Mono, number: u32, input: Input, out: &mut Outbox) {
        let request = (self.request.id(), self.answer.prompt_tokens());
        match self.following.on_input(now, (number, input), request, out) {
            Some(Event::StandbyFound(choice)) => self.on_standby_found(now, *choice, out),
            Some(Event::Copied) => self.catch_up(now, out),
            Some(Event::RoundOver(is_done)) => self.end_round(now, is_done, out),
            None => {}
        }
    }

    fn on_standby_found(&mut self, now: Mono, choice: Choice, out: &mut Outbox) {
        let is_wanted = matches!(&self.phase, Phase::Serving(it, None) if it.keeps.is_some());
        // The request may have moved since the router replied.
        let is_free = self.will_do(now, &choice) && !self.stalled.is_at(choice.via);
        if is_wanted && is_free && !self.following.has_round() {
            self.following.appoint(choice, Follow::Standby, out);
            self.begin_round(now, out);
        }
    }

    pub(crate) fn begin_round(&mut self, now: Mono, out: &mut Outbox) {
        let kept = self.kept();
        let parts = (&mut self.request, &mut self.answer, &mut self.witnesses);
        self.following.begin_round(now, kept, parts, out);
    }

    pub(crate) fn end_round(&mut self, now: Mono, is_done: bool, out: &mut Outbox) {
        (self.following).end_round(now, is_done, self.answer.log().len(), out);
        match self.phase {
            Phase::Done => self.stop(out),
            Phase::Serving(..) if is_done => self.catch_up(now, out),
            Phase::Serving(..) | Phase::Routing(_) => {}
        }
    }

    /// Drops silent helpers, and asks the router to confirm the others or find new ones. The
    /// provider's beacons call this, so it needs no deadline.
    pub(crate) fn review_helpers(&mut self, now: Mono, out: &mut Outbox) {
        self.helpers.drop_silent(now, out);
        let search = self.helper_search(now);
        let Some(search) = search.and_then(|it| self.helpers.review(now, it, out)) else {
            return;
        };
        let query = self.query(now, Some(search.provider));
        let exclude = self.helpers.excluded().iter().chain(query.exclude.iter());
        let query = Query {
            attempt: self.phase.attempt().map_or(0, |it| it.number),
            exclude: List::truncated(exclude.copied()),
            resumable: true,
            helpers: Some(search),
            ..query
        };
        out.tell(Message::Router(router::Input::Route(Box::new(query))));
    }

    fn helper_search(&self, now: Mono) -> Option<HelperSearch> {
        let Phase::Serving(provider, None) = &self.phase else {
            return None;
        };
        // A local worker holds one job per request, so no other attempt may be running.
        let has_others =
            self.handover.is_underway() || self.stalled.is_some() || self.following.via().is_some();
        (self.helpers).search(now, provider, !has_others && !self.request.is_background())
    }

    pub(crate) fn on_chain(&mut self, now: Mono, chain: &Chain, out: &mut Outbox) {
        // The request may have changed since it asked.
        let is_fit = chain.helpers.iter().all(|it| self.will_do(now, &it.0));
        let search = (self.helper_search(now)).filter(|it| is_fit && it.working.is_empty());
        if let Some((provider, search)) = self.phase.attempt().zip(search) {
            let (read, parts) = (
                (provider, search.unread.start),
                (&mut self.request, &self.answer),
            );
            self.helpers.begin(now, chain, read, parts, out);
        }
    }
}
