//! Nodes in the open, nodes behind NAT boxes, boxes behind boxes, and a packet's way from one to
//! another. Boxes are described in the terms of RFC 4787.

use crate::event::{NodeIndex, Time};
use messages::Micros;
use messages::lan::Subnet;
use serde::{Deserialize, Serialize};
use std::net::{Ipv4Addr, SocketAddrV4};

/// What a behaviour of a box depends on, besides the address inside.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Dependence {
    /// Nothing: endpoint-independent.
    Endpoint,
    /// The address outside.
    Address,
    /// The address and the port outside.
    AddressAndPort,
}

impl Dependence {
    /// Whether it treats two outside endpoints as the same.
    fn equates(self, one: SocketAddrV4, two: SocketAddrV4) -> bool {
        match self {
            Self::Endpoint => true,
            Self::Address => one.ip() == two.ip(),
            Self::AddressAndPort => one == two,
        }
    }
}

/// A NAT box or firewall.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Nat {
    /// Which destinations share an outside address, for packets from one inside address.
    pub mapping: Dependence,
    /// How closely a sender must match a destination of the inside to be admitted.
    pub filtering: Dependence,
    /// How long a mapping and its permits are kept without a packet from inside.
    pub expiry: Micros,
    /// Whether two nodes inside reach each other by their outside addresses.
    pub hairpin: bool,
    /// Whether no UDP passes at all.
    pub udp_blocked: bool,
}

impl Nat {
    /// Anybody may send to an address that is in use.
    pub const FULL_CONE: Self = Self::cone(Dependence::Endpoint);
    /// A host to which the inside has sent may answer, from any port.
    pub const RESTRICTED: Self = Self::cone(Dependence::Address);
    /// A host to which the inside has sent may answer, from the same port only.
    pub const PORT_RESTRICTED: Self = Self::cone(Dependence::AddressAndPort);
    /// Every destination sees another address.
    pub const SYMMETRIC: Self = Self {
        mapping: Dependence::AddressAndPort,
        ..Self::PORT_RESTRICTED
    };
    /// No UDP at all.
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

/// The shortest time for which home routers in use keep a mapping. RFC 4787 asks for 2 min.
const EXPIRY_USUAL: Micros = Micros::from_secs(30);

/// What is behind a box.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Hop {
    Node(NodeIndex),
    /// Another box: double NAT.
    Box(usize),
}

/// An outside port and what it stands for.
#[derive(Debug)]
struct Mapping {
    hop: Hop,
    inside: SocketAddrV4,
    /// The first destination. Others share the mapping if the box treats them as the same.
    to: SocketAddrV4,
    port: u16,
    last: Time,
    permits: Vec<(SocketAddrV4, Time)>,
}

/// A box with its place and its state. It stores an entry per destination, never per packet.
#[derive(Debug)]
pub(super) struct NatBox {
    pub(super) nat: Nat,
    pub(super) outside: Ipv4Addr,
    /// The box before this one.
    pub(super) parent: Option<usize>,
    pub(super) inside: Vec<Hop>,
    mappings: Vec<Mapping>,
    next_port: u16,
    /// Whether a packet keeps its port, if no other mapping has that.
    keeps_ports: bool,
}

/// The first port that a box assigns.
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

    /// A packet leaves. Returns its outside address.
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

    /// A packet arrives from outside. Returns its receiver and the address inside, or `None` if it
    /// is dropped.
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

    /// The box loses power, or its provider assigns another address: no mapping survives.
    pub(super) fn restart(&mut self, outside: Ipv4Addr) {
        self.outside = outside;
        self.mappings.clear();
    }
}

/// The port that every simulated node listens on.
const PORT: u16 = 7337;

/// Why a packet does not get through. The greatest value tells most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    /// Another node has this address here.
    SomebodyElse,
    /// No node has this address, or it cannot be reached from there.
    Unroutable,
    /// The box does not return packets from inside to its own outside address.
    NoHairpin,
    /// The box has no such mapping, or its inside has not sent to this sender.
    Filtered,
    /// A firewall blocks all UDP.
    UdpBlocked,
}

/// The expected result of dials from one node to another, as far as boxes matter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reach {
    /// They get through to the address at which the other listens.
    Known,
    /// They get through to the address at which others see it.
    Learnt,
    /// The result depends on which node dials when, or no dial gets through.
    Never,
}

