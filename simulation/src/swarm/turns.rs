//! Workload for some rough seeds: a user chats with tools while changing permissions.

use super::plan::{Plan, index, of, one_of};
use super::stage::Stage;
use crate::apps::Action;
use crate::apps::turns::TurnAction;
use crate::builder::section;
use crate::scenario::file::fault::{Actor, Fall, Fault};
use crate::scenario::values::Who;
use kernel::Entropy;
use messages::Micros;

pub(super) struct ChatWorkload {
    draw: Entropy,
    pub(super) node: Option<usize>,
}

impl ChatWorkload {
    pub(super) fn new(plan: &Plan) -> Self {
        let mut draw = section(plan.seed, "turns");
        let node = index(&mut draw, plan.nodes);
        let node = (of(&mut draw, 300) && !plan.is_calm()).then_some(node);
        Self { draw, node }
    }

    /// Marks most providers as the user's own and usually accepts tool calls, so that many run.
    pub(super) fn begin(&mut self, stage: &mut Stage<'_>) {
        for node in stage.plan.engines.clone() {
            let is = of(&mut self.draw, 700);
            self.act(stage, TurnAction::Own { node, is });
        }
        if of(&mut self.draw, 600) {
            self.act(stage, TurnAction::Accept(true));
        }
    }

    pub(super) fn strike(&mut self, stage: &mut Stage<'_>) {
        let Some(node) = self.node else { return };
        for _ in 0..4 {
            if of(&mut self.draw, 120) {
                stage.act(self.crash(stage, node));
            } else {
                let action = self.action(stage, node);
                self.act(stage, action);
            }
            stage.wait(Micros(1 + self.draw.below(500_000)));
        }
    }

    /// Stops the workload, since the recovery checks expect idle providers.
    pub(super) fn end(&self, stage: &mut Stage<'_>) {
        self.act(stage, TurnAction::Stop);
        self.act(stage, TurnAction::Full(false));
    }

    fn act(&self, stage: &mut Stage<'_>, action: TurnAction) {
        if let Some(node) = self.node.map(Who::Node) {
            let does = Action::Turn(action);
            stage.act(Fault::User { node, does });
        }
    }

    fn action(&mut self, stage: &Stage<'_>, at: usize) -> TurnAction {
        let (draw, mesh) = (&mut self.draw, &stage.run.mesh);
        let running = mesh.running_turns(at);
        let waits = |name| mesh.actor(at, name).and_then(turns::Turn::proposal);
        if running.iter().any(|it| waits(it.1).is_some()) && of(draw, 700) {
            return TurnAction::Approve(of(draw, 850));
        }
        match draw.below(if running.is_empty() { 4 } else { 20 }) {
            0..4 => TurnAction::Ask {
                chat: draw.below(2),
                rounds: one_of(draw, &[0, 1, 1, 3]),
            },
            4 => TurnAction::Stop,
            5..8 => TurnAction::OnlyMine(of(draw, 500)),
            8..12 => TurnAction::Own {
                node: one_of(draw, &stage.plan.engines),
                is: of(draw, 500),
            },
            12 | 13 => TurnAction::Accept(of(draw, 700)),
            14 => TurnAction::Confirm,
            15 => TurnAction::Untick,
            16 | 17 => TurnAction::Full(of(draw, 400)),
            18 if of(draw, 500) => TurnAction::HangServers,
            18 => TurnAction::ExpireSessions,
            _ => TurnAction::KillServers,
        }
    }

    /// Crashes the parent actor, a child or a driver.
    fn crash(&mut self, stage: &Stage<'_>, at: usize) -> Fault {
        let mut all = stage.run.mesh.addresses(at);
        all.retain(|it| it.to_string().contains(turns::TURNS.untyped().as_str()));
        let victim = all.get(index(&mut self.draw, all.len().max(1)));
        let actor = victim.and_then(|it| stage.run.actor_at(at, *it));
        let (node, actor) = (Who::Node(at), actor.unwrap_or(Actor::Any));
        match of(&mut self.draw, 500) {
            true => Fault::KillActor { node, actor },
            false => Fault::Fall(Fall {
                node,
                actor: Some(actor),
                effects: self.draw.below(12),
            }),
        }
    }
}

/// Restricts a few requests to a subset of nodes. Derived from the request's seed to avoid shifting
/// the random stream.
pub(super) fn audience(seed: u64, (asker, nodes): (usize, usize)) -> Option<Vec<usize>> {
    let is_included = |node: &usize| *node == asker || (seed >> (8 + 2 * (node % 24))) & 3 != 0;
    (seed % 13 == 1).then(|| (0..nodes).filter(is_included).collect())
}
