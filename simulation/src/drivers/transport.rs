//! A simulated node's endpoint: connections, control streams and job streams. It uses the same
//! frames and encoding as the real transport.
//!
//! Inbound control frames are buffered until the session sends its first frame on the link, since
//! it does not read any before then.

pub(crate) mod actors;
mod caches;
mod dials;
mod flow;
mod jobs;
#[cfg(test)]
mod tests;

use super::DriverOut;
use crate::event::{Driven, NodeIndex, Time};
use crate::network::{Body, IDLE_TIMEOUT, Liveness, Network, OnWire, Packet};
use dials::Dial;
use flow::Outgoing;
use jobs::{End, Stream};
use kernel::Signal;
use messages::peer_session::{Input as Session, LinkLoss};
use messages::ports::transport::{Command, DialError, PathInfo, Traffic};
use messages::roster::Input as Roster;
use messages::wire::{ControlFrame, Frame, HEADER_BYTES, Header};
use messages::{Address, Label, LinkId, Message, Micros, NetworkId, NodeId, StreamId};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};

/// Control frames buffered before a session starts: enough for a handshake and the first adverts.
const WAITING_MAX: usize = 16;
/// How many closed links are remembered: one for each session that might still use one.
const GONE_MAX: usize = 1_024;

/// The endpoint's context: the current time, the network and the output buffer.
pub(crate) struct DriverCtx<'a> {
    pub(crate) now: Time,
    pub(crate) network: &'a mut Network,
    pub(crate) out: &'a mut DriverOut,
}

impl DriverCtx<'_> {
    fn tell(&mut self, message: Message) {
        self.out.tell(Address::Transport, message);
    }

    fn later(&mut self, after: Micros, what: Driven) {
        self.out.later.push((after.0, what));
    }
}

/// The endpoint state for one boot.
#[derive(Debug, Default)]
pub(crate) struct Transport {
    /// Whether lending is on hold, as last announced by the lender.
    is_held: bool,
    persons: BTreeMap<(NetworkId, NodeId), messages::Name>,
    index: NodeIndex,
    links_minted: u64,
    streams_minted: u64,
    networks: BTreeSet<NetworkId>,
    links: BTreeMap<LinkId, Link>,
    by_connection: BTreeMap<u64, LinkId>,
    /// This node's external address, and the peer that reported it.
    outside: Option<(NodeId, SocketAddr)>,
    own: Option<SocketAddr>,
    /// The public address announced by the locator.
    public: Option<Ipv4Addr>,
    /// Recently closed links. A session that sends on one receives `LinkDown`.
    gone: BTreeMap<LinkId, NodeId>,
    dials: BTreeMap<u64, Dial>,
    streams: BTreeMap<StreamId, Stream>,
    /// Packets held back while this node is not reading.
    unread: Vec<Packet>,
    actor_streams: actors::ActorStreams,
    /// The device that issued each pending cache query.
    cache_askers: BTreeMap<(NodeId, messages::wire::cache::Question), messages::DeviceId>,
    pub(crate) stages: super::stage_links::StageLinks,
}

#[derive(Debug)]
struct Link {
    connection: u64,
    peer: NodeId,
    peer_index: NodeIndex,
    /// Whether this node dialled.
    dialled: bool,
    /// The dialler's address. `None` for outbound and relayed links.
    source: Option<Ipv4Addr>,
    is_admitted: bool,
    carried: BTreeMap<NetworkId, Carried>,
}

impl Link {
    /// Builds the `LinkUp` message for a network's roster.
    fn up(&self, link: LinkId, network: NetworkId) -> Message {
        let (peer, dialled) = (self.peer, self.dialled);
        let up = Roster::LinkUp {
            peer,
            link,
            dialled,
        };
        Message::Roster(network, up)
    }
}

#[derive(Debug, Default)]
struct Carried {
    session_speaks: bool,
    waiting: Vec<ControlFrame>,
    outgoing: Outgoing,
}

impl Transport {
    /// Ids include the incarnation, so none is reused within a boot.
    pub(crate) fn new(index: NodeIndex, incarnation: u64) -> Self {
        Self {
            index,
            links_minted: incarnation << 32,
            streams_minted: incarnation << 32,
            ..Self::default()
        }
    }

