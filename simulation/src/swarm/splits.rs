//! Split models and helper failures.

use super::plan::{Plan, index, of, one_of};
use super::stage::Stage;
use crate::builder::section;
use crate::scenario::file::SplitPart;
use crate::scenario::file::fault::{Actor, Fall, Fault};
use crate::scenario::values::Who;
use kernel::Entropy;
use messages::Address;

const AT_OWNER: [Address; 2] = [Address::Splitter, Address::SplitStore];
const AT_HELPER: [Address; 2] = [Address::StageHost, Address::StageRunner];

impl Plan {
    /// One seed in five splits a provider's model. Uses a separate random stream.
    pub(super) fn split(&self) -> Option<SplitPart> {
        let draw = &mut section(self.seed, "split");
        let node = *self.engines.get(index(draw, self.engines.len().max(1)))?;
        let helper = (node + 1 + index(draw, self.nodes - 1)) % self.nodes;
        // Up to three spares are named too, and one member never is.
        let others = (1..self.nodes).map(|step| (helper + step) % self.nodes);
        let spares = others
            .filter(|it| *it != node)
            .take(self.nodes.saturating_sub(3).min(3));
        of(draw, 200).then(|| SplitPart {
            node,
            with: [helper].into_iter().chain(spares).collect(),
            by_name: false,
            // The larger model needs two helpers.
            layers: (self.nodes > 3 && of(draw, 400)).then_some(12),
        })
    }
}

/// Split model faults for one seed.
pub(super) struct Helpers {
    draw: Entropy,
    split: Option<SplitPart>,
}

impl Helpers {
    /// Lends memory from the first helper and about half of the other nodes.
    pub(super) fn new(stage: &mut Stage<'_>) -> Self {
        let (mut draw, split) = (section(stage.plan.seed, "helpers"), stage.plan.split());
        for at in split.iter().flat_map(|_| 0..stage.plan.nodes) {
            if of(&mut draw, 500) || split.iter().any(|it| it.with[0] == at) {
                let (node, gib) = (Who::Node(at), 6);
                stage.act(Fault::LendMemory { node, gib });
            }
        }
        Self { draw, split }
    }

    /// Injects a fault into an active helper or the owner's actors.
    pub(super) fn strike(&mut self, stage: &mut Stage<'_>) {
        let (draw, run) = (&mut self.draw, &stage.run);
        let Some(split) = self.split.as_ref().filter(|_| of(draw, 300)) else {
            return;
        };
        let helpers = Vec::from_iter((0..stage.plan.nodes).filter(|at| run.mesh.lent(*at) > 0));
        let helper = helpers.get(index(draw, helpers.len().max(1)));
        let helper = helper.copied().unwrap_or(split.with[0]);
        let (victim, actors) = match of(draw, 500) {
            true => (split.node, AT_OWNER),
            false => (helper, AT_HELPER),
        };
        let actor = run.actor_at(victim, actors[index(draw, actors.len())]);
        let (actor, node) = (actor.unwrap_or(Actor::Any), Who::Node(helper));
        stage.act(match draw.below(9) {
            0 => Fault::Kill(node),
            1 => Fault::Freeze(node),
            2 => Fault::Cut {
                between: vec![node],
                and: vec![Who::Node(split.node)],
            },
            3 | 4 => Fault::LendMemory {
                node,
                gib: one_of(draw, &[0, 1, 6, 6]),
            },
            5 | 6 => Fault::KillActor {
                node: Who::Node(victim),
                actor,
            },
            7 => Fault::Fall(Fall {
                node: Who::Node(victim),
                actor: Some(actor),
                effects: draw.below(12),
            }),
            _ => Fault::Start(Who::Node(split.with[0])),
        });
    }
}
