//! Dialling, accepting connections and publishing this node's addresses.

use super::{DriverCtx, Transport};
use crate::event::{Driven, NodeIndex};
use crate::network::{Body, DIAL_RETRY, DIAL_TIMEOUT, Packet, Way};
use messages::ports::transport::DialError;
use messages::roster::Input as Roster;
use messages::{List, Message, NetworkId, NodeId};
use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};

/// How often a dial's initial packet is sent before the dial times out.
const DIAL_TRIES: u64 = DIAL_TIMEOUT.0 / DIAL_RETRY.0;

/// The limit on packets that overtake the handshake reply: a hello and the frames after it.
const EARLY_MAX: usize = 16;

/// Limits on all links, unauthenticated links, and unauthenticated links per source address. These
/// match the real driver.
const LINKS_MAX: usize = 1_024;
const UNAUTHENTICATED_MAX: usize = 2 * messages::limits::HANDSHAKES_MAX;
const UNAUTHENTICATED_PER_SOURCE_MAX: usize = 16;

#[derive(Debug)]
pub(super) struct Dial {
    peer: NodeId,
    addrs: Vec<SocketAddr>,
    tries: u64,
    /// Packets that arrived before the handshake reply, which carries the keys to decrypt them.
    pub(super) early: Vec<Packet>,
    networks: BTreeSet<NetworkId>,
}

impl Transport {
    /// Retransmits a pending dial's initial packet, or fails the dial on timeout.
    pub(crate) fn dial_again(&mut self, connection: u64, ctx: &mut DriverCtx<'_>) {
        let Some(dial) = self.dials.get_mut(&connection) else {
            return;
        };
        dial.tries += 1;
        if dial.tries > DIAL_TRIES {
            kernel::sometimes!(true, "transport: a dial times out");
            return self.fail_dial(connection, &DialError::TimedOut, ctx);
        }
        let end = (self.index, connection);
        ctx.network.dial(ctx.now, end, dial.peer, &dial.addrs);
        let again = Driven::DialTimeout(connection);
        ctx.later(DIAL_RETRY, again);
    }

    /// Handles a change of this node's address.
    pub(crate) fn moved(&mut self, ctx: &mut DriverCtx<'_>) {
        let own = ctx.network.address(self.index);
        self.outside = None;
        if self.own.replace(own) != Some(own) {
            self.tell_all_bound(ctx);
        }
    }

    /// Notifies the rosters that the relay is reachable again.
    pub(crate) fn relayed(&self, ctx: &mut DriverCtx<'_>) {
        for network in &self.networks {
            ctx.tell(Message::Roster(*network, Roster::Relayed));
        }
    }

    pub(super) fn tell_all_bound(&self, ctx: &mut DriverCtx<'_>) {
        for network in &self.networks {
            self.tell_bound(*network, ctx);
        }
    }

    pub(super) fn tell_bound(&self, network: NetworkId, ctx: &mut DriverCtx<'_>) {
        let outside = self.outside.map(|(_, addr)| addr);
        let public = self
            .public
            .zip(self.own)
            .map(|(ip, own)| SocketAddr::from((ip, own.port())));
        let public = public.filter(|it| Some(*it) != self.own);
        let addrs = List::truncated(self.own.into_iter().chain(outside).chain(public));
        let bound = Roster::Bound(addrs);
        ctx.tell(Message::Roster(network, bound));
    }

    /// Records this node's address as observed by a peer. The first report is kept while its peer
    /// stays connected, because behind a symmetric NAT every peer sees a different address.
    fn reflect(&mut self, peer: NodeId, addr: SocketAddr, ctx: &mut DriverCtx<'_>) {
        let stays = self.outside.is_some_and(|(witness, _)| {
            witness != peer && self.links.values().any(|link| link.peer == witness)
        });
        let known = self.outside.map(|(_, addr)| addr);
        if !stays {
            self.outside = Some((peer, addr));
            if known != Some(addr) {
                self.tell_all_bound(ctx);
            }
        }
    }

