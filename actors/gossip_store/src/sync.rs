//! Anti-entropy: schedules and runs syncs with neighbours. A sync pulls the records that this node
//! lacks, one query at a time. It descends the digest tree where the two nodes differ, then fetches
//! the records.

use crate::neighbours::{Frame, Neighbours, Resync};
use crate::receive::Dropped;
use crate::registers::Registers;
use messages::wire::{AskId, BATCH_RECORDS_MAX, BRANCHES, Entry, Gossip, PLACES_MAX, Part, batch};
use messages::{Digest, List, Micros, Mono, NodeId, Prefix, RecordClass, RecordKey, SignedRecord};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The period of background syncs, which run even when no change is announced.
const REFRESH: Micros = Micros::from_secs(60);
/// Maximum neighbours synced per period. A record is missed only if all of them lack it.
const REFRESHED_MAX: u64 = 5;

/// Runs syncs with neighbours, one at a time.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Syncs {
    /// The sync in progress.
    pull: Option<Pull>,
    asks: u32,
    /// The neighbour synced most recently.
    synced_last: Option<NodeId>,
    /// The neighbour whose public records a sync has just brought in completely.
    finished: Option<NodeId>,
    /// The time of the next periodic sync, and the neighbour used for the last.
    refresh_at: Mono,
    refreshed: Option<NodeId>,
}

impl Syncs {
    fn awaiting(&mut self, peer: NodeId, ask: AskId) -> Result<&mut Pull, Dropped> {
        let awaits = |pull: &&mut Pull| pull.peer == peer && pull.ask == ask;
        self.pull.as_mut().filter(awaits).ok_or_else(unasked)
    }

    /// Handles the response to a digest comparison. Returns when the query was sent.
    pub(crate) fn on_differ(
        &mut self,
        peer: NodeId,
        ask: AskId,
        parts: &[Part],
        mine: &mut Registers,
        is_needless: impl Fn(&Entry) -> bool,
    ) -> Result<Mono, Dropped> {
        let pull = self.awaiting(peer, ask)?;
        let places = match &pull.asked {
            Asked::Compare(places) if places.len() == parts.len() => places.clone(),
            Asked::Compare(_) | Asked::Want(_) => return Err(unasked()),
        };
        for (at, part) in places.into_iter().zip(parts) {
            match part {
                Part::Same => {}
                Part::Entries(entries) => {
                    let is_wanted = |it: &&Entry| mine.wants(it) && !is_needless(it);
                    let wanted = entries.iter().filter(is_wanted);
                    pull.wanted.extend(wanted.map(|entry| entry.key));
                }
                Part::Branches(theirs) => pull.descend(at, theirs, mine),
            }
        }
        pull.is_answered = true;
        Ok(pull.asked_at)
    }

    /// Handles a response with records, all of which must have been requested. Returns when the
    /// query was sent. Omitted records are requested again unless the response is empty.
    pub(crate) fn on_have(
        &mut self,
        peer: NodeId,
        ask: AskId,
        records: &[SignedRecord],
    ) -> Result<Mono, Dropped> {
        let pull = self.awaiting(peer, ask)?;
        let found: BTreeSet<RecordKey> = records.iter().map(|one| one.record.key()).collect();
        let keys = match &pull.asked {
            Asked::Want(keys) if found.is_subset(keys) => keys,
            Asked::Compare(_) | Asked::Want(_) => return Err(unasked()),
        };
        if !found.is_empty() {
            pull.wanted.extend(keys.difference(&found));
        }
        pull.is_answered = true;
        Ok(pull.asked_at)
    }

    /// Notes that a neighbour sent a new record, which earns its sync another turn.
    pub(crate) fn brought_new(&mut self, peer: NodeId) {
        if let Some(pull) = self.pull.as_mut().filter(|pull| pull.peer == peer) {
            pull.has_new = true;
        }
    }

    pub(crate) fn gone(&mut self, peer: NodeId) {
        if self.pull.take_if(|pull| pull.peer == peer).is_some() {
            kernel::sometimes!(true, "gossip store: a neighbour goes during a sync");
        }
    }

