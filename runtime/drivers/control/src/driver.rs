//! The answering side.

use crate::duties::Duties;
use crate::joining::Joining;
use crate::local::LocalListener;
use crate::peers::response_of;
use crate::place::{Listener, Socket, Stream, finish, is_ours};
use bytes::Buf;
use host::{Driver, Locked, Port};
use kernel::{Failure, Signal, StepInput};
use messages::activity::{Activity, Cursor};
use messages::gossip_store::{Input as Records, Setting};
use messages::library;
use messages::observer::Asker;
use messages::ports::control::{Answer, Command};
use messages::ports::management::{
    ProtocolError, Question, REQUEST_BYTES_MAX, Request, Response, STOP, STOPPING, decode, length,
};
use messages::ports::transport::Command as Transport;
use messages::roster::{AdminRequest, Input as Roster};
use messages::wire::files::FileQuestion;
use messages::{
    Address, Label, Message, NetworkId, NodeId, QueryId, observer, peer_session, steward,
};
use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::oneshot;
use tokio::task::{AbortHandle, JoinSet, spawn_blocking};
use tokio::time::timeout;

/// Commands that may be in progress at once: people and scripts, not load.
pub(crate) const CONNECTIONS_MAX: usize = 32;
/// The time for a whole request to arrive, and for an answer to be read.
const TRANSFER_WAIT: Duration = Duration::from_secs(5);
/// The time for an actor to answer: a durable write on a slow disk.
const ACTOR_WAIT: Duration = Duration::from_secs(15);
/// What any other user than the node's own and root is told.
const FOREIGN: &str = "mesh-node was started by another user. Run the command as that user.";

/// Who has asked, for the log.
pub(crate) const OWN_USER: &str = "a user of this computer";

/// What the driver is built from.
#[derive(Clone, Debug)]
pub struct ControlConfig {
    /// The bound socket: it outlives the driver's incarnations.
    pub socket: Arc<Socket>,
    /// The node's own network.
    pub network: NetworkId,
    /// What it cannot do by messages.
    pub duties: Arc<dyn Duties>,
}

const RESTARTS: &str = "Part of mesh-node is restarting. Try again in a moment.";
const NOT_HERE: &str = "This computer is not in that network, or part of mesh-node is restarting. \
                        Try again in a moment. `mesh-node status` lists the networks.";

const OWN_ACTOR: &str =
    "This actor cannot be restarted from here, because the console would lose its connection.";

type Waiting = Arc<Mutex<BTreeMap<QueryId, oneshot::Sender<Answer>>>>;

/// Counts over all incarnations of the driver: a late answer to an earlier one answers nobody.
static QUERIES: AtomicU64 = AtomicU64::new(0);

/// The driver.
#[derive(Debug)]
pub struct ControlSocket {
    handler: Handler,
    local: Option<LocalListener>,
    tasks: JoinSet<()>,
    /// The last question to each community's relay. One that has no answer yet is not repeated.
    readmissions: BTreeMap<NetworkId, AbortHandle>,
}

impl ControlSocket {
    /// A driver that listens once it is started.
    #[must_use]
    pub fn new(config: ControlConfig, port: Port) -> Self {
        let handler = Handler {
            config,
            port,
            waiting: Waiting::default(),
            joining: Joining::default(),
        };
        Self {
            handler,
            local: None,
            tasks: JoinSet::new(),
            readmissions: BTreeMap::new(),
        }
    }

    /// Has it answer the clients in this process too.
    #[must_use]
    pub fn with_local(mut self, listener: LocalListener) -> Self {
        self.local = Some(listener);
        self
    }

    fn spawn(&mut self, task: impl Future<Output = ()> + Send + 'static) -> AbortHandle {
        while self.tasks.try_join_next().is_some() {}
        self.tasks.spawn(self.handler.port.supervise(task))
    }

    fn readmit(&mut self, network: NetworkId) {
        let last = self.readmissions.get(&network);
        if last.is_none_or(AbortHandle::is_finished) {
            let task = self.spawn(self.handler.clone().readmit(network));
            self.readmissions.insert(network, task);
        }
    }

