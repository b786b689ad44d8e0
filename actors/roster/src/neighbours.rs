//! This node's neighbours: its sessions, its dials, and the plan that keeps their number between
//! the watermarks. Methods return [`Decision`]s, which the roster carries out in order.

mod dials;
mod fair_queue;
pub(crate) mod plan;
mod sessions;

use crate::introductions::Introductions;
use crate::members::{Addrs, Members};
use dials::{Dials, SPREAD, Whom};
use kernel::{Deadline, Entropy, Exit, Reasons, ReturnReason};
use messages::limits::UNREACHED_MAX;
use messages::observer::Unreached;
use messages::peer_session::{Ended, LinkLoss};
use messages::ports::transport::DialError;
use messages::wire::latest::Deny;
use messages::{Credential, LinkId, List, Micros, Mono, Neighbourhood, NodeId};
use plan::{Plan, Purpose};
use serde::{Deserialize, Serialize};
use sessions::Sessions;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Neighbours {
    me: NodeId,
    sessions: Sessions,
    dials: Dials,
    plan: Plan,
    /// Why the last dial of a member failed, for as many members as users are shown.
    unreached: BTreeMap<NodeId, DialError>,
    /// Why links were closed for which there was no room.
    crowded_out: Reasons,
}

/// What a decision depends on besides the state of [`Neighbours`].
#[derive(Debug)]
pub(crate) struct Context<'a> {
    pub(crate) now: Mono,
    pub(crate) entropy: &'a mut Entropy,
    pub(crate) members: &'a Members,
    /// A peer is not released before it was told of the others.
    pub(crate) introductions: &'a Introductions,
    /// Whether a peer without an address can be dialled at a relay.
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
    /// Tell the session of this link.
    Link(NodeId, Link),
    /// Tell the session what this node serves, its load, and what the peer offers.
    Brief(NodeId),
    Watch(NodeId),
    /// Ask the session to end unless it is in use.
    Release(NodeId),
    Kill(NodeId),
    /// Introduce the peer to the other neighbours.
    Introduce(NodeId),
    /// The session is over: update the members, then call [`Neighbours::parted`].
    Ended {
        peer: NodeId,
        lasted: bool,
        why: Ended,
    },
    /// The ended session is down: update the members, then [`Neighbours::begin`] on the next link.
    Gone(NodeId, Option<Link>),
    /// The peer was not reached or was lost, so its offers do not count for a while.
    Absent(NodeId),
    /// One of the two nodes had enough neighbours, so the peer's offers still count.
    Released(NodeId),
}

