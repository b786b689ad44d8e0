//! Checks the [`Cache`] size estimates against llama.cpp's allocations for each layer type.
#![expect(unsafe_code, reason = "the C API of llama.cpp")]

use super::llama::backend;
use super::native;
use crate::forge::Home;
use crate::forge::{Forge, Value};
use llama_cpp_sys_2 as sys;
use models::gguf::{Cache, CacheType, Sequences, read_header};
use std::cell::RefCell;
use std::ffi::{CString, c_char, c_void};
use std::ptr;

thread_local! {
    static LOG: RefCell<String> = const { RefCell::new(String::new()) };
}

unsafe extern "C" fn on_log(level: sys::ggml_log_level, text: *const c_char, data: *mut c_void) {
    LOG.with_borrow_mut(|log| log.push_str(&native::string(text)));
    // SAFETY: the arguments are forwarded unchanged from llama.cpp.
    unsafe { native::on_log(level, text, data) };
}

/// Leaves weights uninitialised, since nothing is computed.
const unsafe extern "C" fn leave_as_is(_: *mut sys::ggml_tensor, _: *mut c_void) {}

/// GGUF metadata for a narrow twelve-layer model. `more` adds `key=value` pairs. A comma-separated
/// value is a per-layer list, repeated to cover all layers.
fn keys(architecture: &str, more: &str) -> Forge {
    let usual = "block_count=12 vocab_size=64 context_length=32768 embedding_length=256 \
                 feed_forward_length=32 attention.head_count=4 attention.head_count_kv=2";
    let mut forge = Forge::tiny(1);
    forge.pairs.clear();
    forge.set("general.architecture", Value::Text(architecture.to_owned()));
    forge.set("tokenizer.ggml.model", Value::Text("none".to_owned()));
    let mut set = |key: &str, value| forge.set(&format!("{architecture}.{key}"), value);
    set("attention.layer_norm_rms_epsilon", Value::F32(1e-5));
    set("attention.layer_norm_epsilon", Value::F32(1e-5));
    set("logit_scale", Value::F32(1.0));
    set("rope.dimension_sections", Value::I32s(vec![11, 11, 10, 0]));
    for pair in usual.split_whitespace().chain(more.split_whitespace()) {
        let (key, value) = pair.split_once('=').unwrap();
        let entries = value.split(',').cycle().take(12);
        set(
            key,
            match value.parse() {
                Ok(number) => Value::U32(number),
                Err(_) if value.contains("true") => {
                    Value::Bools(entries.map(|it| it == "true").collect())
                }
                Err(_) => Value::I32s(entries.map(|it| it.parse().unwrap()).collect()),
            },
        );
    }
    forge
}

fn counted(forge: &Forge) -> Cache {
    let file = forge.bytes();
    read_header(&file[..], file.len() as u64).unwrap().cache
}

/// Context parameters: cells, sequences, cache type and snapshots.
type Context = (u32, Sequences, CacheType, u32);

/// Total cache and state size in MiB for each context, parsed from llama.cpp's log.
fn allocated(mut forge: Forge, contexts: &[Context]) -> Vec<f64> {
    let home = Home::new("allocations");
    let path = home.0.join("keys.gguf");
    forge.tensors.clear();
    let mut file = forge.bytes();
    file.resize(file.len().next_multiple_of(forge.alignment), 0);
    std::fs::write(&path, file).unwrap();
    let path = CString::new(path.to_str().unwrap()).unwrap();
    backend().unwrap();
    // SAFETY: each pointer is checked, used while its owner lives, and freed once.
    unsafe {
        sys::llama_log_set(Some(on_log), ptr::null_mut());
        let (no_alloc, ctx) = (true, ptr::null_mut());
        let keys = sys::gguf_init_from_file(path.as_ptr(), sys::gguf_init_params { no_alloc, ctx });
        assert!(!keys.is_null());
        // Without a file, llama.cpp cannot skip MTP layer weights. These layers get no cache.
        let params = sys::llama_model_params {
            load_mtp: true,
            ..sys::llama_model_default_params()
        };
        let model =
            sys::llama_model_init_from_user(keys, Some(leave_as_is), ptr::null_mut(), params);
        assert!(!model.is_null(), "{:?}", forge.pairs[0]);
        let one = |(cells, sequences, kind, snapshots): &Context| {
            let params = sys::llama_context_params {
                n_ctx: *cells,
                n_batch: 512,
                n_ubatch: 512,
                n_seq_max: sequences.count,
                kv_unified: sequences.is_unified,
                swa_full: false,
                type_k: native::type_of(*kind),
                type_v: native::type_of(*kind),
                n_rs_seq: *snapshots,
                ..sys::llama_context_default_params()
            };
            LOG.take();
            let context = sys::llama_init_from_model(model, params);
            assert!(!context.is_null(), "{:?}", forge.pairs[0]);
            sys::llama_free(context);
            let size = |line: &str| {
                let (_, rest) = (line.split_once(" KV buffer size ="))
                    .or_else(|| line.split_once(" RS buffer size ="))?;
                rest.split_whitespace().next()?.parse::<f64>().ok()
            };
            LOG.take().lines().filter_map(size).sum()
        };
        let all = contexts.iter().map(one).collect();
        sys::llama_model_free(model);
        sys::gguf_free(keys);
        all
    }
}

