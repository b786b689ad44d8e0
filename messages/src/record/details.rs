//! What clients list about a model, and its defaults for their requests.

pub(super) mod codec;

use crate::NodeId;
use crate::bounded::{Label, List};
use crate::limits::{LINEAGE_BYTES_MAX, REASON_BYTES_MAX};
use crate::preset::Advertised;
use crate::splitter::HELPERS_MAX;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Facts about a model at one provider. A zero or an empty text is unknown.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ModelDetails {
    /// The size of its files.
    pub file_bytes: u64,
    /// When its file was last changed, in seconds since 1970.
    pub modified_secs: u64,
    /// As llama.cpp names it: `qwen3`.
    pub architecture: Label<LINEAGE_BYTES_MAX>,
    /// The type of most of its weights: `Q4_K_M`.
    pub quantization: Label<LINEAGE_BYTES_MAX>,
    /// The number of its weights.
    pub parameters: u64,
    /// The length of its vectors.
    pub embedding_length: u32,
    /// Whether it has the tokens to complete code in the middle.
    pub infills: bool,
    /// The memory of its weights and its context, while it is loaded.
    pub memory_bytes: u64,
    /// The part of that memory that is on GPUs.
    pub gpu_bytes: u64,
    /// How long it stays loaded after a request; nothing if it stays for good.
    pub idle_secs: Option<u32>,
    /// When the server behind the provider unloads it, in seconds since 1970.
    pub unloads_secs: u64,
    /// Whether that server has to load it first. Such a model is advertised as loaded all the same.
    pub is_on_disk: bool,
    /// Records have it in a field of its own.
    #[serde(skip)]
    pub split: SplitDetails,
    /// Whether its chat template describes tools. Records have it in a field of its own.
    #[serde(skip)]
    pub calls_tools: bool,
    /// Its defaults under this name. Records have it in a field of its own.
    #[serde(skip)]
    pub preset: Advertised,
    /// Whether requests go on to an upstream server that is not known to be its owner's. Records
    /// have it in a field of its own.
    #[serde(skip)]
    pub is_forwarded: bool,
}

/// What a model can do besides continuing text.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Abilities {
    /// It reads pictures.
    pub pictures: bool,
    /// It was trained to call tools.
    pub tools: bool,
    /// It turns speech into text.
    pub speech: bool,
    /// It turns text into vectors.
    pub vectors: bool,
}

impl Abilities {
    /// Whether a chat template tells its model about tools.
    #[must_use]
    pub fn describes_tools(template: Option<&str>) -> bool {
        template.is_some_and(|text| text.contains("tools") || text.contains("tool_call"))
    }
}

impl From<&super::ModelAdvert> for Abilities {
    fn from(advert: &super::ModelAdvert) -> Self {
        Self {
            pictures: advert.lineage.sees,
            tools: advert.details.calls_tools,
            speech: advert.lineage.hears(),
            vectors: advert.lineage.embeds(),
        }
    }
}

/// Who computes a split model besides its provider.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SplitDetails {
    /// Its helpers, in the order of their layers.
    pub helpers: List<NodeId, HELPERS_MAX>,
    /// Why it cannot be served at the moment.
    pub waits: Label<REASON_BYTES_MAX>,
}

impl ModelDetails {
    /// Whether its provider has said anything. Earlier releases do not.
    #[must_use]
    pub fn are_known(&self) -> bool {
        *self != self.only_preset()
    }

    /// What stays where a record has no room for details: answers and routes depend on it.
    #[must_use]
    pub fn only_preset(&self) -> Self {
        Self {
            preset: self.preset.clone(),
            is_forwarded: self.is_forwarded,
            ..Self::default()
        }
    }
}
