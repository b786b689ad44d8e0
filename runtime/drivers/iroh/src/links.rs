//! Which connections there are, and which sessions they carry.

use crate::direct::DirectPath;
use crate::frames::Outgoing;
use crate::shared::{Shared, code};
use bytes::Bytes;
use iroh::endpoint::{Connection, ConnectionError, SendStream, VarInt};
use messages::peer_session::LinkLoss;
use messages::ports::transport::{PathInfo, Traffic};
use messages::wire::{EXPORTER_LABEL, Preface, Purpose, network_tag};
use messages::{LinkId, Mono, NetworkId, NodeId, roster};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, watch};
use tokio::time::timeout;

/// The links that may be up at once: each takes a few hundred KiB at rest.
pub(crate) const LINKS_MAX: usize = 1024;
/// The links that may be up at once without an admitted peer, handshakes included: as many as two
/// networks have sessions in their handshake.
pub(crate) const UNAUTHENTICATED_MAX: usize = 2 * messages::limits::HANDSHAKES_MAX;
/// How many of those may come from one address or IPv6 /64, so that one machine cannot keep all
/// others out. This suffices for the nodes behind one home's address, all started at once. A node
/// that is rejected dials again.
const UNAUTHENTICATED_PER_ADDRESS_MAX: usize = 16;
/// How many of those may come through relays, which usually admit only members: half of all.
const UNAUTHENTICATED_BY_RELAY_MAX: usize = UNAUTHENTICATED_MAX / 2;
/// From this many unauthenticated peers on, a sender must prove its address first.
pub(crate) const UNPROVED_MAX: usize = 16;
/// The same for peers from one address, so that nobody can use up another address's limit by
/// sending in its name.
const UNPROVED_PER_ADDRESS_MAX: usize = 4;
/// Streams that an unauthenticated peer may open in all: a control stream for each of a few shared
/// networks.
pub(crate) const EARLY_STREAMS_MAX: u32 = 8;
/// Streams that an unauthenticated peer may hold open at once.
pub(crate) const UNAUTHENTICATED_STREAMS: u32 = 4;
/// Streams besides those of jobs: for each session two for control, and one for actors.
/// The lanes of one more come on top.
const SESSION_STREAMS: u32 = 16 + crate::lanes::LANES_MAX as u32;
/// The incomplete large frames of job streams that a link's readers hold, in KiB: nine of the
/// largest jobs. A peer that begins more of them and does not end them blocks only itself.
const LARGE_KIB_MAX: usize = 16 * 1024;
/// The files of one link's jobs that are held, in KiB: two of the largest, or fifty photos.
const MEDIA_KIB_MAX: usize = 2 * messages::limits::MEDIA_BYTES_MAX / 1024;
/// How long data that has arrived may still be read after a connection ends.
pub(crate) const DRAIN_WAIT: Duration = Duration::from_millis(500);

/// Where an unauthenticated peer's connection comes from. Connections are counted by source, so
/// that no source can take all places.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    Address(IpAddr),
    Relay,
}

impl Source {
    /// An IPv6 address counts as its /64, because its owner has all of that.
    pub(crate) fn of(addr: IpAddr) -> Self {
        Self::Address(match addr.to_canonical() {
            IpAddr::V4(addr) => IpAddr::V4(addr),
            IpAddr::V6(addr) => IpAddr::V6(Ipv6Addr::from_bits(addr.to_bits() >> 64 << 64)),
        })
    }

    /// The unauthenticated peers that may come from this source at once.
    pub(crate) const fn most(self) -> usize {
        match self {
            Self::Address(_) => UNAUTHENTICATED_PER_ADDRESS_MAX,
            Self::Relay => UNAUTHENTICATED_BY_RELAY_MAX,
        }
    }

    /// The unauthenticated peers from this source that need not prove their address yet.
    pub(crate) const fn most_unproved(self) -> usize {
        match self {
            Self::Address(_) => UNPROVED_PER_ADDRESS_MAX,
            // The relay names the sender, which has proved its identity to it.
            Self::Relay => UNAUTHENTICATED_BY_RELAY_MAX,
        }
    }
}

