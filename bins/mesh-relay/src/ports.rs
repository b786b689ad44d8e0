//! The relay's ports: packets at TCP, address discovery at UDP, and once more at the port after it.

use crate::admission::Admission;
use crate::front;
use crate::home::Certificate;
use crate::nostr_server::{Asked, NostrServer};
use crate::tls::Tls;
use anyhow::{Context, Error, Result, anyhow, bail};
use axum::http::HeaderMap;
use iroh_relay::KeyCache;
use iroh_relay::server::http_server::Handlers;
use iroh_relay::server::{
    ClientRateLimit, DynAccessControl, QuicConfig, RelayService, Server, ServerConfig,
};
use messages::SecondPort;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::num::NonZeroU32;
use std::sync::Arc;
use tokio::sync::mpsc::Receiver;
use tokio::task::JoinSet;

/// What one node may send: enough for hundreds of answers at once. A relay's uplink is shared.
const BYTES_PER_SECOND: NonZeroU32 = NonZeroU32::new(4 << 20).unwrap();
/// Nodes whose keys stay checked: those that may be connected at once, and some more.
const KEYS_MAX: usize = 16_384;
/// The tries to find a port that is free for TCP and UDP.
const PORT_TRIES: u32 = 20;

/// The open ports, and what serves them.
pub(crate) struct Ports {
    /// Where nodes and programs connect.
    pub(crate) at: SocketAddr,
    relay: RelayService,
    discovery: Server,
    second: Option<Server>,
    community: front::Community,
    tasks: JoinSet<()>,
}

impl Ports {
    /// Listens. Port 0 is for tests: packets and address discovery then share the port that is
    /// chosen.
    pub(crate) async fn open(
        listen: SocketAddr,
        tls: Tls,
        own: Certificate,
        metrics: Option<SocketAddr>,
        admission: &Arc<Admission>,
    ) -> Result<Self> {
        let at = match listen.port() {
            0 => free(listen)?,
            _ => listen,
        };
        let listener = tokio::net::TcpListener::bind(at).await;
        let listener = listener.with_context(|| format!("the relay cannot listen at {at}"))?;
        let discovery = address_discovery(at, tls.config(), metrics).await?;
        let access = Arc::clone(admission) as Arc<dyn DynAccessControl>;
        let relay = RelayService::new(
            Handlers::default(),
            HeaderMap::new(),
            Some(ClientRateLimit::new(BYTES_PER_SECOND)),
            KeyCache::new(KEYS_MAX),
            access,
            Arc::clone(&discovery.metrics().server),
        );
        let _ = admission.service.set(relay.clone());
        let community = front::Community::default();
        let mut tasks = JoinSet::new();
        tasks.spawn(front::serve(
            listener,
            Arc::new(tls),
            relay.clone(),
            Arc::clone(&community),
        ));
        let second = second_port(own, at).await;
        match second.as_ref().map(Server::quic_addr) {
            Ok(Some(second)) => {
                let _ = admission.second_port.set(SecondPort(second.port()));
            }
            Ok(None) => {}
            Err(why) => tracing::warn!(
                "the second discovery port cannot be opened, so nodes cannot detect a symmetric \
                 NAT: {why:#}"
            ),
        }
        Ok(Self {
            at,
            relay,
            discovery,
            second: second.ok(),
            community,
            tasks,
        })
    }

    /// Lets programs of Nostr read about the community.
    pub(crate) fn serve_programs(&mut self, server: NostrServer, changes: Receiver<Asked>) {
        self.tasks.spawn(server.clone().run(changes));
        let _ = self.community.set(server);
    }

    /// Waits until a part ends by itself, which none should.
    pub(crate) async fn ended(&mut self) -> Error {
        tokio::select! {
            ended = self.discovery.join() => anyhow!("address discovery ended: {ended:?}"),
            Some(ended) = self.tasks.join_next() => anyhow!("the relay ended: {ended:?}"),
        }
    }

    pub(crate) async fn close(self) -> Result<()> {
        self.relay.shutdown().await;
        if let Some(second) = self.second {
            let _ = second.shutdown().await;
        }
        let closed = self.discovery.shutdown().await;
        closed.map_err(|why| anyhow!("{why:#}"))
    }
}

/// Tells nodes their public address, at the UDP port of the relay's number. It has the metrics too.
async fn address_discovery(
    at: SocketAddr,
    tls: rustls::ServerConfig,
    metrics: Option<SocketAddr>,
) -> Result<Server> {
    let mut quic = QuicConfig::new(at);
    quic.server_config = Some(tls);
    let mut config = ServerConfig::default();
    config.quic = Some(quic);
    config.metrics_addr = metrics;
    let server = Server::spawn(config).await;
    server.map_err(|why| anyhow!("the relay cannot listen at {at}: {why:#}"))
}

/// Starts address discovery at the UDP port after the relay's: a symmetric NAT gives a node
/// another address on the way there. It proves nothing to a node, so any certificate will do.
async fn second_port(own: Certificate, relay: SocketAddr) -> Result<Server> {
    let port = relay
        .port()
        .checked_add(1)
        .context("the relay has the highest port, and needs the next one too")?;
    let at = SocketAddr::new(relay.ip(), port);
    let tls = Tls::fixed(own)?.config();
    let server = address_discovery(at, tls, None).await;
    server.with_context(|| format!("UDP port {port}"))
}

/// An address whose port is free for TCP and UDP.
fn free(listen: SocketAddr) -> Result<SocketAddr> {
    for _ in 0..PORT_TRIES {
        let udp = UdpSocket::bind(listen)?;
        let at = udp.local_addr()?;
        if TcpListener::bind(at).is_ok() {
            return Ok(at);
        }
    }
    bail!("no port is free at {listen}")
}
