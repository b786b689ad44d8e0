//! Relays that do not answer, where there are others.
//!
//! The endpoint has one queue for the packets to all relays. A relay that refuses connections takes
//! no packets, and once 64 packets wait for it, none reaches the others either, for a minute. So a
//! relay that does not answer is taken off the endpoint's list, nobody is dialled through it, and
//! the connections through it are closed: their peers are dialled through another one.

use crate::relays::{Served, connect};
use crate::shared::{Shared, code};
use iroh::endpoint::{Connection, Path, RelayStatus};
use iroh::{Endpoint, RelayUrl, SecretKey, TransportAddr, Watcher};
use messages::{Micros, Mono, NetworkId};
use n0_future::{StreamExt, join_all};
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

impl Shared {
    /// Runs as long as the driver.
    pub(crate) async fn watch_relays(self: Arc<Self>) {
        let mut home = self.endpoint.wait().await.home_relay_status();
        for looks in 1_u64.. {
            // The endpoint notices at once if the home relay is lost.
            let lost = async {
                while let Ok(status) = home.updated().await {
                    if !status.iter().all(RelayStatus::is_connected) {
                        return;
                    }
                }
                std::future::pending().await
            };
            let is_lost = timeout(LOOK, lost).await.is_ok();
            let is_due = is_lost || looks.is_multiple_of(IDLE_LOOKS);
            if self.relays.all().len() < 2 {
                // A single relay is always used, even if it did not seem to answer.
                self.relays.set_seen(BTreeMap::new());
            } else if is_due || !self.links_through(|_| true).is_empty() {
                self.look_at_relays(is_lost).await;
            }
        }
    }

    /// Checks which relays serve, and leaves out those that do not. If one of them may have come
    /// back changed, earlier results do not count.
    pub(crate) async fn look_at_relays(&self, is_changed: bool) {
        let looks = self.relays.all().into_iter().map(|url| async move {
            let served = self.look_at(&url, is_changed).await;
            (url, served)
        });
        let seen = join_all(looks).await.into_iter().collect();
        if self.relays.set_seen(seen) {
            for conn in self.links_through(|url| self.relays.is_silent(url)) {
                conn.close(code::LOST, b"its relay does not answer");
            }
        }
    }

    /// A relay that takes connections may still have another key than its address says, or serve
    /// nobody. That is checked less often, because a whole handshake costs both sides more.
    async fn look_at(&self, url: &RelayUrl, is_changed: bool) -> Served {
        let endpoint = self.endpoint.wait().await;
        if !takes_connections(endpoint, url).await {
            return None;
        }
        let now = self.port.now().mono;
        let last = self.relays.seen(url).flatten();
        let holds = |(serves, at): &(bool, Mono)| {
            !is_changed && now.since(*at) < if *serves { SERVES_FOR } else { FAILS_FOR }
        };
        if let Some(last) = last.filter(holds) {
            return Some(last);
        }
        // It need not serve this node.
        let answer = connect(endpoint, url, SecretKey::generate(), String::new()).await;
        Some((answer.is_ok(), now))
    }

    /// The relays of a network through which a peer is dialled. While the endpoint is connected to
    /// a relay, it shows that relay what it knew at its first packet. So no packet is sent before
    /// the endpoint knows the relays.
    pub(crate) async fn relays_to_dial(&self, network: NetworkId) -> Vec<RelayUrl> {
        let told = async {
            loop {
                match self.relays.told(network) {
                    Some(relays) => return relays,
                    None => sleep(LOOK / 50).await,
                }
            }
        };
        timeout(TOLD_WAIT, told).await.unwrap_or_default()
    }

    /// Connections whose packets go through such a relay.
    fn links_through(&self, is_it: impl Fn(&RelayUrl) -> bool) -> Vec<Connection> {
        let goes = |path: &Path<'_>| {
            path.is_selected()
                && matches!(path.remote_addr(), TransportAddr::Relay(url) if is_it(url))
        };
        let links = self.links();
        let conns = links.links.values().map(|link| &link.conn);
        let through = conns.filter(|conn| conn.paths().iter().any(|path| goes(&path)));
        through.cloned().collect()
    }
}

pub(crate) async fn takes_connections(endpoint: &Endpoint, url: &RelayUrl) -> bool {
    let (Ok(resolver), Some(port)) = (endpoint.dns_resolver(), url.port_or_known_default()) else {
        return true;
    };
    let tried = async {
        let mut found = pin!(resolver.resolve_host_all(url, ANSWER_WAIT));
        while let Some(Ok(ip)) = found.next().await {
            if TcpStream::connect((ip, port)).await.is_ok() {
                return true;
            }
        }
        false
    };
    timeout(ANSWER_WAIT, tried).await.unwrap_or(false)
}

/// How often relays are checked while one carries packets: 64 are sent in three seconds.
const LOOK: Duration = Duration::from_secs(1);
/// If none carries packets, one in this many checks takes place.
const IDLE_LOOKS: u64 = 15;
/// How long the result of a handshake holds: that a relay serves, and that it does not.
const SERVES_FOR: Micros = Micros::from_secs(60);
const FAILS_FOR: Micros = Micros::from_secs(15);
/// Longer than a check of all relays while one of them hangs.
const TOLD_WAIT: Duration = Duration::from_secs(10);
/// Over a slow path an answer takes a second and a half.
const ANSWER_WAIT: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::relays::Relays;
    use messages::{Credential, Label, List, RelayAccess};

    #[test]
    fn a_relay_that_is_away_is_left_out_unless_all_are() {
        let relays = Relays::default();
        let texts = ["one.example.org", "two.example.org"];
        let named = texts.map(|text| text.parse::<RelayAccess>().unwrap().relay);
        let urls: [RelayUrl; 2] = named.clone().map(|relay| relay.url.parse().unwrap());
        let network = NetworkId([1; 32]);
        let label = Label::default();
        relays.name(
            network,
            List::truncated(named),
            Credential::Owner { label }.into(),
            false,
        );
        let see = |serving: [bool; 2]| {
            let seen = serving.map(|serves| Some((serves, Mono::default())));
            relays.set_seen(urls.iter().cloned().zip(seen).collect())
        };
        assert!(see([false, true]));
        assert_eq!(relays.of(network), [urls[1].clone()]);
        assert!(see([false, false]));
        assert_eq!(relays.of(network), urls);
        let are_silent = urls.iter().all(|url| relays.is_silent(url));
        assert!(are_silent, "connections through the last one end too");
        assert!(see([false, true]));
        relays.forget(network);
        assert!(!see([true, true]), "nobody names them any more");
    }
}
