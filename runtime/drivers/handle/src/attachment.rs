//! Keeps a registered driver known to the exchange, and sends its answers there.

use host::Port;
use kernel::{Effect, Signal};
use messages::wire::actors::Envelope;
use messages::{ActorName, Address, Message, exchange};
use std::time::Duration;
use tokio::task::JoinSet;

/// The wait for an exchange that is absent or had no room.
const ATTACH_AGAIN: Duration = Duration::from_millis(250);

pub(crate) struct Attachment {
    pub(crate) name: ActorName,
    pub(crate) port: Port,
    waits: JoinSet<()>,
}

impl Attachment {
    pub(crate) fn new(name: ActorName, port: Port) -> Self {
        let waits = JoinSet::new();
        Self { name, port, waits }
    }

    pub(crate) fn on_signal(&mut self, signal: &Signal) {
        match signal {
            Signal::Started(_) => self.attach(Duration::ZERO),
            Signal::Down { who, why, .. } if *who == Address::Exchange => {
                self.attach(ATTACH_AGAIN * u32::from(!why.is_crash()));
            }
            Signal::Returned { message, why } if why.is_full() => {
                if let Message::Exchange(exchange::Input::Attach { .. }) = **message {
                    self.attach(ATTACH_AGAIN);
                }
            }
            Signal::Down { .. } | Signal::Returned { .. } => {}
        }
    }

    fn attach(&mut self, after: Duration) {
        let (name, incarnation) = (self.name, self.port.incarnation().n);
        let attach = Message::Exchange(exchange::Input::Attach { name, incarnation });
        let port = self.port.clone();
        while self.waits.try_join_next().is_some() {}
        self.waits.spawn(self.port.supervise(async move {
            tokio::time::sleep(after).await;
            port.post(vec![Effect::Watch(Address::Exchange), Effect::Tell(attach)]);
        }));
    }
}

/// If the exchange has no room, the asker's deadline ends the ask.
pub(crate) fn send(port: &Port, answer: Option<Envelope>) {
    if let Some(answer) = answer {
        let all = vec![(port.directory().me(), answer)];
        port.tell(Message::Exchange(exchange::Input::Send(all)));
    }
}
