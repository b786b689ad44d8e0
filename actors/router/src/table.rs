//! Provider state as reported by sessions and workers.

use crate::PROVIDERS_MAX;
use crate::conversations::Conversations;
use crate::gone::{LeftNetworks, ProviderOrigin, RecentlyLost};
use crate::names::{Locality, Names, Validity};
use kernel::Outbox;
use messages::limits::{LISTED_MAX, MODELS_MAX, NAME_BYTES_MAX};
use messages::router::{Contact, PeerState, Via};
use messages::wire::Load;
use messages::{
    Accepting, Address, DeviceId, Label, List, Micros, ModelAdvert, ModelId, Mono, NetworkId,
    NodeId, Pace, Paces,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// All providers, keyed by route.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Table {
    pub(crate) providers: BTreeMap<Via, Provider>,
    /// Name index and client-facing list. The index includes departed providers' models.
    pub(crate) names: Names,
    /// Models of recently departed providers.
    pub(crate) lately: RecentlyLost,
    /// The models of members that are not neighbours, by network.
    offered: BTreeMap<NetworkId, List<ModelAdvert, LISTED_MAX>>,
    /// Networks in which some members are not neighbours.
    parts: BTreeSet<NetworkId>,
    pub(crate) conversations: Conversations,
    pub(crate) background: crate::background::BackgroundQueue,
    /// The networks in which requests may have a standby.
    pub(crate) standby: BTreeSet<NetworkId>,
    /// Who may help with a prefill, in each network where the user has set that.
    pub(crate) shared_prefill: BTreeMap<NetworkId, messages::shared_prefill::SharedPrefill>,
    /// Whether the owner needs this computer.
    pub(crate) is_held: bool,
    /// The user's linked computers.
    pub(crate) linked: Vec<messages::NodeId>,
    /// Networks that this node has had to leave.
    pub(crate) left: LeftNetworks,
    /// The members that can be woken.
    pub(crate) sleepers: Vec<messages::waker::Sleeper>,
}

/// One peer or device.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Provider {
    pub(crate) report: Report,
    /// Requests routed here since the last load report. Spreads bursts across providers.
    chosen: u32,
    /// Jobs from this node that the reported load may include.
    reported: u32,
    /// When the load and `reported` were last refreshed.
    told_at: Mono,
    /// When the last request was sent.
    chosen_at: Mono,
    /// When a request last failed there.
    failed_at: Option<Mono>,
    /// The model whose prefill it last refused to share, and when.
    pub(crate) unfit: Option<(ModelId, Mono)>,
}

/// The last report about a provider.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Report {
    /// Responsiveness of the provider. It is chosen only while it responds.
    pub(crate) contact: Contact,
    /// Whether the node responds, even if it currently offers no models.
    pub(crate) is_reachable: bool,
    /// The models served, or the last known models while the engine is down.
    pub(crate) models: List<ModelAdvert, MODELS_MAX>,
    /// Models that the owner is not currently sharing with members.
    pub(crate) withheld: Vec<messages::ModelId>,
    /// Measured speed per model.
    paces: Paces,
    /// Whether `models` is current or withdrawn.
    pub(crate) standing: Validity,
    /// Whether the owner allows jobs from members, possibly only one at a time.
    pub(crate) accepting: Accepting,
    load: Load,
    /// This node's jobs in flight, as counted by the session.
    in_flight: u32,
    /// Round-trip time; zero on this node.
    pub(crate) rtt: Micros,
}

impl Table {
    /// Records whether a network has providers that are not neighbours.
    pub(crate) fn set_part(&mut self, network: NetworkId, is_part: bool) {
        match is_part {
            true => self.parts.insert(network),
            false => self.parts.remove(&network),
        };
    }

    pub(crate) fn set_unfit(&mut self, now: Mono, via: Via, model: ModelId) {
        (self.providers.entry(via)).and_modify(|it| it.unfit = Some((model, now)));
    }

    /// Whether there may be providers missing from the table.
    pub(crate) fn is_part(&self) -> bool {
        !self.parts.is_empty()
    }

    /// Sets the models offered by non-neighbours in a network. Returns true if they changed.
    pub(crate) fn set_offered(
        &mut self,
        network: NetworkId,
        models: List<ModelAdvert, LISTED_MAX>,
    ) -> bool {
        let before = self.offered.remove(&network).unwrap_or_default();
        // Models served by neighbours take precedence for names, whatever other records claim.
        let (standing, place) = (Validity::Withdrawn, Some(Locality::Remote));
        self.names.remove(standing, place, &before);
        self.names.add(standing, place, &models);
        let is_new = before != models;
        if !models.is_empty() {
            self.offered.insert(network, models);
        }
        is_new
    }

