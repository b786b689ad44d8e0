//! Per-feature checks on a settled mesh.

use super::Reference;
use super::causes::Harm;
use super::status::Differences;
use crate::apps::Action;
use crate::drivers::processes::Health;
use crate::event::{NodeIndex, Time};
use crate::mesh::settings::Choice;
use crate::models::Model;
use crate::scenario::file::fault::{Actor, Fall, Fault};
use crate::scenario::values::Who;
use crate::{DiskFault, Mesh, State};
use chats::{CHATS, ChatId, Location};
use messages::gossip_store::Setting;
use messages::wire::files::split_name;
use messages::{Accepting, Capabilities, Kind, RecordClass, SignedRecord};
use std::collections::{BTreeMap, BTreeSet};
use transfers::TRANSFERS;

/// Time for a command to be persisted.
const STORED_US: Time = 900_000;
/// Scenarios use only a few chats, numbered from 0.
const CHATS_MAX: u64 = 4;
/// The memory that a helper needs for its stage of a split model.
const STAGE_BYTES: u64 = 6 << 30;

/// User actions that must take effect, each with its node and start time.
#[derive(Debug, Default)]
pub(super) struct Promises(Vec<(NodeIndex, Time, Promise)>);

#[derive(Debug)]
enum Promise {
    Download(String),
    /// A model, and whether it should be served.
    Model(String, bool),
    File {
        to: NodeIndex,
        name: String,
    },
    /// A setting that checkers cannot read from disk.
    Setting(Choice),
}

impl Promises {
    fn note_setting(&mut self, node: NodeIndex, to: &Choice, mesh: &Mesh) {
        self.0.retain(|(of, _, it)| {
            *of != node || !matches!(it, Promise::Setting(earlier) if to.replaces(earlier))
        });
        let is_taken = mesh.runs(node) && mesh.world.nodes[node].disk.fault == DiskFault::None;
        if to.replaces(to) && is_taken {
            self.0
                .push((node, mesh.time(), Promise::Setting(to.clone())));
        }
    }

    pub(super) fn note(&mut self, fault: &Fault, mesh: &Mesh) {
        let now = mesh.time();
        if let Fault::Download {
            node: Who::Node(node),
            model,
        } = fault
        {
            self.0.push((*node, now, Promise::Download(model.clone())));
        } else if let Fault::Set {
            node: Who::Node(node),
            to,
        } = fault
        {
            self.note_setting(*node, to, mesh);
        } else if let Fault::Start(Who::Node(node)) = fault {
            // Browser logins do not survive a node restart.
            self.0.retain(|(of, _, it)| {
                of != node || !matches!(it, Promise::Setting(Choice::Browser { .. }))
            });
        } else if let Fault::LoadModel {
            node: Who::Node(node),
            model,
        }
        | Fault::UnloadModel {
            node: Who::Node(node),
            model,
        } = fault
        {
            self.0.retain(|(of, _, it)| {
                of != node || !matches!(it, Promise::Model(name, _) if name == model)
            });
            let is_served = matches!(fault, Fault::LoadModel { .. });
            self.0
                .push((*node, now, Promise::Model(model.clone(), is_served)));
        } else if let Fault::KillActor {
            actor: Actor::ModelStore,
            ..
        }
        | Fault::Fall(Fall {
            actor: Some(Actor::ModelStore),
            ..
        }) = fault
        {
            // The library retries.
        } else if let Fault::Revoke(_) | Fault::Remove { .. } = fault {
            self.0
                .retain(|(.., it)| !matches!(it, Promise::File { .. }));
        } else if let Fault::User {
            node: Who::Node(node),
            does: Action::Send { to, name },
        } = fault
        {
            let (to, name) = (*to, name.clone());
            self.0.push((*node, now, Promise::File { to, name }));
        } else if let Fault::Kill(Who::Node(node))
        | Fault::Close(Who::Node(node))
        | Fault::Disk {
            node: Who::Node(node),
            ..
        }
        | Fault::KillActor {
            node: Who::Node(node),
            ..
        }
        | Fault::Fall(Fall {
            node: Who::Node(node),
            ..
        }) = fault
        {
            self.0
                .retain(|(of, at, _)| of != node || at + STORED_US <= now);
        }
    }
}

impl Reference {
    pub(super) fn feature_differences(&self, mesh: &Mesh) -> Vec<String> {
        let mut found = Vec::new();
        for node in mesh.running() {
            let found = &mut found;
            let differences = &mut Differences { node, found };
            drivers(mesh, differences);
            models(mesh, differences);
            split(mesh, differences);
            apps(mesh, differences);
            self.usage(mesh, differences);
            self.client_usage(mesh, differences);
            self.commands(mesh, differences);
            self.links(mesh, differences);
            self.promised(mesh, differences);
        }
        found
    }