    fn listen(&mut self) -> Result<(), Failure> {
        let failed = |error: io::Error| Failure(lost(&error));
        let listener = self.handler.config.socket.listen().map_err(failed)?;
        self.spawn(self.handler.clone().accept(listener));
        if let Some(local) = self.local.take() {
            self.spawn(self.handler.clone().serve_local(local));
        }
        Ok(())
    }
}

impl Driver for ControlSocket {
    fn on_input(&mut self, input: StepInput) -> Result<(), Failure> {
        match input {
            StepInput::Signal(Signal::Started(_)) => self.listen()?,
            StepInput::Message(Message::Control(Command::Answer { query, answer })) => {
                self.handler.pass(query, *answer);
            }
            StepInput::Message(Message::Control(Command::Asked { ask, peer, request })) => {
                self.spawn(self.handler.clone().answer_peer(ask, peer, request));
            }
            StepInput::Message(Message::Control(Command::Readmit(network))) => {
                self.readmit(network);
            }
            StepInput::Message(Message::Control(Command::Measure)) => {
                let duties = Arc::clone(&self.handler.config.duties);
                self.spawn(async { drop(spawn_blocking(move || duties.measure()).await) });
            }
            StepInput::Message(Message::Control(Command::Changed {
                network,
                is_resumed,
                without_ticket,
                error,
            })) => {
                if is_resumed {
                    self.handler.log_resumed(network, error.as_ref());
                }
                self.handler.log_without_ticket(&without_ticket);
            }
            StepInput::Message(Message::Control(Command::Removed(name))) => {
                tracing::warn!(
                    "{name:?} was removed from the network: this computer does not know that \
                     invitation, so its folder must have been restored from an older copy. Anyone \
                     on the list of members can join again with `mesh-node network add`."
                );
            }
            StepInput::Signal(Signal::Returned { message, why }) => {
                if let Message::Library(library::Input::Request { query, .. }) = *message {
                    let error = Err(why.into());
                    self.handler.pass(query, Answer::Library(Box::new(error)));
                } else if let Message::Steward(steward::Input::Change(query, _)) = *message {
                    let busy = Box::new(Err(steward::Error::Busy));
                    self.handler.pass(query, Answer::Steward(busy));
                } else if let Some((query, why)) = unanswered(&message) {
                    let refused = Answer::Refused(Label::truncated(why));
                    self.handler.pass(query, refused);
                }
            }
            StepInput::Signal(Signal::Down { who, why, .. }) => self.handler.on_down(who, &why),
            StepInput::Message(_) | StepInput::Deadline => {}
        }
        Ok(())
    }
}

/// The query of a message that reached no actor, and why nobody answers it.
pub(crate) fn unanswered(message: &Message) -> Option<(QueryId, &'static str)> {
    if let Message::Roster(_, Roster::Admin { query, .. })
    | Message::GossipStore(_, Records::Admin { query, .. }) = message
    {
        return Some((*query, NOT_HERE));
    }
    if let Message::Transport(
        Transport::Ask { query, .. }
        | Transport::Fetch { query, .. }
        | Transport::Offer { query, .. },
    )
    | Message::Lender(messages::lender::Input::Admin { query, .. })
    | Message::Splitter(
        messages::splitter::Input::Helpers(query) | messages::splitter::Input::Group(query, _),
    )
    | Message::StageHost(messages::stage_host::Input::Loans(query))
    | Message::Observer(observer::Input::Query { query, .. }) = message
    {
        return Some((*query, RESTARTS));
    }
    None
}

#[derive(Clone, Debug)]
pub(crate) struct Handler {
    pub(crate) config: ControlConfig,
    pub(crate) port: Port,
    waiting: Waiting,
    pub(crate) joining: Joining,
}

