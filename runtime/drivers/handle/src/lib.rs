//! The driver at `app/handle`: it lets the program that embeds a node send messages to actors, and
//! tells it when actors and members come and go.
//!
//! To the exchange it is an application actor that is not shared. [`Messenger`] outlives the
//! driver's incarnations; asks that are open when one ends fail.
//!
//! [`BlockingDriver`] and [`TaskDriver`] run the drivers that a program has registered.

mod attachment;
mod blocking;
mod driver;
mod tasks;
#[cfg(test)]
mod tests;

pub use blocking::BlockingDriver;
pub use driver::HandleDriver;
pub use tasks::TaskDriver;

use actor::runtime::{Change, Nodes, decode, encode};
use actor::{Actor, ActorId, ActorRef, Error, Name};
use host::{Locked, Port};
use messages::app::{Loss, Step};
use messages::wire::actors::{Body, Envelope, Payload};
use messages::{ActorName, MemberFact, Message, NodeId, exchange};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{Notify, broadcast, oneshot, watch};

/// Open asks. As many messages fit the driver's mailbox.
const ASKS_MAX: usize = 4_096;
/// Tells are gathered up to this weight, and cost the exchange one step together.
const GATHERED_BYTES_MAX: usize = 16 << 10;
/// Notices that wait for the slowest reader: every member of a large network, several times.
const NOTICES_MAX: usize = 4_096;

/// What the program is told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// Something has happened to an actor.
    Actor(actor::Event),
    /// A member has connected, or its connection has ended.
    Member(Box<MemberFact>),
}

/// Sends messages in the program's name. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Messenger(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    state: Mutex<State>,
    is_attached: watch::Sender<bool>,
    /// Wakes the driver's task that passes gathered tells on.
    has_gathered: Notify,
}

#[derive(Debug)]
struct State {
    /// That of the running incarnation.
    port: Option<Port>,
    nodes: Nodes,
    last_id: u64,
    asks: BTreeMap<u64, (ActorId, oneshot::Sender<Result<Payload, Error>>)>,
    /// Tells that the exchange has yet to get, and their weight.
    gathered: (Vec<(NodeId, Envelope)>, usize),
    /// The actors that were sent a tell since they came up.
    told: BTreeSet<ActorId>,
    /// The children whose end the program waits for. The ends of others are not published.
    watched: BTreeSet<ActorId>,
    online: BTreeMap<NodeId, MemberFact>,
    /// Nothing once the node has stopped.
    notices: Option<broadcast::Sender<Notice>>,
}

impl Messenger {
    /// `first_id` is random, so that a reply to an earlier boot matches no ask.
    #[must_use]
    pub fn new(first_id: u64) -> Self {
        let state = State {
            port: None,
            nodes: Nodes::default(),
            last_id: first_id >> 16,
            asks: BTreeMap::new(),
            gathered: Default::default(),
            told: BTreeSet::new(),
            watched: BTreeSet::new(),
            online: BTreeMap::new(),
            notices: Some(broadcast::Sender::new(NOTICES_MAX)),
        };
        Self(Arc::new(Shared {
            state: Mutex::new(state),
            is_attached: watch::Sender::new(false),
            has_gathered: Notify::new(),
        }))
    }

    /// Waits until it knows this node's actors. The caller bounds the wait.
    pub async fn attached(&self) {
        // It holds the sender itself.
        let _ = self.0.is_attached.subscribe().wait_for(|it| *it).await;
    }

    /// Sends a message that expects no reply.
    pub fn tell<A: Actor>(&self, to: ActorRef<A>, message: &A::Message) -> Result<(), Error> {
        let body = Body::Tell(encode(A::VERSION, message)?);
        let mut state = self.0.state.locked();
        state.gather(to.id(), body)?;
        if state.gathered.1 >= GATHERED_BYTES_MAX {
            state.flush_or_take_back()?;
        }
        state.told.insert(to.id());
        if state.gathered.0.len() == 1 {
            self.0.has_gathered.notify_one();
        }
        Ok(())
    }

