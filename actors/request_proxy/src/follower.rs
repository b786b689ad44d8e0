//! Keeps a second provider's KV cache warm during a long answer, so that it can take over without a
//! full prefill.
//!
//! The follower works in rounds. Each is a job that fills its cache up to the end of the token log
//! and generates nothing; the first round copies the cache. Rounds never change the log, so a
//! failed round does not affect the answer.
//!
//! If the provider asks for a handover, rounds repeat until the follower is a few tokens behind,
//! and `handover.rs` does the rest. Without a copy the handover starts immediately, because the
//! provider's owner is waiting. A standby gets one round per batch of tokens.

use crate::attempt::{Attempt, SILENCE_MAX};
use crate::permit::is_worth_copying;
use crate::witnesses::name_helpers;
use crate::{Phase, RequestProxy};
use kernel::{Deadline, Outbox};
use messages::ports::stream;
use messages::request_proxy::{FOLLOWERS_FROM, Input};
use messages::router::{self, Choice, Query, Via};
use messages::wire::JobReply;
use messages::wire::cache::{Follow, TOKENS_MIN, Transfer};
use messages::{List, Message, Micros, Mono};
use serde::{Deserialize, Serialize};

/// A request's follower state. There is at most one follower at a time.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Following {
    /// Boxed, because it is large and few requests have one.
    follower: Option<Box<Follower>>,
    rounds: u32,
    /// The number of failed migration rounds.
    failures: u32,
    /// The earliest time to ask the router for a standby.
    not_before: Mono,
    /// Providers with a failed round, and when their exclusion ends.
    refused: Vec<(Via, Mono)>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Follower {
    choice: Choice,
    role: Follow,
    /// The number of log tokens in its cache; `None` until it has the prompt.
    has: Option<u32>,
    /// Its lag in tokens at the start of the last round.
    lag: Option<u32>,
    round: Option<Round>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Round {
    attempt: Attempt,
    /// The number of log tokens that the follower will have after this round.
    reaches: u32,
    /// Whether the copy failed or covered only part of the prompt, so that prefill is needed.
    is_reading: bool,
    /// When the round times out for silence. It may end sooner once the answer is complete.
    silent_at: Mono,
    ends_at: Option<Mono>,
}

impl Following {
    pub(crate) fn via(&self) -> Option<Via> {
        self.follower.as_ref().map(|it| it.choice.via)
    }

    fn round(&self) -> Option<&Round> {
        self.follower.as_ref()?.round.as_ref()
    }

    /// Whether a migration round is running.
    pub(crate) fn is_moving(&self) -> bool {
        (self.follower.as_ref()).is_some_and(|it| it.role == Follow::Move && it.round.is_some())
    }

    pub(crate) fn deadline(&self) -> Option<Deadline> {
        let round = self.round()?;
        let at = round
            .ends_at
            .map_or(round.silent_at, |it| it.min(round.silent_at));
        Deadline::at(at, "a follower is given up")
    }

    /// Lets a standby finish its round after the answer ends; otherwise short answers would never
    /// complete a copy. Returns whether such a round is running.
    pub(crate) fn linger(&mut self, now: Mono) -> bool {
        let standby = self
            .follower
            .as_mut()
            .filter(|it| it.role == Follow::Standby);
        let round = standby.and_then(|it| it.round.as_mut());
        round
            .map(|it| it.ends_at = Some(now + LINGER_MAX))
            .is_some()
    }

    pub(crate) fn release(&mut self, out: &mut Outbox) {
        if let Some(round) = self.follower.take().and_then(|it| it.round) {
            round.attempt.cancel(out);
        }
    }

    /// Releases the follower when an attempt starts, unless it is a standby on another computer.
    pub(crate) fn on_attempt(&mut self, via: Via, out: &mut Outbox) {
        let stays =
            |it: &Follower| it.role == Follow::Standby && it.choice.via.node() != via.node();
        if !self.follower.as_deref().is_some_and(stays) {
            self.release(out);
        }
    }

    /// Makes a provider the follower in this role. An existing follower there keeps its progress.
    fn appoint(&mut self, choice: Choice, role: Follow, out: &mut Outbox) {
        match &mut self.follower {
            Some(it) if it.choice.via == choice.via => (it.choice, it.role) = (choice, role),
            Some(_) | None => {
                self.release(out);
                self.follower = Some(Box::new(Follower {
                    choice,
                    role,
                    has: None,
                    lag: None,
                    round: None,
                }));
            }
        }
    }
}

impl RequestProxy {
    /// Asks the router for a standby if there is none or it is a batch behind. The router knows
    /// whether the user wants one, and which providers are idle.
    pub(crate) fn keep_up(&mut self, now: Mono, out: &mut Outbox) {
        let Phase::Serving(attempt, None) = &self.phase else {
            return;
        };
        // A local provider needs no standby: if this computer dies, so does the request.
        let is_wanted = attempt.keeps.is_some() && matches!(attempt.via, Via::Peer(..));
        let it = &self.following;
        if !is_wanted || now < it.not_before || it.round().is_some() || attempt.is_asked_to_move() {
            return;
        }
        let batch = BATCH_MIN.max(self.length_known() / BATCHES);
        let has = it.follower.as_ref().and_then(|it| it.has);
        if has.is_some_and(|has| self.log.len() < has + batch) {
            return;
        }
        let query = Query {
            attempt: FOLLOWERS_FROM + it.rounds,
            standby_for: Some(attempt.via),
            ..self.query_for_follower(now, attempt.via)
        };
        out.tell(Message::Router(router::Input::Route(Box::new(query))));
        self.following.not_before = now + ROUND_EVERY;
    }

    /// Builds a query that excludes the current provider and recently failed followers.
    pub(crate) fn query_for_follower(&self, now: Mono, current: Via) -> Query {
        let mut query = self.query(now, Some(current));
        let refused = self.following.refused.iter().filter(|it| now < it.1);
        let all = query.exclude.iter().copied().chain(refused.map(|it| it.0));
        query.exclude = List::truncated(all);
        query
    }

    /// Migrates the answer to this provider, copying the KV cache if that is worthwhile.
    pub(crate) fn relieve(&mut self, now: Mono, choice: Choice, out: &mut Outbox) {
        let is_worth = self.kept().is_some_and(|it| is_worth_copying(&it, &choice));
        if !is_worth || self.following.failures >= FAILURES_MAX {
            return self.hand_over(now, choice, out);
        }
        self.following.appoint(choice, Follow::Move, out);
        self.catch_up(now, out);
    }

    /// Advances a migration: waits for the round, starts another, or hands over.
    fn catch_up(&mut self, now: Mono, out: &mut Outbox) {
        let follower = self.following.follower.as_ref();
        let Some(it) = follower.filter(|it| it.role == Follow::Move) else {
            return;
        };
        let lag = it.has.map(|has| self.log.len().saturating_sub(has));
        // A follower that prefills no faster than the provider decodes would never catch up.
        let is_stuck = lag
            .zip(it.lag)
            .is_some_and(|(lag, last)| lag > last - last / 4);
        let is_close = is_stuck || lag.is_some_and(|lag| lag <= LAG_MAX);
        match &it.round {
            Some(round) if !round.is_reading => {}
            None if !is_close => self.begin_round(now, out),
            Some(_) | None if self.may_hand_over(now) => {
                kernel::sometimes!(is_close, "request: an answer moves with its cache");
                self.hand_over(now, it.choice.clone(), out);
            }
            // The provider will ask again in a second.
            Some(_) | None => self.following.release(out),
        }
    }

    fn begin_round(&mut self, now: Mono, out: &mut Outbox) {
        let Some(mut it) = self.following.follower.take() else {
            return;
        };
        let lag = it.has.map(|has| self.log.len().saturating_sub(has));
        it.lag = lag.filter(|_| it.role == Follow::Move);
        let kept = self
            .kept()
            .filter(|_| lag.is_none_or(|lag| lag >= TOKENS_MIN));
        let source = kept.and_then(|kept| self.permit(kept, &it.choice, out));
        let span = self.entropy.number();
        let mut job = Box::new(self.job(&it.choice, span));
        if self.describes_all_tools {
            job.describe_deferred_tools();
        }
        let follow = Some(it.role);
        job.options.transfer = Transfer { follow, source };
        job.id.attempt = FOLLOWERS_FROM + self.following.rounds;
        self.following.rounds += 1;
        let bytes = (job.prompt.len() + job.options.media.length()) as u64;
        self.following.not_before = now + ROUND_EVERY.times(1 + bytes / ROUND_BYTES);
        self.witnesses
            .on_follower(self.seed.request, it.choice.via.node(), out);
        let waits = (0, self.seed.silence);
        it.round = Some(Round {
            attempt: Attempt::begin(now, it.choice.clone(), job, waits, out),
            reaches: self.log.len(),
            is_reading: false,
            silent_at: now + SILENCE_MAX,
            ends_at: None,
        });
        self.following.follower = Some(it);
    }

    /// Handles an input for the follower job with this attempt number.
    pub(crate) fn on_follower(&mut self, now: Mono, number: u32, input: Input, out: &mut Outbox) {
        let (prompt, next) = (self.prompt_tokens(), FOLLOWERS_FROM + self.following.rounds);
        let round = (self.following.follower.as_mut()).and_then(|it| it.round.as_mut());
        let Some(round) = round.filter(|it| it.attempt.number == number) else {
            if let Input::Opened { stream, .. } = input {
                out.tell(Message::Stream(stream, stream::Command::Cancel));
            } else if let Input::Routed {
                choice: Ok(choice), ..
            } = input
                && number == next
            {
                self.on_standby_found(now, *choice, out);
            }
            return;
        };
        match input {
            Input::Opened { stream, .. } => drop(round.attempt.open(now, stream, out)),
            Input::Reply(JobReply::End(_)) => self.end_round(now, true, out),
            Input::Reply(JobReply::Refused(_))
            | Input::NotOpened { .. }
            | Input::StreamEnded { .. } => self.end_round(now, false, out),
            Input::Reply(JobReply::Copied(copied)) => {
                round.is_reading = copied.tokens < prompt.saturating_sub(LAG_MAX);
                round.reaches = round.reaches.max(copied.tokens.saturating_sub(prompt));
                self.catch_up(now, out);
            }
            Input::Reply(JobReply::Helpers(it)) => name_helpers(self.seed.request, &it.nodes, out),
            Input::Reply(_) | Input::Sending { .. } => round.silent_at = now + SILENCE_MAX,
            Input::Routed { .. }
            | Input::Helpers { .. }
            | Input::Silent { .. }
            | Input::ClientGone
            | Input::Client(_)
            | Input::Narrow(_)
            | Input::Taken => {}
        }
    }

    fn on_standby_found(&mut self, now: Mono, choice: Choice, out: &mut Outbox) {
        let is_wanted = matches!(&self.phase, Phase::Serving(it, None) if it.keeps.is_some());
        // The request may have moved since the router replied.
        let is_free = self.will_do(now, &choice) && !self.is_stalled_at(choice.via);
        if is_wanted && is_free && self.following.round().is_none() {
            self.following.appoint(choice, Follow::Standby, out);
            self.begin_round(now, out);
        }
    }

    /// Ends the current round, if any. After a failure the follower keeps its earlier progress.
    pub(crate) fn end_round(&mut self, now: Mono, is_done: bool, out: &mut Outbox) {
        let Some(it) = &mut self.following.follower else {
            return;
        };
        let Some(round) = it.round.take() else {
            return;
        };
        if is_done {
            it.has = Some(round.reaches.min(self.log.len()));
        } else {
            round.attempt.cancel(out);
            let (via, is_move) = (it.choice.via, it.role == Follow::Move);
            let wait = if is_move {
                MOVE_RETRY_AFTER
            } else {
                STANDBY_RETRY_AFTER
            };
            let all = &mut self.following;
            all.follower.take_if(|it| it.has.is_none());
            all.failures += u32::from(is_move);
            all.refused.retain(|it| now < it.1);
            all.refused.push((via, now + wait));
        }
        match self.phase {
            Phase::Done => self.stop(out),
            Phase::Serving(..) if is_done => self.catch_up(now, out),
            Phase::Serving(..) | Phase::Routing(_) => {}
        }
    }
}

/// Prefilling eight tokens costs about two decode steps.
const LAG_MAX: u32 = 8;
/// Smaller batches prefill barely faster than they decode.
const BATCH_MIN: u32 = 16;
/// A standby lags by at most one part in this many of the conversation, so a takeover costs about
/// 1% of a full prefill.
const BATCHES: u32 = 256;
/// The minimum interval between a standby's rounds.
const ROUND_EVERY: Micros = Micros::from_secs(1);
/// Each round resends the prompt. Adding one interval per this many bytes keeps the asker's upload
/// under 1 Mbit/s.
const ROUND_BYTES: u64 = 100_000;
/// A standby that refused is usually busy with an answer or at its limit.
const STANDBY_RETRY_AFTER: Micros = Micros::from_secs(15);
/// Longer than the second between handover requests, so that another provider is tried next.
const MOVE_RETRY_AFTER: Micros = Micros::from_millis(1_500);
/// After this many failed rounds, an answer migrates without its cache.
const FAILURES_MAX: u32 = 3;
/// Long enough to copy the largest caches over a gigabit network.
const LINGER_MAX: Micros = Micros::from_secs(60);
