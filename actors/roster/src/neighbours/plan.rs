//! Neighbour selection for a mesh larger than one neighbourhood.
//!
//! While the known members fit within the low watermark, this node dials them all and this module
//! has no effect. Beyond that, it keeps the mesh connected by dialling random peers, releasing
//! random neighbours and making an occasional exploratory dial. Above twice the low watermark, an
//! exploratory dial replaces an existing neighbour.

use super::dials::Dials;
use super::sessions::{Session, Sessions};
use super::{Context, draw};
use crate::members::Members;
use kernel::{Awaited, Deadline};
use messages::{Micros, ModelId, Mono, Neighbourhood, NodeId, TicketKey};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Decides when to dial beyond the low watermark, and which sessions to release above the high one.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Topology {
    low: usize,
    high: usize,
    /// When the next exploratory dial is due; `None` before the start.
    look_at: Option<Mono>,
    /// Whether the mesh is known to be larger than one neighbourhood.
    is_part: bool,
    /// The target of the current exploratory dial.
    looked: Option<NodeId>,
    /// Whether a model may lack providers, and when to search for one.
    wants: bool,
    want_at: Mono,
    /// Search backoff. Doubles each time a provider releases this node.
    want_pause: Micros,
    /// The peer last dialled by the provider search.
    provider: Option<NodeId>,
    /// Providers being dialled for a request.
    tried: BTreeSet<NodeId>,
    /// When to retry releasing sessions.
    trim_at: Option<Mono>,
    /// Sessions asked to end, each with a timeout.
    asked: Awaited<NodeId>,
}

/// The reason for a planned dial.
#[derive(Clone, Copy, Debug)]
pub(super) enum Purpose {
    LookAround,
    Provider,
    Request,
}

impl Topology {
    pub(super) fn new(neighbourhood: Neighbourhood) -> Self {
        Self {
            low: neighbourhood.low(),
            high: neighbourhood.high(),
            ..Self::default()
        }
    }

    pub(super) fn begin(&mut self, now: Mono) {
        self.look_at = Some(now + LOOK);
        self.want_pause = WANT_FIRST;
    }

    #[cfg(test)]
    pub(super) const fn assume_part(&mut self) {
        self.is_part = true;
    }

    pub(super) const fn has_begun(&self) -> bool {
        self.look_at.is_some()
    }

    /// Whether the mesh is small enough to connect to every known member.
    pub(super) fn is_whole(&self, members: &Members) -> bool {
        members.len() <= self.low
    }

    /// Whether neighbour selection is active.
    fn applies(&self, members: &Members) -> bool {
        self.has_begun() && !self.is_whole(members)
    }

    /// Whether this node needs more sessions. Inbound sessions count for at most half, so that a
    /// flood cannot stop it from choosing some neighbours itself.
    pub(super) fn lacks_sessions(&self, sessions: &Sessions, dials: &Dials) -> bool {
        let (counts, underway) = (sessions.counts(), dials.underway());
        counts.active + counts.own_handshakes + underway < self.low
            || counts.own + underway < self.low.div_ceil(2)
    }

    pub(super) fn deadline(&self, members: &Members) -> Option<Deadline> {
        let applies = self.applies(members);
        let want = (self.wants && applies).then_some(self.want_at);
        Deadline::earliest([
            Deadline::at(self.look_at.filter(|_| applies), "look around"),
            Deadline::at(want, "look for a provider"),
            Deadline::at(self.trim_at, "release a session"),
        ])
    }

    fn look_by(&mut self, at: Mono) {
        self.look_at = self.look_at.map(|planned| planned.min(at));
    }

    /// Schedules an exploratory dial soon, with jitter to desynchronise nodes.
    fn look_soon(&mut self, cx: &mut Context<'_>) {
        let pause = LOOK_SOON.0 / 2 + cx.entropy.below(LOOK_SOON.0);
        self.look_by(cx.now + Micros(pause));
    }

