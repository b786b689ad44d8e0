//! Targets, disk budgets, and the faults that strike while copies are made and removed.

use super::plan::{Plan, index, of, one_of};
use super::stage::Stage;
use crate::builder::section;
use crate::mesh::placement::FileChange::{Delete, Move, Overwrite};
use crate::mesh::settings::Choice;
use crate::scenario::file::fault::{Actor, Fall, Fault};
use crate::scenario::values::Who;
use crate::secs;
use kernel::Entropy;
use messages::Micros;

const MODELS: u64 = 3;
/// In MiB: none, room for one small model, for the largest, and for all.
const BUDGETS: [u64; 6] = [0, 10, 30, 30, 99, 99];

/// Placement in one seed, drawn from a separate random stream.
pub(super) struct Placement {
    draw: Entropy,
    /// The providers that can keep copies. Empty in most seeds.
    pub(super) nodes: Vec<usize>,
}

impl Placement {
    pub(super) fn new(plan: &Plan) -> Self {
        let mut draw = section(plan.seed, "placement");
        let is_drawn = of(&mut draw, 300) && plan.engines.len() > 1 && !plan.is_calm();
        let nodes = plan
            .engines
            .iter()
            .copied()
            .take(if is_drawn { 5 } else { 0 });
        let nodes = nodes.collect();
        Self { draw, nodes }
    }

    fn set(stage: &mut Stage<'_>, at: usize, to: Choice) {
        let node = Who::Node(at);
        stage.act(Fault::Set { node, to });
    }

    fn target(&mut self, model: u64) -> Choice {
        Choice::Keep {
            model,
            copies: one_of(&mut self.draw, &[0, 1, 2, 2, 3, 4]),
            grace: one_of(&mut self.draw, &[5, 20, 600]),
        }
    }

    pub(super) fn begin(&mut self, stage: &mut Stage<'_>) {
        if self.nodes.is_empty() {
            return;
        }
        for at in &self.nodes {
            Self::set(
                stage,
                *at,
                Choice::DiskBudget(one_of(&mut self.draw, &BUDGETS)),
            );
        }
        for model in 0..MODELS {
            let at = self.nodes[index(&mut self.draw, self.nodes.len())];
            Self::set(stage, at, Choice::OwnModel { model, on: true });
            Self::set(stage, 0, self.target(model));
        }
        // The first copies are under way, or a removal is just becoming possible.
        stage.wait(secs(one_of(&mut self.draw, &[14, 60])));
    }

    pub(super) fn strike(&mut self, stage: &mut Stage<'_>) {
        if self.nodes.is_empty() || !of(&mut self.draw, 500) {
            return;
        }
        let at = self.nodes[index(&mut self.draw, self.nodes.len())];
        let (model, on) = (self.draw.below(MODELS), of(&mut self.draw, 500));
        match self.draw.below(11) {
            0..3 => Self::set(
                stage,
                at,
                Choice::DiskBudget(one_of(&mut self.draw, &BUDGETS)),
            ),
            3..6 => Self::set(stage, 0, self.target(model)),
            6 => Self::set(stage, at, Choice::OwnModel { model, on }),
            7 | 8 => {
                let how = [Overwrite, Move, Delete][index(&mut self.draw, 3)];
                Self::set(stage, at, Choice::ModelFile { model, how });
                // Fewer copies make others rely on this one.
                Self::set(stage, 0, self.target(model));
            }
            9 => {
                for on in [true, false, true] {
                    Self::set(stage, at, Choice::Pull { model, on });
                    stage.wait(Micros(1 + self.draw.below(secs(2).0)));
                }
            }
            // A split model's helpers need its files in order to recover.
            _ if stage.plan.split().is_some() => {}
            _ => Self::set(stage, at, Choice::ShareFiles(on)),
        }
        stage.wait(Micros(1 + self.draw.below(secs(3).0)));
        let actors = [
            Actor::Placer,
            Actor::Downloader,
            Actor::Fetcher,
            Actor::Records,
        ];
        if of(&mut self.draw, 300) {
            stage.act(Fault::Fall(Fall {
                node: Who::Node(at),
                actor: Some(actors[index(&mut self.draw, actors.len())].clone()),
                effects: self.draw.below(6),
            }));
        }
    }
}
