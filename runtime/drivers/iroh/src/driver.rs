//! The driver: it receives commands as messages and carries them out.

use crate::IrohConfig;
use crate::shared::Shared;
use host::{Driver, Port};
use iroh::Endpoint;
use kernel::{Failure, ReturnReason, Signal, StepInput};
use messages::peer_session::{self, LinkLoss};
use messages::ports::actor_stream;
use messages::ports::stage_link::Link;
use messages::ports::transport::Command;
use messages::{LinkId, Message, NetworkId, roster};
use std::fmt;
use std::future::Future;
use std::mem::ManuallyDrop;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// The driver at [`messages::Address::Transport`].
pub struct IrohTransport {
    shared: Arc<Shared>,
}

impl IrohTransport {
    /// A transport that binds its endpoint when it is started.
    pub fn new(config: IrohConfig, port: Port) -> Result<Self, Failure> {
        if config.keep_alive >= config.idle_timeout {
            return Err(Failure(
                "the transport's keep-alive must be shorter than its idle time".to_owned(),
            ));
        }
        let shared = Shared::new(config, port);
        Ok(Self { shared })
    }

    /// Handles a message that came back. A session or roster that misses another one recovers by
    /// its own deadlines.
    fn returned(&self, message: &Message, why: ReturnReason) {
        let is_full = why.is_full();
        if let Message::Session(network, _, peer_session::Input::Frame { link, .. }) = message
            && is_full
        {
            self.shared.overrun(*link, *network);
        } else if let Message::Roster(network, roster::Input::LinkUp { link, .. })
        | Message::Session(network, _, peer_session::Input::Frame { link, .. }) = message
            && !is_full
        {
            // No actor uses the link, so it is closed.
            let why = "this node has no session for this network";
            self.shared.close(*link, *network, why);
        } else if let Some(link) = Link::of(message) {
            self.shared.lose_stage(link, crate::stages::ENDED);
        } else if let Some(stream) = actor_stream::Stream::of(message) {
            self.shared.lose_actors(stream);
        }
    }
}

impl Driver for IrohTransport {
    fn on_input(&mut self, input: StepInput) -> Result<(), Failure> {
        match input {
            StepInput::Message(Message::Transport(command)) => self.shared.execute(command),
            StepInput::Signal(Signal::Started(_)) => {
                let shared = Arc::clone(&self.shared);
                self.shared.spawn(async move {
                    if let Err(why) = shared.run().await {
                        shared.port.fail(why);
                    }
                });
            }
            StepInput::Signal(Signal::Returned { message, why }) => self.returned(&message, why),
            StepInput::Message(_)
            | StepInput::Signal(Signal::Down { .. })
            | StepInput::Deadline => {}
        }
        Ok(())
    }

    fn stop(&mut self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(async {
            let all = self.shared.close_all("the node stops");
            let _ = timeout(STOP_FLUSH_WAIT, all).await;
            if let Some(endpoint) = self.shared.endpoint.get() {
                let closed = close(endpoint.clone(), CLOSE_MAX);
                let _ = timeout(STOP_CLOSE_WAIT, closed).await;
            }
        })
    }
}

impl Drop for IrohTransport {
    /// An incarnation that ends without a stop still tells its peers, if a runtime is available.
    fn drop(&mut self) {
        self.shared.abort();
        let endpoint = self.shared.endpoint.get();
        if let Some(endpoint) = endpoint.filter(|found| !found.is_closed())
            && tokio::runtime::Handle::try_current().is_ok()
        {
            drop(close(endpoint.clone(), STOP_CLOSE_WAIT));
        }
    }
}

impl Shared {
    /// Carries a command out. Before the endpoint is bound there are no links, and what needs the
    /// endpoint waits for it.
    fn execute(self: &Arc<Self>, command: Command) {
        match command {
            Command::Attach(network) => self.attach(network),
            Command::Detach(network) => {
                self.relays.forget(network);
                self.detach(network);
            }
            Command::Relays {
                network,
                relays,
                proof,
                is_public_by_choice,
            } => (self.relays).name(network, relays, *proof, is_public_by_choice),
            Command::Held(is_held) => {
                (self.is_held).store(is_held, std::sync::atomic::Ordering::Relaxed)
            }
            Command::Person {
                network,
                peer,
                person,
            } => self.links().set_person((network, peer), person),
            Command::Offer {
                query,
                code,
                ticket,
            } => self.spawn(Arc::clone(self).offer(query, code.to_string(), ticket)),
            Command::Ask {
                query,
                peer,
                request,
            } => self.spawn(Arc::clone(self).ask_peer(query, peer, request)),
            Command::Fetch {
                query,
                peer,
                question,
            } => self.spawn(Arc::clone(self).fetch(query, peer, question)),
            Command::Download(question) => self.spawn(Arc::clone(self).download(question)),
            Command::Stage(command) => self.stage_command(command),
            Command::Actors(stream, command) => self.actor_command(stream, command),
            Command::Outside(ip) => drop(self.outside.send_replace(ip)),
            Command::ResetActors => self.reset_actors(),
            Command::AskForCache(device, peer, question) => {
                self.spawn(Arc::clone(self).ask_for_cache(device, peer, question));
            }
            Command::GiveCache(peer, question, it) => self.caches.answer(peer, question, it),
            Command::Answer { ask, response } => self.consoles.answer(ask, response),
            Command::Revoked { network, records } => self.relays.revoked(network, &records),
            Command::Dial {
                network,
                peer,
                addrs,
            } => self.dial(network, peer, &addrs),
            Command::Send {
                link,
                network,
                frame,
            } => self.send(link, network, &frame),
            Command::Open {
                link,
                network,
                peer,
                request,
                job,
            } => {
                self.open(link, network, peer, request, job);
            }
            Command::Close { link, network, why } => self.close(link, network, &why),
        }
    }

    /// Answers a session that sends on a closed link, perhaps one of an earlier incarnation.
    pub(crate) fn no_such_link(&self, link: LinkId, network: NetworkId) {
        if let Some(peer) = self.config.saved.peer_of(link) {
            let why = LinkLoss::Reset;
            self.tell_session(network, peer, peer_session::Input::LinkDown { link, why });
        }
    }
}

impl fmt::Debug for IrohTransport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.shared.config.fmt(f)
    }
}

/// Closes an endpoint in a task that continues if nobody waits for it, because an unanswered dial
/// delays the close by three probe timeouts. If the runtime ends first, the process ends too, and
/// the endpoint with it. The endpoint is not dropped then, because iroh reports that to the user as
/// an error.
fn close(endpoint: Endpoint, most: Duration) -> oneshot::Receiver<()> {
    let (done, closed) = oneshot::channel();
    let endpoint = ManuallyDrop::new(endpoint);
    let mut closing = JoinSet::new();
    closing.spawn(async move {
        let _ = timeout(most, endpoint.close()).await;
        drop(ManuallyDrop::into_inner(endpoint));
        // A stop that did not wait this long has dropped the receiver.
        let _ = done.send(());
    });
    closing.detach_all();
    closed
}

/// Three probe timeouts of a dial, which last a second at most, and a margin.
const CLOSE_MAX: Duration = Duration::from_secs(10);
/// How long a stop waits at most until the last frames of sessions are flushed.
const STOP_FLUSH_WAIT: Duration = Duration::from_millis(1_200);
/// How long a stop waits at most until peers are told. Both waits together stay under the time that
/// the actor system gives a stop.
const STOP_CLOSE_WAIT: Duration = Duration::from_secs(1);
