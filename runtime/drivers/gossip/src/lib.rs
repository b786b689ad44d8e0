//! Broadcast trees: the protocol of `iroh-gossip` behind [`kernel::BroadcastTree`].
//!
//! The gossip store offers its neighbours. HyParView chooses some of them as neighbours in the
//! tree, and PlumTree sends each payload along the tree and announces it to the rest.
//!
//! This crate does no I/O, but it is not pure: `iroh-gossip` wants tokio's instants, which begin
//! with a reading of the clock. Only differences between them count, so a run in virtual time is
//! the same each time.

mod mirror;
#[cfg(test)]
mod tests;

use iroh_gossip::proto::topic::{Command, Config, Event, InEvent, OutEvent, State, Timer};
use iroh_gossip::proto::{HyparviewConfig, PlumtreeConfig, Scope};
use kernel::BroadcastTree;
use messages::wire::{BATCH_RECORDS_MAX, IHAVES_MAX, PAYLOAD_BYTES_MAX, TreeMessage};
use messages::{Digest, List, Micros, Mono, NodeId, SignedRecord};
use mirror::{from_theirs, to_theirs};
use n0_future::time::{Duration, Instant};
use rand_chacha::ChaCha8Rng;
use rand_core::SeedableRng;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::sync::LazyLock;

/// Neighbours in the tree, as in HyParView's paper: 2,000 nodes are some five hops apart.
const NEIGHBOURS: usize = 5;
/// With fewer neighbours than this, a node looks for more.
const NEIGHBOURS_MIN: usize = 3;
/// The wait before the first search for more neighbours. Each further one waits twice as long, up
/// to [`SEARCH_WAIT_MAX`]: where no candidate has room, asking more often finds none.
const SEARCH_WAIT: Micros = Micros::from_secs(2);
const SEARCH_WAIT_MAX: Micros = Micros::from_secs(512);
/// Neighbours of the gossip store that may be asked.
const CANDIDATES_MAX: usize = 1_024;
/// An announced payload that has not come after this is requested. On a longer path it may come
/// twice, which costs less than waiting does.
const GRAFT_AFTER: Duration = Duration::from_millis(100);
/// Announcements are gathered for this long.
const ANNOUNCE_AFTER: Duration = Duration::from_millis(20);
/// How long a payload can be requested.
const KEPT_FOR: Duration = Duration::from_secs(10);
/// How long a payload is known as received.
const KNOWN_FOR: Duration = Duration::from_secs(60);
/// `iroh-gossip` exchanges members by itself in this period: never, because the roster knows them.
const NEVER: Duration = Duration::from_secs(u32::MAX as u64);
/// Room for what a payload has besides its records, as they are encoded.
const REST_BYTES: usize = 1_024;
/// Timers that run at once. Each announced payload has one: a peer that announces more than this is
/// not believed.
const TIMERS_MAX: usize = 4_096;
/// Announcements that are remembered at once: as many payloads as any minute has, from all
/// neighbours. Others are not believed.
const ANNOUNCED_MAX: usize = 8_192;
/// When they are forgotten: long after each payload has come.
const FORGET_AFTER: Micros = Micros::from_secs(10);
/// Payloads that are not requested because the node has their records: those of the last moments.
const KNOWN_MAX: usize = 1_024;
/// A payload that passed more nodes than this goes in circles. `iroh-gossip` adds to the number
/// without a check.
const HOPS_MAX: u16 = 1_000;

/// A tree of this node without neighbours. Its choices depend on the seed alone.
#[must_use]
pub fn tree(me: NodeId, seed: u64) -> Box<dyn BroadcastTree> {
    let config = Config {
        membership: HyparviewConfig {
            active_view_capacity: NEIGHBOURS,
            passive_view_capacity: CANDIDATES_MAX,
            shuffle_interval: NEVER,
            neighbor_request_timeout: Duration::from_secs(1),
            ..HyparviewConfig::default()
        },
        broadcast: PlumtreeConfig {
            graft_timeout_1: GRAFT_AFTER,
            graft_timeout_2: GRAFT_AFTER,
            dispatch_timeout: ANNOUNCE_AFTER,
            message_cache_retention: KEPT_FOR,
            message_id_retention: KNOWN_FOR,
            cache_evict_interval: KEPT_FOR,
            ..PlumtreeConfig::default()
        },
        max_message_size: PAYLOAD_BYTES_MAX + REST_BYTES,
    };
    let rng = ChaCha8Rng::seed_from_u64(seed);
    Box::new(Tree {
        state: State::with_rng(me, None, config, rng),
        me,
        candidates: BTreeSet::new(),
        neighbours: BTreeSet::new(),
        timers: BTreeMap::new(),
        timer: 0,
        search_at: None,
        search_wait: SEARCH_WAIT,
        outbox: Vec::new(),
        announced: BTreeSet::new(),
        forget_at: None,
        known: VecDeque::new(),
    })
}

