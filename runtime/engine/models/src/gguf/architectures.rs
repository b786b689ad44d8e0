//! The architectures that can be split. A test runs each one both staged and unsplit, and requires
//! identical logits.

use super::facts::Metadata;
use super::layout::MTP_LAYERS;

/// The properties of an architecture that affect splitting.
#[derive(Clone, Copy, Debug)]
pub struct Architecture {
    /// The value of `general.architecture`.
    pub name: &'static str,
    /// The period of the layer pattern. llama.cpp derives a layer's type from its index.
    pub(super) period: u32,
    /// Whether all but the last layer of each period use the file's sliding window, if any.
    pub(super) slides: bool,
    /// Whether embeddings are scaled by the square root of the hidden size.
    pub(super) scales: bool,
    /// From this layer count, llama.cpp takes a special code path that a stage would miss.
    pub(super) special: Option<u32>,
    /// Whether it has recurrent layers. llama.cpp reorders batches for such models.
    pub(super) is_hybrid: bool,
}

const fn plain(name: &'static str) -> Architecture {
    Architecture {
        name,
        period: 1,
        slides: false,
        scales: false,
        special: None,
        is_hybrid: false,
    }
}

const fn sliding(name: &'static str, period: u32) -> Architecture {
    Architecture {
        period,
        slides: true,
        ..plain(name)
    }
}

/// Three recurrent layers followed by one attention layer.
const fn hybrid(name: &'static str) -> Architecture {
    Architecture {
        period: 4,
        is_hybrid: true,
        ..plain(name)
    }
}

/// The architectures that can be split.
pub const ARCHITECTURES: [Architecture; 23] = [
    hybrid("qwen35"),
    hybrid("qwen35moe"),
    Architecture {
        scales: true,
        ..sliding("gemma4", 6)
    },
    plain("deepseek2"),
    plain("granitemoe"),
    plain("llama"),
    plain("mistral3"),
    plain("qwen2"),
    plain("qwen3"),
    plain("qwen2moe"),
    plain("qwen3moe"),
    plain("phi3"),
    plain("glm4"),
    Architecture {
        special: Some(64),
        ..plain("command-r")
    },
    plain("hunyuan-moe"),
    plain("minimax-m2"),
    plain("seed_oss"),
    plain("starcoder2"),
    sliding("gpt-oss", 2),
    sliding("cohere2", 4),
    sliding("olmo2", 4),
    Architecture {
        scales: true,
        special: Some(62),
        ..sliding("gemma3", 6)
    },
    // Every fourth layer omits RoPE.
    Architecture {
        period: 4,
        ..plain("smollm3")
    },
];

/// Returns the architecture and its layer count excluding MTP, or why it cannot be split.
pub(super) fn find(facts: &Metadata, name: &str) -> Result<(Architecture, u32), String> {
    let number = |key: &str| facts.number(&format!("{name}.{key}")).unwrap_or(0);
    let layers = number("block_count").saturating_sub(number(MTP_LAYERS));
    let Some(found) = ARCHITECTURES.iter().find(|known| known.name == name) else {
        return Err(format!(
            "models with the {name} architecture cannot be split yet"
        ));
    };
    if found.special.is_some_and(|special| layers >= special) {
        return Err(format!(
            "llama.cpp cannot split a {name} model with {layers} layers"
        ));
    }
    match UNSPLITTABLE_KEYS.iter().find(|(key, _)| number(key) > 0) {
        Some((_, why)) => Err((*why).to_owned()),
        None => Ok((*found, layers)),
    }
}

/// Keys indicating that layers exchange more than the hidden state, with error messages.
const UNSPLITTABLE_KEYS: [(&str, &str); 3] = [
    (
        "n_deepstack_layers",
        "its pictures enter several layers, and llama.cpp needs those in one place",
    ),
    (
        "embedding_length_per_layer_input",
        "each layer has embeddings of its own, and llama.cpp needs those in one place",
    ),
    (
        "attention.shared_kv_layers",
        "its layers share their caches, so llama.cpp needs them in one place",
    ),
];

/// The layer counts at which llama.cpp assumes a `deepseek2` has no query compression.
pub(super) fn lite_sizes(vocabulary: u64) -> Vec<u32> {
    let kanana = (vocabulary == 128_256).then_some(48);
    [26, 27].into_iter().chain(kanana).collect()
}

/// llama.cpp's default gating function for a `deepseek2` file that specifies none.
pub(super) const fn usual_gating(layers: u32, vocabulary: u64) -> u32 {
    const SOFTMAX: u32 = 1;
    const SIGMOID: u32 = 2;
    match (layers, vocabulary) {
        // GLM 4.7 Flash.
        (47 | 48, 154_880) => SIGMOID,
        _ => SOFTMAX,
    }
}
