//! Broadcast trees: how a small change reaches all nodes of a network at once.
//!
//! Each class has a tree, because opt-in records travel over nodes that share them. A node takes
//! part in a tree while it has neighbours to choose from and finds a place. Otherwise it tells its
//! neighbours that it takes no part. They send it updates and root digests, as they do to nodes of
//! the first release, and broadcast its changes.

use crate::neighbours::{Frame, Neighbours};
use kernel::{BroadcastTree, Ctx, NewTree};
use messages::wire::latest::{Gossip, TreeMessage, payload, payload_bytes};
use messages::{Micros, Mono, NodeId, RecordClass, SignedRecord};

/// With more neighbours than this a node takes part. With fewer, a tree saves no traffic.
const FEW: usize = 5;
/// With this many neighbours or fewer a node stops taking part.
const TOO_FEW: usize = 3;
/// A node without a neighbour in a tree for this long stops taking part: where many nodes can only
/// reach the same few, these have no room for all.
const ALONE_FOR: Micros = Micros::from_secs(5);
/// Such a node tries again after a random wait: at least this long, and at most twice as long.
const TRY_AGAIN: Micros = Micros::from_secs(600);
/// How long after a broadcast a node tells some neighbours its root digests: a node that missed the
/// payload learns of it so, and tells all of its own. Where many nodes reach only the same few, the
/// tree may be in parts. The wait is random: at least this long, and at most twice as long.
const CHECK_AFTER: Micros = Micros::from_millis(300);
/// How many neighbours get those root digests. The periodic sync finds what is missing at a node
/// that no neighbour happens to tell.
const CHECKED: usize = 3;
const CLASSES: [RecordClass; 2] = [RecordClass::Public, RecordClass::OptIn];

/// Whether this node takes part in a tree.
#[derive(Debug)]
enum Part {
    /// The node takes part. If it has no neighbour in the tree: since when.
    Taken(Option<Mono>),
    /// The node takes no part, and does not try before this time.
    Not(Mono),
}

#[derive(Debug)]
struct ClassTree {
    tree: Box<dyn BroadcastTree>,
    part: Part,
}

#[derive(Debug, Default)]
pub(crate) struct Trees {
    /// By class; empty where this node can take no part.
    of: Vec<ClassTree>,
    check_at: Option<Mono>,
}

impl ClassTree {
    const fn takes_part(&self) -> bool {
        matches!(self.part, Part::Taken(_))
    }

    /// Begins or stops to take part, by the number of able neighbours. Returns whether this node
    /// has just found a place in the tree.
    fn review(&mut self, now: Mono, is_shared: bool, all: &mut Neighbours) -> bool {
        let (is_alone, able) = (self.tree.neighbours() == 0, all.able().count());
        match self.part {
            Part::Not(until) if is_shared && able > FEW && until <= now => {
                self.part = Part::Taken(Some(now));
            }
            Part::Not(_) => {}
            Part::Taken(_) if !is_shared || able <= TOO_FEW => {
                self.part = Part::Not(now);
                self.tree.leave(now);
            }
            Part::Taken(Some(since)) if is_alone && since + ALONE_FOR <= now => {
                kernel::sometimes!(true, "gossip store: no place in the tree");
                self.part = Part::Not(now + TRY_AGAIN + all.jitter(TRY_AGAIN));
                self.tree.leave(now);
            }
            Part::Taken(since) if is_alone => self.part = Part::Taken(since.or(Some(now))),
            Part::Taken(since) => {
                self.part = Part::Taken(None);
                return since.is_some();
            }
        }
        false
    }
}

impl Trees {
    pub(crate) fn new(me: NodeId, ctx: &mut Ctx) -> Self {
        let tree = |new: NewTree| ClassTree {
            tree: new(me, ctx.entropy.number()),
            part: Part::Not(Mono::default()),
        };
        let one_each = ctx.tree.into_iter().flat_map(|new| CLASSES.map(|_| new));
        let of = one_each.map(tree).collect();
        Self { of, check_at: None }
    }

    /// The tree of a class, if this node takes part in it.
    pub(crate) fn taken(&mut self, class: RecordClass) -> Option<&mut Box<dyn BroadcastTree>> {
        let of = self.of.get_mut(class as usize)?;
        of.takes_part().then_some(&mut of.tree)
    }

    /// Neighbours in the tree of public records.
    pub(crate) fn neighbours(&self) -> usize {
        self.of.first().map_or(0, |of| of.tree.neighbours())
    }

    pub(crate) fn deadline(&self) -> Option<Mono> {
        let due = |of: &ClassTree| {
            let alone = match &of.part {
                Part::Taken(alone) => alone.map(|since| since + ALONE_FOR),
                Part::Not(_) => None,
            };
            of.tree.deadline().into_iter().chain(alone).min()
        };
        let trees = self.of.iter().filter_map(due);
        trees.chain(self.check_at).min()
    }

    pub(crate) fn gone(&mut self, now: Mono, peer: NodeId) {
        for of in &mut self.of {
            of.tree.remove(now, peer);
        }
    }

    /// A neighbour can take part in broadcasts. Returns a notice for each tree in which this node
    /// takes no part.
    pub(crate) fn add(&mut self, now: Mono, peer: NodeId, all: &mut Neighbours) -> Vec<Frame> {
        let mut frames = Vec::new();
        if let Some(neighbour) = all.get_mut(peer).filter(|_| !self.of.is_empty()) {
            neighbour.set_able();
            for class in CLASSES {
                match self.taken(class) {
                    Some(tree) => tree.add(now, peer),
                    None => frames.push(notice(peer, class, false)),
                }
            }
        }
        frames
    }

