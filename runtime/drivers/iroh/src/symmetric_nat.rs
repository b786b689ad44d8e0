//! Detects a symmetric router: one that gives each connection its own outside address.
//!
//! The endpoint knows this if two relays see this node. If there is only one relay, its second port
//! is used: the router is symmetric if both ports see packets of one socket from different
//! addresses.

use crate::certificates::{Pins, judged_by};
use crate::relays::question;
use crate::shared::Shared;
use host::Locked;
use iroh::{Endpoint, RelayUrl, SecretKey};
use iroh_relay::quic::QuicClient;
use messages::{Micros, Mono, SecondPort};
use n0_future::StreamExt;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::net::lookup_host;
use tokio::time::timeout;

#[derive(Debug, Default)]
pub(crate) struct Router(Mutex<Option<Seen>>);

/// The last check of the router.
#[derive(Clone, Copy, Debug)]
struct Seen {
    /// The address at which the relay saw this node; another address means another router.
    outside: Ipv4Addr,
    at: Mono,
    symmetric: Option<bool>,
}

impl Router {
    /// Whether the router at this address is symmetric, where that is known.
    pub(crate) fn is_symmetric(&self, outside: Ipv4Addr) -> Option<bool> {
        let seen = *self.0.locked();
        seen.filter(|seen| seen.outside == outside)?.symmetric
    }

    /// Whether a check is due. If it is, it is recorded as started.
    fn begin(&self, outside: Ipv4Addr, now: Mono) -> bool {
        let mut seen = self.0.locked();
        let is_known = |seen: &Seen| {
            let rest = match seen.symmetric {
                _ if seen.outside != outside => LOOK,
                Some(_) => return true,
                None => AGAIN,
            };
            now.since(seen.at) < rest
        };
        if seen.as_ref().is_some_and(is_known) {
            return false;
        }
        *seen = Some(Seen {
            outside,
            at: now,
            symmetric: None,
        });
        true
    }

    fn end(&self, of: Ipv4Addr, symmetric: Option<bool>) {
        let mut seen = self.0.locked();
        if let Some(seen) = seen.as_mut().filter(|seen| seen.outside == of) {
            seen.symmetric = symmetric;
        }
    }
}

impl Shared {
    /// Checks the router at this outside address with a relay's help, unless the result is known.
    pub(crate) fn look_at_router(self: &Arc<Self>, relay: &RelayUrl, outside: Ipv4Addr) {
        if !self.router.begin(outside, self.port.now().mono) {
            return;
        }
        let (shared, relay) = (Arc::clone(self), relay.clone());
        self.spawn(async move {
            let endpoint = shared.endpoint.wait().await;
            let look = timeout(LOOK_WAIT, is_symmetric(endpoint, &relay)).await;
            shared.router.end(outside, look.ok().flatten());
        });
    }
}

/// Whether two ports of a relay see packets of one socket from different addresses; `None` if one
/// of them does not answer.
async fn is_symmetric(endpoint: &Endpoint, relay: &RelayUrl) -> Option<bool> {
    let asked = SecondPort::QUESTION.to_owned();
    let answer = question(endpoint, relay, SecretKey::generate(), asked).await?;
    let SecondPort(second) = SecondPort::parse(&answer)?;
    let (host, port) = (relay.host_str()?, relay.port_or_known_default()?);
    let mut found = lookup_host((host, port)).await.ok()?;
    let ip = found.find(SocketAddr::is_ipv4)?.ip();
    let client = client().ok()?;
    let (one, other) = tokio::join!(
        seen_from(&client, SocketAddr::new(ip, port), host),
        seen_from(&client, SocketAddr::new(ip, second), host),
    );
    Some(one? != other?)
}

/// A client with its own socket. It accepts any certificate, because the result is only shown to
/// the user and controls nothing.
fn client() -> io::Result<QuicClient> {
    let socket = noq::Endpoint::client((Ipv4Addr::UNSPECIFIED, 0).into())?;
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let tls = judged_by(Arc::new(Pins::Any)).client_config(provider)?;
    Ok(QuicClient::new(socket, tls))
}

async fn seen_from(client: &QuicClient, at: SocketAddr, host: &str) -> Option<SocketAddr> {
    let conn = client.create_conn(at, host).await.ok()?;
    let seen = conn.observed_external_addr().next().await;
    conn.close(iroh_relay::quic::QUIC_ADDR_DISC_CLOSE_CODE, b"finished");
    seen
}

/// The time between checks of two routers, for a machine whose address changes all the time.
const LOOK: Micros = Micros::from_secs(10);
/// A relay that gave no result is asked again: a firewall may have been opened for its second port.
const AGAIN: Micros = Micros::from_secs(300);
/// Enough for a TLS handshake and one over QUIC, with a lost packet each.
const LOOK_WAIT: Duration = Duration::from_secs(8);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_router_is_looked_at_once() {
        let router = Router::default();
        let [home, cafe] = [1, 2].map(|last| Ipv4Addr::from([192, 0, 2, last]));
        let at = |secs| Mono::default() + Micros::from_secs(secs);
        assert!(router.begin(home, at(0)));
        assert!(!router.begin(home, at(100)), "it may yet answer");
        router.end(home, Some(true));
        assert!(!router.begin(home, at(1_000)));
        assert_eq!(router.is_symmetric(home), Some(true));
        assert_eq!(router.is_symmetric(cafe), None);
        assert!(router.begin(cafe, at(1_000)));
        router.end(home, Some(true));
        assert_eq!(router.is_symmetric(cafe), None, "that is the other one");
        router.end(cafe, None);
        assert!(!router.begin(cafe, at(1_299)));
        assert!(router.begin(cafe, at(1_300)));
        assert!(!router.begin(home, at(1_309)), "addresses change often");
    }
}
