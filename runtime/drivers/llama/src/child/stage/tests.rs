//! Two stages beside the whole model, with random weights of each architecture that is allowed.

use crate::child::heartbeat::Heartbeat;
use crate::child::helper::Helper;
use crate::child::llama::{Llama, Place, Weights, backend};
use crate::child::partner::Caller;
use crate::child::serve::tests::model;
use crate::gguf::forge::Random;
use crate::gguf::{ARCHITECTURES, Layout, View};
use crate::models::tests::Home;
use crate::protocol::{ModelSetup, Setup, StageSetup};
use host::Locked;
use llama_cpp_sys_2 as sys;
use messages::List;
use messages::wire::stage::{Call, Change, Reply, Token};
use std::ffi::{CStr, CString, c_void};
use std::fs::File;
use std::path::Path;
use std::sync::{Arc, Mutex};

unsafe extern "C" fn fill(tensor: *mut sys::ggml_tensor, random: *mut c_void) {
    // SAFETY: `generate` has given the generator, and its tensors hold numbers of 32 bits.
    unsafe {
        let random = &mut *random.cast::<Random>();
        let name = CStr::from_ptr(sys::ggml_get_name(tensor)).to_string_lossy();
        let is_factor = name.contains("norm") && name.contains("weight") || name.contains("rope_f");
        let is_factor = is_factor || name.contains("scale");
        let numbers = (0..sys::ggml_nelements(tensor))
            .map(|_| (random.below(2_001) as f32 - 1e3) / 5e3 + f32::from(is_factor));
        let numbers: Vec<f32> = numbers.collect();
        sys::ggml_backend_tensor_set(tensor, numbers.as_ptr().cast(), 0, numbers.len() * 4);
    }
}

/// Has llama.cpp write a model of twelve layers.
fn generate(architecture: &str, path: &Path) {
    let mut numbers = vec![
        ("vocab_size", 64),
        ("context_length", 512),
        ("embedding_length", 64),
        ("block_count", 12),
        ("feed_forward_length", 96),
        ("attention.head_count", 4),
        ("attention.head_count_kv", 2),
        ("attention.key_length", 16),
        ("attention.value_length", 16),
        ("rope.dimension_count", 16),
    ];
    if architecture.contains("moe") || ["gpt-oss", "minimax-m2"].contains(&architecture) {
        numbers.extend([
            ("expert_count", 4),
            ("expert_used_count", 2),
            ("expert_gating_func", 1),
            ("expert_feed_forward_length", 96),
            ("expert_shared_feed_forward_length", 96),
        ]);
    }
    if ["gpt-oss", "cohere2", "olmo2", "gemma3"].contains(&architecture) {
        numbers.push(("attention.sliding_window", 16));
    }
    let fractions = [
        ("attention.layer_norm_rms_epsilon", 1e-5),
        ("attention.layer_norm_epsilon", 1e-5),
        ("logit_scale", 1.0),
    ];
    let text = |text: &str| CString::new(text).unwrap();
    let key = |end: &str| text(&format!("{architecture}.{end}"));
    let mut random = Random(3);
    backend().unwrap();
    // SAFETY: each text outlives its call, and llama.cpp copies it.
    unsafe {
        let keys = sys::gguf_init_empty();
        let name = text(architecture);
        sys::gguf_set_val_str(keys, c"general.architecture".as_ptr(), name.as_ptr());
        sys::gguf_set_val_str(keys, c"tokenizer.ggml.model".as_ptr(), c"none".as_ptr());
        for (end, value) in numbers {
            sys::gguf_set_val_u32(keys, key(end).as_ptr(), value);
        }
        for (end, value) in fractions {
            sys::gguf_set_val_f32(keys, key(end).as_ptr(), value);
        }
        let (random, params) = ((&raw mut random).cast(), sys::llama_model_default_params());
        let model = sys::llama_model_init_from_user(keys, Some(fill), random, params);
        assert!(!model.is_null(), "{architecture}");
        sys::llama_model_save_to_file(model, text(path.to_str().unwrap()).as_ptr());
    }
}

/// A model as a whole and in two stages.
struct Both {
    whole: Llama,
    owner: Llama,
    helper: Arc<Mutex<Helper>>,
    new_helper: Box<dyn Fn() -> Helper>,
    /// The tokens that the helper was sent again.
    replayed: Arc<Mutex<usize>>,
    _home: Home,
}

