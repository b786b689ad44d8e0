//! Concurrent user operations on a provider's model files, and faults in the model processes.

use super::plan::{Plan, index, of, one_of};
use super::stage::{Stage, name};
use crate::builder::section;
use crate::drivers::processes::{DEVICE, Health};
use crate::scenario::file::AskPart;
use crate::scenario::file::fault::{Actor, Fall, Fault};
use crate::scenario::values::Who;
use kernel::Entropy;

#[derive(Clone, Copy, Default)]
struct File {
    path: &'static str,
    weights: u64,
    gib: u64,
}

const fn file(path: &'static str, weights: u64, gib: u64) -> File {
    File { path, weights, gib }
}

/// Includes a name clash, duplicate contents, slow loads and a model too big for any device.
const FILES: [File; 7] = [
    file("/models/twin", 1, 0),
    file("/elsewhere/twin", 2, 0),
    file("/models/hub/org/repo/small", 3, 0),
    file("/elsewhere/copy", 3, 0),
    file("/models/hub/org/repo/medium", 4, 1),
    file("/elsewhere/large", 5, 3),
    file("/models/huge", 6, 9),
];

const NAMES: [&str; 4] = ["twin", "small", "medium", "large"];
const HEALTHS: [Health; 4] = [
    Health::Killed,
    Health::Frozen,
    Health::Starved,
    Health::Well,
];

/// Library faults for one seed, drawn from a separate random stream.
pub(super) struct LibraryFaults {
    draw: Entropy,
    /// The chance of a fault in a round, per mille.
    often: u64,
    /// The provider targeted by all of these faults.
    pub(super) node: Option<usize>,
}

impl LibraryFaults {
    pub(super) fn new(plan: &Plan) -> Self {
        let mut draw = section(plan.seed, "library");
        let often = one_of(&mut draw, &[0, 0, 0, 500, 900]);
        let node = plan.engines.get(index(&mut draw, plan.engines.len()));
        let node = node.copied().filter(|_| often > 0);
        Self { draw, often, node }
    }

    /// Writes the files and loads more models than fit in memory.
    pub(super) fn begin(&self, stage: &mut Stage<'_>) {
        let Some(at) = self.node else { return };
        for file in FILES {
            stage.act(put(at, file));
        }
        for model in ["small", "medium", "/models/twin", "/elsewhere/twin"].map(str::to_owned) {
            stage.act(Fault::LoadModel {
                node: Who::Node(at),
                model,
            });
        }
    }

    /// Requests one of the models from a random node.
    pub(super) fn ask(&mut self, stage: &mut Stage<'_>) {
        let (draw, nodes) = (&mut self.draw, stage.plan.nodes);
        let node = self
            .node
            .filter(|_| of(draw, 500))
            .unwrap_or_else(|| index(draw, nodes));
        if self.node.is_some() && of(draw, self.often) && stage.run.mesh.is_up(node) {
            stage.ask(AskPart {
                tokens: Some(one_of(draw, &[1, 20, 200])),
                model: Some(one_of(draw, &NAMES).to_owned()),
                text: Some(draw.below(1_000)),
                ..AskPart::new(name(stage.asked() as u64), node)
            });
        }
    }

    pub(super) fn strike(&mut self, stage: &mut Stage<'_>) {
        let Some(at) = self.node.filter(|_| of(&mut self.draw, self.often)) else {
            return;
        };
        for _ in 0..=self.draw.below(4) {
            stage.act(self.fault(at));
        }
    }

    fn fault(&mut self, at: usize) -> Fault {
        let (draw, node) = (&mut self.draw, Who::Node(at));
        let file = one_of(draw, &FILES);
        let name = file.path.rsplit('/').next().unwrap_or_default();
        let model = one_of(draw, &[file.path, file.path, name, name, "org/repo"]).to_owned();
        let actors = [
            Actor::Library,
            Actor::ModelStore,
            Actor::Scheduler,
            Actor::EngineOf(DEVICE.0),
        ];
        let actor = actors[index(draw, actors.len())].clone();
        match draw.below(20) {
            0..=5 => Fault::LoadModel { node, model },
            6..=9 => Fault::UnloadModel { node, model },
            10 => Fault::WantModel { node, model },
            11 => Fault::DeleteModel {
                node,
                path: file.path.to_owned(),
            },
            12 | 13 => put(at, file),
            14 => Fault::KillActor { node, actor },
            15..=18 => Fault::Process {
                node,
                model: of(draw, 700).then(|| one_of(draw, &NAMES).to_owned()),
                is: one_of(draw, &HEALTHS),
            },
            _ => Fault::Fall(Fall {
                node,
                actor: Some(actor),
                effects: draw.below(6),
            }),
        }
    }
}

fn put(at: usize, file: File) -> Fault {
    Fault::PutModel {
        node: Who::Node(at),
        path: file.path.to_owned(),
        weights: file.weights,
        gib: file.gib,
    }
}