    /// Returns the next query, continuing the current sync or starting one with the next neighbour.
    pub(crate) fn next(
        &mut self,
        now: Mono,
        shares_opt_in: bool,
        neighbours: &mut Neighbours,
        mine: &mut Registers,
    ) -> Option<Frame> {
        let mut next = None;
        if let Some(mut pull) = self.pull.take_if(|pull| pull.is_answered) {
            let ask = self.next_ask();
            let (peer, class) = (pull.peer, pull.class);
            let neighbour = neighbours.get_mut(peer)?;
            if pull.wanted.is_empty() && pull.places.is_empty() {
                self.finished = (class == RecordClass::Public).then_some(peer);
                // A new store syncs all classes with one neighbour before moving on.
                let goes_on = class == RecordClass::Public
                    && shares_opt_in
                    && neighbour.is_sync_due(RecordClass::OptIn);
                next = goes_on.then_some((peer, RecordClass::OptIn));
            } else if now < pull.turn_until {
                let question = pull.ask(now, ask, *neighbour.pace(), mine);
                self.pull = Some(pull);
                return Some((peer, question));
            } else {
                kernel::sometimes!(true, "gossip store: another neighbour has its turn");
                // Do not resume a fruitless sync, since the neighbour's claims may be false.
                if pull.has_new {
                    neighbour.set_sync_due(class, true);
                }
            }
        }
        if self.pull.is_some() {
            return None;
        }
        let (peer, class) = next.or_else(|| {
            let mut turns = neighbours.in_turn(self.synced_last);
            turns.find_map(|(peer, of)| Some((*peer, of.class_to_sync(shares_opt_in)?)))
        })?;
        self.synced_last = Some(peer);
        neighbours.get_mut(peer)?.set_sync_due(class, false);
        let pull = Pull {
            peer,
            class,
            asked: Asked::Compare(Vec::new()),
            ask: self.next_ask(),
            places: vec![Prefix::ROOT],
            wanted: BTreeSet::new(),
            asked_at: now,
            turn_until: now + TURN,
            has_new: false,
            is_answered: false,
        };
        Some((peer, self.pull.insert(pull).compare(1, mine)))
    }

    pub(crate) const fn take_finished(&mut self) -> Option<NodeId> {
        self.finished.take()
    }

    const fn next_ask(&mut self) -> AskId {
        self.asks = self.asks.wrapping_add(1);
        AskId(self.asks)
    }

    /// The timeout of the query in flight.
    pub(crate) fn answer_until(&self) -> Option<Mono> {
        self.pull.as_ref().map(|pull| pull.asked_at + ANSWER_WAIT)
    }

    pub(crate) const fn refresh_at(&self) -> Mono {
        self.refresh_at
    }

    /// Handles query timeouts and triggers the periodic sync. A neighbour that timed out is retried
    /// on its next turn.
    pub(crate) fn on_deadline(&mut self, now: Mono, with: &mut Neighbours) {
        if let Some(late) = self.pull.take_if(|pull| pull.asked_at + ANSWER_WAIT <= now)
            && let Some(neighbour) = with.get_mut(late.peer)
        {
            kernel::sometimes!(true, "gossip store: an answer does not come");
            neighbour.pace().is_late();
            neighbour.set_sync_due(late.class, true);
        }
        if self.refresh_at <= now {
            self.plan_refresh(now, with);
            let next = with.in_turn(self.refreshed).next().map(|(peer, _)| *peer);
            self.refreshed = next.or(self.refreshed);
            with.resync(Resync::Only(next.into_iter().collect()));
        }
    }

    /// Schedules the next periodic sync, with jitter so that nodes started together do not stay in
    /// lockstep.
    pub(crate) fn plan_refresh(&mut self, now: Mono, with: &mut Neighbours) {
        let wait = REFRESH.0 / (with.len() as u64).clamp(1, REFRESHED_MAX);
        self.refresh_at = now + Micros(wait - with.jitter(Micros(wait / 4)).0);
    }
}

fn unasked() -> Dropped {
    kernel::sometimes!(true, "gossip store: an answer to nothing");
    Dropped::NoQuestion
}

/// Query timeout: a few round trips plus the neighbour's time to answer earlier queries.
pub(crate) const ANSWER_WAIT: Micros = Micros::from_secs(2);
/// A response this much slower than the fastest was too large for its path. It delays later frames
/// on the control stream, including pings.
const HEAVY: Micros = Micros::from_secs(1);
/// If a response is within this of the fastest, the batch size may double.
const LIGHT: Micros = Micros::from_millis(400);
/// Time slice for a sync with one neighbour.
const TURN: Micros = Micros::from_secs(5);
/// Maximum prefixes queued for comparison: enough to descend to the lowest level if a neighbour
/// differs everywhere, but no more.
const WAITING_MAX: usize = Prefix::DEPTH_MAX as usize * BRANCHES * PLACES_MAX;

/// Adaptive batch size: 2^`power` records, or as many prefixes up to their limit. This lets a sync
/// over a slow path proceed in small steps without timing out.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct BatchSize {
    power: u32,
    /// The fastest response time, which approximates the RTT.
    least: Micros,
}

