//! Addressing and routing for public nodes and nodes behind single or nested NATs. Terminology
//! follows RFC 4787.

use crate::event::{NodeIndex, Time};
use messages::Micros;
use messages::lan::Subnet;
use serde::{Deserialize, Serialize};
use std::net::{Ipv4Addr, SocketAddrV4};

/// The part of the remote endpoint that a NAT's mapping or filtering depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Dependence {
    /// Endpoint-independent.
    Endpoint,
    /// Address-dependent.
    Address,
    /// Address- and port-dependent.
    AddressAndPort,
}

impl Dependence {
    /// Whether two remote endpoints are treated as equivalent.
    fn equates(self, one: SocketAddrV4, two: SocketAddrV4) -> bool {
        match self {
            Self::Endpoint => true,
            Self::Address => one.ip() == two.ip(),
            Self::AddressAndPort => one == two,
        }
    }
}

/// A NAT or firewall.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Nat {
    /// Determines which destinations share an external address for a given internal address.
    pub mapping: Dependence,
    /// How closely an inbound packet's source must match an earlier outbound destination.
    pub filtering: Dependence,
    /// How long a mapping and its filter entries last without outbound traffic.
    pub expiry: Micros,
    /// Whether internal nodes can reach each other through their external addresses.
    pub hairpin: bool,
    /// Whether all UDP is blocked.
    pub udp_blocked: bool,
}

impl Nat {
    /// Any host may send to a mapped address.
    pub const FULL_CONE: Self = Self::cone(Dependence::Endpoint);
    /// Only a host that has been contacted may reply, from any port.
    pub const RESTRICTED: Self = Self::cone(Dependence::Address);
    /// Only a host that has been contacted may reply, and only from the same port.
    pub const PORT_RESTRICTED: Self = Self::cone(Dependence::AddressAndPort);
    /// Each destination sees a different external address.
    pub const SYMMETRIC: Self = Self {
        mapping: Dependence::AddressAndPort,
        ..Self::PORT_RESTRICTED
    };
    /// Blocks all UDP.
    pub const UDP_BLOCKED: Self = Self {
        udp_blocked: true,
        ..Self::PORT_RESTRICTED
    };

    const fn cone(filtering: Dependence) -> Self {
        Self {
            mapping: Dependence::Endpoint,
            filtering,
            expiry: EXPIRY_USUAL,
            hairpin: false,
            udp_blocked: false,
        }
    }
}

/// The shortest mapping timeout seen in home routers. RFC 4787 requires 2 min.
const EXPIRY_USUAL: Micros = Micros::from_secs(30);

/// A device directly behind a NAT.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Hop {
    Node(NodeIndex),
    /// Another NAT (double NAT).
    Box(usize),
}

/// Maps an external port to an internal address.
#[derive(Debug)]
struct Mapping {
    hop: Hop,
    inside: SocketAddrV4,
    /// The first destination. Equivalent destinations share the mapping.
    to: SocketAddrV4,
    port: u16,
    last: Time,
    permits: Vec<(SocketAddrV4, Time)>,
}

/// A NAT's position and state. State grows per destination, never per packet.
#[derive(Debug)]
pub(super) struct NatBox {
    pub(super) nat: Nat,
    pub(super) outside: Ipv4Addr,
    /// The upstream NAT.
    pub(super) parent: Option<usize>,
    pub(super) inside: Vec<Hop>,
    mappings: Vec<Mapping>,
    next_port: u16,
    /// Whether source ports are preserved when no other mapping uses them.
    keeps_ports: bool,
}

/// The first port that a NAT assigns.
const FIRST_PORT: u16 = 20_000;

impl NatBox {
    pub(super) const fn new(nat: Nat, outside: Ipv4Addr) -> Self {
        Self {
            nat,
            outside,
            parent: None,
            inside: Vec::new(),
            mappings: Vec::new(),
            next_port: FIRST_PORT,
            keeps_ports: false,
        }
    }