    /// Checks that every command got a response, unless its actor crashed.
    fn commands(&self, mesh: &Mesh, differences: &mut Differences<'_>) {
        let node = differences.node;
        let live = |who| mesh.boot(node)?.live(who);
        let all = mesh
            .reasons(node)
            .into_iter()
            .flat_map(|it| it.unanswered.values());
        for (who, _) in all.filter(|(who, it)| live(*who) == *it && !self.since.lost_answers) {
            differences.add(&format!("has no answer to a command from [{who}]"));
        }
    }

    /// Checks that linked computers reconnect after any actor crash.
    fn links(&self, mesh: &Mesh, differences: &mut Differences<'_>) {
        let is_brief = self
            .since
            .askers
            .values()
            .all(|(harm, _)| *harm == Harm::Brief);
        let node = differences.node;
        if let Some(before) = self.rest.as_ref().map(|it| &it.nodes[node])
            && is_brief
            && before.peers == mesh.peers(node)
            && self.since.changed.is_empty()
        {
            let linked = mesh.chat_figure(node, "computers online");
            differences.compare("linked computers", linked, linked.max(before.linked));
        }
    }

    /// Checks that every request served for a member is counted on disk.
    fn usage(&self, mesh: &Mesh, differences: &mut Differences<'_>) {
        let node = differences.node;
        let Some(rest) = (self.rest.as_ref()).filter(|_| !self.since.askers.contains_key(&node))
        else {
            return;
        };
        let remote = (self.since.requests.iter()).filter(|it| it.client.node() != node);
        let served = remote.map(|it| mesh.answer(it.client));
        let served =
            served.filter(|it| it.served_by == Some(mesh.id(node)) && it.state != State::Waiting);
        let least = rest.nodes[node].stored_requests + served.count() as u64;
        let stored = mesh.stored_requests(node);
        differences.compare("the stored usage", stored, stored.max(least));
    }

    fn promised(&self, mesh: &Mesh, differences: &mut Differences<'_>) {
        let node = differences.node;
        for (.., promise) in self.promises.0.iter().filter(|(of, ..)| *of == node) {
            match promise {
                Promise::Download(model) => {
                    let name = model.rsplit('/').next().unwrap_or_default();
                    let is_it = |it: &String| it.contains(name) && it.ends_with("whole");
                    let files = Vec::from_iter(mesh.downloaded(node).into_iter().filter(is_it));
                    let parts = files
                        .first()
                        .and_then(|it| split_name(it.trim_end_matches(" whole")));
                    if files.len() < parts.map_or(1, |(_, count)| count) {
                        differences.add(&format!("has not downloaded [{model}]"));
                    }
                }
                Promise::Model(model, _) if mesh.has_failed(node, model) => {}
                Promise::Model(model, is_served) => {
                    let is_offered = mesh.offers(node).contains(model);
                    differences.compare(&format!("[{model}] being served"), is_offered, *is_served);
                }
                Promise::File { to, name } if mesh.peers(node).contains(to) => {
                    let rows = mesh.actor(*to, TRANSFERS).into_iter();
                    let mut rows = rows.flat_map(transfers::Transfers::rows);
                    let is_offered =
                        rows.any(|it| it.name == *name && it.state == transfers::State::Offered);
                    if !is_offered && !mesh.world.plan.apps.received(*to).contains(name) {
                        differences.add(&format!("has not offered [{name}] to node {to}"));
                    }
                }
                Promise::File { .. } => {}
                Promise::Setting(choice) => choice.compare(mesh, differences),
            }
        }
    }
}

impl Mesh {
    /// Whether a node exchanges opt-in records.
    pub(crate) fn gossips(&self, node: NodeIndex) -> bool {
        !self.has_set(node, &Setting::AutoGossip(false))
    }
}

/// Checks that every member connected to the owner has the owner's network-wide limits.
pub(super) fn limit_differences(mesh: &Mesh) -> Vec<String> {
    let limits = |node| {
        let shown = mesh.reasons(node).and_then(|it| it.limits.as_ref());
        shown.map(|it| it.persons.clone()).unwrap_or_default()
    };
    let mut found = Vec::new();
    for node in (mesh.peers(mesh.owner).into_iter()).filter(|_| mesh.runs(mesh.owner)) {
        let (found, set) = (&mut found, limits(mesh.owner));
        Differences { node, found }.compare("the network's limits", limits(node), set);
    }
    found
}

