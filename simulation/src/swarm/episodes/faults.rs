//! Episodes of actor crashes and power failures.

use super::Episodes;
use crate::event::NodeIndex;
use crate::scenario::file::fault::{Actor, Fall, Fault};
use crate::scenario::values::Who;
use crate::swarm::faults::anybody;
use crate::swarm::plan::{index, of, one_of};
use crate::swarm::stage::Stage;
use crate::{millis, secs};
use messages::Micros;

impl Episodes {
    /// Crashes an actor or driver. A third of the time, it crashes again while restarting.
    fn crash_actor(&mut self, stage: &mut Stage<'_>, at: NodeIndex, actor: Option<Actor>) {
        let (Some(actor), node) = (actor, Who::Node(at)) else {
            return;
        };
        stage.act(Fault::KillActor {
            node: node.clone(),
            actor: actor.clone(),
        });
        if of(&mut self.draw, 330) {
            // The first restart happens after 10 ms.
            stage.wait(Micros(9_999));
            let (actor, effects) = (Some(actor), self.draw.below(12));
            stage.act(Fault::Fall(Fall {
                node,
                actor,
                effects,
            }));
        }
    }

    /// Crashes a recently active actor or driver.
    pub(super) fn crash(&mut self, stage: &mut Stage<'_>, at: NodeIndex) {
        let recent = stage
            .run
            .mesh
            .reasons(at)
            .into_iter()
            .flat_map(|it| &it.recent);
        let mut able = Vec::from_iter(recent.filter_map(|who| stage.run.actor_at(at, *who)));
        // These are always active and would crowd out the actors involved in a command.
        let is_usual = |it: &Actor| {
            matches!(
                it,
                Actor::Transport | Actor::SessionWith(_) | Actor::Observer
            )
        };
        if of(&mut self.draw, 700) && !able.iter().all(is_usual) {
            able.retain(|it| !is_usual(it));
        }
        let actor = able.get(index(&mut self.draw, able.len())).cloned();
        self.crash_actor(stage, at, actor);
    }

    /// May crash an actor or cut the power shortly after a command.
    pub(super) fn interrupt(&mut self, stage: &mut Stage<'_>, at: NodeIndex) {
        let within = one_of(&mut self.draw, &[1, 2_000, 30_000, 2_500_000]);
        stage.wait(Micros(1 + self.draw.below(within)));
        match self.draw.below(8) {
            _ if self.is_probing => {}
            0..4 => self.crash(stage, at),
            4 => self.reboot(stage, at),
            _ => {}
        }
    }

    /// Crashes a random actor on the node just before or during requests.
    pub(super) fn crash_with_answers(&mut self, stage: &mut Stage<'_>, at: NodeIndex) {
        let is_before = of(&mut self.draw, 400);
        if is_before {
            let actor = anybody(stage, &mut self.draw, at);
            let actor = actor
                .filter(|_| of(&mut self.draw, 700))
                .or(Some(Actor::Router));
            self.crash_actor(stage, at, actor);
            stage.wait(Micros(1 + self.draw.below(30_000)));
        }
        for node in stage.run.mesh.running() {
            let model = self.model(stage);
            self.ask(stage, node, &model, secs(2));
        }
        if !is_before {
            stage.wait(millis(600 + self.draw.below(1_000)));
            self.crash(stage, at);
        }
    }

    /// Crashes several actors on each node in turn. Any state they fail to restore shows up now or
    /// in a later episode.
    pub(super) fn crash_many(&mut self, stage: &mut Stage<'_>) {
        for _ in 0..=self.draw.below(4) {
            for at in stage.run.mesh.running() {
                let actor = anybody(stage, &mut self.draw, at);
                self.crash_actor(stage, at, actor);
            }
            stage.wait(millis(700));
        }
    }

    /// Cuts the power briefly. Half of the time, an actor also crashes during boot.
    pub(super) fn reboot(&mut self, stage: &mut Stage<'_>, at: NodeIndex) {
        let (draw, node) = (&mut self.draw, Who::Node(at));
        stage.act(Fault::Kill(node.clone()));
        stage.wait(Micros(1 + draw.below(2_000_000)));
        stage.act(Fault::Start(node.clone()));
        if let Some(actor) = anybody(stage, draw, at).filter(|_| of(draw, 500)) {
            let (actor, effects) = (Some(actor), draw.below(200));
            stage.act(Fault::Fall(Fall {
                node,
                actor,
                effects,
            }));
        }
    }

    /// Suspends a node and kills another while it sleeps.
    fn nap(&mut self, stage: &mut Stage<'_>, at: NodeIndex) {
        stage.act(Fault::Suspend(Who::Node(at)));
        stage.wait(secs(one_of(&mut self.draw, &[2, 8, 30])));
        let other = (at + 1 + index(&mut self.draw, stage.plan.nodes - 1)) % stage.plan.nodes;
        stage.act(Fault::Kill(Who::Node(other)));
        stage.act(Fault::Thaw(Who::Node(at)));
    }

    pub(super) fn power(&mut self, stage: &mut Stage<'_>) {
        let at = index(&mut self.draw, stage.plan.nodes);
        let (mesh, node) = (&stage.run.mesh, Who::Node(at));
        let fault = match self.draw.below(6) {
            _ if !mesh.is_up(at) => Fault::Start(node),
            _ if mesh.is_frozen(at) => Fault::Thaw(node),
            0 => Fault::Kill(node),
            1 => Fault::Drain(node),
            2 => Fault::Suspend(node),
            3 => return self.nap(stage, at),
            _ => return self.reboot(stage, at),
        };
        stage.act(fault);
    }
}
