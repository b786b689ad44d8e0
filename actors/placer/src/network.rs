//! Placement for one network: turns its plan into this node's claims, orders and removals.

use crate::cluster::{Cluster, HEARTBEAT};
use crate::copies::{Evidence, LocalCopy};
use crate::plan::{Assignment, plan};
use crate::removal::{LEASE, Planned, Removals};
use kernel::{Entropy, sometimes};
use messages::downloader::{Failure, PROVIDERS_MAX, Served};
use messages::gossip_store::Fact;
use messages::lender::Records;
use messages::library::{Entry, Inventory};
use messages::model_name::is_spelling_of;
use messages::placer::{
    Content, CopyId, Folder, Obstacle, Order, PlacementFact, TARGETS_MAX, TargetFact,
};
use messages::{
    Budget, CopyState, Holdings, List, Micros, ModelId, Mono, NetworkId, NetworkView, NodeId, Now,
    Target,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A claim reaches the other placers in this time, so one too many is given up before it costs.
const CLAIM_WAIT: Micros = Micros::from_secs(3);
/// How long a claim waits for a session with a source, as after a restart.
const SOURCE_WAIT: Micros = Micros::from_secs(20);
/// More reasons than this would not fit in a message.
const OBSTACLES_MAX: usize = 8;

/// What is the same for all networks.
pub(crate) struct Local<'a> {
    /// `None` if the node cannot download models.
    pub(crate) holds: Option<u64>,
    pub(crate) is_held: bool,
    pub(crate) sleeps: bool,
    pub(crate) inventory: &'a Inventory,
    pub(crate) folders: &'a [Folder],
    /// What is at the paths of the inventory.
    pub(crate) files: &'a BTreeMap<String, Content>,
    /// Whether that is recent enough to delete by it.
    pub(crate) is_just_listed: bool,
    /// The copy that the downloader is fetching.
    pub(crate) running: Option<CopyId>,
}

/// What the placer has to do for a network.
#[derive(Debug, Default)]
pub(crate) struct Decisions {
    pub(crate) publish: Vec<Fact>,
    /// The claims that can be fetched now, including a running one.
    pub(crate) orders: Vec<Order>,
    pub(crate) delete: Vec<Folder>,
    pub(crate) targets: Vec<TargetFact>,
    /// Whether something may change within seconds without an input.
    pub(crate) is_waiting: bool,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Network {
    cluster: Cluster,
    budget: Budget,
    /// `None` until the observer has reported, and once this node is no member.
    is_open: Option<bool>,
    /// The budget for which copies were declined.
    judged_budget: u64,
    copies: BTreeMap<ModelId, LocalCopy>,
    removals: Removals,
    heartbeat: (u32, Mono),
    /// The record as last sent or stored.
    published: Option<Holdings>,
}

impl Network {
    pub(crate) fn on_view(&mut self, now: Mono, view: &NetworkView) {
        self.cluster.on_view(now, view);
        self.budget = view.sharing.budget;
        self.is_open = (!view.members.is_out).then_some(view.sharing.is_open);
    }

    /// Returns whether another computer has begun a removal.
    pub(crate) fn on_records(&mut self, now: Mono, records: Records) -> bool {
        let (is_first, is_all) = (self.cluster.me.is_none(), records.is_all);
        let rounds = self.cluster.rounds();
        let own = self.cluster.on_records(now, records);
        if is_first {
            self.removals.not_before = now + LEASE;
        }
        if let Some(own) = own.as_ref().filter(|_| is_first) {
            let copies = own.copies.iter();
            self.copies = copies
                .map(|it| (it.model, LocalCopy::restore(it)))
                .collect();
            (self.judged_budget, self.heartbeat.0) = (own.budget.bytes, own.heartbeat);
            if let Some(copy) = own.removal.and_then(|it| self.copies.get_mut(&it.0)) {
                copy.is_removed = true;
            }
        }
        // The store may have lost a write, or have got an old record back from a member.
        if is_all || own.is_some() {
            self.published = own;
        }
        !self.cluster.rounds().is_subset(&rounds)
    }

    pub(crate) fn republish(&mut self) {
        self.published = None;
    }

