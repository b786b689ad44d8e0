//! Packet delivery: arrival times, retransmission and hole punching.
//!
//! A relayed connection upgrades to a direct path by iroh's hole punching, and can fall back. Each
//! end knows the peer's candidates: its listen address and its reflexive address. In each round,
//! both ends probe all candidates. A pair of addresses that passes a probe and its reply becomes
//! the path.

use super::access::Way as Line;
use super::addresses::{AddressPlan, Delivery};
use super::connection::{ACCEPTOR, Connection, DIALLER, EndState, Side, other};
use super::packet::{Body, Packet, Way};
use super::path::PathModel;
use super::{Counts, IDLE_TIMEOUT, KEEP_ALIVE, Network, Obstacle, PTO_MAX};
use crate::event::{Driven, NodeIndex, Time};
use messages::ports::transport::{PathInfo, PathKind};
use messages::{Micros, NodeId};
use std::net::{IpAddr, SocketAddr, SocketAddrV4};

/// Probes per candidate per round. At least two, since the first may open the NAT for the second
/// (noq sends up to nine).
const ROUNDS: usize = 2;
/// The time from the handshake to the end of the first round: an address exchange over the relay,
/// then the probes.
const FIRST_ROUND: Time = 250_000;
/// The delay before hole punching is retried after losing a direct path. The driver polls more
/// often, but this is iroh's round interval (`HOLEPUNCH_ATTEMPTS_INTERVAL`).
const ROUND_AGAIN: Time = 5_000_000;
/// How often a relayed connection tries to upgrade (iroh's `UPGRADE_INTERVAL`).
const UPGRADE_EVERY: Time = 60_000_000;

/// The next retransmission time, using capped exponential backoff.
pub(super) fn next_try(blocked: Time, now: Time, path: &PathModel) -> Time {
    let (mut at, mut wait) = (blocked, path.probe_timeout());
    while at <= now {
        at += wait;
        wait = (2 * wait).min(PTO_MAX);
    }
    at
}

impl Network {
    /// Sends a packet. It may be delivered, duplicated, lost, or held for retransmission.
    pub(crate) fn send(&mut self, now: Time, packet: Packet) {
        self.count(&packet);
        if self.loses_updates && packet.is_update() {
            return;
        }
        if let Body::Answer { way, .. } = packet.body {
            return self.answer(now, packet, way);
        }
        self.pass(now, packet);
    }

    /// Sends a connection's initial packet to all addresses at once, and through the relay.
    pub(crate) fn dial(
        &mut self,
        now: Time,
        (from, connection): (NodeIndex, u64),
        wanted: NodeId,
        addrs: &[SocketAddr],
    ) {
        let (mut ways, mut obstacle) = (Vec::new(), None);
        for addr in addrs {
            let IpAddr::V4(ip) = addr.ip() else { continue };
            let dialled = SocketAddrV4::new(ip, addr.port());
            match self.addresses.walk(now, from, dialled) {
                // iroh recognises its own address.
                Ok(Delivery { node, .. }) if node == from => {
                    obstacle = obstacle.max(Some(Obstacle::SomebodyElse));
                }
                Ok(Delivery { node, seen }) => ways.push((node, Some(Way { seen, dialled }))),
                Err(why) => obstacle = obstacle.max(Some(why)),
            }
        }
        if let Some(relay) = &self.relay
            && let Some(node) = self.ids.iter().position(|id| *id == wanted)
            && relay.carries(from, node)
        {
            ways.push((node, None));
        }
        if let Some(why) = obstacle {
            self.obstacles.insert((from, wanted), why);
        }
        for (to, way) in ways {
            let packet = Packet {
                from,
                to,
                connection,
                body: Body::Dial { wanted, way },
            };
            self.count(&packet);
            self.loosely(now, packet, way.is_none());
        }
    }

    /// Sends the handshake reply back along the initial packet's route.
    fn answer(&mut self, now: Time, packet: Packet, way: Option<Way>) {
        let (from, to) = (packet.from, packet.to);
        if let Some(way) = way
            && !matches!(self.addresses.walk(now, from, way.seen), Ok(landed) if landed.node == to)
        {
            return;
        }
        if let Body::Answer {
            verdict: Ok(()), ..
        } = packet.body
            && let Some(connection) = self.connections.get_mut(packet.connection)
        {
            // The acceptor may already have replied over another route.
            let end = &mut connection.ends[ACCEPTOR];
            (end.node, end.hold) = (from, EndState::Open);
        }
        self.loosely(now, packet, way.is_none());
    }

