//! Helper search for one model: queries candidates, assigns layers and drops failed helpers.
//!
//! While any layers lack a helper, it requests offers from up to ten computers at once (`peer`) and
//! chooses among them (`choice`). Once all stages are loaded, it disconnects the spares and runs
//! the engine's passes through the stages (`pipeline`).
//!
//! After a helper is lost, pending passes restart at the first stage. The helpers' caches are then
//! empty and they reply `Behind`, so the engine replays its sequences. The engine only receives
//! complete results, so it cannot tell which helpers computed them.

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
use messages::unserved::Unserved;
use messages::wire::stage::{Ask, FromHelper, Offer, Span, Stage, ToHelper};
use messages::{Audience, Digest, Label, Micros, Mono, NodeId};
use peer::{Peer, PeerEvent, SILENCE_MAX};
use pipeline::Pipeline;
use serde::{Deserialize, Serialize};
use split::CANDIDATES_MAX;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Input {
    /// The computers that can be queried now, in order of preference.
    Candidates(Vec<Candidate>),
    /// The eligible computers, connected or not. Any other helper is dropped.
    Allowed(BTreeSet<NodeId>),
    /// Why none of the user's names resolves, or `None` once one does.
    Unresolved(Option<String>),
    /// The owner's free memory in bytes. Only relevant until there is a plan.
    Room(u64),
    Frame(NodeId, FromHelper),
    /// A computer was lost for a reason not carried in a frame.
    Lost(NodeId, Loss),
    /// A pass from the owner's engine, which awaits the reply.
    Pass(Pass),
    /// The pending passes may go only to these helpers.
    Narrow(Audience),
    /// The deadline from [`Search::due`] has passed.
    Tick,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// Connects to a computer.
    Open(NodeId),
    Send(NodeId, Vec<ToHelper>),
    Load(NodeId, Stage),
    /// Sends the stage file, starting at this offset.
    SendFile(NodeId, u64),
    /// Closes the connection. No further frames arrive from it.
    Close(NodeId),
    /// A computer cannot help. The text gives its name and the reason.
    Lost(String),
    /// Tells the owner to load its layers. Emitted once.
    Planned(Planned),
    /// All helpers have loaded their stages.
    Helped {
        helpers: Vec<Helper>,
        digest: Digest,
    },
    /// Delivers the reply to the engine's oldest pass.
    Reply(Computed),
    /// The reason why there is no plan yet.
    Waits(Unserved),
    /// Ends the search because no helper is left, with the reason.
    Alone(Unserved),
}

/// Finds helpers for one model and replaces lost ones.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Search {
    model: Model,
    own: Offer,
    unresolved: Option<String>,
    candidates: Vec<Candidate>,
    /// Each candidate's most recent failure.
    failures: BTreeMap<NodeId, Failure>,
    /// Connected computers: helpers and prospective helpers.
    peers: BTreeMap<NodeId, Peer>,
    pipeline: Pipeline,
    /// When the current outage began, or `None` while the helpers are working.
    alone_since: Option<Mono>,
    /// When a helper was last lost, ignoring newly assigned replacements.
    gap_since: Mono,
    /// Candidates whose file has the model's name but different contents.
    lacking: BTreeSet<NodeId>,
    /// Stage transfers wait until this time, in case the lost helper returns.
    fetch_at: Mono,
    /// When the options first changed since the last choice.
    news_since: Option<Mono>,
    /// Why the last offers were insufficient.
    shortage: Option<(NodeId, (String, String))>,
    /// The last reported reason for having no plan.
    waits: Option<Unserved>,
    /// The time of the last step.
    now: Mono,
}

#[derive(Debug, Serialize, Deserialize)]
struct Failure {
    name: String,
    loss: Loss,
    at: Mono,
    /// Earliest retry time.
    until: Mono,
}