    /// Tells all able neighbours that this node takes no part yet. A loading node joins no tree.
    pub(crate) fn announce(all: &Neighbours) -> Vec<Frame> {
        let notices = |(peer, _): (&NodeId, _)| CLASSES.map(|class| notice(*peer, class, false));
        all.able().flat_map(notices).collect()
    }

    /// Begins or stops to take part in each tree, and returns the notices of that.
    pub(crate) fn review(&mut self, now: Mono, shares: bool, all: &mut Neighbours) -> Vec<Frame> {
        let mut frames = Vec::new();
        for (of, class) in self.of.iter_mut().zip(CLASSES) {
            let took_part = of.takes_part();
            // This node may have missed a payload while it had no place.
            if of.review(now, shares || class == RecordClass::Public, all)
                && let Some(neighbour) = all.random()
            {
                neighbour.set_sync_due(class, true);
            }
            if of.takes_part() == took_part {
                continue;
            }
            for (peer, neighbour) in all.able() {
                frames.push(notice(*peer, class, of.takes_part()));
                if of.takes_part() && neighbour.is_served(&[class]) {
                    of.tree.add(now, *peer);
                }
            }
        }
        frames
    }

    /// Takes a neighbour's message; with `is_change`, the neighbour begins or stops to take part.
    /// Returns a notice if the neighbour does not know yet that this node takes no part.
    pub(crate) fn receive(
        &mut self,
        now: Mono,
        from: NodeId,
        class: RecordClass,
        message: &TreeMessage,
        is_change: bool,
    ) -> Option<Frame> {
        let stays = matches!(message, TreeMessage::Disconnect { stays: true });
        match self.taken(class) {
            Some(tree) if !is_change => tree.receive(now, from, message),
            Some(tree) if stays => tree.add(now, from),
            Some(tree) => tree.remove(now, from),
            None if stays || matches!(message, TreeMessage::Neighbor { .. }) => {
                return Some(notice(from, class, false));
            }
            None => {}
        }
        None
    }

    /// This node has taken a record from a sync.
    pub(crate) fn know(&mut self, signed: &SignedRecord) {
        if let Some(tree) = self.taken(signed.record.class) {
            tree.know(signed);
        }
    }

    /// Broadcasts new records, and returns their classes. Broadcasts nothing and returns no class
    /// if the records are too many, or if no neighbour would pass some of them on.
    pub(crate) fn broadcast(
        &mut self,
        now: Mono,
        records: &[&SignedRecord],
        all: &mut Neighbours,
    ) -> Vec<RecordClass> {
        let mut payloads = Vec::new();
        for class in CLASSES {
            let is_of_class = |signed: &&SignedRecord| signed.record.class == class;
            let of_class: Vec<_> = records.iter().copied().filter(is_of_class).collect();
            match (payload(&of_class), self.taken(class)) {
                (Some(payload), _) if payload.is_empty() => {}
                (Some(payload), Some(tree)) if tree.neighbours() > 0 => {
                    payloads.push((class, payload));
                }
                (Some(_) | None, _) => return Vec::new(),
            }
        }
        for (class, payload) in &payloads {
            self.of[*class as usize].tree.publish(now, payload);
            self.check_later(now, all);
        }
        payloads.into_iter().map(|(class, _)| class).collect()
    }

    /// Plans the check after a broadcast, unless one is planned.
    pub(crate) fn check_later(&mut self, now: Mono, all: &mut Neighbours) {
        let later = || now + CHECK_AFTER + all.jitter(CHECK_AFTER);
        self.check_at.get_or_insert_with(later);
    }

    /// Runs the timers of the trees, and the check after a broadcast.
    pub(crate) fn on_deadline(&mut self, now: Mono, all: &mut Neighbours) {
        for of in &mut self.of {
            if of.tree.deadline().is_some_and(|at| at <= now) {
                of.tree.on_deadline(now);
            }
        }
        if self.check_at.take_if(|at| *at <= now).is_some() {
            for _ in 0..CHECKED {
                if let Some(neighbour) = all.random() {
                    neighbour.set_behind();
                }
            }
        }
    }

    /// Returns what the trees have for neighbours. A neighbour without room for a payload is told
    /// later that there is more.
    pub(crate) fn take_frames(&mut self, now: Mono, neighbours: &mut Neighbours) -> Vec<Frame> {
        let mut frames = Vec::new();
        for (of, class) in self.of.iter_mut().zip(CLASSES) {
            for (peer, message) in of.tree.take_messages() {
                let neighbour = neighbours.get_mut(peer);
                if neighbour.is_some_and(|it| it.may_hear(now, kib_of(&message))) {
                    frames.push((peer, Gossip::Tree(class, message)));
                }
            }
        }
        frames
    }
}

/// Tells a neighbour whether this node takes part in a tree.
const fn notice(peer: NodeId, class: RecordClass, stays: bool) -> Frame {
    (peer, Gossip::Tree(class, TreeMessage::Disconnect { stays }))
}

/// What a message costs of a neighbour's allowance; all but payloads are short.
pub(crate) fn kib_of(message: &TreeMessage) -> u64 {
    let TreeMessage::Payload { records, .. } = message else {
        return 0;
    };
    payload_bytes(records).div_ceil(1_024) as u64
}
