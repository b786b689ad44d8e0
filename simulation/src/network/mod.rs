//! The simulated network. Connections carry reliable, independently ordered streams through NATs
//! and over paths with latency, jitter, loss, cuts and silence.
//!
//! This models iroh's QUIC rather than running it:
//! `docs/decisions/0002-a-model-of-the-transport.md` explains why, and what the model must match. A
//! packet here is whatever a driver hands to the transport: a frame or a connection state change.
//! Acknowledgements, keep-alives and probes are not packets; their effects are computed on demand.

mod access;
mod addresses;
mod connection;
mod faults;
mod packet;
mod passage;
mod path;
#[cfg(test)]
mod tests;

pub(crate) use access::Rates;
pub(crate) use addresses::Reach;
pub use addresses::{Dependence, Nat, Obstacle};
pub(crate) use connection::Liveness;
pub(crate) use packet::{Body, OnWire, Packet, Way};
pub use path::{Latency, PathModel, Tail};

use crate::event::{Driven, NodeIndex, Time};
use access::Access;
use addresses::AddressPlan;
use connection::{Connections, DIALLER, EndState};
use faults::{BlockedPaths, Faults};
use kernel::Entropy;
use messages::locator::Mapping;
use messages::{Micros, NodeId};
use path::Paths;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

/// The connection idle timeout, as in the real transport.
pub(crate) const IDLE_TIMEOUT: Micros = Micros::from_secs(10);
/// The dial timeout, as in the real transport.
pub(crate) const DIAL_TIMEOUT: Micros = Micros::from_secs(5);
/// The retransmission interval for the initial packet: QUIC's probe timeout before any RTT sample
/// (RFC 9002, 6.2.2), and iroh's cap on later ones.
pub(crate) const DIAL_RETRY: Micros = Micros(PTO_MAX);
/// The keep-alive interval, as in the real transport. Keep-alives refresh NAT mappings.
pub(crate) const KEEP_ALIVE: Micros = Micros::from_secs(3);
/// The maximum probe timeout: iroh's cap for idle timeouts under 25 s.
const PTO_MAX: u64 = 1_000_000;

/// The latency between two nodes behind the same NAT.
const LAN: Latency = Latency::new(Micros(200), Micros(300));

/// The kind of path between two nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PathClass {
    /// Peer to peer.
    Direct,
    /// Through a relay.
    Relayed,
    /// No path exists. Holds the reason the last dial failed.
    None(Option<Obstacle>),
}

#[derive(Clone, Debug)]
pub(crate) struct NetworkConfig {
    /// The default path model.
    pub(crate) path: PathModel,
    /// NATs and the nodes behind them, innermost first.
    pub(crate) boxes: Vec<(Vec<NodeIndex>, Nat)>,
    /// Rate-limited access links, by node.
    pub(crate) access: Vec<(NodeIndex, Rates)>,
    /// Whether nodes learn their external addresses from the peers they dial.
    pub(crate) reflection: bool,
    /// Whether there is a STUN server. If so, endpoint-independent NATs preserve ports.
    pub(crate) stun: bool,
    /// The path from a node to the relay, if there is a relay.
    pub(crate) relay: Option<PathModel>,
}

/// Counters for rare network events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Duplicated packets. The transport deduplicates stream packets.
    pub duplicates: u64,
    /// Packets held back by a cut, a clog or a NAT.
    pub held: u64,
    /// Connections that migrated to a new address.
    pub migrations: u64,
}

/// The relay, which can reach every node.
#[derive(Debug)]
struct Relay {
    leg: PathModel,
    /// Whether the relay is down.
    gone: bool,
    refused: BTreeSet<NodeIndex>,
}

impl Relay {
    fn carries(&self, from: NodeIndex, to: NodeIndex) -> bool {
        !self.gone && !self.refused.contains(&from) && !self.refused.contains(&to)
    }
}

