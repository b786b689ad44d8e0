//! What the driver and its tasks share, and what survives a restart.

use crate::IrohConfig;
use crate::admin::Consoles;
use crate::codes::Codes;
use crate::files::Files;
use crate::links::{End, LINKS_MAX, Links};
use crate::relays::Relays;
use crate::symmetric_nat::Router;
use host::{Locked, Port};
use iroh::endpoint::{Connection, ConnectionError, VarInt};
use iroh::{Endpoint, SecretKey};
use messages::ports::control::{self, Answer};
use messages::{LinkId, Message, Mono, NetworkId, NodeId, QueryId, peer_session, roster};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use tokio::sync::SetOnce;
use tokio::task::JoinSet;

/// The driver's state. Its locks are held for one step, never across an await.
pub(crate) struct Shared {
    pub(crate) config: IrohConfig,
    pub(crate) port: Port,
    pub(crate) me: NodeId,
    pub(crate) endpoint: SetOnce<Endpoint>,
    pub(crate) relays: Relays,
    pub(crate) router: Router,
    pub(crate) codes: Codes,
    pub(crate) consoles: Consoles,
    pub(crate) files: Files,
    pub(crate) caches: crate::caches::Caches,
    pub(crate) stages: crate::stages::Stages,
    pub(crate) actor_streams: crate::actors::ActorStreams,
    /// The budget of all peers' jobs for their files, in KiB.
    pub(crate) media: Arc<tokio::sync::Semaphore>,
    /// Whether the owner lends nothing, as the lender has last announced.
    pub(crate) is_held: std::sync::atomic::AtomicBool,
    /// The router's public address, as the locator has last announced it.
    pub(crate) outside: tokio::sync::watch::Sender<Option<std::net::Ipv4Addr>>,
    links: Mutex<Links>,
    tasks: Mutex<JoinSet<()>>,
}

impl Shared {
    pub(crate) fn new(config: IrohConfig, port: Port) -> Arc<Self> {
        let me = SecretKey::from_bytes(&config.secret_key).public();
        let links = Mutex::new(Links::new(port.incarnation().n));
        let tasks = Mutex::new(JoinSet::new());
        let media = Arc::new(tokio::sync::Semaphore::new(config.media_bytes / 1024));
        Arc::new(Self {
            config,
            port,
            me: NodeId(*me.as_bytes()),
            endpoint: SetOnce::new(),
            relays: Relays::default(),
            router: Router::default(),
            codes: Codes::default(),
            consoles: Consoles::default(),
            files: Files::default(),
            caches: crate::caches::Caches::default(),
            stages: crate::stages::Stages::default(),
            actor_streams: crate::actors::ActorStreams::default(),
            media,
            is_held: false.into(),
            outside: tokio::sync::watch::Sender::new(None),
            links,
            tasks,
        })
    }

    /// The links. Messages are sent while the lock is held, so that their order is the order of
    /// events. Their receivers never call anything that takes the lock.
    pub(crate) fn links(&self) -> MutexGuard<'_, Links> {
        self.links.locked()
    }

    /// Runs a task until it ends or the driver is dropped.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let mut tasks = self.tasks.locked();
        while tasks.try_join_next().is_some() {}
        tasks.spawn(self.port.supervise(task));
    }

    pub(crate) fn abort(&self) {
        self.tasks.locked().abort_all();
    }

    pub(crate) fn counts(&self) -> &Counts {
        &self.config.saved.counts
    }

    pub(crate) fn tell_roster(&self, network: NetworkId, input: roster::Input) {
        self.port.tell(Message::Roster(network, input));
    }

    pub(crate) fn tell_session(
        &self,
        network: NetworkId,
        peer: NodeId,
        input: peer_session::Input,
    ) {
        self.port.tell(Message::Session(network, peer, input));
    }

    pub(crate) fn tell_control(&self, query: QueryId, answer: Answer) {
        let answer = Box::new(answer);
        let answer = control::Command::Answer { query, answer };
        self.port.tell(Message::Control(answer));
    }

    pub(crate) fn tell_link_down(&self, end: End, why: peer_session::LinkLoss) {
        let link = end.link;
        let down = peer_session::Input::LinkDown { link, why };
        self.tell_session(end.network, end.peer, down);
    }
}

/// The state that survives a restart of the driver within one boot. The configuration holds it, and
/// all incarnations of one node's transport share it.
#[derive(Debug, Default)]
pub struct SavedState {
    /// The addresses that the first incarnation bound. Later ones listen there too, because peers
    /// know them.
    pub(crate) bound: OnceLock<Vec<SocketAddr>>,
    /// The peers of recent links: a session may still send on such a link.
    peers: Mutex<BTreeMap<LinkId, NodeId>>,
    /// When an incarnation last ended to use a relay that was back.
    pub(crate) restarted: Mutex<Option<Mono>>,
    pub(crate) counts: Counts,
}

/// Counts what was rejected, by the reasons that the log gives. Every rejection of an
/// unauthenticated peer is counted here.
#[derive(Debug, Default)]
pub(crate) struct Counts {
    pub(crate) no_room: Count,
    pub(crate) handshakes: Count,
    pub(crate) prefaces: Count,
    pub(crate) tags: Count,
    pub(crate) early_streams: Count,
    pub(crate) unauthenticated: Count,
    pub(crate) jobs: Count,
    pub(crate) unread_jobs: Count,
}

/// A number that only grows.
#[derive(Debug, Default)]
pub(crate) struct Count(AtomicU64);

impl Count {
    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    pub(crate) fn add_one(&self) {
        self.add(1);
    }

    pub(crate) fn add(&self, more: u64) {
        self.0.fetch_add(more, Ordering::Relaxed);
    }
}

impl SavedState {
    pub(crate) fn remember_peer(&self, link: LinkId, peer: NodeId) {
        let mut peers = self.peers.locked();
        peers.insert(link, peer);
        if peers.len() > PEERS_MAX {
            peers.pop_first();
        }
    }

    pub(crate) fn peer_of(&self, link: LinkId) -> Option<NodeId> {
        self.peers.locked().get(&link).copied()
    }
}

/// Twice the links that can be up at once: a link is asked for only shortly after it ended.
const PEERS_MAX: usize = 2 * LINKS_MAX;

/// Whether the other end refused this node what it gives to others.
pub(crate) fn is_refused(conn: &Connection) -> bool {
    matches!(conn.close_reason(), Some(ConnectionError::ApplicationClosed(why))
        if why.error_code == code::UNAUTHENTICATED)
}

/// The codes with which streams are reset and links are closed.
pub(crate) mod code {
    use super::VarInt;

    /// The session, or the transport's incarnation, is over.
    pub(crate) const OVER: VarInt = VarInt::from_u32(0);
    pub(crate) const CANCELLED: VarInt = VarInt::from_u32(1);
    /// An unauthenticated peer asks for what members get.
    pub(crate) const UNAUTHENTICATED: VarInt = VarInt::from_u32(2);
    /// The bytes are malformed.
    pub(crate) const BAD: VarInt = VarInt::from_u32(3);
    /// The other end read or sent nothing for too long.
    pub(crate) const STALLED: VarInt = VarInt::from_u32(4);
    /// What served the stream or the link is gone.
    pub(crate) const LOST: VarInt = VarInt::from_u32(5);
}
