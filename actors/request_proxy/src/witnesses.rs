//! The computers that were sent a request. Its client is told of each one.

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
    /// It was sent the job, and the gateway does not know that yet.
    #[default]
    Unnamed,
    Named,
    /// It has accepted the job or has followed it, and was named.
    Worker,
}

impl Witnesses {
    /// A provider is sent the job. It has seen the prompt even if it refuses.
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

    /// `Started` or `Moved` names this provider.
    pub(crate) fn on_accepted(&mut self, node: NodeId) {
        self.0.insert(node, Role::Worker);
    }

    /// The computers that have accepted the job, or have followed it.
    pub(crate) fn workers(&self) -> impl Iterator<Item = NodeId> {
        let named = self.0.iter().filter(|(_, role)| **role == Role::Worker);
        named.map(|(node, _)| *node)
    }

    pub(crate) fn on_follower(&mut self, request: RequestId, node: NodeId, out: &mut Outbox) {
        if self.0.insert(node, Role::Worker).unwrap_or_default() == Role::Unnamed {
            tell(request, vec![node], false, out);
        }
    }

    /// Names the rest, before a provider's text and before the answer ends.
    pub(crate) fn flush(&mut self, request: RequestId, out: &mut Outbox) {
        let unnamed = self.0.iter_mut().filter(|(_, it)| **it == Role::Unnamed);
        let nodes = unnamed.map(|(node, role)| {
            *role = Role::Named;
            *node
        });
        tell(request, nodes.collect(), false, out);
    }
}

/// `Started` carries only the helpers that the first provider has advertised.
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
