//! Estimates the memory that llama.cpp allocates for KV caches, sliding windows and recurrent
//! state. The rules mirror `llama_model::create_memory` in the pinned version, and a test compares
//! them with actual allocations.

use super::facts::Metadata;
use serde::{Deserialize, Serialize};

/// The memory cost of a model's context. Sizes are untrusted, so all arithmetic saturates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cache {
    /// Bytes per token in full-attention layers.
    pub bytes_per_token: u64,
    /// The sliding window size in tokens, or 0 if there is none.
    pub window: u32,
    /// Bytes per token in sliding-window layers.
    pub window_bytes_per_token: u64,
    /// Bytes of recurrent state per sequence, independent of its length.
    pub state_bytes: u64,
    /// Whether llama.cpp can roll back the last tokens of the recurrent state.
    pub rolls_back: bool,
    /// Whether llama.cpp supports a quantised KV cache for this model.
    pub quantizes: bool,
    /// Bytes per token in the multi-token prediction (MTP) layers, if they are usable.
    pub head_bytes_per_token: u64,
    /// Batch tokens beyond the default size. A sliding-window cache must also hold one batch.
    pub extra_batch: u32,
}

/// The KV cache's data type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum CacheType {
    /// 16 bits.
    #[default]
    F16,
    /// 8 bits: about half the memory.
    Q8_0,
    /// 4 bits: about a quarter of the memory. Can noticeably degrade quality.
    Q4_0,
}

impl CacheType {
    /// The llama.cpp name of this type.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::F16 => "f16",
            Self::Q8_0 => "q8_0",
            Self::Q4_0 => "q4_0",
        }
    }

    const fn block_bytes(self) -> u64 {
        match self {
            Self::F16 => BLOCK * F16_BYTES,
            Self::Q8_0 => BLOCK + F16_BYTES,
            Self::Q4_0 => BLOCK / 2 + F16_BYTES,
        }
    }
}

/// The sequence configuration of a context.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sequences {
    /// The maximum number of concurrent sequences.
    pub count: u32,
    /// Whether sequences share one KV cache. In exact mode, each has its own.
    pub is_unified: bool,
}

impl Sequences {
    /// `count` sequences sharing one KV cache.
    #[must_use]
    pub const fn unified(count: u32) -> Self {
        let is_unified = true;
        Self { count, is_unified }
    }
}

impl Cache {
    /// Adjusts the costs for a cache type and a number of recurrent state snapshots.
    #[must_use]
    pub fn with(self, kind: CacheType, snapshots: u32) -> Self {
        let scaled = |bytes: u64| match kind {
            CacheType::F16 => bytes,
            CacheType::Q8_0 | CacheType::Q4_0 => {
                bytes.div_ceil(CacheType::F16.block_bytes()) * kind.block_bytes()
            }
        };
        Self {
            bytes_per_token: scaled(self.bytes_per_token),
            window_bytes_per_token: scaled(self.window_bytes_per_token),
            state_bytes: (self.state_bytes).saturating_mul(u64::from(snapshots) + 1),
            ..self
        }
    }

    /// The size in bytes of a context that holds `cells` tokens across all sequences.
    #[must_use]
    pub fn bytes(&self, cells: u64, sequences: Sequences) -> u64 {
        let windows = cells.min(self.window_cells(sequences));
        cells
            .saturating_mul(self.bytes_per_token)
            .saturating_add(windows.saturating_mul(self.window_bytes_per_token))
            .saturating_add(self.states(sequences))
    }

    /// The maximum number of cells that fit in `bytes`: the inverse of [`Self::bytes`].
    #[must_use]
    pub fn cells(&self, bytes: u64, sequences: Sequences) -> u64 {
        let Some(left) = bytes.checked_sub(self.states(sequences)) else {
            return 0;
        };
        let within = |bytes: u64, each: u64| bytes.checked_div(each).unwrap_or(u64::MAX);
        let windows = self.window_cells(sequences);
        let in_all_layers = (self.bytes_per_token).saturating_add(self.window_bytes_per_token);
        match left.checked_sub(windows.saturating_mul(in_all_layers)) {
            Some(rest) => windows.saturating_add(within(rest, self.bytes_per_token)),
            None => within(left, in_all_layers),
        }
    }

    fn states(&self, sequences: Sequences) -> u64 {
        self.state_bytes.saturating_mul(sequences.count.into())
    }

    /// The cells in a sliding-window layer: one window per sequence, plus a batch.
    fn window_cells(&self, Sequences { count, is_unified }: Sequences) -> u64 {
        let (window, count) = (u64::from(self.window), u64::from(count));
        let padded = |cells: u64| {
            (cells + BATCH + u64::from(self.extra_batch)).next_multiple_of(CELLS_PADDING)
        };
        match is_unified {
            true => padded(window * count),
            false => padded(window).saturating_mul(count),
        }
    }

