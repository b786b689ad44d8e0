//! This node's neighbours: its sessions, its dials, and the plan that keeps their number between
//! the watermarks. Methods return [`Decision`]s, which the roster carries out in order.

mod dials;
mod fair_queue;
pub(crate) mod plan;
mod sessions;

use crate::introductions::Introductions;
use crate::members::{Addrs, Members};
use dials::{DialMode, Dials, SPREAD};
use kernel::{Deadline, Entropy, Exit, Reasons, ReturnReason};
use messages::limits::UNREACHED_MAX;
use messages::observer::Unreached;
use messages::peer_session::{Ended, LinkLoss};
use messages::ports::transport::DialError;
use messages::wire::Deny;
use messages::{Credential, LinkId, List, Micros, Mono, Neighbourhood, NodeId};
use plan::{Purpose, Topology};
use serde::{Deserialize, Serialize};
use sessions::Sessions;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Neighbours {
    me: NodeId,
    sessions: Sessions,
    dials: Dials,
    plan: Topology,
    /// The last dial error per member, up to the number shown to users.
    unreached: BTreeMap<NodeId, DialError>,
    /// Counts links rejected by the handshake limits, by reason.
    crowded_out: Reasons,
}

/// The inputs to a decision other than the state of [`Neighbours`].
#[derive(Debug)]
pub(crate) struct Context<'a> {
    pub(crate) now: Mono,
    pub(crate) entropy: &'a mut Entropy,
    pub(crate) members: &'a Members,
    /// A peer is not released until it has received all introductions.
    pub(crate) introductions: &'a Introductions,
    /// Whether a peer without an address can be dialled through a relay.
    pub(crate) has_relays: bool,
}

/// A connection, and whether this node dialled it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Link {
    pub(crate) id: LinkId,
    pub(crate) dialled: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    Dial(NodeId, Addrs),
    Close(Link, Closed),
    /// Start a session on this link.
    Start(NodeId, Link),
    /// Pass this link to the session.
    Link(NodeId, Link),
    /// Send the session this node's models and load, and the peer's offers.
    Brief(NodeId),
    Watch(NodeId),
    /// Ask the session to end unless it is in use.
    Release(NodeId),
    Kill(NodeId),
    /// Introduce the peer to the other neighbours.
    Introduce(NodeId),
    /// The session has ended: update the members, then call [`Neighbours::parted`].
    Ended {
        peer: NodeId,
        lasted: bool,
        why: Ended,
    },
    /// The session actor has exited: update the members, then call [`Neighbours::begin`] on the
    /// next link.
    Gone(NodeId, Option<Link>),
    /// The peer is unreachable or was lost, so its offers are ignored for a while.
    Absent(NodeId),
    /// One side had enough neighbours, so the peer's offers remain valid.
    Released(NodeId),
}

/// The reason sent to the peer when a link is closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Closed {
    #[error("a node has no session with itself")]
    Itself,
    #[error("the node is leaving")]
    Leaving,
    #[error("a newer link replaces this one")]
    Replaced,
    #[error("too many handshakes at once")]
    Handshakes,
    #[error("too many unauthenticated peers at once")]
    Unauthenticated,
    #[error("the session is too busy")]
    MailboxFull,
    #[error("the session is over")]
    Over,
    #[error("the session failed")]
    Failed,
    #[error("the peer is no longer a member")]
    NoMember,
}

/// Sessions.
impl Neighbours {
    pub(crate) fn new(me: NodeId, neighbourhood: Neighbourhood) -> Self {
        Self {
            me,
            sessions: Sessions::default(),
            dials: Dials::default(),
            plan: Topology::new(neighbourhood),
            unreached: BTreeMap::new(),
            crowded_out: Reasons::default(),
        }
    }

    pub(crate) const fn sessions(&self) -> &Sessions {
        &self.sessions
    }

    pub(crate) const fn crowded_out(&self) -> &Reasons {
        &self.crowded_out
    }

    /// Whether the mesh is small enough to connect to every known member.
    pub(crate) fn is_whole(&self, members: &Members) -> bool {
        self.plan.is_whole(members)
    }

