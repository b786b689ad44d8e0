//! Every error needs a cause. If the asker stayed up, and a provider with room was within reach,
//! the answer is whole and its pauses are short. If nobody may serve the asker, there is none.

use super::accounts::Accounts;
use super::{Reference, Since};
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

/// A silent provider is left within this time, and the next one has read the prompt.
const PAUSE: Micros = secs(6);
/// A provider restarts or wakes, loads its model, or first finishes other answers.
const LONG_PAUSE: Micros = secs(40);
/// The model of a library may wait for memory.
const LOADING_PAUSE: Micros = secs(200);
/// After waiting this long for the answers of other models, its request is refused as busy.
const MEMORY_WAIT: Micros = secs(180);
/// A single request is answered or refused within this time of a crash. Timeouts take longer.
const NOTICED: Micros = secs(20);
/// A library's model that is evicted takes this long to come back.
const RELOAD: Micros = secs(2);
/// A node that stops gives its answers ten seconds.
const SHORT: Micros = secs(6);
/// So many requests fit into the slots and the queue of any simulated device.
const SLOTS: u64 = 16;

/// What a fault does to a node, from the least to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Harm {
    /// An actor restarts. An answer that has begun waits for it.
    Brief,
    /// Its owner may need it. An answer that has begun stays until another node takes it.
    Held,
    Lasting,
}

#[derive(Debug)]
pub(super) struct Request {
    pub(super) client: ClientId,
    pub(super) name: String,
    pub(super) is_read_slowly: bool,
    pub(super) account: Account,
    /// Whether it asks for `auto`, which its node's user has turned off for the network.
    pub(super) stays_local: bool,
    /// The only nodes that may see it.
    pub(super) only: Option<Vec<NodeIndex>>,
    model: String,
    tokens: u32,
    at: Time,
    /// Whether it asks for nothing that a provider may be unable to do.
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

    /// A released node does not enforce an audience, and is not told of one.
    fn may_go_to(
        &self,
        mesh: &Mesh,
        at: NodeIndex,
        mut helpers: impl Iterator<Item = NodeIndex>,
    ) -> bool {
        let (plan, asker) = (&mesh.world.plan, self.client.node());
        let is_enforced = at == asker
            || [at, asker]
                .iter()
                .all(|it| !plan.net.releases.contains_key(it));
        self.only.as_ref().is_none_or(|only| {
            let is_whole = !plan.splits.contains_key(&at);
            only.contains(&at) && (is_whole || is_enforced && helpers.all(|it| only.contains(&it)))
        })
    }

    pub(super) fn is_over(&self, mesh: &Mesh) -> bool {
        !mesh.answer(self.client).is_open()
    }
}

/// The mesh at rest.
#[derive(Debug)]
pub(super) struct Rest {
    pub(super) at: Time,
    pub(super) nodes: Vec<Node>,
    /// Each asker, the providers that it has seen allow waking, and their models.
    pub(super) wakeable: BTreeMap<(NodeIndex, NodeIndex), BTreeSet<String>>,
    /// The nodes that have allowed waking at any time. A member may have missed the end of that.
    pub(super) were_wakeable: BTreeSet<NodeIndex>,
    /// The nodes that are off, and have told all members that they stop.
    stopped: BTreeSet<NodeIndex>,
    /// What a network-wide limit still allows.
    allowance: Option<u64>,
}

/// A node at rest.
#[derive(Debug)]
pub(super) struct Node {
    pub(super) runs: bool,
    is_member: bool,
    is_asleep: bool,
    pub(super) peers: Vec<NodeIndex>,
    offers: BTreeSet<String>,
    lends: Option<bool>,
    /// The requests that it takes at once.
    room: u64,
    /// What its own limits still allow.
    allowance: Option<u64>,
    /// Whether it shows that the network-wide limit is used up.
    is_spent: bool,
    /// Whether it computes a part of a split model.
    helps: bool,
    pub(super) stored_requests: u64,
    pub(super) accounts: Accounts,
    pub(super) searches: bool,
    pub(super) gossips: bool,
    pub(super) has_standby: bool,
    /// How many of its sessions have ended.
    pub(super) ends: usize,
    /// The linked computers that its chats are in touch with.
    pub(super) linked: u64,
    /// The chats that it knows of.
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
            // A node that does not run may have counted more than it has stored.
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
            linked: mesh.chat_figure(node, "computers online"),
            chats: mesh.chat_figure(node, "records"),
            ends: mesh.reasons(node).map_or(0, |it| it.ends.len()),
        }
    }
}

/// What the network-wide limit still allows the members' person, as a node shows it.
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

