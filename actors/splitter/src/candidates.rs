//! Determines which members are eligible to help with a model.

use messages::group::Group;
use messages::ports::split_store::Pin;
use messages::{Names, NetworkId, NetworkView, NodeId, Suspended};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// A connected computer that is eligible to help.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Candidate {
    pub(crate) node: NodeId,
    /// Display name.
    pub(crate) name: String,
}

#[derive(Debug, Default)]
pub(crate) struct Lookup {
    /// The network that all candidates belong to.
    pub(crate) network: Option<NetworkId>,
    /// Connected computers, in the order in which they were named.
    pub(crate) candidates: Vec<Candidate>,
    /// All eligible computers, including offline ones.
    pub(crate) allowed: BTreeSet<NodeId>,
}

pub(crate) const SUSPENDED: &str =
    "its helpers come from a backup. To confirm them, run `mesh-node access keep`";

const LEFT: &str = "the computers chosen for it have left the network, or were invited again. \
                    Choose them anew with `mesh-node together`";

pub(crate) fn is_suspended(networks: &[NetworkView]) -> bool {
    (networks.iter()).any(|it| it.sharing.suspended != Suspended::Nothing)
}

/// The members of a group, and the message to show while none is connected.
pub(crate) fn of_group(
    group: Option<&Group>,
    networks: &[NetworkView],
    names: &Names,
) -> (Lookup, String) {
    let Some(Group {
        network,
        nodes,
        tenures,
        ..
    }) = group.cloned()
    else {
        return (
            Lookup::default(),
            "running it together was turned off".to_owned(),
        );
    };
    let all = Vec::from_iter(nodes.iter().map(|node| names.node(*node)));
    let lookup = lookup(
        &[Pin {
            network,
            nodes,
            tenures,
        }],
        networks,
        names,
    );
    let why = match lookup.allowed.is_empty() {
        _ if is_suspended(networks) => SUSPENDED.to_owned(),
        true => LEFT.to_owned(),
        false => format!("{} is not connected", all.join(" or ")),
    };
    (lookup, why)
}

/// Lists the named computers that are members of the first pin's network. Nobody else may help,
/// because a helper sees every request's tokens.
pub(crate) fn lookup(pins: &[Pin], networks: &[NetworkView], names: &Names) -> Lookup {
    let mut allowed = BTreeSet::new();
    let mut ranked = Vec::new();
    let only = pins.first().map(|pin| pin.network);
    if let Some(network) = networks
        .iter()
        .find(|it| Some(it.id) == only && it.sharing.suspended == Suspended::Nothing)
    {
        for member in network.others() {
            let is_named = |pin: &Pin| {
                pin.network == network.id
                    && pin.nodes.contains(&member.node)
                    && !pin.tenures.has_lapsed(member.node, &network.members)
            };
            if let Some(rank) = pins.iter().position(is_named) {
                allowed.insert(member.node);
                ranked.extend(member.is_here.then_some((rank, member.node)));
            }
        }
    }
    ranked.sort_unstable();
    let candidate = |(_, node): (usize, NodeId)| Candidate {
        node,
        name: names.node(node),
    };
    Lookup {
        network: only,
        candidates: ranked.into_iter().map(candidate).collect(),
        allowed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{CLUB, FAMILY, member, networks};

    #[test]
    fn lists_only_named_computers_of_one_network() {
        let mut family = [(2, "carla"), (3, "ben"), (4, "dora")].map(|(id, it)| member(id, it, ""));
        family[2].is_here = false;
        // Ben is in both networks.
        let club = [member(3, "ben", ""), member(5, "eve", "")];
        let asked = |pins: &[(NetworkId, u8)]| {
            let pin = |(network, id): &(NetworkId, u8)| Pin {
                network: *network,
                nodes: vec![NodeId([*id; 32])],
                tenures: Default::default(),
            };
            let pins = Vec::from_iter(pins.iter().map(pin));
            let found = lookup(&pins, &networks(&family, &club), &Names::default());
            Vec::from_iter(found.candidates.iter().map(|it| it.node.0[0]))
        };
        assert_eq!(asked(&[(FAMILY, 3)]), [3]);
        assert_eq!(asked(&[(FAMILY, 3), (FAMILY, 2)]), [3, 2]);
        assert_eq!(asked(&[(FAMILY, 2), (CLUB, 5)]), [2]);
        assert_eq!(asked(&[(CLUB, 5)]), [5]);
        assert!(asked(&[(FAMILY, 4)]).is_empty() && asked(&[]).is_empty());
    }

    #[test]
    fn new_invitation_does_not_restore_a_helper() {
        let mut all = networks(&[member(3, "ben", "")], &[]);
        let (network, nodes, tenures) = (FAMILY, vec![NodeId([3; 32])], Default::default());
        let mut pins = [Pin {
            network,
            nodes,
            tenures,
        }];
        assert!(pins[0].tenures.update(&[NodeId([3; 32])], &all[0].members));
        let (old, new) = (messages::TicketKey([3; 32]), messages::TicketKey([9; 32]));
        for is_replacement in [false, true] {
            let mut ben = member(3, "ben", "");
            (ben.basis.own, ben.basis.by_owner) = (Some(new), Some(new));
            (ben.predecessors)
                .extend(is_replacement.then(|| messages::Predecessor::new(ben.node, old)));
            all = networks(&[ben], &[]);
            all[0].members.revoked.push((old, messages::Wall(0)));
            let found = lookup(&pins, &all, &Names::default());
            assert_eq!(found.allowed.len(), usize::from(is_replacement));
        }
    }
}