    /// Derives the costs from the metadata. Unknown architectures are assumed to use full attention
    /// in every layer, which is the worst case.
    pub(super) fn of(facts: &Metadata, architecture: &str) -> Self {
        let model = Model {
            facts,
            architecture,
        };
        let all = model.number("block_count").unwrap_or(0);
        // MTP layers use a separate context.
        let drafting = model.number("nextn_predict_layers").filter(|it| *it < all);
        let layers = (all - drafting.unwrap_or(0)).min(LAYERS_MAX);
        let window = window_of(
            architecture,
            layers,
            model.number("attention.sliding_window"),
        );
        let (mut cache, state) = (Self::default(), model.state_bytes());
        cache.rolls_back = ROLLBACK_ARCHITECTURES.contains(&architecture);
        // Cache quantisation adds graph nodes. For Granite MoE they overflow llama.cpp's
        // preallocated graph, and it aborts.
        cache.quantizes = model.quantizes() && architecture != "granitemoe";
        if drafting == Some(1) && MTP_ARCHITECTURES.contains(&architecture) {
            cache.head_bytes_per_token = model.token_bytes(layers, false);
        }
        for layer in 0..layers {
            let (attends, recurs) = model.kind_of(layer);
            let add = |sum: &mut u64, bytes: u64| *sum = sum.saturating_add(bytes);
            if recurs {
                add(&mut cache.state_bytes, state);
            }
            if !attends || layer >= model.layers_with_own_cache(all) {
                continue;
            }
            match window.filter(|_| model.slides(layer)) {
                Some(window) => {
                    cache.window = window;
                    let bytes = model.token_bytes(layer, true);
                    add(&mut cache.window_bytes_per_token, bytes);
                }
                None => add(&mut cache.bytes_per_token, model.token_bytes(layer, false)),
            }
        }
        cache
    }
}

/// A layer's KV cache bytes per token and recurrent state bytes per sequence.
pub(super) fn of_layer(facts: &Metadata, architecture: &str, layer: u32) -> (u64, u64) {
    let model = Model {
        facts,
        architecture,
    };
    let (attends, recurs) = model.kind_of(layer);
    let cell = model.token_bytes(layer, model.slides(layer));
    (
        cell * u64::from(attends),
        model.state_bytes() * u64::from(recurs),
    )
}

/// Metadata scoped to one architecture.
struct Model<'a> {
    facts: &'a Metadata,
    architecture: &'a str,
}