#[derive(Debug)]
pub(crate) struct Network {
    pub(crate) ids: Vec<NodeId>,
    entropy: Entropy,
    paths: Paths,
    access: Access,
    pub(crate) faults: Faults,
    connections: Connections,
    addresses: AddressPlan,
    reflection: bool,
    relay: Option<Relay>,
    /// Why the last dial between two nodes failed, if NATs are involved.
    obstacles: BTreeMap<(NodeIndex, NodeId), Obstacle>,
    /// Pending packet arrivals, scheduled ahead of the timers.
    pub(crate) arrivals: Vec<(Time, Packet)>,
    /// Pending timer events, with their time and node.
    pub(crate) timers: Vec<(Time, NodeIndex, Driven)>,
    pub(crate) counts: Counts,
    /// Whether control frames are passed without encoding.
    pub(crate) carries_frames: bool,
    pub(crate) packets: u64,
    pub(crate) bytes: u64,
    /// The number of bytes that each node has sent.
    pub(crate) sent_by: Vec<u64>,
    /// Packet counts for the monitored (sender, receiver) pairs.
    pub(crate) counted: BTreeMap<(NodeIndex, NodeIndex), u64>,
    /// Whether record update broadcasts are dropped.
    pub(crate) loses_updates: bool,
    /// The number of dials that each node has started.
    pub(crate) dials: BTreeMap<NodeIndex, u64>,
}

impl NetworkConfig {
    /// Uniform paths and no NATs.
    pub(crate) const fn new(path: PathModel) -> Self {
        Self {
            path,
            boxes: Vec::new(),
            access: Vec::new(),
            reflection: false,
            stun: false,
            relay: None,
        }
    }
}

impl Network {
    pub(crate) fn new(plan: &NetworkConfig, ids: Vec<NodeId>, entropy: Entropy) -> Self {
        let mut addresses = AddressPlan::new(ids.len());
        for (behind, nat) in &plan.boxes {
            addresses.shelter(behind, *nat);
        }
        if plan.stun {
            addresses.keep_ports();
        }
        let mut paths = Paths::new(plan.path);
        for (one, two) in addresses.neighbours() {
            paths.set(one, two, PathModel::new(LAN));
        }
        let relay = plan.relay.map(|leg| Relay {
            leg,
            gone: false,
            refused: BTreeSet::new(),
        });
        Self {
            entropy,
            paths,
            access: Access::new(&plan.access),
            faults: Faults::default(),
            connections: Connections::default(),
            addresses,
            reflection: plan.reflection,
            relay,
            obstacles: BTreeMap::new(),
            arrivals: Vec::new(),
            timers: Vec::new(),
            counts: Counts::default(),
            carries_frames: false,
            packets: 0,
            bytes: 0,
            sent_by: vec![0; ids.len()],
            ids,
            counted: BTreeMap::new(),
            loses_updates: false,
            dials: BTreeMap::new(),
        }
    }

    /// Takes the relay down, or brings it back. Returns false if there is no relay or nothing
    /// changes.
    pub(crate) fn relay_gone(&mut self, gone: bool) -> bool {
        let relay = self.relay.as_mut();
        relay.is_some_and(|relay| std::mem::replace(&mut relay.gone, gone) != gone)
    }

    pub(crate) fn relay_refuses(&mut self, node: NodeIndex) {
        if let Some(relay) = &mut self.relay {
            relay.refused.insert(node);
        }
    }

    /// Whether the relay forwards packets between two nodes.
    fn is_relayed(&self, from: NodeIndex, to: NodeIndex) -> bool {
        let relay = self.relay.as_ref();
        relay.is_some_and(|relay| relay.carries(from, to))
    }

    /// Creates an outgoing connection from a node.
    pub(crate) fn begin(&mut self, node: NodeIndex) -> u64 {
        *self.dials.entry(node).or_default() += 1;
        self.connections.begin(node)
    }

    /// A node's local listen address.
    pub(crate) fn address(&self, node: NodeIndex) -> SocketAddr {
        self.addresses.address(node).into()
    }

    /// A node's subnet, and an id for its router.
    pub(crate) fn lan_of(&self, node: NodeIndex) -> (messages::lan::Subnet, [u8; 2]) {
        self.addresses.lan_of(node)
    }

    /// The result of a node's STUN query.
    pub(crate) fn mapping(&mut self, now: Time, node: NodeIndex) -> Mapping {
        match self.addresses.reflexive(now, node) {
            Some(seen) if seen.port() == self.address(node).port() => {
                Mapping::KeepsPorts(*seen.ip())
            }
            Some(_) => Mapping::ChangesPorts,
            None => Mapping::Unanswered,
        }
    }

    /// The external address that a node learns from the reply to its dial. `None` if reflection is
    /// off or the peer is on the same LAN.
    pub(crate) fn reflected(&self, node: NodeIndex, way: Way) -> Option<SocketAddr> {
        let outside =
            way.seen != self.addresses.address(node) && !addresses::is_private(*way.seen.ip());
        (self.reflection && outside).then(|| way.seen.into())
    }

