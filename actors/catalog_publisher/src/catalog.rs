//! This node's catalogue and its encoding as records.

use bytes::Bytes;
use messages::catalog_publisher::{Machine, Seed};
use messages::gossip_store::Fact;
use messages::lan::{Card, Cards};
use messages::limits::{ADDRS_MAX, MODELS_MAX, NAME_BYTES_MAX, RELAYS_MAX};
use messages::ports::nostr::{Lent, ServedModels};
use messages::preset::Advertised;
use messages::wire::Load;
use messages::{
    Accepting, Capabilities, Condition, DeviceId, Hold, Kind, Label, Lineage, List, ModelAdvert,
    ModelId, Name, NostrKey, Pace, Paces, RecordClass, Relay, Stamp, Title,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

/// The models of one device.
type Models = List<ModelAdvert, MODELS_MAX>;
/// This node's listen addresses, relays and Nostr key.
type Endpoints = (
    List<SocketAddr, ADDRS_MAX>,
    List<Relay, RELAYS_MAX>,
    Option<NostrKey>,
);

/// State reported by other actors during this incarnation.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Catalog {
    machine: Machine,
    /// `None` until the device has reported.
    devices: BTreeMap<DeviceId, Option<Models>>,
    loads: BTreeMap<DeviceId, Load>,
    paces: BTreeMap<DeviceId, Paces>,
    accepting: Option<Accepting>,
    reached: Option<Endpoints>,
    names: (Name, Title),
    /// Whether the lender has reported `hold`.
    knows_hold: bool,
    /// The reason lending is suspended, which overrides this network's setting.
    hold: Option<Hold>,
    has_left: bool,
    /// Maximum concurrent requests from members.
    at_once: Option<u32>,
    cards: Cards,
}

impl Catalog {
    pub(crate) fn new(seed: &Seed) -> Self {
        Self {
            machine: seed.machine.clone(),
            devices: seed.devices.iter().map(|device| (*device, None)).collect(),
            loads: BTreeMap::new(),
            paces: BTreeMap::new(),
            accepting: None,
            reached: None,
            names: Default::default(),
            knows_hold: false,
            hold: None,
            has_left: false,
            at_once: None,
            cards: List::new(),
        }
    }

    /// Whether every device, the gossip store, the roster and the lender have reported.
    pub(crate) fn is_complete(&self) -> bool {
        let devices = self.devices.values().all(Option::is_some);
        devices && self.accepting.is_some() && self.reached.is_some() && self.knows_hold
    }

    pub(crate) fn devices(&self) -> impl Iterator<Item = DeviceId> {
        self.devices.keys().copied()
    }

    /// Sets a device's models. Returns whether they changed.
    pub(crate) fn set_models(&mut self, device: DeviceId, models: Models) -> bool {
        let Some(known) = self.devices.get_mut(&device) else {
            return false;
        };
        known.replace(models.clone()) != Some(models)
    }

    /// Sets a device's load. Returns whether it changed.
    pub(crate) fn set_load(&mut self, device: DeviceId, load: Load) -> bool {
        self.devices.contains_key(&device) && self.loads.insert(device, load) != Some(load)
    }

    /// Sets a device's measured speeds. Returns whether they changed.
    pub(crate) fn set_paces(&mut self, device: DeviceId, paces: Paces) -> bool {
        let is_known = self.devices.contains_key(&device);
        is_known && self.paces.insert(device, paces.clone()) != Some(paces)
    }

    /// A model's speed on its slowest device, since a peer's job may run on any of them.
    fn pace_of(&self, model: ModelId) -> Pace {
        let all = self.paces.values().flat_map(|paces| paces.iter());
        let its = all.filter(|(of, _)| *of == model).map(|(_, pace)| *pace);
        its.max_by_key(|pace| pace.answer).unwrap_or_default()
    }

    pub(crate) fn set_accepting(&mut self, accepting: Accepting) -> bool {
        self.accepting.replace(accepting) != Some(accepting)
    }

    pub(crate) fn set_held(&mut self, hold: Option<Hold>, at_once: Option<u32>) -> bool {
        let is_new = !self.knows_hold || (self.hold, self.at_once) != (hold, at_once);
        (self.knows_hold, self.hold, self.at_once) = (true, hold, at_once);
        is_new
    }

    pub(crate) fn set_cards(&mut self, cards: Cards) -> bool {
        std::mem::replace(&mut self.cards, cards) != self.cards
    }

    /// Withdraws the MAC addresses so members cannot wake this computer. Returns whether any were
    /// set.
    pub(crate) fn withdraw_macs(&mut self) -> bool {
        self.set_cards(Card::without_macs(&self.cards))
    }

    pub(crate) const fn depart(&mut self) {
        self.has_left = true;
    }

    pub(crate) fn set_names(&mut self, names: (Name, Title)) -> bool {
        std::mem::replace(&mut self.names, names) != self.names
    }

