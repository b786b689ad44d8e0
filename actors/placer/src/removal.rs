//! Removes a copy only after enough other computers have promised to keep theirs.
//!
//! A promise is a lease. The remover publishes a new random number, and accepts promises for it
//! during [`ROUND`]. A promise is made after that began, and binds for the longer [`LEASE`]. So
//! every promiser still has its copy when the remover decides, whatever the delays and clocks are,
//! and two computers cannot both rely on each other.

use crate::copies::LocalCopy;
use crate::plan::{Assignment, Computer};
use kernel::{Entropy, sometimes};
use messages::{Micros, ModelId, Mono, NodeId, Now, Target};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Enough for a record to reach every member, and for the answers to return.
const ROUND: Micros = Micros::from_secs(20);
pub(crate) const LEASE: Micros = Micros::from_secs(60);

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Removals {
    round: Option<Round>,
    /// The copies for which a round has ended without enough promises.
    unanswered: BTreeSet<ModelId>,
    /// No round starts before this, because an earlier incarnation may have promised.
    pub(crate) not_before: Mono,
    pub(crate) promises: Vec<u64>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Round {
    model: ModelId,
    number: u64,
    /// The monotonic clock may stand still in a sleep.
    began: Now,
}

/// The results of planning one network.
pub(crate) struct Planned<'a> {
    pub(crate) me: NodeId,
    pub(crate) targets: &'a [(ModelId, Target)],
    pub(crate) plans: &'a [Assignment],
    pub(crate) computers: &'a [Computer<'a>],
}

impl Planned<'_> {
    pub(crate) fn each(&self) -> impl Iterator<Item = (ModelId, &Target, &Assignment)> {
        let all = self.targets.iter().zip(self.plans);
        all.map(|((model, target), plan)| (*model, target, plan))
    }
}

impl Removals {
    pub(crate) fn published(&self) -> Option<(ModelId, u64)> {
        self.round.map(|it| (it.model, it.number))
    }

    /// Answers others' rounds, and advances this node's. Returns a copy that may be deleted now.
    pub(crate) fn advance(
        &mut self,
        now: Now,
        planned: &Planned<'_>,
        copies: &mut BTreeMap<ModelId, LocalCopy>,
        entropy: &mut Entropy,
    ) -> Option<ModelId> {
        let removed = self.advance_round(now, planned, copies, entropy);
        let others = planned.computers.iter().filter(|it| it.node != planned.me);
        let rounds =
            (others.clone()).filter_map(|it| Some((it.node, it.holdings?, it.holdings?.removal?)));
        let before = std::mem::take(&mut self.promises);
        for (node, theirs, (model, number)) in rounds {
            let Some(((_, target, plan), copy)) =
                (planned.each().find(|it| it.0 == model)).zip(copies.get_mut(&model))
            else {
                continue;
            };
            let is_needed = plan.keepers.len() <= target.copies.max(1).into();
            let is_keeper = plan.keepers.contains(&planned.me)
                && (is_needed || !copy.is_unwanted(now.mono, target));
            // If the keepers cannot promise, the best of those that want to leave stands in.
            let better = plan
                .online
                .iter()
                .find(|it| [planned.me, node].contains(it));
            let stands_in = self.unanswered.contains(&model) && better == Some(&planned.me);
            let stays = removed != Some(model) && (is_keeper || stands_in);
            // The same weights may lack the other copy's projector. Then they count only beside a
            // promise from somebody who has it.
            let leaving = theirs.copies.iter().find(|it| it.model == model);
            let mut promises = others.clone().filter_map(|it| it.holdings);
            let counts = |bytes| {
                leaving.is_none_or(|it| it.bytes <= bytes)
                    || promises.any(|it| it.promises.contains(&number))
            };
            if stays && copy.verified.is_some_and(counts) {
                if !before.contains(&number) {
                    copy.promised_until = now.mono + LEASE;
                }
                self.promises.push(number);
            }
        }
        removed
    }

    fn advance_round(
        &mut self,
        now: Now,
        planned: &Planned<'_>,
        copies: &BTreeMap<ModelId, LocalCopy>,
        entropy: &mut Entropy,
    ) -> Option<ModelId> {
        let removable = planned.each().filter_map(|(model, target, plan)| {
            let (copy, needed) = (copies.get(&model)?, usize::from(target.copies.max(1)));
            let keepers = plan.keepers.iter().filter(|it| **it != planned.me);
            let is_free = copy.promised_until.max(self.not_before) <= now.mono;
            (copy.is_unwanted(now.mono, target) && is_free && keepers.count() >= needed)
                .then_some((model, needed, plan))
        });
        let mut removable = Vec::from_iter(removable);
        removable.sort_by_key(|it| it.0);
        let is_fresh = |it: &Round| {
            let slept = Micros(now.wall.0.abs_diff(it.began.wall.0));
            now.mono.since(it.began.mono).max(slept) < ROUND
        };
        let last = self.round.map(|it| it.model);
        let expired = self.round.filter(|it| !is_fresh(it));
        self.unanswered.extend(expired.map(|it| it.model));
        let is_unwanted = |model: &ModelId| {
            let mut all = planned.each().filter(|it| it.0 == *model);
            all.any(|it| (copies.get(model)).is_some_and(|copy| copy.is_unwanted(now.mono, it.1)))
        };
        self.unanswered.retain(is_unwanted);
        let running = self
            .round
            .take()
            .filter(is_fresh)
            .and_then(|round| Some((round, removable.iter().find(|it| it.0 == round.model)?)));
        let Some((round, (model, needed, plan))) = running else {
            // In turns, or a copy for which nobody promises would keep all others here.
            let next = removable.iter().find(|it| Some(it.0) > last);
            self.round = next.or_else(|| removable.first()).map(|(model, ..)| Round {
                model: *model,
                number: entropy.number(),
                began: now,
            });
            return None;
        };
        let keepers = planned.computers.iter();
        let keepers = keepers.filter(|it| it.node != planned.me && plan.keepers.contains(&it.node));
        let promised = keepers.filter_map(|it| it.holdings);
        if promised
            .filter(|it| it.promises.contains(&round.number))
            .count()
            < *needed
        {
            self.round = Some(round);
            return None;
        }
        sometimes!(true, "placer: a copy is removed");
        self.unanswered.remove(model);
        Some(*model)
    }
}
