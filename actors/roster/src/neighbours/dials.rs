//! Whom to dial, and when: one rule for all.

use super::fair_queue::{FairQueue, Place};
use crate::eviction::Standing;
use kernel::{Awaited, Deadline, Entropy};
use messages::{Micros, Mono, NodeId, TicketKey};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Dials {
    peers: BTreeMap<NodeId, Dial>,
    trusted: FairQueue,
    /// The queue of peers known indirectly: any member can name any number of them.
    indirect: FairQueue,
    /// Dials that the transport has not answered.
    in_flight: Awaited<NodeId, Standing>,
    whom: Whom,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Whom {
    /// Nobody: nothing is loaded yet, or this node is provably not a member any more.
    #[default]
    Nobody,
    /// Only peers that the plan or a request names: there are enough sessions.
    Chosen,
    AllDue,
    /// Nobody any more: the node leaves.
    Over,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Dial {
    standing: Standing,
    /// Failures since the last session that lasted.
    failures: u32,
    /// Whether the latest dial failed, or the latest session did not last.
    failed: bool,
    next: Next,
    last: Option<Mono>,
    /// When the last dial or session ended.
    lost: Option<Mono>,
    /// One of the two nodes has enough neighbours: the peer is not dialled before this time.
    rest: Option<Mono>,
    /// How many times in a row that happened.
    rests: u32,
}

/// When a peer is dialled next.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum Next {
    #[default]
    Unplanned,
    /// At this time. The peer is in a queue.
    Due(Mono),
    /// Never, unless the peer's record changes: one node refused the other for good.
    Never,
}

impl Dial {
    const fn due(&self) -> Option<Mono> {
        match self.next {
            Next::Due(at) => Some(at),
            Next::Unplanned | Next::Never => None,
        }
    }

    /// Lifts a final refusal.
    fn allow(&mut self) {
        if self.next == Next::Never {
            self.next = Next::Unplanned;
        }
    }

    /// Where the dial waits in its queue.
    const fn place(&self) -> Place {
        let (provenance, failed) = (self.standing.provenance, self.failed);
        Place { provenance, failed }
    }
}

impl Dials {
    /// Sets whom this node dials, unless it leaves.
    pub(super) fn dial_only(&mut self, whom: Whom) {
        if !self.is_over() {
            self.whom = whom;
        }
    }

    pub(super) const fn leave(&mut self) {
        self.whom = Whom::Over;
    }

    pub(super) const fn is_over(&self) -> bool {
        matches!(self.whom, Whom::Over)
    }

    /// Whether anybody is dialled.
    const fn is_open(&self) -> bool {
        matches!(self.whom, Whom::Chosen | Whom::AllDue)
    }

    /// Dials a peer at this time, unless a dial of it is planned already.
    pub(super) fn want(&mut self, peer: NodeId, at: Mono) {
        let dial = self.peers.entry(peer).or_default();
        if dial.next == Next::Unplanned && !self.in_flight.has(&peer) {
            self.schedule(peer, at);
        }
    }

    /// Sets a peer's standing: trusted peers are dialled before those known indirectly.
    pub(super) fn place(&mut self, peer: NodeId, standing: Standing) {
        if self.peers.entry(peer).or_default().standing != standing {
            let due = self.unschedule(peer);
            self.peers.entry(peer).or_default().standing = standing;
            if let Some(at) = due {
                self.schedule(peer, at);
            }
        }
    }

    /// Something about the peer changed: whatever stopped or delayed its dials may be over.
    pub(super) fn changed(&mut self, peer: NodeId, now: Mono, entropy: &mut Entropy) {
        let dial = self.peers.entry(peer).or_default();
        dial.allow();
        // A peer that changes its record all the time is not dialled all the time.
        let earliest = dial.last.map_or(now, |last| last + CHANGED_PAUSE).max(now);
        kernel::sometimes!(
            earliest > now,
            "roster: a changed record waits for its dial"
        );
        let earliest = dial.rest.map_or(earliest, |rest| rest.max(earliest));
        let at = earliest + Micros(entropy.below(SPREAD.0));
        let sooner = dial.due().is_none_or(|due| at < due);
        if sooner && !self.in_flight.has(&peer) {
            self.schedule(peer, at);
        }
    }

    /// There is a connection, so nothing to dial.
    pub(super) fn connected(&mut self, peer: NodeId) {
        self.in_flight.answered(&peer);
        self.unschedule(peer);
    }

    /// The peer admits this node: its earlier refusal is void.
    pub(super) fn admitted(&mut self, peer: NodeId) {
        self.connected(peer);
        self.peers.entry(peer).or_default().allow();
    }

    /// A dial led to no session, or a session ended; `lasted`: it was active for a while.
    pub(super) fn ended(&mut self, peer: NodeId, lasted: bool, now: Mono, entropy: &mut Entropy) {
        self.connected(peer);
        let are_few = self.peers.len() <= FEW_PEERS;
        let dial = self.peers.entry(peer).or_default();
        if lasted {
            dial.failures = 0;
        }
        kernel::sometimes!(dial.failures >= 5, "roster: a dial's wait is the longest");
        dial.failed = !lasted;
        dial.lost = Some(now);
        let longest = if dial.standing.trusted || are_few && dial.failures < EARLY_FAILURES {
            BACKOFF_MAX
        } else {
            BACKOFF_INDIRECT_MAX
        };
        let base = BACKOFF_FIRST.doubled(dial.failures, longest);
        dial.failures = dial.failures.saturating_add(1);
        if dial.next != Next::Never {
            let jitter = Micros(entropy.below(base.0 / 2));
            self.schedule(peer, now + Micros(base.0 * 3 / 4) + jitter);
        }
    }

    /// Gives up the dials that the transport has not answered in time.
    pub(super) fn expire(&mut self, now: Mono, entropy: &mut Entropy) {
        for (peer, _) in self.in_flight.take_late(now) {
            kernel::sometimes!(true, "roster: a dial is not answered");
            self.ended(peer, false, now, entropy);
        }
    }

    /// The peer refused this node for good, or this node refused it.
    pub(super) fn stop(&mut self, peer: NodeId) {
        self.connected(peer);
        self.peers.entry(peer).or_default().next = Next::Never;
    }

    pub(super) fn forget(&mut self, peer: NodeId) {
        self.connected(peer);
        self.peers.remove(&peer);
    }

    /// How many dials of this kind and ticket are in flight; `None` where no more may start.
    fn open(&self, trusted: bool, ticket: Option<TicketKey>) -> Option<usize> {
        let standings = self.in_flight.iter().map(|(_, standing)| standing);
        let all = standings.filter(|standing| standing.trusted == trusted);
        let by_ticket = |standing: &&Standing| standing.provenance.ticket == ticket;
        let count = all.clone().filter(by_ticket).count();
        let most = if trusted { KIND_MAX } else { BY_TICKET_MAX };
        kernel::sometimes!(
            all.clone().count() >= KIND_MAX,
            "roster: a kind's share of the dials is spent"
        );
        kernel::sometimes!(
            count >= most && most < KIND_MAX,
            "roster: a ticket's share of the dials is spent"
        );
        (all.count() < KIND_MAX && count < most).then_some(count)
    }

    const fn queue(&mut self, trusted: bool) -> &mut FairQueue {
        if trusted {
            &mut self.trusted
        } else {
            &mut self.indirect
        }
    }

    /// When the next dial is due that has room.
    fn first(&self) -> Option<Mono> {
        if self.whom != Whom::AllDue || self.in_flight.len() >= DIALS_MAX {
            kernel::sometimes!(
                self.in_flight.len() >= DIALS_MAX,
                "roster: all dials are in flight"
            );
            return None;
        }
        let is_open = |trusted| move |ticket| self.open(trusted, ticket).is_some();
        let trusted = self.trusted.first(is_open(true));
        let indirect = self.indirect.first(is_open(false));
        trusted.into_iter().chain(indirect).min()
    }

    /// The next peer that is due: trusted peers first, or a random one. Where few dials are open, a
    /// random choice keeps neighbours that died from taking all of them.
    pub(super) fn take(&mut self, now: Mono, draw: Option<u64>) -> Option<NodeId> {
        if self.first()? > now {
            return None;
        }
        if let Some(draw) = draw {
            return self.take_any(now, draw);
        }
        let trusted = self.take_from(now, true, None);
        trusted.or_else(|| self.take_from(now, false, None))
    }

    /// A random peer that is due, however many sessions there are.
    pub(super) fn take_any(&mut self, now: Mono, draw: u64) -> Option<NodeId> {
        if !self.is_open() || self.in_flight.len() >= DIALS_MAX {
            return None;
        }
        let (kind, draw) = (draw & 1 == 0, Some(draw >> 1));
        let peer = self.take_from(now, kind, draw);
        peer.or_else(|| self.take_from(now, !kind, draw))
    }

    /// Takes this peer, whether it is due or not.
    pub(super) fn take_this(&mut self, now: Mono, peer: NodeId) -> bool {
        let room = !self.is_over() && self.in_flight.len() < DIALS_MAX;
        if room {
            self.begin(peer, now);
        }
        room
    }

    /// The peer reports where it listens. Returns whether it is to be dialled now; a dial that is
    /// underway starts again only if the peer has moved.
    pub(super) fn called(&mut self, peer: NodeId, now: Mono, has_moved: bool) -> bool {
        if has_moved && self.is_open() {
            self.in_flight.answered(&peer);
        }
        self.peers.entry(peer).or_default().failures = 0;
        self.is_open() && !self.is_underway(peer) && self.take_this(now, peer)
    }

    /// Whether a peer may be dialled now; `anyway`: even if one of the two nodes has enough
    /// neighbours, or the peer was not reached some time ago.
    pub(super) fn may_be_taken(&self, peer: NodeId, now: Mono, anyway: bool) -> bool {
        let Some(dial) = self.peers.get(&peer).filter(|_| self.is_open()) else {
            return false;
        };
        let rests = dial.rest.is_some_and(|rest| now < rest);
        let waits = dial.due().is_some_and(|due| due > now);
        let lately = dial.last.is_some_and(|at| now < at + BACKOFF_MAX);
        dial.due().is_some() && (!waits || anyway && (rests || !lately))
    }

    /// A peer that could not be dialled because its address was unknown counts as never tried.
    pub(super) fn reopen(&mut self, peer: NodeId) {
        let is_idle = |dial: &Dial| dial.next == Next::Unplanned && dial.lost.is_none();
        if !self.in_flight.has(&peer) && self.peers.get(&peer).is_some_and(is_idle) {
            self.peers.remove(&peer);
        }
    }

    /// Whether no dial of the peer was made or is planned.
    pub(super) fn is_untried(&self, peer: NodeId) -> bool {
        let is_known = self.in_flight.has(&peer) || self.peers.contains_key(&peer);
        self.is_open() && !is_known
    }

    /// Whether a dial or a session of the peer has ended lately: it may be gone.
    pub(super) fn was_lost(&self, peer: NodeId, now: Mono) -> bool {
        let lost = self.peers.get(&peer).and_then(|dial| dial.lost);
        lost.is_some_and(|lost| now < lost + BACKOFF_MAX)
    }

    fn begin(&mut self, peer: NodeId, now: Mono) {
        self.unschedule(peer);
        let dial = self.peers.entry(peer).or_default();
        dial.last = Some(now);
        let standing = dial.standing;
        self.in_flight.ask(peer, now + ANSWER_MAX, standing);
    }

    fn take_from(&mut self, now: Mono, trusted: bool, draw: Option<u64>) -> Option<NodeId> {
        let mut queue = std::mem::take(self.queue(trusted));
        let next = queue.next(now, draw, |ticket| self.open(trusted, ticket));
        *self.queue(trusted) = queue;
        self.begin(next?, now);
        next
    }

    /// One of the two nodes has enough neighbours. That is no failure. A peer that answers so again
    /// and again is in demand, and is asked less often.
    pub(super) fn rest(&mut self, peer: NodeId, now: Mono, entropy: &mut Entropy) {
        self.connected(peer);
        let dial = self.peers.entry(peer).or_default();
        let long_ago = dial.rest.is_none_or(|rest| now >= rest + REST_MAX);
        dial.rests = if long_ago { 0 } else { dial.rests + 1 };
        let base = REST.doubled(dial.rests, REST_MAX);
        kernel::sometimes!(base == REST_MAX, "roster: a rest is the longest");
        let until = now + base + Micros(entropy.below(base.0 / 4));
        (dial.failed, dial.rest) = (false, Some(until));
        if dial.next != Next::Never {
            self.schedule(peer, until);
        }
    }

    /// There is nobody else: peers that have enough neighbours are asked again.
    pub(super) fn wake(&mut self, now: Mono, entropy: &mut Entropy) {
        let rests = |dial: &Dial| dial.due().is_some() && dial.rest.is_some_and(|rest| now < rest);
        let resting = self.peers.iter().filter(|(_, dial)| rests(dial));
        for peer in resting.map(|(peer, _)| *peer).collect::<Vec<_>>() {
            self.schedule(peer, now + BACKOFF_FIRST + Micros(entropy.below(SPREAD.0)));
        }
    }

    /// There is a new way to peers that were not reached: those that are known to exist are dialled
    /// soon, and not at once, because all nodes of a network come back at the same time.
    pub(super) fn hasten(&mut self, now: Mono, entropy: &mut Entropy) {
        let waits = |dial: &Dial| {
            let is_late = dial.due().is_some_and(|due| due > now + HASTENED);
            dial.failed && dial.standing.trusted && is_late
        };
        let waiting = self.peers.iter().filter(|(_, dial)| waits(dial));
        for peer in waiting.map(|(peer, _)| *peer).collect::<Vec<_>>() {
            kernel::sometimes!(
                true,
                "roster: a relay is back, and a peer is dialled sooner"
            );
            self.schedule(peer, now + Micros(entropy.below(HASTENED.0)));
        }
    }

    /// Dials in flight that may lead to a session: the peer's last one did not fail.
    pub(super) fn underway(&self) -> usize {
        let failed = |peer| self.peers.get(&peer).is_some_and(|dial| dial.failed);
        let peers = self.in_flight.iter().map(|(peer, _)| peer);
        peers.filter(|peer| !failed(*peer)).count()
    }

    pub(super) fn is_underway(&self, peer: NodeId) -> bool {
        self.in_flight.has(&peer)
    }

    pub(super) fn in_flight(&self) -> Vec<NodeId> {
        self.in_flight.iter().map(|(peer, _)| peer).collect()
    }

    pub(super) fn deadline(&self) -> Option<Deadline> {
        Deadline::earliest([
            Deadline::at(self.first(), "dial"),
            self.in_flight.deadline("give up a dial"),
        ])
    }

    pub(super) fn invariants(&self) {
        assert!(self.in_flight.len() <= DIALS_MAX, "too many dials at once");
        let queued = self.trusted.len() + self.indirect.len();
        assert!(queued <= self.peers.len(), "a dial of nobody is queued");
    }

    fn schedule(&mut self, peer: NodeId, at: Mono) {
        self.unschedule(peer);
        let dial = self.peers.entry(peer).or_default();
        dial.next = Next::Due(at);
        let (trusted, place) = (dial.standing.trusted, dial.place());
        self.queue(trusted).insert(place, at, peer);
    }

    /// Cancels the planned dial of a peer, and returns when it was due.
    fn unschedule(&mut self, peer: NodeId) -> Option<Mono> {
        let dial = self.peers.get_mut(&peer)?;
        let at = dial.due()?;
        dial.next = Next::Unplanned;
        let (trusted, place) = (dial.standing.trusted, dial.place());
        self.queue(trusted).remove(place, at, peer);
        Some(at)
    }
}

/// Dials at once: a dial costs a socket's attention for seconds.
const DIALS_MAX: usize = 8;
/// Dials at once of trusted peers, and of those known indirectly: two places stay free for the
/// other kind when many of one kind do not answer.
const KIND_MAX: usize = 6;
/// Dials at once of peers known indirectly by one ticket: its holder can mint any number of
/// members, and those by other tickets still get a place. A network that one ticket admitted is
/// dialled four peers at a time.
const BY_TICKET_MAX: usize = 4;
const BACKOFF_FIRST: Micros = Micros::from_secs(1);
/// The longest wait: a node that comes back is found within half a minute.
const BACKOFF_MAX: Micros = Micros::from_secs(30);
/// The longest wait for a peer that never had a lasting session: it may not exist, and a full share
/// of such peers costs three dials a second. If it exists, it dials this node as well.
const BACKOFF_INDIRECT_MAX: Micros = Micros::from_secs(300);
/// Up to so many peers, all get the shorter wait at first. That is two dials a second at most.
const FEW_PEERS: usize = 64;
/// They keep it for about half an hour, which outlasts a usual outage.
const EARLY_FAILURES: u32 = 64;
/// How long a peer is not dialled after one of the two had enough neighbours, unless there is
/// nobody else: a mesh of 10,000 then asks one node twice a second at most, 100 times in each
/// minute.
const REST: Micros = Micros::from_secs(300);
/// The longest such time: a peer with many neighbours today has fewer in an hour.
const REST_MAX: Micros = Micros::from_secs(3_600);
/// The first dials of peers that were learnt together are spread over this time.
pub(super) const SPREAD: Micros = Micros::from_millis(250);
/// The dials that follow the return of a relay are spread over this time.
const HASTENED: Micros = Micros::from_secs(3);
/// The least time from one dial to the next that a change of the peer's record brings forward.
const CHANGED_PAUSE: Micros = Micros::from_secs(5);
/// After this a dial will not be answered: the transport's own limit is shorter.
const ANSWER_MAX: Micros = Micros::from_secs(30);
