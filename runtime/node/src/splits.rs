//! This node as the owner of split models: which members may help, and with whom a model would fit.

use crate::duties::NodeDuties;
use crate::helper_names::{HelperNames, Network, Pin};
use crate::models::Models;
use crate::readiness::snapshot_of;
use crate::sharing::{serves_members, shares_files};
use driver_iroh::Stages;
use driver_llama::plan::{Capacity, LlamaSettings, computer, least};
use driver_llama::{Computer, Connecting, Lookup, Members, rooms};
use driver_store::Membership;
use host::Locked;
use messages::observer::Snapshot;
use messages::{Names, NetworkId, NodeId};
use split::{Candidate, size};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;
use tokio::task::spawn_blocking;

/// What stages need of this node.
#[derive(Debug)]
pub(crate) struct Partners {
    home: PathBuf,
    command: Vec<String>,
    settings: LlamaSettings,
    names: Mutex<HelperNames>,
    pub(crate) stages: Arc<Stages>,
    /// The node, once it runs.
    pub(crate) node: OnceLock<Weak<NodeDuties>>,
    /// Bytes that the models which are served whole leave, if there are any: they load at the same
    /// time, so the free memory does not show them.
    pub(crate) left: OnceLock<u64>,
}

impl Partners {
    pub(crate) fn new(home: &Path, command: &[String], settings: &LlamaSettings) -> Self {
        Self {
            home: home.to_owned(),
            command: command.to_vec(),
            settings: settings.clone(),
            names: Mutex::new(HelperNames::open(home)),
            stages: Arc::default(),
            node: OnceLock::new(),
            left: OnceLock::new(),
        }
    }

    /// A sentence for each name in `with`: whom it stands for, or why for nobody.
    pub(crate) fn helpers(&self) -> Vec<String> {
        self.names.locked().sentences()
    }
}

/// All networks of the node; `None` while a roster is loading, because its members are missing.
fn networks_of<'a>(node: &NodeDuties, snapshot: &'a Snapshot) -> Option<Vec<Network<'a>>> {
    let (joined, own) = (node.database.memberships().ok()?, node.own.id());
    let network = |id| {
        let (_, fact) = snapshot.networks().find(|(of, _)| *of == id)?;
        let (_, members) = snapshot.members().find(|(of, _)| *of == id)?;
        let others = members.members.get(1..)?;
        Some(Network {
            id,
            others,
            is_open: serves_members(&node.database, id),
            is_known: id == own || !others.is_empty() || fact.refused.is_some(),
        })
    };
    let all = joined.iter().map(Membership::network).chain([own]);
    all.map(network).collect()
}

impl Members for Partners {
    fn lookup(&self, named: &[String]) -> Option<Lookup> {
        let (node, snapshot) = (self.node.get()?.upgrade()?, snapshot_of(&self.home)?);
        let (networks, names) = (networks_of(&node, &snapshot)?, snapshot.names());
        let (pins, unresolved) = {
            let mut known = self.names.locked();
            let pins = known.resolve(node.clock.now().mono, named, &networks, &names);
            (pins, known.why_unresolved(named))
        };
        let shares = |network| {
            !node.lending.terms().is_held && shares_files(&node.database, network) == Ok(true)
        };
        Some(Lookup {
            unresolved,
            ..helpers(&pins, &networks, &names, shares)
        })
    }

    fn connect(&self, peer: NodeId) -> Connecting {
        let stages = Arc::clone(&self.stages);
        Box::pin(async move { Ok(stages.connect(peer).await?) })
    }

    fn computer(&self, model: &str) -> Result<Computer, String> {
        let (command, settings) = (&self.command, &self.settings);
        let machine = Capacity::of_this_machine(command, settings)?;
        let mut computer = computer(model, command, (settings, &machine), &self.home)?;
        computer.room = self
            .left
            .get()
            .map_or(computer.room, |left| computer.room.min(*left));
        Ok(computer)
    }
}

