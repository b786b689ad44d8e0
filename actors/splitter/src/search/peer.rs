//! Protocol state for one helper or candidate.
//!
//! ```text
//! Asking ─Offer─▶ Measuring ─Echo─▶ Offered ─it gets a stage─▶ Loading ─Loaded─▶ Ready
//!    └──────── once there is a plan ────▲
//! ```
//!
//! In any phase, the peer is lost if it refuses, sends an unexpected frame or goes silent.

use super::loss::RETRY_LATER;
use super::{Effect, Loss};
use crate::candidates::Candidate;
use kernel::sometimes;
use messages::splitter::Model;
use messages::wire::stage::{FromHelper, Offer, PIECE_BYTES, Reply, Stage, ToHelper};
use messages::{Digest, Micros, Mono};
use serde::{Deserialize, Serialize};
use split::{ALIVE_EVERY, Helper, Planner};

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Peer {
    pub(super) who: Candidate,
    pub(super) stage: Option<Stage>,
    /// Whether this helper has been silent for long enough to be replaced.
    pub(super) is_suspect: bool,
    pub(super) heard: Mono,
    /// When its stage was assigned.
    pub(super) assigned: Mono,
    phase: Phase,
    offer: Offer,
    /// The shortest measured round trip for one row.
    trip: Micros,
    told: Mono,
    /// When the outstanding request was sent.
    asked: Option<Mono>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Phase {
    Asking,
    /// Holds the number of echoes received.
    Measuring(u32),
    /// Holds the time of the offer.
    Offered(Mono),
    Loading(File),
    Ready(Digest),
}

/// Transfer state of the stage file during loading.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum File {
    NotAskedFor,
    /// Requested from this offset.
    AskedFor(u64),
    Sent,
}

/// The outcome of a frame, for the search to act on.
pub(super) enum PeerEvent {
    None,
    Offer,
    /// The peer does not have its stage file.
    Fetch,
    Reply(Reply),
}

impl Peer {
    /// A computer that has just been sent `Ask`.
    pub(super) fn new(now: Mono, who: Candidate, stage: Option<Stage>) -> Self {
        Self {
            who,
            stage,
            is_suspect: false,
            heard: now,
            assigned: now,
            phase: Phase::Asking,
            offer: Offer::default(),
            trip: Micros::ZERO,
            told: now,
            asked: Some(now),
        }
    }

    /// Whether its offer is still outstanding.
    pub(super) const fn is_pending(&self) -> bool {
        matches!(self.phase, Phase::Asking | Phase::Measuring(_))
    }

    /// Whether it has made an offer but has no stage.
    pub(super) const fn is_spare(&self) -> bool {
        matches!(self.phase, Phase::Offered(_))
    }

    pub(super) const fn is_fetching(&self) -> bool {
        matches!(self.phase, Phase::Loading(File::AskedFor(_) | File::Sent))
    }

    /// Its compute digest, once its stage is loaded.
    pub(super) const fn digest(&self) -> Option<Digest> {
        match self.phase {
            Phase::Ready(digest) => Some(digest),
            Phase::Asking | Phase::Measuring(_) | Phase::Offered(_) | Phase::Loading(_) => None,
        }
    }

    /// Its resources, as input to the planner.
    pub(super) fn terms(&self) -> Helper {
        let (mut offer, trip) = (self.offer, self.trip);
        if let Some(Stage { span, .. }) = self.stage.filter(|_| self.digest().is_some()) {
            offer.holdings.fetched = Some(span);
        }
        Helper { offer, trip }
    }

    pub(super) fn due(&self) -> Mono {
        let suspect = (self.may_be_suspected()).then_some(self.heard + SUSPECT_AFTER);
        let limit = self.asked.map(|asked| asked + self.answer_limit());
        let always = (self.heard + SILENCE_MAX).min(self.told + ALIVE_EVERY);
        suspect.into_iter().chain(limit).fold(always, Mono::min)
    }

    const fn may_be_suspected(&self) -> bool {
        self.digest().is_some() && !self.is_suspect
    }

    const fn answer_limit(&self) -> Micros {
        match self.phase {
            Phase::Loading(_) => LOAD_MAX,
            Phase::Asking | Phase::Measuring(_) | Phase::Offered(_) | Phase::Ready(_) => ANSWER_MAX,
        }
    }

    /// Checks timeouts and sends a heartbeat if due. Returns true if it just became suspect.
    pub(super) fn watch(&mut self, now: Mono, out: &mut Vec<Effect>) -> Result<bool, Loss> {
        if now.since(self.told) >= STALLED {
            self.heard = now;
        }
        if now.since(self.heard) >= SILENCE_MAX {
            sometimes!(true, "splitter: a helper falls silent");
            return Err(Loss::Silent);
        }
        if (self.asked).is_some_and(|asked| now.since(asked) >= self.answer_limit()) {
            return Err(Loss::Slow);
        }
        if matches!(self.phase, Phase::Offered(since) if now.since(since) >= RETRY_LATER) {
            return Err(Loss::Outdated);
        }
        if now.since(self.told) >= ALIVE_EVERY {
            self.told = now;
            out.push(Effect::Send(self.who.node, vec![ToHelper::Alive]));
        }
        let is_new = self.may_be_suspected() && now.since(self.heard) >= SUSPECT_AFTER;
        self.is_suspect |= is_new;
        Ok(is_new)
    }

