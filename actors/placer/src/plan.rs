//! Assigns missing copies to computers. Every node computes this for the whole network, and acts
//! only on its own part. Nodes with the same records get the same plan.

use messages::placer::Obstacle;
use messages::{CopyState, Digest, Holdings, ModelId, NodeId, Target};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// A usual processor, in the unit of `Budget::speed`.
const USUAL_SPEED: u64 = 10_000;

/// How a copy counts. One that has been missing for too long does not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Presence {
    Online,
    Away,
}

#[derive(Debug)]
pub(crate) struct Computer<'a> {
    pub(crate) node: NodeId,
    pub(crate) holdings: Option<&'a Holdings>,
    /// Whether it is alive and not held.
    pub(crate) is_available: bool,
    /// Whether its record is too old for a claim to count, as when its disk is too full to write.
    pub(crate) is_stalled: bool,
    pub(crate) copies: BTreeMap<ModelId, Presence>,
}

/// What follows from one target. All lists of computers have the best one first.
#[derive(Debug, Default)]
pub(crate) struct Assignment {
    pub(crate) online: Vec<NodeId>,
    pub(crate) away: Vec<NodeId>,
    /// The online computers that can promise to keep their copies. If too few want to, it includes
    /// the best of those that want to leave, so that the others can.
    pub(crate) keepers: Vec<NodeId>,
    /// The copies that are missing, including those being fetched.
    pub(crate) missing: usize,
    pub(crate) fetching: Vec<NodeId>,
    /// The computers that could take one, each with the copies that it would have to give away.
    pub(crate) candidates: Vec<(NodeId, Vec<ModelId>)>,
    pub(crate) obstacles: Vec<(NodeId, Obstacle)>,
}

impl Assignment {
    /// The missing copies that nobody has claimed.
    pub(crate) const fn unclaimed(&self) -> usize {
        self.missing.saturating_sub(self.fetching.len())
    }

    /// The missing copies that nobody can take.
    pub(crate) const fn unmet(&self) -> usize {
        self.unclaimed().saturating_sub(self.candidates.len())
    }
}

impl Computer<'_> {
    fn state_of(&self, model: ModelId) -> Option<CopyState> {
        self.holdings?.state_of(model)
    }

    /// Lower is better. Computers that stay awake come first. A stable hash scales their speeds by
    /// up to four, which spreads the models over similar computers.
    fn rank(&self, model: ModelId) -> (bool, bool, Reverse<u64>, NodeId) {
        let speed = self.holdings.map(|it| u64::from(it.budget.speed));
        let hash = Digest::of("mesh-node placement", &[&model.0, &self.node.0]).short() >> 48;
        let score = speed.filter(|it| *it > 0).unwrap_or(USUAL_SPEED) * ((1 << 16) + 3 * hash);
        let is_placed = self.state_of(model) != Some(CopyState::Own);
        let sleeps = self.holdings.is_some_and(|it| it.sleeps);
        (is_placed, sleeps, Reverse(score), self.node)
    }

    /// Why it cannot take a copy, even with an empty budget.
    fn obstacle(&self, model: ModelId, target: &Target) -> Option<Obstacle> {
        let Some(holdings) = self.holdings.filter(|_| self.is_available) else {
            return Some(Obstacle::Away);
        };
        match holdings.state_of(model) {
            Some(CopyState::Declined(why)) => Some(why),
            Some(CopyState::Fetching) if self.is_stalled => Some(Obstacle::Disk),
            Some(_) => Some(Obstacle::Unserved),
            None if holdings.holds < target.bytes => Some(Obstacle::NoMemory),
            None => (holdings.budget.bytes < target.bytes).then_some(Obstacle::NoRoom),
        }
    }
}

/// A computer's resources, after the assignments so far.
#[derive(Clone, Copy)]
struct Spare {
    room: u64,
    /// A computer fetches one copy at a time.
    is_busy: bool,
}

impl Spare {
    fn of(computer: &Computer<'_>) -> Self {
        let copies = computer.holdings.iter().flat_map(|it| it.copies.iter());
        let staying = copies.clone().filter(|it| it.state != CopyState::Leaving);
        let budget = computer.holdings.map_or(0, |it| it.budget.bytes);
        Self {
            room: staying.fold(budget, |room, it| room.saturating_sub(it.bytes)),
            is_busy: { copies }.any(|it| it.state == CopyState::Fetching),
        }
    }
}

