//! Checks that every error has a cause. If the requester stayed up and could reach a provider with
//! capacity, the response must complete with only short pauses. If no provider may serve it, it
//! must fail.

use super::accounts::Accounts;
use super::{Reference, SinceBaseline};
use crate::event::{NodeIndex, Time};
use crate::mesh::settings::PERSON;
use crate::models::Model;
use crate::scenario::file::AskPart;
use crate::{ClientId, Mesh, State, secs};
use lending::Account;
use messages::gossip_store::Setting;
use messages::request_proxy::Failure;
use messages::{Accepting, Micros, Name};
use std::collections::{BTreeMap, BTreeSet};

/// Time to fail over from a silent provider and prefill on the next one.
const PAUSE: Micros = secs(6);
/// Time for a provider to restart or wake, load its model, or finish other jobs first.
const LONG_PAUSE: Micros = secs(40);
/// A library model may have to wait for memory.
const LOADING_PAUSE: Micros = secs(200);
/// A request that waits this long for other models' jobs is rejected as busy.
const MEMORY_WAIT: Micros = secs(180);
/// Time for a lone request to be answered or rejected after a crash. Timeouts take longer.
const NOTICED: Micros = secs(20);
/// Time to reload an evicted library model.
const RELOAD: Micros = secs(2);
/// A response this short fits within the ten seconds that a draining node allows.
const SHORT: Micros = secs(6);
/// The number of requests that fit in the slots and queue of any simulated device.
const SLOTS: u64 = 16;

/// The impact of a fault on a node, in order of severity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Harm {
    /// An actor restarts. A running response waits for it.
    Brief,
    /// The owner may reclaim the node. A running response stays until another node takes over.
    Held,
    Lasting,
}

#[derive(Debug)]
pub(super) struct Request {
    pub(super) client: ClientId,
    pub(super) name: String,
    pub(super) is_read_slowly: bool,
    pub(super) account: Account,
    /// Whether it requests `auto` on a node whose user has disabled `auto` for the network.
    pub(super) stays_local: bool,
    /// The only nodes that may see it.
    pub(super) only: Option<Vec<NodeIndex>>,
    model: String,
    tokens: u32,
    at: Time,
    /// Whether it uses only features that every provider supports.
    is_plain: bool,
}

impl Request {
    pub(super) fn new(client: ClientId, part: &AskPart, mesh: &Mesh) -> Self {
        Self {
            client,
            name: part.name.clone(),
            is_read_slowly: false,
            account: part.account(),
            stays_local: part.auto && mesh.auto(client.node()).networks.is_empty(),
            only: part.only.clone(),
            model: part.model.as_deref().unwrap_or("scripted").to_owned(),
            tokens: part.tokens.unwrap_or(u32::MAX),
            at: mesh.time(),
            is_plain: part.within.is_none() && part.picture.is_none() && part.top_k == 0,
        }
    }

    fn may_go_to(
        &self,
        mesh: &Mesh,
        at: NodeIndex,
        mut helpers: impl Iterator<Item = NodeIndex>,
    ) -> bool {
        self.only.as_ref().is_none_or(|only| {
            let is_whole = !mesh.world.plan.splits.contains_key(&at);
            only.contains(&at) && (is_whole || helpers.all(|it| only.contains(&it)))
        })
    }

    pub(super) fn is_over(&self, mesh: &Mesh) -> bool {
        !mesh.answer(self.client).is_open()
    }
}

/// A snapshot of the settled mesh.
#[derive(Debug)]
pub(super) struct Baseline {
    pub(super) at: Time,
    pub(super) nodes: Vec<Node>,
    /// The models of each provider that a requester knows it may wake, by (requester, provider).
    pub(super) wakeable: BTreeMap<(NodeIndex, NodeIndex), BTreeSet<String>>,
    /// Nodes that have ever allowed waking. A member may have missed that it was disabled.
    pub(super) were_wakeable: BTreeSet<NodeIndex>,
    /// Nodes that are down and announced their shutdown to all members.
    stopped: BTreeSet<NodeIndex>,
    /// The remaining network-wide quota.
    allowance: Option<u64>,
}