pub(super) fn record_differences(mesh: &Mesh) -> Vec<String> {
    let (mut found, running) = (Vec::new(), mesh.running());
    let records = BTreeMap::from_iter(running.iter().map(|it| (*it, mesh.records(*it))));
    for node in running {
        let found = &mut found;
        let differences = &mut Differences { node, found };
        same_records(mesh, &records, differences);
        own_offers(mesh, &records[&node], differences);
    }
    found
}

/// Checks that a provider's records list its models, for members without a session to it.
fn own_offers(mesh: &Mesh, records: &[SignedRecord], differences: &mut Differences<'_>) {
    let node = differences.node;
    let Some(lends) = mesh.lends(node) else {
        return;
    };
    let own = records.iter().map(|it| &it.record);
    let own = own.filter(|it| (it.author, it.kind) == (mesh.id(node), Kind::MODEL));
    let offers = own.filter_map(|it| Capabilities::decode(it.value.as_ref()?).ok());
    let names = offers.flat_map(|it| it.llms).map(|it| it.name.to_string());
    let (mut names, mut offered) = (BTreeSet::from_iter(names), mesh.offers(node));
    offered.retain(|it| lends && Model::of(it).is_some());
    names.retain(|it| Model::of(it).is_some());
    differences.compare("the models in its records", names, offered);
}

/// Checks that peers hold each other's public records, and opt-in ones if both share them.
fn same_records(
    mesh: &Mesh,
    records: &BTreeMap<NodeIndex, Vec<SignedRecord>>,
    differences: &mut Differences<'_>,
) {
    let node = differences.node;
    let held = BTreeSet::from_iter(
        records[&node]
            .iter()
            .map(|it| (it.record.key(), it.record.stamp)),
    );
    let has_heard = mesh.connected(node).contains(&mesh.owner);
    let authors = BTreeSet::from_iter(records[&node].iter().map(|it| it.record.author));
    let mut authors = authors.into_iter().filter_map(|it| mesh.index(it));
    if let Some(gone) = authors.find(|it| has_heard && !mesh.is_member(*it)) {
        differences.add(&format!("keeps a record of node {gone}, which was removed"));
    }
    for peer in mesh.peers(node) {
        let shares = mesh.gossips(node) && mesh.gossips(peer);
        let mut own = records[&peer].iter().map(|it| &it.record);
        let missing = own.find(|it| {
            let is_shared = it.class == RecordClass::Public || shares;
            it.author == mesh.id(peer) && is_shared && !held.contains(&(it.key(), it.stamp))
        });
        if let Some(it) = missing {
            differences.add(&format!(
                "lacks a record of node {peer}: [{:?} {}]",
                it.kind, &*it.id
            ));
        }
    }
}

/// Checks that driver state matches the disk, and that no writes are pending.
fn drivers(mesh: &Mesh, differences: &mut Differences<'_>) {
    let node = differences.node;
    let (Some(boot), rules, plan) = (mesh.boot(node), mesh.rules(node), &mesh.world.plan) else {
        return;
    };
    let drivers = &boot.drivers;
    differences.compare("unsaved rules", drivers.lending.unsaved.is_some(), false);
    let records = messages::Address::GossipStore(mesh.network);
    let settings = mesh.fact(node, records, "unsaved settings");
    differences.compare(
        "unsaved settings",
        settings.is_some_and(|it| it != "0"),
        false,
    );
    differences.compare("unfinished removals", mesh.unfinished_changes(node), 0);
    if plan.apps.disks.contains_key(&node) {
        let table = drivers.access.table.clone().unwrap_or_default();
        let stored = &mesh.world.nodes[node].disk.access.visitors;
        differences.compare(
            "the keys in force",
            table.keys,
            Some(mesh.expected_keys(node)),
        );
        let is_first = |id| !mesh.forgot.contains_key(&id);
        let stays = |at: NodeIndex| mesh.is_member(at) && !mesh.renewed.contains(&at);
        for grant in mesh.world.nodes[node].disk.access.grants.keys() {
            let is_valid = is_first(grant.0) && is_first(mesh.id(node));
            if is_valid && mesh.index(grant.0).is_some_and(stays) {
                differences.compare(
                    "a grant being in force",
                    table.grants.contains_key(grant),
                    true,
                );
            }
        }
        differences.compare("`proxy-keys`", table.proxy_keys, rules.proxy_keys);
        differences.compare("the guests and phones", &table.clients.visitors, stored);
    }
    if let Some(searches) = rules.local_search.filter(|_| plan.lan) {
        let listens = |it: &NodeIndex| drivers.listens_to.contains(&mesh.id(*it));
        let peers = mesh.peers(node);
        let is_right = match searches {
            true => peers.iter().all(listens),
            false => drivers.listens_to.is_empty(),
        };
        differences.compare("the local search following its switch", is_right, true);
    }
    if plan.nostr.is_some() && mesh.peers(node).contains(&mesh.owner) {
        let is_connected = drivers.nostr.0.contains_key(&mesh.network);
        differences.compare("a connection to the Nostr relay", is_connected, true);
    }
}

