//! Runs a registered asynchronous driver: a task for each request.

use crate::attachment::{Attachment, send};
use actor::runtime::{BoxFuture, Handler, TASKS_MAX, TaskHost};
use host::{Driver, Port};
use kernel::{Effect, Failure, Signal, StepInput, View};
use messages::app::{Input, Step};
use messages::wire::actors::{Body, Envelope, Payload, Rejection};
use messages::{ActorName, Address, Message, exchange};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};

/// The asker, and the id of its ask.
type Ask = (ActorName, u64);

/// One incarnation of such a driver.
pub struct TaskDriver {
    attachment: Attachment,
    handler: Handler,
    tasks: JoinSet<()>,
    /// Nobody can cancel the tasks of tells.
    tells: Vec<AbortHandle>,
    asks: BTreeMap<Ask, (AbortHandle, Arc<Items>)>,
}

/// The way of one task's items to its asker.
struct Items {
    name: ActorName,
    port: Port,
    ask: Option<Ask>,
    awaits_next: watch::Sender<bool>,
}

impl Items {
    async fn until_taken(&self) {
        // It holds the sender itself.
        let _ = self.awaits_next.subscribe().wait_for(|it| !it).await;
    }
}

impl TaskHost for Items {
    fn send(&self, item: Payload) -> BoxFuture<'_, Result<(), actor::Error>> {
        Box::pin(async move {
            let Some((asker, id)) = self.ask else {
                tokio::task::yield_now().await;
                return Ok(());
            };
            // The task may have given up the wait for its last item.
            self.until_taken().await;
            self.awaits_next.send_replace(true);
            (self
                .port
                .deliver(Step::Item(item).between(self.name, asker, id)))
            .await;
            self.until_taken().await;
            Ok(())
        })
    }

    fn sleep(&self, time: Duration) -> BoxFuture<'_, ()> {
        Box::pin(tokio::time::sleep(time))
    }
}

impl TaskDriver {
    /// A driver with this function.
    #[must_use]
    pub fn new(name: ActorName, handler: Handler, port: Port) -> Self {
        Self {
            attachment: Attachment::new(name, port),
            handler,
            tasks: JoinSet::new(),
            tells: Vec::new(),
            asks: BTreeMap::new(),
        }
    }

    fn begin(&mut self, envelope: &Envelope) -> Result<(), Rejection> {
        let (ask, message) = match &envelope.body {
            Body::Tell(message) => (None, message),
            Body::Ask(id, message) => (Some((envelope.from, *id)), message),
            Body::Reply(..) | Body::Rejected(..) => return Ok(()),
        };
        while self.tasks.try_join_next().is_some() {}
        self.asks.retain(|_, (task, _)| !task.is_finished());
        self.tells.retain(|task| !task.is_finished());
        if self.asks.len() + self.tells.len() >= TASKS_MAX {
            return Err(Rejection::MailboxFull);
        }
        let (from, port) = (self.attachment.name, self.attachment.port.clone());
        let items = Arc::new(Items {
            name: from,
            port: port.clone(),
            ask,
            awaits_next: watch::Sender::new(false),
        });
        let work = (self.handler)(message, Arc::clone(&items) as _);
        let work = work.map_err(|_| Rejection::Incompatible)?;
        if let Some((asker, _)) = ask {
            port.post(vec![Effect::Watch(Address::App(asker))]);
        }
        let task = self.tasks.spawn(self.attachment.port.supervise(async move {
            if let Some((to, id)) = ask {
                port.deliver(Step::Begun.between(from, to, id)).await;
            }
            match (work.await, ask) {
                (Ok(reply), Some((to, id))) => {
                    let body = Body::Reply(id, reply);
                    let all = vec![(port.directory().me(), Envelope { from, to, body })];
                    (port.deliver(Message::Exchange(exchange::Input::Send(all)))).await;
                }
                (Ok(_), None) => {}
                (Err(why), _) => port.fail(format!("its reply cannot be sent: {why}")),
            }
        }));
        match ask {
            Some(ask) => drop(self.asks.insert(ask, (task, items))),
            None => self.tells.push(task),
        }
        Ok(())
    }

    fn cancel(&mut self, is_meant: impl Fn(&Ask) -> bool) {
        for (_, (task, _)) in self.asks.extract_if(.., |ask, _| is_meant(ask)) {
            task.abort();
        }
    }
}

impl Driver for TaskDriver {
    fn on_input(&mut self, input: StepInput) -> Result<(), Failure> {
        match input {
            StepInput::Message(Message::App(_, Input::Deliver { envelope, .. })) => {
                if let Err(why) = self.begin(&envelope) {
                    send(&self.attachment.port, envelope.rejected(why));
                }
            }
            StepInput::Message(Message::App(_, Input::Step(asker, id, step))) => {
                if step == Step::Cancel {
                    self.cancel(|ask| *ask == (asker, id));
                } else if let Some((_, items)) = self.asks.get(&(asker, id)) {
                    items.awaits_next.send_replace(false);
                }
            }
            StepInput::Signal(signal) => {
                if let Signal::Down { who, .. } = signal {
                    // All asks end with the exchange.
                    self.cancel(|ask| who == Address::App(ask.0) || who == Address::Exchange);
                }
                self.attachment.on_signal(&signal);
            }
            StepInput::Message(_) | StepInput::Deadline => {}
        }
        Ok(())
    }

    fn view(&self) -> Option<View> {
        let asks = self.asks.values().filter(|(task, _)| !task.is_finished());
        Some(View {
            phase: "running",
            facts: vec![("open", asks.count().to_string())],
        })
    }
}

impl fmt::Debug for TaskDriver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TaskDriver({})", self.attachment.name)
    }
}
