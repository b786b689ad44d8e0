//! The capabilities record that each member publishes.

use super::fields::{Field, decode_fields, encode_fields, field, value};
use super::{Condition, Lineage, ModelDetails, RecordError, SplitDetails};
use crate::bounded::{Label, List};
use crate::limits::{
    ADDRS_MAX, CAPABILITIES_BYTES_MAX, FEATURES_MAX, HARDWARE_MAX, MODELS_MAX, NAME_BYTES_MAX,
    RELAYS_MAX,
};
use crate::preset::Advertised;
use crate::wire::latest::Load;
use crate::{Compute, ModelId, Name, NostrKey, Pace, Relay, Wall};
use bytes::Bytes;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::str::FromStr;

/// One model that a node serves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ModelAdvert {
    pub model: ModelId,
    /// The display name.
    pub name: Label<NAME_BYTES_MAX>,
    /// Identifies providers with identical output, or marks the model as loaded on demand.
    pub compute: Compute,
    /// The context length in tokens.
    pub context: u32,
    /// The model's family (`qwen2.5`) and purpose (`instruct`).
    pub lineage: Lineage,
    /// Metadata for model listings. Encoded as a separate record field, and omitted from the node
    /// status.
    #[serde(with = "super::whole")]
    pub details: Box<ModelDetails>,
}

/// Whether a node accepts jobs from other members.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Accepting {
    /// Accepts jobs up to its capacity.
    #[default]
    Available,
    /// Accepts one job per device, with no queueing.
    Limited,
    /// Accepts no jobs.
    Busy,
}

impl Accepting {
    /// Returns the stricter of the owner's setting and the state that `load` implies.
    #[must_use]
    pub fn under(self, load: Load) -> Self {
        let places = u64::from(load.slots) + u64::from(load.queue_max);
        let jobs = u64::from(load.active) + u64::from(load.queued);
        let measured = match load.slots {
            // The load is unknown.
            0 => Self::Available,
            _ if jobs >= places => Self::Busy,
            slots if jobs >= u64::from(slots) => Self::Limited,
            _ => Self::Available,
        };
        self.max(measured)
    }

    /// The user-facing name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Available => "available",
            Self::Limited => "limited",
            Self::Busy => "busy",
        }
    }
}

impl FromStr for Accepting {
    type Err = BadAccepting;

    fn from_str(text: &str) -> Result<Self, BadAccepting> {
        let all = [Self::Available, Self::Limited, Self::Busy];
        let named = all.into_iter().find(|it| it.name() == text);
        named.ok_or(BadAccepting)
    }
}

/// The string is not a variant of [`Accepting`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("use available, limited or busy")]
pub struct BadAccepting;

/// Network-wide settings chosen by the owners.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Title {
    /// The network's name.
    pub name: Name,
    /// When an owner last changed the settings, or 0 if never.
    pub chosen: Wall,
    /// Whether members invited by an owner are barred from inviting others.
    pub owners_invite_alone: bool,
}

/// A member's advertised capabilities. Fields are encoded separately, so a malformed field falls
/// back to its default without affecting the others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Capabilities {
    /// Language models.
    #[serde(with = "super::brief")]
    pub llms: List<ModelAdvert, MODELS_MAX>,
    /// Speech recognisers, by name.
    pub asr: List<Label<NAME_BYTES_MAX>, MODELS_MAX>,
    /// Whether the node supports speaker diarization.
    pub diarize: bool,
    /// CPU, memory and GPUs, one line each.
    pub hardware: List<Label<NAME_BYTES_MAX>, HARDWARE_MAX>,
    /// Supported input modalities (`text`, …).
    pub inputs: List<Label<NAME_BYTES_MAX>, 16>,
    /// Supported output modalities.
    pub outputs: List<Label<NAME_BYTES_MAX>, 16>,
    /// The owner's setting. The current load is sent to neighbours, not stored in records.
    pub accepting: Accepting,
    /// The software version.
    pub app_version: Label<NAME_BYTES_MAX>,
    /// Optional features beyond the base protocol version.
    pub features: List<Label<NAME_BYTES_MAX>, FEATURES_MAX>,
    /// The node's listen addresses.
    pub addrs: List<SocketAddr, ADDRS_MAX>,
    /// Relays for members that cannot connect directly. This and all later fields are omitted from
    /// the node status, to stay compatible with the first release.
    #[serde(skip)]
    pub relays: List<Relay, RELAYS_MAX>,
    /// The node's key for calls through Nostr relays, if the network has any.
    #[serde(skip)]
    pub nostr: Option<NostrKey>,
    /// The measured speed of each language model, in the same order. Empty if none is measured.
    #[serde(skip)]
    pub paces: List<Pace, MODELS_MAX>,
    /// The computer's name.
    #[serde(skip)]
    pub name: Name,
    /// The network's name, published by members who may invite.
    #[serde(skip)]
    pub title: Title,
    /// The computer's state and memory size.
    #[serde(skip)]
    pub condition: Condition,
    /// Network interfaces through which members can wake this node or ask it to wake others.
    #[serde(skip)]
    pub cards: crate::lan::Cards,
}