    /// Returns the next incarnation. Like the real driver, it remembers the peers of closed links.
    pub(crate) fn renewed(&self, index: NodeIndex, incarnation: u64) -> Self {
        let live = self.links.iter().map(|(id, link)| (*id, link.peer));
        let latest_first = self.gone().into_iter().chain(live).rev();
        Self {
            gone: latest_first.take(GONE_MAX).collect(),
            ..Self::new(index, incarnation)
        }
    }

    /// The networks in which a session has admitted this peer.
    pub(crate) fn that_admit(&self, peer: NodeId) -> Vec<NetworkId> {
        let links = self
            .links
            .values()
            .filter(|it| it.peer == peer && it.is_admitted);
        let networks = BTreeSet::from_iter(links.flat_map(|link| link.carried.keys().copied()));
        networks.into_iter().collect()
    }

    /// The addresses of all open streams, which exit together with the endpoint.
    pub(crate) fn stream_addresses(&self) -> Vec<Address> {
        self.streams.keys().copied().map(Address::Stream).collect()
    }

    pub(crate) fn command(&mut self, command: Command, ctx: &mut DriverCtx<'_>) {
        match command {
            Command::Attach(network) => {
                self.networks.insert(network);
                self.own = Some(ctx.network.address(self.index));
                self.tell_bound(network, ctx);
            }
            Command::Detach(network) => {
                self.networks.remove(&network);
            }
            Command::Held(is_held) => self.is_held = is_held,
            Command::Outside(ip) => {
                self.public = ip;
                self.tell_all_bound(ctx);
            }
            Command::Person {
                network,
                peer,
                person,
            } => drop(self.persons.insert((network, peer), person)),
            // The simulated network has a single relay, with no authentication.
            Command::Relays { .. }
            | Command::Revoked { .. }
            | Command::Offer { .. }
            | Command::Ask { .. }
            | Command::Fetch { .. }
            | Command::Answer { .. } => {}
            Command::Stage(command) => self.stages.command(ctx.now, command, ctx.out),
            Command::Actors(stream, command) => self.actor_command(stream, command, ctx),
            Command::ResetActors => self.reset_actors(ctx),
            Command::AskForCache(device, peer, it) => self.ask_for_cache((device, peer), it, ctx),
            Command::GiveCache(peer, question, answer) => {
                self.send_to_admitted(peer, Body::Cache(question, Some(answer)), ctx);
            }
            Command::Download(question) => {
                let answer = Driven::MemberAnswers(question);
                ctx.out.later.push((super::fetcher::MEMBER_US, answer));
            }
            Command::Dial {
                network,
                peer,
                addrs,
            } => self.dial(network, peer, &addrs, ctx),
            Command::Send {
                link,
                network,
                frame,
            } => self.send(link, network, frame, ctx),
            Command::Open {
                link,
                network,
                peer,
                request,
                job,
            } => self.open(link, (network, peer), request, &job, ctx),
            Command::Close { link, network, .. } => self.end_session(link, network, None, ctx),
        }
    }

    pub(crate) fn signal(&mut self, signal: Signal, ctx: &mut DriverCtx<'_>) {
        let Signal::Returned { message, why } = signal else {
            return;
        };
        if let Some(link) = messages::ports::stage_link::Link::of(&message) {
            return self.stages.lose(link, ctx.out);
        }
        if let Some(stream) = messages::ports::actor_stream::Stream::of(&message) {
            return self.lose_actors(stream, ctx);
        }
        let Message::Session(network, _, input) = *message else {
            return;
        };
        if let Session::Inbound { stream, .. } = input {
            self.not_decided(stream, why, ctx);
        } else if let Session::Frame { link, .. } = input
            && why.is_full()
        {
            // Dropping the frame would leave a gap in the stream, so end the session.
            kernel::sometimes!(true, "transport: a session has no room for a frame");
            self.end_session(link, network, Some(LinkLoss::Overrun), ctx);
        }
    }