/// A snapshot of a settled node.
#[derive(Debug)]
pub(super) struct Node {
    pub(super) runs: bool,
    is_member: bool,
    is_asleep: bool,
    pub(super) peers: Vec<NodeIndex>,
    offers: BTreeSet<String>,
    lends: Option<bool>,
    /// Its limit on concurrent requests.
    room: u64,
    /// The remaining quota under its own limits.
    allowance: Option<u64>,
    /// Whether it reports the network-wide quota as exhausted.
    is_spent: bool,
    /// Whether it runs a stage of a split model.
    helps: bool,
    pub(super) stored_requests: u64,
    pub(super) accounts: Accounts,
    pub(super) searches: bool,
    pub(super) gossips: bool,
    pub(super) has_standby: bool,
    pub(super) shares_prefill: bool,
    /// How many of its sessions have ended.
    pub(super) ends: usize,
    /// The number of linked computers that its chat actor sees online.
    pub(super) linked: u64,
    /// The number of chats that it knows about.
    pub(super) chats: u64,
}

impl Node {
    fn new(mesh: &Mesh, reference: &Reference, node: NodeIndex) -> Self {
        let (rules, stored_requests) = (mesh.rules(node), mesh.stored_requests(node));
        let limits = [
            rules.limit_of(&Account::Person(Name::new(PERSON))),
            rules.everybody,
        ];
        let limit = limits.iter().filter_map(|it| it.requests_per_day).min();
        let (runs, is_member) = (mesh.runs(node), mesh.is_member(node));
        let accounts = Accounts::new(mesh, reference, node);
        Self {
            runs,
            is_member,
            is_asleep: mesh.is_asleep(node),
            peers: if runs && is_member {
                mesh.peers(node)
            } else {
                Vec::new()
            },
            offers: mesh.offers(node),
            lends: mesh.lends(node),
            room: match mesh.accepting(node) {
                Accepting::Limited => 1,
                Accepting::Available | Accepting::Busy => rules.at_once.map_or(SLOTS, u64::from),
            },
            // A node that is not running may have usage that it has not persisted.
            allowance: limit.map(|it| {
                if runs {
                    it.saturating_sub(stored_requests + accounts.unstored)
                } else {
                    0
                }
            }),
            is_spent: runs && network_allowance(mesh, node) == Some(0),
            helps: mesh.lent(node) > 0,
            stored_requests,
            accounts,
            searches: rules.local_search == Some(true),
            gossips: mesh.gossips(node),
            has_standby: mesh.has_set(node, &Setting::Standby(true)),
            shares_prefill: mesh.shares_prefill(node),
            linked: mesh.chat_figure(node, "computers online"),
            chats: mesh.chat_figure(node, "records"),
            ends: mesh.reasons(node).map_or(0, |it| it.ends.len()),
        }
    }
}

/// The remaining network-wide quota for the members' user, as a node reports it.
fn network_allowance(mesh: &Mesh, node: NodeIndex) -> Option<u64> {
    let (limits, person) = (mesh.reasons(node)?.limits.as_ref()?, Name::new(PERSON));
    let used = limits.used.get(&person).map_or(0, |it| it.requests);
    Some(
        limits
            .persons
            .get(&person)?
            .requests_per_day?
            .saturating_sub(used),
    )
}

impl Baseline {
    pub(super) fn new(mesh: &Mesh, reference: &Reference) -> Self {
        let all = 0..mesh.world.nodes.len();
        let nodes = Vec::from_iter(all.clone().map(|node| Node::new(mesh, reference, node)));
        let mut wakeable = reference.wakeable(mesh);
        for (provider, it) in nodes.iter().enumerate() {
            let rules = mesh.rules(provider);
            let is_open = !rules.is_paused && mesh.accepting(provider) != Accepting::Busy;
            // Sleep only counts as idle time if the node reports its idle time.
            let is_known = !rules.when_idle || mesh.world.nodes[provider].input.is_some();
            let is_whole = !mesh.world.plan.splits.contains_key(&provider);
            if mesh.world.plan.lan && rules.wake && is_open && is_known && is_whole {
                let seen = |asker: &NodeIndex| ((*asker, provider), it.offers.clone());
                wakeable.extend(it.peers.iter().map(seen));
            }
        }
        let mut were_wakeable = reference.were_wakeable();
        were_wakeable.extend(all.clone().filter(|it| mesh.rules(*it).wake));
        let before = reference.rest.iter().flat_map(|it| &it.stopped);
        let mut stopped = BTreeSet::from_iter(before.chain(&reference.since.stopped).copied());
        stopped.retain(|it| !mesh.is_up(*it) && !reference.since.forgot_stops);
        let allowances = all.filter_map(|node| network_allowance(mesh, node));
        Self {
            at: mesh.time(),
            allowance: allowances.min(),
            nodes,
            wakeable,
            were_wakeable,
            stopped,
        }
    }