    /// Sends a packet unreliably, outside any stream. It may be lost or duplicated.
    fn loosely(&mut self, now: Time, packet: Packet, relayed: bool) {
        let (from, to) = (packet.from, packet.to);
        let cut =
            self.faults.cut_since(from, to).is_some() || (relayed && !self.is_relayed(from, to));
        let (path, legs) = self.model(from, to, relayed);
        if cut || path.loses(&mut self.entropy) {
            return;
        }
        let entropy = &mut self.entropy;
        let mut late = || -> Time {
            let delay: Time = (0..legs).map(|_| path.delay(entropy)).sum();
            now + delay + path.straggle(entropy)
        };
        let mut at = late();
        let again = late();
        if let Some((_, until)) = self.faults.clogged(now, from, to) {
            at = at.max(until);
        }
        if path.doubles(&mut self.entropy) {
            self.counts.duplicates += 1;
            self.arrivals.push((at, packet.clone()));
            at = at.max(again);
        }
        self.arrivals.push((at, packet));
    }

    /// The path model, and the number of legs that the packet crosses.
    fn model(&self, from: NodeIndex, to: NodeIndex, relayed: bool) -> (PathModel, u32) {
        match &self.relay {
            Some(relay) if relayed => (relay.leg, 2),
            Some(_) | None => (*self.paths.of(from, to), 1),
        }
    }

    /// When the path would finish transmitting this many more bytes from a node.
    pub(crate) fn carried_at(&self, now: Time, name: u64, node: NodeIndex, bytes: usize) -> Time {
        let Some((connection, side)) = self.connections.at(name, node) else {
            return now;
        };
        let to = connection.ends[other(side)].node;
        let (path, _) = self.model(node, to, connection.relayed);
        let at = connection.directions[side].busy_until.max(now) + path.occupied(bytes as u64);
        let line = (node, Line::Up);
        self.access.carried_at(line, name, (now, at), bytes as u64)
    }

    /// The kind of a node's path on a connection, and its round-trip time.
    pub(crate) fn path_info(&self, name: u64, node: NodeIndex) -> Option<PathInfo> {
        let (connection, side) = self.connections.at(name, node)?;
        let (here, there) = (&connection.ends[side], &connection.ends[other(side)]);
        let one_way = |from, to| {
            let (path, legs) = self.model(from, to, connection.relayed);
            u64::from(legs) * (path.latency.base.0 + path.latency.jitter.0 / 2)
        };
        let rtt = Micros(one_way(here.node, there.node) + one_way(there.node, here.node));
        let (kind, addr) = match connection.relayed {
            true => (PathKind::Relayed, None),
            false => (PathKind::Direct, Some(here.remote.into())),
        };
        Some(PathInfo { kind, addr, rtt })
    }

    /// Establishes the connection on the route of the first handshake reply.
    pub(crate) fn establish(&mut self, now: Time, name: u64, way: Option<Way>) {
        let Some(connection) = self.connections.get_mut(name) else {
            return;
        };
        for direction in &mut connection.directions {
            direction.sent = now;
        }
        connection.relayed = way.is_none();
        let [one, two] = &mut connection.ends;
        connection.boxed = self.addresses.is_boxed(one.node) || self.addresses.is_boxed(two.node);
        match way {
            Some(way) => (one.remote, two.remote) = (way.dialled, way.seen),
            None => {
                let first = Driven::Punch(name);
                self.timers.push((now + FIRST_ROUND, one.node, first));
            }
        }
    }

    /// Sends a packet on an established connection.
    fn pass(&mut self, now: Time, packet: Packet) {
        let (from, to, name) = (packet.from, packet.to, packet.connection);
        let closes = matches!(packet.body, Body::Close);
        let carried = self.is_relayed(from, to);
        let Some(connection) = self.connections.get_mut(name) else {
            return;
        };
        let Some(side) = connection.side(from) else {
            return;
        };
        if matches!(connection.ends[side].hold, EndState::Dead(_)) {
            return;
        }
        let waits = !connection.directions[side].held.is_empty();
        let cut = self.faults.cut_since(from, to).is_some();
        let mut at = now;
        let (mut relayed, boxed) = (connection.relayed, connection.boxed);
        if boxed && !relayed && !cut && !waits && !self.thread(now, name, side) {
            relayed = self.fall_back(now, name);
            if !relayed {
                return self.hold(now, packet, side, true);
            }
            at += PTO_MAX;
        } else if cut || waits || (relayed && !carried) {
            return self.hold(now, packet, side, !cut && !waits);
        }
        let (path, legs) = self.model(from, to, relayed);
        let entropy = &mut self.entropy;
        if closes && path.loses(entropy) {
            return;
        }
        let Some(connection) = self.connections.get_mut(name) else {
            return;
        };
        let direction = &mut connection.directions[side];
        if path.bytes_per_sec.is_some() {
            direction.busy_until = direction.busy_until.max(now) + path.occupied(packet.bytes());
            at = at.max(direction.busy_until);
        }
        let bytes = packet.bytes();
        at = self.access.carry((from, Line::Up), name, (now, at), bytes);
        for _ in 0..legs {
            at += path.delay(entropy);
        }
        at += path.straggle(entropy) + path.resends(entropy);
        if let Some((_, until)) = self.faults.clogged(now, from, to) {
            self.counts.held += 1;
            at = at.max(until);
        }
        at = self.access.carry((to, Line::Down), name, (now, at), bytes);
        at = direction.in_order(now, packet.channel(), at);
        if boxed {
            connection.directions[side].sent = now;
            // The receiver acknowledges the packet.
            let back = &mut connection.directions[other(side)];
            back.sent = back.sent.max(at);
            if back.blocked.is_some() {
                // The packet reveals the sender's current address to the blocked peer.
                self.timers.push((at, to, Driven::Resend(name)));
            }
        }
        if path.doubles(entropy) {
            // QUIC packet numbers filter out duplicates on streams.
            self.counts.duplicates += 1;
            if closes {
                self.arrivals.push((at, packet.clone()));
                at += 1;
            }
        }
        self.arrivals.push((at, packet));
    }

