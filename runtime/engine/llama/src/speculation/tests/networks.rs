//! Tiny models of the architectures that support speculation, with the vocabulary of `Forge::tiny`.

use crate::forge::{Forge, Random, Tensor, Value};

const WIDTH: usize = 64;

struct Builder(Forge, Random);

impl Builder {
    /// `keys` lists numeric metadata as `key=value`.
    fn new(architecture: &str, keys: &str) -> Self {
        let mut forge = Forge::tiny(1);
        forge.tensors.clear();
        forge.pairs.retain(|(key, _)| key.starts_with("tokenizer."));
        forge.set("general.architecture", Value::Text(architecture.to_owned()));
        let mut builder = Self(forge, Random(11));
        builder.set("attention.layer_norm_rms_epsilon", Value::F32(1e-5));
        let usual = "context_length=2048 embedding_length=64 feed_forward_length=64 block_count=4 \
                     attention.head_count=2 attention.head_count_kv=1 attention.key_length=32 \
                     attention.value_length=32";
        for pair in usual.split_whitespace().chain(keys.split_whitespace()) {
            let (key, value) = pair.split_once('=').unwrap();
            builder.set(key, Value::U32(value.parse().unwrap()));
        }
        builder
    }

    fn set(&mut self, key: &str, value: Value) {
        let mut pairs = self.0.pairs.iter();
        let Some((_, Value::Text(name))) = pairs.find(|it| it.0 == "general.architecture") else {
            panic!("no architecture")
        };
        self.0.set(&format!("{name}.{key}"), value);
    }

    /// Adds tensors given as `name:shape`. Vectors are filled with ones, the rest randomly.
    fn add(&mut self, layer: Option<u32>, tensors: &str) {
        for tensor in tensors.split_whitespace() {
            let (name, shape) = tensor.split_once(':').unwrap();
            let shape: Vec<u64> = shape.split('x').map(|it| it.parse().unwrap()).collect();
            let mut number = |_| match name {
                "ssm_a" => -0.1,
                _ if shape.len() == 1 => 1.0,
                _ => (self.1.below(2_001) as f32 - 1e3) / 4e3,
            };
            let numbers = (0..shape.iter().product()).map(&mut number);
            let data = numbers.flat_map(f32::to_le_bytes).collect();
            let prefix = layer
                .map(|layer| format!("blk.{layer}."))
                .unwrap_or_default();
            let is_whole = name == "ssm_a" || name.ends_with(".bias");
            self.0.tensors.push(Tensor {
                name: format!("{prefix}{name}{}", if is_whole { "" } else { ".weight" }),
                shape,
                kind: 0,
                data,
                offset: None,
            });
        }
    }
}

const DENSE: &str = "ffn_gate:64x64 ffn_up:64x64 ffn_down:64x64";
const ATTENTION: &str = "attn_k:64x32 attn_v:64x32 attn_output:64x64 attn_q_norm:32 attn_k_norm:32";

/// Qwen 3.5 with four layers, two of them recurrent, and an optional MTP head.
pub(super) fn qwen35(has_experts: bool, has_head: bool) -> Forge {
    let mut keys = "ssm.conv_kernel=4 ssm.inner_size=64 ssm.state_size=32 ssm.time_step_rank=2 \
                    ssm.group_count=2 full_attention_interval=2 rope.dimension_count=24"
        .to_owned();
    if has_head {
        keys += " block_count=5 nextn_predict_layers=1";
    }
    if has_experts {
        keys += " expert_count=2 expert_used_count=2 expert_feed_forward_length=64 \
                 expert_shared_feed_forward_length=64";
    }
    let mut it = Builder::new(if has_experts { "qwen35moe" } else { "qwen35" }, &keys);
    it.set("rope.dimension_sections", Value::I32s(vec![4, 4, 4, 0]));
    it.add(None, "token_embd:64x258 output:64x258 output_norm:64");
    let recurrent = "attn_qkv:64x192 attn_gate:64x64 ssm_conv1d:4x192 ssm_dt.bias:2 ssm_a:2 \
                     ssm_beta:64x2 ssm_alpha:64x2 ssm_norm:32 ssm_out:64x64";
    let experts = "ffn_gate_inp:64x2 ffn_gate_exps:64x64x2 ffn_up_exps:64x64x2 \
                   ffn_down_exps:64x64x2 ffn_gate_inp_shexp:64 ffn_gate_shexp:64x64 \
                   ffn_up_shexp:64x64 ffn_down_shexp:64x64";
    for layer in (0..4 + u32::from(has_head)).map(Some) {
        it.add(layer, "attn_norm:64 post_attention_norm:64");
        it.add(layer, if has_experts { experts } else { DENSE });
        match layer {
            Some(0 | 2) => it.add(layer, recurrent),
            _ => it.add(layer, &format!("attn_q:64x128 {ATTENTION}")),
        }
    }
    if has_head {
        it.add(
            Some(4),
            "nextn.eh_proj:128x64 nextn.enorm:64 nextn.hnorm:64",
        );
    }
    it.0
}