    /// Handles a newly active session. Returns the peers to release, or `None` in a small mesh.
    pub(super) fn joined(
        &mut self,
        cx: &mut Context<'_>,
        sessions: &Sessions,
        peer: NodeId,
    ) -> Option<Vec<NodeId>> {
        let looked = self.looked.take_if(|looked| *looked == peer);
        if self.is_whole(cx.members) {
            return None;
        }
        if !std::mem::replace(&mut self.is_part, true) {
            // Nodes that start together may have formed disjoint meshes.
            self.look_soon(cx);
        }
        let mut released = Vec::new();
        if looked.is_some() && sessions.counts().active > 2 * self.low {
            released.extend(self.release_one(cx, sessions));
        }
        released.extend(self.trim(cx, sessions));
        Some(released)
    }

    /// Handles an ended session. `released` means that one side had enough neighbours.
    pub(super) fn parted(&mut self, cx: &mut Context<'_>, peer: NodeId, released: bool) {
        self.asked.answered(&peer);
        self.wants = true;
        if !released {
            (self.want_at, self.want_pause) = (cx.now, WANT_FIRST);
            if !self.is_whole(cx.members) {
                // The same fault may have ended other sessions, so explore beyond the remaining
                // ones.
                self.look_soon(cx);
            }
        } else if !cx.members.served_by(peer).is_empty() && self.want_at <= cx.now + WANT_FIRST {
            // The provider is full, so back off. Providers that were dialled together count once.
            self.want_pause = self.want_pause.doubled(1, WANT_MAX);
            kernel::sometimes!(
                self.want_pause == WANT_MAX,
                "roster: providers are looked for as rarely as may be"
            );
            self.want_at = cx.now + self.want_pause;
        }
    }

    /// Triggers a provider search after members' models change.
    pub(super) const fn check_providers(&mut self) {
        self.wants = true;
    }

    pub(super) fn dialled(&mut self, peer: NodeId, purpose: Purpose) {
        match purpose {
            Purpose::LookAround => {
                kernel::sometimes!(true, "roster: it looks around");
                self.looked = Some(peer);
            }
            Purpose::Provider => {
                kernel::sometimes!(true, "roster: a provider is looked for");
                self.provider = Some(peer);
            }
            Purpose::Request => {
                kernel::sometimes!(true, "roster: a provider is dialled for a request");
                self.tried.insert(peer);
            }
        }
    }

    /// After a failed dial, schedules another soon for the same purpose.
    pub(super) fn not_reached(&mut self, now: Mono, peer: NodeId) {
        if self.looked.take_if(|looked| *looked == peer).is_some() {
            self.look_by(now + LOOK_AGAIN);
        }
        if self.provider.take_if(|dialled| *dialled == peer).is_some() {
            self.want_at = self.want_at.min(now + LOOK_AGAIN);
        }
    }

    /// Whether an exploratory dial is due. These heal partitions, and shuffle a mesh that grew as a
    /// chain.
    pub(super) fn take_look(&mut self, cx: &mut Context<'_>) -> bool {
        let is_due = self.applies(cx.members) && self.look_at.is_some_and(|at| at <= cx.now);
        if is_due {
            self.look_at = Some(cx.now + Micros(LOOK.0 / 2 + cx.entropy.below(LOOK.0)));
        }
        is_due
    }

    /// If a search is due, returns dialable providers of models that too few neighbours serve.
    pub(super) fn take_search(
        &mut self,
        cx: &Context<'_>,
        sessions: &Sessions,
        dials: &Dials,
    ) -> Option<Vec<NodeId>> {
        if !self.wants || !self.applies(cx.members) || cx.now < self.want_at {
            return None;
        }
        let mut wanted = self.wanted(cx.members, sessions);
        if wanted.is_empty() {
            (self.wants, self.want_pause) = (false, WANT_FIRST);
            return None;
        }
        self.want_at = cx.now + WANT_FIRST;
        let room = !self.provider.is_some_and(|peer| dials.is_underway(peer))
            && sessions.counts().active + dials.underway() < self.high
            && self.kept_providers(cx.members, sessions).len() < self.high / PROVIDERS_SHARE;
        let mut providers = substitutes(cx, sessions, dials, &wanted);
        // If no neighbour serves a model, dial its providers even during cooldown or backoff.
        wanted.retain(|(peer, none)| dials.may_be_taken(*peer, cx.now, *none));
        providers.extend(wanted.into_iter().map(|(peer, _)| peer));
        providers.retain(|_| room);
        Some(providers)
    }

