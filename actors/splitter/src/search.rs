//! The helpers of one model: who is asked, who gets which layers, and when one is given up.
//!
//! While layers lack a helper, it asks up to ten computers at once what they offer (`peer`), and
//! chooses among them (`choice`). Once all stages are loaded it lets the others go, and the
//! engine's passes go through the stages (`pipeline`).
//!
//! After a loss the waiting passes begin again at the first stage. The helpers have then read
//! nothing and reply `Behind`, so the engine replays its sequences. It gets the rows of a pass only
//! when they are complete, so it never notices which helpers have computed them.

mod choice;
mod loss;
mod peer;
mod pipeline;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod world;

pub(crate) use loss::Loss;

use crate::candidates::Candidate;
use kernel::sometimes;
use loss::{RETRY_AT_ONCE, RETRY_LATER};
use messages::splitter::{Computed, Helper, Model, Pass, Planned};
use messages::wire::stage::{Ask, FromHelper, Offer, Span, Stage, ToHelper};
use messages::{Audience, Digest, Label, Micros, Mono, NodeId};
use peer::{News, Peer, SILENCE_MAX};
use pipeline::Pipeline;
use serde::{Deserialize, Serialize};
use split::CANDIDATES_MAX;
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
    /// A computer has sent a frame.
    Frame(NodeId, FromHelper),
    /// A computer is lost for a reason that no frame shows.
    Lost(NodeId, Loss),
    /// The owner's engine waits for the reply to this.
    Pass(Pass),
    /// The time that [`Search::due`] has named is there.
    Tick,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// Connects to a computer.
    Open(NodeId),
    /// Sends it frames.
    Send(NodeId, Vec<ToHelper>),
    /// Has it load this stage.
    Load(NodeId, Stage),
    /// Sends it the stage's file from this byte on.
    SendFile(NodeId, u64),
    /// Ends its connection. No frame of it follows.
    Close(NodeId),
    /// A computer does not help. The text has its name and the reason.
    Lost(String),
    /// Loads the owner's layers. It comes once.
    Planned(Planned),
    /// All helpers have loaded their stages.
    Helped {
        helpers: Vec<Helper>,
        digest: Digest,
    },
    /// Gives the engine the reply to its oldest pass.
    Reply(Computed),
    /// There is no plan yet, for this reason.
    Waits(String),
    /// Nobody is left, for this reason. The search is over.
    Alone(String),
}

/// Finds helpers for one model, and others when one is lost.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Search {
    model: Model,
    own: Offer,
    unresolved: Option<String>,
    candidates: Vec<Candidate>,
    /// Why each of the candidates did not help when it was asked last.
    failures: BTreeMap<NodeId, Failure>,
    /// The computers that it is connected to: helpers, and those that it may choose.
    peers: BTreeMap<NodeId, Peer>,
    pipeline: Pipeline,
    /// Who may get the passes that are waiting.
    audience: Audience,
    /// Since when the helpers have been of no use.
    alone_since: Option<Mono>,
    /// When a helper was last lost that had not just been given its stage.
    gap_since: Mono,
    /// The candidates whose file of the model's name has turned out to be another one.
    lacking: BTreeSet<NodeId>,
    /// No helper fetches a stage before this time: a lost one may be back in a moment.
    fetch_at: Mono,
    /// Since when there is something new to choose from.
    news_since: Option<Mono>,
    /// Why the last offers were not enough.
    shortage: Option<(NodeId, String)>,
    /// The reason that was given last for having no plan.
    waits: Option<String>,
    /// The time of the last step.
    now: Mono,
}

#[derive(Debug, Serialize, Deserialize)]
struct Failure {
    name: String,
    loss: Loss,
    /// Whether it has a stage's file or some of it, which makes it worth asking often.
    has_helped: bool,
    at: Mono,
    /// When it may be asked again.
    until: Mono,
}

impl Search {
    /// A search by an owner that has this much itself.
    pub(crate) fn new(now: Mono, model: Model, own: Offer) -> Self {
        Self {
            pipeline: Pipeline::new(model.costs.width, model.requirements.slots),
            model,
            own,
            audience: Audience::default(),
            unresolved: None,
            candidates: Vec::new(),
            failures: BTreeMap::new(),
            peers: BTreeMap::new(),
            alone_since: Some(now),
            gap_since: now,
            lacking: BTreeSet::new(),
            fetch_at: now,
            news_since: None,
            shortage: None,
            waits: None,
            now,
        }
    }

    pub(crate) const fn model(&self) -> &Model {
        &self.model
    }

    pub(crate) const fn is_helped(&self) -> bool {
        self.pipeline.is_running()
    }

