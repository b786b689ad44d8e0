//! Connections between the owner of a split model and its helpers. Each has one stream, and ends
//! with the last session of the two nodes.

use crate::admin::{NOT_CONNECTED, why_not};
use crate::endpoint::PATH_SILENCE;
use crate::shared::{Shared, code};
use host::Locked;
use iroh::EndpointId;
use iroh::endpoint::{
    ConnectOptions, Connection, QuicTransportConfig, RecvStream, SendStream, VarInt,
};
use messages::ports::stage_link::{self, Command, End, Event, Link, UNSENT_MAX};
use messages::wire::stage::{FRAME_BYTES_MAX, STAGE_ALPN, ToHelper, encode};
use messages::{Message, NodeId, Token, splitter, stage_host, wire};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::{sleep, timeout};

/// The connections of this node for stages.
#[derive(Debug, Default)]
pub(crate) struct Stages {
    /// Those that their actors have not closed.
    links: Mutex<BTreeMap<Link, Handle>>,
    /// The peer of each connection. Its task holds that while it lasts.
    open: Mutex<Vec<Weak<NodeId>>>,
}

/// Dropping it closes the connection.
#[derive(Debug)]
struct Handle {
    batches: mpsc::Sender<Vec<u8>>,
    window: Arc<Semaphore>,
    _held: oneshot::Sender<()>,
}

/// What the task of a connection holds.
struct Carried {
    link: Link,
    peer: Arc<NodeId>,
    batches: mpsc::Receiver<Vec<u8>>,
    /// A permit for each frame that the actor takes now.
    window: Arc<Semaphore>,
    /// Ends once the handle is dropped.
    handle: oneshot::Receiver<()>,
}

/// Numbers the connections of owners over all incarnations, in the order of their arrival.
static ACCEPTED: AtomicU64 = AtomicU64::new(0);

impl Stages {
    /// Whether there is no connection.
    pub(crate) fn are_idle(&self) -> bool {
        self.open.locked().iter().all(|it| it.strong_count() == 0)
    }

    /// Counts a connection for as long as the result is held, if there is room for it.
    fn begin(&self, link: Link, peer: NodeId) -> Option<Carried> {
        let mut open = self.open.locked();
        open.retain(|it| it.strong_count() > 0);
        let peers = open.iter().filter_map(Weak::upgrade);
        if peers.filter(|it| **it == peer).count() >= PER_PEER_MAX || open.len() >= ALL_MAX {
            return None;
        }
        let (peer, window) = (Arc::new(peer), Arc::new(Semaphore::new(stage_link::WINDOW)));
        open.push(Arc::downgrade(&peer));
        let (sender, batches) = mpsc::channel(UNSENT_MAX);
        let (held, handle) = oneshot::channel();
        let own = Handle {
            batches: sender,
            window: Arc::clone(&window),
            _held: held,
        };
        self.links.locked().insert(link, own);
        Some(Carried {
            link,
            peer,
            batches,
            window,
            handle,
        })
    }
}

impl Shared {
    pub(crate) fn stage_command(self: &Arc<Self>, command: Command) {
        match command {
            Command::Connect(token, peer) => {
                let link = Link(End::Owner, token);
                match self.stages.begin(link, peer) {
                    Some(carried) => self.spawn(Arc::clone(self).own_stage(carried)),
                    None => self.port.tell(link.closed(TOO_MANY)),
                }
            }
            Command::ToHelper(token, frames) => {
                self.queue(Link(End::Owner, token), encode(&frames))
            }
            Command::ToOwner(token, frames) => {
                self.queue(Link(End::Helper, token), encode(&frames))
            }
            Command::Read(link) => {
                if let Some(handle) = self.stages.links.locked().get(&link) {
                    handle.window.add_permits(1);
                }
            }
            Command::Close(link) => drop(self.stages.links.locked().remove(&link)),
            Command::Reset(end) => {
                let links = Vec::from_iter(self.stages.links.locked().keys().copied());
                for link in links.into_iter().filter(|link| link.0 == end) {
                    self.lose_stage(link, ENDED);
                }
            }
        }
    }

    fn queue(&self, link: Link, batch: Vec<u8>) {
        let sender = (self.stages.links.locked().get(&link)).map(|it| it.batches.clone());
        if let Some(Err(mpsc::error::TrySendError::Full(_))) = sender.map(|it| it.try_send(batch)) {
            self.lose_stage(link, NOT_READING);
        }
    }