    pub(crate) fn arrive(&mut self, packet: Packet, ctx: &mut DriverCtx<'_>) {
        let Some(packet) = self.not_too_early(packet) else {
            return;
        };
        let Some(packet) = self.take_in(packet, ctx) else {
            return;
        };
        let Packet {
            from,
            connection,
            body,
            ..
        } = packet;
        let speaks = matches!(
            body,
            Body::Control { .. }
                | Body::JobOpen { .. }
                | Body::JobReply { .. }
                | Body::Actors { .. }
        );
        if speaks && self.link_of(connection).is_none() {
            // The connection is already closed at this end, so reply with a reset.
            kernel::sometimes!(true, "transport: a packet of an unknown connection");
            return self.packet_to(from, connection, Body::Close, ctx);
        }
        match body {
            Body::Dial { wanted, way } => {
                if ctx.network.is_wanted(connection) {
                    self.dialled(from, connection, wanted, way, ctx);
                }
            }
            Body::Answer { way, verdict } => match verdict {
                Ok(()) => self.accepted(from, connection, way, ctx),
                Err(why) => {
                    let is_other = why == DialError::WrongPeer;
                    kernel::sometimes!(is_other, "transport: somebody else answers a dial");
                    kernel::sometimes!(!is_other, "transport: a dial is refused");
                    self.fail_dial(connection, &why, ctx);
                }
            },
            Body::Control { network, frame } => self.control(connection, network, frame, ctx),
            Body::JobOpen {
                network,
                stream,
                bytes,
            } => self.job_open(connection, network, stream, &bytes, ctx),
            Body::JobReply { stream, bytes } => self.job_reply(stream, &bytes, ctx),
            Body::JobRead { stream, bytes } => self.job_read(connection, stream, bytes, ctx),
            Body::JobEnd { stream } => self.job_end(stream, ctx),
            Body::JobCancel { stream } => self.job_cancel(connection, stream, ctx),
            Body::Actors {
                network,
                number,
                part,
            } => self.actor_packet(connection, (network, number), part, ctx),
            Body::Cache(question, answer) => self.cache_packet(connection, (question, answer), ctx),
            Body::Close => {
                if let Some(link) = self.link_of(connection) {
                    self.lose(link, LinkLoss::ClosedByPeer, ctx);
                }
            }
        }
    }

    /// Checks a connection for a reset or an idle timeout.
    pub(crate) fn check(&mut self, connection: u64, hears: Liveness, ctx: &mut DriverCtx<'_>) {
        let Some(link) = self.link_of(connection) else {
            return;
        };
        match hears {
            Liveness::Fine => {}
            Liveness::Reset => {
                kernel::sometimes!(true, "transport: a link is answered by a reset");
                self.lose(link, LinkLoss::Reset, ctx);
            }
            Liveness::Nothing(since) if ctx.now >= since + IDLE_TIMEOUT.0 => {
                kernel::sometimes!(true, "transport: a link is idle for too long");
                self.lose(link, LinkLoss::TimedOut, ctx);
            }
            Liveness::Nothing(since) => {
                let rest = Micros(since + IDLE_TIMEOUT.0 - ctx.now);
                ctx.later(rest, Driven::IdleCheck(connection));
            }
        }
    }

    /// `source` is the dialler's address for an inbound link. `networks` lists the networks that
    /// requested an outbound one.
    fn add_link(
        &mut self,
        connection: u64,
        peer_index: NodeIndex,
        source: Option<Ipv4Addr>,
        networks: &BTreeSet<NetworkId>,
        ctx: &DriverCtx<'_>,
    ) -> LinkId {
        self.links_minted += 1;
        let link = LinkId(self.links_minted);
        let carried = networks.iter().map(|of| (*of, Carried::default()));
        let entry = Link {
            connection,
            peer: ctx.network.ids[peer_index],
            peer_index,
            dialled: !networks.is_empty(),
            source,
            is_admitted: false,
            carried: carried.collect(),
        };
        self.by_connection.insert(connection, link);
        self.links.insert(link, entry);
        link
    }

