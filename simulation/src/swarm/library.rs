//! What users do with the model files of a provider, several things at once.

use super::plan::{index, of, one_of};
use super::stage::Stage;
use crate::builder::section;
use crate::scenario::file::fault::{Actor, Fall, Fault};
use crate::scenario::values::Who;
use kernel::Entropy;

/// A file of the seeds.
#[derive(Clone, Copy, Default)]
struct File {
    path: &'static str,
    weights: u64,
    gib: u64,
}

const fn file(path: &'static str, weights: u64, gib: u64) -> File {
    File { path, weights, gib }
}

/// Among them are two with one name, two copies, slow ones, and one that no device serves.
const FILES: [File; 7] = [
    file("/models/twin", 1, 0),
    file("/elsewhere/twin", 2, 0),
    file("/models/hub/org/repo/small", 3, 0),
    file("/elsewhere/copy", 3, 0),
    file("/models/hub/org/repo/medium", 4, 1),
    file("/elsewhere/large", 5, 3),
    file("/models/huge", 6, 9),
];

/// The faults of the library in one seed. They have their own random stream.
pub(super) struct Collectors {
    draw: Entropy,
    /// In how many of a thousand rounds they strike.
    often: u64,
    /// The provider that they all strike, once it has its files.
    node: Option<usize>,
}

impl Collectors {
    pub(super) fn new(seed: u64) -> Self {
        let mut draw = section(seed, "library");
        let often = one_of(&mut draw, &[0, 0, 0, 500, 900]);
        let node = None;
        Self { draw, often, node }
    }

    pub(super) fn strike(&mut self, stage: &mut Stage<'_>) {
        if !of(&mut self.draw, self.often) {
            return;
        }
        if self.node.is_none() {
            let mesh = &stage.run.mesh;
            let providers = (0..stage.plan.nodes).filter(|at| mesh.wedged(*at).next().is_some());
            let providers: Vec<usize> = providers.collect();
            self.node = providers
                .get(index(&mut self.draw, providers.len()))
                .copied();
            for (at, file) in self
                .node
                .iter()
                .flat_map(|at| FILES.map(|file| (*at, file)))
            {
                stage.act(put(at, file));
            }
        }
        let Some(at) = self.node else { return };
        for _ in 0..=self.draw.below(4) {
            stage.act(self.fault(at));
        }
    }

    fn fault(&mut self, at: usize) -> Fault {
        let (draw, node) = (&mut self.draw, Who::Node(at));
        let file = one_of(draw, &FILES);
        let name = file.path.rsplit('/').next().unwrap_or_default();
        let model = one_of(draw, &[file.path, file.path, name, name, "org/repo"]).to_owned();
        let actor = if of(draw, 500) {
            Actor::Library
        } else {
            Actor::ModelStore
        };
        match draw.below(16) {
            0..=5 => Fault::LoadModel { node, model },
            6..=9 => Fault::UnloadModel { node, model },
            10 => Fault::WantModel { node, model },
            11 => Fault::DeleteModel {
                node,
                path: file.path.to_owned(),
            },
            12 | 13 => put(at, file),
            14 => Fault::KillActor { node, actor },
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
