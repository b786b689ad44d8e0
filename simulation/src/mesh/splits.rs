//! Split models, and the memory that users lend to them.

use super::Mesh;
use crate::event::NodeIndex;
use lending::Change;
use messages::group::{Group, Request};
use messages::{Address, DeviceId, Message, splitter};

impl Mesh {
    /// A node's computer name, for meshes whose actors need one.
    pub(crate) fn computer_name(node: NodeIndex) -> String {
        format!("pc{node}")
    }

    /// Sets the memory that a running node lends, in GiB. 0 stops lending.
    pub(crate) fn lend_memory(&mut self, node: NodeIndex, gib: u64) {
        let memory = (gib > 0).then(|| gib.saturating_mul(1 << 30));
        self.change_rules(node, vec![Change::Memory(memory)]);
    }

    /// Sets the helper group for a running node's model. An empty list clears it.
    pub(super) fn agree(&mut self, node: NodeIndex, helpers: &[NodeIndex]) {
        let group = (!helpers.is_empty()).then(|| Group {
            tenures: messages::Tenures::default(),
            model: "scripted".to_owned(),
            network: self.network,
            nodes: helpers.iter().map(|it| self.id(*it)).collect(),
            holds: 0,
        });
        let input = splitter::Input::Group(self.next_query(), Request::Agree(group).into());
        self.tell(node, Message::Splitter(input));
    }

    /// Whether a node's split model uses a group instead of explicitly named helpers.
    pub(crate) fn has_group(&self, node: NodeIndex) -> bool {
        (self.world.plan.splits.get(&node)).is_some_and(|it| it.with.is_empty())
    }

    /// A node's explicitly named helpers, or the group stored on its disk.
    pub(crate) fn chosen_helpers(&self, node: NodeIndex) -> Vec<NodeIndex> {
        let named = self.world.plan.splits.get(&node).map(|it| it.with.clone());
        let group = self.world.nodes[node].disk.splits.group.iter();
        let group = group
            .flat_map(|it| &it.nodes)
            .filter_map(|it| self.index(*it));
        match self.has_group(node) {
            true => group.collect(),
            false => named.unwrap_or_default(),
        }
    }

    pub(crate) fn is_chosen_helper(&self, node: NodeIndex) -> bool {
        let mut owners = self.world.plan.splits.keys();
        owners.any(|it| self.chosen_helpers(*it).contains(&node))
    }

    /// Memory used by the stages on a node, in bytes.
    pub(crate) fn lent(&self, node: NodeIndex) -> u64 {
        self.boot(node).map_or(0, |it| it.drivers.stages.lent())
    }

    /// The number of stages on a node's disk, including partial ones.
    pub(crate) fn stages(&self, node: NodeIndex) -> usize {
        self.world.nodes[node].disk.splits.stages.len()
    }

    /// Whether a helper has loaded the stage of a node's model.
    pub(crate) fn is_helped(&self, node: NodeIndex) -> bool {
        self.phase(node, Address::Splitter).as_deref() == Some("helped")
    }

    /// Makes a node serve its model unsplit from now on.
    pub(crate) fn unsplit(&mut self, node: NodeIndex) {
        if self.world.nodes[node].split.take().is_some() {
            self.kill_actor(node, Address::Engine(DeviceId(0)));
        }
    }
}