    /// The longest pause allowed if this provider must serve the request; otherwise `None`.
    fn duty(
        &self,
        mesh: &Mesh,
        since: &SinceBaseline,
        request: &Request,
        at: NodeIndex,
    ) -> Option<Micros> {
        let (asker, provider) = (request.client.node(), &self.nodes[at]);
        let answer = mesh.answer(request.client);
        let has_begun_here = answer.served_by == Some(mesh.id(at)) && answer.deltas > 0;
        let (harm, requests) = (since.providers.get(&at), since.requests.len() as u64);
        let helpers = (self.nodes.iter().enumerate()).filter(|(_, it)| it.helps);
        let is_split = mesh.world.plan.splits.contains_key(&at);
        let lacks_helper = helpers.clone().any(|(helper, _)| {
            since.providers.contains_key(&helper) || since.paths.contains(&(at, helper))
        });
        let is_limited = provider.allowance.is_some() || self.allowance.is_some();
        let is_capped = provider.room < SLOTS;
        let pause = match harm {
            _ if !request.may_go_to(mesh, at, helpers.map(|it| it.0)) => return None,
            _ if is_split && (lacks_helper || harm.is_some()) => return None,
            None => PAUSE,
            // Every attempt counts towards a limit, and the lost one may still hold its slot.
            Some(Harm::Brief) if has_begun_here && !is_limited && !is_capped => LONG_PAUSE,
            Some(Harm::Held) if has_begun_here && since.is_only_held(asker, at) => PAUSE,
            Some(_) if has_begun_here && since.may_finish(mesh, request, at) => PAUSE,
            Some(_) => return None,
        };
        let pause = match Model::of(&request.model) {
            // A request may be routed to a split model that is about to lose its helper.
            Some(_) if !mesh.world.plan.splits.is_empty() || since.askers.contains_key(&asker) => {
                LONG_PAUSE
            }
            Some(_) => pause,
            None => LOADING_PAUSE,
        };
        if at == asker {
            return provider.offers.contains(&request.model).then_some(pause);
        }
        // A retry or a standby also takes a slot.
        let is_tried_again = since.askers.contains_key(&asker) || self.nodes[asker].has_standby;
        // A moved response counts twice unless another user's node (here the owner's) confirms it.
        let counts_twice = !since.providers.is_empty()
            && (answer.served_by != Some(mesh.id(mesh.owner)) || since.providers.len() > 1);
        let has_room = requests <= provider.room
            && !(self.allowance.is_some() && counts_twice)
            && provider.allowance.is_none_or(|left| requests <= left)
            && self.allowance.is_none_or(|left| requests <= left)
            && !(is_tried_again && (is_limited || is_capped))
            && !(self.allowance.is_some() && since.changed.contains(&mesh.owner));
        if !has_room || request.stays_local || since.paths.contains(&(asker, at)) {
            return None;
        }
        if provider.is_asleep {
            let models = self.wakeable.get(&(asker, at))?;
            let is_woken = models.contains(&request.model) && since.paths.is_empty();
            return is_woken.then_some(pause.max(LONG_PAUSE)).filter(|_| {
                self.is_woken_for(mesh, since, request) && has_neighbour(mesh, since, asker, at)
            });
        }
        let is_offered = provider.lends == Some(true) && provider.offers.contains(&request.model);
        (is_offered && provider.peers.contains(&asker)).then_some(pause)
    }

    /// Whether a provider would immediately accept any member's request for `scripted`.
    pub(super) fn is_open(&self, at: NodeIndex) -> bool {
        let it = &self.nodes[at];
        let is_unlimited = it.room == SLOTS && it.allowance.or(self.allowance).is_none();
        let hears_all = it.peers.len() + 1 == self.nodes.len();
        is_unlimited && hears_all && it.lends == Some(true) && it.offers.contains("scripted")
    }