    /// Sends a message, and waits for the reply.
    pub async fn ask<A: Actor>(
        &self,
        to: ActorRef<A>,
        message: &A::Message,
        timeout: Duration,
    ) -> Result<A::Reply, Error> {
        let reply = self.ask_encoded(to.id(), encode(A::VERSION, message)?, timeout);
        decode(A::VERSION, &reply.await?)
    }

    /// The same for a message that another process has encoded.
    pub async fn ask_encoded(
        &self,
        to: ActorId,
        message: Payload,
        timeout: Duration,
    ) -> Result<Payload, Error> {
        let (sender, reply) = oneshot::channel();
        let _open = {
            let mut state = self.0.state.locked();
            if state.asks.len() >= ASKS_MAX {
                return Err(Error::TooMany);
            }
            state.last_id += 1;
            let id = state.last_id;
            state.send(to, Body::Ask(id, message))?;
            state.asks.insert(id, (to, sender));
            OpenAsk(self, id)
        };
        let reply = tokio::time::timeout(timeout, reply).await;
        let reply = reply.map_err(|_| Error::Timeout)?;
        reply.map_err(|_| Error::NodeLost)?
    }

    /// The actors of this name that can be reached now.
    #[must_use]
    pub fn group<A>(&self, name: Name<A>) -> Vec<ActorRef<A>> {
        let state = self.0.state.locked();
        let nodes = state.nodes.with(name.untyped());
        nodes.map(|node| name.at(node)).collect()
    }

    /// Whether an actor can be reached now.
    pub fn check(&self, actor: ActorId) -> Result<(), Error> {
        self.0.state.locked().nodes.check(actor)
    }

    /// Waits until an actor cannot be reached, and says why.
    pub async fn watch(&self, id: ActorId) -> Error {
        let mut notices = self.subscribe().1;
        if let Err(why) = self.check(id) {
            return why;
        }
        if let Err(why) = self.0.state.locked().monitor(id) {
            return why;
        }
        loop {
            match notices.recv().await {
                Ok(Notice::Actor(actor::Event::Down(who, why))) if ends(who, id) => return why,
                Ok(_) => {}
                // Its end may be among the notices that were missed.
                Err(_) => return Error::NodeLost,
            }
        }
    }

    /// The members and actors that are there now, and every change from then on.
    #[must_use]
    pub fn subscribe(&self) -> (Vec<Notice>, broadcast::Receiver<Notice>) {
        let state = self.0.state.locked();
        let members = state
            .online
            .values()
            .cloned()
            .map(|it| Notice::Member(it.into()));
        let actors = state.nodes.all().filter(|it| !it.name.is_handle());
        let present = members.chain(actors.map(|it| Notice::Actor(actor::Event::Up(it))));
        let changes = state.notices.as_ref().map(broadcast::Sender::subscribe);
        (
            present.collect(),
            changes.unwrap_or_else(|| broadcast::channel(1).1),
        )
    }

    /// The node has stopped: subscriptions end.
    pub fn close(&self) {
        self.0.state.locked().notices = None;
    }
}

/// Forgets an ask whose caller has stopped waiting.
struct OpenAsk<'a>(&'a Messenger, u64);

impl Drop for OpenAsk<'_> {
    fn drop(&mut self) {
        let mut state = self.0.0.state.locked();
        if let Some((to, _)) = state.asks.remove(&self.1)
            && let Some(port) = state.port.as_ref()
            && port.directory().me() == to.node
        {
            port.tell(Step::Cancel.between(ActorName::HANDLE, to.name, self.1));
        }
    }
}

/// Whether the end of one actor is that of another: it is the same one, or its root.
fn ends(one: ActorId, other: ActorId) -> bool {
    one == other || (one.node, one.name) == (other.node, other.name.root())
}