impl Reach {
    /// Of a node behind these boxes to one behind those, if no other node shares them. With
    /// `reflection`, nodes learn their outside addresses.
    pub(crate) fn through(from: &[Nat], to: &[Nat], reflection: bool) -> Self {
        let one_address = |nats: &[Nat]| {
            let mut nats = nats.iter();
            nats.all(|nat| nat.mapping == Dependence::Endpoint)
        };
        let lets_in = |nat: &Nat| nat.filtering == Dependence::Endpoint;
        // A box that admits anybody and sends from several addresses breaks reflection: dials get
        // through in one direction only, and obstruct those that would get through.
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

/// Where a packet arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Landed {
    pub(super) node: NodeIndex,
    /// The sender's address, as the receiver sees it.
    pub(super) seen: SocketAddrV4,
}

#[derive(Clone, Copy, Debug)]
struct Home {
    behind: Option<usize>,
    addr: SocketAddrV4,
    moves: u8,
}

/// The place of every node and box.
#[derive(Debug)]
pub(super) struct AddressPlan {
    homes: Vec<Home>,
    boxes: Vec<NatBox>,
    /// The box of each outside address, in the order in which the addresses were assigned.
    given: Vec<usize>,
}

/// Nodes in the open have 10.0.0.0/8, and after their n-th move (10 + n).0.0.0/8.
const OPEN_NET: u8 = 10;
/// The number of moves after which a node has its first address again: it stays under 100.0.0.0/8.
const MOVES: u8 = 80;
/// Outside addresses of boxes: 198.18.0.0/15, which is for benchmarks.
const BOX_NET: u32 = 0xC612_0000;
/// Outside addresses of boxes behind boxes: 100.64.0.0/10, which is for providers' own NAT.
const INNER_NET: u32 = 0x6440_0000;
/// The destination of packets that find out an outside address. No node has it.
const REFLECTOR: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(203, 0, 113, 1), PORT);
/// The first address that a box assigns behind it: every box has the same.
const LAN_FIRST: u32 = 0xC0A8_0102;

impl AddressPlan {
    pub(super) fn new(nodes: usize) -> Self {
        let home = |node| Home {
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

    /// Puts nodes behind a box. If they are already behind a box, they must share it: the new box
    /// stands before the outermost one.
    pub(super) fn shelter(&mut self, nodes: &[NodeIndex], nat: Nat) {
        let at = self.boxes.len();
        let outside = self.outside_address(at, None);
        let mut new = NatBox::new(nat, outside);
        // This is read for all nodes before any of them is behind the new box.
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

    /// Boxes with one mapping for all destinations keep ports, as most home routers do. Nodes
    /// behind one box listen on different ports, as real ones do.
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

    /// The boxes that a node is behind, from the innermost.
    fn boxes_of(&self, node: NodeIndex) -> impl Iterator<Item = usize> {
        let first = self.homes[node].behind;
        std::iter::successors(first, |at| self.boxes[*at].parent)
    }

    pub(super) fn is_boxed(&self, node: NodeIndex) -> bool {
        self.homes[node].behind.is_some()
    }

    /// Whether dials from one node to another get through.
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

    /// Pairs of nodes that share a box, in both orders.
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

    /// Whether no UDP passes between a node and the open.
    pub(super) fn is_walled(&self, node: NodeIndex) -> bool {
        self.boxes_of(node).any(|at| self.boxes[at].nat.udp_blocked)
    }

    /// Where a node listens, as it knows itself.
    pub(super) fn address(&self, node: NodeIndex) -> SocketAddrV4 {
        self.homes[node].addr
    }

    /// Changes a node's address at once. In the open, the node gets another address; behind boxes,
    /// the outermost box does.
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

    /// Sends a packet. Boxes on the way remember it.
    pub(super) fn walk(
        &mut self,
        now: Time,
        from: NodeIndex,
        to: SocketAddrV4,
    ) -> Result<Landed, Obstacle> {
        let mut seen = self.homes[from].addr;
        if seen == to {
            return Ok(Landed { node: from, seen });
        }
        self.climb(now, from, to, &mut seen)
    }

    /// The address at which a third party in the open sees a node.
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
    ) -> Result<Landed, Obstacle> {
        let (mut realm, mut hop) = (self.homes[from].behind, Hop::Node(from));
        loop {
            match self.neighbour(realm, to) {
                Some(Hop::Node(node)) => return Ok(Landed { node, seen: *seen }),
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
                // No internet provider carries it.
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

    /// The node or box with this address in a realm: behind a box, or in the open.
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

    /// A packet arrives at a box from outside.
    fn descend(
        &self,
        now: Time,
        mut at: usize,
        seen: SocketAddrV4,
        mut to: SocketAddrV4,
    ) -> Result<Landed, Obstacle> {
        loop {
            let of = &self.boxes[at];
            if of.nat.udp_blocked {
                return Err(Obstacle::UdpBlocked);
            }
            let (hop, inside) = of.inbound(now, seen, to.port()).ok_or(Obstacle::Filtered)?;
            match hop {
                Hop::Node(node) => return Ok(Landed { node, seen }),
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

/// Whether an address has a meaning only behind a box.
pub(super) fn is_private(ip: Ipv4Addr) -> bool {
    ip.to_bits() >> 16 == LAN_FIRST >> 16 || ip.to_bits() >> 22 == INNER_NET >> 22
}
