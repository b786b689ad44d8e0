//! The choice of a helper for one model, and the watch over it.
//!
//! There is one helper at a time, in these phases:
//!
//! ```text
//! Asking ─Offer─▶ Measuring ─Echo─▶ Loading ─Loaded─▶ Ready
//!    └──────── once there is a plan ────▲
//! ```
//!
//! In each phase a helper is lost if it refuses, sends a frame out of turn, or is silent for four
//! seconds. The waiting call goes to the next helper as it is. That one has read nothing and
//! replies `Behind`, so the engine replays the sequences. The engine gets the rows of a call only
//! when they are complete, so it never notices which helper has computed them.

mod loss;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod world;

pub(crate) use loss::Loss;

use crate::candidates::Candidate;
use kernel::sometimes;
use loss::{FETCH_AFTER, RETRY_LATER};
use messages::splitter::{Computed, Model, Plan, Planned};
use messages::wire::stage::{Ask, Call, FromHelper, Offer, PIECE_BYTES, Reply, Stage, ToHelper};
use messages::{Digest, Label, Micros, Mono, NodeId};
use serde::{Deserialize, Serialize};
use split::{ALIVE_EVERY, Planner, Shortage, size, state_cache};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Input {
    /// These computers may be asked now, the preferred ones first.
    Candidates(Vec<Candidate>),
    /// Only these computers may help, connected or not. Any other helper is dropped.
    Allowed(BTreeSet<NodeId>),
    /// Why none of the user's names stands for a computer; `None` once one does.
    Unresolved(Option<String>),
    /// The owner has so many bytes of memory now. It counts until there is a plan.
    Room(u64),
    /// The helper has sent a frame.
    Frame(FromHelper),
    /// The helper is lost for a reason that no frame shows.
    Lost(Loss),
    /// The owner's engine waits for the reply to this.
    Call(Call),
    /// The time that [`Search::due`] has named is there.
    Tick,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// Connects to a computer, which is the helper from now on.
    Open(NodeId),
    /// Sends the helper a frame.
    Send(ToHelper),
    /// Has the helper load this stage.
    Load(Stage),
    /// Sends the helper the stage's file from this byte on.
    SendFile(u64),
    /// Ends the connection to the helper, for this reason. No frame of it follows.
    Close(String),
    /// Loads the owner's layers. It comes once.
    Planned(Planned),
    /// A helper has loaded its stage.
    Helped { name: String, digest: Digest },
    /// Gives the engine the reply to its call.
    Reply(Computed),
    /// There is no plan yet, for this reason.
    Waits(String),
    /// Nobody is left, for this reason. The search is over.
    Alone(String),
}

/// Finds a helper for one model, and another one when that is lost.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Search {
    model: Model,
    own: Offer,
    unresolved: Option<String>,
    candidates: Vec<Candidate>,
    /// Why each of the candidates did not help when it was asked last.
    failures: BTreeMap<NodeId, Failure>,
    helper: Option<Helper>,
    /// The call that the engine waits for.
    call: Option<Call>,
    /// Since when no helper has been of use.
    alone_since: Option<Mono>,
    /// The reason that was given last for having no plan.
    waits: Option<String>,
    /// The time of the last step.
    now: Mono,
}

#[derive(Debug, Serialize, Deserialize)]
struct Failure {
    name: String,
    loss: Loss,
    at: Mono,
    /// When it may be asked again.
    until: Mono,
}

#[derive(Debug, Serialize, Deserialize)]
struct Helper {
    who: Candidate,
    phase: Phase,
    heard: Mono,
    told: Mono,
    /// When it was sent the question that it has not answered.
    asked: Mono,
}

#[derive(Debug, Serialize, Deserialize)]
enum Phase {
    Asking,
    /// With the times of the echoes so far.
    Measuring(Offer, Vec<Micros>),
    /// Whether it has asked for the file.
    Loading(bool),
    /// With the rows of the call so far.
    Ready(Vec<u8>),
}

