//! Further connections to a peer that has come back at another address.
//!
//! iroh dials a peer on the path that it has selected, and does not select again when the
//! connection that had this path closes. If the peer's new session arrived before the old one
//! ended, every further connection is dialled at the old address, until all connections have
//! closed.

use crate::shared::{Shared, code};
use messages::NodeId;
use std::time::Duration;
use tokio::time::timeout;

/// Longer than a usual handshake, and longer than iroh needs to select a new session's path.
const HANDSHAKE: Duration = Duration::from_secs(1);

impl Shared {
    /// Awaits a handshake with a connected peer. If it is stuck on a path that no session has, the
    /// sessions are closed: iroh then forgets the path, and the peers dial each other again.
    pub(crate) async fn handshake_with<T>(
        &self,
        peer: NodeId,
        handshake: impl IntoFuture<Output = T>,
    ) -> T {
        let mut handshake = std::pin::pin!(handshake.into_future());
        loop {
            match timeout(HANDSHAKE, &mut handshake).await {
                Ok(result) => return result,
                Err(_) => self.close_if_stale(peer),
            }
        }
    }

    fn close_if_stale(&self, peer: NodeId) {
        let links = self.links();
        let of_peer = || links.links.values().filter(|link| link.peer == peer);
        if !of_peer().any(|link| link.conn.paths().iter().any(|path| path.is_selected())) {
            of_peer().for_each(|link| link.conn.close(code::LOST, b"a computer moved"));
        }
    }
}
