//! Episodes that disrupt requests in flight.

use super::{Episode, Episodes, FILES, cut, repair};
use crate::drivers::processes::Health;
use crate::event::NodeIndex;
use crate::mesh::settings::Choice;
use crate::models::Model;
use crate::scenario::file::AskPart;
use crate::scenario::file::fault::{Actor, Fault};
use crate::scenario::values::Who;
use crate::swarm::plan::{index, of, one_of};
use crate::swarm::settings::KEYS;
use crate::swarm::stage::{Stage, name};
use crate::{EngineFault, Mesh, millis, secs};
use kernel::Entropy;
use lending::{Account, Limit};
use messages::Micros;

/// A first prompt long enough to trigger a KV cache transfer.
const DOCUMENT_BYTES: usize = 10_000;

impl Episodes {
    /// Sends a request that lasts roughly `takes` and returns its name.
    pub(super) fn ask(
        &mut self,
        stage: &mut Stage<'_>,
        node: NodeIndex,
        model: &str,
        takes: Micros,
    ) -> String {
        let is_long = !stage.run.mesh.world.plan.prefill.is_empty() && takes >= secs(1);
        let (name, text) = (name(stage.asked() as u64), self.draw.number() >> 1);
        // Decoding is several times slower after a long prompt.
        let tokens = takes.0 / stage.plan.step.0 / if is_long { 2 } else { 1 };
        let (mesh, draw) = (&stage.run.mesh, &mut self.draw);
        let plan = &mesh.world.plan;
        let has_one_model = plan.second.is_empty() && plan.scheduled.is_empty();
        stage.ask(AskPart {
            key: key(mesh, draw, node),
            auto: has_one_model && of(draw, 70),
            tokens: u32::try_from(tokens.max(1)).ok(),
            model: Some(model.to_owned()),
            text: Some(text),
            only: crate::swarm::turns::audience(text, (node, stage.plan.nodes)),
            // Most tokens end with a prefix of this stop sequence, which must be held back.
            stop: text.is_multiple_of(4).then(|| " #".to_owned()),
            prompt: is_long.then_some(DOCUMENT_BYTES),
            turn: is_long.then_some(0),
            ..AskPart::new(name.clone(), node)
        });
        name
    }

    /// Picks a model offered by a running node.
    pub(super) fn model(&mut self, stage: &Stage<'_>) -> String {
        let mesh = &stage.run.mesh;
        let all = Vec::from_iter(mesh.running().into_iter().flat_map(|it| mesh.offers(it)));
        let model = all.get(index(&mut self.draw, all.len()));
        model.map_or("scripted", |it| it).to_owned()
    }

    pub(super) fn probe(&mut self, stage: &mut Stage<'_>) -> bool {
        for node in (0..stage.plan.nodes)
            .filter(|it| stage.run.mesh.runs(*it))
            .collect::<Vec<_>>()
        {
            for _ in 0..=self.draw.below(2) {
                let model = self.model(stage);
                self.ask(stage, node, &model, millis(200));
            }
        }
        stage.settle()
    }

    /// Starts a request, waits until it is part-way through and returns its provider.
    pub(super) fn begin_answer(
        &mut self,
        stage: &mut Stage<'_>,
        at: NodeIndex,
        takes: Micros,
    ) -> Option<NodeIndex> {
        let name = self.ask(stage, at, "scripted", takes);
        stage.wait(Micros(takes.0 / 2 + self.draw.below(takes.0 / 4)));
        let mesh = &stage.run.mesh;
        mesh.index(mesh.answer(stage.run.first(&name)?.client).served_by?)
    }

    /// Picks a running node without an engine, falling back to `at`.
    pub(super) fn client(&mut self, stage: &Stage<'_>, at: NodeIndex) -> NodeIndex {
        let mut clients = stage.run.mesh.running();
        clients.retain(|it| !stage.plan.engines.contains(it));
        clients
            .get(index(&mut self.draw, clients.len()))
            .copied()
            .unwrap_or(at)
    }

    pub(super) fn failover(&mut self, stage: &mut Stage<'_>, at: NodeIndex, kind: Episode) {
        let (at, takes) = (
            self.client(stage, at),
            secs(one_of(&mut self.draw, &[1, 5])),
        );
        let Some(provider) = self.begin_answer(stage, at, takes) else {
            return;
        };
        let node = Who::Node(provider);
        let engine = |is| Fault::Engine {
            node: Who::Node(provider),
            is,
        };
        let (fault, end) = match self.draw.below(10) {
            _ if kind == Episode::Handover => {
                (Fault::Pause(node.clone()), Some(Fault::Resume(node)))
            }
            0..3 => (Fault::Kill(node), None),
            3 | 4 => (Fault::Drain(node), None),
            5 => (cut(node, Who::Node(at)), Some(Fault::Heal)),
            6 => (Fault::Freeze(node.clone()), Some(Fault::Thaw(node))),
            7 => (engine(EngineFault::Wedge), Some(engine(EngineFault::Crash))),
            8 => (engine(EngineFault::Crash), None),
            _ => return self.crash(stage, provider),
        };
        stage.act(fault);
        if let Some(end) = end {
            stage.wait(secs(12));
            stage.act(end);
        }
    }

