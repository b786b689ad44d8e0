//! Reports about the peer to the router and the observer: on change, and not too often.

use crate::PeerSession;
use crate::handshake::Phase;
use kernel::{Deadline, Outbox};
use messages::limits::{MODELS_MAX, NAME_BYTES_MAX};
use messages::observer::{self, Fact, FactKey, PeerFact};
use messages::ports::transport::PathInfo;
use messages::router::{self, Contact, PeerState};
use messages::wire::latest::{Hello, Introduction, Load};
use messages::{
    Accepting, Capabilities, Kind, Label, Lineage, List, Message, Micros, ModelAdvert, Mono, Now,
    Paces,
};
use serde::{Deserialize, Serialize};

/// What the peer publishes about itself.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Advertised {
    models: List<ModelAdvert, MODELS_MAX>,
    /// The models that its records offer: records have room for all.
    offers: List<ModelAdvert, MODELS_MAX>,
    /// How fast it computes them.
    paces: Paces,
    /// Everything else that users are shown about it.
    capabilities: Capabilities,
    /// Counts changes of both, so that no list is compared after each input.
    edition: u64,
    pub(crate) load: Load,
    /// Its own record, for a roster that lost it.
    pub(crate) own: Option<Introduction>,
}

impl Advertised {
    /// All models that a job may be sent for. The peer's own message is newer than its records, so
    /// these count only for what had no room in the message. A message without room drops hardware
    /// first, and models last.
    fn serves(&self) -> List<ModelAdvert, MODELS_MAX> {
        let is_cut = self.capabilities.hardware.is_empty() && self.models.len() >= CUT_FROM;
        if !is_cut {
            return self.models.clone();
        }
        let is_new = |offer: &&ModelAdvert| {
            let mut known = self.models.iter();
            !known.any(|advert| advert.model == offer.model)
        };
        let offers = self.offers.iter().filter(is_new);
        // A message drops the origin of a model before the model itself.
        let whole = |advert: &ModelAdvert| {
            let mut offers = self.offers.iter();
            let offer = offers.find(|offer| offer.model == advert.model);
            let lineage = offer.filter(|_| advert.lineage == Lineage::default());
            ModelAdvert {
                lineage: lineage
                    .map_or_else(|| advert.lineage.clone(), |offer| offer.lineage.clone()),
                ..advert.clone()
            }
        };
        List::truncated(self.models.iter().map(whole).chain(offers.cloned()))
    }
}

/// The last reports, and when they were sent.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Report {
    /// The last state without its models, and their edition.
    pub(crate) router: Reports<(PeerState, u64)>,
    pub(crate) fact: Reports<FactMark>,
    shown: Shown,
}

/// The models that the router was told of: users see no other, because no request would find them.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Shown {
    edition: u64,
    names: List<Label<NAME_BYTES_MAX>, MODELS_MAX>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Reports<K> {
    /// The last report. Without one, the receiver is told again.
    pub(crate) what: Option<K>,
    at: Mono,
    due: Option<Mono>,
    /// No report is sent before this: the receiver had no room.
    pub(crate) hold: Option<Mono>,
}

impl<K> Default for Reports<K> {
    fn default() -> Self {
        Self {
            what: None,
            at: Mono::default(),
            due: None,
            hold: None,
        }
    }
}

