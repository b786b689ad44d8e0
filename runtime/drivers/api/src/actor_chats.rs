//! The chats of application actors. Each is one task, which ends with its actor.

use crate::in_progress::Gate;
use kernel::Effect;
use messages::{
    ActorName, Address, Audience, Chat, ChatEvent, ChatRequest, Message, ModelError, Text, app,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::{Notify, mpsc, watch};
use tokio::task::{AbortHandle, JoinSet};

/// Events that wait for an actor, and that it gets in one step. With more, the request is slowed
/// down as for any slow client.
const EVENTS_MAX: usize = 64;

/// The actor, and its id for the chat.
type Key = (ActorName, u64);

/// An actor limits its own open chats, and cancels those that are late.
#[derive(Debug, Default)]
pub(crate) struct ActorChats {
    running: BTreeMap<Key, (AbortHandle, Arc<Signals>)>,
    tasks: JoinSet<Key>,
}

/// What an actor tells its running chat.
#[derive(Debug, Default)]
struct Signals {
    /// It has taken the last events.
    taken: Notify,
    audience: watch::Sender<Audience>,
}

impl ActorChats {
    pub(crate) fn begin(&mut self, gate: &Gate, key: Key, chat: Box<Chat>) {
        let front = gate.front.clone();
        let answer = async move { front.chat(&chat).await?.text().await };
        self.spawn(gate, key, Arc::default(), answer);
    }

    pub(crate) fn stream(&mut self, gate: &Gate, key @ (actor, id): Key, chat: Box<ChatRequest>) {
        let (front, port) = (gate.front.clone(), gate.port.clone());
        let signals = Arc::new(Signals::default());
        let audience = signals.audience.subscribe();
        self.spawn(gate, key, Arc::clone(&signals), async move {
            let (sender, mut receiver) = mpsc::channel(EVENTS_MAX);
            let forward = async {
                let (mut text, mut events) = (String::new(), Vec::new());
                // The first batch is empty. If the actor has restarted before it was watched, its
                // successor cancels the chat.
                loop {
                    let batch = app::Input::ChatEvents(id, std::mem::take(&mut events));
                    port.deliver(Message::App(actor, batch)).await;
                    signals.taken.notified().await;
                    if receiver.recv_many(&mut events, EVENTS_MAX).await == 0 {
                        return text;
                    }
                    for event in &events {
                        if let ChatEvent::Text(more) = event {
                            text.push_str(more);
                        }
                    }
                }
            };
            let (ended, text) = tokio::join!(front.stream_chat(&chat, sender, audience), forward);
            ended.map(|()| text)
        });
    }

    fn spawn(
        &mut self,
        gate: &Gate,
        key @ (actor, id): Key,
        signals: Arc<Signals>,
        answer: impl Future<Output = Result<String, ModelError>> + Send + 'static,
    ) {
        while let Some(ended) = self.tasks.try_join_next() {
            if let Ok(key) = ended {
                self.running.remove(&key);
            }
        }
        let port = gate.port.clone();
        port.post(vec![Effect::Watch(Address::App(actor))]);
        let work = gate.port.supervise(async move {
            let answer = app::Input::Answer(id, answer.await.map(Text::from));
            port.deliver(Message::App(actor, answer)).await;
        });
        let task = self.tasks.spawn(async move {
            work.await;
            key
        });
        self.running.insert(key, (task, signals));
    }

    pub(crate) fn resume(&self, key: Key) {
        if let Some((_, signals)) = self.running.get(&key) {
            signals.taken.notify_one();
        }
    }

    pub(crate) fn narrow(&self, key: Key, to: &Audience) {
        if let Some((_, signals)) = self.running.get(&key) {
            signals.audience.send_if_modified(|it| it.narrow(to));
        }
    }

    /// Cancels one chat of an actor, or all of them.
    pub(crate) fn cancel(&mut self, actor: ActorName, id: Option<u64>) {
        let meant = (actor, id.unwrap_or(0))..=(actor, id.unwrap_or(u64::MAX));
        for (_, (task, _)) in self.running.extract_if(meant, |_, _| true) {
            task.abort();
        }
    }
}