struct Tree {
    state: State<NodeId, ChaCha8Rng>,
    me: NodeId,
    /// Neighbours of the gossip store that take part in trees.
    candidates: BTreeSet<NodeId>,
    /// Those of them that are neighbours in this tree.
    neighbours: BTreeSet<NodeId>,
    /// By time, and in the order in which they were set.
    timers: BTreeMap<(Mono, u64), Timer<NodeId>>,
    timer: u64,
    search_at: Option<Mono>,
    search_wait: Micros,
    outbox: Vec<(NodeId, TreeMessage)>,
    /// Who announced which payload, until all of that is forgotten.
    announced: BTreeSet<(NodeId, Digest)>,
    forget_at: Option<Mono>,
    /// Payloads that this node has without having received them, the oldest first.
    known: VecDeque<Digest>,
}

impl fmt::Debug for Tree {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The protocol's state holds instants, which differ from process to process.
        f.debug_struct("Tree")
            .field("candidates", &self.candidates)
            .field("neighbours", &self.neighbours)
            .finish_non_exhaustive()
    }
}

impl Tree {
    fn step(&mut self, now: Mono, event: InEvent<NodeId>) {
        let mut parted = Vec::new();
        for event in self.state.handle(event, instant(now)) {
            match event {
                OutEvent::SendMessage(to, message) => {
                    let messages = from_theirs(&message);
                    let is_parting =
                        |it: &TreeMessage| matches!(it, TreeMessage::Disconnect { .. });
                    parted.extend(messages.iter().any(is_parting).then_some(to));
                    self.outbox.extend(messages.into_iter().map(|it| (to, it)));
                }
                OutEvent::EmitEvent(Event::NeighborUp(peer)) => {
                    self.neighbours.insert(peer);
                }
                OutEvent::EmitEvent(Event::NeighborDown(peer)) => {
                    self.neighbours.remove(&peer);
                }
                OutEvent::ScheduleTimer(after, timer) if after < NEVER => {
                    let at = now + Micros(u64::try_from(after.as_micros()).unwrap_or(u64::MAX));
                    self.timers.insert((at, self.timer), timer);
                    self.timer += 1;
                }
                // The store has taken a payload's records before the tree receives it, and the
                // session with a peer stays whether or not the two are neighbours in the tree.
                OutEvent::EmitEvent(Event::Received(_))
                | OutEvent::ScheduleTimer(..)
                | OutEvent::DisconnectPeer(_)
                | OutEvent::PeerData(..) => {}
            }
        }
        for peer in parted {
            self.link_closed(now, peer);
        }
        let enough = NEIGHBOURS_MIN.min(self.candidates.len());
        match self.neighbours.len() < enough {
            true => self.search_at = self.search_at.or(Some(now + self.search_wait)),
            false => (self.search_at, self.search_wait) = (None, SEARCH_WAIT),
        }
    }

    /// The protocol expects to learn that the link of two neighbours in the tree is closed, which
    /// only their session is here.
    fn link_closed(&mut self, now: Mono, peer: NodeId) {
        self.step(now, InEvent::PeerDisconnected(peer));
    }

    /// Notes payloads that a peer announces. Returns those that are to be requested from it: the
    /// protocol keeps each announcement, also of a payload that never comes.
    fn announced(
        &mut self,
        now: Mono,
        from: NodeId,
        payloads: &[(Digest, u16)],
    ) -> List<(Digest, u16), IHAVES_MAX> {
        self.forget_at.get_or_insert(now + FORGET_AFTER);
        let mut new = Vec::new();
        for (id, hops) in payloads {
            let has_room = self.announced.len() < ANNOUNCED_MAX;
            if has_room && self.announced.insert((from, *id)) && !self.known.contains(id) {
                new.push((*id, *hops));
            }
        }
        List::truncated(new)
    }