    /// Overrides the model of these one-way paths.
    pub(crate) fn set_path(&mut self, from: &[NodeIndex], to: &[NodeIndex], path: PathModel) {
        for one in from {
            for two in to {
                self.paths.set(*one, *two, path);
            }
        }
    }

    pub(crate) fn cut(&mut self, now: Time, from: &[NodeIndex], to: &[NodeIndex]) {
        let cut = BlockedPaths::new(from, to, now, Time::MAX);
        self.faults.cuts.push(cut);
        self.check_hearing(now);
    }

    /// Delays traffic from one set of nodes to another for this duration.
    pub(crate) fn clog(&mut self, now: Time, from: &[NodeIndex], to: &[NodeIndex], span: Micros) {
        self.faults.clog(now, now + span.0, from, to);
        if span >= IDLE_TIMEOUT {
            self.check_hearing(now);
        }
    }

    /// Heals all cuts. Held packets are sent at the sender's next retransmission.
    pub(crate) fn heal(&mut self, now: Time) {
        self.faults.cuts.clear();
        for (side, connection) in self.connections.ends() {
            if let Some(since) = connection.directions[side].blocked {
                let (node, peer) = connection.nodes(side);
                let at = passage::next_try(since, now, self.paths.of(node, peer));
                let again = Driven::Resend(connection.name);
                self.timers.push((at, node, again));
            }
        }
    }

    pub(crate) fn silence(&mut self, now: Time, node: NodeIndex, silent: bool) {
        if silent {
            self.faults.silent.entry(node).or_insert(now);
        } else if let Some(since) = self.faults.silent.remove(&node) {
            self.woke(now, node, since);
        }
    }

    /// A node's open connections, each with its peer.
    pub(crate) fn held_by(&self, node: NodeIndex) -> Vec<(u64, NodeIndex)> {
        let ends = self.connections.ends();
        let held = ends.filter(|(side, of)| of.is_open() && of.ends[*side].node == node);
        held.map(|(side, of)| (of.name, of.nodes(side).1)).collect()
    }

    /// Whether the path between two nodes is fault-free in both directions.
    pub(crate) fn is_open(&self, now: Time, one: NodeIndex, two: NodeIndex) -> bool {
        let faulty = |from, to| {
            self.faults.cut_since(from, to).is_some()
                || self.faults.clogged(now, from, to).is_some()
                || self.faults.silent_since(from).is_some()
                || !self.faults.reads(from, to)
        };
        !faulty(one, two) && !faulty(two, one)
    }

    /// Whether a node is behind a NAT, and so may be unreachable.
    pub(crate) fn is_boxed(&self, node: NodeIndex) -> bool {
        self.addresses.is_boxed(node)
    }

    /// The expected outcome of dialling a peer. Dials through a working relay succeed.
    pub(crate) fn reach(&self, from: NodeIndex, to: NodeIndex) -> Reach {
        match self.is_relayed(from, to) {
            true => Reach::Known,
            false => self.addresses.reach(from, to, self.reflection),
        }
    }

    /// Whether the dialler is still waiting for a reply on this connection.
    pub(crate) fn is_wanted(&self, connection: u64) -> bool {
        let connection = self.connections.get(connection);
        connection.is_some_and(|of| of.ends[DIALLER].hold == EndState::Open)
    }

    pub(crate) fn class(&self, one: NodeIndex, two: NodeIndex) -> PathClass {
        let between = |connection: &&connection::Connection| {
            connection.is_open() && [(one, two), (two, one)].contains(&connection.nodes(DIALLER))
        };
        let mut found = self.connections.all().filter(between);
        match found.next() {
            Some(of) if found.any(|of| !of.relayed) || !of.relayed => PathClass::Direct,
            Some(_) => PathClass::Relayed,
            None => {
                let walled = [one, two]
                    .iter()
                    .any(|node| self.addresses.is_walled(*node));
                let known = self.obstacles.get(&(one, self.ids[two])).copied();
                PathClass::None(walled.then_some(Obstacle::UdpBlocked).or(known))
            }
        }
    }
}

const _: () = assert!(
    IDLE_TIMEOUT.0 > DIAL_TIMEOUT.0 && IDLE_TIMEOUT.0 > 3 * KEEP_ALIVE.0,
    "a dial fails before a link is given up, and three keep-alive packets fit in the idle time"
);