    pub(super) fn dial(
        &mut self,
        network: NetworkId,
        peer: NodeId,
        addrs: &[SocketAddr],
        ctx: &mut DriverCtx<'_>,
    ) {
        let existing = self.links.iter_mut().find(|(_, link)| link.peer == peer);
        if let Some((link, entry)) = existing {
            entry.carried.entry(network).or_default();
            return ctx.tell(entry.up(*link, network));
        }
        if let Some((connection, dial)) = self.dials.iter_mut().find(|(_, dial)| dial.peer == peer)
        {
            dial.networks.insert(network);
            if addrs.iter().any(|addr| !dial.addrs.contains(addr)) {
                dial.addrs.retain(|addr| !addrs.contains(addr));
                dial.addrs.extend(addrs);
                dial.tries = 0;
                ctx.network
                    .dial(ctx.now, (self.index, *connection), peer, &dial.addrs);
            }
            return;
        }
        if addrs.is_empty() {
            let why = DialError::NoAddress;
            let failed = Roster::DialFailed { peer, why };
            return ctx.tell(Message::Roster(network, failed));
        }
        let connection = ctx.network.begin(self.index);
        self.dials.insert(
            connection,
            Dial {
                peer,
                addrs: addrs.to_vec(),
                tries: 0,
                early: Vec::new(),
                networks: BTreeSet::from([network]),
            },
        );
        self.dial_again(connection, ctx);
    }

    pub(super) fn fail_dial(&mut self, connection: u64, why: &DialError, ctx: &mut DriverCtx<'_>) {
        let Some(dial) = self.dials.remove(&connection) else {
            return;
        };
        for network in dial.networks {
            let (peer, why) = (dial.peer, why.clone());
            let failed = Roster::DialFailed { peer, why };
            ctx.tell(Message::Roster(network, failed));
        }
        ctx.out.forgotten.push(connection);
    }

    /// Handles a dial's initial packet, which may be a retransmission.
    pub(super) fn dialled(
        &mut self,
        from: NodeIndex,
        connection: u64,
        wanted: NodeId,
        way: Option<Way>,
        ctx: &mut DriverCtx<'_>,
    ) {
        let is_known = self.link_of(connection).is_some();
        let source = way.map(|way| *way.seen.ip());
        let verdict = if wanted != ctx.network.ids[self.index] {
            Err(DialError::WrongPeer)
        } else if !is_known && self.is_crowded(source) {
            kernel::sometimes!(true, "transport: too many unauthenticated peers");
            Err(DialError::Refused)
        } else {
            if !is_known {
                self.add_link(connection, from, source, &BTreeSet::new(), ctx);
            }
            Ok(())
        };
        self.packet_to(from, connection, Body::Answer { way, verdict }, ctx);
    }

    /// Whether a new link would exceed the total, unauthenticated or per-source limit.
    fn is_crowded(&self, source: Option<Ipv4Addr>) -> bool {
        let unauthenticated = || self.links.values().filter(|link| !link.is_admitted);
        let alike = || unauthenticated().filter(|link| source.is_some() && link.source == source);
        self.links.len() >= LINKS_MAX
            || unauthenticated().count() >= UNAUTHENTICATED_MAX
            || alike().count() >= UNAUTHENTICATED_PER_SOURCE_MAX
    }

    /// Returns the packet if it can be processed now, or buffers it until the dial completes.
    pub(super) fn not_too_early(&mut self, packet: Packet) -> Option<Packet> {
        let Some(dial) = self.dials.get_mut(&packet.connection) else {
            return Some(packet);
        };
        if let Body::Dial { .. } | Body::Answer { .. } = packet.body {
            return Some(packet);
        }
        let room = dial.early.len() < EARLY_MAX;
        kernel::sometimes!(!room, "transport: too much overtakes an answer");
        if room {
            dial.early.push(packet);
        }
        None
    }

    /// Completes a dial on the first reply. Duplicate replies are ignored.
    pub(super) fn accepted(
        &mut self,
        from: NodeIndex,
        connection: u64,
        way: Option<Way>,
        ctx: &mut DriverCtx<'_>,
    ) {
        let Some(dial) = self.dials.remove(&connection) else {
            return;
        };
        ctx.network.establish(ctx.now, connection, way);
        let link = self.add_link(connection, from, None, &dial.networks, ctx);
        for network in dial.networks {
            ctx.tell(self.links[&link].up(link, network));
        }
        if let Some(addr) = way.and_then(|way| ctx.network.reflected(self.index, way)) {
            self.reflect(ctx.network.ids[from], addr, ctx);
        }
        for packet in dial.early {
            self.arrive(packet, ctx);
        }
    }
}