impl State {
    /// Asks the exchange for the end of a child, which no report covers.
    fn monitor(&mut self, id @ ActorId { node, name: target }: ActorId) -> Result<(), Error> {
        let Some(port) = self.port.as_ref().filter(|_| target.is_child()) else {
            return Ok(());
        };
        let watch = exchange::Input::Watch {
            watcher: ActorName::HANDLE,
            node,
            target,
        };
        (port.offer(Message::Exchange(watch))).map_err(|_| Error::Busy)?;
        self.watched.insert(id);
        Ok(())
    }

    /// Sends a message at once, behind the gathered tells.
    fn send(&mut self, to: ActorId, body: Body) -> Result<(), Error> {
        self.gather(to, body)?;
        self.flush_or_take_back()
    }

    /// If the exchange has no room, only the last message is refused.
    fn flush_or_take_back(&mut self) -> Result<(), Error> {
        self.flush().inspect_err(|_| {
            let last = self.gathered.0.pop();
            self.gathered.1 -= last.map_or(0, |(_, it)| it.weight());
        })
    }

    fn gather(&mut self, to: ActorId, body: Body) -> Result<(), Error> {
        self.nodes.check(to)?;
        self.port.as_ref().ok_or(Error::Unreachable)?;
        let (node, from, to) = (to.node, ActorName::HANDLE, to.name);
        let envelope = Envelope { from, to, body };
        self.gathered.1 += envelope.weight();
        self.gathered.0.push((node, envelope));
        Ok(())
    }

    /// Gives the exchange what is gathered, if it has room.
    fn flush(&mut self) -> Result<(), Error> {
        let Some(port) = self.port.as_ref().filter(|_| !self.gathered.0.is_empty()) else {
            return Ok(());
        };
        let (all, weight) = std::mem::take(&mut self.gathered);
        let offered = port.offer(Message::Exchange(exchange::Input::Send(all)));
        offered.map_err(|returned| {
            if let Message::Exchange(exchange::Input::Send(all)) = *returned {
                self.gathered = (all, weight);
            }
            Error::Busy
        })
    }

    fn publish(&self, notice: Notice) {
        if let Some(notices) = &self.notices {
            // Nobody may be listening.
            let _ = notices.send(notice);
        }
    }

    fn end_ask(&mut self, id: u64, from: ActorId, result: Result<Payload, Error>) {
        for (_, (_, caller)) in self.asks.extract_if(id..=id, |_, (to, _)| *to == from) {
            // The caller may have given up.
            let _ = caller.send(result.clone());
        }
    }

    fn fail_tells(&self, to: ActorId, why: Error) {
        if self.told.contains(&to) {
            self.publish(Notice::Actor(actor::Event::SendFailed(to, why)));
        }
    }

    fn on_loss(&mut self, id: ActorId, loss: Loss) {
        if let Loss::TellRejected(why) = loss {
            return self.fail_tells(id, why.into());
        }
        if loss == Loss::Absent {
            self.fail_tells(id, Error::ActorEnded);
            self.told.remove(&id);
        }
        self.apply(vec![Change::Down(id, loss.into())]);
    }

    fn apply(&mut self, changes: Vec<Change>) {
        for change in changes {
            let (id, event) = match change {
                Change::Up(id) => (id, actor::Event::Up(id)),
                Change::Down(id, why) => {
                    // Otherwise each ask gets a notice of its own.
                    let is_lost = |to| why.is_loss() && ends(id, to);
                    for (_, (_, caller)) in self.asks.extract_if(.., |_, (to, _)| is_lost(*to)) {
                        let _ = caller.send(Err(why));
                    }
                    let mut told = vec![id];
                    if !id.name.is_child() {
                        self.watched.retain(|it| !ends(id, *it));
                        told = self
                            .told
                            .iter()
                            .copied()
                            .filter(|it| ends(id, *it))
                            .collect();
                    }
                    for to in told {
                        self.fail_tells(to, why);
                        self.told.remove(&to);
                    }
                    (id, actor::Event::Down(id, why))
                }
            };
            if !id.name.is_handle() && (!id.name.is_child() || self.watched.remove(&id)) {
                self.publish(Notice::Actor(event));
            }
        }
    }
}
