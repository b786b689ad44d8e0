//! Generates small models with random weights, using llama.cpp.

use crate::forge::Random;
use crate::llama::backend;
use llama_cpp_sys_2 as sys;
use std::ffi::{CStr, CString, c_void};
use std::path::Path;

unsafe extern "C" fn fill(tensor: *mut sys::ggml_tensor, random: *mut c_void) {
    // SAFETY: `generate` passed the generator, and its tensors hold 32-bit floats.
    unsafe {
        let random = &mut *random.cast::<Random>();
        let name = CStr::from_ptr(sys::ggml_get_name(tensor)).to_string_lossy();
        let is_factor = name.contains("norm") && name.contains("weight") || name.contains("rope_f");
        let is_factor = is_factor || name.contains("scale");
        let numbers = (0..sys::ggml_nelements(tensor))
            .map(|_| (random.below(2_001) as f32 - 1e3) / 5e3 + f32::from(is_factor));
        // The states of recurrent layers must decay.
        let is_decay = name.ends_with("ssm_a");
        let numbers = Vec::from_iter(numbers.map(|it| if is_decay { -it.abs() } else { it }));
        sys::ggml_backend_tensor_set(tensor, numbers.as_ptr().cast(), 0, numbers.len() * 4);
    }
}

fn numbers(architecture: &str) -> Vec<(&'static str, u32)> {
    let mut numbers = vec![
        ("vocab_size", 64),
        ("context_length", 512),
        ("embedding_length", 64),
        ("block_count", 18),
        ("feed_forward_length", 96),
        ("attention.head_count", 4),
        ("attention.head_count_kv", 2),
        ("attention.key_length", 16),
        ("attention.value_length", 16),
        ("rope.dimension_count", 16),
    ];
    if architecture.contains("moe")
        || ["gpt-oss", "minimax-m2", "deepseek2"].contains(&architecture)
    {
        numbers.extend([
            ("expert_count", 4),
            ("expert_used_count", 2),
            ("expert_gating_func", 1),
            ("expert_feed_forward_length", 96),
            ("expert_shared_feed_forward_length", 96),
        ]);
    }
    if ["gpt-oss", "cohere2", "olmo2", "gemma3", "gemma4"].contains(&architecture) {
        numbers.push(("attention.sliding_window", 16));
    }
    numbers.extend_from_slice(match architecture {
        "qwen35" | "qwen35moe" => &[
            ("block_count", 16),
            ("ssm.conv_kernel", 4),
            ("ssm.inner_size", 64),
            ("ssm.state_size", 16),
            ("ssm.time_step_rank", 4),
            ("ssm.group_count", 2),
        ],
        "gemma4" => &[
            ("embedding_length_per_layer_input", 0),
            ("attention.key_length", 32),
            ("attention.value_length", 32),
            ("rope.dimension_count", 32),
            ("attention.key_length_swa", 16),
            ("attention.value_length_swa", 16),
            ("rope.dimension_count_swa", 16),
        ],
        "deepseek2" => &[
            ("leading_dense_block_count", 7),
            ("expert_shared_count", 1),
            ("attention.head_count_kv", 1),
            ("attention.q_lora_rank", 32),
            ("attention.kv_lora_rank", 32),
            ("attention.key_length", 48),
            ("attention.value_length", 32),
            ("attention.key_length_mla", 32),
            ("attention.value_length_mla", 16),
        ],
        _ => &[],
    });
    numbers
}

