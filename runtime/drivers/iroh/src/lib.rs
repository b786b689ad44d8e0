//! The transport over iroh: one endpoint for all networks of a node.
//!
//! # Hermetic
//! The endpoint uses no relay that a network does not name. It looks up addresses and asks the
//! router only where a user turns that on. Packets go to the addresses of a dial, to those that a
//! connected peer names for a better path, and to relays. Only the system's resolver is asked for a
//! relay's name. Early data is never sent and never read before the handshake is over.
//!
//! # Streams of a link
//! Every stream begins with a [`Preface`](messages::wire::Preface). The tag in it is made
//! from keying material that TLS exports under [`EXPORTER_LABEL`], so only a node that knows the
//! network can tell which one the tag names.
//!
//! [`EXPORTER_LABEL`]: messages::wire::EXPORTER_LABEL
//!
//! - **Control**: one bi-stream per session. The side that sends first opens it and writes the
//!   preface; the other side answers on the same stream. If both open one at the same time, each
//!   sends on its own and reads both: nothing is lost or reordered. Frames are passed to the
//!   session after its own first `Send`, because it may not exist before that. The session ends
//!   with the stream, and the link ends with its last session.
//! - **Job**: one bi-stream per job. The asking side writes the preface and the request, and the
//!   serving side writes its replies. A cancel resets both halves.
//! - **Gossip** streams and unidirectional streams are refused.
//!
//! # Unauthenticated peers
//! A link counts as unauthenticated until a session sends `Admit` on it. An unauthenticated peer
//! gets `EARLY_STREAMS_MAX` streams in all, small receive windows and `ADMISSION_WAIT`. All
//! unauthenticated peers together get `UNAUTHENTICATED_MAX` links, and those of one address get
//! `UNAUTHENTICATED_PER_ADDRESS_MAX`. Job streams of unauthenticated peers are reset unread.
//!
//! # Codes
//! While a code is open, a peer that connects with the ALPN of codes gets one try at the code, and
//! nothing else.
//!
//! # Consoles
//! An admitted peer may connect with the ALPN of consoles and ask what the control socket is asked.
//! The control socket's driver answers those whom this node's owner has granted it.
//!
//! # Lending
//! A member's job begins only after the lender has admitted it. Its stream reports the tokens to
//! the lender in batches, and asks the member to move the answer while the owner lends nothing.
//!
//! # Files
//! An admitted peer may connect with the ALPN of files, and copy the models that this node serves
//! and the files that were shared with it. With the ALPN of caches it may ask a worker for a
//! conversation. All these connections end with the last session of the two nodes.
//!
//! # Stages
//! An admitted peer may connect with the ALPN of stages, to have this node compute a part of its
//! model. The transport carries the frames of the splitter and the stage host, until the last
//! session of the two nodes ends.
//!
//! # After restart
//! Links and streams of an earlier incarnation are closed. A `Send` on such a link is answered with
//! `LinkDown`, because [`SavedState`] remembers its peer. The port number stays the same.

mod actors;
mod admin;
mod admission;
mod arrival;
mod away;
mod caches;
mod certificates;
mod codes;
mod control;
mod dial;
mod direct;
mod driver;
mod endpoint;
mod files;
mod frames;
mod jobs;
mod joining;
mod lanes;
mod line;
mod links;
mod outside;
mod port_mapping;
mod reconnect;
mod relays;
mod resolver;
mod serve;
mod shared;
mod stages;
mod stale_path;
mod symmetric_nat;
mod upkeep;

#[cfg(test)]
mod tests;

use messages::wire::files::{FileAnswer, FileQuestion};
use messages::{NetworkId, NodeId, Relay};
use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

pub use certificates::pinned_tls;
pub use driver::IrohTransport;
pub use endpoint::local_addresses;
pub use joining::{EnterError, RedeemError, ask_to_enter, redeem};
pub use relays::public_relays;
pub use shared::SavedState;

/// What this node gives of the files of its models.
pub trait Library: fmt::Debug + Send + Sync {
    /// Answers a peer that these networks have admitted. It may take as long as a disk does.
    fn answer(&self, networks: &[NetworkId], question: FileQuestion) -> FileAnswer;
    /// Answers a question about a file that was shared with this peer. Nothing if it is about none.
    fn answer_shared(&self, _peer: NodeId, _question: FileQuestion) -> Option<FileAnswer> {
        None
    }
    /// Whether this node computes answers: they go before files.
    fn is_answering(&self) -> bool;
}

/// The configuration of the transport.
#[derive(Clone)]
pub struct IrohConfig {
    /// The node's ed25519 secret.
    pub secret_key: [u8; 32],
    /// Where to listen; port 0 takes any free one. Empty: every interface, any port.
    pub bind: Vec<SocketAddr>,
    /// Job streams that one admitted peer may hold open.
    pub max_jobs: u32,
    /// A link on which nothing arrives for this long is lost.
    pub idle_timeout: Duration,
    /// A link on which nothing is sent for this long sends a keep-alive packet.
    pub keep_alive: Duration,
    /// Whether the node looks on the local network for peers whose addresses are out of date, and
    /// can be found there itself.
    pub mdns: bool,
    /// Whether the router is asked to forward this node's port. It is also asked if this node's
    /// user chose relays that anybody may use.
    pub port_mapping: bool,
    /// The secrets of relays: a node that knows a relay's secret may bring its networks there.
    pub relay_secrets: BTreeMap<Relay, [u8; 16]>,
    /// The files that members may copy; none: it gives nothing.
    pub library: Option<Arc<dyn Library>>,
    /// Bytes of the files of all members' jobs that are held at once.
    pub media_bytes: usize,
    /// Whether the lender admits and counts the jobs of members. Tests of the transport run none.
    pub is_metered: bool,
    /// The state that survives a restart of the driver. All incarnations of one node's transport
    /// must share it.
    pub saved: Arc<SavedState>,
}

impl IrohConfig {
    /// The default limits and times, for a node with this secret that listens at these addresses.
    #[must_use]
    pub fn new(secret_key: [u8; 32], bind: Vec<SocketAddr>) -> Self {
        Self {
            secret_key,
            bind,
            max_jobs: u32::try_from(messages::limits::JOBS_PER_PEER_MAX).unwrap_or(u32::MAX),
            idle_timeout: IDLE_TIMEOUT,
            keep_alive: KEEP_ALIVE,
            mdns: false,
            port_mapping: false,
            relay_secrets: BTreeMap::new(),
            library: None,
            media_bytes: MEDIA_BYTES,
            is_metered: false,
            saved: Arc::default(),
        }
    }
}

impl fmt::Debug for IrohConfig {
    /// Omits the secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IrohConfig")
            .field("bind", &self.bind)
            .field("max_jobs", &self.max_jobs)
            .field("idle_timeout", &self.idle_timeout)
            .field("keep_alive", &self.keep_alive)
            .finish_non_exhaustive()
    }
}

/// Twice what one link may have.
const MEDIA_BYTES: usize = 4 * messages::limits::MEDIA_BYTES_MAX;
/// Three keep-alive packets fit in it, so one lost packet does not end a link.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// Under the 30 s after which the strictest home routers forget a mapping.
const KEEP_ALIVE: Duration = Duration::from_secs(3);

/// Whether a log event is an error that iroh reports at each orderly stop: it ends its relay actor
/// before the socket that reads from it (`relay_recv_channel closed`, that module's only error).
#[must_use]
pub fn is_false_alarm(event: &tracing::Metadata<'_>) -> bool {
    event.is_event()
        && *event.level() == tracing::Level::ERROR
        && event.target() == "iroh::socket::transports::relay"
}
