//! Determines which members are eligible to help with a model.

use messages::group::Group;
use messages::ports::split_store::Pin;
use messages::{Names, NetworkId, NetworkView, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// A connected computer that is eligible to help.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Candidate {
    pub(crate) node: NodeId,
    /// Display name.
    pub(crate) name: String,
    /// Whether the user named it as a helper. Other candidates are fallbacks.
    pub(crate) is_named: bool,
    /// Whether it may download its stage: the user named it or shares files with it.
    pub(crate) may_fetch: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Lookup {
    /// The network that all candidates belong to.
    pub(crate) network: Option<NetworkId>,
    /// Connected computers: named ones first, then fallbacks.
    pub(crate) candidates: Vec<Candidate>,
    /// All eligible computers, including offline ones.
    pub(crate) allowed: BTreeSet<NodeId>,
}

/// The members of a group, and the message to show while none is connected.
pub(crate) fn of_group(
    group: Option<&Group>,
    networks: &[NetworkView],
    names: &Names,
) -> (Lookup, String) {
    let Some(Group { network, nodes, .. }) = group.cloned() else {
        return (
            Lookup::default(),
            "running it together was turned off".to_owned(),
        );
    };
    let all = Vec::from_iter(nodes.iter().map(|node| names.node(*node)));
    let pins = [Pin { network, nodes }];
    let mut lookup = lookup(&pins, networks, names, true);
    lookup.candidates.retain(|it| it.is_named);
    lookup.allowed.retain(|node| pins[0].nodes.contains(node));
    let why = match lookup.allowed.is_empty() {
        true => "the computers chosen for it have left the network".to_owned(),
        false => format!("{} is not connected", all.join(" or ")),
    };
    (lookup, why)
}

/// Lists the named computers in the first pin's network, in order, then its other members. Closed
/// networks supply no fallbacks, because a helper sees every request's tokens. A paused node shares
/// no files.
pub(crate) fn lookup(
    pins: &[Pin],
    networks: &[NetworkView],
    names: &Names,
    is_held: bool,
) -> Lookup {
    let mut allowed = BTreeSet::new();
    let mut ranked = Vec::new();
    let only = pins.first().map(|pin| pin.network);
    if let Some(network) = networks.iter().find(|network| Some(network.id) == only) {
        let keeps_files = is_held || !network.sharing.shares_files;
        for member in network.others() {
            let is_named =
                |pin: &Pin| pin.network == network.id && pin.nodes.contains(&member.node);
            let rank = pins.iter().position(is_named).unwrap_or(usize::MAX);
            if rank < usize::MAX || network.sharing.is_open {
                allowed.insert(member.node);
                ranked.extend(member.is_here.then_some((rank, keeps_files, member.node)));
            }
        }
    }
    ranked.sort_unstable();
    let candidate = |(rank, keeps_files, node): (usize, bool, NodeId)| Candidate {
        node,
        name: names.node(node),
        is_named: rank < usize::MAX,
        may_fetch: rank < usize::MAX || !keeps_files,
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
    fn ranks_named_first_with_fallbacks_from_same_network() {
        let mut family = [(2, "carla"), (3, "ben"), (4, "dora")].map(|(id, it)| member(id, it, ""));
        family[2].is_here = false;
        // Ben is in both networks.
        let club = [member(3, "ben", ""), member(5, "eve", "")];
        let asked = |pins: &[(NetworkId, u8)]| {
            let pin = |(network, id): &(NetworkId, u8)| Pin {
                network: *network,
                nodes: vec![NodeId([*id; 32])],
            };
            let pins = Vec::from_iter(pins.iter().map(pin));
            let mut all = networks(&family, &club);
            all[1].sharing.is_open = false;
            let found = lookup(&pins, &all, &Names::default(), true).candidates;
            assert!(found.iter().all(|it| it.may_fetch == it.is_named));
            Vec::from_iter(found.iter().map(|it| (it.node.0[0], it.is_named)))
        };
        assert_eq!(asked(&[(FAMILY, 3)]), [(3, true), (2, false)]);
        assert_eq!(asked(&[(FAMILY, 4)]), [(2, false), (3, false)]);
        assert_eq!(asked(&[(FAMILY, 2), (CLUB, 5)]), [(2, true), (3, false)]);
        assert_eq!(asked(&[(CLUB, 5)]), [(5, true)], "the club is closed");
        assert_eq!(asked(&[]), []);
    }
}
