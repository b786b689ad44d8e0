//! Throttled reports about the peer to the router and the observer.

use crate::handshake::Phase;
use kernel::Deadline;
use messages::limits::{MODELS_MAX, NAME_BYTES_MAX};
use messages::observer::PeerFact;
use messages::observer::{Inventory, ModelUse};
use messages::ports::transport::PathInfo;
use messages::preset;
use messages::router::PeerState;
use messages::wire::{Introduction, Load};
use messages::{
    Accepting, Capabilities, Kind, Label, Lineage, List, Micros, ModelAdvert, ModelId, Mono,
    NetworkId, Paces,
};
use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Advertised {
    models: List<ModelAdvert, MODELS_MAX>,
    /// The peer's models while it is not accepting jobs.
    withheld: Vec<ModelId>,
    /// The models in the peer's gossip records, which are never truncated.
    offers: List<ModelAdvert, MODELS_MAX>,
    /// The peer's speed for each model.
    paces: Paces,
    /// The remaining capabilities, for display.
    capabilities: Capabilities,
    inventory: Inventory,
    /// Incremented when the fields above change, to avoid comparing lists after each input.
    edition: u64,
    load: Load,
    /// The peer's own record, kept to resend after a roster restart.
    own: Option<Introduction>,
}

impl Advertised {
    /// Applies the record that the peer sent about itself. The session authenticates it, so the
    /// signature is not checked.
    pub(crate) fn on_own_record(&mut self, network: NetworkId, own: &Introduction) {
        let record = &own.record.record;
        if record.network != network || record.kind != Kind::CAPABILITIES {
            return;
        }
        let read = record.value.as_deref().map(Capabilities::decode);
        let mut capabilities = match read {
            Some(Ok(capabilities)) => capabilities,
            None => Capabilities::default(),
            Some(Err(_)) => return,
        };
        let llms = std::mem::take(&mut capabilities.llms);
        let inventory = Inventory {
            condition: std::mem::take(&mut capabilities.condition),
            models: llms.iter().map(ModelUse::from).collect(),
        };
        let paces = std::mem::take(&mut capabilities.paces).into_iter();
        let paces = llms.iter().map(|advert| advert.model).zip(paces);
        let paces = Paces::truncated(paces);
        capabilities.addrs = List::new();
        // Saved sessions and the node's status omit these fields.
        (capabilities.relays, capabilities.nostr) = (List::new(), None);
        (capabilities.name, capabilities.title) = Default::default();
        let (models, withheld) = match capabilities.accepting {
            Accepting::Available | Accepting::Limited => (llms, Vec::new()),
            Accepting::Busy => (List::new(), llms.iter().map(|it| it.model).collect()),
        };
        self.own = Some(own.clone());
        let known = (&self.models, &self.withheld, &self.paces);
        let is_shown = capabilities == self.capabilities && inventory == self.inventory;
        if (&models, &withheld, &paces) != known || !is_shown {
            (self.models, self.withheld, self.paces) = (models, withheld, paces);
            (self.capabilities, self.inventory) = (capabilities, inventory);
            self.edition += 1;
        }
    }

    /// Stores the models that the roster found in the peer's records.
    pub(crate) fn on_offers(&mut self, offers: List<ModelAdvert, MODELS_MAX>) {
        if offers != self.offers {
            self.offers = offers;
            self.edition += 1;
        }
    }

    pub(crate) const fn on_load(&mut self, load: Load) {
        self.load = load;
    }

    /// Whether the peer accepts members' jobs, and its load.
    pub(crate) const fn availability(&self) -> (Accepting, Load) {
        (self.capabilities.accepting, self.load)
    }

    pub(crate) const fn own_record(&self) -> Option<&Introduction> {
        self.own.as_ref()
    }

    /// All routable models. The peer's introduction is newer than its records, so records only fill
    /// in what was truncated. Truncation drops hardware first and models last.
    fn serves(&self) -> List<ModelAdvert, MODELS_MAX> {
        let is_cut = self.capabilities.hardware.is_empty() && self.models.len() >= CUT_FROM;
        let detailed = |advert: ModelAdvert| self.with_details(advert);
        if !is_cut {
            return List::truncated(self.models.iter().cloned().filter_map(detailed));
        }
        let is_new = |offer: &&ModelAdvert| {
            let mut known = self.models.iter();
            !known.any(|advert| advert.model == offer.model)
        };
        let offers = self.offers.iter().filter(is_new);
        // Truncation drops a model's lineage before the model itself.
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
        let all = self.models.iter().map(whole).chain(offers.cloned());
        List::truncated(all.filter_map(detailed))
    }

    /// The inventory, with truncated sizes filled in from the models' own records.
    fn inventory(&self) -> Box<Inventory> {
        let mut inventory = self.inventory.clone();
        for model in inventory.models.iter_mut().filter(|it| it.file_bytes == 0) {
            if let Some(offer) = self.offers.iter().find(|it| it.model == model.model) {
                model.memory_bytes = offer.details.memory_bytes;
                model.file_bytes = offer.details.file_bytes;
                model.abilities.tools = offer.details.calls_tools;
            }
        }
        Box::new(inventory)
    }