impl BatchSize {
    /// Limits the first response to 18 KiB.
    pub(crate) const FIRST: Self = Self {
        power: 2,
        least: ANSWER_WAIT,
    };
    const GREATEST: u32 = BATCH_RECORDS_MAX.ilog2();

    /// Adapts to a response's latency and size. Only a full batch shows that a larger one could be
    /// as fast.
    pub(crate) fn answered(&mut self, after: Micros, records: usize) {
        self.least = self.least.min(after);
        if after < self.least + LIGHT {
            let is_full = records >= self.records();
            self.power = (self.power + u32::from(is_full)).min(Self::GREATEST);
        } else if after > self.least + HEAVY {
            kernel::sometimes!(true, "gossip store: an answer is too long for its path");
            self.power = self.power.saturating_sub(1);
        }
    }

    pub(crate) const fn is_late(&mut self) {
        self.power = self.power.saturating_sub(2);
    }

    pub(crate) const fn records(self) -> usize {
        1 << self.power
    }

    fn places(self) -> usize {
        self.records().min(PLACES_MAX)
    }
}

#[derive(Debug, Serialize, Deserialize)]
struct Pull {
    peer: NodeId,
    class: RecordClass,
    asked: Asked,
    ask: AskId,
    /// A stack of differing prefixes to compare.
    places: Vec<Prefix>,
    wanted: BTreeSet<RecordKey>,
    asked_at: Mono,
    turn_until: Mono,
    has_new: bool,
    is_answered: bool,
}

/// The last query sent.
#[derive(Debug, Serialize, Deserialize)]
enum Asked {
    Compare(Vec<Prefix>),
    Want(BTreeSet<RecordKey>),
}

impl Pull {
    fn descend(&mut self, at: Prefix, theirs: &[Digest], mine: &mut Registers) {
        if at.depth() == Prefix::DEPTH_MAX {
            return;
        }
        let empty = crate::tree::nothing();
        for (nibble, theirs) in (0..BRANCHES as u8).zip(theirs) {
            let below = at.child(nibble);
            let differs = *theirs != empty && mine.tree(self.class).digest(below) != *theirs;
            if differs && self.places.len() < WAITING_MAX {
                self.places.push(below);
            }
        }
    }

    /// Requests records if enough are wanted, and otherwise compares more prefixes.
    fn ask(&mut self, now: Mono, ask: AskId, pace: BatchSize, mine: &mut Registers) -> Gossip {
        (self.ask, self.asked_at, self.is_answered) = (ask, now, false);
        if self.wanted.len() < pace.records() && !self.places.is_empty() {
            self.compare(pace.places(), mine)
        } else {
            self.want(pace.records())
        }
    }

    fn compare(&mut self, most: usize, mine: &mut Registers) -> Gossip {
        let from = self.places.len().saturating_sub(most);
        let places = self.places.split_off(from);
        let tree = mine.tree(self.class);
        let asked = places.iter().map(|at| (*at, tree.digest(*at)));
        let question = Gossip::Compare {
            ask: self.ask,
            class: self.class,
            places: List::truncated(asked),
        };
        self.asked = Asked::Compare(places);
        question
    }

    fn want(&mut self, most: usize) -> Gossip {
        let keys = BTreeSet::from_iter(self.wanted.extract_if(.., |_| true).take(most));
        let question = Gossip::Want {
            ask: self.ask,
            class: self.class,
            keys: List::truncated(keys.iter().copied()),
        };
        self.asked = Asked::Want(keys);
        question
    }
}

/// Answers a neighbour's query. Opt-in records are included only if `opt_in` is set.
pub(crate) fn answer(question: &Gossip, mine: &mut Registers, opt_in: bool) -> Option<Gossip> {
    let shares = |class| class == RecordClass::Public || opt_in;
    match question {
        Gossip::Compare { ask, class, places } => {
            let parts = places.iter().map(|(at, theirs)| {
                if shares(*class) {
                    mine.tree(*class).part(*at, *theirs, *ask)
                } else {
                    Part::Same
                }
            });
            let (ask, parts) = (*ask, List::truncated(parts));
            Some(Gossip::Differ { ask, parts })
        }
        Gossip::Want { ask, class, keys } => {
            let is_shown = |it: &&SignedRecord| it.record.class == *class && shares(*class);
            let found = keys.iter().filter_map(|key| mine.get(key)).filter(is_shown);
            let (ask, records) = (*ask, batch(found.cloned()));
            Some(Gossip::Have { ask, records })
        }
        Gossip::Update(_)
        | Gossip::RootDigests(_)
        | Gossip::Differ { .. }
        | Gossip::Have { .. }
        | Gossip::Who(_)
        | Gossip::Credentials(_)
        | Gossip::Tree(..) => None,
    }
}
