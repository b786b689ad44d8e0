//! Tracks the computers that received a request, and reports each one to the client.

use kernel::Outbox;
use messages::ports::gateway;
use messages::request_proxy::Seed;
use messages::router::Choice;
use messages::{Message, NodeId, RequestId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Witnesses(BTreeMap<NodeId, Role>);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum Role {
    /// Received the job, but not yet reported to the gateway.
    #[default]
    Unnamed,
    Named,
    /// Accepted or followed the job, and already reported.
    Worker,
}

impl Witnesses {
    /// Records that a provider was sent the job. It sees the prompt even if it refuses.
    pub(crate) fn on_asked(&mut self, seed: &Seed, choice: &Choice, out: &mut Outbox) {
        let (request, node) = (seed.request, choice.via.node());
        self.0.entry(node).or_default();
        if seed.names_early {
            self.flush(request, out);
            name_helpers(request, &choice.advert.details.split.helpers, out);
            if choice.advert.details.is_forwarded {
                out.tell(Message::Gateway(gateway::Command::Forwarded(request, node)));
            }
        }
    }

    /// The provider is reported by `Started` or `Moved`.
    pub(crate) fn on_accepted(&mut self, node: NodeId) {
        self.0.insert(node, Role::Worker);
    }

    /// The computers that accepted or followed the job.
    pub(crate) fn workers(&self) -> impl Iterator<Item = NodeId> {
        let named = self.0.iter().filter(|(_, role)| **role == Role::Worker);
        named.map(|(node, _)| *node)
    }

    pub(crate) fn on_follower(&mut self, request: RequestId, node: NodeId, out: &mut Outbox) {
        if self.0.insert(node, Role::Worker).unwrap_or_default() == Role::Unnamed {
            tell(request, vec![node], false, out);
        }
    }

    /// Reports the remaining computers. Called before a provider's text and before the answer ends.
    pub(crate) fn flush(&mut self, request: RequestId, out: &mut Outbox) {
        let unnamed = self.0.iter_mut().filter(|(_, it)| **it == Role::Unnamed);
        let nodes = unnamed.map(|(node, role)| {
            *role = Role::Named;
            *node
        });
        tell(request, nodes.collect(), false, out);
    }
}

/// Reports helpers. `Started` lists only those that the first provider advertised.
pub(crate) fn name_helpers(request: RequestId, helpers: &[NodeId], out: &mut Outbox) {
    tell(request, helpers.to_vec(), true, out);
}

fn tell(request: RequestId, nodes: Vec<NodeId>, are_helpers: bool, out: &mut Outbox) {
    if !nodes.is_empty() {
        out.tell(Message::Gateway(gateway::Command::Seen {
            request,
            nodes,
            are_helpers,
        }));
    }
}