    pub(crate) fn on_copied(&mut self, now: Mono, model: ModelId, result: &Result<(), Failure>) {
        let (Some(copy), Err(failure)) = (self.copies.get_mut(&model), result) else {
            return;
        };
        sometimes!(true, "placer: a copy fails");
        let why = match failure {
            Failure::Disk(_) => Obstacle::Disk,
            Failure::WrongModel(_) | Failure::Damaged(_) => Obstacle::Damaged,
            Failure::OverBudget | Failure::TooLarge { .. } => Obstacle::NoRoom,
            Failure::Unknown(_)
            | Failure::NoChoice(_)
            | Failure::Hub(_)
            | Failure::NotShared { .. }
            | Failure::MembersLost(_)
            | Failure::Incomplete(_)
            | Failure::Interrupted => Obstacle::NoSource,
        };
        copy.fail(now, why);
    }

    /// Whether the network has ever had a target.
    pub(crate) const fn is_active(&self) -> bool {
        self.cluster.me.is_some()
    }

    pub(crate) fn has_target(&self, model: ModelId) -> bool {
        self.cluster.has_target(model)
    }

    pub(crate) fn fact(&self, targets: Vec<TargetFact>) -> PlacementFact {
        let placed = (self.copies.values()).filter(|it| !it.is(CopyState::Fetching));
        PlacementFact {
            budget: self.budget,
            used: placed.map(|it| it.bytes).sum(),
            targets,
        }
    }

    pub(crate) fn decide(
        &mut self,
        now: Now,
        id: NetworkId,
        local: &Local<'_>,
        entropy: &mut Entropy,
    ) -> Decisions {
        let (Some(me), Some(is_open)) = (self.cluster.me, self.is_open) else {
            return Decisions::default();
        };
        let (targets, is_held) = (self.cluster.targets(), local.is_held || !is_open);
        self.observe(now.mono, (id, me), &targets, local, is_held);
        self.keep_budget();
        let before = self.holdings(local, is_held);
        self.cluster.set_own(now.mono, me, before);
        let computers = self.cluster.computers(now.mono, &targets);
        let plans = plan(&targets, &computers);
        let planned = Planned {
            me,
            targets: &targets,
            plans: &plans,
            computers: &computers,
        };
        let mut decisions = Decisions::default();
        let copies = &mut self.copies;
        for (model, target, plan) in planned.each() {
            let has_source = !sources(&self.cluster, me, plan).is_empty();
            let copy = copies.entry(model).or_default();
            for model in copy.follow(now.mono, me, (target, plan), has_source) {
                sometimes!(true, "placer: a copy makes room for another");
                copies.entry(*model).or_default().is_evicted = true;
            }
            let is_unsettled = plan.missing > plan.unmet() || !plan.away.is_empty();
            decisions.is_waiting |= is_unsettled;
            decisions.targets.push(status(model, target, plan));
            if self.cluster.should_repeat(me, model, target) {
                decisions.publish.push(target.fact(model));
            }
        }
        let removed = self.removals.advance(now, &planned, copies, entropy);
        if let Some(model) = removed {
            let (copy, name) = (
                copies.entry(model).or_default(),
                CopyId { network: id, model }.folder(),
            );
            // The wait matters if the deletion fails, as on Windows while the model is loaded.
            (copy.is_removed, copy.promised_until) = (true, now.mono + LEASE);
            let folders = local.folders.iter().filter(|it| it.name == name);
            decisions.delete.extend(folders.cloned());
        }
        decisions.delete.extend(self.redundant(id, local));
        let (limits, copies) = ((self.budget.bytes, local), &mut self.copies);
        order(
            now.mono,
            (id, &self.cluster),
            &planned,
            copies,
            limits,
            &mut decisions,
        );
        decisions.is_waiting |= copies.values().any(LocalCopy::is_waiting)
            || planned
                .each()
                .any(|(model, target, _)| copies[&model].is_unwanted(now.mono, target));
        // The record must show the round until the copy is gone, in case of a crash in between.
        if removed.is_none() {
            decisions
                .publish
                .extend(self.publish(now.mono, local, is_held));
        }
        decisions
    }

    /// The placed copies beside a file of the user's own, if their space is wanted back. The model
    /// stays on this computer, so nobody has to promise.
    fn redundant(&self, network: NetworkId, local: &Local<'_>) -> Vec<Folder> {
        let is_over_budget = self.fact(Vec::new()).used > self.budget.bytes;
        let goes = |model: ModelId| {
            let is_redundant = self.copies.get(&model).is_some_and(|it| it.is_redundant);
            local.is_just_listed
                && is_redundant
                && (is_over_budget || !self.cluster.is_wanted(model))
        };
        let all = local.folders.iter().filter(|it| it.is_complete);
        let all = all.filter(|it| CopyId::model_in(&it.name, network).is_some_and(goes));
        all.cloned().collect()
    }