impl Search {
    /// Creates a search. `own` describes the owner's resources.
    pub(crate) fn new(now: Mono, model: Model, own: Offer) -> Self {
        Self {
            pipeline: Pipeline::new(model.costs.width, model.requirements.slots),
            model,
            own,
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
        // Every send follows this check.
        let audience = self.pipeline.audience();
        for node in self.nodes(|peer| !audience.includes(peer.who.node)) {
            self.lose(node, Loss::NotAllowed, &mut out);
        }
        if self.model.has_served && self.alone() >= OUTAGE_MAX {
            out.push(Effect::Alone(self.why_late()));
            return out;
        }
        if !self.is_settled() {
            self.survey(&mut out);
            self.choose(&mut out);
            // Choosing may have freed connection slots.
            self.survey(&mut out);
        }
        self.run(&mut out);
        if !self.is_covered() {
            self.report(&mut out);
        }
        out
    }

    /// When the next `Tick` is needed.
    pub(crate) fn due(&self) -> Option<Mono> {
        let after = |wait| self.alone_since.map(|since| since + wait);
        let give_up = after(OUTAGE_MAX).filter(|_| self.model.has_served);
        let mut waits = Vec::new();
        if !self.is_settled() {
            waits.extend([
                after(SILENCE_MAX),
                Some(self.gap_since + RECONNECT_WAIT),
                Some(self.fetch_at),
                self.choose_at(),
            ]);
            // A disconnected computer's failure is shown until the second of these times.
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
            Input::Pass(pass) => self.pipeline.add(pass),
            Input::Narrow(audience) => self.pipeline.narrow(&audience),
            Input::Tick => self.watch(out),
        }
    }

    /// Failures of disconnected computers are kept for a while. A reconnected computer is retried
    /// immediately.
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
            PeerEvent::None => {}
            PeerEvent::Offer => {
                self.failures.remove(&node);
                self.note_news();
            }
            PeerEvent::Fetch => {
                self.lacking.insert(node);
                // Another computer may have the file.
                self.note_news();
            }
            PeerEvent::Reply(reply) => {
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

    /// Peers with a stage, in layer order.
    fn helpers(&self) -> Vec<(&Peer, Span)> {
        let helpers = self.peers.values();
        let mut helpers = Vec::from_iter(helpers.filter_map(|it| Some((it, it.stage?.span))));
        helpers.sort_by_key(|(_, span)| *span);
        helpers
    }

    /// Whether every layer has a helper.
    fn is_covered(&self) -> bool {
        let stages = self.peers.values().filter_map(|peer| peer.stage);
        let layers: u32 = stages.map(|stage| stage.span.layers).sum();
        (self.model.plan).is_some_and(|plan| plan.stage.span.layers == layers)
    }

    /// Whether all layers are covered and no helper needs replacing.
    fn is_settled(&self) -> bool {
        self.is_covered() && !self.peers.values().any(|it| self.is_replaceable(it))
    }

    /// Whether a helper is stalling responses, so that a replacement may be faster.
    fn is_replaceable(&self, helper: &Peer) -> bool {
        helper.is_suspect || self.model.has_served && helper.is_fetching()
    }

    fn note_news(&mut self) {
        self.news_since.get_or_insert(self.now);
    }

    /// Duration of the current outage.
    fn alone(&self) -> Micros {
        self.now.since(self.alone_since.unwrap_or(self.now))
    }

    /// Whether the wait for a failed helper has timed out.
    fn is_out_of_time(&self) -> bool {
        let is_late = self.now.since(self.gap_since) >= RECONNECT_WAIT;
        self.model.plan.is_some() && !self.is_covered() && is_late
    }

    /// Queries more candidates: those without failures first, then by oldest failure.
    fn survey(&mut self, out: &mut Vec<Effect>) {
        let audience = self.pipeline.audience();
        let is_rested = |it: &Failure| {
            it.loss == Loss::Outdated || it.until <= self.now && !self.is_out_of_time()
        };
        let failure = |who: &Candidate| self.failures.get(&who.node);
        let candidates = self.candidates.iter().filter(|who| {
            let is_free = !self.peers.contains_key(&who.node) && audience.includes(who.node);
            is_free && failure(who).is_none_or(is_rested)
        });
        let mut candidates = Vec::from_iter(candidates.cloned());
        candidates.sort_by_key(|who| failure(who).map(|it| it.at));
        candidates.truncate(CANDIDATES_MAX.saturating_sub(self.peers.len()));
        for who in candidates {
            self.open(who, None, out);
        }
    }

    /// Requests an offer. If `stage` is set, the computer loads it after replying.
    fn open(&mut self, who: Candidate, stage: Option<Stage>, out: &mut Vec<Effect>) {
        let ask = ToHelper::Ask(Ask {
            architecture: Label::truncated(&self.model.architecture),
            model: self.model.id,
            name: Label::truncated(&self.model.name),
            sample: (self.model.plan.is_none()).then_some(self.model.sample),
        });
        out.extend([Effect::Open(who.node), Effect::Send(who.node, vec![ask])]);
        self.peers.insert(who.node, Peer::new(self.now, who, stage));
    }

    /// Closes a connection. If it was a helper's, passes wait until the chain is rebuilt.
    fn close(&mut self, node: NodeId, out: &mut Vec<Effect>) -> Option<Peer> {
        let peer = self.peers.remove(&node)?;
        out.push(Effect::Close(node));
        if peer.stage.is_some() {
            self.pipeline.stop(node);
            // A helper that fails after every load must not keep extending the timeout.
            if self.alone_since.is_none() || self.now.since(peer.assigned) >= RECONNECT_WAIT {
                self.gap_since = self.now;
            }
            if self.alone_since.is_none() {
                // Failures recorded before this outage may be stale.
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
        let rest = match loss.rest() {
            rest if peer.stage.is_some() && was_of_use && rest < RETRY_LATER => RETRY_AT_ONCE,
            rest => rest,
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
            at: self.now,
            until: self.now + rest,
        };
        self.failures.insert(node, failure);
    }

    /// Sends pending stage files and passes, and delivers finished replies.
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
        let digests = Vec::from_iter(digests.iter().map(|it| &it.0[..]));
        let digest = Digest::of("mesh-node stages v1", &digests);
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
        // If a pass is pending, the outage ends only with its reply.
        self.alone_since = self.alone_since.filter(|_| is_awaited);
        self.model.has_served |= self.alone_since.is_none();
    }

    /// Reports why layers lack a helper, once no offers are outstanding.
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

    /// Summarises the candidates' failures.
    fn why_alone(&self) -> Unserved {
        let candidate = |node: &NodeId| self.candidates.iter().find(|it| it.node == *node);
        let is_shown = |(node, failure): &(&NodeId, &Failure)| match candidate(node) {
            _ if failure.loss.is_harmless() => false,
            Some(_) => true,
            None => failure.loss != Loss::NotLent && self.now.since(failure.at) < RETRY_LATER,
        };
        let shown = self.failures.iter().filter(is_shown);
        let shown = shown.map(|(node, it)| (*node, (it.name.to_string(), it.loss.to_string())));
        let shortage = self.shortage.clone();
        let shortage = shortage.filter(|(node, _)| self.peers.contains_key(node));
        let mut reasons = Vec::from_iter(BTreeMap::from_iter(shown.chain(shortage)).into_values());
        // Requesters see the first reason, so the order must not depend on random ids.
        reasons.sort();
        if let Some((first, others)) = reasons.split_first() {
            return Unserved::no_helper(first, others);
        }
        let absent = || format!("{} is not connected", self.model.with.join(" or "));
        Unserved::no_candidate(&self.unresolved.clone().unwrap_or_else(absent))
    }

    fn why_late(&self) -> Unserved {
        let mut helpers = self.helpers().into_iter();
        match helpers.find(|(peer, _)| peer.digest().is_none()) {
            Some((peer, _)) => {
                Unserved::not_ready(&format!("{} is still getting its part", peer.who.name))
            }
            None if self.is_covered() => Unserved::new("its helpers are taking too long"),
            None => self.why_alone(),
        }
    }
}

/// How long responses wait for a lost helper to return, once all others have been tried.
const RECONNECT_WAIT: Micros = Micros::from_secs(10);
/// How long responses wait for a helper to load: enough for 20 GB from disk or a wired network.
/// After that they resume on other providers, and the model reloads from scratch.
const OUTAGE_MAX: Micros = Micros::from_secs(300);
/// Delay from a lost helper's last frame until a replacement fetches its stage. Long enough for a
/// crashed helper engine to restart.
const FETCH_AFTER: Micros = peer::SUSPECT_AFTER;
