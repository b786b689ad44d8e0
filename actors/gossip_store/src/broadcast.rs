//! Broadcast trees, which spread small changes quickly to every node in a network.
//!
//! Each class has its own tree, because opt-in records travel only through nodes that share them. A
//! node participates while it has enough neighbours and can attach to the tree. Otherwise it
//! notifies its neighbours, which then send it updates and root digests, as they do for
//! first-release nodes, and broadcast its changes.

use crate::neighbours::{Frame, Neighbours};
use kernel::{BroadcastTree, Ctx, NewTree};
use messages::wire::{Gossip, TreeMessage, payload, payload_bytes};
use messages::{Micros, Mono, NodeId, RecordClass, SignedRecord};

/// A node joins with more than this many neighbours. With fewer, a tree saves no traffic.
const FEW: usize = 5;
/// A node leaves the tree with this many neighbours or fewer.
const TOO_FEW: usize = 3;
/// A node leaves after this long without a tree neighbour. This happens when many nodes can reach
/// only the same few, which cannot accept them all.
const ALONE_FOR: Micros = Micros::from_secs(5);
/// Delay before such a node rejoins, plus up to 100% jitter.
const TRY_AGAIN: Micros = Micros::from_secs(600);
/// Delay after a broadcast before sending root digests to a few neighbours, plus up to 100% jitter.
/// A node that missed the payload detects this and notifies all its own neighbours. The tree may be
/// partitioned when many nodes can reach only the same few.
const CHECK_AFTER: Micros = Micros::from_millis(300);
/// The number of neighbours sent those root digests. The periodic sync repairs any node that they
/// miss.
const CHECKED: usize = 3;
const CLASSES: [RecordClass; 2] = [RecordClass::Public, RecordClass::OptIn];

/// This node's participation in a tree.
#[derive(Debug)]
enum Participation {
    /// Participating. Holds the time it became isolated, if it has no tree neighbour.
    Taken(Option<Mono>),
    /// Not participating, and not retrying before this time.
    Not(Mono),
}

#[derive(Debug)]
struct ClassTree {
    tree: Box<dyn BroadcastTree>,
    part: Participation,
}

#[derive(Debug, Default)]
pub(crate) struct Trees {
    /// One tree per class, or empty if this node cannot participate.
    of: Vec<ClassTree>,
    check_at: Option<Mono>,
}

impl ClassTree {
    const fn takes_part(&self) -> bool {
        matches!(self.part, Participation::Taken(_))
    }

    /// Joins or leaves depending on the number of neighbours. Returns whether this
    /// node has just attached to the tree.
    fn review(&mut self, now: Mono, is_shared: bool, all: &mut Neighbours) -> bool {
        let (is_alone, able) = (self.tree.neighbours() == 0, all.able().count());
        match self.part {
            Participation::Not(until) if is_shared && able > FEW && until <= now => {
                self.part = Participation::Taken(Some(now));
            }
            Participation::Not(_) => {}
            Participation::Taken(_) if !is_shared || able <= TOO_FEW => {
                self.part = Participation::Not(now);
                self.tree.leave(now);
            }
            Participation::Taken(Some(since)) if is_alone && since + ALONE_FOR <= now => {
                kernel::sometimes!(true, "gossip store: no place in the tree");
                self.part = Participation::Not(now + TRY_AGAIN + all.jitter(TRY_AGAIN));
                self.tree.leave(now);
            }
            Participation::Taken(since) if is_alone => {
                self.part = Participation::Taken(since.or(Some(now)))
            }
            Participation::Taken(since) => {
                self.part = Participation::Taken(None);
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
            part: Participation::Not(Mono::default()),
        };
        let one_each = ctx.tree.into_iter().flat_map(|new| CLASSES.map(|_| new));
        let of = one_each.map(tree).collect();
        Self { of, check_at: None }
    }

    /// The tree for a class, if this node participates in it.
    pub(crate) fn taken(&mut self, class: RecordClass) -> Option<&mut Box<dyn BroadcastTree>> {
        let of = self.of.get_mut(class as usize)?;
        of.takes_part().then_some(&mut of.tree)
    }

    /// The number of neighbours in the public tree.
    pub(crate) fn neighbours(&self) -> usize {
        self.of.first().map_or(0, |of| of.tree.neighbours())
    }

    pub(crate) fn deadline(&self) -> Option<Mono> {
        let due = |of: &ClassTree| {
            let alone = match &of.part {
                Participation::Taken(alone) => alone.map(|since| since + ALONE_FOR),
                Participation::Not(_) => None,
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

    /// Registers a neighbour. Returns a notice for each tree that this node is not in.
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

    /// Notifies neighbours that this node is in no tree, as is the case while loading.
    pub(crate) fn announce(all: &Neighbours) -> Vec<Frame> {
        let notices = |(peer, _): (&NodeId, _)| CLASSES.map(|class| notice(*peer, class, false));
        all.able().flat_map(notices).collect()
    }

    /// Joins or leaves each tree as needed and returns the resulting notices.
    pub(crate) fn review(&mut self, now: Mono, shares: bool, all: &mut Neighbours) -> Vec<Frame> {
        let mut frames = Vec::new();
        for (of, class) in self.of.iter_mut().zip(CLASSES) {
            let took_part = of.takes_part();
            // This node may have missed a payload while detached.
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

    /// Handles a neighbour's tree message. `is_change` means that the neighbour is joining or
    /// leaving. Returns a notice if it wrongly assumes that this node participates.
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

    /// Marks a record received through sync as seen.
    pub(crate) fn know(&mut self, signed: &SignedRecord) {
        if let Some(tree) = self.taken(signed.record.class) {
            tree.know(signed);
        }
    }

    /// Broadcasts new records and returns their classes. Sends nothing and returns no classes if
    /// there are too many records, or if any class has no tree neighbour.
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

    /// Schedules the post-broadcast check unless one is pending.
    pub(crate) fn check_later(&mut self, now: Mono, all: &mut Neighbours) {
        let later = || now + CHECK_AFTER + all.jitter(CHECK_AFTER);
        self.check_at.get_or_insert_with(later);
    }

    /// Runs the tree timers and the post-broadcast check.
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

    /// Drains the trees' outgoing frames. A neighbour whose allowance cannot cover a payload is
    /// notified of the change later.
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

/// Builds a notice of whether this node participates in a tree.
const fn notice(peer: NodeId, class: RecordClass, stays: bool) -> Frame {
    (peer, Gossip::Tree(class, TreeMessage::Disconnect { stays }))
}

/// A message's cost against a neighbour's allowance, in KiB. Only payloads count.
pub(crate) fn kib_of(message: &TreeMessage) -> u64 {
    let TreeMessage::Payload { records, .. } = message else {
        return 0;
    };
    payload_bytes(records).div_ceil(1_024) as u64
}