/// The wire format of a loaded model. The lineage is a separate field that older releases lack.
type PlainAdvert = (ModelId, Label<NAME_BYTES_MAX>, Compute, u32);
/// A model that is loaded on demand. The earliest releases would treat it as ready, so it goes in a
/// field that they ignore.
type RestingAdvert = (ModelId, Label<NAME_BYTES_MAX>, u32, Lineage);

impl Capabilities {
    /// Encodes the record value.
    ///
    /// # Errors
    /// [`RecordError::TooLarge`] if the encoded fields exceed [`CAPABILITIES_BYTES_MAX`].
    pub fn encode(&self) -> Result<Bytes, RecordError> {
        let models = self.llms.iter();
        let (loaded, resting): (Vec<&ModelAdvert>, Vec<_>) =
            models.partition(|model| model.compute.is_loaded());
        // Released nodes compare modes, so vision and diarization use separate fields.
        let kin = |model: &&ModelAdvert| model.lineage.clone().seeing(false).diarizing(false);
        let lineage: Vec<Lineage> = loaded.iter().map(kin).collect();
        let sees = loaded.iter().chain(&resting).map(|of| of.lineage.sees);
        let sees: Vec<bool> = sees.collect();
        let plain = |of: &&ModelAdvert| (of.model, of.name.clone(), of.compute, of.context);
        let llms: Vec<PlainAdvert> = loaded.iter().map(plain).collect();
        let mut fields = vec![
            field(1, &llms),
            field(2, &self.asr),
            field(3, &self.diarize),
            field(4, &self.hardware),
            field(5, &self.inputs),
            field(6, &self.outputs),
            field(7, &self.accepting),
            field(8, &self.app_version),
            field(9, &self.features),
            field(10, &self.addrs),
        ];
        if lineage.iter().any(|it| *it != Lineage::default()) {
            fields.push(field(11, &lineage));
        }
        // Released nodes would mistake a STUN server for a relay.
        let (stun, relays): (Vec<&Relay>, Vec<_>) = self.relays.iter().partition(|it| it.is_stun());
        fields.extend((!relays.is_empty()).then(|| field(12, &relays)));
        if self.nostr.is_some() {
            fields.push(field(13, &self.nostr));
        }
        let (coming, percents): (Vec<ModelId>, Vec<u8>) = resting
            .iter()
            .filter_map(|of| Some((of.model, of.compute.percent_read()?)))
            .unzip();
        if !resting.is_empty() {
            let plain = |of: &&ModelAdvert| (of.model, of.name.clone(), of.context, kin(of));
            let resting: Vec<RestingAdvert> = resting.iter().map(plain).collect();
            fields.push(field(14, &resting));
        }
        if !self.paces.is_empty() && self.paces.len() == self.llms.len() {
            // Match the decoded order, where unloaded models come last.
            let paces = self.llms.iter().zip(self.paces.iter());
            let (mut loaded, resting): (Vec<_>, Vec<_>) =
                paces.partition(|(model, _)| model.compute.is_loaded());
            loaded.extend(resting);
            let paces: Vec<&Pace> = loaded.into_iter().map(|(_, pace)| pace).collect();
            fields.push(field(15, &paces));
        }
        if !coming.is_empty() {
            fields.push(field(16, &coming));
            fields.push(field(17, &percents));
        }
        fields.extend((!self.name.is_empty()).then(|| field(18, &self.name)));
        fields.extend((!self.title.name.is_empty()).then(|| field(19, &self.title)));
        fields.extend(sees.contains(&true).then(|| field(20, &sees)));
        let details = loaded.iter().chain(&resting).map(|of| &*of.details);
        let details: Vec<&ModelDetails> = details.collect();
        let has_details = details.iter().any(|it| it.are_known());
        fields.extend(has_details.then(|| field(21, &details)));
        fields.extend(self.later_fields(&details, &stun));
        encode_fields(&fields, CAPABILITIES_BYTES_MAX)
    }

    /// Encodes fields 22 and up. `details` follow the model order of fields 1 and 14.
    fn later_fields(&self, details: &[&ModelDetails], stun: &[&Relay]) -> Vec<Field> {
        let mut fields = Vec::new();
        let tools = Vec::from_iter(details.iter().map(|it| it.calls_tools));
        let splits = self.llms.iter().map(|of| (of.model, &of.details.split));
        let splits = Vec::from_iter(splits.filter(|(_, it)| **it != SplitDetails::default()));
        fields.extend((!splits.is_empty()).then(|| field(22, &splits)));
        fields.extend((self.condition != Condition::default()).then(|| field(23, &self.condition)));
        fields.extend(tools.contains(&true).then(|| field(24, &tools)));
        let diarizing = self.llms.iter().filter(|of| of.lineage.diarizes);
        let diarizing = Vec::from_iter(diarizing.map(|of| of.model));
        fields.extend((!diarizing.is_empty()).then(|| field(25, &diarizing)));
        let presets = Vec::from_iter(details.iter().map(|it| &it.preset));
        let has_presets = presets.iter().any(|it| **it != Advertised::None);
        fields.extend(has_presets.then(|| field(26, &presets)));
        fields.extend((!self.cards.is_empty()).then(|| field(27, &self.cards)));
        fields.extend((!stun.is_empty()).then(|| field(28, &stun)));
        fields.extend(self.condition.at_once.map(|most| field(29, &Some(most))));
        let forwarded = Vec::from_iter(details.iter().map(|it| it.is_forwarded));
        fields.extend(forwarded.contains(&true).then(|| field(30, &forwarded)));
        fields
    }