    /// Skips the early exploratory dial that follows the first neighbour in a large mesh.
    #[cfg(test)]
    pub(crate) const fn assume_part(&mut self) {
        self.plan.assume_part();
    }

    /// Stops dialling and accepting new sessions, for shutdown.
    pub(crate) const fn leave(&mut self) {
        self.dials.leave();
    }

    pub(crate) const fn is_leaving(&self) -> bool {
        self.dials.is_over()
    }

    pub(crate) fn link_up(&mut self, cx: &mut Context<'_>, peer: NodeId, link: Link) -> Decisions {
        if peer == self.me {
            return vec![Decision::Close(link, Closed::Itself)];
        }
        self.dials.connected(peer);
        if self.is_leaving() && !self.sessions.is_live(peer) {
            kernel::sometimes!(true, "roster: a link comes up while the node leaves");
            vec![Decision::Close(link, Closed::Leaving)]
        } else if self.sessions.contains(peer) {
            Vec::from_iter(self.sessions.add_link(peer, link))
        } else {
            self.begin(cx, peer, link)
        }
    }

    /// Starts a session for a peer without one, if the handshake limits allow.
    pub(crate) fn begin(&mut self, cx: &mut Context<'_>, peer: NodeId, link: Link) -> Decisions {
        self.dials.connected(peer);
        let known = cx.members.knows(peer);
        if let Err(why) = self.sessions.has_room(known) {
            self.crowded_out.add(why);
            return vec![Decision::Close(link, why), self.dial_failed(cx, peer)];
        }
        self.sessions.begin(peer, known, Some(link))
    }

    /// Handles a link message that could not be delivered to its session.
    pub(crate) fn link_returned(
        &mut self,
        cx: &mut Context<'_>,
        (peer, link): (NodeId, Link),
        why: ReturnReason,
    ) -> Decisions {
        if why != ReturnReason::NoActor {
            return vec![Decision::Close(link, Closed::MailboxFull)];
        }
        kernel::sometimes!(true, "roster: a link comes too late for its session");
        if self.sessions.is_live(peer) {
            self.sessions.defer_link(peer, link);
            Vec::new()
        } else if self.sessions.contains(peer) {
            self.link_up(cx, peer, link)
        } else {
            vec![Decision::Close(link, Closed::Over)]
        }
    }

    /// Registers an unknown session, which an earlier incarnation of the roster may have started.
    pub(crate) fn adopt(&mut self, cx: &Context<'_>, peer: NodeId) -> Decisions {
        if self.sessions.contains(peer) {
            return Vec::new();
        }
        kernel::sometimes!(true, "roster: it adopts a session");
        self.dials.connected(peer);
        self.sessions.begin(peer, cx.members.knows(peer), None)
    }

    /// Records the credential with which the peer was admitted.
    pub(crate) fn admit(&mut self, peer: NodeId, credential: &Credential) {
        self.sessions.came_by(peer, credential);
    }

    /// Activates a session after mutual admission. Returns whether it is now active.
    pub(crate) fn activate(&mut self, now: Mono, peer: NodeId) -> bool {
        self.dials.admitted(peer);
        self.sessions.activate(now, peer)
    }

    /// Makes room for a new neighbour in a mesh larger than one neighbourhood. Also introduces it
    /// to the others, since such a mesh forwards only neighbours' introductions.
    pub(crate) fn joined(&mut self, cx: &mut Context<'_>, peer: NodeId) -> Decisions {
        match self.plan.joined(cx, &self.sessions, peer) {
            Some(released) => [vec![Decision::Introduce(peer)], release(released)].concat(),
            None => Vec::new(),
        }
    }

    /// Picks another session to release, because this one is in use.
    pub(crate) fn in_use(&mut self, cx: &mut Context<'_>, peer: NodeId) -> Decisions {
        self.sessions.spare(peer, self.plan.in_use(cx.now, peer));
        release(self.plan.trim(cx, &self.sessions))
    }

    /// Releases sessions above the high watermark, when due.
    pub(crate) fn trim(&mut self, cx: &mut Context<'_>) -> Decisions {
        if !self.plan.is_trim_due(cx.now) {
            return Vec::new();
        }
        release(self.plan.trim(cx, &self.sessions))
    }

