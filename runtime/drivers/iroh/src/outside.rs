//! Tells peers the public address that the locator has learnt from a STUN server.

use crate::shared::Shared;
use std::net::SocketAddr;
use std::sync::Arc;

impl Shared {
    /// Runs as long as the driver.
    pub(crate) async fn keep_outside(self: Arc<Self>) {
        let (endpoint, mut changes) = (self.endpoint.wait().await, self.outside.subscribe());
        let socket = endpoint
            .bound_sockets()
            .into_iter()
            .find(SocketAddr::is_ipv4);
        let mut added = None;
        loop {
            let ip = *changes.borrow_and_update();
            let addr = ip
                .zip(socket)
                .map(|(ip, socket)| SocketAddr::from((ip, socket.port())));
            if addr != added {
                if let Some(before) = std::mem::replace(&mut added, addr) {
                    endpoint.remove_external_addr(&before).await;
                }
                if let Some(addr) = addr {
                    endpoint.add_external_addr(addr).await;
                }
            }
            if changes.changed().await.is_err() {
                return;
            }
        }
    }
}
