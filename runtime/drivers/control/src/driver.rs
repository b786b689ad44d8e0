//! The answering side.

use crate::actors::{Actors, unanswered};
use crate::place::{Listener, Socket, Stream, finish, is_ours};
use bytes::{Buf, Bytes};
use host::{Driver, Port};
use kernel::{Failure, Signal, StepInput};
use messages::ports::control::{Answer, Command};
use messages::ports::management::{
    CALL_BYTES_MAX, Call, HEARTBEAT, ProtocolError, REMOTE_REPLY_BYTES_MAX, REPLY_BYTES_MAX,
    Refusal, Reply, STOP, STOPPING, body_of, length,
};
use messages::ports::transport::Command as Transport;
use messages::{Message, NetworkId, NodeId, library, steward};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::{AbortHandle, JoinSet, spawn_blocking};
use tokio::time::timeout;

/// Commands that may be in progress at once: people and scripts, not load.
const CONNECTIONS_MAX: usize = 32;
/// The time for a whole call to arrive, and for a reply to be read.
const TRANSFER_WAIT: Duration = Duration::from_secs(5);
/// A quarter of the silence after which a command gives up.
const HEARTBEAT_PAUSE: Duration = Duration::from_secs(5);
/// What any other user than the node's own and root is told.
const FOREIGN: &str = "mesh-node was started by another user. Run the command as that user.";

/// The work of [`Operations::readmit`].
pub type Readmission = Pin<Box<dyn Future<Output = ()> + Send>>;

/// What the driver passes calls to.
pub trait Operations: fmt::Debug + Send + Sync {
    /// Runs an operation for a peer, or else for the node's own user. It blocks.
    fn answer(&self, peer: Option<NodeId>, call: &Call) -> Reply;
    /// Stops the node, after the reply.
    fn stop(&self);
    /// Measures this computer's speed, unless it is known. It blocks.
    fn measure(&self);
    /// Asks the relay of a community for this node's ticket, and joins by it if it is new.
    fn readmit(&self, network: NetworkId) -> Readmission;
}

/// What the driver is built from. All of it outlives the driver's incarnations.
#[derive(Clone, Debug)]
pub struct ControlConfig {
    /// The bound socket.
    pub socket: Arc<Socket>,
    /// What the operations ask through this driver.
    pub actors: Actors,
    /// What runs them.
    pub operations: Arc<dyn Operations>,
}

/// The driver.
#[derive(Debug)]
pub struct ControlSocket {
    handler: Handler,
    tasks: JoinSet<()>,
    /// The last question to each community's relay. One that has no answer yet is not repeated.
    readmissions: BTreeMap<NetworkId, AbortHandle>,
}

impl ControlSocket {
    /// A driver that listens once it is started.
    #[must_use]
    pub fn new(config: ControlConfig, port: Port) -> Self {
        Self {
            handler: Handler { config, port },
            tasks: JoinSet::new(),
            readmissions: BTreeMap::new(),
        }
    }

    fn spawn(&mut self, task: impl Future<Output = ()> + Send + 'static) -> AbortHandle {
        while self.tasks.try_join_next().is_some() {}
        self.tasks.spawn(self.handler.port.supervise(task))
    }

    fn on_command(&mut self, command: Command) {
        let Handler { config, port } = &self.handler;
        let operations = Arc::clone(&config.operations);
        match command {
            Command::Answer { query, answer } => config.actors.on_answer(query, Ok(*answer)),
            Command::Asked { ask, peer, request } => {
                self.spawn(self.handler.clone().answer_peer(ask, peer, request));
            }
            Command::Readmit(network) => {
                if (self.readmissions.get(&network)).is_none_or(AbortHandle::is_finished) {
                    let task = self.spawn(operations.readmit(network));
                    self.readmissions.insert(network, task);
                }
            }
            Command::Measure => {
                self.spawn(async { drop(spawn_blocking(move || operations.measure()).await) });
            }
            Command::Changed {
                network,
                is_resumed,
                without_ticket,
                error,
            } => {
                let names = port.directory().names();
                if is_resumed {
                    log_resumed(&names.network(network), error.as_ref());
                }
                for member in without_ticket.iter().map(|node| names.node(*node)) {
                    tracing::warn!(
                        "the membership of {member} was not renewed, so it may need a new \
                         invitation"
                    );
                }
            }
            Command::Removed(name) => tracing::warn!(
                "{name:?} was removed from the network: this computer does not know that \
                 invitation, so its folder must have been restored from an older copy. Anyone on \
                 the list of members can join again with `mesh-node network add`."
            ),
        }
    }
}

fn log_resumed(network: &str, error: Option<&steward::Error>) {
    match error {
        None => tracing::warn!("network {network}: an interrupted change is now complete"),
        Some(why) => tracing::warn!("network {network}: an interrupted change failed: {why}"),
    }
}