    /// Whether a request must wake the sleeper. It wakes no node while an awake one offers the
    /// model, and may try others first.
    fn is_woken_for(&self, mesh: &Mesh, since: &SinceBaseline, request: &Request) -> bool {
        let first = mesh.answer(request.client).served_by;
        let has_died = |at: NodeIndex| !mesh.is_up(at) && first == Some(mesh.id(at));
        let rivals = self.nodes.iter().enumerate().filter(|(at, it)| {
            let may_have_it = it.offers.contains(&request.model) || !it.runs;
            let is_offered = if it.runs {
                it.lends != Some(false) || since.providers.contains_key(at)
            } else {
                self.were_wakeable.contains(at) && !self.stopped.contains(at)
                    || since.providers.contains_key(at)
            };
            may_have_it && is_offered && !has_died(*at)
        });
        rivals.count() == 1
    }

    /// Whether no provider may serve a request in the current state.
    fn is_barred(&self, mesh: &Mesh, request: &Request) -> bool {
        let asker = request.client.node();
        self.nodes.iter().enumerate().all(|(at, it)| {
            let is_shut = !it.is_member && self.nodes[asker].is_member
                || it.is_member && !self.nodes[asker].is_member
                || it.lends == Some(false) && !it.is_asleep
                || it.is_spent && asker != mesh.owner && !mesh.renewed.contains(&asker);
            let may_get_it = it.is_asleep || mesh.world.plan.splits.contains_key(&at);
            let has_none = !it.offers.contains(&request.model) && !may_get_it;
            has_none || at != asker && is_shut
        })
    }
}

impl SinceBaseline {
    /// Whether the only fault was draining this provider, and the response can finish in time.
    fn may_finish(&self, mesh: &Mesh, request: &Request, provider: NodeIndex) -> bool {
        let plan = &mesh.world.plan;
        let is_short = plan.step.times(request.tokens.into()) <= SHORT && plan.prefill.is_empty();
        is_short && self.faults == 1 && self.stopped.contains(&provider)
    }

    /// Whether no other fault could have moved a response off a provider that its owner reclaimed.
    fn is_only_held(&self, asker: NodeIndex, provider: NodeIndex) -> bool {
        let is_other = |it: &NodeIndex| *it != provider;
        self.paths.is_empty()
            && !self.providers.keys().any(is_other)
            && !self.askers.contains_key(&provider)
            && !self.askers.contains_key(&asker)
    }
}

/// Whether the requester, or one of its peers, is on the sleeping node's LAN.
fn has_neighbour(mesh: &Mesh, since: &SinceBaseline, asker: NodeIndex, sleeper: NodeIndex) -> bool {
    let lan = |node| mesh.world.network.lan_of(node);
    let is_cut = |node| mesh.is_cut(node, sleeper);
    let near = mesh.peers(asker).into_iter().chain([asker]);
    let mut near = near.filter(|it| *it != sleeper && lan(*it) == lan(sleeper));
    let is_well = |it: NodeIndex| {
        !is_cut(it) && !since.askers.contains_key(&it) && !mesh.has_spent_wakes(it, sleeper)
    };
    !is_cut(asker) && (lan(asker) == lan(sleeper) || near.clone().count() > 0 && near.all(is_well))
}

impl Reference {
    /// The models for which each requester must still be able to wake each provider.
    pub(super) fn wakeable(
        &self,
        mesh: &Mesh,
    ) -> BTreeMap<(NodeIndex, NodeIndex), BTreeSet<String>> {
        let mut all = (self.rest.as_ref()).map_or_else(BTreeMap::new, |it| it.wakeable.clone());
        all.retain(|(asker, provider), _| {
            let is_forgotten = mesh.forgot.contains_key(&mesh.id(*asker));
            let is_sleeping = mesh.is_asleep(*provider) && !self.since.struck.contains(provider);
            is_sleeping
                && !is_forgotten
                && !mesh.has_spent_wakes(*asker, *provider)
                && !mesh.is_cut(*asker, *provider)
                && !self.since.paths.contains(&(*asker, *provider))
                && mesh.is_member(*asker)
                && mesh.is_member(*provider)
        });
        all
    }