/// The links of one incarnation of the transport.
#[derive(Default)]
pub(crate) struct Links {
    /// The last id. Ids are unique in a boot: incarnations are numbered over all of a boot, begin
    /// at their number times 2^32, and mint fewer.
    minted: u64,
    pub(crate) attached: BTreeSet<NetworkId>,
    pub(crate) links: BTreeMap<LinkId, Link>,
    /// The peers that a session admitted. The network's session decides on admission; this set
    /// decides what the node spends on unauthenticated peers.
    pub(crate) admitted: BTreeSet<(NetworkId, NodeId)>,
    /// The persons whose computers the rosters have admitted.
    pub(crate) persons: BTreeMap<(NetworkId, NodeId), messages::Name>,
    /// Dials under way, and for which networks.
    pub(crate) dials: BTreeMap<NodeId, crate::dial::Dial>,
    /// Where incoming connections in the handshake come from.
    pub(crate) handshakes: Vec<Source>,
}

impl Links {
    /// Notes a peer's person, and now and then forgets those of peers that have no link.
    pub(crate) fn set_person(&mut self, of: (NetworkId, NodeId), person: messages::Name) {
        if self.persons.len() > 2 * (self.admitted.len() + self.links.len()) {
            let linked: BTreeSet<NodeId> = self.links.values().map(|link| link.peer).collect();
            self.persons.retain(|(_, peer), _| linked.contains(peer));
        }
        self.persons.insert(of, person);
    }
}

pub(crate) struct Link {
    pub(crate) peer: NodeId,
    pub(crate) conn: Connection,
    /// Where the peer dialled from; `None` if this side dialled.
    pub(crate) source: Option<Source>,
    /// Keying material for network tags.
    pub(crate) exported: [u8; 32],
    pub(crate) since: Mono,
    pub(crate) sessions: BTreeMap<NetworkId, Session>,
    pub(crate) early_streams: u32,
    /// The budget of job streams for incomplete large frames, in KiB.
    pub(crate) large: Arc<Semaphore>,
    /// The budget of the peer's jobs for their files, in KiB.
    pub(crate) media: Arc<Semaphore>,
    /// Shared with each job that this node serves on the link.
    pub(crate) served: Arc<()>,
    pub(crate) direct: DirectPath,
}

/// One session's end of a link, as a task knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct End {
    pub(crate) link: LinkId,
    pub(crate) network: NetworkId,
    pub(crate) peer: NodeId,
    /// Distinguishes it from an earlier session in its place.
    serial: u64,
}

/// One session's end of a link. Dropping it ends its streams.
pub(crate) struct Session {
    pub(crate) end: End,
    pub(crate) conn: Connection,
    /// Names its network to the peer.
    tag: [u8; 32],
    /// Where its frames go, once there is a stream.
    pub(crate) control: Option<Arc<Outgoing>>,
    /// Whether the peer opened a control stream.
    pub(crate) answered: bool,
    /// The peer's control stream, where both sides opened one: never written, and open as long as
    /// the session.
    pub(crate) spare: Option<SendStream>,
    /// True once the session has sent a frame: from then on it exists and can receive frames.
    pub(crate) spoke: watch::Sender<bool>,
    /// Closes with the session's end of the link.
    pub(crate) alive: watch::Sender<()>,
    /// Subscribed to by the tasks that read a control stream: they may have frames left.
    pub(crate) reading: watch::Sender<()>,
    /// Subscribed to by streams whose last reply is still being sent.
    pub(crate) last_replies: watch::Sender<()>,
    /// What the session was told last of its path, and of what that has carried.
    pub(crate) told: Option<(PathInfo, Traffic)>,
    /// Whether its last frames are being flushed.
    pub(crate) closing: bool,
}

impl Links {
    pub(crate) fn new(incarnation: u64) -> Self {
        Self {
            minted: incarnation << 32,
            ..Self::default()
        }
    }

    pub(crate) const fn mint(&mut self) -> u64 {
        self.minted += 1;
        self.minted
    }

    pub(crate) fn ends(&self) -> Vec<End> {
        let sessions = self.links.values().flat_map(|link| link.sessions.values());
        sessions.map(|session| session.end).collect()
    }

    /// A link's session, unless that is ending.
    pub(crate) fn session(&mut self, link: LinkId, network: NetworkId) -> Option<&mut Session> {
        let session = self.links.get_mut(&link)?.sessions.get_mut(&network);
        session.filter(|session| !session.closing)
    }

    pub(crate) fn network_of(&self, link: LinkId, tag: &[u8; 32]) -> Option<NetworkId> {
        let exported = &self.links.get(&link)?.exported;
        let mut attached = self.attached.iter().copied();
        attached.find(|network| network_tag(*network, exported) == *tag)
    }

