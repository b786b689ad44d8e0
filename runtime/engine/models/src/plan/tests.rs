#![cfg_attr(
    not(feature = "llama"),
    expect(unused, reason = "most tests plan for the built-in model")
)]

use super::*;
use crate::DeviceKind;
use messages::Label;

pub(super) fn gpu(n: usize, kind: DeviceKind, free: u64) -> Device {
    Device {
        name: Label::truncated(&format!("Vulkan{n}")),
        description: Label::truncated("a GPU"),
        kind,
        total: free,
        software: 0,
        free,
    }
}

fn machine(gpus: Vec<Device>) -> Capacity {
    Capacity {
        cores: 6,
        memory: 8 << 30,
        chosen: choose(&gpus, gpus.len(), &[]).unwrap(),
        gpus,
        failed: Vec::new(),
        unused_gpu: None,
        limits: MemoryLimits::default(),
    }
}

fn found(references: &[String], home: &Path) -> Found {
    let mut found = Found::default();
    for reference in references {
        match crate::resolve(reference, home) {
            Ok(model) => found.add(model),
            Err(why) => {
                let failed =
                    messages::library::FailedModel::new(reference.clone(), why.to_string());
                found.refuse(failed.name, failed.why);
            }
        }
    }
    found
}

fn for_all(change: impl FnOnce(&mut LlamaSettings)) -> LlamaSettings {
    let mut settings = LlamaSettings::default();
    change(&mut settings);
    settings
}

fn for_builtin(change: impl FnOnce(&mut ModelSettings)) -> LlamaSettings {
    let mut own = ModelSettings::default();
    change(&mut own);
    for_all(|it| it.models = [("builtin".to_owned(), own)].into())
}

/// Plans the engines for the built-in model on `machine`.
fn fitted(settings: &LlamaSettings, machine: &Capacity) -> Result<Vec<LlamaConfig>, String> {
    let home = std::env::temp_dir().join(format!("fit-{}", std::process::id()));
    let found = found(&["builtin".to_owned()], &home);
    Ok(engines(found, &[], (settings, machine), &home)?)
}

#[test]
#[cfg(feature = "llama")]
fn per_request_memory_lowers_default_concurrency() {
    let home = std::env::temp_dir().join(format!("few-{}", std::process::id()));
    let here = machine(Vec::new());
    for (settings, expected) in [
        (LlamaSettings::default(), 4),
        (for_all(|it| it.parallel = Some(9)), 9),
        (for_builtin(|it| it.parallel = Some(7)), 7),
    ] {
        let mut found = found(&["builtin".to_owned()], &home);
        found.models[0].header.reserves = true;
        let engines = engines(found, &[], (&settings, &here), &home).unwrap();
        assert_eq!(engines[0].slots_max(), expected);
    }
    std::fs::remove_dir_all(&home).unwrap();
}

#[test]
#[cfg(feature = "llama")]
fn skips_bad_files_and_deduplicates_identical_ones() {
    let home = std::env::temp_dir().join(format!("found-{}", std::process::id()));
    let builtin = crate::resolve("builtin", &home).unwrap();
    let folder = home.join("models");
    let bytes = std::fs::read(&builtin.path).unwrap();
    std::fs::write(folder.join("copy.gguf"), &bytes).unwrap();
    std::fs::write(folder.join("half.gguf"), &bytes[..bytes.len() / 2]).unwrap();
    let names = ["half", "builtin", "copy", "copy", "./gone-2.5-7b.gguf"].map(str::to_owned);
    let found = found(&names, &home);
    let settings = LlamaSettings::default();
    let here = machine(Vec::new());
    let engines = engines(found, &[], (&settings, &here), &home).unwrap();
    let LlamaConfig {
        models, unserved, ..
    } = &engines[0];
    assert_eq!((models.len(), &*models[0].name), (1, "builtin"));
    assert_eq!(models[0].also, ["copy"]);
    let said = unserved.iter().map(|of| (&*of.name, &*of.why));
    let said: Vec<_> = said.collect();
    assert_eq!(
        (said[0].0, said[1].0, said.len()),
        ("half", "gone-2.5-7b", 2)
    );
    assert!(said[0].1.contains("damaged"), "{said:?}");
    assert!(said[1].1.contains("there is no file at"), "{said:?}");
    std::fs::remove_dir_all(&home).unwrap();
}

