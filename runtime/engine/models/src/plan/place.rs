//! Assigns models to GPUs. Does no I/O.

use std::cmp::Reverse;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Requirements {
    /// The bytes needed for the weights and a short context.
    pub(super) bytes: u64,
    /// The GPUs that the model may use. Empty for the CPU.
    pub(super) gpus: Vec<usize>,
    pub(super) is_on_demand: bool,
}

/// One engine's GPUs and models. An engine without GPUs runs on the CPU.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Placement {
    pub(super) gpus: Vec<usize>,
    pub(super) models: Vec<usize>,
}

/// Places models greedily: the most constrained first, then the largest. Each goes to the GPU with
/// the most free memory, or spans several if no single one can hold it. A GPU left empty gets a
/// replica of the least replicated model, to share the load. On-demand models never affect the
/// placement of others. `free` holds each GPU's free bytes.
pub(super) fn place(free: &[u64], models: &[Requirements]) -> Vec<Placement> {
    let placements = (0..free.len()).map(|gpu| Placement {
        gpus: vec![gpu],
        models: Vec::new(),
    });
    let mut plan = Planner {
        free,
        models,
        placements: placements.collect(),
    };
    let (on_gpus, on_processor): (Vec<usize>, Vec<usize>) =
        (0..models.len()).partition(|model| !models[*model].gpus.is_empty());
    let is_guest = |model: &usize| models[*model].is_on_demand;
    let (guests, on_gpus): (Vec<usize>, Vec<usize>) = on_gpus.into_iter().partition(is_guest);
    let mut order = on_gpus.clone();
    order.sort_by_key(|model| (models[*model].gpus.len(), Reverse(models[*model].bytes)));
    for model in order {
        if let Some(placement) = plan.placement_for(&models[model]) {
            plan.placements[placement].models.push(model);
        }
    }
    for placement in 0..plan.placements.len() {
        plan.repeat(placement, &on_gpus);
    }
    // Keep engine ids stable when another model is downloaded.
    let is_for_guests = |placement: &Placement| {
        let mut guests = guests.iter().filter(|_| on_gpus.is_empty());
        guests.any(|guest| within(&placement.gpus, &models[*guest].gpus))
    };
    plan.placements
        .retain(|it| !it.models.is_empty() || is_for_guests(it));
    for model in guests {
        if let Some(placement) = plan.host_for(&models[model]) {
            plan.placements[placement].models.push(model);
        }
    }
    let mut placements = plan.placements;
    if !on_processor.is_empty() {
        placements.push(Placement {
            gpus: Vec::new(),
            models: on_processor,
        });
    }
    for placement in &mut placements {
        placement.models.sort_unstable();
    }
    placements
}

struct Planner<'a> {
    free: &'a [u64],
    models: &'a [Requirements],
    placements: Vec<Placement>,
}

impl Planner<'_> {
    /// The bytes still unclaimed in this placement.
    fn room(&self, placement: usize) -> u64 {
        let Placement { gpus, models } = &self.placements[placement];
        let used = sum(models.iter().map(|model| self.models[*model].bytes));
        sum(gpus.iter().map(|gpu| self.free[*gpu])).saturating_sub(used)
    }

    /// Picks a placement for a model, merging several if it needs more than one.
    fn placement_for(&mut self, need: &Requirements) -> Option<usize> {
        let placements = 0..self.placements.len();
        let mut allowed: Vec<usize> = placements
            .filter(|placement| within(&self.placements[*placement].gpus, &need.gpus))
            .collect();
        allowed.sort_by_key(|placement| Reverse(self.room(*placement)));
        let Some(emptiest) = allowed.first().copied() else {
            // Its GPUs belong to a group that another model spans.
            let mut placements = self.placements.iter();
            return placements.position(|placement| within(&need.gpus[..1], &placement.gpus));
        };
        let holds = |placement: &usize| {
            let gpus = &self.placements[*placement].gpus;
            sum(gpus.iter().map(|gpu| self.free[*gpu])) >= need.bytes
        };
        // If other models use up the memory, part of this one runs on the CPU: merging two GPUs
        // would halve the speed of each of their models.
        if self.room(emptiest) >= need.bytes || allowed.iter().any(holds) {
            return Some(emptiest);
        }
        // Models already placed there must also be allowed on the other GPUs.
        allowed.retain(|placement| {
            let mut there = self.placements[*placement].models.iter();
            there.all(|other| within(&need.gpus, &self.models[*other].gpus))
        });
        let mut together: u64 = 0;
        let enough = allowed.iter().position(|placement| {
            together = together.saturating_add(self.room(*placement));
            together >= need.bytes
        });
        allowed.truncate(enough.map_or(allowed.len(), |last| last + 1));
        allowed.sort_unstable();
        let Some((first, others)) = allowed.split_first() else {
            return Some(emptiest);
        };
        for other in others.iter().rev() {
            let Placement { gpus, models } = self.placements.remove(*other);
            self.placements[*first].gpus.extend(gpus);
            self.placements[*first].models.extend(models);
        }
        self.placements[*first].gpus.sort_unstable();
        Some(*first)
    }

    /// Picks a placement for an on-demand model: one large enough, with the most free memory.
    fn host_for(&self, need: &Requirements) -> Option<usize> {
        let placements = self.placements.iter().enumerate();
        let allowed =
            placements.filter(|(_, it)| it.gpus.iter().any(|gpu| need.gpus.contains(gpu)));
        let best = allowed.min_by_key(|(at, placement)| {
            let free = sum(placement.gpus.iter().map(|gpu| self.free[*gpu]));
            (need.bytes.saturating_sub(free), Reverse(self.room(*at)))
        });
        best.map(|(at, _)| at)
    }

    /// Replicates a model onto an empty GPU.
    fn repeat(&mut self, placement: usize, models: &[usize]) {
        if !self.placements[placement].models.is_empty() {
            return;
        }
        let places = |model: &usize| {
            let has = |placement: &&Placement| placement.models.contains(model);
            self.placements.iter().filter(has).count()
        };
        let (room, gpus) = (self.room(placement), &self.placements[placement].gpus);
        let fits = |model: &&usize| {
            let need = &self.models[**model];
            need.bytes <= room && within(gpus, &need.gpus)
        };
        let next = models.iter().filter(fits);
        let next = next.min_by_key(|model| (places(model), Reverse(self.models[**model].bytes)));
        let next = next.copied();
        self.placements[placement].models.extend(next);
    }
}

