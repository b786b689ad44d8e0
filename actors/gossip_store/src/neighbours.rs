//! Per-neighbour state and rate limits for updates and query responses. A neighbour is a member
//! with an active session.

use crate::sync::BatchSize;
use kernel::Entropy;
use messages::wire::{Gossip, RootDigests, batch};
use messages::{Micros, Mono, NodeId, RecordClass, SignedRecord};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;

/// Maximum neighbours, above both the high watermark and this version's largest full mesh.
pub(crate) const NEIGHBOURS_MAX: usize = 1_024;
/// Maximum pending queries per neighbour; the oldest is dropped first. An honest neighbour has one
/// record query in flight for each of two classes, plus eight about the authors of its held
/// records.
const QUESTIONS_MAX: usize = 12;
/// Rate limit for updates pushed to a neighbour, in KiB. It is an eighth of a control stream's
/// queue limit, so updates cannot get a slow path dropped. Sync recovers anything skipped.
const UPDATES: Rate = Rate {
    burst: 128,
    each_second: 32,
};
/// Rate limit for responses to a neighbour: 11 MiB/s at maximum size. A neighbour requests one at a
/// time, so they do not pile up.
const ANSWERS: Rate = Rate {
    burst: 64,
    each_second: 256,
};
/// Rate limit for a neighbour's broadcasts, in KiB plus one per tree message. An honest neighbour
/// sends half as much, but its messages may arrive in bursts.
const BROADCASTS: Rate = Rate {
    burst: 4 * UPDATES.burst,
    each_second: 4 * UPDATES.each_second,
};
/// Minimum interval between change announcements to a neighbour. Changes in between are coalesced.
const DIGESTS_WAIT: Micros = Micros::from_millis(200);

/// Delay before an established store syncs with a new neighbour, plus up to 100% jitter. The
/// newcomer syncs in the meantime, which usually resolves small differences.
const NEWCOMER_WAIT: Micros = Micros::from_secs(1);
/// For this long after gaining its first neighbour, a store syncs with each new one immediately.
pub(crate) const NEW_FOR: Micros = Micros::from_secs(5);

/// A message for a neighbour.
pub(crate) type Frame = (NodeId, Gossip);

/// Selects the neighbours to resync with, in both classes.
#[derive(Debug, PartialEq, Eq)]
#[must_use]
pub(crate) enum Resync {
    All,
    AllBut(NodeId),
    Only(BTreeSet<NodeId>),
}

impl Resync {
    pub(crate) const NONE: Self = Self::Only(BTreeSet::new());

    pub(crate) const fn all_if(is_due: bool) -> Self {
        if is_due { Self::All } else { Self::NONE }
    }
}

/// A message due to a neighbour.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Due {
    /// The response to this query.
    Answer(Gossip),
    /// The root digests, which announce that this node has changes.
    RootDigests,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Neighbours {
    all: BTreeMap<NodeId, Neighbour>,
    /// The time until which this store counts as new.
    new_until: Mono,
    /// Used only for choosing neighbours and for jitter.
    entropy: Entropy,
}

impl Neighbours {
    pub(crate) const fn new(entropy: Entropy) -> Self {
        Self {
            all: BTreeMap::new(),
            new_until: Mono(0),
            entropy,
        }
    }

    /// A random delay below `most`, to keep nodes from acting in lockstep.
    pub(crate) fn jitter(&mut self, most: Micros) -> Micros {
        Micros(self.entropy.below(most.0))
    }

    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    pub(crate) fn get_mut(&mut self, peer: NodeId) -> Option<&mut Neighbour> {
        self.all.get_mut(&peer)
    }

    /// Adds a neighbour, or returns false at capacity. A new store syncs immediately. An
    /// established store lets the newcomer sync first, since otherwise all the newcomer's
    /// neighbours would each find the same difference.
    pub(crate) fn add(&mut self, now: Mono, peer: NodeId) -> bool {
        let room = self.all.len() < NEIGHBOURS_MAX;
        kernel::sometimes!(!room, "gossip store: too many neighbours");
        if !room && !self.all.contains_key(&peer) {
            return false;
        }
        if self.all.is_empty() {
            self.new_until = now + NEW_FOR;
        }
        let is_old = now >= self.new_until;
        let sync_from = is_old.then(|| now + NEWCOMER_WAIT + self.jitter(NEWCOMER_WAIT));
        self.all.insert(peer, Neighbour::new(now, sync_from));
        true
    }

    pub(crate) fn remove(&mut self, peer: NodeId) {
        self.all.remove(&peer);
    }

    /// All neighbours in round-robin order after `last`, so that an unresponsive one cannot starve
    /// the others.
    pub(crate) fn in_turn(
        &self,
        last: Option<NodeId>,
    ) -> impl Iterator<Item = (&NodeId, &Neighbour)> {
        let after = last.map_or(Bound::Unbounded, Bound::Excluded);
        self.all.range((after, Bound::Unbounded)).chain(&self.all)
    }