    /// Holds a blocked packet. Set `again` to schedule a retry if no other event will trigger one.
    fn hold(&mut self, now: Time, packet: Packet, side: Side, again: bool) {
        let name = packet.connection;
        let Some(connection) = self.connections.get_mut(name) else {
            return;
        };
        if matches!(packet.body, Body::Close) {
            // A close is never retransmitted.
            return;
        }
        self.counts.held += 1;
        let (from, to) = (packet.from, packet.to);
        let direction = &mut connection.directions[side];
        let first = direction.blocked.is_none();
        direction.blocked.get_or_insert(now);
        direction.held.push(packet);
        if first && again {
            let at = now + self.paths.of(from, to).probe_timeout();
            self.timers.push((at, from, Driven::Resend(name)));
            self.check_at(now + IDLE_TIMEOUT.0, name, to);
        }
    }

    /// Retransmits a node's held packets.
    pub(crate) fn resend(&mut self, now: Time, name: u64, node: NodeIndex) {
        let Some((connection, side)) = self.connections.at(name, node) else {
            return;
        };
        let peer = connection.ends[other(side)].node;
        if connection.directions[side].blocked.is_none() || self.is_cut(node, peer) {
            return;
        }
        let (relayed, boxed) = (connection.relayed, connection.boxed);
        let lost = match relayed {
            true => !self.is_relayed(node, peer),
            false => boxed && !self.thread(now, name, side) && !self.fall_back(now, name),
        };
        if lost {
            let again = Driven::Resend(name);
            return self.timers.push((now + PTO_MAX, node, again));
        }
        let Some(connection) = self.connections.get_mut(name) else {
            return;
        };
        let direction = &mut connection.directions[side];
        direction.blocked = None;
        for packet in std::mem::take(&mut direction.held) {
            self.pass(now, packet);
        }
    }

    /// Whether a packet gets through the NATs. Creates and refreshes mappings as a side effect.
    fn thread(&mut self, now: Time, name: u64, side: Side) -> bool {
        let Some(connection) = self.connections.get_mut(name) else {
            return false;
        };
        for side in [DIALLER, ACCEPTOR] {
            let (node, sent) = (connection.ends[side].node, connection.directions[side].sent);
            let quiet = now.saturating_sub(sent) / KEEP_ALIVE.0;
            if quiet > 0 && self.faults.silent_since(node).is_none() {
                // Replay only the last keep-alive: the earlier ones kept its mappings alive.
                let at = sent + quiet * KEEP_ALIVE.0;
                connection.directions[side].sent = at;
                step(&mut self.addresses, &mut self.counts, at, connection, side);
            }
        }
        step(&mut self.addresses, &mut self.counts, now, connection, side)
    }

    /// Runs a round of hole punching for a relayed connection.
    pub(crate) fn punch(&mut self, now: Time, name: u64) {
        let Some(connection) = self.connections.get(name).filter(|of| of.relayed) else {
            return;
        };
        let nodes = connection.ends.map(|end| end.node);
        let cut = self.is_cut(nodes[0], nodes[1]) || self.is_cut(nodes[1], nodes[0]);
        let found = if cut { None } else { self.probe(now, nodes) };
        let Some(remotes) = found else {
            let again = (now + UPGRADE_EVERY, nodes[DIALLER], Driven::Punch(name));
            return self.timers.push(again);
        };
        if let Some(connection) = self.connections.get_mut(name) {
            for (end, remote) in connection.ends.iter_mut().zip(remotes) {
                end.remote = remote;
            }
            for direction in &mut connection.directions {
                direction.sent = now;
            }
            connection.relayed = false;
            connection.boxed = true;
            self.goes_another_way(now, name, nodes);
        }
    }

