//! Model metadata for client listings, and request defaults.

use crate::NodeId;
use crate::bounded::{Label, List};
use crate::limits::{LINEAGE_BYTES_MAX, REASON_BYTES_MAX};
use crate::preset::Advertised;
use crate::splitter::HELPERS_MAX;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Model metadata from one provider. Zero or an empty string means unknown.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ModelDetails {
    /// The total size of the model's files.
    pub file_bytes: u64,
    /// The file's modification time, in Unix seconds.
    pub modified_secs: u64,
    /// The architecture name in llama.cpp, such as `qwen3`.
    pub architecture: Label<LINEAGE_BYTES_MAX>,
    /// The predominant weight type, such as `Q4_K_M`.
    pub quantization: Label<LINEAGE_BYTES_MAX>,
    pub parameters: u64,
    /// The embedding dimension.
    pub embedding_length: u32,
    /// Whether the model has fill-in-the-middle tokens.
    pub infills: bool,
    /// Memory used by the weights and context while the model is loaded.
    pub memory_bytes: u64,
    /// The portion of that memory on GPUs.
    pub gpu_bytes: u64,
    /// The idle timeout before unloading, or `None` if the model stays loaded.
    pub idle_secs: Option<u32>,
    /// When the upstream server will unload the model, in Unix seconds.
    pub unloads_secs: u64,
    /// Whether the upstream server must load the model first. It is still advertised as loaded.
    pub is_on_disk: bool,
    /// The state of a split model.
    pub split: SplitDetails,
    /// Whether the chat template supports tools.
    pub calls_tools: bool,
    /// Request defaults for this model name.
    pub preset: Advertised,
    /// Whether requests are forwarded to an upstream server that may belong to a third party.
    pub is_forwarded: bool,
}

/// A model's capabilities beyond text generation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Abilities {
    /// Accepts image input.
    pub pictures: bool,
    /// Supports tool calling.
    pub tools: bool,
    /// Transcribes speech.
    pub speech: bool,
    /// Produces embeddings.
    pub vectors: bool,
}

impl Abilities {
    /// Whether a chat template supports tools.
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

/// The helpers and status of a split model.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SplitDetails {
    /// The helpers, in layer order.
    pub helpers: List<NodeId, HELPERS_MAX>,
    /// Why the model is currently unavailable, and the next step. It follows the model's name.
    pub waits: Label<REASON_BYTES_MAX>,
}

impl ModelDetails {
    /// Whether the provider reported any details.
    #[must_use]
    pub fn are_known(&self) -> bool {
        *self != self.only_preset()
    }

    /// The fields to keep when a record is too small for all details. Output and routing depend on
    /// them.
    #[must_use]
    pub fn only_preset(&self) -> Self {
        Self {
            preset: self.preset.clone(),
            is_forwarded: self.is_forwarded,
            ..Self::default()
        }
    }
}