    /// Translates an outbound packet. Returns its external source address.
    pub(super) fn outbound(
        &mut self,
        now: Time,
        hop: Hop,
        inside: SocketAddrV4,
        to: SocketAddrV4,
    ) -> SocketAddrV4 {
        let mapping = self.nat.mapping;
        let alike =
            |of: &Mapping| of.hop == hop && of.inside == inside && mapping.equates(of.to, to);
        let expiry = self.nat.expiry.0;
        let known = self.mappings.iter().position(alike);
        let place = known.unwrap_or_else(|| {
            self.mappings.retain(|of| of.last + expiry >= now);
            self.mappings.push(Mapping {
                hop,
                inside,
                to,
                port: 0,
                last: 0,
                permits: Vec::new(),
            });
            self.mappings.len() - 1
        });
        let has_it = |of: &Mapping| of.port == inside.port() && of.last + expiry >= now;
        let keeps = self.keeps_ports && !self.mappings.iter().any(has_it);
        let mapping = &mut self.mappings[place];
        if mapping.port == 0 || mapping.last + expiry < now {
            mapping.port = if keeps { inside.port() } else { self.next_port };
            mapping.permits.clear();
            self.next_port = self.next_port.checked_add(1).unwrap_or(FIRST_PORT);
        }
        mapping.last = mapping.last.max(now);
        match mapping.permits.iter_mut().find(|(of, _)| *of == to) {
            Some((_, last)) => *last = now.max(*last),
            None => {
                mapping.permits.retain(|(_, last)| *last + expiry >= now);
                mapping.permits.push((to, now));
            }
        }
        SocketAddrV4::new(self.outside, mapping.port)
    }

    /// Translates an inbound packet. Returns the next hop and internal address, or `None` if it is
    /// dropped.
    pub(super) fn inbound(
        &self,
        now: Time,
        from: SocketAddrV4,
        port: u16,
    ) -> Option<(Hop, SocketAddrV4)> {
        let (filtering, expiry) = (self.nat.filtering, self.nat.expiry.0);
        let alive = |last: Time| last + expiry >= now;
        let of = self
            .mappings
            .iter()
            .find(|of| of.port == port && alive(of.last))?;
        let admits = |(to, last): &(SocketAddrV4, Time)| {
            filtering.equates(*to, from) && (filtering == Dependence::Endpoint || alive(*last))
        };
        of.permits.iter().any(admits).then_some((of.hop, of.inside))
    }

    /// Drops all mappings, as after a power cut or an address change by the ISP.
    pub(super) fn restart(&mut self, outside: Ipv4Addr) {
        self.outside = outside;
        self.mappings.clear();
    }
}

/// The port that every simulated node listens on.
const PORT: u16 = 7337;

/// Why a packet was dropped, ordered from least to most informative.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    /// The address belongs to a different node on this network.
    SomebodyElse,
    /// The address is unassigned or has no route from the sender.
    Unroutable,
    /// The NAT does not support hairpinning.
    NoHairpin,
    /// The NAT has no matching mapping, or its filter rejects the sender.
    Filtered,
    /// A firewall blocks all UDP.
    UdpBlocked,
}

/// The expected outcome of dialling a peer, considering only NATs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reach {
    /// The peer is reachable at its listen address.
    Known,
    /// The peer is reachable at its reflexive address.
    Learnt,
    /// The peer is unreachable, or success depends on dial order and timing.
    Never,
}

impl Reach {
    /// Reachability across these NATs, assuming no other node shares them. With `reflection`, nodes
    /// learn their external addresses.
    pub(crate) fn through(from: &[Nat], to: &[Nat], reflection: bool) -> Self {
        let one_address = |nats: &[Nat]| {
            let mut nats = nats.iter();
            nats.all(|nat| nat.mapping == Dependence::Endpoint)
        };
        let lets_in = |nat: &Nat| nat.filtering == Dependence::Endpoint;
        // A NAT with open filtering but per-destination mappings breaks reflection: dials succeed
        // in one direction only, and block others that would succeed.
        let half = reflection && !one_address(from) && from.iter().any(lets_in);
        if half || from.iter().chain(to).any(|nat| nat.udp_blocked) {
            return Self::Never;
        }
        let learns = reflection && !from.is_empty() && one_address(from) && one_address(to);
        match to.is_empty() {
            true => Self::Known,
            false if learns && to.iter().all(lets_in) => Self::Learnt,
            false => Self::Never,
        }
    }
}