impl Search {
    /// A search by an owner that has this much itself.
    pub(crate) const fn new(now: Mono, model: Model, own: Offer) -> Self {
        Self {
            model,
            own,
            unresolved: None,
            candidates: Vec::new(),
            failures: BTreeMap::new(),
            helper: None,
            call: None,
            alone_since: Some(now),
            waits: None,
            now,
        }
    }

    pub(crate) const fn model(&self) -> &Model {
        &self.model
    }

    pub(crate) fn is_helped(&self) -> bool {
        let is_ready = |helper: &Helper| matches!(helper.phase, Phase::Ready(_));
        self.helper.as_ref().is_some_and(is_ready)
    }

    pub(crate) fn handle(&mut self, now: Mono, input: Input) -> Vec<Effect> {
        self.now = now;
        let mut out = Vec::new();
        let outcome = self.on_input(input, &mut out);
        if let Err(loss) = outcome {
            self.lose(loss, &mut out);
        }
        if self.model.has_served && self.alone() >= PAUSE_MAX {
            let name = self.helper_name();
            let why = format!("it needs a helper: {name} is still getting its part");
            out.push(Effect::Alone(why));
        } else if self.helper.is_none() {
            self.find(&mut out);
        }
        out
    }

    /// When a `Tick` changes something next.
    pub(crate) fn due(&self) -> Option<Mono> {
        let after = |wait| self.alone_since.map(|since| since + wait);
        let give_up = after(PAUSE_MAX).filter(|_| self.model.has_served);
        if let Some(helper) = &self.helper {
            let limit = self.answer_limit(helper).map(|most| helper.asked + most);
            let always = [helper.heard + SILENCE_MAX, helper.told + ALIVE_EVERY];
            return always.into_iter().chain(limit).chain(give_up).min();
        }
        let waits = [SILENCE_MAX, NAMED_FIRST, ALONE_MAX].map(after);
        // The reason of a computer that has left is shown until the second of these times.
        let retries = (self.failures.values()).flat_map(|it| [it.until, it.at + RETRY_LATER]);
        let all = waits.into_iter().flatten().chain(retries).chain(give_up);
        all.filter(|at| *at > self.now).min()
    }

    fn on_input(&mut self, input: Input, out: &mut Vec<Effect>) -> Result<(), Loss> {
        match input {
            Input::Candidates(candidates) => self.set_candidates(candidates),
            Input::Allowed(allowed) => {
                let is_out = (self.helper.iter()).any(|it| !allowed.contains(&it.who.node));
                if is_out {
                    return Err(Loss::NotAllowed);
                }
            }
            Input::Unresolved(why) => self.unresolved = why,
            Input::Room(room) => self.own.room = room,
            Input::Frame(frame) => return self.on_frame(frame, out),
            Input::Lost(loss) => return Err(loss),
            Input::Call(call) => {
                self.call = Some(call);
                self.send_call(out);
            }
            Input::Tick => return self.watch(out),
        }
        Ok(())
    }

    /// The reasons of computers that have left are of use for a while. One that has come back is
    /// worth asking at once.
    fn set_candidates(&mut self, candidates: Vec<Candidate>) {
        let has = |all: &[Candidate], node: NodeId| all.iter().any(|it| it.node == node);
        let (before, now) = (
            std::mem::replace(&mut self.candidates, candidates),
            self.now,
        );
        self.failures.retain(|node, failure| {
            if has(&self.candidates, *node) {
                has(&before, *node) || failure.loss == Loss::Deferred
            } else {
                now.since(failure.at) < RETRY_LATER
            }
        });
        if let Some(helper) = &mut self.helper
            && let Some(who) = (self.candidates.iter()).find(|it| it.node == helper.who.node)
        {
            helper.who.clone_from(who);
        }
    }

    /// For how long no helper has been of use.
    fn alone(&self) -> Micros {
        self.now.since(self.alone_since.unwrap_or(self.now))
    }

    fn helper_name(&self) -> &str {
        self.helper.as_ref().map_or("", |helper| &helper.who.name)
    }

    /// How long the helper may take for what it was asked last.
    const fn answer_limit(&self, helper: &Helper) -> Option<Micros> {
        match helper.phase {
            Phase::Loading(_) => Some(LOAD_MAX),
            Phase::Ready(_) if self.call.is_none() => None,
            Phase::Asking | Phase::Measuring(..) | Phase::Ready(_) => Some(ANSWER_MAX),
        }
    }

