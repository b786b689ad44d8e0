//! What operations use of a node in their own process.

use crate::operation::Entry;
use crate::{Caller, Error, Node};
use actor::runtime::{decode, encode};
use actor::{Actor, ActorId, Name};
use driver_api::{Addresses, Front};
use driver_control::{ActorError, Actors, Operations, Readmission};
use driver_handle::Messenger;
use host::{Clock, LogTail};
use kernel::Child;
use management::Networks;
use messages::observer::Asker;
use messages::ports::control::Answer;
use messages::ports::management::{About, Call, Reply};
use messages::{ActorName, Address, Message, NetworkId, NodeId, QueryId, gossip_store, roster};
use std::any::Any;
use std::fmt;
use std::net::SocketAddr;
use std::sync::mpsc::sync_channel;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::Notify;

/// The wait for the handle to learn of the actors, just after the start.
const ATTACH_WAIT: Duration = Duration::from_secs(2);
/// The wait for an application actor, which may ask another computer.
const APP_WAIT: Duration = Duration::from_secs(15);

/// The parts of a running node that are not actors.
pub struct Running {
    /// Its memberships, keys and database.
    pub networks: Networks,
    /// Its HTTP server.
    pub front: Front,
    /// The last lines of its log.
    pub log: LogTail,
    /// Its clock.
    pub clock: Clock,
    /// Notified when a user asks it to stop.
    pub stop: Notify,
    /// How its application actors are reached, and their names.
    pub apps: Option<(Messenger, Vec<ActorName>)>,
    /// The actors of a network, in the order of their start. The last is its roster.
    pub actors_of: Box<dyn Fn(roster::Seed) -> [Child; 3] + Send + Sync>,
    /// The operations of the page's crate, and the state that they use.
    pub page: (&'static [Entry], Box<dyn Any + Send + Sync>),
}

impl fmt::Debug for Running {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Running({})", self.front.config().me)
    }
}

impl Running {
    pub(crate) fn about(&self) -> About {
        let (config, addresses) = (self.front.config(), self.front.addresses());
        let text = |at: fn(Addresses) -> SocketAddr| {
            addresses.map_or_else(String::new, |all| at(all).to_string())
        };
        About {
            node: config.me,
            boot: config.boot,
            version: config.version.clone(),
            api: text(|all| all.api),
            console: text(|all| all.console),
            why_not: config.ready.why_not(),
        }
    }
}

/// How a [`Node`] reaches a node in this process.
#[derive(Debug)]
pub(crate) struct Inside {
    pub(crate) actors: Actors,
    pub(crate) own: NetworkId,
    pub(crate) runtime: Handle,
    /// Weak, because its parts hold a [`Node`] too, and a stop must release the database.
    pub(crate) running: OnceLock<Weak<Running>>,
}

/// These fail with [`Error::is_not_running`] outside of a node's process.
impl Node {
    fn inside(&self) -> Result<&Inside, Error> {
        let stopped = || driver_control::ClientError::NotRunning(self.home.clone()).into();
        self.inside.as_deref().ok_or_else(stopped)
    }

    /// The parts that are not actors.
    pub fn parts(&self) -> Result<Arc<Running>, Error> {
        let running = self.inside()?.running.get().and_then(Weak::upgrade);
        Ok(running.ok_or(ActorError::Restarting)?)
    }

    pub(crate) fn actors(&self) -> Result<&Actors, Error> {
        Ok(&self.inside()?.actors)
    }

    pub(crate) fn has_actor(&self, address: Address) -> Result<bool, Error> {
        Ok(self.actors()?.port()?.directory().depth(address).is_some())
    }

    /// This network, or else the node's own.
    pub(crate) fn or_own(&self, network: Option<NetworkId>) -> Result<NetworkId, Error> {
        Ok(network.unwrap_or(self.inside()?.own))
    }

    pub(crate) fn ask(&self, message: impl FnOnce(QueryId) -> Message) -> Result<Answer, Error> {
        Ok(self.actors()?.ask(message)?)
    }

    pub(crate) fn ask_roster(
        &self,
        network: Option<NetworkId>,
        request: roster::AdminRequest,
    ) -> Result<Answer, Error> {
        let network = self.or_own(network)?;
        self.ask(|query| Message::Roster(network, roster::Input::Admin { query, request }))
    }