    /// Whether members may use this node now, or `None` until the owner's setting is known.
    fn accepting(&self) -> Option<Accepting> {
        let held = self.hold.map(|_| Accepting::Busy);
        held.or(self.accepting)
    }

    pub(crate) fn set_reached(&mut self, reached: Endpoints) -> bool {
        self.reached.replace(reached.clone()) != Some(reached)
    }

    /// The model-to-device mapping and the owner's sharing setting. `None` until the setting is
    /// known, since it may forbid sharing.
    pub(crate) fn serves(&self) -> Option<(Vec<(ModelId, DeviceId)>, Accepting)> {
        let served = self.devices.iter().flat_map(|(device, models)| {
            let models = models.iter().flatten();
            models.map(move |model| (model.model, *device))
        });
        // A model may have several names.
        let mut known = BTreeSet::new();
        let served = served.filter(|served| known.insert(*served)).collect();
        Some((served, self.accepting()?))
    }

    /// Per-device loads. The group's device counts only while it has a model.
    fn loads(&self) -> impl Iterator<Item = &Load> {
        let models = self.devices.get(&DeviceId::GROUP).and_then(Option::as_ref);
        let has_group = models.is_some_and(|models| !models.is_empty());
        let loads = (self.loads.iter()).filter(move |(id, _)| has_group || **id != DeviceId::GROUP);
        loads.map(|(_, load)| load)
    }

    /// The total load of all devices.
    pub(crate) fn load(&self) -> Load {
        self.loads().fold(Load::default(), |sum, load| Load {
            active: sum.active.saturating_add(load.active),
            queued: sum.queued.saturating_add(load.queued),
            slots: sum.slots.saturating_add(load.slots),
            queue_max: sum.queue_max.saturating_add(load.queue_max),
        })
    }

    fn capabilities(&self) -> Capabilities {
        let mut llms: Vec<ModelAdvert> = Vec::new();
        for model in self.devices.values().flatten().flatten() {
            let is_known =
                |known: &&mut ModelAdvert| (known.model, &known.name) == (model.model, &model.name);
            match llms.iter_mut().find(is_known) {
                // A peer's job may run on any device that serves the model.
                Some(known) => known.context = known.context.min(model.context),
                None => llms.push(model.clone()),
            }
        }
        let text = || List::truncated([Label::truncated("text")]);
        let paces: Vec<Pace> = llms.iter().map(|it| self.pace_of(it.model)).collect();
        let is_measured = paces.iter().any(|pace| *pace != Pace::default());
        let (addrs, relays, nostr) = self.reached.clone().unwrap_or_default();
        let mut inputs = vec!["text"];
        for input in llms.iter().flat_map(|model| model.lineage.inputs()) {
            inputs.extend((!inputs.contains(input)).then_some(*input));
        }
        let hearing = llms.iter().filter(|model| model.lineage.hears());
        let is_open = self.accepting.is_some_and(|it| it != Accepting::Busy);
        let idle_in_sleep = (is_open && self.hold == Some(Hold::InUse))
            .then(|| Label::truncated(messages::waker::IDLE_IN_SLEEP));
        Capabilities {
            asr: List::truncated(hearing.map(|model| model.name.clone())),
            diarize: llms.iter().any(|model| model.lineage.diarizes),
            llms: List::truncated(llms),
            inputs: List::truncated(inputs.into_iter().map(Label::truncated)),
            outputs: text(),
            accepting: self.accepting().unwrap_or(Accepting::Busy),
            name: self.names.0.clone(),
            title: self.names.1.clone(),
            condition: Condition {
                hold: self.hold,
                ram_mb: self.machine.ram_mb,
                vram_mb: self.machine.vram_mb,
                has_left: self.has_left,
                at_once: self.at_once,
            },
            cards: self.cards.clone(),
            hardware: self.machine.hardware.clone(),
            features: List::truncated(self.machine.features.iter().cloned().chain(idle_in_sleep)),
            app_version: self.machine.app_version.clone(),
            addrs,
            relays,
            nostr,
            paces: List::truncated(paces.into_iter().filter(|_| is_measured)),
        }
    }

    /// The listing for Nostr clients, or `None` if the network has no Nostr relay.
    pub(crate) fn for_programs(&self) -> Option<(ServedModels, Lent)> {
        let (_, _, key) = self.reached.as_ref()?;
        let all = key.map(|_| self.capabilities())?;
        let is_usable = all.accepting != Accepting::Busy;
        let usable = all.llms.into_iter().filter(|_| is_usable);
        let names = usable.map(|model| (model.name, model.context));
        let at_once = |load: &Load| match all.accepting {
            Accepting::Available => load.slots,
            Accepting::Limited => load.slots.min(1),
            Accepting::Busy => 0,
        };
        let lent = Lent {
            name: all.name,
            at_once: self
                .at_once
                .unwrap_or(u32::MAX)
                .min(self.loads().map(at_once).sum()),
            ram_mb: self.machine.ram_mb,
            vram_mb: self.machine.vram_mb,
        };
        Some((List::truncated(names), lent))
    }

