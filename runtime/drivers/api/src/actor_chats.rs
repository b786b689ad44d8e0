//! The chats of application actors. Each is one task, which ends with its actor.

use crate::in_progress::Gate;
use kernel::Effect;
use messages::{ActorName, Address, Chat, Message, Text, app};
use std::collections::BTreeMap;
use tokio::task::{AbortHandle, JoinSet};

/// An actor limits its own open chats, and cancels those that are late.
#[derive(Debug, Default)]
pub(crate) struct ActorChats {
    running: BTreeMap<(ActorName, u64), AbortHandle>,
    tasks: JoinSet<()>,
}

impl ActorChats {
    pub(crate) fn begin(&mut self, gate: &Gate, actor: ActorName, id: u64, chat: Box<Chat>) {
        while self.tasks.try_join_next().is_some() {}
        self.running.retain(|_, task| !task.is_finished());
        let (front, port) = (gate.front.clone(), gate.port.clone());
        port.post(vec![Effect::Watch(Address::App(actor))]);
        let task = self.tasks.spawn(gate.port.supervise(async move {
            let answer = async { front.chat(&chat).await?.text().await };
            let answer = app::Input::Answer(id, answer.await.map(Text::from));
            port.tell(Message::App(actor, answer));
        }));
        self.running.insert((actor, id), task);
    }

    /// Cancels one chat of an actor, or all of them.
    pub(crate) fn cancel(&mut self, actor: ActorName, id: Option<u64>) {
        let meant = (actor, id.unwrap_or(0))..=(actor, id.unwrap_or(u64::MAX));
        for (_, task) in self.running.extract_if(meant, |_, _| true) {
            task.abort();
        }
    }
}