    pub(crate) fn ended(&mut self, now: Mono, peer: NodeId, why: Ended) -> Decisions {
        self.sessions.end(now, peer, why)
    }

    pub(crate) fn down(&mut self, now: Mono, peer: NodeId, why: &Exit) -> Decisions {
        self.sessions.down(now, peer, why)
    }

    /// Schedules the next dials after a session ends, depending on the reason.
    pub(crate) fn parted(
        &mut self,
        cx: &mut Context<'_>,
        peer: NodeId,
        lasted: bool,
        why: &Ended,
    ) -> Decision {
        let deny = match why {
            Ended::DeniedByPeer(deny) | Ended::DeniedHere(deny) => Some(deny),
            Ended::LinkLost(_) | Ended::Left => None,
        };
        let released = deny == Some(&Deny::Enough);
        if cx.members.knows(peer) {
            if let Some(why) = why_away(why) {
                self.show_away(cx.members, peer, why);
            }
            self.dials.place(peer, cx.members.standing(peer));
            // Expiry is not final: a clock may be wrong, and expired members are dropped soon
            // anyway.
            let is_final = deny.is_some_and(|deny| deny.is_final() && *deny != Deny::Expired);
            kernel::sometimes!(is_final, "roster: a peer is not dialled any more");
            if released {
                self.dials.rest(peer, cx.now, cx.entropy);
            } else if is_final {
                self.dials.stop(peer);
            } else {
                self.dials.ended(peer, lasted, cx.now, cx.entropy);
            }
        } else {
            self.dials.forget(peer);
        }
        self.plan.parted(cx, peer, released);
        self.wake_if_alone(cx);
        if released {
            Decision::Released(peer)
        } else {
            Decision::Absent(peer)
        }
    }

    pub(crate) fn deadline(&self, members: &Members) -> Option<Deadline> {
        Deadline::earliest([self.dials.deadline(), self.plan.deadline(members)])
    }

    pub(crate) fn invariants(&self) {
        self.sessions.invariants();
        self.dials.invariants();
    }
}

/// Dials.
impl Neighbours {
    /// Schedules the first dials once the members are loaded. Contacts are dialled immediately;
    /// members get a random delay to avoid a thundering herd.
    pub(crate) fn start(&mut self, cx: &mut Context<'_>) {
        self.plan.begin(cx.now);
        let contacts = cx.members.contacts().into_iter().map(|peer| (peer, false));
        let members = cx.members.all().into_iter().map(|peer| (peer, true));
        for (peer, waits) in contacts.chain(members) {
            if !self.sessions.is_live(peer) {
                let delay = if waits { cx.entropy.below(SPREAD.0) } else { 0 };
                self.dials.place(peer, cx.members.standing(peer));
                self.dials.want(peer, cx.now + Micros(delay));
            }
        }
    }

    /// Updates the dial mode. `is_out` means that this node's membership has ended.
    pub(crate) fn gauge(&mut self, is_out: bool) {
        let whom = if is_out || !self.plan.has_begun() {
            DialMode::Nobody
        } else if self.plan.lacks_sessions(&self.sessions, &self.dials) {
            DialMode::AllDue
        } else {
            DialMode::Chosen
        };
        self.dials.dial_only(whom);
    }

    /// Dials due peers up to the concurrency limits, then those chosen by the plan.
    pub(crate) fn dial(&mut self, cx: &mut Context<'_>, is_out: bool) -> Decisions {
        self.dials.expire(cx.now, cx.entropy);
        let mut dials = Vec::new();
        loop {
            self.gauge(is_out);
            // Pick at random when the mesh is too large to dial everyone.
            let draw = (!self.is_whole(cx.members)).then(|| cx.entropy.number());
            let Some(peer) = self.dials.take(cx.now, draw) else {
                break;
            };
            dials.extend(self.dial_one(cx, peer));
        }
        if self.plan.take_look(cx)
            && let Some(peer) = self.dials.take_any(cx.now, cx.entropy.number())
            && let Some(dial) = self.dial_one(cx, peer)
        {
            self.plan.dialled(peer, Purpose::LookAround);
            dials.push(dial);
        }
        if let Some(mut providers) = self.plan.take_search(cx, &self.sessions, &self.dials) {
            providers.retain(|peer| *peer != self.me);
            dials.extend(self.dial_any(cx, providers, Purpose::Provider));
        }
        dials
    }