    /// The neighbours that the broadcast trees know.
    pub(crate) fn able(&self) -> impl Iterator<Item = (&NodeId, &Neighbour)> {
        self.all.iter().filter(|(_, neighbour)| neighbour.able)
    }

    pub(crate) fn random(&mut self) -> Option<&mut Neighbour> {
        let nth = usize::try_from(self.entropy.below(self.all.len() as u64));
        self.all.values_mut().nth(nth.unwrap_or_default())
    }

    pub(crate) fn resync(&mut self, with: Resync) {
        if with == Resync::NONE {
            return;
        }
        for (peer, neighbour) in &mut self.all {
            let is_named = match &with {
                Resync::All => true,
                Resync::AllBut(other) => peer != other,
                Resync::Only(peers) => peers.contains(peer),
            };
            if is_named {
                neighbour.sync_due = [true; 2];
            }
        }
    }

    /// Syncs opt-in records in both directions after sharing is enabled.
    pub(crate) fn exchange_opt_in(&mut self) {
        for neighbour in self.all.values_mut() {
            neighbour.set_sync_due(RecordClass::OptIn, true);
            neighbour.behind = true;
        }
    }

    /// Clears the initial sync delays that have elapsed.
    pub(crate) fn end_waits(&mut self, now: Mono) {
        for neighbour in self.all.values_mut() {
            neighbour.sync_from.take_if(|from| *from <= now);
        }
    }

    /// Announces a record from `from` to the other neighbours, unless the trees for `classes`
    /// deliver it to them.
    pub(crate) fn pass_on(&mut self, from: NodeId, classes: &[RecordClass]) {
        for (peer, neighbour) in &mut self.all {
            neighbour.behind |= *peer != from && !neighbour.is_served(classes);
        }
    }

    /// Builds updates of this node's new records for neighbours outside the trees for `classes`. A
    /// neighbour that connected after `durable_at` gets only an announcement, since its first sync
    /// fetches the records.
    pub(crate) fn push(
        &mut self,
        now: Mono,
        mut records: &[&SignedRecord],
        classes: &[RecordClass],
        durable_at: Mono,
    ) -> Vec<Frame> {
        let (mut updates, mut frames) = (Vec::new(), Vec::new());
        while !records.is_empty() {
            let some = batch(records.iter().copied().cloned());
            records = &records[some.len()..];
            updates.push(Gossip::Update(some));
        }
        for (peer, neighbour) in &mut self.all {
            if durable_at < neighbour.since {
                kernel::sometimes!(true, "gossip store: a newcomer syncs what it is not sent");
                neighbour.behind = true;
            } else if !neighbour.is_served(classes) {
                for update in &updates {
                    if neighbour.may_hear(now, update.weight().div_ceil(1_024) as u64) {
                        frames.push((*peer, update.clone()));
                    }
                }
            }
        }
        frames
    }