    /// Records whether this node has left a network. `name` is its display name, and `known` lists
    /// the models of its non-neighbours. Returns true if the membership changed.
    pub(crate) fn set_left(
        &mut self,
        network: NetworkId,
        name: Option<Label<NAME_BYTES_MAX>>,
        known: &[ModelAdvert],
    ) -> bool {
        let Some(name) = name else {
            return self.left.remove(network);
        };
        let is_its = |via: &Via| matches!(via, Via::Peer(of, _) if *of == network);
        let providers = self.providers.iter().filter(|(via, _)| is_its(via));
        let served = providers.flat_map(|(_, provider)| provider.report.models.iter());
        let lately = self.lately.iter();
        let lately = lately.filter(|(of, _)| of.network == Some(network));
        let served = served.chain(lately.map(|(_, advert)| advert)).chain(known);
        let served = self.only_in(network, served);
        let is_new = self.left.add(network, name);
        self.left.remember(network, &served);
        is_new
    }

    /// Keeps the models that no provider outside this network serves.
    fn only_in<'a>(
        &self,
        only: NetworkId,
        models: impl Iterator<Item = &'a ModelAdvert>,
    ) -> Vec<ModelAdvert> {
        let is_other = |(via, _): &(&Via, &Provider)| network(**via) != Some(only);
        let others = self.providers.iter().filter(is_other);
        let others = others.flat_map(|(_, provider)| provider.report.models.iter());
        let elsewhere: BTreeSet<ModelId> = others.map(|advert| advert.model).collect();
        let its = models.filter(|it| !elsewhere.contains(&it.model));
        its.cloned().collect()
    }

    /// The network that this node had to leave, if no models are known at all. After a restart the
    /// node does not remember which models were served there.
    pub(crate) fn left_alone(&self) -> Option<&Label<NAME_BYTES_MAX>> {
        let mut providers = self.providers.values();
        let serves = providers.any(|provider| !provider.report.models.is_empty());
        let is_alone = !serves && self.elsewhere().next().is_none();
        self.left.unremembered().filter(|_| is_alone)
    }

    /// Models offered by recently departed providers or by non-neighbours.
    pub(crate) fn elsewhere(&self) -> impl Iterator<Item = &ModelAdvert> {
        let may_return = |of: &ProviderOrigin| of.may_return && !self.left.contains(of.network);
        let lately = self.lately.iter().filter(move |(of, _)| may_return(of));
        let offered = self.offered.values().flat_map(|models| models.iter());
        lately.map(|(_, advert)| advert).chain(offered)
    }

    /// Networks with known providers or offered models.
    pub(crate) fn networks(&self) -> BTreeSet<NetworkId> {
        let spoken = self.providers.keys().filter_map(|via| network(*via));
        spoken.chain(self.offered.keys().copied()).collect()
    }

    /// Applies a session's report. Returns true if routing or the model list may have changed.
    pub(crate) fn set_peer(&mut self, now: Mono, state: PeerState, out: &mut Outbox) -> bool {
        let via = Via::Peer(state.network, state.peer);
        let report = Report {
            contact: state.contact,
            is_reachable: state.contact == Contact::Fresh,
            models: state.models,
            withheld: state.withheld,
            paces: state.paces,
            standing: Validity::Current,
            accepting: state.accepting,
            load: state.load,
            in_flight: state.in_flight,
            rtt: state.rtt,
        };
        self.set(now, via, report, out)
    }

    /// Applies a worker's report. Returns true if routing or the model list may have changed.
    pub(crate) fn set_local(
        &mut self,
        now: Mono,
        (me, device): (NodeId, DeviceId),
        (models, paces): (List<ModelAdvert, MODELS_MAX>, Paces),
        load: Load,
        out: &mut Outbox,
    ) -> bool {
        let report = Report {
            contact: Contact::Fresh,
            is_reachable: true,
            models,
            withheld: Vec::new(),
            paces,
            standing: Validity::Current,
            accepting: Accepting::Available,
            load,
            in_flight: 0,
            rtt: Micros::ZERO,
        };
        self.set(now, Via::Local(me, device), report, out)
    }

    fn set(&mut self, now: Mono, via: Via, mut report: Report, out: &mut Outbox) -> bool {
        if !self.providers.contains_key(&via) {
            if self.providers.len() >= PROVIDERS_MAX && !self.make_room(out) {
                kernel::sometimes!(true, "router: the table is full");
                return false;
            }
            // Watch the reporter so that its crash leaves no stale provider.
            out.watch(reporter(via));
        }
        let in_flight = report.in_flight;
        let provider = self.providers.entry(via).or_insert_with(|| Provider {
            report: Report {
                contact: Contact::Silent,
                models: List::new(),
                withheld: Vec::new(),
                paces: List::new(),
                ..report
            },
            chosen: 0,
            reported: in_flight,
            told_at: now,
            chosen_at: Mono(0),
            failed_at: None,
            unfit: None,
        });
        if provider.report.standing == Validity::Current && provider.report.models != report.models
        {
            let is_withdrawn = |advert: &&ModelAdvert| !report.models.contains(advert);
            let withdrawn = provider.report.models.iter().filter(is_withdrawn);
            let withdrawn: Vec<ModelAdvert> = withdrawn.cloned().collect();
            let whence = ProviderOrigin {
                network: network(via),
                may_return: true,
            };
            self.lately
                .remember(now, whence, &withdrawn, &mut self.names);
        }
        if report.models.is_empty() {
            // The engine is down. Keep its models so that requests can wait briefly for it.
            kernel::sometimes!(true, "router: a provider's engine is away");
            report.models = provider.report.models.clone();
            report.standing = Validity::Withdrawn;
            report.contact = Contact::Silent;
        }
        let was_full = provider.is_full(Mono(0));
        let old = std::mem::replace(&mut provider.report, report);
        provider.chosen = 0;
        // A load unchanged for `LOAD_AGE` counts as current.
        let is_new = old.load != provider.report.load || now.since(provider.told_at) > LOAD_AGE;
        if is_new {
            (provider.reported, provider.told_at) = (in_flight, now);
        }
        provider.reported = provider.reported.min(in_flight);
        let has_room = was_full && !provider.is_full(Mono(0));
        let new = &provider.report;
        let is_heard = old.contact == Contact::Quiet && new.contact != Contact::Quiet;
        let changed = (old.is_fresh(), old.standing, &old.models)
            != (new.is_fresh(), new.standing, &new.models);
        if changed {
            self.names.remove(old.standing, old.place(via), &old.models);
            self.names.add(new.standing, new.place(via), &new.models);
            self.left.forget(network(via), &new.models);
        }
        changed || has_room || is_heard
    }

    /// Evicts a silent provider, which could not be chosen anyway.
    fn make_room(&mut self, out: &mut Outbox) -> bool {
        let is_silent = |_: &Via, provider: &mut Provider| !provider.report.is_fresh();
        let silent = self.providers.extract_if(.., is_silent).next();
        let Some((via, Provider { report, .. })) = silent else {
            return false;
        };
        kernel::sometimes!(true, "router: a silent provider is evicted");
        self.names.remove(report.standing, None, &report.models);
        out.unwatch(reporter(via));
        true
    }

    /// Stops routing to this actor's provider until it reports again. Returns true if one exists.
    pub(crate) fn silence_reporter(&mut self, who: Address, out: &mut Outbox) -> bool {
        let Some(via) = self.spoken_for(who) else {
            return false;
        };
        out.watch(who);
        if let Some(Provider { report, .. }) = self.providers.get_mut(&via) {
            let (standing, place) = (report.standing, report.place(via));
            self.names.remove(standing, place, &report.models);
            self.names.add(standing, None, &report.models);
            report.contact = Contact::Silent;
        }
        true
    }

    /// Removes this actor's provider. Returns true if one existed.
    pub(crate) fn remove_reporter(&mut self, who: Address, now: Mono, may_return: bool) -> bool {
        let via = self.spoken_for(who);
        let removed = via.and_then(|via| self.providers.remove_entry(&via));
        if let Some((via, Provider { report, .. })) = &removed {
            let (network, place) = (network(*via), report.place(*via));
            self.names.remove(report.standing, place, &report.models);
            let models: &[ModelAdvert] = if report.is_fresh() {
                &report.models
            } else {
                &[]
            };
            if let Some(left) = network.filter(|it| self.left.contains(Some(*it))) {
                let its = self.only_in(left, models.iter());
                self.left.remember(left, &its);
            }
            let whence = ProviderOrigin {
                network,
                may_return,
            };
            self.lately.remember(now, whence, models, &mut self.names);
        }
        removed.is_some()
    }

    fn spoken_for(&self, who: Address) -> Option<Via> {
        if let Address::Session(network, peer) = who {
            let via = Via::Peer(network, peer);
            return self.providers.contains_key(&via).then_some(via);
        }
        // Local devices sort before all peers.
        let vias = self.providers.keys().copied();
        let mut devices = vias.take_while(|via| matches!(via, Via::Local(..)));
        devices.find(|via| reporter(*via) == who)
    }

    /// Records that a request was routed to this provider.
    pub(crate) fn remember_choice(&mut self, via: Via, now: Mono) {
        if let Some(provider) = self.providers.get_mut(&via) {
            provider.chosen = provider.chosen_lately(now).saturating_add(1);
            provider.chosen_at = now;
        }
    }

    /// Records that a request left this provider, and whether it failed there.
    pub(crate) fn forget_choice(&mut self, now: Mono, via: Via, has_failed: bool) {
        if let Some(provider) = self.providers.get_mut(&via) {
            provider.chosen = provider.chosen.saturating_sub(1);
            if has_failed {
                provider.failed_at = Some(now);
            }
        }
    }
}

