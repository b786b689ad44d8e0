//! Model downloads and the faults that interrupt them.

use super::plan::{index, of, one_of};
use super::stage::Stage;
use crate::builder::section;
use crate::drivers::fetcher::HubIs;
use crate::scenario::file::fault::{Actor, Fall, Fault};
use crate::scenario::values::Who;
use kernel::Entropy;
use messages::Micros;

/// Two names resolve to the same file, one exists only on members, and one does not exist.
const MODELS: [&str; 6] = [
    "org/scripted",
    "ORG/Scripted",
    "org/other",
    "scripted",
    "scripted",
    "org/none",
];
/// A download takes a few seconds.
const STRIKE_WITHIN_US: u64 = 2_500_000;

/// Download faults for one seed, drawn from a separate random stream.
pub(super) struct Downloaders {
    draw: Entropy,
    /// The chance of starting a download in a round, per mille.
    often: u64,
}

impl Downloaders {
    pub(super) fn new(seed: u64) -> Self {
        let mut draw = section(seed, "downloads");
        let often = one_of(&mut draw, &[0, 0, 0, 150, 400]);
        Self { draw, often }
    }

    /// Starts a download and injects a fault while it runs.
    pub(super) fn strike(&mut self, stage: &mut Stage<'_>) {
        let (draw, mesh) = (&mut self.draw, &stage.run.mesh);
        if !of(draw, self.often) {
            return;
        }
        let providers = (0..stage.plan.nodes).filter(|at| mesh.wedged(*at).next().is_some());
        let providers: Vec<usize> = providers.collect();
        let mut provider = || providers.get(index(draw, providers.len())).copied();
        let (Some(at), Some(other)) = (provider(), provider()) else {
            return;
        };
        let (node, model) = (Who::Node(at), one_of(draw, &MODELS).to_owned());
        if of(draw, 200) {
            stage.act(Fault::WrongFile(Who::Node(other)));
        }
        stage.act(Fault::Download {
            node: node.clone(),
            model: model.clone(),
        });
        stage.wait(Micros(1 + draw.below(STRIKE_WITHIN_US)));
        let actor = if of(draw, 500) {
            Actor::Downloader
        } else {
            Actor::Fetcher
        };
        stage.act(match draw.below(8) {
            0 | 1 => Fault::Hub {
                node,
                is: one_of(draw, &[HubIs::Well, HubIs::Gone, HubIs::Cutting]),
            },
            2 => Fault::ForgetDownload { node, model },
            3 => Fault::KillActor { node, actor },
            4 | 5 => Fault::Fall(Fall {
                node,
                actor: of(draw, 500).then_some(actor),
                effects: draw.below(12),
            }),
            6 => Fault::Kill(Who::Node(other)),
            _ => Fault::Download {
                node,
                model: one_of(draw, &MODELS).to_owned(),
            },
        });
    }
}