impl Both {
    fn of(architecture: &str, exact: bool) -> Self {
        let home = Home::new(&format!("stage-{architecture}-{exact}"));
        let path = home.0.join("model.gguf");
        generate(architecture, &path);
        let layout = Layout::read(&mut [File::open(&path).unwrap()]).unwrap();
        let cut = layout.costs().period.max(4);
        let (output, input) = std::io::pipe().unwrap();
        std::thread::spawn(move || std::io::copy(&mut &output, &mut std::io::sink()));
        let heartbeat = Arc::new(Heartbeat::new(input));
        let all = Setup {
            chunk: 512,
            ..Setup::default()
        };
        let mut whole = model(&path);
        (whole.run.slots, whole.run.exact, whole.state_cache) = (3, exact, 1 << 20);
        (whole.rooms.all[0].context, whole.rooms.all[0].cells) = (512, 512);
        let staged = |view: View, table| ModelSetup {
            stage: Some(StageSetup { view, table }),
            ..whole.clone()
        };
        let first = layout.first(cut);
        let stage = Layout::read(&mut [first.open(&[&path]).unwrap()]).unwrap();
        let table = stage.table(first.len()).unwrap();
        let setup = staged(first.clone(), Some(table));
        let (beat, settings) = (Arc::clone(&heartbeat), all.clone());
        let new_helper = move || Helper::load(&setup, &settings, (&first, table), &beat).unwrap();
        let helper = Arc::new(Mutex::new(new_helper()));
        let replayed = Arc::new(Mutex::new(0));
        let (called, count) = (Arc::clone(&helper), Arc::clone(&replayed));
        let caller: Caller = Box::new(move |call| {
            *count.locked() += call.tokens.len() * usize::from(call.is_replay);
            called.locked().call(&call).unwrap()
        });
        let last = staged(layout.last(cut), None);
        let weights = Weights::read(&last, &all, &heartbeat).unwrap();
        Self {
            owner: Llama::new(weights.helped_by(Some(caller)), &last).unwrap(),
            whole: Llama::new(Weights::read(&whole, &all, &heartbeat).unwrap(), &whole).unwrap(),
            helper,
            new_helper: Box::new(new_helper),
            replayed,
            _home: home,
        }
    }

    /// Reads so many more tokens in each of these sequences. Returns whether both have computed the
    /// same logits.
    fn agree_on(&mut self, parts: &[(usize, usize)]) -> bool {
        let mut places = Vec::new();
        for (slot, count) in parts.iter().copied() {
            let from = self.whole.length(slot);
            places.extend((from..from + count).map(|position| Place {
                token: i32::try_from((position * 7 + slot) % 64).unwrap(),
                slot,
                position,
                wanted: position + 1 == from + count,
            }));
        }
        self.whole.decode(&places).unwrap();
        self.owner.decode(&places).unwrap();
        let mut rows = (0..places.len()).filter(|row| places[*row].wanted);
        rows.all(|row| {
            let logits = self.whole.logits(row);
            assert!(logits[0].is_normal() && logits[0] != logits[1]);
            logits == self.owner.logits(row)
        })
    }

    fn each(&mut self, change: impl Fn(&mut Llama) -> usize) {
        assert_eq!(change(&mut self.whole), change(&mut self.owner));
    }
}

#[test]
fn two_stages_compute_the_logits_of_the_whole_model_in_each_architecture() {
    for architecture in ARCHITECTURES.map(|it| it.name) {
        let mut both = Both::of(architecture, false);
        assert!(both.agree_on(&[(0, 40), (1, 23)]), "{architecture}");
        for _ in 0..4 {
            assert!(both.agree_on(&[(0, 1), (1, 1), (2, 3)]), "{architecture}");
        }
    }
}

#[test]
fn the_helper_follows_cuts_copies_and_saved_states_without_reading_again() {
    let mut both = Both::of("llama", false);
    assert!(both.agree_on(&[(0, 40)]));
    both.each(|llama| llama.keep(0, 35));
    both.each(|llama| llama.copy(0, 1, 20));
    assert!(both.agree_on(&[(0, 2), (1, 5)]));
    both.each(|llama| {
        let state = llama.save(1).unwrap();
        llama.keep(1, 0);
        llama.restore(2, &state, 22)
    });
    assert!(both.agree_on(&[(1, 4), (2, 1)]));
    assert_eq!((both.whole.length(2), *both.replayed.locked()), (23, 0));
}

#[test]
fn a_new_helper_at_every_token_changes_no_logit_in_exact_mode() {
    for architecture in ["smollm3", "gpt-oss"] {
        let mut both = Both::of(architecture, true);
        assert!(both.agree_on(&[(1, 128)]) && both.agree_on(&[(1, 9)]));
        for _ in 0..10 {
            *both.helper.locked() = (both.new_helper)();
            assert!(both.agree_on(&[(1, 1)]), "{architecture}");
        }
        assert_eq!(*both.replayed.locked(), (137..147).sum::<usize>());
    }
}

#[test]
fn what_an_owner_sends_is_checked_before_llama_cpp_sees_it() {
    let both = Both::of("qwen3", true);
    let call = |change: Option<Change>, (id, slot, position)| {
        let ends_batch = true;
        let call = Call {
            changes: List::truncated(change),
            tokens: List::truncated([Token {
                id,
                slot,
                position,
                ends_batch,
            }]),
            is_replay: false,
        };
        both.helper.locked().call(&call).map(|(_, reply)| reply)
    };
    let behind = Ok(Reply::Behind(List::truncated([0; 3])));
    assert_eq!(call(None, (1, 0, u32::MAX)), behind);
    assert!(call(None, (64, 0, 0)).unwrap_err().contains("vocabulary"));
    assert!(call(None, (1, 3, 0)).unwrap_err().contains("sequence"));
    let (from, slot, count, key) = (1, 0, u32::MAX, 9);
    assert!(call(Some(Change::Copy { from, slot, count }), (1, 0, 0)).is_err());
    assert!(call(Some(Change::Save { slot: 3, key }), (1, 0, 0)).is_err());
    assert_eq!(
        call(Some(Change::Keep { slot, count }), (1, 0, 0)),
        Ok(Reply::Done)
    );
    assert_eq!(
        call(Some(Change::Restore { slot, key, count }), (1, 0, 1)),
        behind
    );
}
