use super::*;
use crate::files::resolve;
use crate::gguf::forge::Home;
use crate::gguf::forge::{Forge, Value};
use crate::ipc::process::DeviceKind;
use messages::{Digest, Label};

/// A configuration with one tiny model per name and GPUs of the given sizes.
pub(crate) fn config(names: &[&str], gpus: &[u64]) -> LlamaConfig {
    let home = Home::new(std::thread::current().name().unwrap());
    let mut forge = Forge::tiny(1);
    forge.set("llama.context_length", Value::U32(8_192));
    std::fs::write(home.0.join("models/tiny.gguf"), forge.bytes()).unwrap();
    let tiny = resolve("tiny", &home.0).unwrap();
    let models = (0..).zip(names).map(|(at, name)| {
        let mut model = tiny.clone();
        model.name = (*name).to_owned();
        model.digest = Digest([at; 32]);
        model
    });
    let mut config = LlamaConfig::new(DeviceId(0), models.collect(), vec!["engine".to_owned()]);
    let gpus = gpus.iter().map(|free| Device {
        name: Label::truncated("GPU"),
        description: Label::default(),
        kind: DeviceKind::Gpu,
        total: *free,
        software: 0,
        free: *free,
    });
    config.gpus = gpus.collect();
    config
}

#[cfg(not(feature = "llama"))]
#[test]
fn rejects_config_when_built_without_llama_cpp() {
    let config = LlamaConfig::new(DeviceId(0), Vec::new(), Vec::new());
    assert_eq!(config.complaint(), Some("built without llama.cpp"));
}

#[test]
fn splits_memory_equally_unless_overridden() {
    let mut config = config(&["a", "b", "c"], &[]);
    config.cache_bytes = 90;
    assert_eq!(config.shares(), [30, 30, 30]);
    let own = ModelSettings {
        memory: Some(config.models[1].bytes() + 50),
        parallel: Some(40),
        ..ModelSettings::default()
    };
    config.own.insert("b".to_owned(), own);
    assert_eq!(config.shares(), [20, 50, 20]);
    assert_eq!(config.slots_max(), 40);
    let slots = config.models.iter().map(|model| config.run(model).slots);
    assert_eq!(slots.collect::<Vec<_>>(), [32, 40, 32]);
}

#[test]
fn reserves_minimum_context_before_splitting_memory() {
    let mut config = config(&["long", "short"], &[]);
    config.models[1].header.context_length = 64;
    let needs = |at: usize| config.least(&config.models[at]) - config.models[at].bytes();
    let [long, short] = [needs(0), needs(1)];
    assert!(long > 2 * short, "an equal part would not do for both");
    config.cache_bytes = long + short;
    assert!((0..2).all(|at| !config.lacks_memory(at)));
    config.cache_bytes -= 4_096;
    assert!((0..2).any(|at| config.lacks_memory(at)));
}

#[test]
fn shrinks_context_to_fit_memory() {
    let mut config = config(&["a"], &[]);
    let per_token = config.models[0].header.cache.bytes_per_token;
    let longest = config.models[0].header.context_length;
    config.cache_bytes = u64::MAX;
    assert_eq!(config.rooms()[0].context, longest);
    config.cache_bytes = per_token;
    assert_eq!(config.rooms()[0].context, longest.min(CONTEXT_LEAST));
}

#[test]
fn reserves_gpu_memory_for_later_models() {
    let mut config = config(&["a", "b"], &[20 << 30, 20 << 30]);
    config.cache_bytes = 30 << 30;
    let weights = config.models[0].bytes();
    // Each model takes its weights plus 15 of the 40 GiB. The rest is split between the GPUs.
    let first = ((25 << 30) - weights) / 2;
    assert_eq!(config.spares(), [first, (5 << 30) - weights]);
    config.cache_bytes = 100 << 30;
    assert_eq!(config.spares()[1], GPU_SPARE, "never all of it");
    config.gpus.truncate(1);
    config.gpus[0].free = 4 << 30;
    assert_eq!(config.spares()[1], 512 << 20, "less of a small one");
    config.memory_max = 1 << 30;
    assert_eq!(config.spares()[1], 3 << 30, "what may not be used");
}

#[test]
fn gpu_model_requests_maximum_context() {
    let mut config = config(&["a"], &[1 << 30]);
    config.cache_bytes = 1;
    let longest = config.models[0].header.context_length;
    assert_eq!(config.rooms()[0].context, longest);
    // With a fixed layer count, the precomputed cache budget applies.
    config.all.gpu_layers = Some(1);
    assert_eq!(config.rooms()[0].context, longest.min(CONTEXT_LEAST));
}

#[test]
fn caps_shared_cache_unless_memory_is_configured() {
    let mut config = config(&["a"], &[]);
    // The per-token KV cache size of SmolLM2-1.7B.
    config.models[0].header.cache.bytes_per_token = 192 << 10;
    config.divide_memory(64 << 30);
    assert_eq!(config.rooms()[0].cells, 8_192);
    config.memory_max = 32 << 30;
    assert_eq!(config.rooms()[0].cells, 32 * CELLS_PER_REQUEST);
}

#[test]
fn allocates_recurrent_state_before_context() {
    let mut config = config(&["a"], &[]);
    let cache = &mut config.models[0].header.cache;
    (cache.bytes_per_token, cache.state_bytes) = (1 << 10, 1 << 20);
    (config.all.slots, config.cache_bytes) = (2, 8 << 20);
    assert_eq!(config.context(0), 4_096);
    config.all.slots = 5;
    assert!(config.lacks_memory(0));
}
