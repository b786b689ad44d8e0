//! Dial scheduling and backoff for all peers.

use super::fair_queue::{FairQueue, QueueKey};
use crate::eviction::Standing;
use kernel::{Awaited, Deadline, Entropy};
use messages::{Micros, Mono, NodeId, TicketKey};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Dials {
    peers: BTreeMap<NodeId, Dial>,
    trusted: FairQueue,
    /// A separate queue for indirectly known peers, since any member can introduce any number.
    indirect: FairQueue,
    /// Dials awaiting a result from the transport.
    in_flight: Awaited<NodeId, Standing>,
    whom: DialMode,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum DialMode {
    /// No dials: the roster is still loading, or this node's membership has provably ended.
    #[default]
    Nobody,
    /// There are enough sessions, so only peers chosen by the plan or a request are dialled.
    Chosen,
    AllDue,
    /// No more dials: the node is shutting down.
    Over,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Dial {
    standing: Standing,
    /// Failures since the last lasting session.
    failures: u32,
    /// Whether the last dial failed or the last session was short-lived.
    failed: bool,
    next: Next,
    last: Option<Mono>,
    /// When the last dial or session ended.
    lost: Option<Mono>,
    /// End of the cooldown that starts when either side has enough neighbours.
    rest: Option<Mono>,
    /// The number of consecutive cooldowns.
    rests: u32,
}

/// When a peer is dialled next.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum Next {
    #[default]
    Unplanned,
    /// Queued for this time.
    Due(Mono),
    /// Not until the peer's record changes: one side refused the other permanently.
    Never,
}

impl Dial {
    const fn due(&self) -> Option<Mono> {
        match self.next {
            Next::Due(at) => Some(at),
            Next::Unplanned | Next::Never => None,
        }
    }

    /// Lifts a permanent refusal.
    fn allow(&mut self) {
        if self.next == Next::Never {
            self.next = Next::Unplanned;
        }
    }

    const fn place(&self) -> QueueKey {
        let (provenance, failed) = (self.standing.provenance, self.failed);
        QueueKey { provenance, failed }
    }
}

impl Dials {
    /// Sets the dial mode, unless the node is shutting down.
    pub(super) fn dial_only(&mut self, whom: DialMode) {
        if !self.is_over() {
            self.whom = whom;
        }
    }

    pub(super) const fn leave(&mut self) {
        self.whom = DialMode::Over;
    }

    pub(super) const fn is_over(&self) -> bool {
        matches!(self.whom, DialMode::Over)
    }

    /// Whether dialling is enabled.
    const fn is_open(&self) -> bool {
        matches!(self.whom, DialMode::Chosen | DialMode::AllDue)
    }

    /// Schedules a dial at `at`, unless one is already scheduled or in flight.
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

    /// Brings the dial forward after the peer's record changes, lifting any refusal or backoff.
    pub(super) fn changed(&mut self, peer: NodeId, now: Mono, entropy: &mut Entropy) {
        let dial = self.peers.entry(peer).or_default();
        dial.allow();
        // Rate-limit dials to a peer whose record keeps changing.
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

    /// Cancels any scheduled or in-flight dial of a connected peer.
    pub(super) fn connected(&mut self, peer: NodeId) {
        self.in_flight.answered(&peer);
        self.unschedule(peer);
    }

    /// Clears an earlier refusal once the peer admits this node.
    pub(super) fn admitted(&mut self, peer: NodeId) {
        self.connected(peer);
        self.peers.entry(peer).or_default().allow();
    }

    /// Schedules a retry after a failed dial or an ended session. `lasted` resets the backoff.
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

    /// Fails dials that the transport has not answered in time.
    pub(super) fn expire(&mut self, now: Mono, entropy: &mut Entropy) {
        for (peer, _) in self.in_flight.take_late(now) {
            kernel::sometimes!(true, "roster: a dial is not answered");
            self.ended(peer, false, now, entropy);
        }
    }

    /// Stops dialling a peer after a permanent refusal by either side.
    pub(super) fn stop(&mut self, peer: NodeId) {
        self.connected(peer);
        self.peers.entry(peer).or_default().next = Next::Never;
    }

    pub(super) fn forget(&mut self, peer: NodeId) {
        self.connected(peer);
        self.peers.remove(&peer);
    }

    /// The number of in-flight dials of this kind and ticket, or `None` if at the limit.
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

    /// When the next dial within the concurrency limits is due.
    fn first(&self) -> Option<Mono> {
        if self.whom != DialMode::AllDue || self.in_flight.len() >= DIALS_MAX {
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

    /// Takes the next due peer: trusted ones first, or a random one if `draw` is set. A random
    /// choice keeps dead neighbours from taking all of the few dial slots.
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

    /// Takes a random due peer, regardless of the number of sessions.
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

    /// Handles a peer reporting its addresses. Returns whether to dial it now; an in-flight dial
    /// restarts only if the peer has moved.
    pub(super) fn called(&mut self, peer: NodeId, now: Mono, has_moved: bool) -> bool {
        if has_moved && self.is_open() {
            self.in_flight.answered(&peer);
        }
        self.peers.entry(peer).or_default().failures = 0;
        self.is_open() && !self.is_underway(peer) && self.take_this(now, peer)
    }

    /// Whether a peer may be dialled now. `anyway` overrides a cooldown, or a backoff if the last
    /// dial was not recent.
    pub(super) fn may_be_taken(&self, peer: NodeId, now: Mono, anyway: bool) -> bool {
        let Some(dial) = self.peers.get(&peer).filter(|_| self.is_open()) else {
            return false;
        };
        let rests = dial.rest.is_some_and(|rest| now < rest);
        let waits = dial.due().is_some_and(|due| due > now);
        let lately = dial.last.is_some_and(|at| now < at + BACKOFF_MAX);
        dial.due().is_some() && (!waits || anyway && (rests || !lately))
    }

    /// Resets a peer to untried if it was skipped for lack of an address.
    pub(super) fn reopen(&mut self, peer: NodeId) {
        let is_idle = |dial: &Dial| dial.next == Next::Unplanned && dial.lost.is_none();
        if !self.in_flight.has(&peer) && self.peers.get(&peer).is_some_and(is_idle) {
            self.peers.remove(&peer);
        }
    }

    /// Whether the peer has never been dialled or scheduled.
    pub(super) fn is_untried(&self, peer: NodeId) -> bool {
        let is_known = self.in_flight.has(&peer) || self.peers.contains_key(&peer);
        self.is_open() && !is_known
    }

    /// Whether a dial or session ended recently, so the peer may be down.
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

    /// Starts a cooldown because one side has enough neighbours. This is not a failure, but
    /// repeated cooldowns back off, since the peer is in demand.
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

    /// Ends all cooldowns early because this node has no other peers.
    pub(super) fn wake(&mut self, now: Mono, entropy: &mut Entropy) {
        let rests = |dial: &Dial| dial.due().is_some() && dial.rest.is_some_and(|rest| now < rest);
        let resting = self.peers.iter().filter(|(_, dial)| rests(dial));
        for peer in resting.map(|(peer, _)| *peer).collect::<Vec<_>>() {
            self.schedule(peer, now + BACKOFF_FIRST + Micros(entropy.below(SPREAD.0)));
        }
    }

    /// Retries unreachable trusted peers soon after a new path appears. Adds jitter, since all
    /// nodes in the network reconnect at the same time.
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

    /// The number of in-flight dials likely to succeed, meaning that the previous one did not fail.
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

    /// Cancels a peer's scheduled dial, and returns when it was due.
    fn unschedule(&mut self, peer: NodeId) -> Option<Mono> {
        let dial = self.peers.get_mut(&peer)?;
        let at = dial.due()?;
        dial.next = Next::Unplanned;
        let (trusted, place) = (dial.standing.trusted, dial.place());
        self.queue(trusted).remove(place, at, peer);
        Some(at)
    }
}

/// Maximum concurrent dials. Each can occupy a socket for seconds.
const DIALS_MAX: usize = 8;
/// Maximum concurrent dials per kind (trusted or indirect), so that unresponsive peers of one kind
/// leave two slots for the other.
const KIND_MAX: usize = 6;
/// Maximum concurrent dials of indirectly known peers per ticket, so that a holder who mints ids
/// cannot starve other tickets. A single-ticket network is dialled four peers at a time.
const BY_TICKET_MAX: usize = 4;
const BACKOFF_FIRST: Micros = Micros::from_secs(1);
/// Maximum backoff, so that a returning node is found within half a minute.
const BACKOFF_MAX: Micros = Micros::from_secs(30);
/// Maximum backoff for a peer that never had a lasting session. It may not exist, and a full quota
/// of such peers costs three dials per second. A real peer also dials this node.
const BACKOFF_INDIRECT_MAX: Micros = Micros::from_secs(300);
/// Up to this many peers, all start with the shorter backoff: at most two dials per second.
const FEW_PEERS: usize = 64;
/// Failures before the longer backoff applies: about half an hour, longer than a typical outage.
const EARLY_FAILURES: u32 = 64;
/// Cooldown after either side had enough neighbours, unless this node is isolated. In a mesh of
/// 10,000, a node then gets at most two dials per second, or 100 per minute.
const REST: Micros = Micros::from_secs(300);
/// Maximum cooldown. A peer that is full now may have room in an hour.
const REST_MAX: Micros = Micros::from_secs(3_600);
/// Jitter for the first dials of peers that were discovered together.
pub(super) const SPREAD: Micros = Micros::from_millis(250);
/// Jitter for the dials that follow a relay reconnect.
const HASTENED: Micros = Micros::from_secs(3);
/// Minimum interval between dials when a record change brings one forward.
const CHANGED_PAUSE: Micros = Micros::from_secs(5);
/// Dial timeout, as a fallback: the transport's own timeout is shorter.
const ANSWER_MAX: Micros = Micros::from_secs(30);
