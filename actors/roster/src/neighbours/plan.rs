//! How many sessions there are, and with whom: a mesh that is larger than a neighbourhood.
//!
//! While this node knows no more members than the low watermark, nothing here has an effect: it
//! dials all of them. Beyond that, the aim is that the mesh stays connected: a node dials random
//! peers, releases random neighbours, and now and then dials one peer more. Where it has more than
//! twice the low watermark, it releases another for that one.

use super::dials::Dials;
use super::sessions::{Session, Sessions};
use super::{Context, draw};
use crate::members::Members;
use kernel::{Awaited, Deadline};
use messages::{Micros, ModelId, Mono, Neighbourhood, NodeId, TicketKey};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// When to dial beyond the low watermark, and which sessions to release above the high one.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Plan {
    low: usize,
    high: usize,
    /// When to dial one peer beyond the low watermark; `None` until the plan has begun.
    look_at: Option<Mono>,
    /// Whether this node knows that the mesh is larger than a neighbourhood.
    is_part: bool,
    /// The peer that was dialled beyond the low watermark.
    looked: Option<NodeId>,
    /// Whether a provider of a model may be missing, and when to look for one.
    wants: bool,
    want_at: Mono,
    /// The pause after a provider has released this node. It doubles with each release.
    want_pause: Micros,
    /// The peer that was dialled as a provider.
    provider: Option<NodeId>,
    /// Peers that are dialled because a request asks for what they serve.
    tried: BTreeSet<NodeId>,
    /// When to look again for a session to release.
    trim_at: Option<Mono>,
    /// Sessions that were asked to end, and until when to wait for that.
    asked: Awaited<NodeId>,
}

/// Why the plan has a peer dialled.
#[derive(Clone, Copy, Debug)]
pub(super) enum Purpose {
    LookAround,
    Provider,
    Request,
}

impl Plan {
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

    /// Whether every known member may be a neighbour.
    pub(super) fn is_whole(&self, members: &Members) -> bool {
        members.len() <= self.low
    }

    /// Whether there is anything to look for.
    fn applies(&self, members: &Members) -> bool {
        self.has_begun() && !self.is_whole(members)
    }

    /// Whether this node looks for more sessions. Sessions that others dialled count for half at
    /// most: a crowd must not keep this node from choosing some neighbours itself.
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

    /// Looks around after a short random pause, so that others do not at the same time.
    fn look_soon(&mut self, cx: &mut Context<'_>) {
        let pause = LOOK_SOON.0 / 2 + cx.entropy.below(LOOK_SOON.0);
        self.look_by(cx.now + Micros(pause));
    }