    fn watch(&mut self, out: &mut Vec<Effect>) -> Result<(), Loss> {
        let (now, most) = (self.now, self.helper.as_ref());
        let most = most.and_then(|helper| self.answer_limit(helper));
        let Some(helper) = &mut self.helper else {
            return Ok(());
        };
        if now.since(helper.told) >= STALLED {
            helper.heard = now;
        }
        if now.since(helper.heard) >= SILENCE_MAX {
            sometimes!(true, "splitter: a helper falls silent");
            return Err(Loss::Silent);
        }
        if most.is_some_and(|most| now.since(helper.asked) >= most) {
            return Err(Loss::Slow);
        }
        if now.since(helper.told) >= ALIVE_EVERY {
            helper.told = now;
            out.push(Effect::Send(ToHelper::Alive));
        }
        Ok(())
    }

    fn on_frame(&mut self, frame: FromHelper, out: &mut Vec<Effect>) -> Result<(), Loss> {
        // The lost helper may be back in a moment, and another one may have the file.
        let is_early = self.model.has_served && self.alone() < FETCH_AFTER;
        let Some(helper) = &mut self.helper else {
            return Ok(());
        };
        helper.heard = self.now;
        match (frame, &mut helper.phase) {
            (FromHelper::Alive, _) => Ok(()),
            (FromHelper::Refused(why), _) => Err(Loss::Refused(why.to_string())),
            (FromHelper::NotLent(_), _) => Err(Loss::NotLent),
            (FromHelper::Offer(offer), Phase::Asking) => match self.model.plan {
                Some(plan) => self.load(plan, offer, out),
                None => self.measure(offer, Vec::new(), out),
            },
            (FromHelper::Echo(_), Phase::Measuring(offer, trips)) => {
                trips.push(self.now.since(helper.asked));
                let (offer, trips) = (*offer, std::mem::take(trips));
                self.measure(offer, trips, out)
            }
            (FromHelper::Fetch(_), _) if !helper.who.may_fetch => Err(Loss::NotShared),
            (FromHelper::Fetch(_), _) if is_early => Err(Loss::Deferred),
            (FromHelper::Fetch(from), Phase::Loading(fetches @ false)) => {
                *fetches = true;
                out.push(Effect::SendFile(from));
                Ok(())
            }
            (FromHelper::Loaded(digest), Phase::Loading(_)) => {
                sometimes!(
                    self.call.is_some(),
                    "splitter: a helper takes an answer over"
                );
                helper.phase = Phase::Ready(Vec::new());
                let name = helper.who.name.clone();
                out.push(Effect::Helped { name, digest });
                // With a call, it is of use once it has replied.
                self.alone_since = self.alone_since.filter(|_| self.call.is_some());
                self.model.has_served |= self.alone_since.is_none();
                self.send_call(out);
                Ok(())
            }
            (FromHelper::Reply(reply), Phase::Ready(rows)) => {
                let call = self.call.as_ref().ok_or(Loss::OutOfTurn)?;
                if let Some(end) = gather(rows, reply, call, self.model.costs.width)? {
                    (self.call, self.alone_since, self.model.has_served) = (None, None, true);
                    let rows = std::mem::take(rows).into();
                    out.push(Effect::Reply(Computed { rows, end }));
                }
                Ok(())
            }
            _ => Err(Loss::OutOfTurn),
        }
    }

    /// Has a row sent over the path a few times, and then plans with the fastest time.
    fn measure(
        &mut self,
        offer: Offer,
        trips: Vec<Micros>,
        out: &mut Vec<Effect>,
    ) -> Result<(), Loss> {
        let costs = &self.model.costs;
        if trips.len() < ECHOES {
            let row = costs.width.saturating_mul(4).min(PIECE_BYTES as u32);
            let echo = Effect::Send(ToHelper::Echo(row));
            self.ask(Phase::Measuring(offer, trips), echo, out);
            return Ok(());
        }
        let trip = trips.into_iter().min().unwrap_or_default();
        let plan = Planner(costs).plan(self.model.requirements, self.own, offer, trip);
        let plan = plan.map_err(|shortage| match shortage {
            Shortage::Helper(needed) => Loss::HelperTooSmall {
                room: offer.room,
                needed,
            },
            Shortage::Owner(needed) => Loss::OwnerTooSmall {
                room: self.own.room,
                needed,
            },
        })?;
        self.model.plan = Some(plan);
        out.push(Effect::Planned(Planned {
            plan,
            state_cache: state_cache(self.own, plan.owner),
            text: self.describe(plan, offer, trip),
        }));
        self.load(plan, offer, out)
    }