/// Plans the targets in their order. Large models must come first, since they fit in fewer places.
pub(crate) fn plan(targets: &[(ModelId, Target)], computers: &[Computer<'_>]) -> Vec<Assignment> {
    let mut all = Vec::from_iter(targets.iter().map(|it| count(it, computers)));
    let mut spare = Vec::from_iter(computers.iter().map(Spare::of));
    for (index, (model, target)) in targets.iter().enumerate() {
        let (unclaimed, mut candidates) = (all[index].unclaimed(), Vec::new());
        for (at, computer) in computers.iter().enumerate().filter(|_| unclaimed > 0) {
            let has_budget = computer.holdings.is_some_and(|it| it.budget.bytes > 0);
            let is_claimed = all[index].fetching.contains(&computer.node);
            if !has_budget || is_claimed || computer.copies.contains_key(model) {
                continue;
            }
            let others = (computers, &*spare);
            let moves = || make_room(at, target, (targets, &all), others).ok_or(Obstacle::NoRoom);
            match computer.obstacle(*model, target).map_or_else(moves, Err) {
                Ok(moves) => candidates.push((at, moves)),
                Err(why) => all[index].obstacles.push((computer.node, why)),
            }
        }
        candidates.sort_by_cached_key(|(at, moves)| {
            (moves.len(), spare[*at].is_busy, computers[*at].rank(*model))
        });
        for (at, _) in candidates.iter().take(unclaimed) {
            let room = spare[*at].room.saturating_sub(target.bytes);
            let is_busy = true;
            spare[*at] = Spare { room, is_busy };
        }
        let named = |(at, moves): (usize, _)| (computers[at].node, moves);
        all[index].candidates = candidates.into_iter().map(named).collect();
    }
    all
}

fn count((model, target): &(ModelId, Target), computers: &[Computer<'_>]) -> Assignment {
    let is_fetching = |it: &Computer<'_>| it.state_of(*model) == Some(CopyState::Fetching);
    let involved = computers.iter();
    let involved = involved.filter(|it| it.copies.contains_key(model) || is_fetching(it));
    let mut involved = Vec::from_iter(involved);
    involved.sort_by_cached_key(|it| it.rank(*model));
    // A copy can only leave if enough computers promise, and one without a state cannot.
    let is_one_leaving =
        (involved.iter()).any(|it| it.state_of(*model) == Some(CopyState::Leaving));
    let (mut it, mut counted, mut leaving) = (Assignment::default(), 0, Vec::new());
    for computer in involved {
        let (node, state) = (computer.node, computer.state_of(*model));
        let is_kept = matches!(state, Some(CopyState::Placed | CopyState::Own));
        match computer
            .copies
            .get(model)
            .filter(|_| !is_fetching(computer))
        {
            Some(Presence::Online) => {
                it.online.push(node);
                it.keepers.extend(is_kept.then_some(node));
                leaving.extend((state == Some(CopyState::Leaving)).then_some(node));
            }
            Some(Presence::Away) => it.away.push(node),
            None if computer.is_available && !computer.is_stalled => it.fetching.push(node),
            None => {}
        }
        counted += usize::from(is_kept || state.is_none() && !is_one_leaving);
    }
    leaving.truncate(usize::from(target.copies.max(1)).saturating_sub(it.keepers.len()));
    it.keepers.extend(leaving);
    it.missing = usize::from(target.copies).saturating_sub(counted);
    it
}

/// The copies that a computer must give away to have room for a target, or `None` if it cannot.
/// A copy may go if it is surplus, or smaller and fits elsewhere. So moves never form a cycle.
fn make_room(
    at: usize,
    target: &Target,
    (targets, assignments): (&[(ModelId, Target)], &[Assignment]),
    (computers, spare): (&[Computer<'_>], &[Spare]),
) -> Option<Vec<ModelId>> {
    let (computer, mut room, mut moves) = (&computers[at], spare[at].room, Vec::new());
    let mut reserved = BTreeMap::<usize, u64>::new();
    // The smallest go first, as they are the cheapest to move.
    for ((model, other), assignment) in targets.iter().zip(assignments).rev() {
        if room >= target.bytes {
            break;
        } else if computer.state_of(*model) != Some(CopyState::Placed) {
            continue;
        }
        let keepers = assignment.keepers.iter().filter(|it| **it != computer.node);
        if keepers.count() < usize::from(other.copies.max(1)) {
            let can_move = other.bytes < target.bytes && other.copies > 0;
            let fits = |to: &usize| {
                let room = spare[*to].room - reserved.get(to).unwrap_or(&0);
                room >= other.bytes && computers[*to].obstacle(*model, other).is_none()
            };
            let is_settled = assignment.missing == 0;
            let Some(to) = (0..computers.len())
                .filter(|_| can_move && is_settled)
                .find(fits)
            else {
                continue;
            };
            *reserved.entry(to).or_default() += other.bytes;
        }
        room = room.saturating_add(other.bytes);
        moves.push(*model);
    }
    (room >= target.bytes).then_some(moves)
}
