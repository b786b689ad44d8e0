//! The driver: it runs a server on each listener, and passes on the events of requests.

use crate::actor_chats::ActorChats;
use crate::front::{Front, Side};
use crate::in_progress::{Event, Gate};
use crate::local::Published;
use crate::routes::Page;
use crate::socket::{Socket, gone, linger};
use crate::{api, visitor_ports};
use axum::{Extension, Router};
use host::{Driver, Port};
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use kernel::{Exit, Failure, ReturnReason, Signal, StepInput};
use messages::ports::control::Answer;
use messages::ports::gateway::Command;
use messages::{Address, Message, request_proxy};
use messages::{downloader, library};
use std::future::Future;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tower::Layer;

/// The HTTP server of one node, in one of its incarnations.
#[derive(Debug)]
pub struct HttpGateway {
    gate: Arc<Gate>,
    /// Dropped before `stopping`: a driver that dies stops accepting before its clients are told,
    /// so that a client that reconnects at once reaches the next incarnation.
    servers: JoinSet<()>,
    stopping: watch::Sender<bool>,
    chats: ActorChats,
    published: Option<Published>,
}

impl HttpGateway {
    /// A server on the sockets of `front`. It accepts once it is started.
    #[must_use]
    pub fn new(front: Front, page: Arc<dyn Page>, port: Port) -> Self {
        Self {
            gate: Arc::new(Gate::new(front, page, port)),
            stopping: watch::Sender::new(false),
            servers: JoinSet::new(),
            chats: ActorChats::default(),
            published: None,
        }
    }

    fn open(&mut self) -> Result<(), Failure> {
        self.published = Some(Published::new(&self.gate));
        for (side, listener) in self.gate.front.listeners().map_err(Failure)? {
            let listener = TcpListener::from_std(listener)
                .map_err(|error| Failure(format!("a listener cannot be used: {error}")))?;
            let (gate, stopping) = (Arc::clone(&self.gate), self.stopping.subscribe());
            self.servers.spawn(
                self.gate
                    .port
                    .supervise(run(gate, side, listener, stopping)),
            );
        }
        let (gate, stopping) = (&self.gate, &self.stopping);
        let serve = visitor_ports::serve(Arc::clone(gate), stopping.subscribe());
        let supervise = visitor_ports::supervise(Arc::clone(gate), stopping.subscribe());
        self.servers.spawn(gate.port.supervise(serve));
        self.servers.spawn(gate.port.supervise(supervise));
        Ok(())
    }

    fn signal(&mut self, signal: Signal) -> Result<(), Failure> {
        match signal {
            Signal::Started(_) => self.open()?,
            Signal::Down {
                who: Address::Proxy(request),
                why,
                ..
            } => {
                // This does nothing after the request's last event. Only a node that stops stops
                // requests.
                let lost = match why {
                    Exit::Stopped => request_proxy::Failure::Stopping,
                    Exit::Normal
                    | Exit::Failed(_)
                    | Exit::Panicked(_)
                    | Exit::Killed
                    | Exit::StartFailed(_)
                    | Exit::NoActor => request_proxy::Failure::Internal,
                };
                self.gate.last(request, Event::Failed(lost));
            }
            Signal::Down {
                who: Address::Lender,
                ..
            } => self.gate.on_lender_down(),
            Signal::Down {
                who: Address::App(actor),
                ..
            } => self.chats.cancel(actor, None),
            Signal::Returned { message, why } if message.to() == Address::Lender => {
                let is_busy = why == ReturnReason::Busy;
                self.gate.tabs.on_returned((*message).try_into()?, is_busy);
            }
            Signal::Returned { message, why } => self.on_returned(&message, why),
            Signal::Down { .. } => {}
        }
        Ok(())
    }

    /// Other messages need nothing. That a request is gone is also reported by its `Down`, and one
    /// that waits for the observer has a time limit.
    fn on_returned(&self, message: &Message, why: ReturnReason) {
        if let Message::Library(library::Input::Request { query, .. }) = message {
            let answer = Answer::Library(Box::new(Err(why.into())));
            self.gate.queries.answer(*query, answer);
        } else if let Message::Downloader(downloader::Input::Request(query, _)) = message {
            self.gate.queries.forget(*query);
        }
    }
}

impl Driver for HttpGateway {
    fn on_input(&mut self, input: StepInput) -> Result<(), Failure> {
        match input {
            StepInput::Message(Message::Gateway(Command::Chat(actor, id, chat))) => {
                self.chats.begin(&self.gate, (actor, id), chat);
            }
            StepInput::Message(Message::Gateway(Command::StreamChat(actor, id, chat))) => {
                self.chats.stream(&self.gate, (actor, id), chat);
            }
            StepInput::Message(Message::Gateway(Command::ContinueChat(actor, id))) => {
                self.chats.resume((actor, id));
            }
            StepInput::Message(Message::Gateway(Command::NarrowChat(actor, id, audience))) => {
                self.chats.narrow((actor, id), &audience);
            }
            StepInput::Message(Message::Gateway(Command::CancelChat(actor, id))) => {
                self.chats.cancel(actor, Some(id));
            }
            StepInput::Message(Message::Gateway(command)) => self.gate.command(command),
            StepInput::Message(other) => {
                tracing::warn!(to = %other.to(), "a message for another actor was dropped");
            }
            StepInput::Signal(signal) => self.signal(signal)?,
            StepInput::Deadline => {}
        }
        Ok(())
    }