    fn send(
        &mut self,
        link: LinkId,
        network: NetworkId,
        frame: Box<ControlFrame>,
        ctx: &mut DriverCtx<'_>,
    ) {
        let Some(entry) = self.links.get_mut(&link) else {
            if let Some(peer) = self.gone.get(&link) {
                kernel::sometimes!(true, "transport: a session sends on a link that is gone");
                let why = LinkLoss::Reset;
                let input = Session::LinkDown { link, why };
                ctx.tell(Message::Session(network, *peer, input));
            }
            return;
        };
        entry.is_admitted |= matches!(*frame, ControlFrame::Admit(()));
        let frame = match ctx.network.carries_frames {
            true => {
                let len = frame.encoded_len();
                OnWire::Frame(frame, len)
            }
            false => match frame.encode() {
                Ok(bytes) => OnWire::Bytes(bytes),
                Err(_) => return,
            },
        };
        let carried = entry.carried.entry(network).or_default();
        let is_first = !std::mem::replace(&mut carried.session_speaks, true);
        let (peer, connection) = (entry.peer, entry.connection);
        for frame in std::mem::take(&mut carried.waiting) {
            let input = Session::Frame { link, frame };
            ctx.tell(Message::Session(network, peer, input));
        }
        if is_first && let Some(path) = ctx.network.path_info(connection, self.index) {
            ctx.tell(Message::Session(network, peer, path_of(link, path)));
        }
        self.write((link, network), frame, ctx);
    }

    /// Notifies a connection's sessions of its current path.
    pub(crate) fn tell_path(&self, connection: u64, ctx: &mut DriverCtx<'_>) {
        let path = ctx.network.path_info(connection, self.index);
        let (Some((link, entry)), Some(path)) = (self.link_on(connection), path) else {
            return;
        };
        let speaking = entry.carried.iter().filter(|(_, of)| of.session_speaks);
        for (of, _) in speaking {
            ctx.tell(Message::Session(*of, entry.peer, path_of(link, path)));
        }
    }

    fn control(
        &mut self,
        connection: u64,
        network: NetworkId,
        frame: OnWire,
        ctx: &mut DriverCtx<'_>,
    ) {
        let Some(link) = self.link_of(connection) else {
            return;
        };
        if !self.networks.contains(&network) {
            kernel::sometimes!(true, "transport: a frame for a network that is not here");
            return self.drop_link(link, ctx);
        }
        let Some(entry) = self.links.get_mut(&link) else {
            return;
        };
        let peer = entry.peer;
        let frame = match frame {
            OnWire::Frame(frame, _) => Ok(Some(*frame)),
            OnWire::Bytes(bytes) => decode::<ControlFrame>(&bytes),
        };
        if !entry.carried.contains_key(&network) {
            // Real sessions have separate streams, so a late frame cannot start a new session.
            let is_late = !matches!(frame, Ok(Some(ControlFrame::Hello(_))));
            if is_late && !entry.carried.is_empty() {
                return;
            }
            ctx.tell(entry.up(link, network));
        }
        let carried = entry.carried.entry(network).or_default();
        let input = match frame {
            Ok(Some(frame)) if carried.session_speaks => Session::Frame { link, frame },
            Ok(Some(frame)) if carried.waiting.len() < WAITING_MAX => {
                return carried.waiting.push(frame);
            }
            Ok(_) => {
                kernel::sometimes!(
                    true,
                    "transport: a frame is dropped before its session speaks"
                );
                return;
            }
            Err(why) => Session::BadFrame {
                link,
                why: Label::truncated(&why),
            },
        };
        ctx.tell(Message::Session(network, peer, input));
    }

    pub(crate) fn connections_with(&self, peer: NodeId) -> Vec<u64> {
        let with_peer = self.links.values().filter(|link| link.peer == peer);
        with_peer.map(|link| link.connection).collect()
    }

    /// The connection and stream id of the first job that this node is serving for `peer`.
    pub(crate) fn serves(&self, peer: NodeIndex) -> Option<(u64, StreamId)> {
        let is_with = |stream: &&Stream| {
            let link = self.link_on(stream.connection);
            let is_theirs = link.is_some_and(|(_, link)| link.peer_index == peer);
            is_theirs && matches!(stream.end, End::Serving(_))
        };
        let stream = self.streams.values().find(is_with)?;
        Some((stream.connection, stream.number))
    }

    /// Recently closed links and their peers.
    pub(crate) fn gone(&self) -> Vec<(LinkId, NodeId)> {
        self.gone
            .iter()
            .map(|(link, peer)| (*link, *peer))
            .collect()
    }