    /// Dials one more of the `providers` for a request that no neighbour can serve now. A neighbour
    /// may still list the model, since a silent peer stays until its link times out. Prefers those
    /// `named` by a full provider, which have free slots.
    pub(crate) fn wanted(
        &mut self,
        cx: &mut Context<'_>,
        mut providers: BTreeSet<NodeId>,
        is_served: bool,
        named: &[NodeId],
    ) -> Option<Decision> {
        let on_chance = is_served && named.is_empty();
        if !(self.plan).may_try(cx.members, &self.sessions, &self.dials, on_chance) {
            return None;
        }
        providers.retain(|peer| *peer != self.me && !self.sessions.is_live(*peer));
        providers.retain(|peer| {
            self.dials.may_be_taken(*peer, cx.now, true) || self.dials.is_untried(*peer)
        });
        if providers.iter().any(|peer| named.contains(peer)) {
            kernel::sometimes!(
                true,
                "roster: a provider with room is dialled for a request"
            );
            providers.retain(|peer| named.contains(peer));
        }
        self.dial_any(cx, Vec::from_iter(providers), Purpose::Request)
    }

    /// Dials a disconnected member that reported its addresses or is expected back.
    pub(crate) fn called(
        &mut self,
        cx: &Context<'_>,
        peer: NodeId,
        has_moved: bool,
    ) -> Option<Decision> {
        let is_due = self.dials.called(peer, cx.now, has_moved);
        is_due.then(|| self.dial_one(cx, peer))?
    }

    /// Handles a dial that failed to connect or hit the handshake limit.
    pub(crate) fn dial_failed(&mut self, cx: &mut Context<'_>, peer: NodeId) -> Decision {
        kernel::sometimes!(true, "roster: a dial fails");
        if is_away(cx.members, &self.sessions, peer) {
            self.dials.ended(peer, false, cx.now, cx.entropy);
        } else {
            self.dials.connected(peer);
        }
        self.plan.not_reached(cx.now, peer);
        self.wake_if_alone(cx);
        Decision::Absent(peer)
    }

    /// Fails all in-flight dials after the transport goes down.
    pub(crate) fn transport_down(&mut self, cx: &mut Context<'_>) -> Decisions {
        kernel::sometimes!(true, "roster: the transport dies");
        let peers = self.dials.in_flight().into_iter();
        peers.map(|peer| self.dial_failed(cx, peer)).collect()
    }

    /// Retries unreachable peers soon after a relay reconnects.
    pub(crate) fn relayed(&mut self, now: Mono, entropy: &mut Entropy) {
        self.dials.hasten(now, entropy);
    }

    /// Handles a member's new record: it may have moved, or may admit this node now.
    pub(crate) fn updated(&mut self, cx: &mut Context<'_>, peer: NodeId, has_models: bool) {
        if !self.sessions.is_live(peer) && self.plan.has_begun() {
            self.dials.place(peer, cx.members.standing(peer));
            self.dials.changed(peer, cx.now, cx.entropy);
        }
        // A neighbour may have stopped serving a model.
        if has_models || self.sessions.is_active(peer) {
            self.plan.check_providers();
        }
    }

    /// Allows dialling a provider again once it has published its addresses.
    pub(crate) fn reopen(&mut self, peer: NodeId) {
        self.dials.reopen(peer);
    }

    /// Stops dialling a dropped member, unless it is also a contact or a provider.
    pub(crate) fn forget(&mut self, members: &Members, peer: NodeId) {
        if !members.knows(peer) {
            self.dials.forget(peer);
        }
    }

    pub(crate) fn in_flight(&self) -> Vec<NodeId> {
        self.dials.in_flight()
    }

