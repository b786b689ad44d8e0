//! One network as its records and sessions show it: targets, computers, and their copies.

use crate::plan::{Computer, Presence};
use messages::lender::Records;
use messages::placer::TARGETS_MAX;
use messages::{Capabilities, Holdings, Kind, Micros, ModelId, Mono, NetworkView, NodeId, Target};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Each heartbeat costs every member a write.
pub(crate) const HEARTBEAT: Micros = Micros::from_secs(120);
/// Tolerates one late heartbeat.
const SILENCE_MAX: Micros = Micros::from_secs(300);

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Cluster {
    /// `None` until the gossip store has sent records.
    pub(crate) me: Option<NodeId>,
    /// Includes those that have left, or another owner's older target would take effect again.
    owners: BTreeSet<NodeId>,
    connected: BTreeSet<NodeId>,
    /// The gossip store bounds these two.
    targets: BTreeMap<ModelId, BTreeMap<NodeId, Target>>,
    members: BTreeMap<NodeId, Member>,
    /// The memory that each of this node's loaded models takes.
    pub(crate) loaded: BTreeMap<ModelId, u64>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Member {
    /// `None` until its record has arrived.
    holdings: Option<Holdings>,
    /// Its models, each with the time at which it stopped offering it.
    offers: BTreeMap<ModelId, Option<Mono>>,
    /// The end of its last session, or its last change of holdings.
    seen: Mono,
    /// Whether that was a change of holdings.
    is_heard: bool,
    /// When its current holdings arrived.
    changed: Mono,
}

impl Member {
    fn set_holdings(&mut self, now: Mono, holdings: Option<Holdings>) {
        if self.holdings != holdings {
            self.changed = now;
            // A record that arrives for the first time may be weeks old.
            if self.holdings.is_some() {
                (self.seen, self.is_heard) = (now, true);
            }
        }
        let copies = holdings.iter().flat_map(|it| it.copies.iter());
        let listed = copies.filter(|it| it.state.is_on_disk()).map(|it| it.model);
        let listed = BTreeSet::from_iter(listed);
        (self.offers).retain(|model, withdrawn| withdrawn.is_none() || listed.contains(model));
        for model in listed {
            self.offers.entry(model).or_insert(Some(now));
        }
        self.holdings = holdings;
    }

    fn withdraw(&mut self, now: Mono, model: ModelId, is_target: bool) {
        let may_return = match &self.holdings {
            Some(it) => it.state_of(model).is_some_and(|it| it.is_on_disk()),
            None => is_target,
        };
        if !may_return {
            self.offers.remove(&model);
        } else if let Some(withdrawn) = self.offers.get_mut(&model) {
            withdrawn.get_or_insert(now);
        }
    }
}

impl Cluster {
    pub(crate) fn on_view(&mut self, now: Mono, view: &NetworkView) {
        let members = view.members.members.iter();
        let owners = members.clone().filter(|it| it.rank.is_owner());
        self.owners = owners.map(|it| it.node).collect();
        self.owners.extend(&view.members.departed);
        let connected = members.filter(|it| it.is_here).map(|it| it.node).collect();
        let before = std::mem::replace(&mut self.connected, connected);
        for node in before.difference(&self.connected) {
            if let Some(member) = self.members.get_mut(node) {
                (member.seen, member.is_heard) = (now, false);
            }
        }
    }

    /// Returns this node's own holdings, if they are among the records.
    pub(crate) fn on_records(&mut self, now: Mono, records: Records) -> Option<Holdings> {
        let (me, mut values, mut own) = (records.me, records.values, None);
        self.me = Some(me);
        if records.is_all {
            // A register that has expired meanwhile is not listed.
            let listed = BTreeSet::from_iter(values.iter().map(|((_, author, _), _)| *author));
            self.members.retain(|node, _| listed.contains(node));
            self.targets.clear();
        }
        // Whether a withdrawn offer is remembered depends on the other two kinds.
        values.sort_by_key(|((kind, ..), _)| *kind == Kind::MODEL);
        for ((kind, author, id), value) in values {
            let (value, model) = (value.as_deref(), id.parse::<ModelId>());
            let member = self.members.entry(author).or_insert_with(|| Member {
                seen: now,
                ..Member::default()
            });
            match (kind, model) {
                (Kind::HOLDINGS, _) if id.is_empty() => {
                    let holdings = value.and_then(|it| Holdings::decode(it).ok());
                    own = holdings.clone().filter(|_| author == me).or(own);
                    member.set_holdings(now, holdings);
                }
                (Kind::TARGET, Ok(model)) => {
                    let all = self.targets.entry(model).or_default();
                    all.remove(&author);
                    all.extend(value.and_then(|it| Some((author, Target::decode(it).ok()?))));
                }
                (Kind::MODEL, Ok(model)) => {
                    match value {
                        Some(_) => drop(member.offers.insert(model, None)),
                        None => member.withdraw(now, model, self.targets.contains_key(&model)),
                    }
                    if author == me {
                        self.loaded.remove(&model);
                        (self.loaded).extend(value.and_then(memory_of).map(|it| (model, it)));
                    }
                }
                _ => {}
            }
        }
        self.targets.retain(|_, all| !all.is_empty());
        (self.members).retain(|_, it| it.holdings.is_some() || !it.offers.is_empty());
        own
    }

    /// Each model's latest target by an owner, the largest model first.
    pub(crate) fn targets(&self) -> Vec<(ModelId, Target)> {
        let all = self
            .targets
            .keys()
            .filter_map(|it| Some((*it, self.latest(*it)?.clone())));
        // An ended target stays for as long as it has copies to remove.
        let (mut ending, mut latest): (Vec<_>, Vec<_>) =
            all.partition(|(model, it)| it.copies == 0 && self.is_placed_anywhere(*model));
        latest.sort_by_key(|(_, it)| (it.copies == 0, Reverse(it.chosen)));
        latest.truncate(TARGETS_MAX);
        ending.truncate(TARGETS_MAX);
        latest.append(&mut ending);
        latest.sort_by_key(|(model, it)| (Reverse(it.bytes), *model));
        latest
    }

    fn latest(&self, model: ModelId) -> Option<&Target> {
        let all = self.targets.get(&model)?.iter();
        let all = all
            .filter(|(by, _)| self.owners.contains(by))
            .map(|it| it.1);
        all.max_by_key(|it| (it.chosen, it.copies))
    }

    /// Whether a target is known that has not ended.
    pub(crate) fn is_wanted(&self, model: ModelId) -> bool {
        self.latest(model).is_some_and(|it| it.copies > 0)
    }

    fn is_placed_anywhere(&self, model: ModelId) -> bool {
        let all = self.members.values().filter_map(|it| it.holdings.as_ref());
        let mut copies = all.flat_map(|it| it.copies.iter());
        copies.any(|it| it.model == model && it.state.is_on_disk() && it.bytes > 0)
    }

    /// Whether this node is an owner and has yet to repeat this target, which then outlasts the
    /// owner who set it.
    pub(crate) fn should_repeat(&self, me: NodeId, model: ModelId, target: &Target) -> bool {
        let own = self.targets.get(&model).and_then(|all| all.get(&me));
        self.owners.contains(&me) && own.is_none_or(|it| it.chosen < target.chosen)
    }

    /// The numbers of the other computers' removals.
    pub(crate) fn rounds(&self) -> BTreeSet<u64> {
        let others = self.members.iter().filter(|it| Some(*it.0) != self.me);
        let rounds = others.filter_map(|(_, it)| it.holdings.as_ref()?.removal);
        rounds.map(|(_, number)| number).collect()
    }

    pub(crate) fn has_target(&self, model: ModelId) -> bool {
        self.targets.contains_key(&model)
    }

    pub(crate) fn is_connected(&self, node: NodeId) -> bool {
        self.connected.contains(&node)
    }

    /// Whether a placer without a session to this node may be waiting for a sign of life.
    pub(crate) fn needs_heartbeats(&self) -> bool {
        let mut placers = self.members.iter().filter(|(_, it)| it.holdings.is_some());
        placers.any(|(node, _)| !self.is_connected(*node))
    }

    pub(crate) fn is_offered(&self, node: NodeId, model: ModelId) -> bool {
        (self.members.get(&node)).is_some_and(|it| it.offers.get(&model) == Some(&None))
    }

    /// Takes this node's holdings at once, without waiting for the gossip store.
    pub(crate) fn set_own(&mut self, now: Mono, me: NodeId, holdings: Holdings) {
        let own = self.members.entry(me).or_default();
        own.set_holdings(now, Some(holdings));
    }

    /// The input of a plan.
    pub(crate) fn computers(&self, now: Mono, targets: &[(ModelId, Target)]) -> Vec<Computer<'_>> {
        let computers = self.members.iter().map(|(node, member)| {
            let holdings = member.holdings.as_ref();
            let is_heard = member.is_heard && now.since(member.seen) < SILENCE_MAX;
            let is_alive = self.is_connected(*node) || is_heard;
            let silent = if is_alive { now } else { member.seen };
            let (is_held, sleeps) = holdings.map_or((false, false), |it| (it.is_held, it.sleeps));
            let presence = |(model, target): &(ModelId, Target)| {
                let withdrawn = *member.offers.get(model)?;
                if is_alive && withdrawn.is_none() {
                    return Some((*model, Presence::Online));
                }
                let counts = |since: Mono, is_announced: bool| {
                    let limit = target.sleep_limit.times(is_announced.into());
                    now.since(since) < limit.max(target.grace)
                };
                let is_expected = counts(silent, sleeps)
                    && withdrawn.is_none_or(|it| counts(it, is_held || sleeps && !is_alive));
                is_expected.then_some((*model, Presence::Away))
            };
            Computer {
                node: *node,
                holdings,
                is_available: is_alive && !is_held,
                is_stalled: now.since(member.changed) >= SILENCE_MAX,
                copies: targets.iter().filter_map(presence).collect(),
            }
        });
        computers.collect()
    }
}

/// The memory that the model in an offer takes, if it is loaded.
fn memory_of(offer: &[u8]) -> Option<u64> {
    let offer = Capabilities::decode(offer).ok()?;
    let advert = offer.llms.first().filter(|it| it.compute.is_loaded())?;
    Some(advert.details.memory_bytes)
}