    fn describe(&self, plan: Plan, offer: Offer, trip: Micros) -> String {
        let (name, all) = (self.helper_name(), self.model.costs.layers.len());
        let (cut, context) = (plan.stage.layers, plan.stage.context);
        let [theirs, lent, own, room] =
            [plan.helper, offer.room, plan.owner, self.own.room].map(size);
        let tenths = 10_000_000 / plan.token.0.max(1);
        format!(
            "layers 1 to {cut} on {name} ({theirs} of {lent}), {} to {all} here ({own} of {room}), \
             context {context}; expect {}.{} tokens/s, with {:.1} ms of each on the way",
            cut + 1,
            tenths / 10,
            tenths % 10,
            trip.0 as f64 / 1e3,
        )
    }

    fn load(&mut self, plan: Plan, offer: Offer, out: &mut Vec<Effect>) -> Result<(), Loss> {
        let needed = Planner(&self.model.costs).helper(plan.stage, offer.is_gpu);
        if needed > offer.room {
            let room = offer.room;
            return Err(Loss::HelperTooSmall { room, needed });
        }
        let lengths = &self.model.stage_bytes;
        let bytes = lengths.get((plan.stage.layers as usize).wrapping_sub(1));
        let stage = Stage {
            bytes: bytes.copied().unwrap_or(0),
            ..plan.stage
        };
        self.ask(Phase::Loading(false), Effect::Load(stage), out);
        Ok(())
    }

    fn send_call(&mut self, out: &mut Vec<Effect>) {
        if let Some(call) = self.call.as_ref().filter(|_| self.is_helped()) {
            let call = Effect::Send(ToHelper::Call(call.clone()));
            self.ask(Phase::Ready(Vec::new()), call, out);
        }
    }

    fn ask(&mut self, phase: Phase, question: Effect, out: &mut Vec<Effect>) {
        if let Some(helper) = &mut self.helper {
            (helper.phase, helper.asked, helper.told) = (phase, self.now, self.now);
            out.push(question);
        }
    }

    fn lose(&mut self, loss: Loss, out: &mut Vec<Effect>) {
        let Some(Helper { who, phase, .. }) = self.helper.take() else {
            return;
        };
        out.push(Effect::Close(format!("{}: {loss}", who.name)));
        if self.alone_since.is_none() {
            // What others said while this one helped may have changed.
            self.failures.clear();
            self.alone_since = Some(self.now);
        }
        let is_wanted = who.is_named || loss == Loss::Deferred || matches!(phase, Phase::Ready(_));
        let failure = Failure {
            name: who.name,
            at: self.now,
            until: self.now + if is_wanted { loss.rest() } else { RETRY_LATER },
            loss,
        };
        self.failures.insert(who.node, failure);
    }