    pub(super) fn marathon(&mut self, stage: &mut Stage<'_>, at: NodeIndex) {
        let (at, model) = (self.client(stage, at), self.model(stage));
        if Model::of(&model).is_none() {
            // The last model waits over a minute for the others to free memory.
            for (model, gib) in FILES.into_iter().rev() {
                self.ask(stage, at, model, stage.plan.step.times(1 + 3_700 * gib));
                stage.wait(secs(3));
            }
            return;
        }
        let name = self.ask(stage, at, &model, secs(12));
        let Some(client) = stage.run.first(&name).map(|it| it.client) else {
            return;
        };
        for _ in 0..3 {
            stage.wait(millis(2_000 + self.draw.below(2_500)));
            let before = stage.run.mesh.answer(client).deltas;
            stage.wait(millis(500));
            let (mesh, answer) = (&stage.run.mesh, stage.run.mesh.answer(client));
            let provider = answer.served_by.and_then(|it| mesh.index(it));
            // Only a new token resets the request's retry timeout.
            if answer.deltas > before {
                self.crash(stage, provider.unwrap_or(at));
            }
        }
    }

    pub(super) fn rush(&mut self, stage: &mut Stage<'_>) {
        // Let the routers' record of earlier failures expire.
        stage.wait(secs(10));
        for node in stage.run.mesh.running() {
            for _ in 0..=self.draw.below(3) {
                let takes = millis(one_of(&mut self.draw, &[400, 400, 400, 6_000]));
                self.ask(stage, node, "scripted", takes);
            }
        }
        stage.wait(Micros(1 + self.draw.below(600_000)));
        let provider = one_of(&mut self.draw, &stage.plan.engines);
        let node = Who::Node(provider);
        match self.draw.below(5) {
            0 => _ = stage.act(Fault::Drain(node)),
            1 => {
                stage.act(Fault::Pause(node.clone()));
                stage.wait(secs(3));
                stage.act(Fault::Resume(node));
            }
            2 => self.crash(stage, provider),
            _ => {}
        }
    }

    pub(super) fn hang_up(&mut self, stage: &mut Stage<'_>, at: NodeIndex) {
        let model = self.model(stage);
        let clients = one_of(&mut self.draw, &[1, 1, 3, 20]);
        let names = Vec::from_iter((0..clients).map(|_| self.ask(stage, at, &model, secs(200))));
        for name in names {
            stage.wait(Micros(1 + self.draw.below(1_500_000 / clients)));
            stage.act(Fault::HangUp(name));
        }
    }

    pub(super) fn last_answer(&mut self, stage: &mut Stage<'_>) -> bool {
        let all = 0..stage.plan.nodes;
        let used: u64 = all.map(|it| stage.run.mesh.stored_requests(it)).sum();
        let limit = |most| Fault::Set {
            node: Who::Node(0),
            to: Choice::NetworkLimit(most),
        };
        stage.act(limit(used + 1));
        stage.wait(secs(4));
        if of(&mut self.draw, 400) {
            let node = Who::Node(one_of(&mut self.draw, &stage.plan.engines));
            let actor = Actor::Lender;
            stage.act(Fault::KillActor { node, actor });
        }
        if !stage.settle() {
            return false;
        }
        let at = self.client(stage, 0);
        if let Some(provider) = Some(at)
            .filter(|it| stage.run.mesh.runs(*it))
            .and_then(|at| self.begin_answer(stage, at, secs(6)))
        {
            stage.act(Fault::Kill(Who::Node(provider)));
        }
        // The limit is now exhausted.
        let is_well = stage.settle() && self.probe(stage);
        repair(stage);
        stage.wait(secs(1));
        stage.act(limit(0));
        is_well && stage.settle()
    }

    /// A slow client applies backpressure to its response, then catches up.
    pub(super) fn slow_client(&mut self, stage: &mut Stage<'_>, at: NodeIndex) {
        let takes = stage.plan.step.times(one_of(&mut self.draw, &[30, 1_200]));
        let of = self.ask(stage, at, "scripted", takes);
        let pace = |bytes_per_sec| Fault::SlowReader {
            of: of.clone(),
            bytes_per_sec,
        };
        stage.act(pace(Some(1)));
        stage.wait(takes + secs(self.draw.below(60)));
        stage.act(pace(None));
    }

    /// A provider's actor or model process dies just as a request arrives.
    pub(super) fn bad_start(&mut self, stage: &mut Stage<'_>, at: NodeIndex) {
        let (model, provider) = (self.model(stage), stage.plan.engines[0]);
        self.ask(stage, at, &model, secs(2));
        let within = one_of(&mut self.draw, &[20_000, 2_500_000]);
        stage.wait(Micros(1 + self.draw.below(within)));
        let (node, is) = (Who::Node(provider), Health::Killed);
        if of(&mut self.draw, 600)
            || !stage.act(Fault::Process {
                node,
                model: None,
                is,
            })
        {
            self.crash(stage, provider);
        }
    }
}

/// Picks an API key, or `None` for the owner. Few are revoked or limited, so most must succeed.
fn key(mesh: &Mesh, draw: &mut Entropy, node: NodeIndex) -> Option<String> {
    let mut keys = Vec::from_iter(&mesh.rules(node).keys);
    match draw.below(100) {
        0 | 1 => return Some(Account::GUESTS.to_owned()),
        2 => return Some(one_of(draw, &KEYS).to_owned()),
        3..8 => {}
        8..24 => keys.retain(|(_, it)| it.limit == Limit::default()),
        _ => return None,
    }
    let (name, _) = keys.get(index(draw, keys.len()))?;
    Some(name.to_string())
}