impl Rest {
    pub(super) fn new(mesh: &Mesh, reference: &Reference) -> Self {
        let all = 0..mesh.world.nodes.len();
        let nodes = Vec::from_iter(all.clone().map(|node| Node::new(mesh, reference, node)));
        let mut wakeable = reference.wakeable(mesh);
        for (provider, it) in nodes.iter().enumerate() {
            let rules = mesh.rules(provider);
            let is_open = !rules.is_paused && mesh.accepting(provider) != Accepting::Busy;
            // Only an idle time that is known becomes idle in a sleep.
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

    /// The longest pause with which a provider must answer a request. `None` if it need not.
    fn duty(&self, mesh: &Mesh, since: &Since, request: &Request, at: NodeIndex) -> Option<Micros> {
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
            // Each try counts towards a limit, and the lost one may still have its place.
            Some(Harm::Brief) if has_begun_here && !is_limited && !is_capped => LONG_PAUSE,
            Some(Harm::Held) if has_begun_here && since.is_only_held(asker, at) => PAUSE,
            Some(_) if has_begun_here && since.may_finish(mesh, request, at) => PAUSE,
            Some(_) => return None,
        };
        let pause = match Model::of(&request.model) {
            // A request may go to a split model that is about to lose its helper.
            Some(_) if !mesh.world.plan.splits.is_empty() || since.askers.contains_key(&asker) => {
                LONG_PAUSE
            }
            Some(_) => pause,
            None => LOADING_PAUSE,
        };
        if at == asker {
            return provider.offers.contains(&request.model).then_some(pause);
        }
        // Another try, or a standby, takes a place too.
        let is_tried_again = since.askers.contains_key(&asker) || self.nodes[asker].has_standby;
        // Only another person's computer vouches for an answer that moves: here, the owner's.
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

    /// Whether a provider takes any member's request for `scripted` at once.
    pub(super) fn is_open(&self, at: NodeIndex) -> bool {
        let it = &self.nodes[at];
        let is_unlimited = it.room == SLOTS && it.allowance.or(self.allowance).is_none();
        let hears_all = it.peers.len() + 1 == self.nodes.len();
        is_unlimited && hears_all && it.lends == Some(true) && it.offers.contains("scripted")
    }

    /// A request wakes none while one that is awake offers its model. It may try others first.
    fn is_woken_for(&self, mesh: &Mesh, since: &Since, request: &Request) -> bool {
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

    /// Whether nobody may serve a request, as long as nothing changes.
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

impl Since {
    /// Whether a provider has only been stopped, which leaves the time for an answer.
    fn may_finish(&self, mesh: &Mesh, request: &Request, provider: NodeIndex) -> bool {
        let plan = &mesh.world.plan;
        let is_short = plan.step.times(request.tokens.into()) <= SHORT && plan.prefill.is_empty();
        // A released node's leave may overtake the last replies.
        let is_current = !plan.net.releases.contains_key(&provider);
        is_short && is_current && self.faults == 1 && self.stopped.contains(&provider)
    }

    /// Whether nothing can have made an answer leave a provider that its owner needs.
    fn is_only_held(&self, asker: NodeIndex, provider: NodeIndex) -> bool {
        let is_other = |it: &NodeIndex| *it != provider;
        self.paths.is_empty()
            && !self.providers.keys().any(is_other)
            && !self.askers.contains_key(&provider)
            && !self.askers.contains_key(&asker)
    }
}

/// Whether the asker, or one of its peers, is on the sleeper's local network.
fn has_neighbour(mesh: &Mesh, since: &Since, asker: NodeIndex, sleeper: NodeIndex) -> bool {
    let lan = |node| mesh.world.network.lan_of(node);
    let is_cut = |node| mesh.is_cut(node, sleeper);
    let near = mesh.peers(asker).into_iter().chain([asker]);
    let mut near = near.filter(|it| *it != sleeper && lan(*it) == lan(sleeper));
    let is_well = |it: NodeIndex| !is_cut(it) && !since.askers.contains_key(&it);
    !is_cut(asker) && (lan(asker) == lan(sleeper) || near.clone().count() > 0 && near.all(is_well))
}

impl Reference {
    /// The models for which each asker must still be able to wake each provider.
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

    /// The requests since the last moment of rest that did not end as they should.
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

impl Since {
    /// Whether a request was refused while the answer of another model still held its memory.
    fn is_crowded_out(&self, mesh: &Mesh, request: &Request) -> bool {
        let answer = mesh.answer(request.client);
        let mut others = self.requests.iter().filter(|it| it.model != request.model);
        matches!(answer.state, State::Failed(Failure::Busy { .. }))
            && answer.pause_us_max >= MEMORY_WAIT.0
            && others.any(|it| mesh.answer(it.client).last >= request.at + MEMORY_WAIT.0)
    }

    /// Whether a request may rightly wait for others.
    fn may_be_queued(&self, mesh: &Mesh, rest: &Rest) -> bool {
        let rooms = rest.nodes.iter().map(|it| it.room);
        let mut rooms = rooms.chain([mesh.world.plan.slots.into()]);
        rooms.any(|it| it < self.requests.len() as u64)
    }
}
