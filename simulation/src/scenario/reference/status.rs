//! Checks each settled node's status: members, peers, models and actors.

use super::Reference;
use crate::Mesh;
use crate::event::NodeIndex;
use crate::models::Model;
use crate::scenario::recovery::left_on;
use messages::gossip_store::Setting;
use messages::observer::{ChildState, Fact, FactKey, PeerFact, Snapshot};
use messages::{Accepting, Address, MembersFact, Sharing};
use std::collections::BTreeSet;
use std::fmt::Debug;

/// Collects one node's differences from the model, as messages.
pub(super) struct Differences<'a> {
    pub(super) node: NodeIndex,
    pub(super) found: &'a mut Vec<String>,
}

impl Differences<'_> {
    pub(super) fn compare<T: PartialEq + Debug>(&mut self, what: &str, shown: T, expected: T) {
        if shown != expected {
            self.add(&format!(
                "has [{shown:?}] as {what}, and not [{expected:?}]"
            ));
        }
    }

    pub(super) fn add(&mut self, sentence: &str) {
        self.found.push(format!("node {} {sentence}", self.node));
    }
}

impl Reference {
    pub(super) fn status_differences(&self, mesh: &Mesh) -> Vec<String> {
        let mut found = Vec::new();
        for node in mesh.running() {
            found.extend(left_on(mesh, node));
            let found = &mut found;
            let differences = &mut Differences { node, found };
            let Some(status) = mesh.status(node) else {
                differences.add("shows no status");
                continue;
            };
            actors(mesh, status, differences);
            peers(mesh, status, differences);
            self.members(mesh, status, differences);
            self.models(mesh, status, differences);
        }
        found
    }

    fn members(&self, mesh: &Mesh, status: &Snapshot, differences: &mut Differences<'_>) {
        let (node, peers) = (differences.node, mesh.peers(differences.node));
        let Some((_, shown)) = status.members().next() else {
            return differences.add("shows no members");
        };
        let index = |it: &messages::MemberFact| mesh.index(it.node).filter(|it| *it != node);
        let listed = BTreeSet::from_iter(shown.members.iter().filter_map(index));
        let here = shown.members.iter().filter(|it| it.is_here);
        let here = BTreeSet::from_iter(here.filter_map(index));
        differences.compare("members online", here, peers.iter().copied().collect());
        let has_heard = mesh.connected(node).contains(&mesh.owner);
        if let Some(gone) = listed.iter().find(|it| has_heard && !mesh.is_member(**it)) {
            differences.add(&format!("lists node {gone}, which was removed"));
        }
        let mut removed =
            (0..mesh.world.nodes.len()).filter(|it| has_heard && !mesh.is_member(*it));
        if let Some(gone) = removed.find(|it| !mesh.knows_revoked(node, *it)) {
            differences.add(&format!("has not stored the removal of node {gone}"));
        }
        // A session is persisted once it has lasted ten seconds.
        let has_rejoined = |it| mesh.forgot.contains_key(&mesh.id(it));
        let earlier = self.rest.iter().flat_map(|it| &it.nodes[node].peers);
        let mut earlier = earlier.filter(|_| !self.since.askers.contains_key(&node));
        let is_lost = |it: &&NodeIndex| mesh.is_member(**it) && !listed.contains(it);
        if let Some(lost) = earlier.find(|it| is_lost(it) && !has_rejoined(**it)) {
            differences.add(&format!("has forgotten node {lost}"));
        }
        followers(mesh, shown, differences);
    }

    fn models(&self, mesh: &Mesh, status: &Snapshot, differences: &mut Differences<'_>) {
        let (node, peers) = (differences.node, mesh.peers(differences.node));
        let for_clients = mesh.models(node).into_iter().map(|it| it.name.to_string());
        let for_clients = BTreeSet::from_iter(for_clients);
        let shown = status.facts.iter().filter_map(|(_, fact)| {
            let Fact::Models(all) = fact else { return None };
            Some(all.iter().map(|it| it.name.to_string()))
        });
        let shown = BTreeSet::from_iter(shown.flatten());
        differences.compare("the models of its status", &shown, &for_clients);
        let lenders = peers.iter().filter(|it| mesh.lends(**it) == Some(true));
        let mut needed =
            BTreeSet::from_iter(lenders.chain([&node]).flat_map(|it| mesh.offers(*it)));
        let lan = |node| mesh.world.network.lan_of(node);
        for ((asker, sleeper), models) in self.wakeable(mesh) {
            if asker == node && lan(node) == lan(sleeper) {
                needed.extend(models);
            }
        }
        if let Some(missing) = needed.difference(&shown).next() {
            differences.add(&format!("does not list the model [{missing}]"));
        }
        let were_wakeable = self.were_wakeable();
        for model in shown.iter().filter_map(|it| Model::of(it)) {
            let has_it = |at: &NodeIndex| {
                mesh.world.nodes[*at]
                    .engines
                    .iter()
                    .any(|it| it.model == model)
            };
            let may_serve = |at: NodeIndex| {
                let may_lend = peers.contains(&at) && mesh.lends(at) != Some(false);
                let may_sleep = !peers.contains(&at) && were_wakeable.contains(&at);
                at == node || may_lend || may_sleep
            };
            if !(0..mesh.world.nodes.len()).filter(has_it).any(may_serve) {
                differences.add(&format!("lists the model [{model:?}], which nobody serves"));
            }
        }
    }
}