    pub(super) fn were_wakeable(&self) -> BTreeSet<NodeIndex> {
        let before = self.rest.iter().flat_map(|it| &it.were_wakeable);
        before.chain(&self.since.wakeable).copied().collect()
    }

    /// Reports requests since the mesh last settled whose outcome no fault explains.
    pub(super) fn unexplained(&mut self, mesh: &Mesh) -> Vec<String> {
        let (Some(rest), since) = (self.rest.as_ref(), &self.since) else {
            return Vec::new();
        };
        let mut failures = Vec::new();
        for request in since.requests.iter().filter(|_| !since.is_unknown) {
            let (asker, answer) = (request.client.node(), mesh.answer(request.client));
            let name = format!(
                "request {} ({asker}/{})",
                request.name,
                request.client.request()
            );
            let is_whole = matches!(answer.state, State::Finished { .. });
            if is_whole && since.providers.is_empty() && rest.is_barred(mesh, request) {
                failures.push(format!("{name} is answered, although nobody may serve it"));
            }
            let is_admitted = rest.admits(since, request);
            if is_admitted == Some(false) && answer.served_by.is_some() {
                failures.push(format!("{name} is served against the rules of its node"));
            }
            if request.stays_local && answer.served_by.is_some_and(|it| it != mesh.id(asker)) {
                failures.push(format!("{name} leaves its node although `auto` is off"));
            }
            let is_alone = since.requests.len() == 1 && mesh.world.plan.splits.is_empty();
            let has_sleepers = !rest.were_wakeable.is_empty();
            if is_alone && !since.may_time_out && !has_sleepers && answer.pause_us_max > NOTICED.0 {
                let took = Micros(answer.pause_us_max);
                failures.push(format!("{name} waits for {took} after a crash"));
            }
            let is_of_library = Model::of(&request.model).is_none();
            let gap = if is_of_library { RELOAD } else { PAUSE };
            if since.faults == 0 && answer.gap_us_max >= gap.0 {
                let took = Micros(answer.gap_us_max);
                failures.push(format!("{name} is interrupted for {took} without a fault"));
            }
            let stayed_up = since.askers.get(&asker).is_none_or(|(harm, at)| {
                let had_begun = answer.first_us.is_some_and(|it| request.at + it <= *at);
                *harm == Harm::Brief && (had_begun || !since.lost_models.contains(&asker))
            });
            let may_ask =
                rest.nodes[asker].runs && rest.nodes[asker].is_member && is_admitted == Some(true);
            if !(stayed_up && may_ask && request.is_plain) || answer.state == State::Gone {
                continue;
            }
            if is_of_library && since.is_crowded_out(mesh, request) {
                continue;
            }
            let duties = (0..rest.nodes.len())
                .filter_map(|at| Some((rest.duty(mesh, since, request, at)?, at)));
            let (Some((_, provider)), Some((pause, _))) = (duties.clone().min(), duties.max())
            else {
                continue;
            };
            self.covered += 1;
            if !is_whole {
                let state = answer.state;
                failures.push(format!(
                    "{name} ends as {state:?}, although node {provider} could answer"
                ));
            } else if answer.pause_us_max > pause.0
                && !request.is_read_slowly
                && !since.may_be_queued(mesh, rest)
            {
                let took = Micros(answer.pause_us_max);
                failures.push(format!(
                    "{name} pauses for {took}, although node {provider} could answer"
                ));
            }
        }
        failures
    }
}

impl SinceBaseline {
    /// Whether a request was rejected because another model's job still held the memory.
    fn is_crowded_out(&self, mesh: &Mesh, request: &Request) -> bool {
        let answer = mesh.answer(request.client);
        let mut others = self.requests.iter().filter(|it| it.model != request.model);
        matches!(answer.state, State::Failed(Failure::Busy { .. }))
            && answer.pause_us_max >= MEMORY_WAIT.0
            && others.any(|it| mesh.answer(it.client).last >= request.at + MEMORY_WAIT.0)
    }

    /// Whether a request may legitimately be queued behind others.
    fn may_be_queued(&self, mesh: &Mesh, rest: &Baseline) -> bool {
        let rooms = rest.nodes.iter().map(|it| it.room);
        let mut rooms = rooms.chain([mesh.world.plan.slots.into()]);
        rooms.any(|it| it < self.requests.len() as u64)
    }
}