    /// Whether another provider may be dialled for a request. Above the high watermark it displaces
    /// a neighbour, so speculative (`on_chance`) dials are limited.
    pub(super) fn may_try(
        &mut self,
        members: &Members,
        sessions: &Sessions,
        dials: &Dials,
        on_chance: bool,
    ) -> bool {
        let is_full = sessions.counts().active + dials.underway() >= self.high + PROVIDERS;
        if on_chance && is_full || !self.applies(members) {
            return false;
        }
        self.tried.retain(|peer| dials.is_underway(*peer));
        kernel::sometimes!(
            self.tried.len() >= TRIED_MAX,
            "roster: as many providers as may be are tried for a request"
        );
        self.tried.len() < TRIED_MAX
    }

    /// Providers of underserved models, each flagged if no neighbour serves its model at all.
    fn wanted(&self, members: &Members, sessions: &Sessions) -> Vec<(NodeId, bool)> {
        let mut served: BTreeMap<ModelId, usize> = BTreeMap::new();
        for model in sessions.active().flat_map(|of| members.served_by(of.0)) {
            *served.entry(*model).or_default() += 1;
        }
        let targets = self.targets(members);
        let count = |model: &ModelId| served.get(model).copied().unwrap_or(0);
        let lacks = |model: &ModelId| targets.get(model).is_some_and(|most| count(model) < *most);
        let mut wanted = Vec::new();
        for (peer, models) in members.providers() {
            if models.iter().any(lacks) && !sessions.is_live(peer) {
                wanted.push((peer, models.iter().any(|model| count(model) == 0)));
            }
        }
        wanted
    }

    /// The target number of neighbours per model: a fair share of the known providers' sessions. If
    /// every member took three of a scarce supply, some would get none.
    fn targets(&self, members: &Members) -> BTreeMap<ModelId, usize> {
        let mut places: BTreeMap<ModelId, usize> = BTreeMap::new();
        for model in members.providers().flat_map(|(_, models)| models) {
            *places.entry(*model).or_default() += self.high;
        }
        for places in places.values_mut() {
            *places = (*places / members.len().max(1)).clamp(1, PROVIDERS);
        }
        places
    }

    pub(super) fn is_trim_due(&self, now: Mono) -> bool {
        self.trim_at.is_some_and(|at| at <= now)
    }

    /// The peers to release to get back down to the high watermark.
    pub(super) fn trim(&mut self, cx: &mut Context<'_>, sessions: &Sessions) -> Vec<NodeId> {
        self.asked.take_late(cx.now);
        let above = sessions.counts().active.saturating_sub(self.high);
        kernel::sometimes!(above > 0, "roster: there are too many neighbours");
        self.trim_at = (above > 0).then(|| cx.now + TRIM_AGAIN);
        let unasked = self.asked.len()..above;
        unasked
            .map_while(|_| self.release_one(cx, sessions))
            .collect()
    }

    /// Spares a session that is in use. Returns when it may next be asked to end.
    pub(super) fn in_use(&mut self, now: Mono, peer: NodeId) -> Mono {
        kernel::sometimes!(true, "roster: a neighbour in use is not let go");
        self.asked.answered(&peer);
        now + SPARED
    }

    /// Picks a random session from the ticket with the most, so that a Sybil flood displaces
    /// itself.
    fn release_one(&mut self, cx: &mut Context<'_>, sessions: &Sessions) -> Option<NodeId> {
        let kept = self.kept_providers(cx.members, sessions);
        let mut by_ticket: BTreeMap<Option<TicketKey>, Vec<NodeId>> = BTreeMap::new();
        for (peer, since, session) in sessions.active() {
            let is_needed = kept.contains(&peer) || cx.introductions.is_owed(peer);
            if self.may_go(cx.now, since, session, sessions) && !is_needed && !self.asked.has(&peer)
            {
                by_ticket
                    .entry(session.basis.by_owner)
                    .or_default()
                    .push(peer);
            }
        }
        let most = by_ticket.values().map(Vec::len).max()?;
        let largest = by_ticket.into_values().filter(|peers| peers.len() == most);
        let peer = draw(cx.entropy, &largest.flatten().collect::<Vec<_>>())?;
        self.asked.ask(peer, cx.now + ASKED, ());
        Some(peer)
    }