    /// Closes the ports and lets open connections finish; each server limits its own wait.
    fn stop(&mut self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(async {
            self.stopping.send_replace(true);
            self.gate.front.close();
            while self.servers.join_next().await.is_some() {}
        })
    }
}

/// The wait after a failed accept: no file descriptor is left, and a retry frees none.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// How long a stop waits for answers that are being written.
const STOP_WAIT: Duration = Duration::from_secs(2);

/// Accepts connections until it is told to stop, then waits for the open ones. Beyond the limit of
/// connections the next ones wait in the socket's queue.
pub(crate) async fn run(
    gate: Arc<Gate>,
    side: Option<Side>,
    listener: TcpListener,
    mut stopping: watch::Receiver<bool>,
) {
    let limits = gate.front.config().limits;
    let (most, all) = match side {
        Some(Side::Console) => (limits.client_connections / 8, None),
        Some(_) | None => (limits.client_connections, Some(&gate.connections)),
    };
    let places = all.map_or_else(|| Arc::new(Semaphore::new(most)), Arc::clone);
    // Strangers can open connections, so the last ones are for the owner's own apps.
    let own_most = match side {
        None | Some(Side::Guests | Side::Phone) => limits.connections.min(most - most / 8),
        Some(_) => limits.connections,
    };
    let accept = async || {
        (
            Arc::clone(&places).acquire_owned().await,
            listener.accept().await,
        )
    };
    let service = match side {
        Some(side) => api::service(Arc::clone(&gate), side, false),
        None => crate::public::service(Arc::clone(&gate)),
    };
    let mut open = JoinSet::new();
    loop {
        let (place, accepted) = tokio::select! {
            biased;
            _ = stopping.wait_for(|stop| *stop) => break,
            Some(_) = open.join_next() => continue,
            accepted = accept(), if open.len() < own_most => accepted,
        };
        match accepted {
            Ok((_, SocketAddr::V4(client)))
                if matches!(side, Some(Side::Guests | Side::Phone))
                    && !gate.front.last_table().clients.may_connect(*client.ip()) =>
            {
                tracing::debug!(%client, "refused a connection from outside the local network");
            }
            Ok((stream, _)) => {
                // Idle connections must not take the last places.
                let left = (own_most - open.len()).min(places.available_permits());
                let kept = (left > own_most.min(most) / 4, place.ok());
                let (service, stopping) = (service.clone(), stopping.clone());
                let served = connection(Arc::clone(&gate), service, (stream, kept), stopping);
                // Unboxed, the supervising future would reserve its two kilobytes twice.
                open.spawn(gate.port.supervise(Box::pin(served)));
            }
            Err(error) => {
                tracing::warn!(%error, "a connection could not be accepted");
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
    drop(listener);
    let ended = async { while open.join_next().await.is_some() {} };
    if timeout(STOP_WAIT, ended).await.is_err() {
        tracing::info!(
            "connections were cut, because they were still open when the node had to stop"
        );
    }
}

async fn connection(
    gate: Arc<Gate>,
    service: Router,
    (stream, (is_kept_alive, _place)): (TcpStream, (bool, Option<OwnedSemaphorePermit>)),
    mut stopping: watch::Receiver<bool>,
) {
    // Small events must not wait for each other. A socket without this option is only slower.
    let _ = stream.set_nodelay(true);
    let limits = gate.front.config().limits;
    let stream = Arc::new(stream);
    let socket = Socket::new(Arc::clone(&stream), Arc::clone(&gate));
    let service = Extension(crate::guard::IsLocal::of(&stream)).layer(service);
    let serving = http1::Builder::new()
        .timer(TokioTimer::new())
        .keep_alive(is_kept_alive)
        .header_read_timeout(limits.head_time)
        .max_buf_size(limits.head_bytes)
        .serve_connection(TokioIo::new(socket), TowerToHyperService::new(service));
    // An error comes from the client: it left, or does not speak HTTP. Neither is worth a log line.
    let served = async {
        let mut serving = pin!(serving);
        tokio::select! {
            biased;
            _ = serving.as_mut() => return,
            _ = stopping.wait_for(|stop| *stop) => serving.as_mut().graceful_shutdown(),
        }
        let _ = serving.await;
    };
    tokio::select! {
        biased;
        () = served => linger(&stream).await,
        () = gone(&stream) => {}
    }
}