/// Why a link is closed, as the peer is told.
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
            plan: Plan::new(neighbourhood),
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

    /// Whether every known member may be a neighbour.
    pub(crate) fn is_whole(&self, members: &Members) -> bool {
        self.plan.is_whole(members)
    }

    /// Skips the early look around after the first neighbour in a large mesh.
    #[cfg(test)]
    pub(crate) const fn assume_part(&mut self) {
        self.plan.assume_part();
    }

    /// The node leaves: it dials nobody and begins no session any more.
    pub(crate) const fn leave(&mut self) {
        self.dials.leave();
    }

    pub(crate) const fn is_leaving(&self) -> bool {
        self.dials.is_over()
    }

    /// A connection carries this network.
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

    /// Starts the session of a peer that has none, if there is room for another handshake.
    pub(crate) fn begin(&mut self, cx: &mut Context<'_>, peer: NodeId, link: Link) -> Decisions {
        self.dials.connected(peer);
        let known = cx.members.knows(peer);
        if let Err(why) = self.sessions.has_room(known) {
            self.crowded_out.add(why);
            return vec![Decision::Close(link, why), self.dial_failed(cx, peer)];
        }
        self.sessions.begin(peer, known, Some(link))
    }

    /// The message that tells a session of a link came back.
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

    /// A session sent a message. An earlier incarnation of the roster may have started it.
    pub(crate) fn adopt(&mut self, cx: &Context<'_>, peer: NodeId) -> Decisions {
        if self.sessions.contains(peer) {
            return Vec::new();
        }
        kernel::sometimes!(true, "roster: it adopts a session");
        self.dials.connected(peer);
        self.sessions.begin(peer, cx.members.knows(peer), None)
    }

    /// This node admits the peer by this credential.
    pub(crate) fn admit(&mut self, peer: NodeId, credential: &Credential) {
        self.sessions.came_by(peer, credential);
    }

    /// Both sides admitted each other. Returns whether the session is active now.
    pub(crate) fn activate(&mut self, now: Mono, peer: NodeId) -> bool {
        self.dials.admitted(peer);
        self.sessions.activate(now, peer)
    }

    /// Makes room for a new neighbour in a mesh that is larger than a neighbourhood. The others
    /// are told of it, because only introductions of neighbours are passed on there.
    pub(crate) fn joined(&mut self, cx: &mut Context<'_>, peer: NodeId) -> Decisions {
        match self.plan.joined(cx, &self.sessions, peer) {
            Some(released) => [vec![Decision::Introduce(peer)], release(released)].concat(),
            None => Vec::new(),
        }
    }

    /// A session that was asked to end is in use: another is asked.
    pub(crate) fn in_use(&mut self, cx: &mut Context<'_>, peer: NodeId) -> Decisions {
        self.sessions.spare(peer, self.plan.in_use(cx.now, peer));
        release(self.plan.trim(cx, &self.sessions))
    }

    /// Releases the sessions above the high watermark, if that is due.
    pub(crate) fn trim(&mut self, cx: &mut Context<'_>) -> Decisions {
        if !self.plan.is_trim_due(cx.now) {
            return Vec::new();
        }
        release(self.plan.trim(cx, &self.sessions))
    }

    /// A session reports its end.
    pub(crate) fn ended(&mut self, now: Mono, peer: NodeId, why: Ended) -> Decisions {
        self.sessions.end(now, peer, why)
    }

    pub(crate) fn down(&mut self, now: Mono, peer: NodeId, why: &Exit) -> Decisions {
        self.sessions.down(now, peer, why)
    }

    /// Plans the next dials after a session, by the reason of its end.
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
            // An expiry is not final: a clock may be wrong, and an expired member is dropped soon.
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
    /// Plans the first dials, once the members are loaded. Contacts are due at once. Members are
    /// due after a random delay, so that a whole network does not dial one node at once.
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

    /// Decides whom this node dials from now on. `is_out`: this node is not a member any more.
    pub(crate) fn gauge(&mut self, is_out: bool) {
        let whom = if is_out || !self.plan.has_begun() {
            Whom::Nobody
        } else if self.plan.lacks_sessions(&self.sessions, &self.dials) {
            Whom::AllDue
        } else {
            Whom::Chosen
        };
        self.dials.dial_only(whom);
    }

    /// Dials the peers that are due, as far as there is room, and then those of the plan.
    pub(crate) fn dial(&mut self, cx: &mut Context<'_>, is_out: bool) -> Decisions {
        self.dials.expire(cx.now, cx.entropy);
        let mut dials = Vec::new();
        loop {
            self.gauge(is_out);
            // Where not all members can be dialled, chance decides who is.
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

    /// A request asks for a model that no neighbour can serve now, even if one served it a moment
    /// ago: a silent neighbour stays one until its link is given up. Each question tries one more
    /// of the `providers`, and first those that a full provider `named`: they have room.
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

    /// A member without a session reports where it listens, or is expected back.
    pub(crate) fn called(
        &mut self,
        cx: &Context<'_>,
        peer: NodeId,
        has_moved: bool,
    ) -> Option<Decision> {
        let is_due = self.dials.called(peer, cx.now, has_moved);
        is_due.then(|| self.dial_one(cx, peer))?
    }

    /// A dial led to no connection, or there was no room for its handshake.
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

    /// The transport is down, and its dials died with it.
    pub(crate) fn transport_down(&mut self, cx: &mut Context<'_>) -> Decisions {
        kernel::sometimes!(true, "roster: the transport dies");
        let peers = self.dials.in_flight().into_iter();
        peers.map(|peer| self.dial_failed(cx, peer)).collect()
    }

    /// A relay is connected again: peers that were not reached are dialled soon.
    pub(crate) fn relayed(&mut self, now: Mono, entropy: &mut Entropy) {
        self.dials.hasten(now, entropy);
    }

    /// A member has a new record: it may have moved, or may admit this node now.
    pub(crate) fn updated(&mut self, cx: &mut Context<'_>, peer: NodeId, has_models: bool) {
        if !self.sessions.is_live(peer) && self.plan.has_begun() {
            self.dials.place(peer, cx.members.standing(peer));
            self.dials.changed(peer, cx.now, cx.entropy);
        }
        // A neighbour may have ceased to serve a model.
        if has_models || self.sessions.is_active(peer) {
            self.plan.check_providers();
        }
    }

    /// A provider has published its addresses.
    pub(crate) fn reopen(&mut self, peer: NodeId) {
        self.dials.reopen(peer);
    }

    /// A peer was dropped from the members. It is still dialled if it is a contact or a provider.
    pub(crate) fn forget(&mut self, members: &Members, peer: NodeId) {
        if !members.knows(peer) {
            self.dials.forget(peer);
        }
    }

    pub(crate) fn in_flight(&self) -> Vec<NodeId> {
        self.dials.in_flight()
    }

    /// Keeps the reason why a member is away, for users.
    pub(crate) fn show_away(&mut self, members: &Members, peer: NodeId, why: DialError) {
        let is_away = |peer| is_away(members, &self.sessions, peer);
        self.unreached.retain(|peer, _| is_away(*peer));
        let room = self.unreached.len() < UNREACHED_MAX || self.unreached.contains_key(&peer);
        kernel::sometimes!(!room, "roster: more members than are shown are not reached");
        if room && is_away(peer) {
            self.unreached.insert(peer, why);
        }
    }

    /// The members that are still away, each with the reason of its last dial.
    pub(crate) fn unreached(&self, members: &Members) -> List<Unreached, UNREACHED_MAX> {
        let all = self.unreached.iter();
        let away = all.filter(|(peer, _)| is_away(members, &self.sessions, **peer));
        List::truncated(away.map(|(&peer, why)| Unreached {
            peer,
            why: why.clone(),
        }))
    }

    /// Dials a peer that was taken from the queue, unless that is pointless.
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

    /// Dials a random one of the peers, if possible one whose dial or session has not just ended.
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

    /// If there is nobody else, peers that had enough neighbours are asked again.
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

/// What users see after a session has ended so; nothing where the next dial tells more.
fn why_away(why: &Ended) -> Option<DialError> {
    match why {
        // The dial that follows takes some seconds to fail.
        Ended::LinkLost(LinkLoss::TimedOut) => Some(DialError::TimedOut),
        Ended::DeniedByPeer(Deny::Enough) | Ended::DeniedHere(Deny::Enough) => None,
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
