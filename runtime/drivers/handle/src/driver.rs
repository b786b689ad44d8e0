//! One incarnation of the driver.

use crate::{Messenger, Notice, State};
use actor::{ActorId, Error};
use host::{Driver, Locked, Port};
use kernel::{Effect, Failure, Signal, StepInput, View};
use messages::app::{Input, Step};
use messages::wire::actors::{Body, Envelope, Rejection};
use messages::{ActorName, Address, Follower, MemberFact, Message, NetworkId, NetworkView};
use messages::{NodeId, exchange, observer};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::task::JoinSet;

/// The wait for an actor that is absent or had no room.
const RESYNC_WAIT: Duration = Duration::from_millis(250);

/// The wait for room in the exchange's mailbox, which it empties in about this time.
const FLUSH_AGAIN: Duration = Duration::from_millis(10);

/// The driver.
#[derive(Debug)]
pub struct HandleDriver {
    messenger: Messenger,
    network: NetworkId,
    port: Port,
    tasks: JoinSet<()>,
}

impl HandleDriver {
    /// The driver behind a messenger, in one network.
    #[must_use]
    pub fn new(messenger: Messenger, network: NetworkId, port: Port) -> Self {
        Self {
            messenger,
            network,
            port,
            tasks: JoinSet::new(),
        }
    }

    /// Watches the exchange or the observer, and asks it for all that it knows.
    fn resync(&mut self, who: Address, after: Duration) {
        let (name, incarnation) = (ActorName::HANDLE, self.port.incarnation().n);
        let request = match who == Address::Exchange {
            true => Message::Exchange(exchange::Input::Attach { name, incarnation }),
            false => Message::Observer(observer::Input::Follow(Follower::Handle)),
        };
        let port = self.port.clone();
        while self.tasks.try_join_next().is_some() {}
        self.tasks.spawn(self.port.supervise(async move {
            tokio::time::sleep(after).await;
            port.post(vec![Effect::Watch(who), Effect::Tell(request)]);
        }));
    }

    /// Passes tells on as soon as a thread is free. Those that come until then go with them.
    fn forward_tells(&mut self) {
        let shared = std::sync::Arc::clone(&self.messenger.0);
        self.tasks.spawn(self.port.supervise(async move {
            loop {
                let flushed = shared.state.locked().flush();
                match flushed {
                    Ok(()) => shared.has_gathered.notified().await,
                    Err(_) => tokio::time::sleep(FLUSH_AGAIN).await,
                }
            }
        }));
    }

    fn on_message(&self, input: Input) {
        let mut state = self.messenger.0.state.locked();
        match input {
            Input::Deliver { node, envelope, .. } => on_deliver(&mut state, node, *envelope),
            Input::Down(all) => {
                for (node, name, loss) in all {
                    state.on_loss(ActorId { node, name }, loss);
                }
            }
            Input::Step(driver, id, Step::Begun) if !state.asks.contains_key(&id) => {
                (self.port).tell(Step::Cancel.between(ActorName::HANDLE, driver, id));
            }
            // A program's ask takes only the reply.
            Input::Step(driver, id, Step::Item(_)) => {
                let step = match state.asks.contains_key(&id) {
                    true => Step::Next,
                    false => Step::Cancel,
                };
                self.port.tell(step.between(ActorName::HANDLE, driver, id));
            }
            Input::Node(node, report) => {
                let changes = state.nodes.update(node, report);
                state.apply(changes);
            }
            Input::Attached(_) => drop(self.messenger.0.is_attached.send_replace(true)),
            Input::Network(view) if view.id == self.network => on_view(&mut state, &view),
            Input::Network(_)
            | Input::Loaded(_)
            | Input::Committed(_)
            | Input::CommitFailed(_)
            | Input::Flushed(_)
            | Input::Step(..)
            | Input::ChatEvents(..)
            | Input::Answer(..) => {}
        }
    }

    fn on_signal(&mut self, signal: Signal) {
        match signal {
            Signal::Started(_) => {
                let mut state = self.messenger.0.state.locked();
                forget_nodes(&mut state);
                state.port = Some(self.port.clone());
                drop(state);
                self.forward_tells();
                self.resync(Address::Exchange, Duration::ZERO);
                self.resync(Address::Observer, Duration::ZERO);
            }
            Signal::Down { who, why, .. } => {
                if who == Address::Exchange {
                    forget_nodes(&mut self.messenger.0.state.locked());
                }
                self.resync(who, RESYNC_WAIT * u32::from(!why.is_crash()));
            }
            Signal::Returned { message, why } => {
                if let Message::Exchange(exchange::Input::Send(all)) = *message {
                    let mut state = self.messenger.0.state.locked();
                    let notice = |(node, it): (_, Envelope)| {
                        it.rejected(Rejection::Busy).map(|it| (node, it))
                    };
                    for (node, notice) in all.into_iter().filter_map(notice) {
                        on_deliver(&mut state, node, notice);
                    }
                } else if why.is_full() && !is_step(&message) {
                    self.resync(message.to(), RESYNC_WAIT);
                }
            }
        }
    }
}

const fn is_step(message: &Message) -> bool {
    matches!(message, Message::Exchange(exchange::Input::Step { .. }))
}

fn forget_nodes(state: &mut State) {
    // They would follow the report of their loss.
    state.gathered = Default::default();
    let changes = state.nodes.clear();
    state.apply(changes);
}

fn on_deliver(state: &mut State, node: NodeId, envelope: Envelope) {
    let name = envelope.from;
    let from = ActorId { node, name };
    match envelope.body {
        Body::Reply(id, payload) => state.end_ask(id, from, Ok(payload)),
        Body::Rejected(Some(id), why) => state.end_ask(id, from, Err(why.into())),
        Body::Rejected(None, why) => state.fail_tells(from, Error::from(why)),
        // Only this node's own actors get here. A program takes nothing but replies.
        Body::Tell(_) | Body::Ask(..) => {
            let notice = envelope.rejected(Rejection::NoActor);
            let _ = notice.map(|notice| state.send(from, notice.body));
        }
    }
}

fn on_view(state: &mut State, view: &NetworkView) {
    let online = view.others().iter().filter(|it| it.is_here);
    let online: BTreeMap<_, _> = online.map(|it| (it.node, it.clone())).collect();
    let before = std::mem::replace(&mut state.online, online);
    for member in state
        .online
        .values()
        .filter(|it| !before.contains_key(&it.node))
    {
        state.publish(Notice::Member(member.clone().into()));
    }
    for member in before
        .into_values()
        .filter(|it| !state.online.contains_key(&it.node))
    {
        let is_here = false;
        state.publish(Notice::Member(MemberFact { is_here, ..member }.into()));
    }
}

impl Driver for HandleDriver {
    fn on_input(&mut self, input: StepInput) -> Result<(), Failure> {
        match input {
            StepInput::Message(message) => self.on_message(message.try_into()?),
            StepInput::Signal(signal) => self.on_signal(signal),
            StepInput::Deadline => {}
        }
        Ok(())
    }

    fn view(&self) -> Option<View> {
        let asks = self.messenger.0.state.locked().asks.len();
        Some(View {
            phase: "running",
            facts: vec![("open", asks.to_string())],
        })
    }
}

impl Drop for HandleDriver {
    fn drop(&mut self) {
        let mut state = self.messenger.0.state.locked();
        // The next incarnation may have begun already.
        let is_own = |port: &mut Port| port.incarnation() == self.port.incarnation();
        if state.port.take_if(is_own).is_some() {
            forget_nodes(&mut state);
        }
    }
}