/// Writes a model. The keys in `more` override the defaults.
pub(crate) fn generate(architecture: &str, more: &[(&str, u32)], path: &Path) {
    let fractions = [
        ("attention.layer_norm_rms_epsilon", 1e-5),
        ("attention.layer_norm_epsilon", 1e-5),
        ("logit_scale", 1.0),
    ];
    let of_granite = [
        ("embedding_scale", 12.0),
        ("residual_scale", 0.22),
        ("attention.scale", 0.1),
    ];
    let of_granite = of_granite
        .into_iter()
        .filter(|_| architecture == "granitemoe");
    let text = |text: &str| CString::new(text).unwrap();
    let key = |end: &str| text(&format!("{architecture}.{end}"));
    let mut random = Random(3);
    backend().unwrap();
    // SAFETY: each string and array outlives its call, and llama.cpp copies it.
    unsafe {
        let keys = sys::gguf_init_empty();
        let name = text(architecture);
        sys::gguf_set_val_str(keys, c"general.architecture".as_ptr(), name.as_ptr());
        sys::gguf_set_val_str(keys, c"tokenizer.ggml.model".as_ptr(), c"none".as_ptr());
        for (end, value) in numbers(architecture).iter().chain(more) {
            sys::gguf_set_val_u32(keys, key(end).as_ptr(), *value);
        }
        for (end, value) in fractions.into_iter().chain(of_granite) {
            sys::gguf_set_val_f32(keys, key(end).as_ptr(), value);
        }
        let array = |end: &str, values: &[u32]| {
            let (kind, data) = (sys::GGUF_TYPE_UINT32, values.as_ptr().cast());
            sys::gguf_set_arr_data(keys, key(end).as_ptr(), kind, data, values.len());
        };
        if architecture.starts_with("qwen35") {
            array("rope.dimension_sections", &[3, 3, 2, 0]);
        } else if architecture == "gemma4" {
            array(
                "attention.sliding_window_pattern",
                &[1, 1, 1, 1, 1, 0].repeat(3),
            );
            array("attention.head_count_kv", &[2, 2, 2, 2, 2, 1].repeat(3));
        }
        let (random, mut params) = ((&raw mut random).cast(), sys::llama_model_default_params());
        params.load_mtp = true;
        let model = sys::llama_model_init_from_user(keys, Some(fill), random, params);
        assert!(!model.is_null(), "{architecture}");
        let path = text(path.to_str().unwrap());
        sys::llama_model_save_to_file(model, path.as_ptr());
        // The saver omits some Gemma keys, and leaves MTP layers out of its recurrent layer list.
        let has_mtp = more.iter().any(|(end, _)| end.starts_with("nextn"));
        let wrong = has_mtp.then(|| key("attention.recurrent_layers"));
        // It also writes every optional scale, which llama.cpp rejects in skipped layers.
        let is_kept = |name: &str| !(has_mtp && name.ends_with("scale"));
        correct(&path, keys, wrong.as_deref(), is_kept);
    }
}

/// Adds a vocabulary to a generated model, as a full engine requires.
pub(crate) fn add_vocabulary(path: &Path) {
    let texts = Vec::from_iter((0..64).map(|n| CString::new(format!("t{n}")).unwrap()));
    let mut tokens = Vec::from_iter(texts.iter().map(|it| it.as_ptr()));
    let path = CString::new(path.to_str().unwrap()).unwrap();
    // SAFETY: each string and array outlives its call, and llama.cpp copies it.
    unsafe {
        let keys = sys::gguf_init_empty();
        sys::gguf_set_val_str(keys, c"tokenizer.ggml.model".as_ptr(), c"llama".as_ptr());
        let name = c"tokenizer.ggml.tokens".as_ptr();
        sys::gguf_set_arr_str(keys, name, tokens.as_mut_ptr(), tokens.len());
        let (name, ordinary) = (c"tokenizer.ggml.token_type".as_ptr(), [1_i32; 64]);
        sys::gguf_set_arr_data(
            keys,
            name,
            sys::GGUF_TYPE_INT32,
            ordinary.as_ptr().cast(),
            64,
        );
        correct(&path, keys, Some(c"tokenizer.ggml.scores"), |_| true);
    }
}

/// Rewrites a file, adding `keys`, removing the key `wrong` and filtering tensors by `is_kept`.
unsafe fn correct(
    path: &CStr,
    keys: *const sys::gguf_context,
    wrong: Option<&CStr>,
    is_kept: impl Fn(&str) -> bool,
) {
    let mut tensors = std::ptr::null_mut();
    let params = sys::gguf_init_params {
        no_alloc: false,
        ctx: &raw mut tensors,
    };
    // SAFETY: the tensors are in memory before their file is replaced.
    unsafe {
        let (saved, new) = (
            sys::gguf_init_from_file(path.as_ptr(), params),
            sys::gguf_init_empty(),
        );
        sys::gguf_set_kv(new, saved);
        sys::gguf_set_kv(new, keys);
        if let Some(key) = wrong {
            sys::gguf_remove_key(new, key.as_ptr());
        }
        for at in 0..sys::gguf_get_n_tensors(saved) {
            let name = sys::gguf_get_tensor_name(saved, at);
            if is_kept(&CStr::from_ptr(name).to_string_lossy()) {
                sys::gguf_add_tensor(new, sys::ggml_get_tensor(tensors, name));
            }
        }
        assert!(sys::gguf_write_to_file(new, path.as_ptr(), false));
    }
}