#[test]
#[cfg(feature = "llama")]
fn rejects_model_exceeding_memory_limit() {
    let engine = |memory, own| {
        let mut settings = for_builtin(|it| it.memory = own);
        settings.memory = memory;
        fitted(&settings, &machine(Vec::new())).unwrap().remove(0)
    };
    let weights = engine(None, None).models[0].bytes();
    for (memory, serves) in [(weights, false), (1 << 30, true)] {
        for config in [engine(Some(memory), None), engine(None, Some(memory))] {
            assert_eq!(config.models.len(), usize::from(serves), "{memory}");
            let why = config.unserved.first().map(|of| &*of.why);
            assert_eq!(why.is_none(), serves, "{memory}");
            assert!(why.is_none_or(|why| why.contains("MiB")), "{why:?}");
        }
    }
}

#[test]
#[cfg(feature = "llama")]
fn derives_defaults_from_hardware() {
    let engines = fitted(&LlamaSettings::default(), &machine(Vec::new())).unwrap();
    let config = &engines[0];
    assert_eq!((config.all.threads, config.all.slots), (6, REQUESTS));
    let left = (8 << 30) - config.models[0].bytes();
    assert_eq!(config.cache_bytes, left / 2, "half of what is free");
    assert!(!config.all.exact && config.gpus.is_empty() && config.cache.is_none());
}

#[test]
#[cfg(feature = "llama")]
fn plans_one_engine_per_gpu_and_divides_cores() {
    let gpus = [0, 1].map(|n| gpu(n, DeviceKind::Gpu, 4 << 30)).to_vec();
    let engines = fitted(&LlamaSettings::default(), &machine(gpus.clone())).unwrap();
    let seen = engines
        .iter()
        .map(|it| (it.device, &it.gpus[..], it.all.threads));
    let expected = [(DeviceId(0), &gpus[..1], 3), (DeviceId(1), &gpus[1..], 3)];
    assert_eq!(seen.collect::<Vec<_>>(), expected);
    let on_processor = for_all(|it| it.gpu_layers = Some(0));
    let engines = fitted(&on_processor, &machine(gpus)).unwrap();
    assert_eq!((engines.len(), engines[0].gpus.len()), (1, 0));
}

#[test]
#[cfg(feature = "llama")]
fn spans_two_gpus_when_reserve_leaves_too_little() {
    // Enough for the model and its compute buffers, but not for the reserve as well.
    let free = COMPUTING + (48 << 20);
    let gpus = [0, 1].map(|n| gpu(n, DeviceKind::Gpu, free)).to_vec();
    let engines = fitted(&LlamaSettings::default(), &machine(gpus)).unwrap();
    assert_eq!((engines.len(), engines[0].gpus.len()), (1, 2));
}

#[test]
#[cfg(feature = "llama")]
fn per_model_settings_override_global_settings() {
    let settings = LlamaSettings {
        threads: Some(2),
        context: Some(4_096),
        parallel: Some(3),
        gpu_layers: Some(7),
        memory: Some(1 << 30),
        exact: true,
        environment: vec![("CUDA_VISIBLE_DEVICES".to_owned(), "1".to_owned())],
        ..for_builtin(|it| {
            (it.threads, it.memory) = (Some(1), Some(2 << 30));
            it.exact = Some(false);
        })
    };
    let engines = fitted(&settings, &machine(Vec::new())).unwrap();
    let config = &engines[0];
    let weights = config.models[0].bytes();
    let all = config.all;
    assert_eq!((all.threads, all.slots, all.exact), (2, 3, true));
    assert_eq!(config.cache_bytes, (1 << 30) - weights);
    assert_eq!(config.environment.len(), 1);
    let run = config.run(&config.models[0]);
    assert_eq!((run.threads, run.slots, run.exact), (1, 3, false));
    assert_eq!((run.context_max, run.gpu_layers), (4_096, Some(7)));
    assert_eq!(config.own["builtin"].memory, Some(2 << 30));
}