impl Model<'_> {
    fn number(&self, key: &str) -> Option<u32> {
        self.facts.number(&format!("{}.{key}", self.architecture))
    }

    fn size(&self, key: &str) -> u64 {
        self.number(key).unwrap_or(0).into()
    }

    /// A layer's value, if the key is a per-layer array.
    fn entry(&self, key: &str, layer: u32) -> Option<u32> {
        let key = format!("{}.{key}", self.architecture);
        self.facts.per_layer(&key)?.get(layer as usize).copied()
    }

    /// A layer's value, falling back to the model-wide value.
    fn at(&self, key: &str, layer: u32) -> Option<u32> {
        self.entry(key, layer).or_else(|| self.number(key))
    }

    fn kv_heads(&self, layer: u32) -> u32 {
        let heads = self.at("attention.head_count_kv", layer);
        let heads = heads.or_else(|| self.at("attention.head_count", layer));
        heads.unwrap_or(0)
    }

    /// Whether a layer has a KV cache, and whether it has recurrent state.
    fn kind_of(&self, layer: u32) -> (bool, bool) {
        let by_interval = |usual: u32| {
            let interval = self.number("full_attention_interval").unwrap_or(usual);
            let stated = self.at("attention.recurrent_layers", layer);
            stated.map_or_else(|| !(layer + 1).is_multiple_of(interval), |it| it != 0)
        };
        let recurs = match self.architecture {
            "falcon-h1" => return (true, true),
            // Nemotron-H has standalone feed-forward layers.
            "nemotron_h" | "nemotron_h_moe" if self.at("feed_forward_length", layer) > Some(0) => {
                return (false, false);
            }
            "mamba" | "mamba2" | "rwkv6" | "rwkv6qwen2" | "rwkv7" | "arwkv7" => true,
            "qwen3next" | "qwen35" | "qwen35moe" | "qwen4exp" => by_interval(4),
            "minimax-01" => by_interval(8),
            _ => self.kv_heads(layer) == 0,
        };
        (!recurs, recurs)
    }

    /// The number of layers with their own cache. Later layers reuse earlier caches.
    fn layers_with_own_cache(&self, all: u32) -> u32 {
        match self.architecture {
            "gemma3n" => 20,
            "gemma4" => all.saturating_sub(self.number("attention.shared_kv_layers").unwrap_or(0)),
            _ => all,
        }
    }

    /// Whether a layer uses sliding-window attention, given that the model has a window.
    fn slides(&self, layer: u32) -> bool {
        const PATTERN: &str = "attention.sliding_window_pattern";
        let stated = self.entry(PATTERN, layer).map(|it| it != 0);
        // One layer per period, either the first or the last, uses full attention.
        let (usual, is_first) = match self.architecture {
            "gemma2" | "gpt-oss" => (2, false),
            "afmoe" | "cohere2" | "exaone-moe" | "exaone4" | "llama4" | "mellum"
            | "muse-glimmer" | "olmo2" => (4, false),
            "cohere2moe" | "laguna" | "smallthinker" => (4, true),
            "gemma3n" => (5, false),
            "gemma3" => (6, false),
            "plamo3" => (8, false),
            "lfm2" => return true,
            "gemma4" | "granite_swa" | "maple" | "mimo2" | "spark2_5" | "step35" => {
                return stated.unwrap_or(false);
            }
            _ => return false,
        };
        stated.unwrap_or_else(|| match self.number(PATTERN).unwrap_or(usual) {
            0 => true,
            period if is_first => !layer.is_multiple_of(period),
            period => !(layer + 1).is_multiple_of(period),
        })
    }

    /// The key or value dimension per head.
    fn head_length(&self, key: &str, slides: bool) -> u64 {
        let heads = self.at("attention.head_count", 0).filter(|it| *it > 0);
        let heads = heads.or_else(|| self.number("attention.head_count"));
        let share = self.size("embedding_length");
        let share = share.checked_div(heads.unwrap_or(0).into()).unwrap_or(0);
        let own = self.number(&format!("{key}_swa")).filter(|_| slides);
        own.or_else(|| self.number(key)).map_or(share, u64::from)
    }

    fn quantizes(&self) -> bool {
        let keys = ["attention.key_length", "attention.value_length"].into_iter();
        let mut lengths = keys.flat_map(|key| [true, false].map(|it| self.head_length(key, it)));
        lengths.all(|length| length > 0 && length.is_multiple_of(BLOCK))
    }

    /// A layer's KV cache bytes per token.
    fn token_bytes(&self, layer: u32, slides: bool) -> u64 {
        let length = |key: &str| self.head_length(key, slides);
        // Latent attention (MLA) derives the values from the keys.
        let value = match self.size("attention.key_length_mla") {
            0 => length("attention.value_length"),
            _ => 0,
        };
        let numbers = length("attention.key_length") + value;
        product([numbers, self.kv_heads(layer).into(), F16_BYTES])
    }

    /// A recurrent layer's state bytes per sequence.
    fn state_bytes(&self) -> u64 {
        let (width, heads) = (
            self.size("embedding_length"),
            self.size("attention.head_count"),
        );
        let history = self.size("ssm.conv_kernel").saturating_sub(1);
        let (convolution, state) = if let head @ 1.. = self.size("wkv.head_size") {
            let shifts = self.number("token_shift_count").unwrap_or(2);
            (width * u64::from(shifts), width * head)
        } else if let length @ 1.. = self.size("shortconv.l_cache") {
            (width * (length - 1), 0)
        } else if let head @ 1.. = self.size("kda.head_dim") {
            let history = if history == 0 { 3 } else { history };
            (
                product([3 * history, heads, head]),
                product([head, head, heads]),
            )
        } else if self.architecture == "minimax-01" {
            let head = self.size("attention.key_length");
            (0, product([head, head, heads]))
        } else {
            let (inner, size) = (self.size("ssm.inner_size"), self.size("ssm.state_size"));
            let groups = product([2, self.size("ssm.group_count"), size]);
            let channels = inner.saturating_add(groups);
            (history.saturating_mul(channels), size * inner)
        };
        convolution.saturating_add(state).saturating_mul(F32_BYTES)
    }
}

fn product(factors: [u64; 3]) -> u64 {
    factors.into_iter().fold(1, u64::saturating_mul)
}

