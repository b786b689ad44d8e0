//! Simulated connections: their ends, paths, stream ordering and liveness.

use super::packet::{Channel, Packet};
use super::{IDLE_TIMEOUT, KEEP_ALIVE, Network};
use crate::event::{Driven, NodeIndex, Time};
use std::net::SocketAddrV4;

/// The index of a connection end. The dialler comes first.
pub(super) type Side = usize;
pub(super) const DIALLER: Side = 0;
pub(super) const ACCEPTOR: Side = 1;

pub(super) const fn other(side: Side) -> Side {
    1 - side
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EndState {
    Absent,
    Open,
    /// Closed locally. The endpoint answers later packets with a reset.
    Closed(Time),
    /// The process has died. Its successor does not know the connection and cannot reset it.
    Dead(Time),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct End {
    pub(super) node: NodeIndex,
    pub(super) hold: EndState,
    /// The peer's address as seen from this end.
    pub(super) remote: SocketAddrV4,
}

/// The send state of one end.
#[derive(Debug, Default)]
pub(super) struct Direction {
    /// The arrival time of the last packet on the control stream.
    control: Time,
    /// The last arrival time of each job stream with packets in flight.
    pub(super) jobs: Vec<(u64, Time)>,
    /// When the path finishes transmitting everything sent so far.
    pub(super) busy_until: Time,
    /// When this end last sent a packet, including acknowledgements.
    pub(super) sent: Time,
    /// When this direction became blocked.
    pub(super) blocked: Option<Time>,
    /// Packets awaiting retransmission.
    pub(super) held: Vec<Packet>,
}

impl Direction {
    /// Delays the arrival time `at` as needed to keep the packet's stream in order.
    pub(super) fn in_order(&mut self, now: Time, channel: Channel, at: Time) -> Time {
        let last = match channel {
            Channel::Loose => return at,
            Channel::Control => &mut self.control,
            Channel::Job(stream) => {
                let known = self.jobs.iter().position(|(of, _)| *of == stream);
                let place = known.unwrap_or_else(|| {
                    // Forget streams that have no packets in flight.
                    self.jobs.retain(|(_, last)| *last >= now);
                    self.jobs.push((stream, 0));
                    self.jobs.len() - 1
                });
                &mut self.jobs[place].1
            }
        };
        *last = at.max(*last + 1);
        *last
    }
}

#[derive(Debug)]
pub(super) struct Connection {
    pub(super) name: u64,
    pub(super) ends: [End; 2],
    /// Indexed by the sending side.
    pub(super) directions: [Direction; 2],
    pub(super) relayed: bool,
    /// Whether either end is behind a NAT, so that every packet needs translating.
    pub(super) boxed: bool,
}

impl Connection {
    /// The side a node is on. A self-dial has it on both, but never completes the handshake.
    pub(super) fn side(&self, node: NodeIndex) -> Option<Side> {
        let at =
            |side: Side| self.ends[side].node == node && self.ends[side].hold != EndState::Absent;
        [DIALLER, ACCEPTOR].into_iter().find(|side| at(*side))
    }

    /// The node on this side, and its peer.
    pub(super) const fn nodes(&self, side: Side) -> (NodeIndex, NodeIndex) {
        (self.ends[side].node, self.ends[other(side)].node)
    }

    /// Whether both ends are open.
    pub(super) fn is_open(&self) -> bool {
        self.ends.iter().all(|end| end.hold == EndState::Open)
    }
}

/// All connections with at least one open end. Slots are reused, so the table only grows to the
/// peak number of connections.
#[derive(Debug, Default)]
pub(super) struct Connections {
    places: Vec<Option<Connection>>,
    free: Vec<usize>,
    /// The number of connections created so far.
    begun: u32,
}

/// Placeholder for an end without a remote address.
const NOWHERE: SocketAddrV4 = SocketAddrV4::new(std::net::Ipv4Addr::UNSPECIFIED, 0);

impl Connections {
    /// Creates an outgoing connection. The low half of its id is the slot index.
    pub(super) fn begin(&mut self, node: NodeIndex) -> u64 {
        let end = |hold| End {
            node,
            hold,
            remote: NOWHERE,
        };
        let place = self.free.pop().unwrap_or(self.places.len());
        if place == self.places.len() {
            self.places.push(None);
        }
        self.begun += 1;
        let name = u64::from(self.begun) << 32 | place as u64;
        self.places[place] = Some(Connection {
            name,
            ends: [end(EndState::Open), end(EndState::Absent)],
            directions: Default::default(),
            relayed: false,
            boxed: false,
        });
        name
    }

    pub(super) fn get(&self, name: u64) -> Option<&Connection> {
        let found = self.places.get(place_of(name))?.as_ref();
        found.filter(|found| found.name == name)
    }

    /// Looks up a connection and the node's side of it.
    pub(super) fn at(&self, name: u64, node: NodeIndex) -> Option<(&Connection, Side)> {
        let connection = self.get(name)?;
        Some((connection, connection.side(node)?))
    }

    pub(super) fn get_mut(&mut self, name: u64) -> Option<&mut Connection> {
        let found = self.places.get_mut(place_of(name))?.as_mut();
        found.filter(|found| found.name == name)
    }

    /// All connections, in slot order.
    pub(super) fn all(&self) -> impl Iterator<Item = &Connection> {
        self.places.iter().flatten()
    }

    pub(super) fn all_mut(&mut self) -> impl Iterator<Item = &mut Connection> {
        self.places.iter_mut().flatten()
    }

    pub(super) fn ends(&self) -> impl Iterator<Item = (Side, &Connection)> {
        self.all().flat_map(|of| [(DIALLER, of), (ACCEPTOR, of)])
    }

    /// Closes one end. Returns the peer if its end is still open.
    pub(super) fn let_go(&mut self, name: u64, side: Side, hold: EndState) -> Option<NodeIndex> {
        let connection = self.get_mut(name)?;
        if connection.ends[side].hold != EndState::Open {
            return None;
        }
        connection.ends[side].hold = hold;
        connection.directions[side].held = Vec::new();
        let rest = connection.ends[other(side)];
        if rest.hold == EndState::Open {
            return Some(rest.node);
        }
        self.places[place_of(name)] = None;
        self.free.push(place_of(name));
        None
    }
}

const fn place_of(name: u64) -> usize {
    name as u32 as usize
}

/// The peer's liveness, as observed from one end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Liveness {
    /// The other end sends at least every [`KEEP_ALIVE`].
    Fine,
    /// The peer has closed the connection and answers every packet with a reset.
    Reset,
    /// Nothing has arrived since this time.
    Nothing(Time),
}

impl Network {
    /// The liveness that a node observes on a connection.
    pub(crate) fn hearing(&self, now: Time, name: u64, node: NodeIndex) -> Liveness {
        let Some((connection, side)) = self.connections.at(name, node) else {
            return Liveness::Fine;
        };
        let peer = connection.ends[other(side)];
        if connection.ends[side].hold != EndState::Open || peer.hold == EndState::Absent {
            return Liveness::Fine;
        }
        let (to_here, from_here) = (
            &connection.directions[other(side)],
            &connection.directions[side],
        );
        let dead = match peer.hold {
            EndState::Dead(since) => Some(since),
            EndState::Absent | EndState::Open | EndState::Closed(_) => None,
        };
        let since = [
            self.faults.cut_since(peer.node, node),
            self.faults.silent_since(peer.node),
            self.faults
                .clogged(now, peer.node, node)
                .map(|(since, _)| since),
            to_here.blocked,
            dead,
        ];
        let since = since.into_iter().flatten().min();
        let EndState::Closed(closed) = peer.hold else {
            return since.map_or(Liveness::Fine, Liveness::Nothing);
        };
        let asks = self.faults.cut_since(node, peer.node).is_none() && from_here.blocked.is_none();
        match since {
            None if asks => Liveness::Reset,
            None => Liveness::Nothing(closed),
            Some(since) => Liveness::Nothing(since.min(closed)),
        }
    }

    /// Schedules an idle timeout check for every end that has just stopped receiving.
    pub(crate) fn check_hearing(&mut self, now: Time) {
        let hears = |name, node| self.hearing(now, name, node);
        let ends = self.connections.ends();
        let ends = ends.map(|(side, of)| (of.name, of.ends[side].node));
        let deaf = ends.filter(|(name, node)| hears(*name, *node) == Liveness::Nothing(now));
        for (name, node) in deaf.collect::<Vec<_>>() {
            self.check_at(now + IDLE_TIMEOUT.0, name, node);
        }
    }

    /// Stalls or resumes a node's reads from a peer. Acknowledgements, closes and other
    /// transport-level work continue.
    pub(crate) fn read(&mut self, now: Time, from: NodeIndex, to: NodeIndex, reads: bool) {
        self.faults.read(from, to, reads);
        if !reads {
            return;
        }
        let late = self.paths.of(to, from).probe_timeout();
        for (connection, peer) in self.held_by(from) {
            if peer == to {
                let what = Driven::Window(connection);
                self.timers.push((now + late, from, what));
            }
        }
    }

    pub(crate) fn is_cut(&self, from: NodeIndex, to: NodeIndex) -> bool {
        self.faults.cut_since(from, to).is_some()
    }

    /// Schedules an idle check for a node's end of a connection.
    pub(crate) fn check_at(&mut self, at: Time, connection: u64, node: NodeIndex) {
        self.timers.push((at, node, Driven::IdleCheck(connection)));
    }

    /// Closes a node's end. Unless notified, the peer finds out when its next keep-alive is
    /// answered with a reset.
    pub(crate) fn let_go(&mut self, now: Time, name: u64, node: NodeIndex) {
        if let Some((_, side)) = self.connections.at(name, node)
            && let Some(peer) = self.connections.let_go(name, side, EndState::Closed(now))
        {
            let late = self.paths.of(node, peer).probe_timeout();
            self.check_at(now + KEEP_ALIVE.0 + late, name, peer);
        }
    }

    /// Handles a process crash. The next process has new keys, so it cannot reset the old
    /// connections.
    pub(crate) fn died(&mut self, now: Time, node: NodeIndex) {
        self.gave_up(node, EndState::Dead(now));
        self.check_hearing(now);
    }

    /// Handles a restart of a node's endpoint.
    pub(crate) fn renewed(&mut self, now: Time, node: NodeIndex) {
        let held = self.held_by(node);
        self.gave_up(node, EndState::Closed(now));
        for (name, peer) in held {
            self.check_at(now + KEEP_ALIVE.0, name, peer);
        }
    }

    fn gave_up(&mut self, node: NodeIndex, hold: EndState) {
        let ends = self.connections.ends();
        let here = ends.filter(|(side, of)| of.ends[*side].node == node);
        for (name, side) in here.map(|(side, of)| (of.name, side)).collect::<Vec<_>>() {
            self.connections.let_go(name, side, hold);
            if let Some(connection) = self.connections.get_mut(name)
                && let of @ EndState::Closed(_) = &mut connection.ends[side].hold
            {
                *of = hold;
            }
        }
    }
}