    /// A link to the peer that can be used for another session: one that has it already, or else
    /// the newest.
    pub(crate) fn link_to(&self, peer: NodeId, network: NetworkId) -> Option<LinkId> {
        let usable = |(_, link): &(&LinkId, &Link)| {
            link.peer == peer
                && link.conn.close_reason().is_none()
                && link.sessions.values().any(|session| !session.closing)
        };
        let mut usable = self.links.iter().filter(usable);
        let has_it = |(_, link): &(&LinkId, &Link)| link.sessions.contains_key(&network);
        let found = usable.clone().find(has_it).or_else(|| usable.next_back());
        found.map(|(id, _)| *id)
    }

    /// The number of links without an admitted peer, and of handshakes.
    pub(crate) fn unauthenticated(&self) -> usize {
        let unknown = self.links.keys().filter(|link| !self.is_admitted(**link));
        self.handshakes.len() + unknown.count()
    }

    /// The number of those that come from this source.
    pub(crate) fn unauthenticated_from(&self, source: Source) -> usize {
        let from =
            |(id, link): &(&LinkId, &Link)| link.source == Some(source) && !self.is_admitted(**id);
        let shaking = self.handshakes.iter().filter(|from| **from == source);
        shaking.count() + self.links.iter().filter(from).count()
    }

    pub(crate) fn is_admitted(&self, link: LinkId) -> bool {
        self.links.get(&link).is_some_and(|link| {
            let mut networks = link.sessions.keys();
            networks.any(|network| self.admits(*network, link.peer))
        })
    }

    pub(crate) fn admits(&self, network: NetworkId, peer: NodeId) -> bool {
        self.admitted.contains(&(network, peer))
    }

    pub(crate) fn admits_anywhere(&self, peer: NodeId) -> bool {
        self.admitted.iter().any(|(_, admitted)| *admitted == peer)
    }

    pub(crate) fn that_admit(&self, peer: NodeId) -> Vec<NetworkId> {
        let admitted = self.admitted.iter();
        let its = admitted.filter(|(_, admitted)| *admitted == peer);
        its.map(|(network, _)| *network).collect()
    }

    /// The network's session admits the peer: its links get room for jobs.
    pub(crate) fn admit(&mut self, network: NetworkId, peer: NodeId, max_jobs: u32) {
        self.admitted.insert((network, peer));
        for link in self.links.values().filter(|link| link.peer == peer) {
            link.trust(max_jobs);
        }
    }

    /// Removes a session's end from a link. With the last end, the peer's admission is removed too.
    pub(crate) fn take_session(&mut self, link: LinkId, network: NetworkId) -> Option<Session> {
        let at = self.links.get_mut(&link)?;
        let (peer, session) = (at.peer, at.sessions.remove(&network)?);
        self.forget_admission(network, peer);
        Some(session)
    }

    pub(crate) fn take_link(&mut self, link: LinkId) -> Option<Link> {
        let taken = self.links.remove(&link)?;
        for network in taken.sessions.keys() {
            self.forget_admission(*network, taken.peer);
        }
        Some(taken)
    }

    fn forget_admission(&mut self, network: NetworkId, peer: NodeId) {
        let mut left = self.links.values().filter(|link| link.peer == peer);
        if !left.any(|link| link.sessions.contains_key(&network)) {
            self.admitted.remove(&(network, peer));
        }
    }
}

impl Shared {
    /// Adds a connection that is up, and accepts its streams from now on.
    pub(crate) fn add_link(
        self: &Arc<Self>,
        links: &mut Links,
        conn: Connection,
        source: Option<Source>,
    ) -> Option<LinkId> {
        let mut exported = [0; 32];
        conn.export_keying_material(&mut exported, EXPORTER_LABEL, &[])
            .ok()?;
        let id = LinkId(links.mint());
        let peer = NodeId(*conn.remote_id().as_bytes());
        self.config.saved.remember_peer(id, peer);
        let link = Link {
            peer,
            conn: conn.clone(),
            source,
            exported,
            since: self.port.now().mono,
            sessions: BTreeMap::new(),
            early_streams: 0,
            large: Arc::new(Semaphore::new(LARGE_KIB_MAX)),
            media: Arc::new(Semaphore::new(MEDIA_KIB_MAX)),
            served: Arc::default(),
            direct: DirectPath::default(),
        };
        links.links.insert(id, link);
        self.spawn(Arc::clone(self).take_streams(id, conn));
        Some(id)
    }

