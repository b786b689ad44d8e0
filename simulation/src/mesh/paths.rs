//! Network faults and topology changes.

use super::Mesh;
use crate::checkers::Seen;
use crate::event::{Driven, NodeIndex, Occurrence};
use crate::network::{PathClass, PathModel};
use messages::Micros;

impl Mesh {
    /// Partitions two groups of nodes in both directions.
    pub fn cut(&mut self, one: &[NodeIndex], two: &[NodeIndex]) {
        self.cut_one_way(one, two);
        self.cut_one_way(two, one);
    }

    /// Cuts the paths from `from` to `to`. The reverse direction is not affected.
    pub fn cut_one_way(&mut self, from: &[NodeIndex], to: &[NodeIndex]) {
        self.disturb();
        self.world.network.cut(self.world.time, from, to);
        self.world.schedule_network();
    }

    /// Heals all partitions.
    pub fn heal(&mut self) {
        self.disturb();
        self.world.network.heal(self.world.time);
        self.world.schedule_network();
    }

    /// Holds packets from `from` to `to` for `span`, then delivers them all.
    pub fn clog(&mut self, from: &[NodeIndex], to: &[NodeIndex], span: Micros) {
        self.disturb();
        self.world.network.clog(self.world.time, from, to, span);
        self.world.schedule_network();
    }

    /// Sets whether `node` reads data from `from`. If not, its transport still acknowledges the
    /// packets but does not consume them.
    pub fn read(&mut self, node: NodeIndex, from: NodeIndex, reads: bool) {
        self.disturb();
        self.world.network.read(self.world.time, from, node, reads);
        self.world.schedule_network();
        if !reads {
            return;
        }
        let boot = self.world.nodes[node].boot.as_mut();
        let came = boot.map(|boot| boot.drivers.transport.take_unread(from));
        for packet in came.unwrap_or_default() {
            self.world.deliver(self.world.time, packet);
        }
    }

    /// Starts counting packets from one node to another.
    pub fn count_packets(&mut self, from: NodeIndex, to: NodeIndex) {
        self.world.network.counted.entry((from, to)).or_default();
    }

    /// Packets sent from one node to another since counting began, including initial dial packets.
    #[must_use]
    pub fn counted_packets(&self, from: NodeIndex, to: NodeIndex) -> u64 {
        let counted = self.world.network.counted.get(&(from, to));
        counted.copied().unwrap_or(0)
    }

    /// Bytes queued in a node's transport for stalled peers.
    #[must_use]
    pub fn unsent(&self, node: NodeIndex) -> usize {
        self.boot(node)
            .map_or(0, |boot| boot.drivers.transport.unsent())
    }

    /// The time until the last clog ends.
    #[must_use]
    pub fn clogged_for(&self) -> Micros {
        let until = self.world.network.faults.clogged_until();
        Micros(until.saturating_sub(self.world.time))
    }

    /// Overrides the path model from `from` to `to`.
    pub fn set_path(&mut self, from: &[NodeIndex], to: &[NodeIndex], path: PathModel) {
        self.disturb();
        self.world.network.set_path(from, to, path);
    }

    /// Takes the relay down, or brings it back. Returns false if there is no relay or nothing
    /// changes.
    pub fn relay_gone(&mut self, gone: bool) -> bool {
        self.disturb();
        let is_new = self.world.network.relay_gone(gone);
        for node in (0..self.world.nodes.len()).filter(|_| is_new && !gone) {
            self.world
                .with_drivers(node, |drivers, _, ctx| drivers.transport.relayed(ctx));
        }
        is_new
    }

    /// Makes the relay, if any, reject a node.
    pub fn relay_refuses(&mut self, node: NodeIndex) {
        self.disturb();
        self.world.network.relay_refuses(node);
    }

    /// Takes the Nostr relay down or brings it back. Returns whether its state changed.
    pub fn nostr_gone(&mut self, gone: bool) -> bool {
        let relay = self.world.plan.nostr.as_mut();
        let Some(relay) = relay.filter(|relay| relay.is_gone != gone) else {
            return false;
        };
        relay.is_gone = gone;
        for node in (0..self.world.nodes.len()).filter(|_| !gone) {
            self.world
                .with_drivers(node, |drivers, _, ctx| drivers.nostr.connect(ctx.out));
        }
        true
    }

    /// Changes a node's address, as when a laptop switches networks. Behind NAT, the outermost NAT
    /// gets a new address and loses its mappings.
    pub fn rebind(&mut self, node: NodeIndex) {
        let world = &mut self.world;
        world.show(node, &Seen::Moved);
        world.network.rebind(world.time, node);
        // Packets in flight to the old address are lost and retransmitted.
        let is_coming = |to, what: &Occurrence| {
            to == node && matches!(what, Occurrence::Driven(Driven::Arrive(_)))
        };
        for event in world.events.take(world.time, is_coming) {
            if let Occurrence::Driven(Driven::Arrive(packet)) = event.what {
                world.network.recall(world.time, *packet);
            }
        }
        world.schedule_network();
        world.with_drivers(node, |drivers, _, ctx| drivers.transport.moved(ctx));
    }

    /// The type of path between two nodes. If there is none, it reports what blocked the last dial
    /// from `one` to `two`.
    #[must_use]
    pub fn path_class(&self, one: NodeIndex, two: NodeIndex) -> PathClass {
        self.world.network.class(one, two)
    }

    /// Counters for rare network events.
    #[must_use]
    pub const fn network_counts(&self) -> crate::network::Counts {
        self.world.network.counts
    }
}
