//! Tracks which features were active for each kind of fault. Most bugs are in such combinations.

use crate::Mesh;
use crate::event::NodeIndex;
use crate::scenario::file::fault::Fault;
use messages::Address;
use messages::gossip_store::Setting;
use std::collections::BTreeSet;
use transfers::{TRANSFERS, Transfers};

/// A feature and a fault.
pub type Pair = (&'static str, &'static str);

type IsActive = fn(&Mesh, NodeIndex) -> bool;

/// Each feature, with a check for whether it is active on a node.
const FEATURES: [(&str, IsActive); 22] = [
    ("an answer", |mesh, at| mesh.jobs(at) > 0),
    ("a long prompt", |mesh, at| {
        mesh.jobs(at) > 0 && mesh.world.plan.prefill.contains_key(&at)
    }),
    ("a standby", |mesh, at| {
        is_asking(mesh, at) && mesh.has_set(at, &Setting::Standby(true))
    }),
    ("a shared prefill", |mesh, at| {
        is_asking(mesh, at) && mesh.shares_prefill(at)
    }),
    ("a pause", |mesh, at| mesh.rules(at).is_paused),
    ("when-idle", |mesh, at| mesh.rules(at).when_idle),
    ("a limit", |mesh, at| {
        mesh.rules(at).everybody.requests_per_day.is_some()
    }),
    ("a network-wide limit", |mesh, at| {
        let limits = mesh.reasons(at).and_then(|it| it.limits.as_ref());
        limits.is_some_and(|it| !it.persons.is_empty())
    }),
    ("at-once", |mesh, at| mesh.rules(at).at_once.is_some()),
    ("a wake", |mesh, at| {
        is_in(mesh, at, Address::Waker, "waking")
    }),
    ("a local search", |mesh, at| {
        is_in(mesh, at, Address::Locator, "searching")
    }),
    ("a split model", |mesh, at| mesh.lent(at) > 0),
    ("a download", |mesh, at| !mesh.downloads(at).list.is_empty()),
    ("a model's load", |mesh, at| {
        mesh.processes(at).any(|it| !it.is_loaded())
    }),
    ("a removal", |mesh, at| {
        mesh.world.plan.steward && at == 0 && mesh.unfinished_changes(at) > 0
    }),
    ("chats", |mesh, at| {
        mesh.world.plan.apps.disks.contains_key(&at)
    }),
    ("a chat's turn", |mesh, at| {
        !mesh.running_turns(at).is_empty()
    }),
    ("a file transfer", |mesh, at| {
        let mut rows = (mesh.actor(at, TRANSFERS).into_iter()).flat_map(Transfers::rows);
        rows.any(|it| !it.state.has_ended())
    }),
    ("a key", |mesh, at| !mesh.rules(at).keys.is_empty()),
    ("guests or a phone", |mesh, at| {
        let visitors = &mesh.world.nodes[at].disk.access.visitors;
        visitors.guests.is_some() || !visitors.phones.is_empty()
    }),
    ("a grant", |mesh, at| {
        !mesh.world.nodes[at].disk.access.grants.is_empty()
    }),
    ("a relay", |mesh, at| {
        mesh.world.plan.net.relay.is_some() && mesh.world.network.is_boxed(at)
    }),
];

type IsMeant = fn(&Fault) -> bool;

const FAULTS: [(&str, IsMeant); 12] = [
    ("a power cut", |it| matches!(it, Fault::Kill(_))),
    ("a shutdown", |it| {
        matches!(it, Fault::Close(_) | Fault::Drain(_))
    }),
    ("a crash", |it| {
        matches!(it, Fault::KillActor { .. } | Fault::Fall(_))
    }),
    ("a sleep", |it| {
        matches!(it, Fault::Suspend(_) | Fault::Freeze(_))
    }),
    ("a cut", |it| {
        matches!(it, Fault::Cut { .. } | Fault::CutOneWay { .. })
    }),
    ("a new address", |it| matches!(it, Fault::Rebind(_))),
    (
        "a bad disk",
        |it| matches!(it, Fault::Disk { is, .. } if *is != crate::DiskFault::None),
    ),
    ("a bad engine", |it| {
        let is_bad = matches!(it, Fault::Engine { is, .. } if *is != crate::EngineFault::None);
        is_bad || matches!(it, Fault::Wedge(_) | Fault::Process { .. })
    }),
    ("a clock jump", |it| {
        matches!(it, Fault::ClockAhead { .. } | Fault::ClockBack { .. })
    }),
    ("a full mailbox", |it| matches!(it, Fault::Fill(_))),
    ("a revocation", |it| {
        matches!(it, Fault::Revoke(_) | Fault::Remove { .. })
    }),
    ("a restore", |it| matches!(it, Fault::Restore(_))),
];

/// All combinations of feature and fault.
#[must_use]
pub fn all_pairs() -> BTreeSet<Pair> {
    let with_faults = |(feature, _)| FAULTS.map(|(fault, _)| (feature, fault));
    FEATURES.into_iter().flat_map(with_faults).collect()
}

/// Pairs a fault about to be injected with the features active on any node that is up.
pub(super) fn made_by(fault: &Fault, mesh: &Mesh) -> Vec<Pair> {
    let Some((fault, _)) = FAULTS.into_iter().find(|(_, is_meant)| is_meant(fault)) else {
        return Vec::new();
    };
    let up = (0..mesh.world.nodes.len()).filter(|it| mesh.is_up(*it));
    let active = FEATURES
        .iter()
        .filter(|(_, is)| up.clone().any(|at| is(mesh, at)));
    active.map(|(feature, _)| (*feature, fault)).collect()
}

fn is_in(mesh: &Mesh, node: NodeIndex, who: Address, phase: &str) -> bool {
    mesh.phase(node, who).as_deref() == Some(phase)
}

fn is_asking(mesh: &Mesh, node: NodeIndex) -> bool {
    (mesh.addresses(node).iter()).any(|it| matches!(it, Address::Proxy(_)))
}