/// Qwen 3.5 that repeats `abcdefgh`. Its head ignores the input token, so it is only correct if
/// given the previous token's hidden state.
pub(super) fn in_a_circle() -> Forge {
    let mut forge = qwen35(false, true);
    for tensor in &mut forge.tensors {
        let (name, columns) = (&*tensor.name, tensor.shape[0] as usize);
        let one_at = |letter: usize| match name {
            "token_embd.weight" => Some((usize::from(b'a') + letter, letter)),
            "output.weight" => Some((usize::from(b'a') + (letter + 1) % 8, letter)),
            "blk.4.nextn.eh_proj.weight" => Some(((letter + 1) % 8, WIDTH + letter)),
            _ => None,
        };
        let adds = ["attn_output", "ssm_out", "ffn_down"];
        if one_at(0).is_some() || adds.iter().any(|it| name.contains(it)) {
            tensor.data.fill(0);
        }
        for (row, column) in (0..8).filter_map(one_at) {
            tensor.data[(row * columns + column) * 4..][..4].copy_from_slice(&4_f32.to_le_bytes());
        }
    }
    forge
}

/// LFM2, whose recurrent layers are short convolutions.
pub(super) fn lfm2() -> Forge {
    let mut it = Builder::new("lfm2", "shortconv.l_cache=3");
    it.set("attention.head_count_kv", Value::I32s(vec![0, 1, 0, 1]));
    it.add(None, "token_embd:64x258 output:64x258 token_embd_norm:64");
    let recurrent = "shortconv.conv:3x64 shortconv.in_proj:64x192 shortconv.out_proj:64x64";
    for layer in (0..4).map(Some) {
        it.add(layer, &format!("attn_norm:64 ffn_norm:64 {DENSE}"));
        match layer {
            Some(0 | 2) => it.add(layer, recurrent),
            _ => it.add(layer, &format!("attn_q:64x64 {ATTENTION}")),
        }
    }
    it.0
}

const SLIDING: &str = "attention.sliding_window=48 attention.key_length_swa=32 \
                       attention.value_length_swa=32 embedding_length_per_layer_input=0";

/// Gemma 4, with a sliding window in every other layer.
pub(super) fn gemma4() -> Forge {
    let mut it = Builder::new("gemma4", SLIDING);
    it.set(
        "attention.sliding_window_pattern",
        Value::Bools(vec![true, false, true, false]),
    );
    it.add(
        None,
        "token_embd:64x258 output:64x258 output_norm:64 rope_freqs:16",
    );
    for layer in (0..4).map(Some) {
        it.add(
            layer,
            "attn_norm:64 post_attention_norm:64 ffn_norm:64 post_ffw_norm:64",
        );
        it.add(layer, &format!("attn_q:64x64 {ATTENTION} {DENSE}"));
    }
    it.0
}

/// Gemma 4's MTP head, a separate file that shares the model's KV cache.
pub(super) fn assistant() -> Forge {
    let keys = "block_count=2 nextn_predict_layers=2 embedding_length=32 embedding_length_out=64";
    let mut it = Builder::new("gemma4-assistant", &format!("{SLIDING} {keys}"));
    it.set(
        "attention.sliding_window_pattern",
        Value::Bools(vec![true, false]),
    );
    it.add(None, "token_embd:32x258 output_norm:32 rope_freqs:16");
    it.add(
        None,
        "nextn.pre_projection:128x32 nextn.post_projection:32x64",
    );
    for layer in (0..2).map(Some) {
        it.add(
            layer,
            "attn_norm:32 post_attention_norm:32 ffn_norm:32 post_ffw_norm:32",
        );
        it.add(
            layer,
            "attn_q:32x64 attn_output:64x32 attn_q_norm:32 layer_output_scale:1",
        );
        it.add(layer, "ffn_gate:32x64 ffn_up:32x64 ffn_down:64x32");
    }
    it.0
}