    /// Records why a member is unreachable, for display.
    pub(crate) fn show_away(&mut self, members: &Members, peer: NodeId, why: DialError) {
        let is_away = |peer| is_away(members, &self.sessions, peer);
        self.unreached.retain(|peer, _| is_away(*peer));
        let room = self.unreached.len() < UNREACHED_MAX || self.unreached.contains_key(&peer);
        kernel::sometimes!(!room, "roster: more members than are shown are not reached");
        if room && is_away(peer) {
            self.unreached.insert(peer, why);
        }
    }

    /// The members that are still unreachable, each with its last dial error.
    pub(crate) fn unreached(&self, members: &Members) -> List<Unreached, UNREACHED_MAX> {
        let all = self.unreached.iter();
        let away = all.filter(|(peer, _)| is_away(members, &self.sessions, **peer));
        List::truncated(away.map(|(&peer, why)| Unreached {
            peer,
            why: why.clone(),
        }))
    }

    /// Dials a dequeued peer, unless it is already connected, unknown or has no route.
    fn dial_one(&mut self, cx: &Context<'_>, peer: NodeId) -> Option<Decision> {
        let addrs = cx.members.addrs_of(peer);
        let is_nowhere = addrs.is_empty() && !cx.has_relays;
        if is_nowhere || peer == self.me || !is_away(cx.members, &self.sessions, peer) {
            kernel::sometimes!(true, "roster: a dial has become pointless");
            self.dials.connected(peer);
            return None;
        }
        Some(Decision::Dial(peer, addrs))
    }

    /// Dials a random peer, preferring those without a recently failed dial or ended session.
    fn dial_any(
        &mut self,
        cx: &mut Context<'_>,
        peers: Vec<NodeId>,
        purpose: Purpose,
    ) -> Option<Decision> {
        let was_lost = |peer: &NodeId| self.dials.was_lost(*peer, cx.now);
        let (lost, sound): (Vec<_>, Vec<_>) = peers.into_iter().partition(was_lost);
        let peer = draw(cx.entropy, if sound.is_empty() { &lost } else { &sound })?;
        if !self.dials.take_this(cx.now, peer) {
            return None;
        }
        let dial = self.dial_one(cx, peer)?;
        self.plan.dialled(peer, purpose);
        Some(dial)
    }

    /// Retries peers that had enough neighbours if this node would otherwise be isolated.
    fn wake_if_alone(&mut self, cx: &mut Context<'_>) {
        let counts = self.sessions.counts();
        if counts.active + counts.own_handshakes + self.dials.underway() == 0 {
            self.dials.wake(cx.now, cx.entropy);
        }
    }
}

type Decisions = Vec<Decision>;

fn release(peers: Vec<NodeId>) -> Decisions {
    peers.into_iter().map(Decision::Release).collect()
}

/// Whether a peer is known and has no session.
fn is_away(members: &Members, sessions: &Sessions, peer: NodeId) -> bool {
    members.knows(peer) && !sessions.is_live(peer)
}

/// The error shown to users after a session ends, or `None` if the next dial will say more.
fn why_away(why: &Ended) -> Option<DialError> {
    match why {
        // Report it now, since the next dial takes several seconds to fail.
        Ended::LinkLost(LinkLoss::TimedOut) => Some(DialError::TimedOut),
        Ended::DeniedByPeer(Deny::Enough) | Ended::DeniedHere(Deny::Enough) => None,
        Ended::DeniedByPeer(Deny::SenderOutdated) | Ended::DeniedHere(Deny::ReceiverOutdated) => {
            Some(DialError::PeerOutdated)
        }
        Ended::DeniedByPeer(Deny::ReceiverOutdated) | Ended::DeniedHere(Deny::SenderOutdated) => {
            Some(DialError::PeerNewer)
        }
        Ended::DeniedByPeer(why) => Some(DialError::Denied(why.clone())),
        Ended::DeniedHere(why) => Some(DialError::NotAdmitted(why.clone())),
        Ended::LinkLost(_) | Ended::Left => None,
    }
}

fn draw(entropy: &mut Entropy, peers: &[NodeId]) -> Option<NodeId> {
    let count = u64::try_from(peers.len()).unwrap_or(u64::MAX);
    let drawn = usize::try_from(entropy.below(count)).ok()?;
    peers.get(drawn).copied()
}