    fn observe(
        &mut self,
        now: Mono,
        (network, me): (NetworkId, NodeId),
        targets: &[(ModelId, Target)],
        local: &Local<'_>,
        is_held: bool,
    ) {
        let complete = local.folders.iter().filter(|it| it.is_complete);
        let placed = complete.filter_map(|it| Some((CopyId::model_in(&it.name, network)?, it)));
        let placed = BTreeMap::from_iter(placed);
        let target_of = |model: &ModelId| targets.iter().find(|it| it.0 == *model).map(|it| &it.1);
        for model in placed.keys().chain(targets.iter().map(|it| &it.0)) {
            self.copies.entry(*model).or_default();
        }
        (self.copies).retain(|model, _| placed.contains_key(model) || target_of(model).is_some());
        if std::mem::replace(&mut self.judged_budget, self.budget.bytes) != self.budget.bytes {
            self.copies.values_mut().for_each(LocalCopy::forgive);
        }
        let entries = || local.inventory.entries.iter();
        for (model, copy) in &mut self.copies {
            let (target, placed) = (target_of(model), placed.get(model));
            let same = entries().filter(|it| it.file.id == *model);
            let content = |it: &Entry| local.files.get(&it.file.path).copied();
            let is_verified = |it: &Entry| content(it) == Some(Content::Model(*model));
            let may_be_there =
                |it: &Entry| is_verified(it) || content(it).is_none_or(|it| it == Content::Unread);
            // The same id has the same weights, but the user's file may lack the copy's projector.
            let listed = same
                .clone()
                .find(|it| it.is_placed())
                .map(|it| it.file.bytes);
            let whole = placed.map_or(0, |it| listed.unwrap_or(it.bytes));
            let own = same
                .clone()
                .filter(|it| !it.is_placed() && it.file.bytes >= whole);
            let folder = placed.map(|it| &*it.name);
            let kept = same
                .filter(|it| CopyId::folder_of(&it.file.path).is_none_or(|it| Some(it) == folder));
            let is_named = |name| target.is_some_and(|it| is_spelling_of(name, &it.name));
            let evidence = Evidence {
                placed: placed.map(|_| whole),
                is_own: own.clone().any(may_be_there),
                verified: (kept.filter(|it| is_verified(it)).map(|it| it.file.bytes)).max(),
                is_redundant: placed.is_some() && { own }.any(is_verified),
                is_name_taken: entries().any(|it| it.file.id != *model && is_named(&it.file.name)),
                is_served: is_held || self.cluster.is_offered(me, *model),
            };
            copy.observe(now, target, evidence);
        }
    }

    /// Gives up claims, and then the largest copies, until the rest fits in the budget.
    fn keep_budget(&mut self) {
        let mut copies = Vec::from_iter(self.copies.values_mut());
        copies.sort_by_key(|it| {
            let is_claim = it.is(CopyState::Fetching);
            (!it.is(CopyState::Own), it.is_evicted, is_claim, it.bytes)
        });
        let mut room = self.budget.bytes;
        for copy in copies.into_iter().filter(|it| it.bytes > 0) {
            let fits = copy.bytes <= room;
            if fits || copy.is(CopyState::Own) {
                (room, copy.is_evicted) = (room.saturating_sub(copy.bytes), false);
            } else if copy.is(CopyState::Fetching) {
                copy.enter(None);
            } else {
                copy.is_evicted = true;
                copy.enter(Some(CopyState::Leaving));
            }
        }
    }

    fn holdings(&self, local: &Local<'_>, is_held: bool) -> Holdings {
        let is_placed = |model| self.copies.get(model).is_some_and(|it| it.bytes > 0);
        let own = self.cluster.loaded.iter().filter(|it| !is_placed(it.0));
        let holds = local.holds.unwrap_or(0);
        let mut copies = Vec::from_iter(self.copies.iter().filter_map(|(id, it)| it.holding(*id)));
        if copies.len() > TARGETS_MAX {
            // A copy can be removed only while the records list it, and the one that stays.
            copies.sort_by_cached_key(|it| (self.cluster.is_wanted(it.model), it.bytes == 0));
        }
        Holdings {
            budget: local.holds.map(|_| self.budget).unwrap_or_default(),
            holds: own.fold(holds, |holds, (_, bytes)| holds.saturating_sub(*bytes)),
            is_held,
            sleeps: local.sleeps,
            copies: List::truncated(copies),
            removal: self.removals.published(),
            promises: List::truncated(self.removals.promises.iter().copied()),
            heartbeat: self.heartbeat.0,
        }
    }