    /// Closes a connection, and tells its actor unless that has closed it.
    pub(crate) fn lose_stage(&self, link: Link, why: &str) {
        let handle = self.stages.links.locked().remove(&link);
        if handle.is_some() {
            self.port.tell(link.closed(why));
        }
    }

    async fn own_stage(self: Arc<Self>, mut carried: Carried) {
        let connected = tokio::select! {
            connected = self.connect_stage(*carried.peer) => connected,
            _ = &mut carried.handle => return,
        };
        match connected {
            Ok((conn, send, receive)) => self.carry_stage(&conn, send, receive, carried).await,
            Err(why) => self.lose_stage(carried.link, why),
        }
    }

    async fn connect_stage(
        &self,
        peer: NodeId,
    ) -> Result<(Connection, SendStream, RecvStream), &'static str> {
        if !self.links().admits_anywhere(peer) {
            return Err(NOT_CONNECTED);
        }
        let id = EndpointId::from_bytes(&peer.0).map_err(|_| UNREACHED)?;
        let config = QuicTransportConfig::builder()
            .keep_alive_interval(self.config.keep_alive)
            .default_path_keep_alive_interval(self.config.keep_alive)
            .default_path_max_idle_timeout(PATH_SILENCE)
            .max_concurrent_bidi_streams(VarInt::from_u32(0))
            .max_concurrent_uni_streams(VarInt::from_u32(0))
            .stream_receive_window(WINDOW)
            .datagram_receive_buffer_size(None)
            .build();
        let options = ConnectOptions::new().with_transport_config(config);
        let endpoint = self.endpoint.wait().await;
        // A connected peer has a known path: nobody is looked for.
        let connecting = endpoint.connect_with_opts(id, STAGE_ALPN, options).await;
        let connecting = connecting.map_err(|_| UNREACHED)?;
        let conn = self.handshake_with(peer, connecting).await;
        let conn = conn.map_err(|error| why_not(&error.into()))?;
        let (send, receive) = conn.open_bi().await.map_err(|_| UNREACHED)?;
        Ok((conn, send, receive))
    }

    /// Hands the connection of a member to the stage host.
    pub(crate) async fn host_stage(self: Arc<Self>, conn: Connection) {
        let peer = NodeId(*conn.remote_id().as_bytes());
        let networks = self.links().that_admit(peer);
        let link = Token(ACCEPTED.fetch_add(1, Ordering::Relaxed));
        let carried =
            (!networks.is_empty()).then(|| self.stages.begin(Link(End::Helper, link), peer));
        let Some(carried) = carried.flatten() else {
            return conn.close(code::UNAUTHENTICATED, b"not for you, or not now");
        };
        conn.set_receive_window(WINDOW);
        let stream = timeout(STREAM_WAIT, conn.accept_bi()).await;
        let Ok(Ok((send, receive))) = stream else {
            self.stages.links.locked().remove(&carried.link);
            return conn.close(code::OVER, b"over");
        };
        self.port
            .tell(Message::StageHost(stage_host::Input::Accepted {
                link,
                peer,
                networks,
            }));
        self.carry_stage(&conn, send, receive, carried).await;
    }

    /// Carries frames until either end closes, or the last session with the peer ends.
    async fn carry_stage(
        &self,
        conn: &Connection,
        send: SendStream,
        receive: RecvStream,
        it: Carried,
    ) {
        let (link, peer) = (it.link, *it.peer);
        let closed_by_actor = async {
            let _ = it.handle.await;
            // A helper's last frame says why it ends. An owner's end frees memory, so it is urgent.
            if link.0 == End::Helper {
                sleep(STREAM_WAIT).await;
            }
        };
        let why = tokio::select! {
            why = self.read_stage(link, conn, receive, &it.window) => why,
            () = self.write_stage(link, send, it.batches) => ENDED,
            () = closed_by_actor => ENDED,
            () = self.parted(peer) => ENDED,
        };
        conn.close(code::OVER, b"over");
        self.lose_stage(link, why);
    }

    /// Returns why it has ended.
    async fn read_stage(
        &self,
        Link(end, link): Link,
        conn: &Connection,
        mut stream: RecvStream,
        window: &Semaphore,
    ) -> &'static str {
        loop {
            tokio::select! {
                biased;
                Ok(permit) = window.acquire() => permit.forget(),
                // An owner's actor is never slow, and must get the helper's last frame.
                _ = conn.closed(), if end == End::Helper => return ENDED,
            }
            let body = match read_body(&mut stream).await {
                Ok(body) => body,
                Err(why) => return why,
            };
            let message = match end {
                End::Owner => wire::read_body(&body)
                    .map(|it| Message::Splitter(splitter::Input::Link(link, Event::Frame(it)))),
                End::Helper => {
                    let frame = wire::read_body(&body).unwrap_or(ToHelper::Unknown);
                    Some(Message::StageHost(stage_host::Input::Link(
                        link,
                        Event::Frame(frame),
                    )))
                }
            };
            match message {
                Some(message) => self.port.tell(message),
                None => return MALFORMED,
            }
        }
    }

    /// Returns once the actor has closed the connection, and the peer has all frames; or once an
    /// owner has stopped reading.
    async fn write_stage(
        &self,
        Link(end, link): Link,
        mut stream: SendStream,
        mut batches: mpsc::Receiver<Vec<u8>>,
    ) {
        while let Some(batch) = batches.recv().await {
            for piece in batch.chunks(FRAME_BYTES_MAX) {
                // A helper's slow disk holds its owner up, but an owner always reads.
                let wait = if end == End::Helper {
                    OWNER_READS
                } else {
                    Duration::MAX
                };
                match timeout(wait, stream.write_all(piece)).await {
                    Ok(Ok(())) => {}
                    // The reader ends too, after the peer's last frame.
                    Ok(Err(_)) => return std::future::pending().await,
                    Err(_) => return,
                }
            }
            if !batches.is_closed() {
                self.port.tell(match end {
                    End::Owner => Message::Splitter(splitter::Input::Link(link, Event::Sent)),
                    End::Helper => Message::StageHost(stage_host::Input::Link(link, Event::Sent)),
                });
            }
        }
        if stream.finish().is_ok() {
            let _ = stream.stopped().await;
        }
    }
}