    /// Returns the longest queue of frames waiting for a session to start, the longest queue of
    /// packets waiting for a dial to complete, and the number of remembered closed links.
    pub(crate) fn crowds(&self) -> (usize, usize, usize) {
        let carried = self.links.values().flat_map(|link| link.carried.values());
        let unheard = carried.map(|carried| carried.waiting.len()).max();
        let early = self.dials.values().map(|dial| dial.early.len()).max();
        (unheard.unwrap_or(0), early.unwrap_or(0), self.gone.len())
    }

    /// Closes a connection from this end.
    pub(super) fn drop_link(&mut self, link: LinkId, ctx: &mut DriverCtx<'_>) {
        let Some(entry) = self.links.get(&link) else {
            return;
        };
        self.packet_to(entry.peer_index, entry.connection, Body::Close, ctx);
        self.lose(link, LinkLoss::ClosedHere, ctx);
    }

    /// Removes a closed connection and notifies its sessions and streams.
    pub(super) fn lose(&mut self, link: LinkId, why: LinkLoss, ctx: &mut DriverCtx<'_>) {
        let Some(entry) = self.links.remove(&link) else {
            return;
        };
        self.by_connection.remove(&entry.connection);
        self.unread
            .retain(|packet| packet.connection != entry.connection);
        self.gone.insert(link, entry.peer);
        if self.gone.len() > GONE_MAX {
            kernel::sometimes!(true, "transport: the oldest link that is gone is forgotten");
            self.gone.pop_first();
        }
        let streams = self.streams.iter();
        let ended = streams.filter(|(_, stream)| stream.connection == entry.connection);
        for stream in ended.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.forget_stream(stream, ctx);
        }
        for network in entry.carried.into_keys() {
            self.end_actors(entry.connection, (network, entry.peer), ctx);
            let input = Session::LinkDown { link, why };
            ctx.tell(Message::Session(network, entry.peer, input));
        }
        ctx.out.forgotten.push(entry.connection);
    }

    /// Detaches a session from a link, notifying it if `why` is set. The link closes with its last
    /// session.
    pub(super) fn end_session(
        &mut self,
        link: LinkId,
        network: NetworkId,
        why: Option<LinkLoss>,
        ctx: &mut DriverCtx<'_>,
    ) {
        let Some(entry) = self.links.get_mut(&link) else {
            return;
        };
        if entry.carried.remove(&network).is_none() {
            // An earlier frame already ended the session.
            return;
        }
        let (peer, is_last) = (entry.peer, entry.carried.is_empty());
        let connection = entry.connection;
        self.end_actors(connection, (network, peer), ctx);
        if let Some(why) = why {
            let input = Session::LinkDown { link, why };
            ctx.tell(Message::Session(network, peer, input));
        }
        if is_last {
            self.drop_link(link, ctx);
        }
    }

    fn link_of(&self, connection: u64) -> Option<LinkId> {
        self.by_connection.get(&connection).copied()
    }

    fn link_on(&self, connection: u64) -> Option<(LinkId, &Link)> {
        let link = self.link_of(connection)?;
        Some((link, self.links.get(&link)?))
    }

    fn packet_to(&self, to: NodeIndex, connection: u64, body: Body, ctx: &mut DriverCtx<'_>) {
        ctx.out.packets.push(Packet {
            from: self.index,
            to,
            connection,
            body,
        });
    }
}

/// Builds the message that reports a session's path.
fn path_of(link: LinkId, path: PathInfo) -> Session {
    let traffic = Traffic::default();
    Session::Path {
        link,
        path,
        traffic,
    }
}

/// Decodes one complete frame. Returns `None` if its kind is unknown.
pub(crate) fn decode<F: Frame>(bytes: &[u8]) -> Result<Option<F>, String> {
    let (header, body) = bytes
        .split_first_chunk::<HEADER_BYTES>()
        .ok_or("a short frame")?;
    let header = Header::parse(*header, F::BYTES_MAX).map_err(|error| error.to_string())?;
    F::decode_body(header.kind, body).map_err(|error| error.to_string())
}