    pub(super) fn on_frame(
        &mut self,
        now: Mono,
        frame: FromHelper,
        model: &Model,
        out: &mut Vec<Effect>,
    ) -> Result<PeerEvent, Loss> {
        (self.heard, self.is_suspect) = (now, false);
        match (frame, self.phase) {
            (FromHelper::Alive, _) => {}
            (FromHelper::Refused(why), _) => return Err(Loss::Refused(why.to_string())),
            (FromHelper::NotLent(_), _) => return Err(Loss::NotLent),
            (FromHelper::Offer(offer), Phase::Asking) => {
                self.offer = offer;
                return self.measure(now, 0, model, out);
            }
            (FromHelper::Echo(_), Phase::Measuring(echoes)) => {
                let trip = now.since(self.asked.unwrap_or(now));
                self.trip = if echoes == 0 {
                    trip
                } else {
                    trip.min(self.trip)
                };
                return self.measure(now, echoes + 1, model, out);
            }
            (FromHelper::Fetch(from), Phase::Loading(File::NotAskedFor)) => {
                self.phase = Phase::Loading(File::AskedFor(from));
                return Ok(PeerEvent::Fetch);
            }
            (FromHelper::Loaded(digest), Phase::Loading(_)) => {
                (self.phase, self.asked) = (Phase::Ready(digest), None);
            }
            (FromHelper::Reply(reply), Phase::Ready(_)) => return Ok(PeerEvent::Reply(reply)),
            _ => return Err(Loss::OutOfTurn),
        }
        Ok(PeerEvent::None)
    }

    /// Measures the round trip with a few row-sized echoes, unless a plan already exists.
    fn measure(
        &mut self,
        now: Mono,
        echoes: u32,
        model: &Model,
        out: &mut Vec<Effect>,
    ) -> Result<PeerEvent, Loss> {
        if echoes < ECHOES && model.plan.is_none() {
            let row = model.costs.width.saturating_mul(4).min(PIECE_BYTES as u32);
            self.phase = Phase::Measuring(echoes);
            self.ask(now, vec![ToHelper::Echo(row)], out);
            return Ok(PeerEvent::None);
        }
        (self.phase, self.asked) = (Phase::Offered(now), None);
        let Some(stage) = self.stage else {
            return Ok(PeerEvent::Offer);
        };
        let needed = Planner(&model.costs).helper(stage, self.offer.is_gpu);
        if needed > self.offer.room {
            let room = self.offer.room;
            return Err(Loss::HelperTooSmall { room, needed });
        }
        self.load(now, stage, out);
        Ok(PeerEvent::None)
    }

    pub(super) fn load(&mut self, now: Mono, stage: Stage, out: &mut Vec<Effect>) {
        (self.stage, self.phase) = (Some(stage), Phase::Loading(File::NotAskedFor));
        (self.asked, self.assigned) = (Some(now), now);
        out.push(Effect::Load(self.who.node, stage));
    }

    /// Sends the stage file if it was requested.
    pub(super) fn send_file(&mut self, out: &mut Vec<Effect>) {
        if let Phase::Loading(File::AskedFor(from)) = self.phase {
            self.phase = Phase::Loading(File::Sent);
            out.push(Effect::SendFile(self.who.node, from));
        }
    }

    pub(super) fn ask(&mut self, now: Mono, frames: Vec<ToHelper>, out: &mut Vec<Effect>) {
        (self.asked, self.told) = (Some(now), now);
        out.push(Effect::Send(self.who.node, frames));
    }

    pub(super) const fn on_answered(&mut self) {
        self.asked = None;
    }
}

/// A helper that misses four heartbeats is replaced if another computer can take its stage.
pub(super) const SUSPECT_AFTER: Micros = Micros::from_secs(2);
/// A peer silent for this long is always dropped. Longer than a typical Wi-Fi stall.
pub(super) const SILENCE_MAX: Micros = Micros::from_secs(4);
/// A heartbeat sent this late means that this computer stalled, so the helper's frames may be
/// queued behind the tick.
const STALLED: Micros = Micros::from_millis(1_500);
/// Reply timeout for a live helper: enough to hash a 100 GB file or prefill a batch on an old CPU.
const ANSWER_MAX: Micros = Micros::from_secs(900);
/// Timeout for fetching and loading a stage: 40 GB at 10 Mbit/s. Interrupted transfers resume.
const LOAD_MAX: Micros = Micros::from_secs(9 * 3_600);
/// Several samples are needed because a connection's first packets are slower.
const ECHOES: u32 = 6;