    /// Restores truncated details and presets from the records. Returns `None` until the model's
    /// preset has arrived, since it would answer incorrectly without its system prompt.
    fn with_details(&self, mut advert: ModelAdvert) -> Option<ModelAdvert> {
        let mut own = std::mem::take(&mut advert.details.preset);
        if !advert.details.are_known()
            && let Some(offer) = self.offers.iter().find(|it| it.model == advert.model)
        {
            advert.details.clone_from(&offer.details);
        }
        if let preset::Advertised::Key(key) = own {
            let mut known = self.offers.iter().filter(|it| it.model == advert.model);
            let found = known.find(|it| it.details.preset.get().is_some_and(|it| it.key() == key));
            own = found?.details.preset.clone();
        }
        advert.details.preset = own;
        Some(advert)
    }
}

/// The user-visible status of the session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Status {
    pub(crate) phase: Phase,
    pub(crate) fresh: bool,
    pub(crate) path: PathInfo,
    pub(crate) streams: usize,
    pub(crate) dropped: u64,
    pub(crate) is_introduced: bool,
}

/// The last reports, and when they were sent.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Report {
    /// The last state sent, without its models, and the models' edition.
    router: Throttle<Option<(PeerState, u64)>>,
    /// The last status, the edition of the shown models, and whether the peer accepts jobs.
    fact: Throttle<Option<(Status, u64, Accepting)>>,
    /// The models reported to the router. Users see only these, because no others are routable.
    shown: List<Label<NAME_BYTES_MAX>, MODELS_MAX>,
    shown_edition: u64,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Throttle<Last> {
    /// The last report; `None` forces a resend.
    what: Last,
    at: Mono,
    due: Option<Mono>,
    /// Holds reports back until this time, after the recipient's mailbox was full.
    hold: Option<Mono>,
}

impl<K: PartialEq> Throttle<Option<K>> {
    /// Whether to report `key` now. Sets a deadline if a change has to wait.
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

impl Report {
    /// Returns `state` with the peer's models filled in, if a router report is due.
    pub(crate) fn for_router(
        &mut self,
        now: Mono,
        mut state: PeerState,
        peer: &Advertised,
        is_active: bool,
    ) -> Option<Box<PeerState>> {
        // Do not send the first report until the session is active.
        if self.router.what.is_none() && !is_active {
            self.router.due = None;
            return None;
        }
        let last = self.router.what.as_ref();
        let urgent = last.is_some_and(|(last, _)| last.contact != state.contact);
        let key = (state.clone(), peer.edition);
        if !self.router.is_due(now, key, urgent, REPORT_PAUSE) {
            return None;
        }
        (state.models, state.paces) = (peer.serves(), peer.paces.clone());
        state.withheld.clone_from(&peer.withheld);
        // Hide models on their first load: requests for them are only told to retry.
        let is_ready = |model: &&ModelAdvert| !model.compute.is_coming();
        let ready = state.models.iter().filter(is_ready);
        self.shown = List::truncated(ready.map(|model| model.name.clone()));
        self.shown_edition = peer.edition;
        Some(Box::new(state))
    }

    /// Returns a fact for the observer, if one is due.
    pub(crate) fn fact(&mut self, now: Mono, of: Status, peer: &Advertised) -> Option<PeerFact> {
        let accepting = peer.capabilities.accepting.under(peer.load);
        let urgent = self.fact.what.is_some_and(|(last, edition, _)| {
            (last.phase, last.fresh, edition) != (of.phase, of.fresh, self.shown_edition)
                || last.is_introduced != of.is_introduced
        });
        let key = (of, self.shown_edition, accepting);
        let is_due = self.fact.is_due(now, key, urgent, FACT_PAUSE);
        is_due.then(|| PeerFact {
            phase: Label::truncated(of.phase.name()),
            fresh: of.fresh,
            path: of.path,
            models: self.shown.clone(),
            capabilities: Box::new(peer.capabilities.clone()),
            accepting,
            streams: u32::try_from(of.streams).unwrap_or(u32::MAX),
            dropped: of.dropped,
            inventory: peer.inventory(),
            is_introduced: of.is_introduced,
        })
    }

    /// Forces a new report to the router, no earlier than `hold` if given.
    pub(crate) fn resync_router(&mut self, hold: Option<Mono>) {
        self.router.what = None;
        self.router.hold = hold.or(self.router.hold);
    }

    pub(crate) const fn resync_observer(&mut self) {
        self.fact.what = None;
    }

    pub(crate) fn deadline(&self) -> Option<Deadline> {
        Deadline::earliest([
            Deadline::at(self.router.due, "tell the router"),
            Deadline::at(self.fact.due, "tell the observer"),
        ])
    }
}

/// An introduction with fewer models than this is never truncated.
const CUT_FROM: usize = 5;
/// The minimum interval between router reports. Routing works on a scale of tenths of a second.
const REPORT_PAUSE: Micros = Micros::from_millis(100);
/// The minimum interval between facts that differ only in figures, which are for display.
const FACT_PAUSE: Micros = Micros::from_secs(1);
