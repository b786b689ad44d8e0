//! What consoles ask over the mesh: the questions of the control socket, for a node that has
//! granted it. The control socket's driver at the other end decides what it answers.
//!
//! Each question has a connection of its own, which ends with the last session of the two nodes:
//! iroh sends a new dial on the path of the connections that are left, also where that is dead.

use crate::shared::{Shared, code, is_refused};
use bytes::Bytes;
use host::Locked;
use iroh::EndpointId;
use iroh::endpoint::{ConnectError, ConnectingError, Connection, ConnectionError};
use messages::ports::control::{self, Answer};
use messages::{Label, Message, NodeId, QueryId};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

pub(crate) const ADMIN_ALPN: &[u8] = b"mesh-node/admin/1";
/// A question: as much as the control socket takes.
const REQUEST_BYTES_MAX: usize = 64 * 1024;
/// An answer: as much as the control socket gives.
const RESPONSE_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Questions of one peer at a time: a console has one, and a script may have another.
const PER_PEER_MAX: usize = 2;
/// Questions of all peers at a time.
const ALL_MAX: usize = 16;
/// How long a question takes to arrive.
const REQUEST_WAIT: Duration = Duration::from_secs(5);
/// How long an answer takes, its way included: under the time that the control socket waits.
const ANSWER_WAIT: Duration = Duration::from_secs(12);
/// How soon a connection ends after the last session with its peer.
const LOOK: Duration = Duration::from_millis(200);

/// Counts over all incarnations of the driver: a late answer to an earlier one answers nobody.
static ASKED: AtomicU64 = AtomicU64::new(0);

/// A question of a peer, and who waits for its answer, until the answer is there.
type Asked = (NodeId, Option<oneshot::Sender<Bytes>>);

/// Questions of peers, each until its connection ends: an answer on its way takes memory too.
#[derive(Debug, Default)]
pub(crate) struct Consoles(Mutex<BTreeMap<u64, Asked>>);

impl Consoles {
    /// A place for a question; nothing where this peer, or all together, have as many as they may.
    fn begin(&self, peer: NodeId) -> Option<(u64, oneshot::Receiver<Bytes>)> {
        let mut asked = self.0.locked();
        let own = asked.values().filter(|(of, _)| *of == peer).count();
        if own >= PER_PEER_MAX || asked.len() >= ALL_MAX {
            return None;
        }
        let (sender, answer) = oneshot::channel();
        let ask = ASKED.fetch_add(1, Ordering::Relaxed);
        asked.insert(ask, (peer, Some(sender)));
        Some((ask, answer))
    }

    pub(crate) fn answer(&self, ask: u64, response: Bytes) {
        let mut asked = self.0.locked();
        if let Some(waiting) = asked.get_mut(&ask).and_then(|(_, waiting)| waiting.take()) {
            // The peer may have given up.
            let _ = waiting.send(response);
        }
    }

    fn end(&self, ask: u64) {
        self.0.locked().remove(&ask);
    }
}

impl Shared {
    /// Asks a peer, and tells the control socket what it answers.
    pub(crate) async fn ask_peer(self: Arc<Self>, query: QueryId, peer: NodeId, request: Bytes) {
        let answer = tokio::select! {
            answer = timeout(ANSWER_WAIT, self.exchange(peer, &request)) => answer,
            () = self.parted(peer) => Ok(Err(NOT_CONNECTED)),
        };
        let answer = match answer.unwrap_or(Err(NO_ANSWER)) {
            Ok(response) => Answer::Remote(response),
            Err(why) => Answer::Refused(Label::truncated(why)),
        };
        self.tell_control(query, answer);
    }