/// Reports lingering sessions with nodes that are down, asleep or partitioned.
pub(super) fn dead_peers(mesh: &Mesh, node: NodeIndex) -> Vec<String> {
    let all = 0..mesh.world.nodes.len();
    let dead = all.filter(|it| !mesh.runs(*it) || mesh.is_cut(node, *it));
    let kept = dead.filter(|it| mesh.runs(node) && mesh.is_active(node, *it));
    kept.map(|it| format!("node {node} keeps its session with node {it}"))
        .collect()
}

/// Checks that every actor is running and reported as such, and that no device is busy.
fn actors(mesh: &Mesh, status: &Snapshot, differences: &mut Differences<'_>) {
    let node = differences.node;
    let running = status.children.iter();
    let running = running.filter(|(_, it)| matches!(it, ChildState::Running { .. }));
    let running = BTreeSet::from_iter(running.map(|(who, _)| *who));
    let all = mesh.addresses(node).into_iter();
    let is_shown = |it: &Address| {
        !matches!(
            it,
            Address::Observer | Address::Proxy(_) | Address::Stream(_)
        )
    };
    let mut all = all.filter(is_shown);
    if let Some(who) = all.find(|it| !running.contains(it) || !mesh.is_alive(node, *it)) {
        differences.add(&format!("does not show [{who}] as running"));
    }
    for (device, number) in mesh.world.nodes[node].engines.iter().zip(0..) {
        let key = FactKey::Device(messages::DeviceId(number));
        let fact = status.facts.iter().find(|(of, _)| *of == key);
        let Some((_, Fact::Device(fact))) = fact else {
            differences.add("does not show a device");
            continue;
        };
        let is_offered = mesh.offers(node).contains(&*device.model.advert().name);
        let load = (fact.load.active, fact.load.queued);
        differences.compare("the load of a device", load, (0, 0));
        differences.compare("the readiness of a device", fact.ready || !is_offered, true);
    }
}

/// Checks that a node has sessions with exactly its peers, and knows their settings.
fn peers(mesh: &Mesh, status: &Snapshot, differences: &mut Differences<'_>) {
    let mut active = Vec::new();
    for (key, fact) in &status.facts {
        if let (FactKey::Peer(_, id), Fact::Peer(fact)) = (key, fact)
            && let Some(at) = mesh.index(*id).filter(|_| fact.is_active())
        {
            active.push(at);
            peer(mesh, at, fact, differences);
        }
    }
    active.sort_unstable();
    let expected = mesh.peers(differences.node);
    let counted = status.networks().next().map(|(_, it)| it.active as usize);
    differences.compare("the number of sessions", counted, Some(expected.len()));
    differences.compare("sessions", active, expected);
}

fn peer(mesh: &Mesh, at: NodeIndex, fact: &PeerFact, differences: &mut Differences<'_>) {
    let (rules, record) = (mesh.rules(at), &fact.capabilities);
    let of = |what: &str| format!("{what} of node {at}");
    differences.compare(&of("the streams"), fact.streams, 0);
    differences.compare(
        &of("the cap"),
        fact.inventory.condition.at_once,
        rules.at_once,
    );
    let has_mac = record.cards.iter().any(|it| it.mac.is_some());
    let may_wake = rules.wake && mesh.world.plan.lan;
    differences.compare(&of("the wake switch"), has_mac, may_wake);
    for model in mesh.offers(at) {
        let mut published =
            (fact.inventory.models.iter()).filter(|it| it.is_loaded || Model::of(&model).is_none());
        let is_shown = published.any(|it| *it.name == *model);
        differences.compare(&of(&format!("[{model}] being a model")), is_shown, true);
    }
    let Some(hold) = mesh.hold(at) else { return };
    let accepting = hold.map_or_else(|| mesh.accepting(at), |_| Accepting::Busy);
    differences.compare(&of("the hold"), fact.inventory.condition.hold, hold);
    differences.compare(&of("`accepting`"), fact.accepting, accepting);
}

/// Checks that network subscribers agree with the status and the user's settings.
fn followers(mesh: &Mesh, shown: &MembersFact, differences: &mut Differences<'_>) {
    let node = differences.node;
    let sharing = Sharing {
        suspended: messages::Suspended::Nothing,
        is_open: mesh.accepting(node) != Accepting::Busy,
        shares_files: !mesh.has_set(node, &Setting::ShareFiles(false)),
        gossips: mesh.gossips(node),
        budget: mesh.disk_budget(node),
    };
    let views = mesh.reasons(node).into_iter().flat_map(|it| &it.views);
    // Other actors only subscribe on demand.
    for (who, view) in views.filter(|(who, _)| matches!(who, Address::Access | Address::Steward)) {
        let are_same = view.members.members == shown.members;
        differences.compare(&format!("the members being known to {who}"), are_same, true);
        differences.compare(
            &format!("the sharing known to {who}"),
            view.sharing,
            sharing,
        );
    }
}
