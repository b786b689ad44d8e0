//! How operations reach the actors: by the address of the control driver, which gets the answers.

use host::{Locked, Port};
use kernel::{Child, Effect, How};
use messages::gossip_store::Input as Records;
use messages::ports::control::Answer;
use messages::ports::transport::Command as Transport;
use messages::roster::Input as Roster;
use messages::{Address, Message, QueryId, lender, observer, splitter, stage_host, steward};
use std::collections::BTreeMap;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

/// The time for an actor to answer: a durable write on a slow disk.
const ANSWER_WAIT: Duration = Duration::from_secs(15);
/// The longest pause before the driver is restarted.
const RESTART_WAIT: Duration = Duration::from_secs(3);

/// Why an actor has not done what it was asked.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ActorError {
    /// The message reached no actor.
    #[error("Part of mesh-node is restarting. Try again in a moment.")]
    Restarting,
    /// The same for an actor of a network.
    #[error(
        "This computer is not in that network, or part of mesh-node is restarting. Try again in a \
         moment. `mesh-node status` lists the networks."
    )]
    NoNetwork,
    /// It may have been carried out.
    #[error("mesh-node did not answer in time. Check whether the command took effect.")]
    Timeout,
    /// The actor's own sentence.
    #[error("{0}")]
    Refused(String),
}

type Waiter = SyncSender<Result<Answer, ActorError>>;

/// The actors of a running node. It outlives the driver's incarnations, and is cheap to clone. Its
/// methods block.
#[derive(Clone, Debug, Default)]
pub struct Actors(Arc<(Mutex<State>, Condvar)>);

#[derive(Debug, Default)]
struct State {
    /// Nothing while the driver restarts.
    port: Option<Port>,
    is_closed: bool,
    /// Counts over all incarnations, so that a late answer to an earlier one answers nobody.
    queries: u64,
    waiting: BTreeMap<QueryId, Waiter>,
    /// The actors that start as soon as their earlier incarnation is over.
    replacements: BTreeMap<Address, Child>,
}

impl Actors {
    /// The port of the running driver.
    pub fn port(&self) -> Result<Port, ActorError> {
        let (state, changed) = &*self.0;
        let is_away = |it: &mut State| it.port.is_none() && !it.is_closed;
        let waited = changed.wait_timeout_while(state.locked(), RESTART_WAIT, is_away);
        let (state, _) = waited.unwrap_or_else(PoisonError::into_inner);
        state.port.clone().ok_or(ActorError::Restarting)
    }

    /// Sends a message, and waits for its answer. A refusal is an error.
    pub fn ask(&self, message: impl FnOnce(QueryId) -> Message) -> Result<Answer, ActorError> {
        self.ask_within(ANSWER_WAIT, message)
    }

    /// The same with another time limit.
    pub fn ask_within(
        &self,
        time: Duration,
        message: impl FnOnce(QueryId) -> Message,
    ) -> Result<Answer, ActorError> {
        let (port, (waiter, answer)) = (self.port()?, sync_channel(1));
        let query = {
            let mut state = self.0.0.locked();
            state.queries += 1;
            let query = QueryId(state.queries);
            state.waiting.insert(query, waiter);
            query
        };
        port.tell(message(query));
        drop(port);
        let answer = answer.recv_timeout(time);
        self.0.0.locked().waiting.remove(&query);
        let answer = answer.map_err(|_| ActorError::Timeout)??;
        if let Answer::Refused(why) = answer {
            return Err(ActorError::Refused(why.to_string()));
        }
        Ok(answer)
    }

    /// Starts these actors, in this order. Those that run are stopped first.
    pub fn replace(&self, children: impl IntoIterator<Item = Child>) -> Result<(), ActorError> {
        let port = self.port()?;
        for child in children {
            let at = child.at;
            self.0.0.locked().replacements.insert(at, child);
            port.post(vec![Effect::Stop(at, How::Drain), Effect::Watch(at)]);
        }
        Ok(())
    }

    /// Has calls fail at once from now on, because the node has stopped.
    pub fn close(&self) {
        let mut state = self.0.0.locked();
        (state.is_closed, state.port) = (true, None);
        state.waiting.clear();
        self.0.1.notify_all();
    }

    pub(crate) fn attach(&self, port: Port) {
        self.0.0.locked().port = Some(port);
        self.0.1.notify_all();
    }

    /// Ends the waits of an incarnation, unless the next one has begun already.
    pub(crate) fn detach(&self, port: &Port) {
        let mut state = self.0.0.locked();
        let is_its = |it: &mut Port| it.incarnation() == port.incarnation();
        if state.port.take_if(is_its).is_some() {
            state.waiting.clear();
        }
    }

    pub(crate) fn on_answer(&self, query: QueryId, answer: Result<Answer, ActorError>) {
        if let Some(waiter) = self.0.0.locked().waiting.remove(&query) {
            // A caller that has given up needs no answer.
            let _ = waiter.try_send(answer);
        }
    }

    pub(crate) fn on_down(&self, port: &Port, who: Address) {
        let child = self.0.0.locked().replacements.remove(&who);
        if let Some(child) = child {
            port.post(vec![Effect::Start(Arc::new(child))]);
        }
    }
}

/// The query of a message that reached no actor, and why nobody answers it.
pub(crate) fn unanswered(message: &Message) -> Option<(QueryId, ActorError)> {
    if let Message::Roster(_, Roster::Admin { query, .. })
    | Message::GossipStore(_, Records::Admin { query, .. }) = message
    {
        return Some((*query, ActorError::NoNetwork));
    }
    if let Message::Transport(
        Transport::Ask { query, .. }
        | Transport::Fetch { query, .. }
        | Transport::Offer { query, .. },
    )
    | Message::Lender(lender::Input::Admin { query, .. })
    | Message::Steward(steward::Input::Change(query, _))
    | Message::Splitter(splitter::Input::Helpers(query) | splitter::Input::Group(query, _))
    | Message::StageHost(stage_host::Input::Loans(query))
    | Message::Observer(
        observer::Input::Query { query, .. } | observer::Input::Next { query, .. },
    ) = message
    {
        return Some((*query, ActorError::Restarting));
    }
    None
}