    fn publish(&mut self, now: Mono, local: &Local<'_>, is_held: bool) -> Option<Fact> {
        let has_claim = self.copies.values().any(|it| it.is(CopyState::Fetching));
        if self.heartbeat.1 <= now && (has_claim || self.cluster.needs_heartbeats()) {
            self.heartbeat = (self.heartbeat.0.wrapping_add(1), now + HEARTBEAT);
        }
        let holdings = self.holdings(local, is_held);
        let takes_part = holdings.budget.bytes > 0 || !holdings.copies.is_empty();
        let holdings = if takes_part {
            holdings
        } else {
            Holdings::default()
        };
        let is_new = self
            .published
            .as_ref()
            .map_or(takes_part, |it| *it != holdings);
        is_new.then(|| self.published.insert(holdings).fact())
    }
}

/// The connected computers that serve a model. Their order differs between nodes, to spread load.
fn sources(cluster: &Cluster, me: NodeId, plan: &Assignment) -> Vec<NodeId> {
    let online = plan.online.iter().copied();
    let mut all = Vec::from_iter(online.filter(|it| *it != me && cluster.is_connected(*it)));
    all.sort_by_key(|it| it.0[0] ^ me.0[0]);
    all.truncate(PROVIDERS_MAX);
    all
}

/// Decides which claims can be fetched now, and which unfinished copies are of no more use.
fn order(
    now: Mono,
    (network, cluster): (NetworkId, &Cluster),
    planned: &Planned<'_>,
    copies: &mut BTreeMap<ModelId, LocalCopy>,
    (budget, local): (u64, &Local<'_>),
    decisions: &mut Decisions,
) {
    let folders = local.folders.iter();
    let folders = folders.filter_map(|it| Some((CopyId::model_in(&it.name, network)?, it)));
    let folders = Vec::from_iter(folders);
    let is_leaving = |model| copies.get(&model).is_some_and(|it| it.is_evicted);
    let is_stuck = (planned.each()).any(|(model, _, plan)| is_leaving(model) && plan.unmet() > 0);
    let mut resumable = Vec::new();
    for (model, target, plan) in planned.each() {
        let copy = copies.entry(model).or_default();
        let others = folders.iter().filter(|it| it.0 != model);
        let bytes_max = others.fold(budget, |room, it| room.saturating_sub(it.1.bytes));
        let is_interrupted =
            copy.is(CopyState::Declined(Obstacle::NoSource)) || copy.state.is_none();
        let may_resume = is_interrupted && plan.unclaimed() > 0 && target.bytes <= bytes_max;
        resumable.extend((may_resume || copy.is(CopyState::Fetching)).then_some(model));
        let Some(since) = copy.since.filter(|_| copy.is(CopyState::Fetching)) else {
            continue;
        };
        let (nodes, waited) = (sources(cluster, planned.me, plan), now.since(since));
        let is_running = local.running == Some(CopyId { network, model });
        if target.bytes > bytes_max && !is_running {
            if is_stuck {
                copy.fail(now, Obstacle::NoRoom);
            }
        } else if is_running || waited >= CLAIM_WAIT && !nodes.is_empty() {
            let name = target.name.to_string();
            let source = Served { name, model, nodes };
            decisions.orders.push(Order {
                network,
                source,
                bytes_max,
            });
        } else if waited >= SOURCE_WAIT {
            copy.fail(now, Obstacle::NoSource);
        }
    }
    let useless =
        (folders.into_iter()).filter(|(model, it)| !it.is_complete && !resumable.contains(model));
    decisions.delete.extend(useless.map(|(_, it)| it.clone()));
}

fn status(model: ModelId, target: &Target, plan: &Assignment) -> TargetFact {
    let unmet = match plan.online.is_empty() {
        true => plan.missing,
        false => plan.unmet(),
    };
    let next = plan.candidates.iter().map(|it| it.0);
    let fetching = plan.fetching.iter().copied().chain(next);
    let mut obstacles = plan.obstacles.clone();
    obstacles.sort_by_key(|(_, why)| *why == Obstacle::Away);
    obstacles.truncate(if unmet > 0 { OBSTACLES_MAX } else { 0 });
    TargetFact {
        model,
        target: target.clone(),
        online: plan.online.clone(),
        away: plan.away.clone(),
        fetching: fetching.take(plan.missing - unmet).collect(),
        unmet: u8::try_from(unmet).unwrap_or(u8::MAX),
        obstacles,
    }
}