async fn read_body(stream: &mut RecvStream) -> Result<Vec<u8>, &'static str> {
    let length = stream.read_u32_le().await.map_err(|_| ENDED)? as usize;
    if length > FRAME_BYTES_MAX {
        return Err(MALFORMED);
    }
    let mut body = vec![0; length];
    stream.read_exact(&mut body).await.map_err(|_| ENDED)?;
    Ok(body)
}

/// Bytes on their way: 200 Mbit/s over a round trip of 30 ms. QUIC's library ends a connection on
/// which more than 1,024 packets of a stream are unread, so the window must be smaller.
pub(crate) const WINDOW: VarInt = VarInt::from_u32(768 << 10);
pub(crate) const ENDED: &str = "the connection has ended";
const UNREACHED: &str = "that computer cannot be reached right now";
const TOO_MANY: &str = "this computer has too many connections for split models";
const NOT_READING: &str = "it has stopped reading data";
const MALFORMED: &str = "it sent a frame that this version of mesh-node does not understand";
/// How long the first or the last bytes of a stream take.
const STREAM_WAIT: Duration = Duration::from_secs(3);
/// How long an owner may take for one frame. It has given its helper up long before.
const OWNER_READS: Duration = Duration::from_secs(15);
/// Connections with one peer: a few models in each direction, and old ones whose end is not known.
const PER_PEER_MAX: usize = 8;
/// Connections with all peers. Each may have a window in memory.
const ALL_MAX: usize = 32;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_peer_and_all_together_have_few_connections() {
        let (stages, link) = (Stages::default(), Link(End::Owner, Token(0)));
        let begin = |peer: usize| stages.begin(link, NodeId([u8::try_from(peer).unwrap(); 32]));
        let own: Vec<_> = (0..ALL_MAX).filter_map(|_| begin(0)).collect();
        let others: Vec<_> = (1..ALL_MAX).filter_map(begin).collect();
        assert_eq!((own.len(), others.len()), (PER_PEER_MAX, 24));
        assert!(!stages.are_idle());
        drop((own, others));
        assert!(stages.are_idle() && begin(0).is_some());
    }
}