impl Driver for ControlSocket {
    fn on_input(&mut self, input: StepInput) -> Result<(), Failure> {
        let Handler { config, port } = &self.handler;
        match input {
            StepInput::Signal(Signal::Started(_)) => {
                config.actors.attach(port.clone());
                let listener = config.socket.listen().map_err(|it| Failure(lost(&it)))?;
                self.spawn(self.handler.clone().accept(listener));
            }
            StepInput::Message(Message::Control(command)) => self.on_command(command),
            StepInput::Signal(Signal::Returned { message, why }) => {
                if let Message::Library(library::Input::Request { query, .. }) = *message {
                    let answer = Answer::Library(Box::new(Err(why.into())));
                    config.actors.on_answer(query, Ok(answer));
                } else if let Some((query, why)) = unanswered(&message) {
                    config.actors.on_answer(query, Err(why));
                }
            }
            StepInput::Signal(Signal::Down { who, .. }) => {
                config.actors.on_down(port, who);
            }
            StepInput::Message(_) | StepInput::Deadline => {}
        }
        Ok(())
    }
}

impl Drop for ControlSocket {
    fn drop(&mut self) {
        self.handler.config.actors.detach(&self.handler.port);
    }
}

#[derive(Clone, Debug)]
struct Handler {
    config: ControlConfig,
    port: Port,
}

impl Handler {
    async fn accept(self, listener: Listener) {
        let mut connections = JoinSet::new();
        loop {
            while connections.try_join_next().is_some() {}
            if connections.len() >= CONNECTIONS_MAX {
                connections.join_next().await;
            }
            let stream = match listener.accept().await {
                Ok(stream) => stream,
                Err(error) => return self.port.fail(lost(&error)),
            };
            let handler = self.clone();
            connections.spawn(self.port.supervise(async move {
                if let Err(error) = handler.serve(stream).await {
                    tracing::debug!(%error, "a control connection failed");
                }
            }));
        }
    }

    async fn serve(&self, mut stream: Stream) -> io::Result<()> {
        let is_ours = is_ours(&stream)?;
        // Read all the same: a socket that is closed over unread bytes loses its answer.
        let body = timeout(TRANSFER_WAIT, receive(&mut stream)).await??;
        let refusal = |code, why: &String| Reply::from(Refusal::new(code, why));
        let [head, first, second] = if !is_ours {
            refusal("refused", &FOREIGN.to_owned()).encode(REPLY_BYTES_MAX)
        } else if body.as_deref() == Ok(&STOP[size_of::<u32>()..]) {
            self.config.operations.stop();
            [STOPPING.to_vec().into(), Bytes::new(), Bytes::new()]
        } else {
            let reply = match body.and_then(|it| Call::decode(&it)) {
                Ok(call) => self.run_with_heartbeat(call, &mut stream).await,
                Err(why) => refusal("protocol_error", &why.to_string()),
            };
            reply.encode(REPLY_BYTES_MAX)
        };
        let mut reply = head.chain(first).chain(second);
        timeout(TRANSFER_WAIT, stream.write_all_buf(&mut reply)).await??;
        timeout(TRANSFER_WAIT, finish(&mut stream)).await?
    }

    /// It waits for the end even if the command has gone, so that operations stay within the limit
    /// of connections.
    async fn run_with_heartbeat(&self, call: Call, stream: &mut Stream) -> Reply {
        let mut reply = std::pin::pin!(self.run(None, call));
        loop {
            if let Ok(reply) = timeout(HEARTBEAT_PAUSE, &mut reply).await {
                return reply;
            }
            let _ = timeout(TRANSFER_WAIT, stream.write_all(&HEARTBEAT)).await;
        }
    }

    async fn run(&self, peer: Option<NodeId>, call: Call) -> Reply {
        let operations = Arc::clone(&self.config.operations);
        let reply = spawn_blocking(move || operations.answer(peer, &call)).await;
        reply.unwrap_or_else(|why| Refusal::new("system_error", &why).into())
    }

    async fn answer_peer(self, ask: u64, peer: NodeId, request: Bytes) {
        let reply = match body_of(&request).and_then(|it| Call::decode(&it)) {
            Ok(call) => self.run(Some(peer), call).await,
            Err(why) => Refusal::new("protocol_error", &why).into(),
        };
        let response = reply.encode(REMOTE_REPLY_BYTES_MAX).concat().into();
        (self.port).tell(Message::Transport(Transport::Answer { ask, response }));
    }
}

fn lost(error: &io::Error) -> String {
    format!("the control socket is lost: {error}")
}

/// The body of one whole call.
async fn receive(stream: &mut Stream) -> io::Result<Result<Vec<u8>, ProtocolError>> {
    let mut head = [0; 4];
    stream.read_exact(&mut head).await?;
    let len = match length(head, CALL_BYTES_MAX) {
        Ok(len) => len,
        Err(error) => return Ok(Err(error)),
    };
    let mut body = vec![0; len];
    stream.read_exact(&mut body).await?;
    Ok(Ok(body))
}
