//! This node's relation to each model, and how it follows the disk, the library and the plan.

use crate::plan::Assignment;
use kernel::sometimes;
use messages::placer::Obstacle;
use messages::{CopyState, Holding, Micros, ModelId, Mono, NodeId, Target, Wall};
use serde::{Deserialize, Serialize};

/// How long a copy must be missing before the best candidates claim it. Sessions and records that
/// return after a sleep or a partition arrive within this time.
const SETTLE: Micros = Micros::from_secs(10);
/// The further wait for each next candidate, in case a better one sees the network differently.
const STAGGER: Micros = Micros::from_secs(15);
/// A surplus copy outlasts a night, so that a computer that is off every night is replaced once.
const SURPLUS_WAIT: Micros = Micros::from_secs(25 * 3_600);
/// Retry delays after a failure that cost no transfer, and after one that cost the whole model.
const RETRY: [Micros; 2] = [Micros::from_secs(30), Micros::from_secs(600)];
/// They grow to half an hour, and to ten hours.
const DOUBLINGS_MAX: u32 = 6;

/// What the disk and the library show of a model.
#[derive(Clone, Copy, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(crate) struct Evidence {
    /// The size of the placed copy.
    pub(crate) placed: Option<u64>,
    /// Whether the user has a file of it.
    pub(crate) is_own: bool,
    /// The size, with its projector, of the largest of these in which the last listing has found
    /// the digest.
    pub(crate) verified: Option<u64>,
    /// Whether it has found it in that file, and a placed one too.
    pub(crate) is_redundant: bool,
    pub(crate) is_name_taken: bool,
    /// Whether this node offers it, or is held and offers nothing.
    pub(crate) is_served: bool,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct LocalCopy {
    pub(crate) state: Option<CopyState>,
    pub(crate) bytes: u64,
    chosen: Wall,
    /// Without a state: since when a copy is missing. Fetching: the time of the claim. Placed:
    /// since when it is surplus.
    pub(crate) since: Option<Mono>,
    unserved_since: Option<Mono>,
    /// Whether it does not fit in the budget.
    pub(crate) is_evicted: bool,
    /// Whether placement may have deleted it.
    pub(crate) is_removed: bool,
    /// As in [`Evidence`].
    pub(crate) verified: Option<u64>,
    pub(crate) is_redundant: bool,
    retry_at: Option<Mono>,
    failures: u32,
    pub(crate) promised_until: Mono,
}

impl LocalCopy {
    /// Continues from an earlier incarnation's record. Failures are retried at once.
    pub(crate) fn restore(it: &Holding) -> Self {
        use Obstacle::{Deleted, Unserved};
        let is_lasting = it.state.is_on_disk()
            || matches!(
                it.state,
                CopyState::Declined(Deleted | Unserved) | CopyState::Fetching
            );
        Self {
            state: is_lasting.then_some(it.state),
            bytes: it.bytes,
            chosen: it.chosen,
            is_evicted: it.state == CopyState::Leaving,
            ..Self::default()
        }
    }

    pub(crate) fn holding(&self, model: ModelId) -> Option<Holding> {
        Some(Holding {
            model,
            state: self.state?,
            bytes: self.bytes,
            chosen: self.chosen,
        })
    }

    pub(crate) fn is(&self, state: CopyState) -> bool {
        self.state == Some(state)
    }

    pub(crate) fn enter(&mut self, state: Option<CopyState>) {
        if std::mem::replace(&mut self.state, state) != state {
            (self.since, self.retry_at) = (None, None);
        }
        if matches!(state, None | Some(CopyState::Declined(_))) {
            (self.bytes, self.is_evicted, self.unserved_since) = (0, false, None);
        }
    }

    pub(crate) fn fail(&mut self, now: Mono, why: Obstacle) {
        self.enter(Some(CopyState::Declined(why)));
        let first = RETRY[usize::from(why == Obstacle::Damaged)];
        self.retry_at = Some(now + first.times(1 << self.failures.min(DOUBLINGS_MAX)));
        self.failures += 1;
    }

    /// Forgets why it was declined, because a user has changed the budget or the target.
    pub(crate) fn forgive(&mut self) {
        self.failures = 0;
        if matches!(self.state, Some(CopyState::Declined(_))) {
            self.enter(None);
        }
    }

