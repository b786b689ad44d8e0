//! Changes to providers' lending rules and clocks while requests are in flight.

use super::plan::{index, of, one_of};
use super::stage::Stage;
use crate::builder::section;
use crate::scenario::file::fault::{Actor, Fall, Fault};
use crate::scenario::values::{Span, Who};
use crate::secs;
use kernel::Entropy;
use lending::Day;

/// Lending faults for one seed, drawn from a separate random stream.
pub(super) struct LendingFaults {
    draw: Entropy,
    /// The chance of a fault in a round, per mille.
    often: u64,
}

impl LendingFaults {
    pub(super) fn new(seed: u64) -> Self {
        let mut draw = section(seed, "lending");
        let often = one_of(&mut draw, &[0, 0, 300, 700]);
        Self { draw, often }
    }

    /// Injects a fault into a provider, preferably one that is running a job.
    pub(super) fn strike(&mut self, stage: &mut Stage<'_>) {
        let (draw, mesh) = (&mut self.draw, &stage.run.mesh);
        if !of(draw, self.often) {
            return;
        }
        let has_engine = |node: &usize| mesh.wedged(*node).next().is_some();
        let mut providers: Vec<usize> = (0..stage.plan.nodes).filter(has_engine).collect();
        if providers.iter().any(|node| mesh.jobs(*node) > 0) && of(draw, 700) {
            providers.retain(|node| mesh.jobs(*node) > 0);
        }
        let Some(&at) = providers.get(index(draw, providers.len())) else {
            return;
        };
        let node = Who::Node(at);
        let fault = match draw.below(10) {
            0 | 1 => Fault::Pause(node),
            2 | 3 => Fault::Resume(node),
            4 => Fault::Limit {
                node,
                requests: one_of(draw, &[None, Some(1), Some(3), Some(10)]),
            },
            5 => Fault::ClockBack {
                node,
                by: Span(secs(Day::SECS)),
            },
            6 => Fault::KillActor {
                node,
                actor: Actor::Lender,
            },
            7 => Fault::AtOnce {
                node,
                requests: one_of(draw, &[None, Some(1), Some(4)]),
            },
            8 => Fault::LocalSearch {
                node,
                on: of(draw, 700),
            },
            _ => return crash_at_midnight(stage, draw, at),
        };
        stage.act(fault);
    }
}

/// Sets a node's clock to a second before midnight, then cuts its power between two effects.
fn crash_at_midnight(stage: &mut Stage<'_>, draw: &mut Entropy, at: usize) {
    let now = stage.run.mesh.clock(at).wall;
    let left = u64::from(Day::of(now).secs_left(now));
    stage.act(Fault::ClockAhead {
        node: Who::Node(at),
        by: Span(secs(left.saturating_sub(1))),
    });
    stage.act(Fault::Fall(Fall {
        node: Who::Node(at),
        actor: None,
        effects: draw.below(400),
    }));
}