/// The computers that the user has named, in that order, and then the other members of their
/// networks. A helper sees the tokens of all requests, so no other network stands by, and no closed
/// one.
fn helpers(
    pins: &[Pin],
    networks: &[Network<'_>],
    names: &Names,
    shares_files: impl Fn(NetworkId) -> bool,
) -> Lookup {
    let mut allowed = BTreeSet::new();
    let mut ranked = Vec::new();
    let is_pinned = |network: &&Network<'_>| pins.iter().any(|pin| pin.network == network.id);
    for network in networks.iter().filter(is_pinned) {
        let keeps_files = !shares_files(network.id);
        for member in network.others {
            let is_named =
                |pin: &Pin| pin.network == network.id && pin.nodes.contains(&member.node);
            let rank = pins.iter().position(is_named).unwrap_or(usize::MAX);
            if rank < usize::MAX || network.is_open {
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
        unresolved: None,
    }
}

/// Says of each model that is too large which members would have room, as long as the node runs.
pub(crate) async fn keep_advising(own: Models) {
    let mut said = BTreeMap::new();
    for look in 0_u64.. {
        tokio::time::sleep(LOOK).await;
        let asked = own.clone();
        let seen = spawn_blocking(move || {
            let models = Some(asked.engines.too_large()).filter(|models| !models.is_empty())?;
            Some((models, snapshot_of(&asked.partners.home)?))
        });
        let Ok(Some((models, snapshot))) = seen.await else {
            continue;
        };
        let peers = snapshot.peers().filter(|(.., peer)| peer.is_active());
        let peers: BTreeSet<NodeId> = peers.map(|(_, node, _)| node).collect();
        for (model, here) in models {
            let before: &mut (Option<BTreeSet<NodeId>>, String) =
                said.entry(model.id()).or_default();
            if before.0.replace(peers.clone()).as_ref() == Some(&peers) && look % LOOKS_AGAIN != 0 {
                continue;
            }
            let (members, name) = (Arc::clone(&own.partners), model.name.clone());
            let sizes = [least(&model), here.room].map(size);
            let advice = advice(rooms(members, (model, here), &peers).await, &snapshot);
            if before.1 != advice {
                tracing::warn!(
                    "{name} takes {}, and this computer has {}: {advice}",
                    sizes[0],
                    sizes[1]
                );
                own.engines.advise(&name, advice.clone());
                before.1 = advice;
            }
        }
    }
}

fn advice(rooms: Result<Vec<(NodeId, bool)>, String>, snapshot: &Snapshot) -> String {
    let mut rooms = match rooms {
        Ok(rooms) => rooms,
        Err(why) => return format!("it cannot be split: {why}"),
    };
    rooms.sort_by_key(|(_, lends)| !lends);
    let names = snapshot.names();
    let all: Vec<String> = rooms
        .iter()
        .take(NAMES_MAX)
        .map(|(node, _)| names.node(*node))
        .collect();
    let Some((first, (_, lends))) = all.first().zip(rooms.first()) else {
        return "no connected computer has room for the rest".to_owned();
    };
    let quote = if first.contains(' ') { "\"" } else { "" };
    let after = if *lends {
        ""
    } else {
        ", after `lend-memory` there"
    };
    format!(
        "it would fit with {}: add --with {quote}{first}{quote}{after}",
        all.join(" or ")
    )
}

/// How soon a member that has connected is asked.
const LOOK: Duration = Duration::from_secs(2);
/// Looks after which the same members are asked again: their free memory changes.
const LOOKS_AGAIN: u64 = 150;
/// More do not fit into a line of the status.
const NAMES_MAX: usize = 3;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::helper_names::tests::{CLUB, FAMILY, member, networks};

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
            all[1].is_open = false;
            let found = helpers(&pins, &all, &Names::default(), |_| false).candidates;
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