    /// Notifies both ends of a path change.
    fn goes_another_way(&mut self, now: Time, name: u64, nodes: [NodeIndex; 2]) {
        let path = |node| (now, node, Driven::Path(name));
        self.timers.extend(nodes.map(path));
    }

    /// Falls back to the relay, if available, after the direct path is lost.
    fn fall_back(&mut self, now: Time, name: u64) -> bool {
        let Some(connection) = self.connections.get_mut(name) else {
            return false;
        };
        let nodes = connection.ends.map(|end| end.node);
        let relay = self.relay.as_ref();
        if !relay.is_some_and(|relay| relay.carries(nodes[0], nodes[1])) {
            return false;
        }
        connection.relayed = true;
        let again = (now + ROUND_AGAIN, nodes[DIALLER], Driven::Punch(name));
        self.timers.push(again);
        self.goes_another_way(now, name, nodes);
        true
    }

    /// Probes all candidates. On success, returns each end's remote address.
    fn probe(&mut self, now: Time, nodes: [NodeIndex; 2]) -> Option<[SocketAddrV4; 2]> {
        let candidates = nodes.map(|node| {
            let own = Some(self.addresses.address(node));
            [own, self.addresses.reflexive(now, node)]
        });
        for _ in 0..ROUNDS {
            for side in [DIALLER, ACCEPTOR] {
                for to in candidates[other(side)].into_iter().flatten() {
                    if let Some(found) = self.probe_one(now, nodes, side, to) {
                        return Some(found);
                    }
                }
            }
        }
        None
    }

    /// Sends one probe and its reply.
    fn probe_one(
        &mut self,
        now: Time,
        nodes: [NodeIndex; 2],
        side: Side,
        to: SocketAddrV4,
    ) -> Option<[SocketAddrV4; 2]> {
        let (here, there) = (nodes[side], nodes[other(side)]);
        let landed = self.addresses.walk(now, here, to).ok()?;
        if landed.node != there {
            return None;
        }
        let back = self.addresses.walk(now, there, landed.seen).ok()?;
        if back.node != here || back.seen != to {
            return None;
        }
        let mut remotes = [landed.seen; 2];
        remotes[side] = to;
        Some(remotes)
    }

    /// Holds a packet for retransmission because its receiver has changed address.
    pub(crate) fn recall(&mut self, now: Time, packet: Packet) {
        if let Some((_, side)) = self.connections.at(packet.connection, packet.from) {
            self.hold(now, packet, side, true);
        }
    }

    /// Changes a node's address. Connections that it dialled migrate immediately.
    pub(crate) fn rebind(&mut self, now: Time, node: NodeIndex) {
        self.addresses.rebind(node);
        let mut moved = Vec::new();
        for connection in self.connections.all_mut() {
            if let Some(side) = connection.side(node) {
                connection.boxed = true;
                moved.push((connection.name, side, connection.relayed));
            }
        }
        for (name, side, relayed) in moved {
            if !relayed && !self.thread(now, name, side) {
                self.fall_back(now, name);
            }
        }
    }

    /// Resumes sending after a freeze, recreating any NAT mappings that have expired.
    pub(super) fn woke(&mut self, now: Time, node: NodeIndex, since: Time) {
        for connection in self.connections.all_mut() {
            if let Some(side) = connection.side(node)
                && connection.boxed
                && !connection.relayed
            {
                let direction = &mut connection.directions[side];
                let quiet = since.saturating_sub(direction.sent) / KEEP_ALIVE.0;
                let last = direction.sent + quiet * KEEP_ALIVE.0;
                direction.sent = now;
                for at in [last, now] {
                    step(&mut self.addresses, &mut self.counts, at, connection, side);
                }
            }
        }
    }
}

/// Whether a packet gets through the NATs. Only the dialler may migrate to a new address (RFC 9000,
/// 9).
fn step(
    addresses: &mut AddressPlan,
    counts: &mut Counts,
    now: Time,
    connection: &mut Connection,
    side: Side,
) -> bool {
    let (here, there) = (connection.ends[side], connection.ends[other(side)]);
    let Ok(landed) = addresses.walk(now, here.node, here.remote) else {
        return false;
    };
    let migrates = landed.seen != there.remote;
    let is_through = landed.node == there.node && (!migrates || side == DIALLER);
    if is_through {
        counts.migrations += u64::from(migrates);
        connection.ends[other(side)].remote = landed.seen;
    }
    is_through
}
