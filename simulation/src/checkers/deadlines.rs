//! Per-node deadlines for expected events, extended while a node is frozen.

use crate::event::{NodeIndex, Time};
use crate::world::World;
use std::collections::BTreeSet;

/// Ordered deadlines, each reported once per node. A thawed node gets at least `GRACE` for each.
#[derive(Debug)]
pub(super) struct Deadlines<K, const GRACE: Time>(BTreeSet<(Time, NodeIndex, K)>);

impl<K, const GRACE: Time> Default for Deadlines<K, GRACE> {
    fn default() -> Self {
        Self(BTreeSet::new())
    }
}

impl<K: Ord + Copy, const GRACE: Time> Deadlines<K, GRACE> {
    pub(super) fn set(&mut self, due: Time, node: NodeIndex, what: K) {
        self.remove(node, what);
        self.0.insert((due, node, what));
    }

    pub(super) fn remove(&mut self, node: NodeIndex, what: K) {
        self.0.retain(|(_, of, it)| (*of, *it) != (node, what));
    }

    /// Drops the deadlines of a crashed node.
    pub(super) fn dies(&mut self, node: NodeIndex) {
        self.0.retain(|(_, of, _)| *of != node);
    }

    /// Shifts a thawed node's deadlines by the time that its clock lost, to at least `GRACE` from
    /// now.
    pub(super) fn thaws(&mut self, now: Time, node: NodeIndex, slept: Time) {
        let later = |(due, of, what): (Time, NodeIndex, K)| match of == node {
            true => ((now + GRACE).max(due + slept), of, what),
            false => (due, of, what),
        };
        self.0 = std::mem::take(&mut self.0).into_iter().map(later).collect();
    }

    /// Pops an expired deadline.
    pub(super) fn over(&mut self, world: &World) -> Option<(NodeIndex, K)> {
        while let Some((due, node, what)) = self.0.first().copied()
            && due <= world.time
        {
            self.0.pop_first();
            if world.nodes[node].frozen.is_none() {
                return Some((node, what));
            }
            self.0.insert((world.time + GRACE, node, what));
        }
        None
    }
}
