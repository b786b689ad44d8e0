//! Workload for some rough seeds: nodes update themselves while versions are published.

use super::plan::{Plan, index, of, one_of};
use super::stage::Stage;
use crate::apps::Action;
use crate::apps::updates::UpdateAction::{
    self, Automatic, Check, Install, Notify, Off, Publish, PublishBroken, ServerDown, Withdraw,
};
use crate::builder::section;
use crate::scenario::file::fault::{Actor, Fall, Fault};
use crate::scenario::values::Who;
use crate::secs;
use kernel::Entropy;
use messages::Micros;

/// Larger meshes would add time, and no new orders of events.
const NODES_MAX: usize = 8;

pub(super) struct Releases {
    draw: Entropy,
    /// How many nodes have an updater: all or none.
    nodes: usize,
}

impl Releases {
    pub(super) fn nodes(plan: &Plan) -> Vec<usize> {
        let is_drawn = of(&mut section(plan.seed, "updaters"), 200);
        let has_them = is_drawn && !plan.is_calm() && plan.nodes <= NODES_MAX;
        (0..plan.nodes).filter(|_| has_them).collect()
    }

    pub(super) fn begin(stage: &mut Stage<'_>) -> Self {
        let nodes = stage.run.mesh.world.plan.apps.updates.nodes.len();
        let mut draw = section(stage.plan.seed, "updates");
        for node in 0..nodes {
            if node == 0 {
                act(stage, node, Publish);
            }
            if of(&mut draw, 850) {
                act(stage, node, Automatic);
            }
        }
        Self { draw, nodes }
    }

    pub(super) fn strike(&mut self, stage: &mut Stage<'_>) {
        if self.nodes == 0 {
            return;
        }
        let (at, draw) = (index(&mut self.draw, self.nodes), &mut self.draw);
        if of(draw, 300) {
            let actions = [
                Off,
                Notify,
                Automatic,
                Check,
                Check,
                Install,
                Publish,
                PublishBroken,
                Withdraw,
            ];
            act(stage, at, actions[index(draw, actions.len())]);
        } else if of(draw, 300) {
            let name = one_of(draw, &["updater", "updater.installer"]);
            stage.act(Fault::Fall(Fall {
                node: Who::Node(at),
                actor: Some(Actor::App(name.to_owned())),
                effects: draw.below(12),
            }));
        }
        // A turn takes half a minute, which is longer than most runs.
        stage.wait(Micros(1 + draw.below(secs(4).0)));
    }

    /// The recovery checks expect nodes to stay up.
    pub(super) fn end(&self, stage: &mut Stage<'_>) {
        if self.nodes > 0 {
            act(stage, 0, ServerDown);
        }
    }
}

fn act(stage: &mut Stage<'_>, node: usize, action: UpdateAction) {
    let (node, does) = (Who::Node(node), Action::Update(action));
    stage.act(Fault::User { node, does });
}