fn models(mesh: &Mesh, differences: &mut Differences<'_>) {
    let node = differences.node;
    if mesh.processes(node).any(|it| it.health == Health::Frozen) {
        differences.add("keeps a frozen process");
    }
    differences.compare("a settled library", mesh.is_library_settled(node), true);
    differences.compare(
        "all downloads being over",
        mesh.are_downloads_over(node),
        true,
    );
}

/// Checks that a split model has one of its chosen helpers, and no memory is lent needlessly.
fn split(mesh: &Mesh, differences: &mut Differences<'_>) {
    let (node, peers) = (differences.node, mesh.peers(differences.node));
    let splits = &mesh.world.plan.splits;
    let is_open = |at| mesh.accepting(at) != Accepting::Busy;
    let helps = |at: &NodeIndex| {
        let has_memory = mesh.rules(*at).memory >= Some(STAGE_BYTES);
        // After a revocation, a new invitation does not restore a helper's role.
        let is_new = mesh.has_revoked(node, mesh.earlier_ticket_keys(*at));
        peers.contains(at) && !is_new && has_memory && mesh.lends(*at) == Some(true)
    };
    let is_needed = mesh.chosen_helpers(node).iter().any(helps);
    if is_needed && mesh.hold(node) == Some(None) && is_open(node) && !mesh.is_helped(node) {
        differences.add("has no helper for its split model");
    }
    if mesh.is_helped(node) && !peers.iter().any(|it| mesh.lent(*it) > 0) {
        differences.add("counts on a helper that is gone");
    }
    let may_ask = |owner: &NodeIndex| {
        splits.contains_key(owner) && mesh.chosen_helpers(*owner).contains(&node)
    };
    let may_help = mesh.lends(node) != Some(false) && peers.iter().any(may_ask);
    if mesh.lent(node) > 0 && !may_help {
        differences.add("keeps the memory of a stage");
    }
    let has_heard = mesh.connected(node).contains(&mesh.owner);
    if has_heard && mesh.stages(node) > 0 && !splits.keys().any(|it| mesh.is_member(*it)) {
        differences.add("keeps the stage of a removed member");
    }
}

/// Checks that accepted files arrive and that linked computers agree on their chats.
fn apps(mesh: &Mesh, differences: &mut Differences<'_>) {
    let (node, mut peers) = (differences.node, mesh.peers(differences.node));
    peers.retain(|it| mesh.world.plan.apps.disks.contains_key(it));
    let rows = mesh.actor(node, TRANSFERS).into_iter();
    for row in rows.flat_map(transfers::Transfers::rows) {
        let Some(peer) = mesh.index(row.peer).filter(|it| peers.contains(it)) else {
            continue;
        };
        let has_arrived =
            !row.is_incoming && mesh.world.plan.apps.received(peer).contains(&row.name);
        if !row.state.has_ended() && (row.state != transfers::State::Offered || has_arrived) {
            differences.add(&format!("has not finished the transfer of [{}]", row.name));
        }
    }
    let mut rows = (mesh.actor(node, TRANSFERS).into_iter()).flat_map(transfers::Transfers::rows);
    let is_wanted = rows.any(|it| !it.state.has_ended() && it.state != transfers::State::Offered);
    if !is_wanted && mesh.world.plan.apps.files.copied(node).0 > 0 {
        differences.add("keeps a part of a file that its user has not accepted");
    }
    let figure = |node, name| mesh.chat_figure(node, name);
    let locate = |node, chat| Some(mesh.actor(node, CHATS)?.locate(mesh.id(node), ChatId(chat)));
    let has = |node, chat| match locate(node, chat) {
        Some(Location::Elsewhere { .. }) => true,
        Some(Location::Here) => !mesh.world.plan.apps.disks[&node]
            .files()
            .texts_of(ChatId(chat))
            .is_empty(),
        Some(Location::Deleted) | None => false,
    };
    let everybody = mesh.world.plan.apps.disks.len().saturating_sub(1) as u64;
    let is_linked = |node| figure(node, "computers online") == everybody;
    for peer in peers
        .into_iter()
        .filter(|it| is_linked(node) && is_linked(*it))
    {
        differences.compare(
            "its chats",
            figure(node, "records"),
            figure(peer, "records"),
        );
        let is_deleted = |chat| locate(peer, chat) == Some(Location::Deleted);
        if (0..CHATS_MAX).any(|chat| is_deleted(chat) && has(node, chat)) {
            differences.add(&format!("keeps a chat that node {peer} has deleted"));
        }
    }
}