impl Provider {
    /// Jobs running, queued or in transit. The reported load already includes some of this node's
    /// jobs, so take the larger count rather than the sum.
    pub(crate) fn jobs(&self, now: Mono) -> u64 {
        let load = self.report.load;
        let reported = u64::from(load.active) + u64::from(load.queued);
        reported.max(u64::from(self.reported)) + self.sent(now)
    }

    /// Requests from this node that the reported load does not include yet.
    pub(crate) fn sent(&self, now: Mono) -> u64 {
        let in_flight = self.report.in_flight.saturating_sub(self.reported);
        u64::from(in_flight) + u64::from(self.chosen_lately(now))
    }

    /// Requests from this node that are running, queued or in transit.
    pub(crate) fn own_jobs(&self, now: Mono) -> u64 {
        u64::from(self.report.in_flight) + u64::from(self.chosen_lately(now))
    }

    pub(crate) fn pace(&self, model: ModelId) -> Option<Pace> {
        let mut paces = self.report.paces.iter();
        let known = paces.find(|(of, pace)| *of == model && pace.answer > 0);
        // Clamp, so that bogus figures attract no more requests than a very fast provider.
        known.map(|(_, pace)| Pace {
            prompt: pace.prompt.min(TOKEN_MAX),
            answer: pace.answer.clamp(TOKEN_MIN, TOKEN_MAX),
            other: pace.other.min(TOKEN_MAX),
        })
    }

