//! Runs a registered driver's function on a thread, one message at a time.

use crate::attachment::{Attachment, send};
use actor::Error;
use actor::runtime::Function;
use host::{Driver, Port};
use kernel::{Failure, StepInput};
use messages::app::Input;
use messages::wire::actors::{Body, Envelope, Rejection};
use messages::{ActorName, Message};
use std::fmt;
use tokio::sync::mpsc;
use tokio::task::{JoinSet, spawn_blocking};

/// Messages that wait for the function: 64 MiB of the largest.
const WAITING_MAX: usize = 256;

/// One incarnation of such a driver.
pub struct BlockingDriver {
    attachment: Attachment,
    queue: mpsc::Sender<Envelope>,
    _task: JoinSet<()>,
}

impl BlockingDriver {
    /// Call it inside the runtime.
    #[must_use]
    pub fn new(name: ActorName, function: Function, port: Port) -> Self {
        let (queue, messages) = mpsc::channel(WAITING_MAX);
        let mut task = JoinSet::new();
        task.spawn(port.supervise(serve(function, messages, port.clone())));
        Self {
            attachment: Attachment::new(name, port),
            queue,
            _task: task,
        }
    }
}

async fn serve(mut function: Function, mut queue: mpsc::Receiver<Envelope>, port: Port) {
    while let Some(envelope) = queue.recv().await {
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
        send(&port, answer);
    }
}

impl Driver for BlockingDriver {
    fn on_input(&mut self, input: StepInput) -> Result<(), Failure> {
        match input {
            StepInput::Message(Message::App(_, Input::Deliver { envelope, .. })) => {
                let notice = envelope.rejected(Rejection::MailboxFull);
                if self.queue.try_send(*envelope).is_err() {
                    send(&self.attachment.port, notice);
                }
            }
            StepInput::Signal(signal) => self.attachment.on_signal(&signal),
            StepInput::Message(_) | StepInput::Deadline => {}
        }
        Ok(())
    }
}

impl fmt::Debug for BlockingDriver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "BlockingDriver({})", self.attachment.name)
    }
}