    /// The records gossiped to all members. Each model gets its own, so any number of models fits.
    pub(crate) fn offer(&self) -> Vec<Fact> {
        let all = self.capabilities();
        if all.llms.is_empty() || all.accepting == Accepting::Busy {
            return Vec::new();
        }
        let mut names: BTreeMap<ModelId, Vec<ModelAdvert>> = BTreeMap::new();
        let presets = all.llms.iter().filter_map(|it| it.details.preset.get());
        let presets = BTreeMap::from_iter(presets.flat_map(|it| it.parts()));
        let presets = (presets.into_iter()).map(|(id, part)| public(Kind::PRESET, id, part));
        for model in with_short_presets(all.llms, 0) {
            names.entry(model.model).or_default().push(model);
        }
        let models = names.into_iter().filter_map(|(model, names)| {
            let id = Label::truncated(&model.to_string());
            // If a model's names do not all fit in one record, publish the first ones.
            (1..=names.len()).rev().find_map(|count| {
                // All names share the same details.
                let named = names.iter().take(count).enumerate();
                let named = named.map(|(index, model)| ModelAdvert {
                    details: if index == 0 {
                        model.details.clone()
                    } else {
                        Box::new(model.details.only_preset())
                    },
                    ..model.clone()
                });
                let alone = Capabilities {
                    llms: List::truncated(named),
                    ..Capabilities::default()
                };
                fact(Kind::MODEL, id.clone(), &alone)
            })
        });
        let reached = Capabilities {
            addrs: all.addrs,
            ..Capabilities::default()
        };
        let reached = fact(Kind::ADDRESSES, Label::default(), &reached);
        presets.chain(models).chain(reached).collect()
    }

    /// Encodes this node's own record, which introduces it to its neighbours. Drops fields until it
    /// fits, in this order: model details, presets (keeping their keys), speeds, hardware entries
    /// from the last, features, speech model names, families and modes, and finally models, which
    /// also have their own records.
    pub(crate) fn own(&self) -> Bytes {
        let mut all = self.capabilities();
        all.llms = with_short_presets(all.llms, INLINE_PRESET_BYTES_MAX);
        loop {
            if let Ok(value) = all.encode() {
                return value;
            }
            if all.llms.iter().any(|model| model.details.are_known()) {
                let brief = all.llms.into_iter().map(|model| ModelAdvert {
                    details: Box::new(model.details.only_preset()),
                    ..model
                });
                all.llms = List::truncated(brief);
                continue;
            }
            let is_inline = |it: &ModelAdvert| matches!(it.details.preset, Advertised::Whole(_));
            if all.llms.iter().any(is_inline) {
                all.llms = with_short_presets(all.llms, 0);
                continue;
            }
            if !std::mem::take(&mut all.paces).is_empty() {
                continue;
            }
            let mut hardware = all.hardware.into_vec();
            let had_some = hardware.pop().is_some();
            all.hardware = List::truncated(hardware);
            if had_some || !std::mem::take(&mut all.features).is_empty() {
                continue;
            }
            if !std::mem::take(&mut all.asr).is_empty() {
                continue;
            }
            if all
                .llms
                .iter()
                .any(|model| model.lineage != Lineage::default())
            {
                let plain = all.llms.into_iter().map(|model| ModelAdvert {
                    lineage: Lineage::default(),
                    ..model
                });
                all.llms = List::truncated(plain);
                continue;
            }
            let mut llms = all.llms.into_vec();
            kernel::sometimes!(true, "publisher: a node's own record is too large");
            if llms.pop().is_none() {
                (all.addrs, all.cards) = Default::default();
            }
            all.llms = List::truncated(llms);
        }
    }
}

/// Replaces presets larger than `bytes_max` with their keys.
fn with_short_presets(models: Models, bytes_max: usize) -> Models {
    let mut models = models.into_vec();
    (models.iter_mut()).for_each(|it| it.details.preset.shorten(bytes_max));
    List::truncated(models)
}

fn fact(kind: Kind, id: Label<NAME_BYTES_MAX>, value: &Capabilities) -> Option<Fact> {
    Some(public(kind, id, value.encode().ok()?))
}

const fn public(kind: Kind, id: Label<NAME_BYTES_MAX>, value: Bytes) -> Fact {
    Fact {
        class: RecordClass::Public,
        kind,
        id,
        value: Some(value),
        after: Stamp(0),
        expects: None,
    }
}

/// Fits sampling values and a few stop strings, so neighbours need not wait for other records.
const INLINE_PRESET_BYTES_MAX: usize = 128;