    pub(crate) fn handle(&mut self, now: Mono, input: Input) -> Vec<Effect> {
        self.now = now;
        let mut out = Vec::new();
        self.on_input(input, &mut out);
        if self.model.has_served && self.alone() >= PAUSE_MAX {
            out.push(Effect::Alone(self.why_late()));
            return out;
        }
        if !self.is_settled() {
            self.survey(&mut out);
            self.choose(&mut out);
            // The choice may have made room.
            self.survey(&mut out);
        }
        self.run(&mut out);
        if !self.is_covered() {
            self.report(&mut out);
        }
        out
    }

    /// When a `Tick` changes something next.
    pub(crate) fn due(&self) -> Option<Mono> {
        let after = |wait| self.alone_since.map(|since| since + wait);
        let give_up = after(PAUSE_MAX).filter(|_| self.model.has_served);
        let mut waits = Vec::new();
        if !self.is_settled() {
            waits.extend([SILENCE_MAX, NAMED_FIRST].map(after));
            waits.extend([
                Some(self.gap_since + ALONE_MAX),
                Some(self.fetch_at),
                self.choose_at(),
            ]);
            // The reason of a computer that has left is shown until the second of these times.
            let retries = (self.failures.values()).flat_map(|it| [it.until, it.at + RETRY_LATER]);
            waits.extend(retries.map(Some));
        }
        let waits = waits.into_iter().flatten().filter(|at| *at > self.now);
        let peers = self.peers.values().map(Peer::due);
        peers.chain(waits).chain(give_up).min()
    }

    fn on_input(&mut self, input: Input, out: &mut Vec<Effect>) {
        match input {
            Input::Candidates(candidates) => self.set_candidates(candidates),
            Input::Allowed(allowed) => {
                for node in self.nodes(|peer| !allowed.contains(&peer.who.node)) {
                    self.lose(node, Loss::NotAllowed, out);
                }
            }
            Input::Unresolved(why) => self.unresolved = why,
            Input::Room(room) => {
                self.own.room = room;
                self.note_news();
            }
            Input::Frame(node, frame) => {
                if let Err(loss) = self.on_frame(node, frame, out) {
                    self.lose(node, loss, out);
                }
            }
            Input::Lost(node, loss) => self.lose(node, loss, out),
            Input::Pass(pass) => {
                self.pipeline.add(pass);
                self.audience = self.pipeline.audience();
                for node in self.nodes(|peer| !self.audience.includes(peer.who.node)) {
                    self.lose(node, Loss::NotAllowed, out);
                }
            }
            Input::Tick => self.watch(out),
        }
    }

    /// The reasons of computers that have left are of use for a while. One that has come back is
    /// worth asking at once.
    fn set_candidates(&mut self, candidates: Vec<Candidate>) {
        let has = |all: &[Candidate], node: NodeId| all.iter().any(|it| it.node == node);
        let before = std::mem::replace(&mut self.candidates, candidates);
        self.failures.retain(|node, failure| {
            if has(&self.candidates, *node) {
                has(&before, *node)
            } else {
                self.now.since(failure.at) < RETRY_LATER
            }
        });
        self.lacking.retain(|node| has(&self.candidates, *node));
        for who in &self.candidates {
            if let Some(peer) = self.peers.get_mut(&who.node) {
                peer.who.clone_from(who);
            }
        }
    }

    fn on_frame(
        &mut self,
        node: NodeId,
        frame: FromHelper,
        out: &mut Vec<Effect>,
    ) -> Result<(), Loss> {
        let Some(peer) = self.peers.get_mut(&node) else {
            return Ok(());
        };
        match peer.on_frame(self.now, frame, &self.model, out)? {
            News::None => {}
            News::Offer => {
                self.failures.remove(&node);
                self.note_news();
            }
            News::Fetch => {
                self.lacking.insert(node);
                // Another computer may have the file.
                self.note_news();
            }
            News::Reply(reply) => {
                if self.pipeline.on_reply(node, reply)? {
                    peer.on_answered();
                }
            }
        }
        Ok(())
    }

    fn watch(&mut self, out: &mut Vec<Effect>) {
        for node in self.nodes(|_| true) {
            match (self.peers.get_mut(&node)).map(|peer| peer.watch(self.now, out)) {
                Some(Ok(true)) => self.note_news(),
                Some(Err(loss)) => self.lose(node, loss, out),
                Some(Ok(false)) | None => {}
            }
        }
    }

    fn nodes(&self, such: impl Fn(&Peer) -> bool) -> Vec<NodeId> {
        let peers = self.peers.iter().filter(|(_, peer)| such(peer));
        peers.map(|(node, _)| *node).collect()
    }

    /// The peers that have a stage, in the order of their layers.
    fn helpers(&self) -> Vec<(&Peer, Span)> {
        let helpers = self.peers.values();
        let mut helpers = Vec::from_iter(helpers.filter_map(|it| Some((it, it.stage?.span))));
        helpers.sort_by_key(|(_, span)| *span);
        helpers
    }