    /// Derives the state from what is really there.
    pub(crate) fn observe(&mut self, now: Mono, target: Option<&Target>, it: Evidence) {
        let chosen = target.map_or(self.chosen, |it| it.chosen);
        if !self.is(CopyState::Placed) && std::mem::replace(&mut self.chosen, chosen) != chosen {
            self.forgive();
        }
        let grace = target.map_or(Target::GRACE, |it| it.grace.max(Target::GRACE));
        let is_unserved = (self.unserved_since).is_some_and(|since| now.since(since) >= grace);
        let declined = |why| Some(CopyState::Declined(why));
        let next = match (it.placed, self.state) {
            _ if it.is_own => Some(CopyState::Own),
            (Some(_), _) if self.is_evicted || is_unserved => Some(CopyState::Leaving),
            (Some(_), _) => Some(CopyState::Placed),
            (None, Some(state)) if state.is_on_disk() => match self.is_removed {
                true if is_unserved => declined(Obstacle::Unserved),
                true => None,
                false => declined(Obstacle::Deleted),
            },
            (None, None | Some(CopyState::Fetching)) if it.is_name_taken => {
                declined(Obstacle::NameTaken)
            }
            (None, Some(CopyState::Declined(Obstacle::NameTaken))) if !it.is_name_taken => None,
            (None, state) => state.filter(|_| self.retry_at.is_none_or(|at| now < at)),
        };
        self.enter(next);
        if next.is_some_and(CopyState::is_on_disk) {
            (self.bytes, self.failures) = (it.placed.unwrap_or(0), 0);
        }
        let is_missing = it.placed.is_some() && !it.is_served;
        self.unserved_since = is_missing.then(|| self.unserved_since.unwrap_or(now));
        self.is_removed = false;
        (self.verified, self.is_redundant) = (it.verified, it.is_redundant);
    }

    /// Claims a missing copy when it is this node's turn, and gives up a claim that is not needed.
    /// Returns the copies that must leave to make room.
    pub(crate) fn follow<'a>(
        &mut self,
        now: Mono,
        me: NodeId,
        (target, plan): (&Target, &'a Assignment),
        has_source: bool,
    ) -> &'a [ModelId] {
        if self.is(CopyState::Fetching) {
            self.since.get_or_insert(now);
            if !plan.fetching.iter().take(plan.missing).any(|it| *it == me) {
                sometimes!(true, "placer: a claim is given up");
                self.enter(None);
            }
        } else if self.is(CopyState::Placed) {
            let mut surplus = plan.keepers.iter().skip(target.copies.max(1).into());
            let is_surplus = surplus.any(|it| *it == me);
            self.since = is_surplus.then(|| self.since.unwrap_or(now));
            if !is_surplus && plan.away.is_empty() {
                self.chosen = target.chosen;
            }
        } else if self.state.is_none() {
            let place = plan.candidates.iter().position(|(node, _)| *node == me);
            let place = place.filter(|_| has_source);
            self.since = place.map(|_| self.since.unwrap_or(now));
            if let (Some(place), Some(since)) = (place, self.since) {
                let behind = (place + 1).saturating_sub(plan.unclaimed());
                if now.since(since) >= SETTLE + STAGGER.times(behind as u64) {
                    self.enter(Some(CopyState::Fetching));
                    (self.bytes, self.since) = (target.bytes, Some(now));
                    return &plan.candidates[place].1;
                }
            }
        }
        &[]
    }

    /// Whether it should be removed. A surplus goes at once if an owner has set the target again.
    pub(crate) fn is_unwanted(&self, now: Mono, target: &Target) -> bool {
        let is_due = |since: Mono| self.chosen != target.chosen || now.since(since) >= SURPLUS_WAIT;
        self.is(CopyState::Leaving) || self.is(CopyState::Placed) && self.since.is_some_and(is_due)
    }

    /// Whether only the passing of time may change it soon.
    pub(crate) const fn is_waiting(&self) -> bool {
        let is_active = matches!(self.state, Some(CopyState::Fetching | CopyState::Leaving));
        is_active || self.retry_at.is_some()
    }
}
