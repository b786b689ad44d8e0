//! Episodes in which members sleep, change address, leave and rejoin.

use super::{Episodes, cut, repair};
use crate::apps::Action;
use crate::event::NodeIndex;
use crate::scenario::file::fault::Fault;
use crate::scenario::values::{Span, Who};
use crate::swarm::plan::{index, of, one_of};
use crate::swarm::run::MEETING;
use crate::swarm::stage::Stage;
use crate::{millis, secs};
use messages::Micros;

/// One hour's worth at a request every three minutes. Many more would hit the wake limit.
const SLEEPS_MAX: u64 = 20;

impl Episodes {
    pub(super) fn sleep(&mut self, stage: &mut Stage<'_>) -> bool {
        let engines = &stage.plan.engines;
        let tower = one_of(&mut self.draw, engines);
        if of(&mut self.draw, 600) {
            repair(stage);
            // Drain other providers so that `tower` gets the request, either directly or on
            // failover.
            let others = engines.iter().filter(|it| **it != tower);
            for other in others.skip(index(&mut self.draw, 2)) {
                stage.act(Fault::Drain(Who::Node(*other)));
            }
            if !stage.settle() {
                return false;
            }
        }
        let is_alone = engines.len() == 1;
        let times = one_of(&mut self.draw, &[1, 1, 1, if is_alone { 14 } else { 1 }]);
        let times = SLEEPS_MAX.saturating_sub(self.sleeps).min(times);
        self.sleeps += times;
        (0..times).all(|_| {
            if of(&mut self.draw, 500) && stage.run.mesh.runs(tower) {
                stage.act(Fault::Input {
                    node: Who::Node(tower),
                    ago: Span::default(),
                });
                if !stage.settle() {
                    return false;
                }
            }
            stage.act(Fault::Suspend(Who::Node(tower)));
            if !stage.settle() {
                return false;
            }
            let running = stage.run.mesh.running();
            let at = one_of(&mut self.draw, &running);
            let at = self.client(stage, at);
            if !running.is_empty() {
                match self.begin_answer(stage, at, secs(1)) {
                    Some(other) if other != tower && other != at => {
                        stage.act(Fault::Kill(Who::Node(other)));
                    }
                    Some(_) | None => {}
                }
            }
            stage.settle()
        })
    }

    pub(super) fn stranger(&mut self, stage: &mut Stage<'_>, at: NodeIndex) -> bool {
        let at = self.client(stage, at);
        let providers = stage.plan.engines.iter().filter(|it| **it != at);
        let (between, and) = (
            vec![Who::Node(at)],
            Vec::from_iter(providers.map(|it| Who::Node(*it))),
        );
        if and.is_empty() {
            return true;
        }
        stage.act(Fault::Cut { between, and });
        let is_well = stage.settle()
            && (0..2).all(|_| {
                self.ask(stage, at, "scripted", millis(200));
                stage.settle()
            });
        stage.act(Fault::Heal);
        is_well && stage.settle()
    }

    /// The owner removes a member, and may invite it again.
    pub(super) fn removal(&mut self, stage: &mut Stage<'_>) -> bool {
        repair(stage);
        if !stage.settle() {
            return false;
        }
        let mut member = || 1 + index(&mut self.draw, stage.plan.nodes - 1);
        let (at, kept) = (member(), member());
        let (node, keeps) = (
            Who::Node(at),
            Vec::from_iter(of(&mut self.draw, 400).then_some(Who::Node(kept))),
        );
        if stage.run.mesh.is_member(at) {
            if kept != at && keeps.is_empty() {
                // Another member learns of the removal only indirectly, or is removed concurrently.
                let other = Who::Node(kept);
                stage.act(match of(&mut self.draw, 500) {
                    true => cut(Who::Node(0), other),
                    false => Fault::Remove {
                        node: other,
                        keeps: Vec::new(),
                    },
                });
            }
            stage.act(Fault::Remove { node, keeps });
            self.interrupt(stage, 0);
            stage.wait(secs(20));
        } else {
            for fault in [Fault::Kill, Fault::Forget, Fault::Start] {
                stage.act(fault(node.clone()));
            }
            stage.wait(MEETING);
        }
        stage.settle()
    }

    pub(super) fn rejoin(&mut self, stage: &mut Stage<'_>) -> bool {
        let (node, chat) = (|| Who::Node(1), self.draw.below(3));
        let user = |at, does| Fault::User {
            node: Who::Node(at),
            does,
        };
        repair(stage);
        self.count += 1;
        let text = format!("n{}", self.count);
        stage.act(user(0, Action::Say { chat, text }));
        if !stage.settle() {
            return false;
        }
        if !stage.act(Fault::Revoke(node())) {
            return true;
        }
        stage.wait(secs(2));
        for fault in [Fault::Kill, Fault::Forget, Fault::Start] {
            stage.act(fault(node()));
        }
        let within = one_of(&mut self.draw, &[2_000, 50_000, 1_000_000]);
        stage.wait(Micros(1 + self.draw.below(within)));
        stage.act(user(1, Action::Delete(chat)));
        stage.wait(MEETING);
        stage.act(user(0, Action::Link(1)));
        stage.settle()
    }

    /// Changes the address of one node or all. They rediscover each other via the Nostr relay.
    pub(super) fn moves(&mut self, stage: &mut Stage<'_>, at: NodeIndex) -> bool {
        repair(stage);
        if !stage.settle() {
            return false;
        }
        let are_all = of(&mut self.draw, 600);
        for node in (0..stage.plan.nodes).filter(|it| are_all || *it == at) {
            stage.act(Fault::Rebind(Who::Node(node)));
        }
        self.interrupt(stage, at);
        stage.wait(MEETING);
        stage.settle()
    }
}
