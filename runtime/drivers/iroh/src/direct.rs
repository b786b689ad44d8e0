//! Direct paths that were lost, and are looked for again.
//!
//! A connection whose direct path was silent for some seconds goes on through the relay. The
//! endpoint looks for a direct path once a minute, and when a connection begins. So a connection
//! that lost its direct path gets a short-lived neighbour, again and again.

use crate::shared::{Shared, code};
use iroh::endpoint::{Connection, Path};
use iroh::{EndpointAddr, TransportAddr};
use messages::ports::transport::PathKind;
use messages::wire::ALPN;
use messages::{Micros, Mono};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

#[derive(Debug, Default)]
pub(crate) struct DirectPath {
    /// Whether there was one, and it may come back.
    is_missed: bool,
    /// When it is looked for next, and how often it was.
    next: Option<Mono>,
    tries: u32,
}

impl DirectPath {
    /// Whether to look for one now. Packets take a path of this kind.
    pub(crate) fn is_sought(&mut self, kind: PathKind, now: Mono) -> bool {
        if kind == PathKind::Direct {
            *self = Self {
                is_missed: true,
                ..Self::default()
            };
        }
        if kind == PathKind::Direct || !self.is_missed {
            return false;
        }
        let next = *self.next.get_or_insert(now + FIRST);
        let is_due = now >= next;
        if is_due {
            self.tries += 1;
            self.next = Some(now + FIRST.doubled(self.tries, LONGEST));
            self.is_missed = self.tries < TRIES_MAX;
        }
        is_due
    }
}

impl Shared {
    /// Connects once more to the peer of a relayed connection that this side began.
    pub(crate) async fn seek_direct(self: Arc<Self>, relayed: Connection) {
        let is_relay = |path: &Path<'_>| match path.remote_addr() {
            TransportAddr::Relay(url) => Some(url.clone()),
            TransportAddr::Ip(_) | TransportAddr::Custom(_) | _ => None,
        };
        let relay = relayed.paths().iter().find_map(|path| is_relay(&path));
        let Some(relay) = relay else {
            return;
        };
        let peer = EndpointAddr::new(relayed.remote_id()).with_relay_url(relay);
        let endpoint = self.endpoint.wait().await;
        if let Ok(Ok(neighbour)) = timeout(CONNECT_WAIT, endpoint.connect(peer, ALPN)).await {
            neighbour.close(code::OVER, b"it looked for a direct path");
        }
    }
}

/// The first time after the loss: a moment without Wi-Fi is over.
const FIRST: Micros = Micros::from_secs(1);
/// The longest time between two tries.
const LONGEST: Micros = Micros::from_secs(32);
/// From then on, a minute after the loss, the endpoint's own look each minute is often enough.
const TRIES_MAX: u32 = 6;
/// Five round trips through a slow relay.
const CONNECT_WAIT: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds of two minutes in which a path is looked for.
    fn sought(path: &mut DirectPath, from: u64) -> Vec<u64> {
        let is_sought = |at: &u64| {
            let now = Mono::default() + Micros::from_secs(from + *at);
            path.is_sought(PathKind::Relayed, now)
        };
        (0..120).filter(is_sought).collect()
    }

    #[test]
    fn a_lost_path_is_looked_for_less_and_less_often_and_a_new_one_counts_anew() {
        let mut path = DirectPath::default();
        assert_eq!(sought(&mut path, 0), [0; 0], "there never was one");
        for from in [200, 400] {
            let now = Mono::default() + Micros::from_secs(from);
            assert!(!path.is_sought(PathKind::Direct, now));
            assert_eq!(sought(&mut path, from), [1, 3, 7, 15, 31, 63]);
        }
    }
}