impl<K: PartialEq> Reports<K> {
    /// Whether to report `key` at once; otherwise it is remembered as due, if it has changed.
    fn is_due(&mut self, now: Mono, key: K, urgent: bool, pause: Micros) -> bool {
        let next = self.at + pause;
        self.due = self.hold.filter(|hold| now < *hold);
        if self.what.as_ref() == Some(&key) || self.due.is_some() {
            return false;
        }
        self.hold = None;
        if urgent || self.what.is_none() || now >= next {
            self.what = Some(key);
            self.at = now;
            return true;
        }
        self.due = Some(next);
        false
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FactMark {
    phase: Phase,
    fresh: bool,
    edition: u64,
    path: PathInfo,
    streams: usize,
    dropped: u64,
    accepting: Accepting,
}

impl Report {
    pub(crate) fn deadline(&self) -> Option<Deadline> {
        Deadline::earliest([
            Deadline::at(self.router.due, "tell the router"),
            Deadline::at(self.fact.due, "tell the observer"),
        ])
    }
}

impl PeerSession {
    /// The peer's own record, received from the peer: a signature would prove no more than the
    /// session.
    pub(crate) fn on_own_record(&mut self, own: &Introduction) {
        let record = &own.record.record;
        if record.network != self.seed.network || record.kind != Kind::CAPABILITIES {
            return;
        }
        let read = record.value.as_deref().map(Capabilities::decode);
        let mut capabilities = match read {
            Some(Ok(capabilities)) => capabilities,
            None => Capabilities::default(),
            Some(Err(_)) => return,
        };
        let llms = std::mem::take(&mut capabilities.llms);
        let paces = std::mem::take(&mut capabilities.paces).into_iter();
        let paces = llms.iter().map(|advert| advert.model).zip(paces);
        let paces = Paces::truncated(paces);
        capabilities.addrs = List::new();
        // A saved session and a node's status are without these.
        (capabilities.relays, capabilities.nostr) = (List::new(), None);
        let models = match capabilities.accepting {
            Accepting::Available | Accepting::Limited => llms,
            Accepting::Busy => List::new(),
        };
        self.peer.own = Some(own.clone());
        let known = &self.peer;
        if (&models, &paces, &capabilities) != (&known.models, &known.paces, &known.capabilities) {
            (self.peer.models, self.peer.capabilities) = (models, capabilities);
            self.peer.paces = paces;
            self.peer.edition += 1;
        }
    }

    /// The roster reports what the peer's records offer.
    pub(crate) fn on_offers(&mut self, offers: List<ModelAdvert, MODELS_MAX>) {
        if offers != self.peer.offers {
            self.peer.offers = offers;
            self.peer.edition += 1;
        }
    }

    pub(crate) fn report_router(&mut self, now: Now, out: &mut Outbox) {
        let is_fresh = self.is_active() && self.live.is_fresh() && !self.leave.is_leaving();
        let state = PeerState {
            network: self.seed.network,
            peer: self.seed.peer,
            contact: match (is_fresh, self.live.has_warned()) {
                (true, false) => Contact::Fresh,
                (true, true) => Contact::Quiet,
                (false, _) => Contact::Silent,
            },
            models: List::new(),
            paces: List::new(),
            accepting: self.peer.capabilities.accepting,
            options: self.peer_has(Hello::OPTIONS),
            load: self.peer.load,
            in_flight: u32::try_from(self.streams.ours()).unwrap_or(u32::MAX),
            rtt: self.links.primary.path.rtt,
        };
        let is_active = self.is_active();
        let reports = &mut self.report.router;
        // A router that knows nothing of the peer is told nothing before the peer is active.
        if reports.what.is_none() && !is_active {
            reports.due = None;
            return;
        }
        let last = reports.what.as_ref();
        let urgent = last.is_some_and(|(last, _)| last.contact != state.contact);
        let edition = self.peer.edition;
        if reports.is_due(now.mono, (state.clone(), edition), urgent, REPORT_PAUSE) {
            let models = self.peer.serves();
            // A request for one that is read for the first time is only told to ask again.
            let there = models.iter().filter(|it| !it.compute.is_coming());
            let names = List::truncated(there.map(|model| model.name.clone()));
            self.report.shown = Shown { edition, names };
            let paces = self.peer.paces.clone();
            let state = Box::new(PeerState {
                models,
                paces,
                ..state
            });
            out.tell(Message::Router(router::Input::Peer(state)));
        }
    }

    pub(crate) fn report_fact(&mut self, now: Now, out: &mut Outbox) {
        let key = FactMark {
            phase: self.phase(),
            fresh: self.is_active() && self.live.is_fresh() && !self.live.seems_silent(now.mono),
            edition: self.report.shown.edition,
            path: self.links.primary.path,
            streams: self.streams.count(),
            dropped: self.dropped,
            accepting: self.peer.capabilities.accepting.under(self.peer.load),
        };
        let reports = &mut self.report.fact;
        let urgent = reports.what.is_some_and(|last| {
            (last.phase, last.fresh, last.edition) != (key.phase, key.fresh, key.edition)
        });
        if reports.is_due(now.mono, key, urgent, FACT_PAUSE) {
            let fact = PeerFact {
                phase: Label::truncated(key.phase.name()),
                fresh: key.fresh,
                path: key.path,
                models: self.report.shown.names.clone(),
                capabilities: Box::new(self.peer.capabilities.clone()),
                accepting: key.accepting,
                streams: u32::try_from(key.streams).unwrap_or(u32::MAX),
                dropped: key.dropped,
            };
            let fact = Box::new(Fact::Peer(fact));
            out.tell(Message::Observer(observer::Input::Fact(
                self.fact_key(),
                fact,
            )));
        }
    }

    pub(crate) const fn fact_key(&self) -> FactKey {
        FactKey::Peer(self.seed.network, self.seed.peer)
    }
}

/// Fewer models than this fit into every introduction.
const CUT_FROM: usize = 5;
/// Between two reports to the router: its choices are made on a scale of tenths of seconds.
const REPORT_PAUSE: Micros = Micros::from_millis(100);
/// Between two facts that differ in figures only: users read them.
const FACT_PAUSE: Micros = Micros::from_secs(1);