/// The sliding window that llama.cpp actually uses, which may differ from the declared one.
pub fn window_of(architecture: &str, layers: u32, stated: Option<u32>) -> Option<u32> {
    let window = match architecture {
        "gemma2" => stated.or(Some(4_096)),
        "exaone4" if layers == 64 => stated.or(Some(4_096)),
        "smallthinker" if stated.is_some_and(|window| window > 0) => Some(4_096),
        "llama4" if stated != Some(0) => Some(8_192),
        "phi3" | "exaone4" => None,
        _ => stated,
    };
    window.filter(|window| *window > 0)
}

/// llama.cpp's limit (`LLAMA_MAX_LAYERS`).
pub(super) const LAYERS_MAX: u32 = 512;
/// The default batch size in tokens.
const BATCH: u64 = crate::config::CHUNK_MAX as u64;
/// llama.cpp rounds a cache's cell count up to a multiple of this.
const CELLS_PADDING: u64 = 256;
/// Recurrent architectures with tested rollback. llama.cpp supports a few more.
const ROLLBACK_ARCHITECTURES: [&str; 3] = ["qwen35", "qwen35moe", "lfm2"];
/// Architectures with tested MTP layers.
const MTP_ARCHITECTURES: [&str; 2] = ["qwen35", "qwen35moe"];
/// The number of values per quantisation block.
const BLOCK: u64 = 32;
const F16_BYTES: u64 = 2;
const F32_BYTES: u64 = 4;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gguf::forge::{Forge, Random, Value};
    use crate::gguf::read_header;

    #[test]
    fn cells_returns_largest_count_that_fits() {
        let mut random = Random(11);
        let mut some = |end: usize| (random.below(3).min(1) * random.below(end)) as u32;
        for _ in 0..2_000 {
            let cache = Cache {
                bytes_per_token: u64::from(some(1 << 17)) + 1,
                window: some(4_096),
                window_bytes_per_token: some(1 << 17).into(),
                state_bytes: some(1 << 26).into(),
                ..Cache::default()
            };
            let sequences = Sequences {
                count: some(32) + 1,
                is_unified: some(2) == 0,
            };
            let bytes = u64::from(some(1 << 30)) * 8;
            let cells = cache.cells(bytes, sequences);
            assert!(cells == 0 || cache.bytes(cells, sequences) <= bytes);
            assert!(cache.bytes(cells + 1, sequences) > bytes, "{cache:?}");
        }
    }

    #[test]
    fn absurd_sizes_saturate() {
        let sizes = "block_count embedding_length attention.head_count_kv attention.key_length \
                     attention.sliding_window ssm.conv_kernel ssm.inner_size ssm.state_size \
                     ssm.group_count";
        for architecture in ["gemma3", "qwen35", "falcon-h1", "minimax-01"] {
            for more in ["wkv.head_size", "shortconv.l_cache", "kda.head_dim", "x"] {
                let mut forge = Forge::tiny(1);
                forge.set("general.architecture", Value::Text(architecture.into()));
                for key in sizes.split(' ').chain([more, "context_length"]) {
                    forge.set(&format!("{architecture}.{key}"), Value::U32(u32::MAX));
                }
                let file = forge.bytes();
                let cache = read_header(&file[..], file.len() as u64).unwrap().cache;
                let sequences = Sequences::unified(256);
                assert_eq!(cache.bytes(u64::MAX, sequences), u64::MAX);
                assert_eq!(cache.cells(1 << 40, sequences), 0);
            }
        }
    }

    #[test]
    fn granite_moe_cache_is_not_quantised() {
        for (architecture, quantizes) in [("granite", true), ("granitemoe", false)] {
            let mut forge = Forge::tiny(1);
            forge.set("general.architecture", Value::Text(architecture.into()));
            for key in [
                "context_length",
                "attention.key_length",
                "attention.value_length",
            ] {
                forge.set(&format!("{architecture}.{key}"), Value::U32(64));
            }
            forge.set(&format!("{architecture}.block_count"), Value::U32(2));
            let file = forge.bytes();
            let cache = read_header(&file[..], file.len() as u64).unwrap().cache;
            assert_eq!(cache.quantizes, quantizes, "{architecture}");
        }
    }

    #[test]
    fn sliding_window_matches_llama_cpp() {
        for (architecture, stated, taken) in [
            ("gemma3", Some(512), Some(512)),
            ("gemma3", Some(0), None),
            ("llama", None, None),
            ("gemma2", None, Some(4_096)),
            ("llama4", None, Some(8_192)),
            ("llama4", Some(0), None),
            ("phi3", Some(2_047), None),
            ("exaone4", None, Some(4_096)),
            ("smallthinker", Some(512), Some(4_096)),
            ("smallthinker", None, None),
        ] {
            assert_eq!(window_of(architecture, 64, stated), taken, "{architecture}");
        }
        assert_eq!(window_of("exaone4", 30, Some(512)), None);
    }
}
