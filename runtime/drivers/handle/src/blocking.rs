//! Runs a registered driver's function on a thread, one message at a time.

use actor::Error;
use actor::runtime::Function;
use host::{Driver, Port};
use kernel::{Effect, Failure, Signal, StepInput};
use messages::app::Input;
use messages::wire::latest::actors::{Body, Envelope, Rejection};
use messages::{ActorName, Address, Message, NodeId, exchange};
use std::fmt;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::{JoinSet, spawn_blocking};

/// Messages that wait for the function: 64 MiB of the largest.
const WAITING_MAX: usize = 256;
/// The wait for an exchange that is absent or had no room.
const ATTACH_AGAIN: Duration = Duration::from_millis(250);

/// One incarnation of such a driver.
pub struct BlockingDriver {
    name: ActorName,
    port: Port,
    queue: mpsc::Sender<(NodeId, Envelope)>,
    tasks: JoinSet<()>,
}

impl BlockingDriver {
    /// Call it inside the runtime.
    #[must_use]
    pub fn new(name: ActorName, function: Function, port: Port) -> Self {
        let (queue, messages) = mpsc::channel(WAITING_MAX);
        let mut tasks = JoinSet::new();
        tasks.spawn(port.supervise(serve(function, messages, port.clone())));
        Self {
            name,
            port,
            queue,
            tasks,
        }
    }

    fn attach(&mut self, after: Duration) {
        let (name, incarnation) = (self.name, self.port.incarnation().n);
        let attach = Message::Exchange(exchange::Input::Attach { name, incarnation });
        let port = self.port.clone();
        while self.tasks.try_join_next().is_some() {}
        self.tasks.spawn(self.port.supervise(async move {
            tokio::time::sleep(after).await;
            port.post(vec![Effect::Watch(Address::Exchange), Effect::Tell(attach)]);
        }));
    }
}

async fn serve(mut function: Function, mut queue: mpsc::Receiver<(NodeId, Envelope)>, port: Port) {
    while let Some((node, envelope)) = queue.recv().await {
        let (id, message) = match &envelope.body {
            Body::Ask(id, message) => (Some(*id), message.clone()),
            Body::Tell(message) => (None, message.clone()),
            Body::Reply(..) | Body::Rejected(..) => continue,
        };
        let reply;
        (reply, function) = match spawn_blocking(move || (function(&message), function)).await {
            Ok(returned) => returned,
            Err(_) => return port.fail("its function panicked".to_owned()),
        };
        let (from, to) = (envelope.to, envelope.from);
        let answer = match reply {
            Ok(reply) => id.map(|id| Envelope {
                from,
                to,
                body: Body::Reply(id, reply),
            }),
            Err(Error::Incompatible) => envelope.rejected(Rejection::Incompatible),
            Err(why) => return port.fail(format!("its reply cannot be sent: {why}")),
        };
        send(&port, node, answer);
    }
}

/// If the exchange has no room, the asker's deadline ends the ask.
fn send(port: &Port, node: NodeId, answer: Option<Envelope>) {
    if let Some(answer) = answer {
        port.tell(Message::Exchange(exchange::Input::Send(vec![(
            node, answer,
        )])));
    }
}

impl Driver for BlockingDriver {
    fn on_input(&mut self, input: StepInput) -> Result<(), Failure> {
        match input {
            StepInput::Message(Message::App(_, Input::Deliver { node, envelope, .. })) => {
                let notice = envelope.rejected(Rejection::MailboxFull);
                if self.queue.try_send((node, envelope)).is_err() {
                    send(&self.port, node, notice);
                }
            }
            StepInput::Signal(Signal::Started(_)) => self.attach(Duration::ZERO),
            StepInput::Signal(Signal::Down { why, .. }) => {
                self.attach(ATTACH_AGAIN * u32::from(!why.is_crash()));
            }
            StepInput::Signal(Signal::Returned { message, why }) => {
                let is_attach =
                    matches!(*message, Message::Exchange(exchange::Input::Attach { .. }));
                if is_attach && why.is_full() {
                    self.attach(ATTACH_AGAIN);
                }
            }
            StepInput::Message(_) | StepInput::Deadline => {}
        }
        Ok(())
    }
}

impl fmt::Debug for BlockingDriver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "BlockingDriver({})", self.name)
    }
}
