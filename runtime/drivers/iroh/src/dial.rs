//! Dialling.

use crate::shared::{Shared, code};
use iroh::endpoint::{
    ConnectError, ConnectWithOptsError, ConnectingError, Connection, ConnectionError,
};
use iroh::{Endpoint, EndpointAddr, EndpointId};
use messages::limits::ADDRS_MAX;
use messages::ports::transport::DialError;
use messages::wire::ALPN;
use messages::{NetworkId, NodeId, roster};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;

#[derive(Debug)]
pub(crate) struct Dial {
    /// The networks that wait for it.
    networks: Vec<NetworkId>,
    /// It starts again when they change.
    addrs: watch::Sender<Vec<SocketAddr>>,
}

impl Shared {
    /// Connects to a peer, or uses an existing connection.
    pub(crate) fn dial(self: &Arc<Self>, network: NetworkId, peer: NodeId, addrs: &[SocketAddr]) {
        let mut links = self.links();
        let fail = |why| self.tell_roster(network, roster::Input::DialFailed { peer, why });
        if peer == self.me {
            return fail(DialError::WrongPeer);
        }
        if !links.attached.contains(&network) {
            return fail(DialError::Closed);
        }
        if let Some(link) = links.link_to(peer, network) {
            return self.carry(&mut links, link, network);
        }
        let relays = self.relays.of(network);
        if addrs.is_empty() && relays.is_empty() {
            return fail(DialError::NoAddress);
        }
        let Ok(id) = EndpointId::from_bytes(&peer.0) else {
            return fail(DialError::WrongPeer);
        };
        if let Some(dial) = links.dials.get_mut(&peer) {
            if !dial.networks.contains(&network) {
                dial.networks.push(network);
            }
            let known = dial.addrs.borrow().clone();
            if addrs.iter().any(|addr| !known.contains(addr)) {
                let others = known.iter().filter(|addr| !addrs.contains(addr));
                let all = addrs.iter().chain(others).take(ADDRS_MAX);
                dial.addrs.send_replace(all.copied().collect());
            }
            return;
        }
        if links.dials.len() >= DIALS_MAX {
            return fail(DialError::TimedOut);
        }
        let (networks, (addrs, changes)) = (vec![network], watch::channel(addrs.to_vec()));
        links.dials.insert(peer, Dial { networks, addrs });
        self.spawn(Arc::clone(self).dial_out(network, id, changes));
    }

    async fn dial_out(
        self: Arc<Self>,
        network: NetworkId,
        id: EndpointId,
        mut addrs: watch::Receiver<Vec<SocketAddr>>,
    ) {
        let (endpoint, peer) = (self.endpoint.wait().await, NodeId(*id.as_bytes()));
        let result = loop {
            let known = addrs.borrow_and_update().clone().into_iter();
            let addr = known.fold(EndpointAddr::new(id), EndpointAddr::with_ip_addr);
            tokio::select! {
                biased;
                result = timeout(DIAL_WAIT, self.connect(endpoint, network, addr)) => break result,
                Ok(()) = addrs.changed() => {}
            }
        };
        let result = result.map_or(Err(DialError::TimedOut), |it| {
            it.map_err(|error| why_not(&error))
        });
        let mut links = self.links();
        let networks = links
            .dials
            .remove(&peer)
            .map(|it| it.networks)
            .unwrap_or_default();
        let link = result.and_then(|conn: Connection| match conn.remote_id().as_bytes() {
            id if *id != peer.0 => {
                conn.close(code::OVER, b"another node was called");
                Err(DialError::WrongPeer)
            }
            _ => self
                .add_link(&mut links, conn, None)
                .ok_or(DialError::Refused),
        });
        for network in networks {
            match &link {
                Ok(link) if links.attached.contains(&network) => {
                    self.carry(&mut links, *link, network);
                }
                Ok(_) => {}
                Err(why) => {
                    let why = why.clone();
                    self.tell_roster(network, roster::Input::DialFailed { peer, why });
                }
            }
        }
        if let Ok(link) = link {
            self.close_if_unused(&mut links, link, "the network was left");
        }
    }

    /// Connects to a peer at its own addresses, and through the relays of a network once the
    /// endpoint knows them.
    async fn connect(
        &self,
        endpoint: &Endpoint,
        network: NetworkId,
        addr: EndpointAddr,
    ) -> Result<Connection, ConnectError> {
        let direct = async {
            match addr.is_empty() {
                true => None,
                false => endpoint.connect(addr.clone(), ALPN).await.ok(),
            }
        };
        let relays = tokio::select! {
            biased;
            relays = self.relays_to_dial(network) => relays,
            Some(conn) = direct => return Ok(conn),
        };
        // One of them is the peer's home relay; which one may have changed since it was last known.
        let addr = relays.into_iter().fold(addr, EndpointAddr::with_relay_url);
        endpoint.connect(addr, ALPN).await
    }
}

fn why_not(error: &ConnectError) -> DialError {
    let cause = match error {
        ConnectError::Connect { source, .. } => return why_not_begun(source),
        ConnectError::Connecting { source, .. } => match source {
            ConnectingError::ConnectionError { source, .. } => source,
            ConnectingError::HandshakeFailure { .. } => return DialError::WrongPeer,
            ConnectingError::InternalConsistencyError { .. }
            | ConnectingError::LocallyRejected { .. }
            | _ => return DialError::Closed,
        },
        ConnectError::Connection { source, .. } => source,
        _ => return DialError::Closed,
    };
    match cause {
        ConnectionError::TimedOut => DialError::TimedOut,
        // Our own check of the peer's key is what fails a handshake on this side.
        ConnectionError::TransportError(_) => DialError::WrongPeer,
        ConnectionError::LocallyClosed | ConnectionError::CidsExhausted => DialError::Closed,
        ConnectionError::ConnectionClosed(_)
        | ConnectionError::ApplicationClosed(_)
        | ConnectionError::VersionMismatch
        | ConnectionError::Reset => DialError::Refused,
    }
}

fn why_not_begun(error: &ConnectWithOptsError) -> DialError {
    match error {
        ConnectWithOptsError::NoAddress { .. } => DialError::NoAddress,
        ConnectWithOptsError::SelfConnect { .. } => DialError::WrongPeer,
        ConnectWithOptsError::Noq { .. }
        | ConnectWithOptsError::InternalConsistencyError { .. }
        | ConnectWithOptsError::LocallyRejected { .. }
        | ConnectWithOptsError::EndpointClosed { .. }
        | ConnectWithOptsError::InvalidAlpn { .. }
        | _ => DialError::Closed,
    }
}

/// A dead address never answers, and QUIC itself would wait 30 s.
const DIAL_WAIT: Duration = Duration::from_secs(5);
/// The dials that may run at once: eight for each of a few networks.
const DIALS_MAX: usize = 64;