    /// Asks the next candidate: one that has not failed, or the one that did so longest ago.
    fn find(&mut self, out: &mut Vec<Effect>) {
        let (now, alone, has_plan) = (self.now, self.alone(), self.model.plan.is_some());
        let is_over = has_plan && alone >= ALONE_MAX;
        let failure = |who: &Candidate| self.failures.get(&who.node);
        let is_rested = |it: &Failure| match is_over {
            true => it.loss == Loss::Deferred,
            false => it.until <= now,
        };
        let candidates = self.candidates.iter().filter(|who| {
            let has_turn = who.is_named || has_plan || alone >= NAMED_FIRST;
            has_turn && failure(who).is_none_or(is_rested)
        });
        let next = candidates.min_by_key(|who| (failure(who).map(|it| it.at), !who.is_named));
        if let Some(who) = next.cloned() {
            let ask = Ask {
                model: self.model.id,
                name: Label::truncated(&self.model.name),
                sample: (!has_plan).then_some(self.model.sample),
            };
            out.extend([Effect::Open(who.node), Effect::Send(ToHelper::Ask(ask))]);
            self.helper = Some(Helper {
                who,
                phase: Phase::Asking,
                heard: now,
                told: now,
                asked: now,
            });
        } else if is_over {
            sometimes!(true, "splitter: no helper is left");
            out.push(Effect::Alone(self.why_alone()));
        } else if !has_plan && (alone >= SILENCE_MAX || !self.failures.is_empty()) {
            let why = self.why_alone();
            if self.waits.as_ref() != Some(&why) {
                self.waits = Some(why.clone());
                out.push(Effect::Waits(why));
            }
        }
    }

    /// The reasons of the computers that the user has named, or that lend memory.
    fn why_alone(&self) -> String {
        let candidate = |node: &NodeId| self.candidates.iter().find(|it| it.node == *node);
        let is_shown = |(node, failure): &(&NodeId, &Failure)| match candidate(node) {
            Some(who) => who.is_named || failure.loss != Loss::NotLent,
            None => failure.loss != Loss::NotLent && self.now.since(failure.at) < RETRY_LATER,
        };
        let shown = self.failures.iter().filter(is_shown);
        let mut reasons = Vec::from_iter(shown.map(|(_, it)| format!("{}: {}", it.name, it.loss)));
        if reasons.is_empty() {
            let absent = || format!("{} is not connected", self.model.with.join(" or "));
            reasons.push(self.unresolved.clone().unwrap_or_else(absent));
        }
        format!("it needs a helper: {}", reasons.join("; "))
    }
}

/// Adds a part of a reply to its rows. Returns the last part, once the rows are complete and fit to
/// be computed with.
fn gather(rows: &mut Vec<u8>, part: Reply, call: &Call, width: u32) -> Result<Option<Reply>, Loss> {
    let tokens = if call.is_replay { 0 } else { call.tokens.len() };
    let expected = tokens.saturating_mul(width as usize).saturating_mul(4);
    match part {
        Reply::Rows(bytes) if rows.len() + bytes.len() <= expected => {
            rows.extend_from_slice(&bytes);
            Ok(None)
        }
        Reply::Done if rows.len() == expected => {
            let (numbers, _) = rows.as_chunks();
            if !numbers.iter().all(|it| f32::from_le_bytes(*it).is_finite()) {
                return Err(Loss::NotFinite);
            }
            Ok(Some(part))
        }
        Reply::Behind(_) | Reply::Full if rows.is_empty() => Ok(Some(part)),
        Reply::Rows(_) | Reply::Done | Reply::Behind(_) | Reply::Full => Err(Loss::WrongRows),
    }
}

/// A helper that sends nothing for this long is lost: longer than a wireless network stalls, and
/// shorter than people wait for the next word.
const SILENCE_MAX: Micros = Micros::from_secs(4);
/// A sign of life that is this late means that this computer has stood still. The helper's frames
/// may be waiting behind the tick.
const STALLED: Micros = Micros::from_secs(2);
/// How long a living helper may take for an answer: it reads a file of 100 GB for its digest, or an
/// old processor reads a batch.
const ANSWER_MAX: Micros = Micros::from_secs(900);
/// How long it may take to get and load its stage: 40 GB at 10 Mbit/s. It goes on where it was cut.
const LOAD_MAX: Micros = Micros::from_secs(9 * 3_600);
/// How long answers wait for a lost helper to come back, once all others have been asked.
const ALONE_MAX: Micros = Micros::from_secs(10);
/// How long they wait for a helper that gets ready: it reads 20 GB from a disk or a cable. After
/// that they go on at other providers, and the model loads from the beginning.
const PAUSE_MAX: Micros = Micros::from_secs(300);
/// How long the named computers have to connect before others are asked.
const NAMED_FIRST: Micros = Micros::from_secs(10);
/// The first packets of a connection are slower than later ones.
const ECHOES: usize = 6;
