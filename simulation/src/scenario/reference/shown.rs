//! Settings checked against what nodes report: logins and the owner's network settings.

use super::status::Differences;
use crate::Mesh;
use crate::mesh::settings::{Choice, digest_of, relays_of};
use messages::Name;
use std::mem::discriminant;

impl Choice {
    /// Whether both are values of the same checked setting.
    pub(super) fn replaces(&self, other: &Self) -> bool {
        if let (Self::Browser { number, .. }, Self::Browser { number: its, .. }) = (self, other) {
            return number == its;
        }
        matches!(
            self,
            Self::NetworkName(_) | Self::MembersInvite(_) | Self::Relay(_)
        ) && discriminant(self) == discriminant(other)
    }

    /// Checks this setting against the state reported by the node that set it and by its peers.
    pub(super) fn compare(&self, mesh: &Mesh, differences: &mut Differences<'_>) {
        let node = differences.node;
        if let Self::Browser { number, on } = self
            && let Some(table) = mesh
                .boot(node)
                .and_then(|it| it.drivers.access.table.as_ref())
        {
            let is_in = table.clients.browsers.contains(&digest_of(*number));
            differences.compare("a browser being logged in", is_in, *on);
        }
        let all = mesh.peers(node).into_iter().chain([node]);
        for at in all.filter(|_| node == mesh.owner) {
            let Some((_, shown)) = mesh.status(at).and_then(|it| it.members().next()) else {
                continue;
            };
            let found = &mut *differences.found;
            let mut differences = Differences { node: at, found };
            if let Self::NetworkName(name) = self {
                differences.compare("the network's name", &shown.name, &Name::new(name));
            } else if let Self::Relay(number) = self
                // Unlike a real ticket, a simulated one does not include this relay.
                && !mesh.forgot.contains_key(&mesh.id(at))
            {
                differences.compare("the network's relays", &shown.relays, &relays_of(*number));
            } else if let Self::MembersInvite(on) = self
                && at == node
            {
                differences.compare("members being able to invite", shown.members_invite, *on);
            }
        }
    }
}