    /// The prefill time per token in microseconds. A helper has one without having decoded.
    pub(crate) fn prefill_pace(&self, model: ModelId) -> Option<u64> {
        let mut paces = self.report.paces.iter();
        let known = paces.find(|(of, pace)| *of == model && pace.prompt > 0);
        known.map(|(_, pace)| pace.prompt.min(TOKEN_MAX).into())
    }

    /// Concurrent decode slots. Assumes one until the load is reported: the figure is only a hint,
    /// and a full worker replies Busy.
    pub(crate) fn slots(&self) -> u64 {
        u64::from(self.report.load.slots).max(1)
    }

    /// Whether another job would be rejected. False until the provider reports its load.
    pub(crate) fn is_full(&self, now: Mono) -> bool {
        let load = self.report.load;
        load != Load::default() && self.jobs(now) >= self.slots() + u64::from(load.queue_max)
    }

    pub(crate) fn failed_lately(&self, now: Mono) -> bool {
        let ago = self.failed_at.map(|at| now.since(at));
        ago.is_some_and(|ago| ago < FAILURE_MEMORY)
    }

    /// Requests recently routed here since the last report.
    fn chosen_lately(&self, now: Mono) -> u32 {
        match now.since(self.chosen_at) < CHOICE_MEMORY {
            true => self.chosen,
            false => 0,
        }
    }
}

impl Report {
    /// Whether the provider is a routing candidate at all.
    pub(crate) fn is_fresh(&self) -> bool {
        self.contact != Contact::Silent
    }

    /// Whether its models are listed as local or remote. `None` if it is silent.
    fn place(&self, via: Via) -> Option<Locality> {
        let place = match via {
            Via::Local(..) => Locality::Here,
            Via::Peer(..) => Locality::Remote,
        };
        self.is_fresh().then_some(place)
    }
}

/// The actor that reports on a provider.
const fn reporter(via: Via) -> Address {
    match via {
        Via::Local(_, device) => Address::Worker(device),
        Via::Peer(network, peer) => Address::Session(network, peer),
    }
}

/// The provider's network, or `None` for a local device.
const fn network(via: Via) -> Option<NetworkId> {
    match via {
        Via::Peer(network, _) => Some(network),
        Via::Local(..) => None,
    }
}

/// Maximum staleness of a peer's load: peers report every change within this time.
const LOAD_AGE: Micros = Micros::from_millis(500);
/// Per-token time bounds in microseconds: faster than any device, slower than anyone would wait.
const TOKEN_MIN: u32 = 200;
const TOKEN_MAX: u32 = 60_000_000;
/// How long a failure penalises a provider. A restarted engine is serving again by then.
const FAILURE_MEMORY: Micros = Micros::from_secs(10);
/// How long a routed request counts as load without a report. Sessions report every 100 ms.
const CHOICE_MEMORY: Micros = Micros::from_millis(500);