    /// Makes a link carry a network, and tells its roster, even if the link carried it before.
    pub(crate) fn carry(&self, links: &mut Links, id: LinkId, network: NetworkId) {
        let serial = links.mint();
        let Some(link) = links.links.get_mut(&id) else {
            return;
        };
        let end = End {
            link: id,
            network,
            peer: link.peer,
            serial,
        };
        let session = link.sessions.entry(network);
        session.or_insert_with(|| Session::new(end, &link.conn, &link.exported));
        if links.admitted.contains(&(network, link.peer)) {
            link.trust(self.config.max_jobs);
        }
        let up = roster::Input::LinkUp {
            peer: link.peer,
            link: id,
            dialled: link.source.is_none(),
        };
        self.tell_roster(network, up);
    }

    /// Ends a session's end of a link, unless another session has replaced it. The link ends with
    /// its last session.
    pub(crate) fn lose(&self, end: End, why: LinkLoss, reason: &str) {
        let mut links = self.links();
        let Some(at) = links.links.get(&end.link) else {
            return;
        };
        let found = at.sessions.get(&end.network);
        let Some(session) = found.filter(|found| found.end == end) else {
            return;
        };
        // Where the whole connection is gone, that is the reason.
        let why = at.conn.close_reason().map_or(why, |error| loss_of(&error));
        let why = session.reason(why);
        drop(links.take_session(end.link, end.network));
        self.tell_link_down(end, why);
        self.close_if_unused(&mut links, end.link, reason);
    }

    pub(crate) fn close_if_unused(&self, links: &mut Links, link: LinkId, reason: &str) {
        let found = links.links.get(&link);
        if found.is_some_and(|link| link.sessions.is_empty())
            && let Some(taken) = links.take_link(link)
        {
            taken.conn.close(code::OVER, reason.as_bytes());
        }
    }

    /// Handles the loss of a connection: all of its sessions are told, after the frames that the
    /// peer sent before.
    pub(crate) async fn link_lost(&self, link: LinkId, error: &ConnectionError) {
        let why = loss_of(error);
        let found = self.links().links.get(&link).map(|link| {
            let sessions = link.sessions.values();
            sessions.map(|at| at.reading.clone()).collect::<Vec<_>>()
        });
        let drained = async {
            for readers in found.iter().flatten() {
                readers.closed().await;
            }
        };
        let _ = timeout(DRAIN_WAIT, drained).await;
        let mut links = self.links();
        let Some(taken) = links.take_link(link) else {
            return;
        };
        tracing::debug!(peer = %taken.peer.short(), %error, "a link ended");
        for session in taken.sessions.values() {
            self.tell_link_down(session.end, session.reason(why));
        }
    }
}

impl Link {
    /// Raises an unauthenticated peer's limits to a member's.
    fn trust(&self, max_jobs: u32) {
        let streams = max_jobs.saturating_add(SESSION_STREAMS);
        self.conn
            .set_max_concurrent_bi_streams(VarInt::from_u32(streams));
        // Full and unread streams must not stop a session's frames: see `STREAM_WINDOW`.
        let window = streams.saturating_mul(crate::endpoint::STREAM_WINDOW);
        self.conn.set_receive_window(VarInt::from_u32(window));
    }
}

impl Session {
    fn new(end: End, conn: &Connection, exported: &[u8; 32]) -> Self {
        Self {
            end,
            conn: conn.clone(),
            tag: network_tag(end.network, exported),
            control: None,
            answered: false,
            spare: None,
            spoke: watch::Sender::new(false),
            alive: watch::Sender::new(()),
            reading: watch::Sender::new(()),
            last_replies: watch::Sender::new(()),
            told: None,
            closing: false,
        }
    }

    /// How each of its streams begins.
    pub(crate) fn preface(&self, purpose: Purpose) -> Bytes {
        let tag = self.tag;
        Bytes::copy_from_slice(&Preface { purpose, tag }.encode())
    }

    /// A session that was closing counts as closed by this side, whichever side ends first.
    const fn reason(&self, why: LinkLoss) -> LinkLoss {
        if self.closing {
            LinkLoss::ClosedHere
        } else {
            why
        }
    }
}

fn loss_of(error: &ConnectionError) -> LinkLoss {
    match error {
        ConnectionError::ConnectionClosed(_) | ConnectionError::ApplicationClosed(_) => {
            LinkLoss::ClosedByPeer
        }
        ConnectionError::TimedOut => LinkLoss::TimedOut,
        ConnectionError::LocallyClosed => LinkLoss::ClosedHere,
        ConnectionError::VersionMismatch
        | ConnectionError::TransportError(_)
        | ConnectionError::Reset
        | ConnectionError::CidsExhausted => LinkLoss::Reset,
    }
}
