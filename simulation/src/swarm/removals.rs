//! Member removals and the faults that interrupt them.

use super::plan::{Plan, index, of};
use super::stage::Stage;
use crate::DiskFault;
use crate::builder::section;
use crate::scenario::file::fault::{Actor, Fall, Fault};
use crate::scenario::values::Who;
use kernel::Entropy;
use messages::Micros;

/// A removal on a fast path takes about this long.
const REMOVAL_US: u64 = 30_000;

impl Plan {
    /// One seed in five has stewards, unless the ticket is shared: membership after an interrupted
    /// removal could not be checked in that case.
    pub(super) fn has_steward(&self) -> bool {
        of(&mut section(self.seed, "steward"), 200) && !self.one_ticket
    }
}

/// Removals for one seed, drawn from a separate random stream.
pub(super) struct Removals(Entropy);

impl Removals {
    pub(super) fn new(seed: u64) -> Self {
        Self(section(seed, "removals"))
    }

    /// Starts a removal at the owner and injects a fault part-way through.
    pub(super) fn strike(&mut self, stage: &mut Stage<'_>) {
        let (draw, nodes) = (&mut self.0, stage.plan.nodes);
        let has_room = stage.run.fault_history.revoked.len() < nodes.div_ceil(4);
        if !(stage.plan.has_steward() && has_room && of(draw, 150)) {
            return;
        }
        let kept = draw.below(3);
        let mut member = || Who::Node(1 + index(draw, nodes - 1));
        let (node, keeps) = (member(), (0..kept).map(|_| member()).collect());
        if !stage.act(Fault::Remove { node, keeps }) {
            return;
        }
        stage.wait(Micros(1 + draw.below(REMOVAL_US)));
        let node = Who::Node(0);
        let actor = [Actor::Steward, Actor::Roster, Actor::Store][index(draw, 3)].clone();
        match draw.below(6) {
            0 | 1 => {
                stage.act(Fault::Kill(node.clone()));
                stage.wait(Micros(1 + draw.below(2_000_000)));
                stage.act(Fault::Start(node))
            }
            2 | 3 => stage.act(Fault::KillActor { node, actor }),
            4 => stage.act(Fault::Fall(Fall {
                node,
                actor: Some(actor),
                effects: draw.below(6),
            })),
            _ => stage.act(Fault::Disk {
                node,
                is: DiskFault::Full,
            }),
        };
    }
}