    async fn exchange(&self, peer: NodeId, request: &[u8]) -> Result<Bytes, &'static str> {
        let endpoint = self.endpoint.wait().await;
        let id = EndpointId::from_bytes(&peer.0).map_err(|_| "That is not a valid computer id.")?;
        // A connected peer has a known path: nobody is looked for.
        let connecting = endpoint.connect(id, ADMIN_ALPN);
        let connected = self.handshake_with(peer, connecting).await;
        let conn = connected.map_err(|error| why_not(&error))?;
        let asked = async {
            let (mut send, mut receive) = conn.open_bi().await.ok()?;
            send.write_all(request).await.ok()?;
            send.finish().ok()?;
            receive.read_to_end(RESPONSE_BYTES_MAX).await.ok()
        };
        let response = asked.await.map(Bytes::from);
        let is_refused = is_refused(&conn);
        conn.close(code::OVER, b"answered");
        response.ok_or(if is_refused { REFUSED } else { NO_ANSWER })
    }

    /// Takes one question of a peer, and passes it on.
    pub(crate) async fn answer_console(self: Arc<Self>, conn: Connection) {
        let peer = NodeId(*conn.remote_id().as_bytes());
        let is_member = self.links().admits_anywhere(peer);
        let place = is_member.then(|| self.consoles.begin(peer)).flatten();
        let Some((ask, answer)) = place else {
            return conn.close(code::UNAUTHENTICATED, b"not for you, or not now");
        };
        tokio::select! {
            answered = self.answer_one(&conn, (ask, peer), answer) => if answered.is_some() {
                // The other end closes once it has read.
                let _ = timeout(REQUEST_WAIT, conn.closed()).await;
            },
            () = self.parted(peer) => {}
        }
        self.consoles.end(ask);
        conn.close(code::OVER, b"over");
    }

    async fn answer_one(
        &self,
        conn: &Connection,
        (ask, peer): (u64, NodeId),
        answer: oneshot::Receiver<Bytes>,
    ) -> Option<()> {
        let read = async {
            let (send, mut receive) = conn.accept_bi().await.ok()?;
            let request = receive.read_to_end(REQUEST_BYTES_MAX).await.ok()?;
            Some((send, Bytes::from(request)))
        };
        let (mut send, request) = timeout(REQUEST_WAIT, read).await.ok()??;
        let asked = control::Command::Asked { ask, peer, request };
        self.port.tell(Message::Control(asked));
        let response = timeout(ANSWER_WAIT, answer).await.ok()?.ok()?;
        let sent = timeout(ANSWER_WAIT, send.write_all(&response)).await;
        sent.ok()?.ok()?;
        send.finish().ok()
    }

    /// Waits until no session admits the peer.
    pub(crate) async fn parted(&self, peer: NodeId) {
        while self.links().admits_anywhere(peer) {
            sleep(LOOK).await;
        }
    }
}

pub(crate) const NOT_CONNECTED: &str = "that computer is not connected";
const NO_ANSWER: &str = "That computer did not answer. Check whether the change was made.";

const REFUSED: &str =
    "That computer is busy, or does not recognize this one as a member. Try again.";

/// How TLS refuses a protocol: its alert 120, among the error codes of QUIC.
const NO_SUCH_PROTOCOL: u64 = 0x100 + 120;

pub(crate) fn why_not(error: &ConnectError) -> &'static str {
    let is_older = matches!(
        error,
        ConnectError::Connecting {
            source: ConnectingError::ConnectionError {
                source: ConnectionError::ConnectionClosed(why),
                ..
            },
            ..
        } if u64::from(why.error_code) == NO_SUCH_PROTOCOL
    );
    if is_older {
        "that computer runs an older version of mesh-node and needs an update"
    } else {
        "that computer cannot be reached right now"
    }
}

#[cfg(test)]
mod tests {
    use super::{ALL_MAX, Consoles, PER_PEER_MAX};
    use bytes::Bytes;
    use messages::NodeId;

    #[test]
    fn a_question_has_its_place_until_its_connection_ends() {
        let consoles = Consoles::default();
        let [peer, other] = [1, 2].map(|byte| NodeId([byte; 32]));
        let mut places: Vec<_> = (0..PER_PEER_MAX)
            .map(|_| consoles.begin(peer).unwrap())
            .collect();
        assert!(consoles.begin(peer).is_none());
        assert!(consoles.begin(other).is_some());
        let (ask, mut answer) = places.remove(0);
        consoles.answer(ask, Bytes::from_static(b"one"));
        consoles.answer(ask, Bytes::from_static(b"two"));
        assert_eq!(answer.try_recv().unwrap(), "one");
        assert!(consoles.begin(peer).is_none(), "the answer is on its way");
        consoles.end(ask);
        assert!(consoles.begin(peer).is_some());
    }

    #[test]
    fn all_peers_together_have_a_limit() {
        let consoles = Consoles::default();
        let peers = (0..=ALL_MAX).map(|at| NodeId([at.try_into().unwrap(); 32]));
        let places: Vec<_> = peers.map(|peer| consoles.begin(peer)).collect();
        assert_eq!(places.iter().flatten().count(), ALL_MAX);
        assert!(places[ALL_MAX].is_none());
    }
}
