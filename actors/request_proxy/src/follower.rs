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

use crate::answer::Answer;
use crate::attempt::{Attempt, SILENCE_MAX};
use crate::request::Request;
use crate::witnesses::{Witnesses, name_helpers};
use kernel::{Deadline, Outbox};
use messages::ports::stream;
use messages::request_proxy::{FOLLOWERS_FROM, Input};
use messages::router::{CacheLocation, Choice, Via};
use messages::wire::JobReply;
use messages::wire::cache::{Follow, TOKENS_MIN, Transfer};
use messages::{Message, Micros, Mono, RequestId};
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

/// The next step of a migration.
#[derive(Debug)]
pub(crate) enum Migration {
    Wait,
    BeginRound,
    /// With whether the follower has caught up.
    HandOver(Box<Choice>, bool),
}

/// What an input for a follower job means to its request.
#[derive(Debug)]
pub(crate) enum Event {
    StandbyFound(Box<Choice>),
    /// The copy has ended, and the round goes on.
    Copied,
    /// With whether it has succeeded.
    RoundOver(bool),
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
    pub(crate) fn appoint(&mut self, choice: Choice, role: Follow, out: &mut Outbox) {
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

    pub(crate) fn has_round(&self) -> bool {
        self.round().is_some()
    }

    /// Whether an answer still migrates with its cache.
    pub(crate) const fn may_copy(&self) -> bool {
        self.failures < FAILURES_MAX
    }

    /// Providers whose rounds have failed recently.
    pub(crate) fn excluded(&self, now: Mono) -> impl Iterator<Item = Via> {
        (self.refused.iter().filter(move |it| now < it.1)).map(|it| it.0)
    }

    /// Returns the number of a query for a standby, if there is none or it is a batch behind. The
    /// log has `logged` tokens, and the conversation `length`.
    pub(crate) fn seek_standby(
        &mut self,
        now: Mono,
        attempt: &Attempt,
        logged: u32,
        length: u32,
    ) -> Option<u32> {
        // A local provider needs no standby: if this computer dies, so does the request.
        let is_wanted = attempt.keeps.is_some() && matches!(attempt.via, Via::Peer(..));
        if !is_wanted || now < self.not_before || self.has_round() || attempt.is_asked_to_move() {
            return None;
        }
        let has = self.follower.as_ref().and_then(|it| it.has);
        if has.is_some_and(|has| logged < has + BATCH_MIN.max(length / BATCHES)) {
            return None;
        }
        self.not_before = now + ROUND_EVERY;
        Some(FOLLOWERS_FROM + self.rounds)
    }

    /// How a migration goes on when the log has so many tokens.
    pub(crate) fn migration(&self, logged: u32) -> Migration {
        let Some(it) = self.follower.as_ref().filter(|it| it.role == Follow::Move) else {
            return Migration::Wait;
        };
        let lag = it.has.map(|has| logged.saturating_sub(has));
        // A follower that prefills no faster than the provider decodes would never catch up.
        let is_stuck = lag
            .zip(it.lag)
            .is_some_and(|(lag, last)| lag > last - last / 4);
        let is_close = is_stuck || lag.is_some_and(|lag| lag <= LAG_MAX);
        match &it.round {
            Some(round) if !round.is_reading => Migration::Wait,
            None if !is_close => Migration::BeginRound,
            Some(_) | None => Migration::HandOver(it.choice.clone().into(), is_close),
        }
    }

    /// Sends the follower a job, and lets it copy the provider's cache if it is far behind.
    pub(crate) fn begin_round(
        &mut self,
        now: Mono,
        kept: Option<CacheLocation>,
        (request, answer, witnesses): (&mut Request, &mut Answer, &mut Witnesses),
        out: &mut Outbox,
    ) {
        let Some(it) = &mut self.follower else {
            return;
        };
        let reaches = answer.log().len();
        let lag = it.has.map(|has| reaches.saturating_sub(has));
        it.lag = lag.filter(|_| it.role == Follow::Move);
        let kept = kept.filter(|_| lag.is_none_or(|lag| lag >= TOKENS_MIN));
        let source = kept.and_then(|kept| request.permit(kept, &it.choice, out));
        if source.is_some() {
            answer.on_cache_moved();
        }
        let mut job = request.job(&it.choice, answer, FOLLOWERS_FROM + self.rounds);
        let follow = Some(it.role);
        job.options.transfer = Transfer { follow, source };
        self.rounds += 1;
        let bytes = (job.prompt.len() + job.options.media.length()) as u64;
        self.not_before = now + ROUND_EVERY.times(1 + bytes / ROUND_BYTES);
        witnesses.on_follower(request.id(), it.choice.via.node(), out);
        let waits = (0, request.seed().silence);
        it.round = Some(Round {
            attempt: Attempt::begin(now, it.choice.clone(), job, waits, out),
            reaches,
            is_reading: false,
            silent_at: now + SILENCE_MAX,
            ends_at: None,
        });
    }

    /// Handles an input for the follower job with this attempt number. The prompt has so many
    /// tokens.
    pub(crate) fn on_input(
        &mut self,
        now: Mono,
        (number, input): (u32, Input),
        (request, prompt): (RequestId, u32),
        out: &mut Outbox,
    ) -> Option<Event> {
        let round = self.follower.as_mut().and_then(|it| it.round.as_mut());
        let Some(round) = round.filter(|it| it.attempt.number == number) else {
            if let Input::Opened { stream, .. } = input {
                out.tell(Message::Stream(stream, stream::Command::Cancel));
            } else if let Input::Routed { choice, .. } = input
                && number == FOLLOWERS_FROM + self.rounds
            {
                return choice.ok().map(Event::StandbyFound);
            }
            return None;
        };
        match input {
            Input::Opened { stream, .. } => drop(round.attempt.open(now, stream, out)),
            Input::Reply(JobReply::End(_)) => return Some(Event::RoundOver(true)),
            Input::Reply(JobReply::Refused(_))
            | Input::NotOpened { .. }
            | Input::StreamEnded { .. } => return Some(Event::RoundOver(false)),
            Input::Reply(JobReply::Copied(copied)) => {
                round.is_reading = copied.tokens < prompt.saturating_sub(LAG_MAX);
                round.reaches = round.reaches.max(copied.tokens.saturating_sub(prompt));
                return Some(Event::Copied);
            }
            Input::Reply(JobReply::Helpers(it)) => name_helpers(request, &it.nodes, out),
            Input::Reply(_) | Input::Sending { .. } => round.silent_at = now + SILENCE_MAX,
            Input::Routed { .. }
            | Input::Helpers { .. }
            | Input::Silent { .. }
            | Input::ClientGone
            | Input::Client(_)
            | Input::Narrow(_)
            | Input::Taken => {}
        }
        None
    }

    /// Ends the current round, if any. After a failure the follower keeps its earlier progress.
    pub(crate) fn end_round(&mut self, now: Mono, is_done: bool, logged: u32, out: &mut Outbox) {
        let Some(it) = &mut self.follower else {
            return;
        };
        let Some(round) = it.round.take() else {
            return;
        };
        if is_done {
            it.has = Some(round.reaches.min(logged));
            return;
        }
        round.attempt.cancel(out);
        let (via, is_move) = (it.choice.via, it.role == Follow::Move);
        let wait = if is_move {
            MOVE_RETRY_AFTER
        } else {
            STANDBY_RETRY_AFTER
        };
        self.follower.take_if(|it| it.has.is_none());
        self.failures += u32::from(is_move);
        self.refused.retain(|it| now < it.1);
        self.refused.push((via, now + wait));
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
