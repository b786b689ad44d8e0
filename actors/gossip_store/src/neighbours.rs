//! Neighbours: the members that a session admits, with the limits on what each is sent and on how
//! many of its questions are answered.

use crate::sync::Pace;
use kernel::Entropy;
use messages::wire::latest::{Gossip, RootDigests, batch};
use messages::{Micros, Mono, NodeId, RecordClass, SignedRecord};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;

/// Neighbours at once: more than a bounded neighbourhood keeps, and more than a full mesh of this
/// version has.
pub(crate) const NEIGHBOURS_MAX: usize = 1_024;
/// Questions of one neighbour that wait to be answered. An honest neighbour asks for records with
/// one question at a time, of two classes, and sends eight more about all authors of its part of
/// the held records. A newer question replaces the oldest one.
const QUESTIONS_MAX: usize = 12;
/// KiB of updates that are pushed to a neighbour: at once, and each second. This is an eighth of
/// what may wait on a control stream, so that a slow path is not given up for it. A sync finds what
/// is left out.
const UPDATES: Rate = Rate {
    burst: 128,
    each_second: 32,
};
/// Answers to a neighbour: at once, and each second, which is 11 MiB of the largest. A neighbour
/// asks for one at a time, so they do not pile up.
const ANSWERS: Rate = Rate {
    burst: 64,
    each_second: 256,
};
/// KiB that a neighbour may broadcast, and one more for each message of a tree. An honest one sends
/// half as much, but messages that were sent apart may arrive together.
const BROADCASTS: Rate = Rate {
    burst: 4 * UPDATES.burst,
    each_second: 4 * UPDATES.each_second,
};
/// The wait between two messages that tell a neighbour that there is more: the next one covers all
/// that comes meanwhile.
const DIGESTS_WAIT: Micros = Micros::from_millis(200);

/// How long a store that has had neighbours for a while waits before it syncs with a new one. The
/// new one syncs meanwhile, and where little differed, nothing does any more. The wait is random:
/// at least this long, and at most twice as long.
const NEWCOMER_WAIT: Micros = Micros::from_secs(1);
/// How long a store counts as new after its first neighbour came, and syncs with each neighbour at
/// once.
pub(crate) const NEW_FOR: Micros = Micros::from_secs(5);

/// A message for a neighbour.
pub(crate) type Frame = (NodeId, Gossip);

/// The neighbours with which a sync in both classes becomes due.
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