    /// Whether each layer has a helper.
    fn is_covered(&self) -> bool {
        let stages = self.peers.values().filter_map(|peer| peer.stage);
        let layers: u32 = stages.map(|stage| stage.span.layers).sum();
        (self.model.plan).is_some_and(|plan| plan.stage.span.layers == layers)
    }

    /// Whether no other computer could be of use.
    fn is_settled(&self) -> bool {
        self.is_covered() && !self.peers.values().any(|it| self.is_replaceable(it))
    }

    /// Whether a helper keeps answers waiting, so that another one may be faster.
    fn is_replaceable(&self, helper: &Peer) -> bool {
        helper.is_suspect || self.model.has_served && helper.is_fetching()
    }

    fn note_news(&mut self) {
        self.news_since.get_or_insert(self.now);
    }

    /// For how long the helpers have been of no use.
    fn alone(&self) -> Micros {
        self.now.since(self.alone_since.unwrap_or(self.now))
    }

    /// Whether answers have waited long enough for a helper that has failed.
    fn is_out_of_time(&self) -> bool {
        let is_late = self.now.since(self.gap_since) >= ALONE_MAX;
        self.model.plan.is_some() && !self.is_covered() && is_late
    }

    /// Asks further candidates: those that have not failed, then those that did so longest ago.
    fn survey(&mut self, out: &mut Vec<Effect>) {
        let is_anyones_turn = self.model.plan.is_some() || self.alone() >= NAMED_FIRST;
        let is_rested = |it: &Failure| {
            it.loss == Loss::Outdated || it.until <= self.now && !self.is_out_of_time()
        };
        let failure = |who: &Candidate| self.failures.get(&who.node);
        let candidates = self.candidates.iter().filter(|who| {
            let is_free = !self.peers.contains_key(&who.node) && self.audience.includes(who.node);
            is_free && (who.is_named || is_anyones_turn) && failure(who).is_none_or(is_rested)
        });
        let mut candidates = Vec::from_iter(candidates.cloned());
        candidates.sort_by_key(|who| (!who.is_named, failure(who).map(|it| it.at)));
        candidates.truncate(CANDIDATES_MAX.saturating_sub(self.peers.len()));
        for who in candidates {
            self.open(who, None, out);
        }
    }

    /// Asks a computer for its offer. With a stage, it loads that once it has answered.
    fn open(&mut self, who: Candidate, stage: Option<Stage>, out: &mut Vec<Effect>) {
        let ask = ToHelper::Ask(Ask {
            model: self.model.id,
            name: Label::truncated(&self.model.name),
            sample: (self.model.plan.is_none()).then_some(self.model.sample),
        });
        out.extend([Effect::Open(who.node), Effect::Send(who.node, vec![ask])]);
        self.peers.insert(who.node, Peer::new(self.now, who, stage));
    }

    /// Ends a connection. If it was a helper's, the passes wait for the next chain.
    fn close(&mut self, node: NodeId, out: &mut Vec<Effect>) -> Option<Peer> {
        let peer = self.peers.remove(&node)?;
        out.push(Effect::Close(node));
        if peer.stage.is_some() {
            self.pipeline.stop(node);
            // One that fails each time it has loaded must not keep answers waiting.
            if self.alone_since.is_none() || self.now.since(peer.assigned) >= ALONE_MAX {
                self.gap_since = self.now;
            }
            if self.alone_since.is_none() {
                // What others said while the chain was whole may have changed.
                self.failures.clear();
                self.alone_since = Some(self.now);
                self.fetch_at = peer.heard + FETCH_AFTER;
            }
        }
        Some(peer)
    }

    fn lose(&mut self, node: NodeId, loss: Loss, out: &mut Vec<Effect>) {
        let was_of_use = self.alone_since.is_none();
        let Some(peer) = self.close(node, out) else {
            return;
        };
        let has_helped = self.failures.get(&node).is_some_and(|it| it.has_helped);
        let has_helped = has_helped || peer.digest().is_some() || peer.is_fetching();
        let rest = match loss.rest() {
            rest if peer.stage.is_some() && was_of_use && rest < RETRY_LATER => RETRY_AT_ONCE,
            rest if peer.who.is_named || has_helped || loss == Loss::Outdated => rest,
            _ => RETRY_LATER,
        };
        if peer.stage.is_some() {
            self.note_news();
        }
        let name = peer.who.name;
        if !loss.is_harmless() {
            out.push(Effect::Lost(format!("{name}: {loss}")));
        }
        let failure = Failure {
            name,
            loss,
            has_helped,
            at: self.now,
            until: self.now + rest,
        };
        self.failures.insert(node, failure);
    }