    pub(crate) fn ask_records(
        &self,
        network: Option<NetworkId>,
        request: gossip_store::AdminRequest,
    ) -> Result<Answer, Error> {
        let (network, asker, request) = (self.or_own(network)?, Asker::Control, request.into());
        crate::remote::check_connected(self, Some(network))?;
        let input = |query| gossip_store::Input::Admin {
            query,
            asker,
            request,
        };
        self.ask(|query| Message::GossipStore(network, input(query)))
    }

    /// Asks one of the application actors.
    pub(crate) fn ask_app<A: Actor>(
        &self,
        name: Name<A>,
        message: &A::Message,
    ) -> Result<A::Reply, Error> {
        let (parts, name) = (self.parts()?, name.untyped());
        let apps = parts.apps.as_ref().filter(|(_, all)| all.contains(&name));
        let messenger = apps.ok_or(Error::NotOffered)?.0.clone();
        let node = parts.front.config().me;
        drop(parts);
        let message = encode(A::VERSION, message).map_err(Error::refused)?;
        let reply = self.block_on(async move {
            let _ = tokio::time::timeout(ATTACH_WAIT, messenger.attached()).await;
            (messenger.ask_encoded(ActorId { node, name }, message, APP_WAIT)).await
        })?;
        let reply = reply.map_err(|_| ActorError::Restarting)?;
        decode(A::VERSION, &reply).map_err(|_| Error::OtherAnswer)
    }

    /// Waits for something that the HTTP server does.
    pub(crate) fn with_front<T: Send + 'static, E: ToString + Send + 'static>(
        &self,
        work: impl FnOnce(Front) -> Work<T, E>,
    ) -> Result<T, Error> {
        let work = work(self.parts()?.front.clone());
        self.block_on(work)?.map_err(Error::refused)
    }

    /// Unlike the runtime's own, this does not panic when the runtime shuts down.
    fn block_on<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, Error> {
        let (sender, done) = sync_channel(1);
        (self.inside()?.runtime).spawn(async move { sender.try_send(work.await).is_ok() });
        Ok(done.recv().map_err(|_| ActorError::Restarting)?)
    }

    /// Logs what the caller has changed.
    pub(crate) fn log(&self, what: impl fmt::Display) {
        match self.caller {
            _ if self.inside.is_none() => {}
            Caller::Peer(peer) => {
                tracing::info!(target: "node::console", "node {} {what}", peer.short())
            }
            Caller::Local | Caller::Phone => {
                tracing::info!(target: "node::console", "a user of this computer {what}");
            }
        }
    }
}

type Work<T, E> = std::pin::Pin<Box<dyn Future<Output = Result<T, E>> + Send>>;

/// Whether a change that is in force has yet to be stored.
pub(crate) fn is_unsaved(answer: &Answer) -> Result<bool, Error> {
    let is_known = [Answer::Done, Answer::Unsaved].contains(answer);
    (is_known.then_some(*answer == Answer::Unsaved)).ok_or(Error::OtherAnswer)
}

/// Checks that a change is done and stored.
pub(crate) fn done(answer: Answer) -> Result<(), Error> {
    (answer == Answer::Done)
        .then_some(())
        .ok_or(Error::OtherAnswer)
}

impl Operations for Node {
    fn answer(&self, peer: Option<NodeId>, call: &Call) -> Reply {
        let of_page = self.parts().map_or(&[][..], |it| it.page.0);
        let mut all = crate::entries().chain(of_page);
        let found = all.find(|it| it.name == call.name && it.format == call.format);
        let node = self.called_by(peer.map_or(Caller::Local, Caller::Peer));
        let unknown = || Error::UnknownOperation(call.name.clone());
        let reply = found.ok_or_else(unknown);
        let reply = reply.and_then(|it| (it.run)(&node, &call.input));
        reply.unwrap_or_else(|why| why.refusal().into())
    }

    fn stop(&self) {
        // Only a node that has stopped already can fail here.
        let _ = self.run(crate::Stop {});
    }

    fn measure(&self) {
        drop(crate::Operation::run(crate::Measure {}, self));
    }

    fn readmit(&self, network: NetworkId) -> Readmission {
        let node = self.clone();
        Box::pin(async move {
            if let Ok(parts) = node.parts()
                && let Some(ticket) = parts.networks.new_ticket(network).await
                && let Err(why) = crate::join::join_by_ticket(&node, &ticket)
            {
                let network = network.short();
                tracing::warn!("the new invitation for network {network} cannot be used: {why}");
            }
        })
    }
}