/// The result of routing a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Delivery {
    pub(super) node: NodeIndex,
    /// The source address as seen by the receiver.
    pub(super) seen: SocketAddrV4,
}

#[derive(Clone, Copy, Debug)]
struct Attachment {
    behind: Option<usize>,
    addr: SocketAddrV4,
    moves: u8,
}

/// The topology of nodes and NATs.
#[derive(Debug)]
pub(super) struct AddressPlan {
    homes: Vec<Attachment>,
    boxes: Vec<NatBox>,
    /// The NAT that each external address was assigned to, in assignment order.
    given: Vec<usize>,
}

/// Public nodes use 10.0.0.0/8, and (10 + n).0.0.0/8 after their n-th move.
const OPEN_NET: u8 = 10;
/// Addresses wrap after this many moves, which keeps them below 100.0.0.0/8.
const MOVES: u8 = 80;
/// External NAT addresses: 198.18.0.0/15, the benchmarking range.
const BOX_NET: u32 = 0xC612_0000;
/// External addresses of nested NATs: 100.64.0.0/10, the carrier-grade NAT range.
const INNER_NET: u32 = 0x6440_0000;
/// The destination of address discovery probes. It belongs to no node.
const REFLECTOR: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(203, 0, 113, 1), PORT);
/// The first LAN address, which is the same behind every NAT.
const LAN_FIRST: u32 = 0xC0A8_0102;

impl AddressPlan {
    pub(super) fn new(nodes: usize) -> Self {
        let home = |node| Attachment {
            behind: None,
            addr: open_address(node, 0),
            moves: 0,
        };
        Self {
            homes: (0..nodes).map(home).collect(),
            boxes: Vec::new(),
            given: Vec::new(),
        }
    }

    /// Puts nodes behind a NAT. Nodes already behind one must share it; the new NAT becomes the
    /// outermost.
    pub(super) fn shelter(&mut self, nodes: &[NodeIndex], nat: Nat) {
        let at = self.boxes.len();
        let outside = self.outside_address(at, None);
        let mut new = NatBox::new(nat, outside);
        // Collect these before moving any node behind the new NAT.
        let outermost = nodes.iter().map(|node| self.boxes_of(*node).last());
        for (node, outermost) in nodes.iter().zip(outermost.collect::<Vec<_>>()) {
            let hop = outermost.map_or(Hop::Node(*node), Hop::Box);
            if new.inside.contains(&hop) {
                continue;
            }
            match outermost {
                Some(inner) => {
                    self.boxes[inner].parent = Some(at);
                    self.boxes[inner].outside = self.outside_address(inner, Some(at));
                }
                None => {
                    let offset = u32::try_from(new.inside.len()).unwrap_or(0);
                    let home = &mut self.homes[*node];
                    home.behind = Some(at);
                    home.addr = SocketAddrV4::new(Ipv4Addr::from_bits(LAN_FIRST + offset), PORT);
                }
            }
            new.inside.push(hop);
        }
        self.boxes.push(new);
    }

    /// Enables port preservation on endpoint-independent NATs, as on most home routers. Nodes
    /// behind a NAT get distinct listen ports, like real ones.
    pub(super) fn keep_ports(&mut self) {
        for of in &mut self.boxes {
            of.keeps_ports = of.nat.mapping == Dependence::Endpoint;
        }
        for (port, home) in (PORT..).zip(self.homes.iter_mut().filter(|it| it.behind.is_some())) {
            home.addr.set_port(port);
        }
    }

