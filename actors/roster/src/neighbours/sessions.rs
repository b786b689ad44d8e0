//! Tracks a network's sessions: one per linked peer, from start until exit.

use super::{Closed, Decision, Link};
use kernel::Exit;
use messages::limits::HANDSHAKES_MAX;
use messages::peer_session::{Ended, LinkLoss};
use messages::wire::Deny;
use messages::{Credential, Micros, Mono, NodeId, TicketKey};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Sessions {
    map: BTreeMap<NodeId, Session>,
    counts: Counts,
}

/// Session counts by state, cached because every step reads them.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Counts {
    handshakes: usize,
    unauthenticated: usize,
    pub(crate) active: usize,
    /// Live outbound sessions, and how many of them are handshaking.
    pub(super) own: usize,
    pub(super) own_handshakes: usize,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Session {
    state: State,
    /// Whether the peer was known when the session began.
    known: bool,
    /// The session's links, newest last. Resent if the session restarts.
    links: Vec<Link>,
    /// The tickets with which the peer was admitted.
    pub(super) basis: messages::Basis,
    /// Whether this node dialled the peer.
    pub(super) dialled: bool,
    /// The session is exempt from release until this time.
    pub(super) spared: Mono,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum State {
    /// Not active yet, or recovering from a restart.
    #[default]
    Handshaking,
    /// Mutually admitted since this time.
    Active(Mono),
    /// Ending, but its `Down` has not arrived. Holds any new link for the next session.
    Ending(Option<Link>),
}

impl State {
    const fn is_live(self) -> bool {
        !matches!(self, Self::Ending(_))
    }

    /// Whether the session has been active for at least `LASTED`.
    fn lasted(self, now: Mono) -> bool {
        matches!(self, Self::Active(since) if now.since(since) >= LASTED)
    }
}

impl Sessions {
    pub(crate) const fn counts(&self) -> Counts {
        self.counts
    }

    pub(crate) fn contains(&self, peer: NodeId) -> bool {
        self.map.contains_key(&peer)
    }

    /// Whether the peer has a session that is not ending.
    pub(crate) fn is_live(&self, peer: NodeId) -> bool {
        self.state(peer).is_some_and(State::is_live)
    }

    pub(crate) fn is_active(&self, peer: NodeId) -> bool {
        matches!(self.state(peer), Some(State::Active(_)))
    }

    /// The active sessions, ordered by peer, each with its activation time.
    pub(super) fn active(&self) -> impl Iterator<Item = (NodeId, Mono, &Session)> {
        self.map.iter().filter_map(|(peer, of)| match of.state {
            State::Active(since) => Some((*peer, since, of)),
            State::Handshaking | State::Ending(_) => None,
        })
    }

    pub(crate) fn active_peers(&self) -> Vec<NodeId> {
        self.active().map(|(peer, ..)| peer).collect()
    }

    /// Peers whose session has been active for at least `LASTED`.
    pub(crate) fn lasting(&self, now: Mono) -> Vec<NodeId> {
        self.peers(|session| session.state.lasted(now))
    }

    /// Peers with a session that is not ending, in order.
    pub(crate) fn live_peers(&self) -> Vec<NodeId> {
        self.peers(|session| session.state.is_live())
    }

    /// Peers whose membership depends on this ticket.
    pub(crate) fn by_tickets(&self, tickets: &[TicketKey]) -> Vec<NodeId> {
        self.peers(|session| tickets.iter().any(|it| session.basis.depends_on(*it)))
    }

    /// Whether another handshake may start. Unauthenticated peers never get all the slots:
    /// identities are free to create, and members must still be able to connect.
    pub(super) fn has_room(&self, known: bool) -> Result<(), Closed> {
        if self.counts.handshakes >= HANDSHAKES_MAX {
            kernel::sometimes!(true, "roster: too many handshakes");
            return Err(Closed::Handshakes);
        }
        if !known && self.counts.unauthenticated >= UNAUTHENTICATED_MAX {
            kernel::sometimes!(true, "roster: too many unauthenticated peers");
            return Err(Closed::Unauthenticated);
        }
        Ok(())
    }

    /// Starts a session on a link. Without a link, adopts a session that is already running.
    pub(super) fn begin(&mut self, peer: NodeId, known: bool, link: Option<Link>) -> Vec<Decision> {
        let session = Session {
            known,
            dialled: link.is_some_and(|link| link.dialled),
            links: Vec::from_iter(link),
            ..Session::default()
        };
        self.put(peer, session);
        let start = link.map(|link| Decision::Start(peer, link));
        start.into_iter().chain(self.brief(peer)).collect()
    }

    /// Adds a link to the peer's session, or holds it for the next session if this one is ending.
    pub(super) fn add_link(&mut self, peer: NodeId, link: Link) -> Option<Decision> {
        if let State::Ending(older) = self.state(peer)? {
            kernel::sometimes!(true, "roster: a link comes up while a session ends");
            self.set(peer, State::Ending(Some(link)));
            let older = older.filter(|older| older.id != link.id)?;
            kernel::sometimes!(true, "roster: two links come as a session ends");
            return Some(Decision::Close(older, Closed::Replaced));
        }
        kernel::sometimes!(true, "roster: a peer has another link");
        let mut session = self.remove(peer)?;
        session.links.retain(|known| known.id != link.id);
        session.links.push(link);
        if session.links.len() > LINKS_MAX {
            kernel::sometimes!(true, "roster: the oldest link of a peer is forgotten");
            session.links.remove(0);
        }
        session.dialled |= link.dialled;
        self.put(peer, session);
        Some(Decision::Link(peer, link))
    }

    /// Holds a link for the next session, while this session's `Down` is in flight.
    pub(super) fn defer_link(&mut self, peer: NodeId, link: Link) {
        self.set(peer, State::Ending(Some(link)));
    }

    /// Records the credential with which the peer was admitted.
    pub(super) fn came_by(&mut self, peer: NodeId, credential: &Credential) {
        if let Some(session) = self.map.get_mut(&peer) {
            session.basis = credential.basis();
        }
    }

    /// Activates a session after mutual admission. Returns whether it is now active.
    pub(super) fn activate(&mut self, now: Mono, peer: NodeId) -> bool {
        if self.state(peer) == Some(State::Handshaking) {
            self.set(peer, State::Active(now));
        }
        self.is_active(peer)
    }

    pub(super) fn spare(&mut self, peer: NodeId, until: Mono) {
        if let Some(session) = self.map.get_mut(&peer) {
            session.spared = until;
        }
    }

    /// Handles a session reporting its end. Its `Down` follows.
    pub(super) fn end(&mut self, now: Mono, peer: NodeId, why: Ended) -> Vec<Decision> {
        let Some(state) = self.state(peer) else {
            kernel::sometimes!(true, "roster: a session of an earlier incarnation ends");
            self.put(peer, Session::default());
            return [vec![Decision::Watch(peer)], self.end(now, peer, why)].concat();
        };
        if !state.is_live() {
            return Vec::new();
        }
        self.set(peer, State::Ending(None));
        // The peer may have sent a replacement just before. If not, it refuses the next handshake.
        let is_of_old = matches!(state, State::Active(_))
            && matches!(why, Ended::DeniedByPeer(Deny::Revoked | Deny::Expired));
        kernel::sometimes!(is_of_old, "roster: a membership ends under a session");
        let (lasted, why) = (state.lasted(now), if is_of_old { RESET } else { why });
        vec![Decision::Ended { peer, lasted, why }]
    }

    /// Handles the exit of a session's incarnation.
    pub(super) fn down(&mut self, now: Mono, peer: NodeId, why: &Exit) -> Vec<Decision> {
        let Some(state) = self.state(peer) else {
            return Vec::new();
        };
        if let State::Ending(next) = state {
            self.remove(peer);
            return vec![Decision::Gone(peer, next)];
        }
        if why.is_crash() {
            kernel::sometimes!(true, "roster: a session crashes");
            self.set(peer, State::Handshaking);
            // The next incarnation does not know about this one's streams.
            self.spare(peer, now + STREAMS_MAX);
            return self.brief(peer).collect();
        }
        let mut decisions = Vec::new();
        if let Exit::StartFailed(_) = why {
            kernel::sometimes!(true, "roster: a session has spent its restarts");
            decisions = self.kill(peer, Closed::Failed);
        }
        self.remove(peer);
        let (lasted, why) = (state.lasted(now), RESET);
        decisions.push(Decision::Ended { peer, lasted, why });
        decisions
    }

    /// Kills an unresponsive session and closes its links.
    pub(crate) fn kill(&self, peer: NodeId, why: Closed) -> Vec<Decision> {
        let close = self.links(peer).map(|link| Decision::Close(link, why));
        [Decision::Kill(peer)].into_iter().chain(close).collect()
    }

    pub(super) fn invariants(&self) {
        assert!(
            self.counts.unauthenticated <= self.counts.handshakes,
            "more unauthenticated peers than handshakes"
        );
        assert!(
            self.counts.handshakes + self.counts.active <= self.map.len(),
            "more states than sessions"
        );
        let mut links = self.map.values().map(|session| session.links.len());
        assert!(links.all(|links| links <= LINKS_MAX), "too many links");
    }

    /// Sends the session's current incarnation all the state it needs.
    fn brief(&self, peer: NodeId) -> impl Iterator<Item = Decision> {
        let links = self.links(peer).map(move |link| Decision::Link(peer, link));
        links.chain([Decision::Brief(peer), Decision::Watch(peer)])
    }

    fn state(&self, peer: NodeId) -> Option<State> {
        self.map.get(&peer).map(|session| session.state)
    }

    fn links(&self, peer: NodeId) -> impl Iterator<Item = Link> {
        let session = self.map.get(&peer).into_iter();
        session.flat_map(|session| session.links.iter().copied())
    }

    fn peers(&self, is_such: impl Fn(&Session) -> bool) -> Vec<NodeId> {
        let such = self.map.iter().filter(|(_, session)| is_such(session));
        such.map(|(peer, _)| *peer).collect()
    }

    /// Inserts a session for a peer that has none.
    fn put(&mut self, peer: NodeId, session: Session) {
        self.counts.change(&session, |count| *count += 1);
        self.map.insert(peer, session);
    }

    fn remove(&mut self, peer: NodeId) -> Option<Session> {
        let session = self.map.remove(&peer)?;
        self.counts.change(&session, |count| *count -= 1);
        Some(session)
    }

    fn set(&mut self, peer: NodeId, state: State) {
        if let Some(session) = self.remove(peer) {
            self.put(peer, Session { state, ..session });
        }
    }
}

impl Counts {
    /// Applies `change` to each count that includes the session.
    fn change(&mut self, session: &Session, change: impl Fn(&mut usize)) {
        let is_handshaking = session.state == State::Handshaking;
        for (count, includes) in [
            (&mut self.handshakes, is_handshaking),
            (&mut self.unauthenticated, is_handshaking && !session.known),
            (&mut self.active, matches!(session.state, State::Active(_))),
            (&mut self.own, session.dialled && session.state.is_live()),
            (&mut self.own_handshakes, session.dialled && is_handshaking),
        ] {
            if includes {
                change(count);
            }
        }
    }
}

/// An end reason with no bearing on membership.
const RESET: Ended = Ended::LinkLost(LinkLoss::Reset);
/// Maximum links resent to a restarted session: as many as may still be up.
const LINKS_MAX: usize = 3;
/// Maximum concurrent handshakes with unauthenticated peers.
const UNAUTHENTICATED_MAX: usize = HANDSHAKES_MAX * 3 / 4;
/// A session that stays active this long resets the backoff and makes its peer trusted.
const LASTED: Micros = Micros::from_secs(10);
/// Maximum lifetime of an earlier incarnation's streams. A leaving session has the same limit.
const STREAMS_MAX: Micros = Micros::from_secs(60);
