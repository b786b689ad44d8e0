//! Which members may help with a model.

use messages::ports::split_store::Pin;
use messages::{Names, NetworkView, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// A connected computer that may be asked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Candidate {
    pub(crate) node: NodeId,
    /// What users call it.
    pub(crate) name: String,
    /// Whether the owner's user has named it. Others stand by.
    pub(crate) is_named: bool,
    /// Whether it may be sent its stage: the user has named it, or shares files with it.
    pub(crate) may_fetch: bool,
}

#[derive(Debug)]
pub(crate) struct Lookup {
    /// The connected computers that the names mean, then those that may stand by for them.
    pub(crate) candidates: Vec<Candidate>,
    /// All computers that may help, absent ones too.
    pub(crate) allowed: BTreeSet<NodeId>,
}

/// The computers that the user has named, in that order, and then the other members of their
/// networks. A helper sees the tokens of all requests, so no other network stands by, and no closed
/// one. A node whose user lends nothing at the moment shares no files.
pub(crate) fn lookup(
    pins: &[Pin],
    networks: &[NetworkView],
    names: &Names,
    is_held: bool,
) -> Lookup {
    let mut allowed = BTreeSet::new();
    let mut ranked = Vec::new();
    let is_pinned = |network: &&NetworkView| pins.iter().any(|pin| pin.network == network.id);
    for network in networks.iter().filter(is_pinned) {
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
    let mut seen = BTreeSet::new();
    ranked.retain(|(.., node)| seen.insert(*node));
    let candidate = |(rank, keeps_files, node): (usize, bool, NodeId)| Candidate {
        node,
        name: names.node(node),
        is_named: rank < usize::MAX,
        may_fetch: rank < usize::MAX || !keeps_files,
    };
    Lookup {
        candidates: ranked.into_iter().map(candidate).collect(),
        allowed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{CLUB, FAMILY, member, networks};
    use messages::NetworkId;

    #[test]
    fn those_who_are_named_come_first_and_only_their_networks_stand_by() {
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
        assert_eq!(
            asked(&[(CLUB, 5), (FAMILY, 2)]),
            [(5, true), (2, true), (3, false)]
        );
        assert_eq!(asked(&[(CLUB, 5)]), [(5, true)], "the club is closed");
        assert_eq!(asked(&[]), []);
    }
}
