//! Addresses the worker's messages to its engine, and to other computers' workers.

use kernel::Outbox;
use messages::inference_worker::Seed;
use messages::ports::{cache, engine, transport};
use messages::wire::cache::{Answer, Part, Question, Source};
use messages::{DeviceId, Message, ModelId, NodeId, scheduler};
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Port {
    pub(crate) device: DeviceId,
    has_scheduler: bool,
}

impl Port {
    pub(crate) const fn of(seed: &Seed) -> Self {
        Self {
            device: seed.device,
            has_scheduler: seed.has_scheduler,
        }
    }

    pub(crate) fn command(self, command: engine::Command, out: &mut Outbox) {
        out.tell(match self.has_scheduler {
            true => Message::Scheduler(self.device, scheduler::Input::Worker(command)),
            false => Message::Engine(self.device, command),
        });
    }

    pub(crate) fn cache(self, model: ModelId, command: cache::Command, out: &mut Outbox) {
        self.command(engine::Command::Cache(model, command), out);
    }

    pub(crate) fn ask(self, source: Source, part: Part, out: &mut Outbox) {
        let question = source.question(part);
        let command = transport::Command::AskForCache(self.device, source.node, question);
        out.tell(Message::Transport(command));
    }
}

/// Answers another computer's question about a cache or a batch.
pub(crate) fn give(peer: NodeId, question: Question, answer: Answer, out: &mut Outbox) {
    let command = transport::Command::GiveCache(peer, question, answer);
    out.tell(Message::Transport(command));
}