#[test]
#[cfg(feature = "llama")]
fn selects_gpus_by_name_or_kind() {
    let gpus = [
        gpu(0, DeviceKind::Integrated, 1),
        gpu(1, DeviceKind::Gpu, 1),
    ];
    let choose = |named: &[&str]| {
        let named: Vec<String> = named.iter().map(|name| (*name).to_owned()).collect();
        choose(&gpus, gpus.len(), &named)
    };
    assert_eq!(choose(&[]), Ok(vec![1]));
    assert_eq!(choose(&["vulkan0"]), Ok(vec![0]));
    let why = choose(&["CUDA0"]).unwrap_err();
    assert_eq!(
        why,
        "device CUDA0 was not found. Available devices: Vulkan0, Vulkan1"
    );
    assert_eq!(super::choose(&gpus[..1], 1, &[]), Ok(vec![0]));
    // The second entry is an alias of the first, and is used only if the user names it.
    let names = [gpu(1, DeviceKind::Gpu, 1), gpu(0, DeviceKind::Gpu, 1)];
    assert_eq!(super::choose(&names, 1, &[]), Ok(vec![0]));
    assert_eq!(
        super::choose(&names, 1, &["Vulkan0".to_owned()]),
        Ok(vec![1])
    );
    // A model may use a GPU outside the default selection.
    let settings = for_builtin(|it| it.devices = vec!["Vulkan0".to_owned()]);
    let gpus = [DeviceKind::Integrated, DeviceKind::Gpu].map(|kind| gpu(0, kind, 4 << 30));
    let engines = fitted(&settings, &machine(gpus.to_vec())).unwrap();
    assert_eq!((engines.len(), &engines[0].gpus[..]), (1, &gpus[..1]));
}

#[test]
#[cfg(feature = "llama")]
fn gpu_budget_applies_with_manual_layer_count() {
    let gpus = vec![gpu(0, DeviceKind::Gpu, 16 << 30)];
    let room = |memory, gpu_layers| {
        let settings = for_all(|it| (it.memory, it.gpu_layers) = (memory, gpu_layers));
        let config = fitted(&settings, &machine(gpus.clone())).unwrap().remove(0);
        config.cache_bytes + config.weights()
    };
    assert_eq!(room(None, None), 15 << 30, "a gibibyte stays free");
    assert_eq!(room(None, Some(2)), 15 << 30);
    assert_eq!(room(Some(4 << 30), None), 4 << 30);
}

#[test]
#[cfg(feature = "llama")]
fn per_model_layer_count_determines_cache_budget() {
    let gpus = vec![gpu(0, DeviceKind::Gpu, 16 << 30)];
    let here = machine(gpus);
    let all = fitted(&LlamaSettings::default(), &here).unwrap().remove(0);
    let own = for_builtin(|it| it.gpu_layers = Some(1));
    let config = fitted(&own, &here).unwrap().remove(0);
    assert!(config.weights() < all.weights(), "most layers stay off it");
    assert_eq!(config.cache_bytes + config.weights(), 15 << 30);
}

#[test]
#[cfg(feature = "llama")]
fn serves_all_models_even_if_only_one_fits_at_a_time() {
    let home = std::env::temp_dir().join(format!("room-{}", std::process::id()));
    let builtin = crate::resolve("builtin", &home).unwrap();
    let mut bytes = std::fs::read(&builtin.path).unwrap();
    for name in ["two", "three"] {
        // Changes the weights, so that the digests differ.
        *bytes.last_mut().unwrap() ^= 1 + u8::try_from(name.len()).unwrap();
        std::fs::write(home.join(format!("models/{name}.gguf")), &bytes).unwrap();
    }
    let names = ["builtin", "two", "three"].map(str::to_owned);
    let here = machine(Vec::new());
    let engine = |memory| {
        let settings = for_all(|it| it.memory = Some(memory));
        let found = found(&names, &home);
        let engines = engines(found, &[], (&settings, &here), &home);
        engines.unwrap().remove(0)
    };
    let all = engine(1 << 30);
    let one = engine(all.least(&all.models[0]));
    assert_eq!((one.models.len(), one.unserved.len()), (3, 0));
    std::fs::remove_dir_all(&home).unwrap();
}