/// What a neighbour is owed.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Due {
    /// The answer to this question.
    Answer(Gossip),
    /// The root digests, which show the neighbour that this node has more.
    RootDigests,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Neighbours {
    all: BTreeMap<NodeId, Neighbour>,
    /// Until when this store counts as new among its neighbours.
    new_until: Mono,
    /// The store draws only which neighbour to address, and when.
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

    /// A random span below `most`, which keeps nodes from acting at the same time.
    pub(crate) fn jitter(&mut self, most: Micros) -> Micros {
        Micros(self.entropy.below(most.0))
    }

    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    pub(crate) fn get_mut(&mut self, peer: NodeId) -> Option<&mut Neighbour> {
        self.all.get_mut(&peer)
    }

    /// Adds a neighbour, and returns whether there is room for it. A new store syncs with each
    /// neighbour at once. An older store lets the newcomer sync first: otherwise all neighbours of
    /// the newcomer find the same difference, each for itself.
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

    /// All neighbours, those after `last` first. They take turns, so that a neighbour that does not
    /// answer does not block the others for ever.
    pub(crate) fn in_turn(
        &self,
        last: Option<NodeId>,
    ) -> impl Iterator<Item = (&NodeId, &Neighbour)> {
        let after = last.map_or(Bound::Unbounded, Bound::Excluded);
        self.all.range((after, Bound::Unbounded)).chain(&self.all)
    }

    /// The neighbours that can take part in broadcasts.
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

    /// Syncs opt-in records both ways, because they were not exchanged until now.
    pub(crate) fn exchange_opt_in(&mut self) {
        for neighbour in self.all.values_mut() {
            neighbour.set_sync_due(RecordClass::OptIn, true);
            neighbour.behind = true;
        }
    }

    /// Ends the waits before first syncs, where their time has come.
    pub(crate) fn end_waits(&mut self, now: Mono) {
        for neighbour in self.all.values_mut() {
            neighbour.sync_from.take_if(|from| *from <= now);
        }
    }

    /// A neighbour sent a new record. The others are told that there is more, unless the trees of
    /// these classes bring them the record.
    pub(crate) fn pass_on(&mut self, from: NodeId, classes: &[RecordClass]) {
        for (peer, neighbour) in &mut self.all {
            neighbour.behind |= *peer != from && !neighbour.is_served(classes);
        }
    }

    /// Returns updates with this node's new records, for the neighbours that the trees of these
    /// classes do not serve. A neighbour that came after `durable_at` fetches the records in its
    /// first sync, and is only told that there is more.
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

    /// Returns what neighbours are owed now, within the limits of each.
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

    /// The neighbours with which a sync is due, for consoles.
    pub(crate) fn to_compare(&self) -> String {
        /// As many as fit a line.
        const SHOWN: usize = 8;
        let due = self.all.iter().filter(|(_, of)| of.sync_due != [false; 2]);
        let names: Vec<String> = due.take(SHOWN).map(|(peer, _)| peer.short()).collect();
        names.join(" ")
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Neighbour {
    /// When the peer became a neighbour: its first sync fetches what this node had by then.
    since: Mono,
    update: Allowance,
    broadcasts: Allowance,
    /// Whether the neighbour can take part in broadcast trees, and whether it does, by class.
    able: bool,
    in_tree: [bool; 2],
    answers: Allowance,
    questions: VecDeque<Gossip>,
    /// Whether something new was not sent to the neighbour.
    behind: bool,
    /// The neighbour is sent no root digests before this.
    digests_from: Mono,
    /// Whether a sync is due, by class.
    sync_due: [bool; 2],
    /// No sync starts before this.
    sync_from: Option<Mono>,
    pace: Pace,
}

impl Neighbour {
    /// A new neighbour: a sync in both classes is due, from the given time on.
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
            pace: Pace::FIRST,
        }
    }

    /// Whether an update of so many KiB may be sent now. If not, the neighbour is told later that
    /// there is more.
    pub(crate) fn may_hear(&mut self, now: Mono, kib: u64) -> bool {
        let may = self.update.take(now, kib);
        kernel::sometimes!(!may, "gossip store: a neighbour gets an update later");
        self.behind |= !may;
        may
    }

    /// Whether this node takes the neighbour's message of a broadcast tree now.
    pub(crate) fn may_broadcast(&mut self, now: Mono, cost: u64) -> bool {
        self.broadcasts.take(now, cost)
    }

    /// The neighbour may lack records: it is told that there is more.
    pub(crate) const fn set_behind(&mut self) {
        self.behind = true;
    }

    /// The neighbour can take part in broadcasts, and does until it reports otherwise.
    pub(crate) const fn set_able(&mut self) {
        (self.able, self.in_tree) = (true, [true; 2]);
    }

    /// Notes whether the neighbour takes part in a tree, and returns whether that is a change.
    pub(crate) fn set_in_tree(&mut self, now: Mono, class: RecordClass, is_in: bool) -> bool {
        let is_change = std::mem::replace(&mut self.in_tree[class as usize], is_in) != is_in;
        // The neighbour may lack what was broadcast meanwhile, unless its first sync still goes on.
        self.behind |= is_change && now >= self.since + NEW_FOR;
        is_change
    }

    /// Whether trees bring the neighbour records of these classes; false for no class.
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

    /// Compares the root digests of both nodes, and notes in which classes a sync is due.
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

    /// The next class in which a sync may begin.
    pub(crate) const fn class_to_sync(&self, shares_opt_in: bool) -> Option<RecordClass> {
        match self.sync_due {
            _ if self.sync_from.is_some() => None,
            [true, _] => Some(RecordClass::Public),
            [false, true] if shares_opt_in => Some(RecordClass::OptIn),
            [false, _] => None,
        }
    }

    /// How much one question asks the neighbour for.
    pub(crate) const fn pace(&mut self) -> &mut Pace {
        &mut self.pace
    }
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Rate {
    burst: u64,
    each_second: u64,
}

impl Rate {
    /// The time in which one unit becomes available.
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

    /// When a unit is available.
    fn next(&self) -> Mono {
        match self.left {
            0 => self.since + self.rate.each(),
            _ => self.since,
        }
    }
}
