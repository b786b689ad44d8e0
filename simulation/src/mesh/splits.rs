//! Split models, and the memory that users lend to them.

use super::Mesh;
use crate::event::NodeIndex;
use lending::Change;
use messages::{Address, DeviceId};

impl Mesh {
    /// What a node calls itself, in a mesh whose actors need names.
    pub(crate) fn computer_name(node: NodeIndex) -> String {
        format!("pc{node}")
    }

    /// The user of a running node lends so many gibibytes; 0 ends the lending.
    pub(crate) fn lend_memory(&mut self, node: NodeIndex, gib: u64) {
        let memory = (gib > 0).then(|| gib.saturating_mul(1 << 30));
        self.change_rules(node, vec![Change::Memory(memory)]);
    }

    /// Bytes that the stages on a node take.
    pub(crate) fn lent(&self, node: NodeIndex) -> u64 {
        self.boot(node).map_or(0, |it| it.drivers.stages.lent())
    }

    /// The stages on a node's disk, whole or not.
    pub(crate) fn stages(&self, node: NodeIndex) -> usize {
        self.world.nodes[node].disk.splits.stages.len()
    }

    /// Whether a helper has loaded the stage of a node's model.
    pub(crate) fn is_helped(&self, node: NodeIndex) -> bool {
        self.phase(node, Address::Splitter).as_deref() == Some("helped")
    }

    /// A node serves its model whole from now on.
    pub(crate) fn unsplit(&mut self, node: NodeIndex) {
        if self.world.nodes[node].split.take().is_some() {
            self.kill_actor(node, Address::Engine(DeviceId(0)));
        }
    }
}