#[test]
fn error_names_out_of_range_setting() {
    let why = check(&for_all(|it| it.parallel = Some(0))).unwrap_err();
    assert!(why.to_string().starts_with("parallel"), "{why}");
    let why = check(&for_builtin(|it| it.parallel = Some(0))).unwrap_err();
    assert!(
        why.to_string()
            .starts_with("llama.models.builtin: parallel"),
        "{why}"
    );
    let why = check(&for_all(|it| it.memory = Some(500))).unwrap_err();
    assert!(why.to_string().contains("needs a unit"), "{why}");
    assert_eq!(check(&LlamaSettings::default()), Ok(()));
}

#[test]
fn detects_cores_and_memory() {
    let here = Capacity::of_this_machine(&[], &LlamaSettings::default()).unwrap();
    let threads = available_parallelism().unwrap().get();
    assert!(here.cores >= 1 && here.cores as usize <= threads);
    assert!(here.memory > 1 << 20);
}

#[test]
fn integrated_gpu_shares_budget_with_cpu() {
    let here = machine(vec![gpu(0, DeviceKind::Integrated, 16 << 30)]);
    let settings = LlamaSettings::default();
    let lent = computer("any", &[], (&settings, &here), Path::new("")).unwrap();
    assert_eq!(lent.room, 7 << 30, "the free main memory, less its reserve");
    let need = |bytes, is_on_demand| Requirements {
        bytes,
        gpus: Vec::new(),
        is_on_demand,
    };
    let needs = [need(3, true), need(2, true), need(1, false)];
    let seat = |gpus: &[usize], models: &[usize]| Placement {
        gpus: gpus.to_vec(),
        models: models.to_vec(),
    };
    let seats = [seat(&[0], &[0, 1]), seat(&[], &[2])];
    assert_eq!(here.budgets(&seats, &needs), [6 << 30, 2 << 30]);
    let large = [need(5 << 30, true), need(1, true), need(5 << 30, true)];
    assert_eq!(here.budgets(&seats, &large), [5 << 30; 2]);
    let with_card = machine(vec![gpu(0, DeviceKind::Gpu, 16 << 30)]);
    assert_eq!(with_card.budgets(&seats, &needs), [8 << 30; 2]);
}

#[test]
fn firmware_reserved_memory_counts_as_dedicated() {
    let mut gpus = [16, 96].map(|gib| gpu(0, DeviceKind::Integrated, gib << 30));
    mark_reserved(&mut gpus, 32 << 30);
    assert_eq!(gpus.map(|gpu| gpu.shares_memory()), [true, false]);
}

#[test]
#[cfg(feature = "llama")]
fn memory_limit_applies_to_integrated_gpu() {
    let settings = for_all(|it| it.memory = Some(MEMORY_LEAST));
    for (kind, served) in [(DeviceKind::Integrated, 0), (DeviceKind::Gpu, 1)] {
        let engines = fitted(&settings, &machine(vec![gpu(0, kind, 4 << 30)])).unwrap();
        assert_eq!(engines[0].models.len(), served, "{kind:?}");
    }
}

#[test]
fn macos_free_memory_accounts_for_running_programs() {
    assert_eq!([2, 7, 15].map(|used| free_on_macos(16, used)), [14, 10, 10]);
}

#[test]
#[cfg(feature = "llama")]
fn limits_gpu_memory_and_ram_separately() {
    let limits = MemoryLimits {
        gpu: Some(6 << 30),
        main: Some(2 << 30),
    };
    let limit = |gpus, settings: &LlamaSettings| {
        let engines = fitted(settings, &machine(gpus).within(limits)).unwrap();
        (engines[0].memory_max, engines[0].memory().free)
    };
    let (card, usual) = (
        || vec![gpu(0, DeviceKind::Gpu, 12 << 30)],
        LlamaSettings::default(),
    );
    assert_eq!(limit(vec![], &usual), (2 << 30, Some(2 << 30)));
    assert_eq!(limit(card(), &usual), (6 << 30, Some(2 << 30)));
    assert_eq!(
        limit(card(), &for_all(|it| it.memory = Some(4 << 30))).0,
        4 << 30
    );
    let small = MemoryLimits {
        main: Some(1 << 10),
        gpu: None,
    };
    let engines = fitted(&usual, &machine(vec![]).within(small)).unwrap();
    assert!(engines[0].unserved[0].why.contains("the memory limit is"));
}