    /// Returns the messages now due to neighbours, within their rate limits.
    pub(crate) fn take_due(&mut self, now: Mono) -> Vec<(NodeId, Due)> {
        let mut due = Vec::new();
        for (peer, neighbour) in &mut self.all {
            while !neighbour.questions.is_empty()
                && neighbour.answers.take(now, 1)
                && let Some(question) = neighbour.questions.pop_front()
            {
                due.push((*peer, Due::Answer(question)));
            }
            if neighbour.behind && neighbour.digests_from <= now {
                kernel::sometimes!(true, "gossip store: a neighbour is told that there is more");
                (neighbour.behind, neighbour.digests_from) = (false, now + DIGESTS_WAIT);
                due.push((*peer, Due::RootDigests));
            }
        }
        due
    }

    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.all.values().filter_map(Neighbour::deadline).min()
    }

    /// Lists the neighbours due for a sync, for display.
    pub(crate) fn to_compare(&self) -> String {
        /// As many as fit on one line.
        const SHOWN: usize = 8;
        let due = self.all.iter().filter(|(_, of)| of.sync_due != [false; 2]);
        let names: Vec<String> = due.take(SHOWN).map(|(peer, _)| peer.short()).collect();
        names.join(" ")
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Neighbour {
    /// When the peer became a neighbour. Its first sync covers all earlier records.
    since: Mono,
    update: Allowance,
    broadcasts: Allowance,
    /// Whether the broadcast trees know the neighbour, and whether it is in each class's tree.
    able: bool,
    in_tree: [bool; 2],
    answers: Allowance,
    questions: VecDeque<Gossip>,
    /// Whether there are changes that the neighbour has not been sent.
    behind: bool,
    /// The earliest time to send root digests again.
    digests_from: Mono,
    /// Whether a sync is due, per class.
    sync_due: [bool; 2],
    /// The earliest time to start a sync.
    sync_from: Option<Mono>,
    pace: BatchSize,
}

impl Neighbour {
    /// Creates a neighbour with both classes due for a sync from `sync_from`.
    pub(crate) fn new(now: Mono, sync_from: Option<Mono>) -> Self {
        Self {
            since: now,
            update: Allowance::full(UPDATES, now),
            broadcasts: Allowance::full(BROADCASTS, now),
            able: false,
            in_tree: [false; 2],
            answers: Allowance::full(ANSWERS, now),
            questions: VecDeque::new(),
            behind: false,
            digests_from: Mono::default(),
            sync_due: [true; 2],
            sync_from,
            pace: BatchSize::FIRST,
        }
    }

    /// Whether an update of `kib` KiB may be sent now. If not, the change is announced later.
    pub(crate) fn may_hear(&mut self, now: Mono, kib: u64) -> bool {
        let may = self.update.take(now, kib);
        kernel::sometimes!(!may, "gossip store: a neighbour gets an update later");
        self.behind |= !may;
        may
    }

    /// Whether the rate limit admits a tree message from this neighbour.
    pub(crate) fn may_broadcast(&mut self, now: Mono, cost: u64) -> bool {
        self.broadcasts.take(now, cost)
    }

    /// Schedules a change announcement, because the neighbour may be missing records.
    pub(crate) const fn set_behind(&mut self) {
        self.behind = true;
    }

    /// Marks the neighbour as known to the trees and, until it reports otherwise, participating.
    pub(crate) const fn set_able(&mut self) {
        (self.able, self.in_tree) = (true, [true; 2]);
    }

    /// Records whether the neighbour is in a tree. Returns whether that changed.
    pub(crate) fn set_in_tree(&mut self, now: Mono, class: RecordClass, is_in: bool) -> bool {
        let is_change = std::mem::replace(&mut self.in_tree[class as usize], is_in) != is_in;
        // The neighbour may have missed broadcasts, unless its first sync is still running.
        self.behind |= is_change && now >= self.since + NEW_FOR;
        is_change
    }

    /// Whether trees deliver all these classes to the neighbour. False if `classes` is empty.
    pub(crate) fn is_served(&self, classes: &[RecordClass]) -> bool {
        !classes.is_empty() && classes.iter().all(|class| self.in_tree[*class as usize])
    }

    pub(crate) fn asks(&mut self, question: Gossip) {
        if self.questions.len() >= QUESTIONS_MAX {
            kernel::sometimes!(true, "gossip store: a neighbour asks too much");
            self.questions.pop_front();
        }
        self.questions.push_back(question);
    }

    fn deadline(&self) -> Option<Mono> {
        let answer = (!self.questions.is_empty()).then(|| self.answers.next());
        let digests = self.behind.then_some(self.digests_from);
        let sync = self.sync_from.filter(|_| self.sync_due != [false; 2]);
        [answer, digests, sync].into_iter().flatten().min()
    }

    /// Compares root digests and marks the classes that differ as due for a sync.
    pub(crate) fn differs(&mut self, theirs: &RootDigests, mine: &RootDigests) {
        let was = self.sync_due;
        self.sync_due[0] = theirs.public != mine.public;
        if let Some((theirs, mine)) = theirs.opt_in.zip(mine.opt_in) {
            self.sync_due[1] = theirs != mine;
        }
        let spared = self.sync_from.is_some() && was[0] && !self.sync_due[0];
        kernel::sometimes!(spared, "gossip store: a newcomer has synced what differed");
    }

    pub(crate) const fn is_sync_due(&self, class: RecordClass) -> bool {
        self.sync_due[class as usize]
    }

    pub(crate) const fn set_sync_due(&mut self, class: RecordClass, is_due: bool) {
        self.sync_due[class as usize] = is_due;
    }

    /// The next class that is ready to sync.
    pub(crate) const fn class_to_sync(&self, shares_opt_in: bool) -> Option<RecordClass> {
        match self.sync_due {
            _ if self.sync_from.is_some() => None,
            [true, _] => Some(RecordClass::Public),
            [false, true] if shares_opt_in => Some(RecordClass::OptIn),
            [false, _] => None,
        }
    }

    /// The adaptive batch size for queries to this neighbour.
    pub(crate) const fn pace(&mut self) -> &mut BatchSize {
        &mut self.pace
    }
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Rate {
    burst: u64,
    each_second: u64,
}

impl Rate {
    /// The time to refill one token.
    const fn each(self) -> Micros {
        Micros(1_000_000 / self.each_second)
    }
}

/// A token bucket.
#[derive(Debug, Serialize, Deserialize)]
struct Allowance {
    rate: Rate,
    left: u64,
    since: Mono,
}

impl Allowance {
    const fn full(rate: Rate, now: Mono) -> Self {
        Self {
            rate,
            left: rate.burst,
            since: now,
        }
    }

    fn take(&mut self, now: Mono, cost: u64) -> bool {
        let each = self.rate.each().0;
        let earned = now.since(self.since).0 / each;
        self.left = self.left.saturating_add(earned).min(self.rate.burst);
        self.since = if self.left == self.rate.burst {
            now
        } else {
            self.since + Micros(earned * each)
        };
        let may = self.left >= cost;
        self.left -= if may { cost } else { 0 };
        may
    }

    /// When the next token is available.
    fn next(&self) -> Mono {
        match self.left {
            0 => self.since + self.rate.each(),
            _ => self.since,
        }
    }
}