    pub(super) fn lan_of(&self, node: NodeIndex) -> (Subnet, [u8; 2]) {
        let Some(at) = self.homes[node].behind else {
            let (network, prefix) = (Ipv4Addr::UNSPECIFIED, 1);
            return (Subnet { network, prefix }, [0xff; 2]);
        };
        let (network, prefix) = (Ipv4Addr::from_bits(LAN_FIRST & !0xff), 24);
        (
            Subnet { network, prefix },
            u16::try_from(at).unwrap_or(0).to_be_bytes(),
        )
    }

    /// A node's NATs, innermost first.
    fn boxes_of(&self, node: NodeIndex) -> impl Iterator<Item = usize> {
        let first = self.homes[node].behind;
        std::iter::successors(first, |at| self.boxes[*at].parent)
    }

    pub(super) fn is_boxed(&self, node: NodeIndex) -> bool {
        self.homes[node].behind.is_some()
    }

    /// The expected outcome of dialling `to` from `from`.
    pub(super) fn reach(&self, from: NodeIndex, to: NodeIndex, reflection: bool) -> Reach {
        let nats =
            |node| -> Vec<Nat> { self.boxes_of(node).map(|at| self.boxes[at].nat).collect() };
        let shares = |node| {
            let mut boxes = self.boxes_of(node);
            boxes.any(|at| self.boxes[at].inside.len() > 1)
        };
        let reach = Reach::through(&nats(from), &nats(to), reflection);
        match reach == Reach::Learnt && (shares(from) || shares(to)) {
            true => Reach::Never,
            false => reach,
        }
    }

    /// Pairs of nodes that share a NAT, in both orders.
    pub(super) fn neighbours(&self) -> Vec<(NodeIndex, NodeIndex)> {
        let mut pairs = Vec::new();
        for of in &self.boxes {
            let nodes = of.inside.iter().filter_map(|hop| match hop {
                Hop::Node(node) => Some(*node),
                Hop::Box(_) => None,
            });
            for one in nodes.clone() {
                let others = nodes.clone().filter(|two| *two != one);
                pairs.extend(others.map(|two| (one, two)));
            }
        }
        pairs
    }

    /// Whether a firewall blocks UDP between a node and the internet.
    pub(super) fn is_walled(&self, node: NodeIndex) -> bool {
        self.boxes_of(node).any(|at| self.boxes[at].nat.udp_blocked)
    }

    /// A node's local listen address.
    pub(super) fn address(&self, node: NodeIndex) -> SocketAddrV4 {
        self.homes[node].addr
    }

    /// Assigns a new address to a public node, or to the outermost NAT of any other node.
    pub(super) fn rebind(&mut self, node: NodeIndex) {
        match self.boxes_of(node).last() {
            Some(outermost) => {
                let outside = self.outside_address(outermost, None);
                self.boxes[outermost].restart(outside);
            }
            None => {
                let home = &mut self.homes[node];
                home.moves = (home.moves + 1) % MOVES;
                home.addr = open_address(node, home.moves);
            }
        }
    }

    /// Routes a packet, updating the NAT mappings along the way.
    pub(super) fn walk(
        &mut self,
        now: Time,
        from: NodeIndex,
        to: SocketAddrV4,
    ) -> Result<Delivery, Obstacle> {
        let mut seen = self.homes[from].addr;
        if seen == to {
            return Ok(Delivery { node: from, seen });
        }
        self.climb(now, from, to, &mut seen)
    }

    /// A node's address as seen by a public host.
    pub(super) fn reflexive(&mut self, now: Time, node: NodeIndex) -> Option<SocketAddrV4> {
        let mut seen = self.homes[node].addr;
        let sent = self.climb(now, node, REFLECTOR, &mut seen);
        (sent == Err(Obstacle::Unroutable)).then_some(seen)
    }