    /// A session is active. Returns the peers to release, or `None` if the mesh is whole.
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
            // Nodes that start together may have formed several meshes.
            self.look_soon(cx);
        }
        let mut released = Vec::new();
        if looked.is_some() && sessions.counts().active > 2 * self.low {
            released.extend(self.release_one(cx, sessions));
        }
        released.extend(self.trim(cx, sessions));
        Some(released)
    }

    /// A session is over. `released`: one of the two nodes had enough neighbours.
    pub(super) fn parted(&mut self, cx: &mut Context<'_>, peer: NodeId, released: bool) {
        self.asked.answered(&peer);
        self.wants = true;
        if !released {
            (self.want_at, self.want_pause) = (cx.now, WANT_FIRST);
            if !self.is_whole(cx.members) {
                // The same cause may have ended other sessions: look beyond those that are left.
                self.look_soon(cx);
            }
        } else if !cx.members.served_by(peer).is_empty() && self.want_at <= cx.now + WANT_FIRST {
            // A provider has no room, so the next is asked later. Providers that were asked
            // together count once.
            self.want_pause = self.want_pause.doubled(1, WANT_MAX);
            kernel::sometimes!(
                self.want_pause == WANT_MAX,
                "roster: providers are looked for as rarely as may be"
            );
            self.want_at = cx.now + self.want_pause;
        }
    }

    /// What members serve has changed.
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

    /// A dial led to no connection: another peer is tried soon for the same purpose.
    pub(super) fn not_reached(&mut self, now: Mono, peer: NodeId) {
        if self.looked.take_if(|looked| *looked == peer).is_some() {
            self.look_by(now + LOOK_AGAIN);
        }
        if self.provider.take_if(|dialled| *dialled == peer).is_some() {
            self.want_at = self.want_at.min(now + LOOK_AGAIN);
        }
    }

    /// Whether to dial one peer beyond the low watermark now. Such dials join the parts of a mesh
    /// that was cut in two, and mix a mesh that grew in a row.
    pub(super) fn take_look(&mut self, cx: &mut Context<'_>) -> bool {
        let is_due = self.applies(cx.members) && self.look_at.is_some_and(|at| at <= cx.now);
        if is_due {
            self.look_at = Some(cx.now + Micros(LOOK.0 / 2 + cx.entropy.below(LOOK.0)));
        }
        is_due
    }

    /// If a search is due: the providers that may be dialled for models that too few neighbours
    /// serve.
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
        // Where no neighbour serves a model, a provider is asked even if it has enough neighbours
        // or was not reached.
        wanted.retain(|(peer, none)| dials.may_be_taken(*peer, cx.now, *none));
        providers.extend(wanted.into_iter().map(|(peer, _)| peer));
        providers.retain(|_| room);
        Some(providers)
    }

    /// Whether a request may have one more provider dialled. Above the high watermark a provider
    /// displaces another neighbour, so few are dialled `on_chance`: only because they may have
    /// room.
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

    /// Providers of models that too few neighbours serve, each with whether no neighbour does.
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

    /// How many neighbours should serve each model: as many as every member can have, given the
    /// known providers. If each member took three of few places, some would have none.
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

    /// The peers to release because their sessions are above the high watermark.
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

    /// A session that was asked to end is in use. Returns until when it is not asked again.
    pub(super) fn in_use(&mut self, now: Mono, peer: NodeId) -> Mono {
        kernel::sometimes!(true, "roster: a neighbour in use is not let go");
        self.asked.answered(&peer);
        now + SPARED
    }

    /// Picks a random session of the ticket that has the most. So a crowd that one ticket's holder
    /// makes displaces itself.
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

    /// A session stays if it is in use or new. Sessions that this node dialled stay while they are
    /// no more than half of the high watermark.
    fn may_go(&self, now: Mono, since: Mono, session: &Session, all: &Sessions) -> bool {
        let crowded = all.counts().active > self.high + self.high / CROWD_SHARE;
        kernel::sometimes!(crowded, "roster: neighbours come in a crowd");
        let settled = crowded || now.since(since) >= SETTLED;
        let free = !session.dialled || all.counts().own > self.high / 2;
        settled && free && session.spared <= now
    }

    /// Neighbours that serve what few others do: the first three for each model, those that this
    /// node dialled before the rest. Their share is limited, because anybody can make up models.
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

/// Providers that only their records name, for the models that no neighbour serves and whose
/// `wanted` providers were lost. Their records keep such a model listed until they are dialled.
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

/// The average time between dials beyond the low watermark: a mesh that was cut in two is one again
/// within minutes, and a node of 10,000 pays a handshake a minute.
const LOOK: Micros = Micros::from_secs(60);
/// The same after the start and after a neighbour was lost. A peer that comes and goes causes no
/// more dials than that.
const LOOK_SOON: Micros = Micros::from_secs(10);
/// When a peer was not reached, the next is tried after this; each peer has its own back-off.
const LOOK_AGAIN: Micros = Micros::from_secs(1);
/// How many neighbours should serve a model, if as many are known: where one dies in the middle of
/// an answer and the next is busy, a third resumes it.
pub(crate) const PROVIDERS: usize = 3;
/// Providers that are dialled for a request at once: after a power cut most of them may be gone,
/// which a dial shows only after seconds. Two of all dials are left for members that call.
pub(crate) const TRIED_MAX: usize = 6;
/// The part of the neighbourhood that is reserved for providers, as a divisor: a peer that makes up
/// models gets no more of it.
const PROVIDERS_SHARE: usize = 4;
/// The time between searches for a provider: a dial and a handshake are over by then.
const WANT_FIRST: Micros = Micros::from_secs(5);
/// The longest such time, after providers released this node: where they have too little room, each
/// node asks this rarely.
const WANT_MAX: Micros = Micros::from_secs(300);
/// A younger session is not released: its peer and the others do not know of each other yet.
const SETTLED: Micros = Micros::from_secs(3);
/// Where a crowd begins above the high watermark, as a divisor: then a session may end once its
/// peer was told of the others. An introducer that hundreds join in a second has no more sessions
/// than that.
const CROWD_SHARE: usize = 4;
/// After this a session that was found in use may be asked again.
const SPARED: Micros = Micros::from_secs(10);
/// After this, the request to a session that did not end counts as lost.
const ASKED: Micros = Micros::from_secs(5);
/// The time between attempts to release sessions, while there are too many.
const TRIM_AGAIN: Micros = Micros::from_secs(1);