impl Handler {
    /// Gives an actor's answer to the command that waits for it.
    fn pass(&self, query: QueryId, answer: Answer) {
        let waiter = self.waiting.locked().remove(&query);
        if let Some(waiter) = waiter {
            // A command that has given up needs no answer.
            let _ = waiter.send(answer);
        }
    }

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
        let body = timeout(TRANSFER_WAIT, receive(&mut stream)).await??;
        let is_stop = body.as_deref() == Ok(&STOP[size_of::<u32>()..]);
        let request = body.and_then(|it| {
            if is_stop {
                Ok(Request::Stop)
            } else {
                decode(&it)
            }
        });
        let response = match request {
            // Read all the same: a socket that is closed over unread bytes loses its answer.
            _ if !is_ours => Response::Refused(FOREIGN.to_owned()),
            Ok(request) => self.carry_out(request, OWN_USER).await,
            Err(error) => Response::Refused(error.to_string()),
        };
        let [head, piece] = match is_stop && response == Response::Done {
            true => [STOPPING.to_vec().into(), Vec::new().into()],
            false => response.into_chunks().map_err(io::Error::other)?,
        };
        timeout(TRANSFER_WAIT, stream.write_all_buf(&mut head.chain(piece))).await??;
        timeout(TRANSFER_WAIT, finish(&mut stream)).await?
    }

    /// Answers a request, and logs what changed by whom.
    pub(crate) async fn carry_out(&self, request: Request, who: &str) -> Response {
        let (_, in_words) = request.meaning();
        let response = self.answer(request).await;
        let is_refused = matches!(
            response,
            Err(_) | Ok(Response::Library(Err(_)) | Response::MembersChanged(Err(_)))
        );
        if let Some(what) = in_words.filter(|_| !is_refused) {
            tracing::info!(target: "node::console", "{who} {what}");
        }
        response.unwrap_or_else(Response::Refused)
    }

    /// The answer to a request, or a sentence on why it is refused.
    #[expect(clippy::too_many_lines, reason = "an arm for each request")]
    async fn answer(&self, request: Request) -> Result<Response, String> {
        let duties = &self.config.duties;
        match request {
            Request::Inspect(after) => self.inspect(after).await,
            Request::Roster { network, request } => self.admin(Some(network), request).await,
            Request::SaveUsage => self.save_usage().await,
            Request::Group(request) => self.group(request).await,
            Request::RulesInForce => self.rules_in_force().await,
            Request::ChangeRules(changes) => self.change_rules(changes).await,
            Request::Rename { computer, person } => {
                self.start_again(duties.rename(computer, person)?);
                Ok(Response::Done)
            }
            Request::GiveKey { network, node } => self.give_key(network, node).await,
            Request::TakeKey(key) => self.on_disk(move |it| it.take_key(&key)).await,
            Request::ExportState(number) => self.on_disk(move |it| it.export_state(number)).await,
            Request::Rewind { actor, recording } => self.rewind(&actor, recording),
            Request::Guests { valid_secs } => {
                let valid = Duration::from_secs(valid_secs);
                self.blocking(move |it| it.guests(valid)).await
            }
            Request::Manage(action) => {
                (self.blocking(move |it| it.manage(&action).map(Response::Managed))).await
            }
            Request::Depart(network) => {
                let depart = messages::catalog_publisher::Input::Depart;
                self.port.tell(Message::Publisher(network, depart));
                Ok(Response::Done)
            }
            Request::Restart { actor } => self.restart(actor),
            Request::Load { model, is_loaded } => self.load(model, is_loaded).await,
            Request::Library(request) => Ok(Response::Library(self.ask_library(request).await)),
            Request::ChangeMembers(change) => {
                Ok(Response::MembersChanged(self.change_members(change).await))
            }
            Request::Fetch { node, question } => self.fetch(node, question).await,
            Request::SharesFiles { network } => self.shares_files(network),
            Request::NetworksWith(it) => self.networks_with(&it),
            Request::AutoNetworks => self.config.duties.auto_networks().map(Response::Networks),
            Request::Conversations(what) => self.blocking(move |it| it.conversations(&what)).await,
            Request::Actor(name, message) => {
                duties.ask_actor(name, message).await.map(Response::Actor)
            }
            Request::StunNetworks => self.stun_networks().await,
            Request::Login => {
                self.blocking(|it| it.login_link().map(Response::Link))
                    .await
            }
            Request::Access => self.blocking(|it| it.access(None)).await,
            Request::RevokeAccess(id) => self.blocking(move |it| it.access(Some(&id))).await,
            Request::At { node, question } => self.ask_node(node, question).await,
            Request::Disconnect { network, peer } => self.disconnect(network, peer),
            Request::TicketNew {
                network,
                name,
                expires,
                controls,
            } => {
                let request = AdminRequest::TicketNew {
                    name: Label::truncated(&name),
                    expires,
                    controls,
                };
                self.admin(network, request).await
            }
            Request::TicketList { network } => self.admin(network, AdminRequest::TicketList).await,
            Request::TicketRevoke { network, ticket } => {
                let request = AdminRequest::TicketRevoke { ticket };
                self.admin(network, request).await
            }
            Request::Records { network, request } => {
                let network = network.unwrap_or(self.config.network);
                let (asker, request) = (Asker::Control, Box::new(request));
                let input = |query| Records::Admin {
                    query,
                    asker,
                    request,
                };
                self.ask(|query| Message::GossipStore(network, input(query)))
                    .await
            }
            Request::Join { ticket } => self.join(&ticket),
            Request::RelaysNew { relays } => {
                duties.add_relays(&relays);
                self.admin(None, AdminRequest::RelaysNew { relays }).await
            }
            Request::TicketCode { code, ticket } => {
                let offer = |query| Transport::Offer {
                    query,
                    code,
                    ticket,
                };
                self.ask(|query| Message::Transport(offer(query))).await
            }
            Request::Stop => {
                duties.stop();
                Ok(Response::Done)
            }
        }
    }

    /// Has the node do something that waits for a disk.
    async fn on_disk(
        &self,
        work: impl FnOnce(&dyn Duties) -> Result<(), String> + Send + 'static,
    ) -> Result<Response, String> {
        self.blocking(|it| work(it).map(|()| Response::Done)).await
    }

    /// The same for work that has an answer of its own.
    pub(crate) async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&dyn Duties) -> Result<T, String> + Send + 'static,
    ) -> Result<T, String> {
        let duties = Arc::clone(&self.config.duties);
        let done = spawn_blocking(move || work(&*duties)).await;
        done.map_err(|error| error.to_string())?
    }

    /// The key passes drivers alone: no machine, and so no recording, has it.
    async fn give_key(&self, network: NetworkId, node: NodeId) -> Result<Response, String> {
        let key = self.config.duties.key_of(network);
        let request =
            Request::TakeKey(key.ok_or("This computer does not have the network's key.")?);
        let question = Question::new(&request).map_err(|error| error.to_string())?;
        let answer = self.ask_node(node, question).await?;
        if let Response::Refused(why) = answer {
            return Err(why);
        }
        Ok(answer)
    }

    async fn fetch(&self, peer: NodeId, question: FileQuestion) -> Result<Response, String> {
        let fetch = |query| Transport::Fetch {
            query,
            peer,
            question,
        };
        self.ask(|query| Message::Transport(fetch(query))).await
    }

    fn shares_files(&self, network: Option<NetworkId>) -> Result<Response, String> {
        let network = network.unwrap_or(self.config.network);
        let shares = self.config.duties.shares_files(network);
        shares.map(Response::SharesFiles)
    }

    fn networks_with(&self, chosen: &Setting) -> Result<Response, String> {
        let networks = self.config.duties.networks_with(chosen);
        networks
            .map(Response::Networks)
            .map_err(|it| it.to_string())
    }

    pub(crate) async fn status(&self) -> Result<Response, String> {
        let asker = Asker::Control;
        self.ask(|query| Message::Observer(observer::Input::Query { query, asker }))
            .await
    }

    async fn inspect(&self, after: Option<Cursor>) -> Result<Response, String> {
        let (about, snapshot, after) = match (self.status().await?, after) {
            (Response::Status(about, snapshot), Some(after)) => (about, snapshot, after),
            (answer, _) => return Ok(answer),
        };
        let directory = self.port.directory();
        let activity = Activity {
            actors: directory.work(true),
            steps: directory.request_steps(after.steps),
            log: self.config.duties.log(after.lines),
        };
        Ok(Response::View(about, snapshot, Box::new(activity)))
    }

    fn disconnect(&self, network: NetworkId, peer: NodeId) -> Result<Response, String> {
        let session = Address::Session(network, peer);
        if self.port.directory().depth(session).is_none() {
            return Err("That computer is not connected.".to_owned());
        }
        let leave = peer_session::Input::Leave;
        let told = self.port.offer(Message::Session(network, peer, leave));
        told.map_err(|_| "The connection to that computer is busy. Try again.".to_owned())?;
        Ok(Response::Done)
    }

    fn restart(&self, actor: Address) -> Result<Response, String> {
        if actor == self.port.address() {
            return Err(OWN_ACTOR.to_owned());
        }
        if self.port.directory().kill(actor) {
            Ok(Response::Done)
        } else {
            Err(format!("The actor {actor} is not running."))
        }
    }

    /// Asks the roster of a network; none: of the node's own.
    async fn admin(
        &self,
        network: Option<NetworkId>,
        request: AdminRequest,
    ) -> Result<Response, String> {
        let network = network.unwrap_or(self.config.network);
        self.ask(|query| Message::Roster(network, Roster::Admin { query, request }))
            .await
    }

    pub(crate) async fn query(
        &self,
        message: impl FnOnce(QueryId) -> Message,
    ) -> Result<Answer, String> {
        let (sender, receiver) = oneshot::channel();
        let query = QueryId(QUERIES.fetch_add(1, Ordering::Relaxed) + 1);
        self.waiting.locked().insert(query, sender);
        self.port.tell(message(query));
        let answer = timeout(ACTOR_WAIT, receiver).await;
        self.waiting.locked().remove(&query);
        let Ok(Ok(answer)) = answer else {
            return Err(
                "mesh-node did not answer in time. Check whether the command took effect."
                    .to_owned(),
            );
        };
        Ok(answer)
    }

    pub(crate) async fn ask(
        &self,
        message: impl FnOnce(QueryId) -> Message,
    ) -> Result<Response, String> {
        Ok(match self.query(message).await? {
            Answer::Rules(_) => return Err("The lender gave an unexpected answer.".to_owned()),
            Answer::Downloads(_) => {
                return Err("The downloader gave an unexpected answer.".to_owned());
            }
            Answer::Helpers(_) => return Err("The splitter gave an unexpected answer.".to_owned()),
            Answer::Loans(_) => return Err("The stage host gave an unexpected answer.".to_owned()),
            Answer::Group(overview) => Response::Group(overview),
            Answer::Steward(answer) => Response::MembersChanged(*answer),
            Answer::Library(answer) => Response::Library(*answer),
            Answer::Snapshot(snapshot) => {
                Response::Status(self.config.duties.about(), Box::new(snapshot))
            }
            Answer::Ticket(text) => Response::Ticket(text),
            Answer::Tickets(rows) => Response::Tickets(rows),
            Answer::Shared(shared) => Response::Shared(shared),
            Answer::Done => Response::Done,
            Answer::Unsaved => Response::Unsaved,
            Answer::Offered(relays) => Response::Offered(relays),
            Answer::Changed => Response::Changed,
            Answer::Remote(answer) => response_of(&answer),
            Answer::File(answer) => Response::File(answer),
            Answer::Refused(why) => return Err(why.to_string()),
        })
    }
}

fn lost(error: &io::Error) -> String {
    format!("the control socket is lost: {error}")
}

/// The body of one whole request.
async fn receive(stream: &mut Stream) -> io::Result<Result<Vec<u8>, ProtocolError>> {
    let mut head = [0; 4];
    stream.read_exact(&mut head).await?;
    let len = match length(head, REQUEST_BYTES_MAX) {
        Ok(len) => len,
        Err(error) => return Ok(Err(error)),
    };
    let mut body = vec![0; len];
    stream.read_exact(&mut body).await?;
    Ok(Ok(body))
}