    /// Offers peers as neighbours, in the form in which HyParView learns of peers.
    fn offer(&mut self, now: Mono, peers: &[NodeId]) {
        if let Some(message) = mirror::shuffle_reply(peers) {
            self.step(now, InEvent::RecvMessage(self.me, message));
        }
    }
}

impl BroadcastTree for Tree {
    fn add(&mut self, now: Mono, peer: NodeId) {
        if self.candidates.len() < CANDIDATES_MAX && self.candidates.insert(peer) {
            self.offer(now, &[peer]);
        }
    }

    fn remove(&mut self, now: Mono, peer: NodeId) {
        if self.candidates.remove(&peer) {
            self.step(now, InEvent::PeerDisconnected(peer));
        }
    }

    fn leave(&mut self, now: Mono) {
        self.step(now, InEvent::Command(Command::Quit));
        for peer in std::mem::take(&mut self.candidates) {
            self.step(now, InEvent::PeerDisconnected(peer));
        }
        // The protocol does not report those that it leaves by itself.
        self.neighbours.clear();
    }

    fn publish(&mut self, now: Mono, records: &List<SignedRecord, BATCH_RECORDS_MAX>) {
        if let Some(payload) = mirror::payload(records) {
            let command = Command::Broadcast(payload, Scope::Swarm);
            self.step(now, InEvent::Command(command));
        }
    }

    fn know(&mut self, record: &SignedRecord) {
        let alone = List::truncated([record.clone()]);
        if let Some(payload) = mirror::payload(&alone) {
            if self.known.len() == KNOWN_MAX {
                self.known.pop_front();
            }
            self.known.push_back(mirror::id_of(&payload));
        }
    }

    fn receive(&mut self, now: Mono, from: NodeId, message: &TreeMessage) {
        let is_refused = match message {
            TreeMessage::Payload { hops, .. } | TreeMessage::Graft { hops, .. } => *hops > HOPS_MAX,
            TreeMessage::IHave(payloads) => {
                let has_room = self.timers.len() + payloads.len() <= TIMERS_MAX;
                !has_room || payloads.iter().any(|(_, hops)| *hops > HOPS_MAX)
            }
            TreeMessage::Prune | TreeMessage::Neighbor { .. } | TreeMessage::Disconnect { .. } => {
                false
            }
        };
        if is_refused || !self.candidates.contains(&from) {
            return;
        }
        let theirs = if let TreeMessage::IHave(payloads) = message {
            to_theirs(&TreeMessage::IHave(self.announced(now, from, payloads)))
        } else {
            to_theirs(message)
        };
        if let Some(theirs) = theirs {
            self.step(now, InEvent::RecvMessage(from, theirs));
        }
        if let TreeMessage::Disconnect { .. } = message {
            self.link_closed(now, from);
        }
    }

    fn neighbours(&self) -> usize {
        self.neighbours.len()
    }

    fn deadline(&self) -> Option<Mono> {
        let timer = self.timers.first_key_value().map(|((at, _), _)| *at);
        let others = self.search_at.into_iter().chain(self.forget_at);
        timer.into_iter().chain(others).min()
    }

    fn on_deadline(&mut self, now: Mono) {
        while let Some(first) = self.timers.first_entry()
            && first.key().0 <= now
        {
            let timer = first.remove();
            self.step(now, InEvent::TimerExpired(timer));
        }
        if self.forget_at.take_if(|at| *at <= now).is_some() {
            self.announced.clear();
            // Any peer that ends has the protocol drop what nobody announces any more.
            self.link_closed(now, self.me);
        }
        if self.search_at.take_if(|at| *at <= now).is_some() {
            self.search_wait = self.search_wait.doubled(1, SEARCH_WAIT_MAX);
            let others = self.candidates.difference(&self.neighbours);
            let others: Vec<NodeId> = others.copied().collect();
            self.offer(now, &others);
        }
    }

    fn take_messages(&mut self) -> Vec<(NodeId, TreeMessage)> {
        std::mem::take(&mut self.outbox)
    }
}

fn instant(now: Mono) -> Instant {
    // An instant has no other beginning.
    static BEGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
    *BEGIN + Duration::from_micros(now.0)
}
