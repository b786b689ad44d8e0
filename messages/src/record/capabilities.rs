//! The capabilities record that each member publishes.

use super::fields::{Field, decode_fields, encode_fields, field, value};
use super::{Condition, Lineage, ModelDetails, RecordError};
use crate::bounded::{Label, List};
use crate::limits::{
    ADDRS_MAX, CAPABILITIES_BYTES_MAX, FEATURES_MAX, HARDWARE_MAX, MODELS_MAX, NAME_BYTES_MAX,
    RELAYS_MAX,
};
use crate::wire::{Load, files, read_body};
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
    /// Metadata for model listings. Omitted from the node status.
    pub details: Box<ModelDetails>,
    /// Decides which networks are offered it. It never leaves its provider.
    pub placed_for: crate::placer::PlacedFor,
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
    /// the node status.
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

/// A model in a record, which holds few of them and so omits what is unset.
#[derive(Serialize, Deserialize)]
struct Listed {
    model: ModelId,
    name: Label<NAME_BYTES_MAX>,
    compute: Option<Compute>,
    context: u32,
    lineage: Lineage,
    details: Option<Box<ModelDetails>>,
    pace: Option<Pace>,
}

impl Listed {
    fn new(advert: ModelAdvert, pace: Option<Pace>) -> Self {
        Self {
            model: advert.model,
            name: advert.name,
            compute: Some(advert.compute).filter(|it| *it != Compute::NOT_LOADED),
            context: advert.context,
            lineage: advert.lineage,
            details: Some(advert.details).filter(|it| **it != ModelDetails::default()),
            pace,
        }
    }

    fn into_advert(self) -> ModelAdvert {
        ModelAdvert {
            model: self.model,
            name: self.name,
            compute: self.compute.unwrap_or(Compute::NOT_LOADED),
            context: self.context,
            lineage: self.lineage,
            details: self.details.unwrap_or_default(),
            placed_for: crate::placer::PlacedFor::default(),
        }
    }
}

impl Capabilities {
    /// Encodes the record value.
    ///
    /// # Errors
    /// [`RecordError::TooLarge`] if the encoded fields exceed [`CAPABILITIES_BYTES_MAX`].
    pub fn encode(&self) -> Result<Bytes, RecordError> {
        let has_paces = self.paces.len() == self.llms.len();
        // Each model is a frame's body, so that it can gain fields.
        let models = self.llms.iter().enumerate().map(|(at, it)| {
            let pace = has_paces.then(|| self.paces[at]);
            Bytes::from(files::encode(&Listed::new(it.clone(), pace)))
        });
        let (stun, relays): (Vec<&Relay>, Vec<_>) = self.relays.iter().partition(|it| it.is_stun());
        let mut fields = vec![
            field(2, &self.asr),
            field(3, &self.diarize),
            field(4, &self.hardware),
            field(5, &self.inputs),
            field(6, &self.outputs),
            field(7, &self.accepting),
            field(8, &self.app_version),
            field(9, &self.features),
            field(10, &self.addrs),
            field(12, &relays),
            field(13, &self.nostr),
            field(18, &self.name),
            field(19, &self.title),
            field(23, &self.condition),
            field(27, &self.cards),
            field(28, &stun),
            field(29, &self.condition.at_once),
            field(31, &Vec::from_iter(models)),
        ];
        // Zeros encode only the default of each of these types.
        fields.retain(|it| it.body.iter().any(|byte| *byte != 0));
        encode_fields(&fields, CAPABILITIES_BYTES_MAX)
    }

    /// Decodes a record value. Missing or malformed fields keep their defaults, and unknown fields
    /// and malformed models are skipped.
    pub fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let (mut read, mut models) = (Self::default(), List::<Bytes, MODELS_MAX>::new());
        let (mut stun, mut at_once) = (List::<Relay, RELAYS_MAX>::new(), None);
        // Stored records may have any tag below 31, so the missing ones are not reused.
        for Field { tag, body } in &decode_fields(bytes, CAPABILITIES_BYTES_MAX)? {
            match tag {
                2 => read.asr = value(body),
                3 => read.diarize = value(body),
                4 => read.hardware = value(body),
                5 => read.inputs = value(body),
                6 => read.outputs = value(body),
                7 => read.accepting = value(body),
                8 => read.app_version = value(body),
                9 => read.features = value(body),
                10 => read.addrs = value(body),
                12 => read.relays = value(body),
                13 => read.nostr = value(body),
                18 => read.name = value(body),
                19 => read.title = value(body),
                23 => read.condition = value(body),
                27 => read.cards = value(body),
                28 => stun = value(body),
                29 => at_once = value(body),
                31 => models = value(body),
                _ => {}
            }
        }
        read.relays = List::truncated(read.relays.into_iter().chain(stun));
        read.condition.at_once = at_once;
        let models: Vec<Listed> = models.iter().filter_map(|it| read_body(it)).collect();
        let paces: Option<Vec<Pace>> = models.iter().map(|it| it.pace).collect();
        read.paces = List::truncated(paces.unwrap_or_default());
        read.llms = List::truncated(models.into_iter().map(Listed::into_advert));
        Ok(read)
    }
}
