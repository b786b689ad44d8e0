//! No grant stays in force once its node knows that the underlying membership was revoked.
//! Simulated renewals name no predecessor, so they do not preserve grants either.

use super::{Checker, EventContext, Findings, Seen};
use crate::event::NodeIndex;
use crate::world::World;
use kernel::TraceEvent;
use messages::access::{Binding, Input};
use messages::ports::access_store::Command;
use messages::{Address, Basis, Message, NetworkId, NodeId, TicketKey};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(super) struct Grants(BTreeMap<NodeIndex, Access>);

#[derive(Default)]
struct Access {
    /// The membership under which each computer first received a grant.
    given: BTreeMap<NodeId, Basis>,
    /// The revocations that this incarnation has received, and the grants that it has published.
    revoked: BTreeMap<NetworkId, Vec<TicketKey>>,
    in_force: BTreeSet<NodeId>,
}

impl Access {
    fn on_input(&mut self, input: &Input) {
        if let Input::Network(view) = input {
            self.revoked.insert(
                view.id,
                view.members.revoked.iter().map(|(it, _)| *it).collect(),
            );
        } else if let Input::Grants(file) = input {
            self.given
                .retain(|node, _| file.keys().any(|(of, _)| of == node));
            for ((node, _), binding) in file {
                if let Binding::Memberships(held) = binding
                    && let Some((.., basis)) = held.first()
                {
                    self.given.entry(*node).or_insert(*basis);
                }
            }
        }
    }
}

impl Checker for Grants {
    fn see(&mut self, at: &EventContext, seen: &Seen<'_>, _: &mut Findings) {
        if let Seen::Step(Address::Access, _, event) = seen {
            let access = self.0.entry(at.node).or_default();
            if matches!(event, TraceEvent::Start) {
                (access.revoked, access.in_force) = Default::default();
            } else if let TraceEvent::Message(message) = event
                && let Message::Access(input) = &**message
            {
                access.on_input(input);
            }
        }
        for (_, message) in seen.told() {
            if let Message::AccessStore(Command::Publish(table)) = message {
                self.0.entry(at.node).or_default().in_force =
                    table.grants.keys().map(|(it, _)| *it).collect();
            }
        }
    }

    fn after(&mut self, world: &World, node: NodeIndex, found: &mut Findings) {
        // Membership of a second network would keep the grant valid.
        let Some(access) = self
            .0
            .get(&node)
            .filter(|it| it.revoked.len() == 1 && world.nodes[node].boot.is_some())
        else {
            return;
        };
        let mut bases = access.in_force.iter().filter_map(|it| access.given.get(it));
        if bases.any(|basis| {
            access
                .revoked
                .values()
                .flatten()
                .any(|it| basis.depends_on(*it))
        }) {
            found.report(
                node,
                "a grant is in force although its membership was revoked",
            );
        }
    }
}