    fn climb(
        &mut self,
        now: Time,
        from: NodeIndex,
        to: SocketAddrV4,
        seen: &mut SocketAddrV4,
    ) -> Result<Delivery, Obstacle> {
        let (mut realm, mut hop) = (self.homes[from].behind, Hop::Node(from));
        loop {
            match self.neighbour(realm, to) {
                Some(Hop::Node(node)) => return Ok(Delivery { node, seen: *seen }),
                Some(Hop::Box(down)) => return self.descend(now, down, *seen, to),
                None => {}
            }
            let Some(at) = realm else {
                return Err(Obstacle::Unroutable);
            };
            let of = &mut self.boxes[at];
            if of.nat.udp_blocked {
                return Err(Obstacle::UdpBlocked);
            }
            if is_private(*to.ip()) && of.parent.is_none() {
                // ISPs do not route private addresses.
                return Err(Obstacle::Unroutable);
            }
            let is_hairpin = of.outside == *to.ip();
            if is_hairpin && !of.nat.hairpin {
                return Err(Obstacle::NoHairpin);
            }
            *seen = of.outbound(now, hop, *seen, to);
            if is_hairpin {
                return self.descend(now, at, *seen, to);
            }
            (realm, hop) = (of.parent, Hop::Box(at));
        }
    }

    /// The node or NAT with this address, either on a NAT's LAN or on the internet.
    fn neighbour(&self, realm: Option<usize>, to: SocketAddrV4) -> Option<Hop> {
        match realm {
            Some(at) => self.boxes[at].inside.iter().copied().find(|hop| match hop {
                Hop::Node(node) => self.homes[*node].addr == to,
                Hop::Box(inner) => self.boxes[*inner].outside == *to.ip(),
            }),
            None => self.in_the_open(to),
        }
    }

    fn in_the_open(&self, to: SocketAddrV4) -> Option<Hop> {
        let [_, a, b, c] = to.ip().octets();
        let node = usize::try_from(u32::from_be_bytes([0, a, b, c])).ok();
        let node = node.filter(|node| {
            let home = self.homes.get(*node);
            home.is_some_and(|home| home.behind.is_none() && home.addr == to)
        });
        node.map(Hop::Node).or_else(|| {
            let offset = to.ip().to_bits().checked_sub(BOX_NET)?;
            let at = *self.given.get(usize::try_from(offset).ok()?)?;
            (self.boxes[at].outside == *to.ip()).then_some(Hop::Box(at))
        })
    }

    /// Routes an inbound packet through a NAT and any nested ones.
    fn descend(
        &self,
        now: Time,
        mut at: usize,
        seen: SocketAddrV4,
        mut to: SocketAddrV4,
    ) -> Result<Delivery, Obstacle> {
        loop {
            let of = &self.boxes[at];
            if of.nat.udp_blocked {
                return Err(Obstacle::UdpBlocked);
            }
            let (hop, inside) = of.inbound(now, seen, to.port()).ok_or(Obstacle::Filtered)?;
            match hop {
                Hop::Node(node) => return Ok(Delivery { node, seen }),
                Hop::Box(inner) => (at, to) = (inner, inside),
            }
        }
    }

    fn outside_address(&mut self, of: usize, parent: Option<usize>) -> Ipv4Addr {
        let net = match parent {
            Some(_) => INNER_NET,
            None => BOX_NET,
        };
        let offset = u32::try_from(self.given.len()).unwrap_or(0);
        self.given.push(of);
        Ipv4Addr::from_bits(net + offset)
    }
}

fn open_address(node: NodeIndex, moves: u8) -> SocketAddrV4 {
    let [_, a, b, c] = u32::try_from(node).unwrap_or(0).to_be_bytes();
    SocketAddrV4::new(Ipv4Addr::new(OPEN_NET + moves, a, b, c), PORT)
}

/// Whether an address is only routable behind a NAT.
pub(super) fn is_private(ip: Ipv4Addr) -> bool {
    ip.to_bits() >> 16 == LAN_FIRST >> 16 || ip.to_bits() >> 22 == INNER_NET >> 22
}