    /// Decodes a record value. Missing or malformed fields keep their defaults, and unknown fields
    /// are skipped.
    pub fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let mut read = Self::default();
        let mut models = ModelFields::default();
        let (mut stun, mut at_once) = (List::<Relay, RELAYS_MAX>::new(), None);
        for Field { tag, body } in &decode_fields(bytes, CAPABILITIES_BYTES_MAX)? {
            match tag {
                1 => models.llms = value(body),
                2 => read.asr = value(body),
                3 => read.diarize = value(body),
                4 => read.hardware = value(body),
                5 => read.inputs = value(body),
                6 => read.outputs = value(body),
                7 => read.accepting = value(body),
                8 => read.app_version = value(body),
                9 => read.features = value(body),
                10 => read.addrs = value(body),
                11 => models.lineage = value(body),
                12 => read.relays = value(body),
                13 => read.nostr = value(body),
                14 => models.resting = value(body),
                15 => read.paces = value(body),
                16 => models.coming = value(body),
                17 => models.percents = value(body),
                18 => read.name = value(body),
                19 => read.title = value(body),
                20 => models.sees = value(body),
                21 => models.details = value(body),
                22 => models.splits = value(body),
                23 => read.condition = value(body),
                24 => models.tools = value(body),
                25 => models.diarizing = value(body),
                26 => models.presets = value(body),
                27 => read.cards = value(body),
                28 => stun = value(body),
                29 => at_once = value(body),
                30 => models.forwarded = value(body),
                _ => {}
            }
        }
        read.relays = List::truncated(read.relays.into_iter().chain(stun));
        read.condition.at_once = at_once;
        read.llms = List::truncated(models.adverts());
        if read.paces.len() != read.llms.len() {
            // The paces do not match the model list.
            read.paces = List::new();
        }
        Ok(read)
    }
}

/// The fields of a record that describe its models.
#[derive(Default)]
struct ModelFields {
    llms: List<PlainAdvert, MODELS_MAX>,
    lineage: List<Lineage, MODELS_MAX>,
    resting: List<RestingAdvert, MODELS_MAX>,
    coming: List<ModelId, MODELS_MAX>,
    percents: List<u8, MODELS_MAX>,
    sees: List<bool, MODELS_MAX>,
    tools: List<bool, MODELS_MAX>,
    diarizing: List<ModelId, MODELS_MAX>,
    details: List<ModelDetails, MODELS_MAX>,
    splits: List<(ModelId, SplitDetails), MODELS_MAX>,
    presets: List<Advertised, MODELS_MAX>,
    forwarded: List<bool, MODELS_MAX>,
}

impl ModelFields {
    fn adverts(self) -> Vec<ModelAdvert> {
        let Self {
            llms,
            mut lineage,
            resting,
            coming,
            percents,
            sees,
            tools,
            diarizing,
            details,
            splits,
            presets,
            forwarded,
        } = self;
        if lineage.len() != llms.len() {
            // The lineages do not match the model list.
            lineage = List::new();
        }
        let mut lineage = lineage.into_iter();
        let whole = |(model, name, compute, context)| ModelAdvert {
            model,
            name,
            compute,
            context,
            lineage: lineage.next().unwrap_or_default(),
            details: Box::default(),
        };
        let resting = resting.into_iter();
        let resting = resting.map(|(model, name, context, lineage)| ModelAdvert {
            model,
            name,
            compute: match coming.iter().position(|id| *id == model) {
                Some(at) => Compute::coming(percents.get(at).copied().unwrap_or_default()),
                None => Compute::NOT_LOADED,
            },
            context,
            lineage,
            details: Box::default(),
        });
        let mut all: Vec<ModelAdvert> = llms.into_iter().map(whole).chain(resting).collect();
        if sees.len() == all.len() {
            (all.iter_mut().zip(sees)).for_each(|(model, sees)| model.lineage.sees = sees);
        }
        if details.len() == all.len() {
            (all.iter_mut().zip(details)).for_each(|(model, details)| *model.details = details);
        }
        if tools.len() == all.len() {
            (all.iter_mut().zip(tools)).for_each(|(model, it)| model.details.calls_tools = it);
        }
        if presets.len() == all.len() {
            (all.iter_mut().zip(presets)).for_each(|(model, it)| model.details.preset = it);
        }
        if forwarded.len() == all.len() {
            (all.iter_mut().zip(forwarded)).for_each(|(model, it)| model.details.is_forwarded = it);
        }
        for model in &mut all {
            model.lineage.diarizes = diarizing.contains(&model.model);
        }
        for (id, split) in splits {
            let its = all.iter_mut().filter(|model| model.model == id);
            its.for_each(|model| model.details.split.clone_from(&split));
        }
        all
    }
}