fn within(some: &[usize], all: &[usize]) -> bool {
    some.iter().all(|gpu| all.contains(gpu))
}

fn sum(bytes: impl Iterator<Item = u64>) -> u64 {
    bytes.fold(0, u64::saturating_add)
}

#[cfg(test)]
mod tests {
    use super::*;

    const BOTH: &[usize] = &[0, 1];

    /// Asserts each engine's GPUs and models. `models` lists each model's size and allowed GPUs.
    #[track_caller]
    fn check(free: &[u64], models: &[(u64, &[usize])], expected: &[(&[usize], &[usize])]) {
        let models = models.iter().map(|(bytes, gpus)| Requirements {
            bytes: *bytes,
            gpus: gpus.to_vec(),
            is_on_demand: false,
        });
        let placements = place(free, &models.collect::<Vec<_>>());
        let placements = placements
            .iter()
            .map(|placement| (&*placement.gpus, &*placement.models));
        assert_eq!(placements.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn on_demand_models_do_not_displace_served_models() {
        let need = |bytes, is_on_demand| Requirements {
            bytes,
            gpus: BOTH.to_vec(),
            is_on_demand,
        };
        let placements = place(&[12, 24], &[need(8, false), need(20, true), need(3, true)]);
        let models: Vec<_> = placements.iter().map(|it| &*it.models).collect();
        assert_eq!(models, [[0, 2], [0, 1]]);
        let downloads = [need(3, true), need(20, true), need(4, true)];
        for count in 1..=3 {
            let placements = place(&[12, 24], &downloads[..count]);
            assert_eq!(
                placements[1].models[0], 0,
                "the first one stays where it is"
            );
        }
    }

    #[test]
    fn replicates_model_on_every_gpu_that_fits() {
        check(&[24, 24], &[(8, BOTH)], &[(&[0], &[0]), (&[1], &[0])]);
        check(&[24, 4], &[(8, BOTH)], &[(&[0], &[0])]);
    }

    #[test]
    fn spreads_models_largest_first() {
        let models = [(8, BOTH), (20, BOTH)];
        check(&[12, 24], &models, &[(&[0], &[0]), (&[1], &[1])]);
        let all: &[usize] = &[0, 1, 2];
        let expected: &[(&[usize], &[usize])] = &[(&[0], &[1]), (&[1], &[0]), (&[2], &[1])];
        check(&[24, 24, 24], &[(8, all), (9, all)], expected);
    }

    #[test]
    fn oversized_model_spans_fewest_gpus_possible() {
        // The small GPU is not needed.
        check(&[24, 8, 24], &[(40, &[0, 1, 2])], &[(&[0, 2], &[0])]);
        check(&[24, 8], &[(90, BOTH)], &[(BOTH, &[0])]);
        check(&[24, 24], &[(40, BOTH), (2, BOTH)], &[(BOTH, &[0, 1])]);
    }

    #[test]
    fn overcommitting_does_not_merge_gpus() {
        let models = [(20, BOTH), (20, BOTH), (10, BOTH)];
        check(&[24, 24], &models, &[(&[0], &[0, 2]), (&[1], &[1])]);
    }

    #[test]
    fn respects_device_restrictions() {
        check(
            &[24, 24],
            &[(8, &[1]), (1, &[])],
            &[(&[1], &[0]), (&[], &[1])],
        );
        check(&[], &[(8, &[])], &[(&[], &[0])]);
        // A GPU reserved by another model is not merged, so the overflow runs on the CPU.
        let models: [(u64, &[usize]); 2] = [(40, BOTH), (2, &[1])];
        check(&[24, 24], &models, &[(&[0], &[0]), (&[1], &[1])]);
        let expected: &[(&[usize], &[usize])] = &[(&[0], &[0]), (&[1], &[0])];
        check(&[u64::MAX; 2], &[(u64::MAX, BOTH)], expected);
    }
}
