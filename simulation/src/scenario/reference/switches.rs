//! Nothing unwanted: a switch that is off sends no packet, and no session ends without a reason.

use super::Reference;
use crate::Mesh;
use crate::world::checking::Switched;

impl Reference {
    /// What nodes have done since the last moment of rest, although nobody wanted it.
    pub(super) fn unwanted_packets(&self, mesh: &Mesh) -> Vec<String> {
        let (Some(rest), since) = (&self.rest, &self.since) else {
            return Vec::new();
        };
        let (mut failures, were_wakeable) = (Vec::new(), self.were_wakeable());
        for (node, before) in rest.nodes.iter().enumerate() {
            let Some(reasons) = mesh.reasons(node) else {
                continue;
            };
            let has_changed = since.changed.contains(&node);
            for sent in &reasons.sent {
                let is_wanted = match sent {
                    Switched::Beacon => before.searches || has_changed,
                    Switched::Standby => before.has_standby || has_changed,
                    Switched::MagicPacket(mac) => {
                        let mut cards = were_wakeable.iter().map(|it| mesh.world.card(*it));
                        cards.any(|it| it.mac == Some(*mac))
                    }
                };
                if !is_wanted {
                    failures.push(format!("node {node} sends [{sent:?}], which nobody wanted"));
                }
            }
            let is_calm = |it| !since.is_unknown && !since.askers.contains_key(&it);
            for (id, why) in reasons.ends.iter().skip(before.ends) {
                let peer = mesh.index(*id).filter(|it| before.peers.contains(it));
                let peer = peer.filter(|it| is_calm(*it) && !since.paths.contains(&(node, *it)));
                if let Some(peer) = peer.filter(|_| is_calm(node)) {
                    failures.push(format!(
                        "node {node} loses node {peer} for nothing: [{why:?}]"
                    ));
                }
            }
        }
        failures
    }
}

impl Mesh {
    pub(super) fn forget_notes(&mut self) {
        for reasons in self
            .world
            .nodes
            .iter_mut()
            .filter_map(|it| it.reasons.as_mut())
        {
            reasons.sent.clear();
            reasons.unanswered.clear();
        }
    }
}