    /// Sessions that are new or in use are kept, as are outbound sessions up to half the high
    /// watermark.
    fn may_go(&self, now: Mono, since: Mono, session: &Session, all: &Sessions) -> bool {
        let crowded = all.counts().active > self.high + self.high / CROWD_SHARE;
        kernel::sometimes!(crowded, "roster: neighbours come in a crowd");
        let settled = crowded || now.since(since) >= SETTLED;
        let free = !session.dialled || all.counts().own > self.high / 2;
        settled && free && session.spared <= now
    }

    /// Neighbours kept because they serve scarce models: up to three per model, outbound sessions
    /// first. The total is capped, since any peer can invent models.
    fn kept_providers(&self, members: &Members, sessions: &Sessions) -> BTreeSet<NodeId> {
        let mut active: Vec<_> = sessions.active().collect();
        active.sort_unstable_by_key(|(peer, since, session)| (!session.dialled, *since, *peer));
        let targets = self.targets(members);
        let mut counts: BTreeMap<ModelId, usize> = BTreeMap::new();
        let mut kept = BTreeSet::new();
        for (peer, ..) in active {
            let mut scarce = false;
            for model in members.served_by(peer) {
                let count = counts.entry(*model).or_default();
                scarce |= *count < targets.get(model).copied().unwrap_or(1);
                *count += 1;
            }
            let room = kept.len() < self.high / PROVIDERS_SHARE;
            kernel::sometimes!(scarce && !room, "roster: the providers' share is spent");
            if scarce && room {
                kept.insert(peer);
            }
        }
        kept
    }
}

/// Fallback providers, known only from records, for models that no neighbour serves and whose
/// `wanted` providers were lost. Their records keep the model listed until they are dialled.
fn substitutes(
    cx: &Context<'_>,
    sessions: &Sessions,
    dials: &Dials,
    wanted: &[(NodeId, bool)],
) -> Vec<NodeId> {
    let lost = wanted.iter();
    let lost = lost.filter(|(peer, none)| *none && dials.was_lost(*peer, cx.now));
    let models = lost.flat_map(|(peer, _)| cx.members.served_by(*peer));
    let models: BTreeSet<ModelId> = models.copied().collect();
    if models.is_empty() {
        return Vec::new();
    }
    let mut providers = cx.members.serving_by_records(&models);
    providers.retain(|peer| {
        let may_dial = dials.is_untried(*peer) || dials.may_be_taken(*peer, cx.now, true);
        may_dial && !sessions.is_live(*peer)
    });
    providers
}

/// Mean interval between exploratory dials. A partition heals within minutes, at a cost of one
/// handshake per node per minute, even with 10,000 nodes.
const LOOK: Micros = Micros::from_secs(60);
/// The interval after startup or losing a neighbour. Also limits dials caused by a flapping peer.
const LOOK_SOON: Micros = Micros::from_secs(10);
/// Delay before trying another peer after a failed dial. Each peer also has its own backoff.
const LOOK_AGAIN: Micros = Micros::from_secs(1);
/// Target neighbours per model: if one dies mid-answer and the next is busy, a third resumes it.
pub(crate) const PROVIDERS: usize = 3;
/// Maximum concurrent dials for requests. After a power cut most providers may be down, and a dial
/// takes seconds to fail. Leaves two dial slots for members that call.
pub(crate) const TRIED_MAX: usize = 6;
/// Divisor for the share of the neighbourhood reserved for providers. Caps what a peer gains by
/// inventing models.
const PROVIDERS_SHARE: usize = 4;
/// Initial interval between provider searches, long enough for a dial and a handshake.
const WANT_FIRST: Micros = Micros::from_secs(5);
/// Maximum search backoff, reached when full providers keep releasing this node.
const WANT_MAX: Micros = Micros::from_secs(300);
/// Minimum session age before release, so that introductions can complete.
const SETTLED: Micros = Micros::from_secs(3);
/// Divisor for the margin above the high watermark beyond which a session may be released as soon
/// as its peer has all introductions. Bounds the sessions of an introducer that hundreds join in
/// one second.
const CROWD_SHARE: usize = 4;
/// How long a session that is in use is exempt from release.
const SPARED: Micros = Micros::from_secs(10);
/// Timeout for a release request.
const ASKED: Micros = Micros::from_secs(5);
/// Retry interval for releasing sessions while there are too many.
const TRIM_AGAIN: Micros = Micros::from_secs(1);