    /// Sends the files and the passes whose time has come.
    fn run(&mut self, out: &mut Vec<Effect>) {
        if self.now >= self.fetch_at {
            self.peers.values_mut().for_each(|it| it.send_file(out));
        }
        if !self.is_helped() && self.is_covered() {
            self.start(out);
        }
        if self.is_helped() && self.is_settled() {
            self.news_since = None;
            for spare in self.nodes(|peer| peer.stage.is_none()) {
                self.close(spare, out);
            }
        }
        for (node, frames) in self.pipeline.take_calls() {
            if let Some(peer) = self.peers.get_mut(&node) {
                peer.ask(self.now, frames, out);
            }
        }
        while let Some(reply) = self.pipeline.take_reply() {
            (self.alone_since, self.model.has_served) = (None, true);
            self.audience = self.pipeline.audience();
            out.push(Effect::Reply(reply));
        }
    }

    /// Starts the pipeline if all helpers have loaded their stages.
    fn start(&mut self, out: &mut Vec<Effect>) {
        let all = self.helpers();
        let digests = all.iter().map(|(peer, _)| peer.digest());
        let Some(digests) = digests.collect::<Option<Vec<_>>>() else {
            return;
        };
        let digest = match digests[..] {
            // Released owners compare theirs with it.
            [only] => only,
            _ => Digest::of(
                "mesh-node stages v1",
                &Vec::from_iter(digests.iter().map(|it| &it.0[..])),
            ),
        };
        let helpers = all.iter().map(|(it, span)| Helper {
            node: it.who.node,
            name: it.who.name.clone(),
            span: *span,
        });
        let helpers = helpers.collect();
        out.push(Effect::Helped { helpers, digest });
        let order = all.iter().map(|(peer, _)| peer.who.node).collect();
        self.pipeline.start(order);
        let is_awaited = self.pipeline.is_awaited();
        sometimes!(is_awaited, "splitter: a helper takes an answer over");
        // With a pass, they are of use once they have replied.
        self.alone_since = self.alone_since.filter(|_| is_awaited);
        self.model.has_served |= self.alone_since.is_none();
    }

    /// Says why layers lack a helper, once nobody is left who could change that.
    fn report(&mut self, out: &mut Vec<Effect>) {
        if self.news_since.is_some() || self.peers.values().any(Peer::is_pending) {
            return;
        }
        let has_reason = !self.failures.is_empty() || self.shortage.is_some();
        if self.is_out_of_time() {
            sometimes!(true, "splitter: no helper is left");
            out.push(Effect::Alone(self.why_alone()));
        } else if self.model.plan.is_none() && (self.alone() >= SILENCE_MAX || has_reason) {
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
            _ if failure.loss.is_harmless() => false,
            Some(who) => who.is_named || failure.loss != Loss::NotLent,
            None => failure.loss != Loss::NotLent && self.now.since(failure.at) < RETRY_LATER,
        };
        let shown = self.failures.iter().filter(is_shown);
        let shown = shown.map(|(node, it)| (*node, format!("{}: {}", it.name, it.loss)));
        let shortage = self.shortage.clone();
        let shortage = shortage.filter(|(node, _)| self.peers.contains_key(node));
        let mut reasons = Vec::from_iter(BTreeMap::from_iter(shown.chain(shortage)).into_values());
        // Askers are told the first one, which should not depend on random ids.
        reasons.sort();
        if reasons.is_empty() {
            let absent = || format!("{} is not connected", self.model.with.join(" or "));
            reasons.push(self.unresolved.clone().unwrap_or_else(absent));
        }
        format!("waiting for a helper: {}", reasons.join("; "))
    }

    fn why_late(&self) -> String {
        let mut helpers = self.helpers().into_iter();
        match helpers.find(|(peer, _)| peer.digest().is_none()) {
            Some((peer, _)) => format!(
                "waiting for a helper: {} is still getting its part",
                peer.who.name
            ),
            None if self.is_covered() => "its helpers are taking too long".to_owned(),
            None => self.why_alone(),
        }
    }
}

/// How long answers wait for a lost helper to come back, once all others have been asked.
const ALONE_MAX: Micros = Micros::from_secs(10);
/// How long they wait for a helper that gets ready: it reads 20 GB from a disk or a cable. After
/// that they go on at other providers, and the model loads from the beginning.
const PAUSE_MAX: Micros = Micros::from_secs(300);
/// How long the named computers have to connect before others are asked.
const NAMED_FIRST: Micros = Micros::from_secs(10);
/// How long after a lost helper's last frame another one begins to fetch its stage. A helper whose
/// engine has crashed is back by then.
const FETCH_AFTER: Micros = peer::SUSPECT_AFTER;
