//! Connections between the owner of a split model and its helper. Each has one stream, and ends
//! with the last session of the two nodes.

use crate::admin::{NOT_CONNECTED, why_not};
use crate::endpoint::PATH_SILENCE;
use crate::shared::{Shared, code};
use host::Locked;
use iroh::EndpointId;
use iroh::endpoint::{ConnectOptions, Connection, QuicTransportConfig, VarInt};
use messages::wire::stage::STAGE_ALPN;
use messages::{NetworkId, NodeId};
use std::fmt;
use std::pin::Pin;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;

/// Both directions of a stream. Dropping them ends its connection.
pub type StageLink = (
    Box<dyn AsyncRead + Send + Unpin>,
    Box<dyn AsyncWrite + Send + Unpin>,
);

/// Computes parts of the models of members.
pub trait StageHost: fmt::Debug + Send + Sync {
    /// Serves a peer that these networks have admitted, for as long as both want it.
    fn serve(
        self: Arc<Self>,
        peer: NodeId,
        networks: Vec<NetworkId>,
        link: StageLink,
    ) -> Pin<Box<dyn Future<Output = ()> + Send>>;
}

/// The stages of a node's transport. It outlives the transport's incarnations.
#[derive(Debug, Default)]
pub struct Stages {
    transport: Mutex<Weak<Shared>>,
    /// The peer of each connection in either direction. A task holds each while it lasts.
    open: Mutex<Vec<Weak<NodeId>>>,
}

impl Stages {
    /// Opens a stream to a peer that has a session with this node.
    ///
    /// # Errors
    /// A sentence about that node.
    pub async fn connect(&self, peer: NodeId) -> Result<StageLink, &'static str> {
        let shared = self.transport.locked().upgrade();
        let shared = shared.filter(|it| it.links().admits_anywhere(peer));
        let shared = shared.ok_or(NOT_CONNECTED)?;
        let place = self.begin(peer).ok_or(UNREACHED)?;
        let id = EndpointId::from_bytes(&peer.0).map_err(|_| UNREACHED)?;
        let config = QuicTransportConfig::builder()
            .keep_alive_interval(shared.config.keep_alive)
            .default_path_keep_alive_interval(shared.config.keep_alive)
            .default_path_max_idle_timeout(PATH_SILENCE)
            .max_concurrent_bidi_streams(VarInt::from_u32(0))
            .max_concurrent_uni_streams(VarInt::from_u32(0))
            .stream_receive_window(WINDOW)
            .datagram_receive_buffer_size(None)
            .build();
        let options = ConnectOptions::new().with_transport_config(config);
        let endpoint = shared.endpoint.wait().await;
        // A connected peer has a known path: nobody is looked for.
        let connecting = endpoint.connect_with_opts(id, STAGE_ALPN, options).await;
        let conn = connecting.map_err(|_| UNREACHED)?.await;
        let conn = conn.map_err(|error| why_not(&error.into()))?;
        let (send, receive) = conn.open_bi().await.map_err(|_| UNREACHED)?;
        let watching = Arc::clone(&shared);
        shared.spawn(async move {
            tokio::select! {
                () = watching.parted(*place) => conn.close(code::OVER, b"over"),
                _ = conn.closed() => {}
            }
        });
        Ok((Box::new(receive), Box::new(send)))
    }

    pub(crate) fn attach(&self, transport: &Arc<Shared>) {
        *self.transport.locked() = Arc::downgrade(transport);
    }

    /// Whether there is no connection.
    pub(crate) fn are_idle(&self) -> bool {
        self.open.locked().iter().all(|it| it.strong_count() == 0)
    }

    /// Counts a connection for as long as the result is held, if there is room for it.
    fn begin(&self, peer: NodeId) -> Option<Arc<NodeId>> {
        let mut open = self.open.locked();
        open.retain(|it| it.strong_count() > 0);
        let peers = open.iter().filter_map(Weak::upgrade);
        let own = peers.filter(|it| **it == peer).count();
        (own < PER_PEER_MAX && open.len() < ALL_MAX).then(|| {
            let place = Arc::new(peer);
            open.push(Arc::downgrade(&place));
            place
        })
    }
}

impl Shared {
    /// Hands the stream of a member to the host, until the last session with that member ends.
    pub(crate) async fn host_stage(self: Arc<Self>, conn: Connection) {
        let peer = NodeId(*conn.remote_id().as_bytes());
        let networks = self.links().that_admit(peer);
        let host = self.config.stage_host.clone();
        let host = host.filter(|_| !networks.is_empty());
        let admitted = host.and_then(|host| Some((host, self.config.stages.begin(peer)?)));
        let Some((host, _place)) = admitted else {
            return conn.close(code::UNAUTHENTICATED, b"not for you, or not now");
        };
        conn.set_receive_window(WINDOW);
        let served = async {
            if let Ok(Ok((send, receive))) = timeout(STREAM_WAIT, conn.accept_bi()).await {
                let stopped = send.stopped();
                let link: StageLink = (Box::new(receive), Box::new(send));
                host.serve(peer, networks, link).await;
                // The last frame says why it has ended.
                let _ = timeout(STREAM_WAIT, stopped).await;
            }
        };
        tokio::select! {
            () = served => {}
            () = self.parted(peer) => {}
        }
        conn.close(code::OVER, b"over");
    }
}

/// Bytes on their way: 200 Mbit/s over a round trip of 30 ms. QUIC's library ends a connection on
/// which more than 1,024 packets of a stream are unread, so the window must be smaller.
pub(crate) const WINDOW: VarInt = VarInt::from_u32(768 << 10);
const UNREACHED: &str = "that node cannot be reached at the moment";
/// How long the first or the last bytes of a stream take.
const STREAM_WAIT: Duration = Duration::from_secs(3);
/// Connections with one peer: a few models in each direction, and old ones whose end is not known.
const PER_PEER_MAX: usize = 8;
/// Connections with all peers. Each may have a window in memory.
const ALL_MAX: usize = 32;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_peer_and_all_together_have_few_connections() {
        let stages = Stages::default();
        let begin = |peer: usize| stages.begin(NodeId([u8::try_from(peer).unwrap(); 32]));
        let own: Vec<_> = (0..ALL_MAX).filter_map(|_| begin(0)).collect();
        let others: Vec<_> = (1..ALL_MAX).filter_map(begin).collect();
        assert_eq!((own.len(), others.len()), (PER_PEER_MAX, 24));
        assert!(!stages.are_idle());
        drop((own, others));
        assert!(stages.are_idle() && begin(0).is_some());
    }
}