/// The architectures to test, with their extra metadata.
fn models() -> Vec<(&'static str, String)> {
    let delta = "ssm.conv_kernel=4 ssm.inner_size=512 ssm.state_size=64 ssm.time_step_rank=8 \
                 ssm.group_count=4";
    let mamba2 = "ssm.conv_kernel=4 ssm.inner_size=512 ssm.state_size=128 ssm.time_step_rank=8 \
                  ssm.group_count=2";
    let experts = "expert_count=4 expert_used_count=2 expert_feed_forward_length=32 \
                   expert_shared_feed_forward_length=32 expert_gating_func=1";
    let window = "attention.sliding_window=384";
    let gemma4 = "attention.sliding_window_pattern=true,true,false attention.shared_kv_layers=3 \
                  attention.key_length=128 attention.value_length=128 attention.key_length_swa=64 \
                  attention.value_length_swa=64 embedding_length_per_layer_input=0";
    let latent = "attention.head_count_kv=1 attention.key_length=96 attention.value_length=64 \
                  attention.key_length_mla=64 attention.value_length_mla=32 \
                  attention.kv_lora_rank=64 attention.q_lora_rank=32 rope.dimension_count=32 \
                  expert_shared_count=1 leading_dense_block_count=1";
    let some_attend = "attention.head_count_kv=0,0,2";
    vec![
        ("llama", String::new()),
        (
            "qwen3",
            "attention.key_length=128 attention.value_length=128".into(),
        ),
        ("phi3", window.into()),
        ("qwen35", delta.into()),
        ("qwen35", format!("{delta} full_attention_interval=3")),
        (
            "qwen35",
            format!("{delta} block_count=13 nextn_predict_layers=1"),
        ),
        ("qwen35moe", format!("{delta} {experts}")),
        ("qwen3next", format!("{delta} {experts}")),
        ("gemma2", String::new()),
        ("gemma3", window.into()),
        ("gemma4", format!("{window} {gemma4}")),
        ("gpt-oss", format!("{window} {experts}")),
        (
            "cohere2",
            format!("{window} attention.sliding_window_pattern=3"),
        ),
        ("olmo2", window.into()),
        ("smallthinker", format!("{window} {experts} block_count=13")),
        ("deepseek2", format!("{latent} {experts}")),
        (
            "mamba2",
            format!("{mamba2} attention.head_count=0 attention.head_count_kv=0"),
        ),
        ("falcon-h1", mamba2.into()),
        ("granitehybrid", format!("{mamba2} {some_attend}")),
        (
            "nemotron_h",
            format!("{mamba2} {some_attend} feed_forward_length=0,32,0"),
        ),
        ("lfm2", format!("shortconv.l_cache=3 {some_attend}")),
    ]
}

#[test]
fn cache_estimates_match_llama_cpp_allocations() {
    let exact = Sequences {
        count: 2,
        is_unified: false,
    };
    for (architecture, more) in models() {
        let forge = keys(architecture, &more);
        let cache = counted(&forge);
        let small = |kind| {
            if cache.quantizes {
                kind
            } else {
                CacheType::F16
            }
        };
        let contexts = [
            (1_024, Sequences::unified(4), CacheType::F16, 0),
            (
                8_192,
                Sequences::unified(3),
                small(CacheType::Q8_0),
                3 * u32::from(cache.rolls_back),
            ),
            (4_096, exact, small(CacheType::Q4_0), 0),
        ];
        for ((cells, sequences, kind, snapshots), real) in
            contexts.iter().zip(allocated(forge, &contexts))
        {
            let ours = cache
                .with(*kind, *snapshots)
                .bytes((*cells).into(), *sequences);
            let ours = ours as f64 / f64::from(1 << 20);
            // The log rounds to two decimals, for each of up to two buffers.
            assert!(
                real > 0.0 && (ours - real).abs() <= 0.011,
                "{architecture} {more}, {cells} cells, {sequences:?}: {ours} MiB, not {real}"
            );
        }
    }
}

#[test]
fn qwen_3_5_has_kv_cache_in_every_fourth_layer() {
    let of_4b = "block_count=32 attention.head_count=16 attention.head_count_kv=4 \
                 attention.key_length=256 attention.value_length=256 ssm.conv_kernel=4 \
                 ssm.inner_size=4096 ssm.state_size=128 ssm.group_count=16";
    let expected = Cache {
        bytes_per_token: 32 << 10,
        state_bytes: 52_690_944,
        rolls_back: true,
        quantizes: true,
        ..Cache::default()
    };
    assert_eq!(counted(&keys("qwen35", of_4b)), expected);
}
