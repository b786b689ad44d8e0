use super::*;
use crate::listing::{projector, variants};
use messages::Label;
use messages::ports::fetcher::RemoteFile;
use models::gguf::{Cache, CacheType, read_header};
use models::plan::CacheChoice;
use std::collections::BTreeMap;

/// Names and sizes as huggingface.co publishes them for three of Unsloth's repositories.
const PUBLISHED: &str = include_str!("../../../../../tests/samples/hub-files.json");
const BUILTIN: &[u8] = include_bytes!("../../../../engine/models/model/builtin.gguf");
const GIB: u64 = 1 << 30;

/// A header with the context and the caches of Qwen 3.5.
fn header() -> Header {
    let cache = Cache {
        bytes_per_token: 32 << 10,
        state_bytes: 52_690_944,
        ..Cache::default()
    };
    Header {
        context_length: 262_144,
        cache,
        reserves: true,
        ..read_header(BUILTIN, BUILTIN.len() as u64).unwrap()
    }
}

/// A computer whose system and programs take a quarter of its memory, and 4 GiB at most.
fn computer(gib: u64, gpu: Option<(&str, DeviceKind, u64)>) -> Capacity {
    let gpus = gpu.map(|(description, kind, free)| Device {
        name: Label::truncated("GPU0"),
        description: Label::truncated(description),
        kind,
        total: free,
        software: 0,
        free,
    });
    let used = (gib * GIB / 4).min(4 * GIB);
    Capacity::new(gib * GIB - used, gpus.into_iter().collect())
}

fn processor(gib: u64) -> Capacity {
    computer(gib, None)
}

/// The desktop takes half a gibibyte of the card.
fn card(gib: u64, main_gib: u64) -> Capacity {
    let free = gib * GIB - GIB / 2;
    computer(main_gib, Some(("NVIDIA GeForce", DeviceKind::Gpu, free)))
}

/// Metal may use two thirds of the memory.
fn mac(gib: u64) -> Capacity {
    computer(gib, Some(("Apple M2", DeviceKind::Gpu, gib * GIB / 3 * 2)))
}

fn laptop(gib: u64) -> Capacity {
    let gpu = ("Intel Iris Xe", DeviceKind::Integrated, gib * GIB / 4 * 3);
    computer(gib, Some(gpu))
}

fn repository(files: &BTreeMap<String, u64>, header: Header) -> (Vec<Variant>, Common) {
    let file = |(path, bytes): (&String, &u64)| RemoteFile {
        path: path.clone(),
        bytes: *bytes,
        sha256: None,
    };
    let files: Vec<RemoteFile> = files.iter().map(file).collect();
    let common = Common {
        header,
        projector: projector(&files).map_or(0, |it| it.bytes),
        draft: None,
        tuning: Tuning::default(),
    };
    (variants(&files), common)
}

fn chosen(files: &BTreeMap<String, u64>, computer: &Capacity, settings: &LlamaSettings) -> String {
    let (all, common) = repository(files, header());
    let chosen = choose(&all, &common, (computer, settings));
    chosen.map_or("-", |it| &it.quant).to_owned()
}

/// The headers of Qwen3.5 4B, Qwen3.5 9B and Qwen3.6 35B-A3B, by their published configurations.
fn recommended() -> [Header; 3] {
    let of = |billions: u64, width: u64, kib: u64, state_bytes, is_mixture| {
        let mut header = header();
        (header.cache.bytes_per_token, header.cache.state_bytes) = (kib << 10, state_bytes);
        (header.cache.quantizes, header.cache.rolls_back) = (true, true);
        header.summary.parameters = billions * 1_000_000_000;
        header.summary.table_parameters = width * 248_320;
        header.summary.is_mixture = is_mixture;
        header.summary.expert_parameters = u64::from(is_mixture) * 32_200_000_000;
        header
    };
    [
        of(4, 0, 32, 52_690_944, false),
        of(9, 4_096, 32, 52_690_944, false),
        of(35, 2_048, 20, 65_863_680, true),
    ]
}

/// The file that a computer downloads, and how it runs: its context in units of 1,024 tokens, and
/// what is not as usual.
fn outcome(all: &[Variant], common: &Common, computer: &Capacity) -> String {
    let settings = LlamaSettings::default();
    let Some(chosen) = choose(all, common, (computer, &settings)) else {
        return "-".to_owned();
    };
    let model = common.model(chosen, 1);
    let engine = computer.engine_for(model.clone(), &settings);
    let ((room, is_whole), batch) = (engine.expected(0), engine.batch(&model));
    let fit = computer.fit_file(model, &settings);
    assert_eq!((fit.context, fit.is_on_gpu), (room.context, is_whole));
    assert!(room.floor >= CONTEXT_USUAL && room.context >= room.floor);
    let words = [
        Some(format!("{} {}k", chosen.quant, fit.context >> 10)),
        (room.cache_type == CacheType::Q8_0).then(|| "q8_0".to_owned()),
        (!is_whole).then(|| "partly".to_owned()),
        (batch != 512).then(|| format!("batch {batch}")),
    ];
    Vec::from_iter(words.into_iter().flatten()).join(" ")
}

#[test]
fn the_recommended_models_get_their_context_and_batch_on_cards_and_macs() {
    // Each row has Qwen3.5 4B, Qwen3.5 9B and Qwen3.6 35B-A3B.
    let table = [
        (
            "8 GB card",
            card(8, 32),
            "Q6_K_XL 15k, Q4_K_XL 8k q8_0 partly, Q4_K_M 32k partly batch 2048",
        ),
        (
            "12 GB card",
            card(12, 32),
            "Q6_K_XL 128k, Q6_K_XL 22k, Q4_K_M 32k partly batch 2048",
        ),
        (
            "16 GB card",
            card(16, 32),
            "Q6_K_XL 128k, Q6_K_XL 128k, Q4_K_M 32k partly batch 2048",
        ),
        (
            "24 GB card",
            card(24, 64),
            "Q6_K_XL 128k, Q6_K_XL 128k, Q4_K_S 67k",
        ),
        (
            "8 GB Mac",
            mac(8),
            "Q4_K_XL 19k q8_0, Q2_K_XL 8k q8_0 partly, -",
        ),
        (
            "16 GB Mac",
            mac(16),
            "Q5_K_XL 75k, Q4_K_XL 41k, IQ2_XXS 17k q8_0 partly",
        ),
        (
            "24 GB Mac",
            mac(24),
            "Q6_K_XL 128k, Q5_K_XL 128k, IQ4_NL 32k partly",
        ),
        (
            "32 GB Mac",
            mac(32),
            "Q6_K_XL 128k, Q6_K_XL 128k, IQ4_NL 53k",
        ),
        (
            "48 GB Mac",
            mac(48),
            "Q6_K_XL 128k, Q6_K_XL 128k, Q4_K_M 128k",
        ),
        (
            "64 GB Mac",
            mac(64),
            "Q6_K_XL 128k, Q6_K_XL 128k, Q4_K_M 128k",
        ),
    ];
    let repositories = published().into_values().zip(recommended());
    let repositories = Vec::from_iter(repositories.map(|(files, it)| repository(&files, it)));
    let wrong = table.iter().filter_map(|(name, computer, expected)| {
        let row = repositories.iter();
        let row = Vec::from_iter(row.map(|(all, common)| outcome(all, common, computer)));
        (row.join(", ") != *expected).then(|| format!("{name}: {:?}", row.join(", ")))
    });
    assert_eq!(wrong.collect::<Vec<_>>(), [""; 0]);
}

#[test]
fn the_smallest_recommended_model_is_whole_and_has_a_long_context_on_each_of_them() {
    let [mut header, ..] = recommended();
    (header.cache.bytes_per_token, header.cache.state_bytes) = (12 << 10, 20_201_472);
    // The sample lacks its repository. These are about the sizes of its files.
    let files = [
        ("m-Q4_K_M.gguf", 1_300_000_000),
        ("mmproj-F16.gguf", 700_000_000),
    ];
    let (all, common) = repository(&files.map(|it| (it.0.to_owned(), it.1)).into(), header);
    let cards = [8, 12, 16, 24].map(|gib| card(gib, 16));
    for computer in cards.into_iter().chain([8, 16, 24, 32, 48, 64].map(mac)) {
        let fit = computer.fit_file(common.model(&all[0], 1), &LlamaSettings::default());
        assert!(
            fit.is_on_gpu && fit.context >= 32_768,
            "{fit:?} on {computer:?}"
        );
    }
}

#[test]
fn a_listing_with_absurd_sizes_fits_nowhere() {
    let files = [
        ("m-Q8_0.gguf".to_owned(), u64::MAX - 1),
        ("mmproj-F16.gguf".to_owned(), 1 << 40),
    ];
    for computer in [processor(16), card(8, 16), mac(16)] {
        assert_eq!(
            chosen(&files.clone().into(), &computer, &LlamaSettings::default()),
            "-"
        );
    }
}

#[test]
fn the_type_of_the_cache_and_an_mtp_file_count() {
    let [header, ..] = recommended();
    let (all, plain) = repository(&published()["unsloth/Qwen3.5-4B-GGUF"], header.clone());
    let with = |change: &dyn Fn(&mut Common)| {
        let mut common = plain.clone();
        change(&mut common);
        outcome(&all, &common, &card(8, 16))
    };
    let cache_type = Some(CacheChoice::Fixed(CacheType::Q4_0));
    let draft = Some(Draft::planned(header, GIB / 4));
    let found = [
        with(&|_| {}),
        with(&|it| it.tuning.all.cache_type = cache_type),
        with(&|it| it.draft.clone_from(&draft)),
        with(&|it| it.tuning.all.batch = Some(4_096)),
    ];
    assert_eq!(
        found,
        [
            "Q6_K_XL 15k",
            "Q6_K_XL 54k",
            "Q5_K_XL 60k",
            "Q5_K_XL 24k q8_0 batch 4096"
        ]
    );
}

fn published() -> BTreeMap<String, BTreeMap<String, u64>> {
    serde_json::from_str(PUBLISHED).unwrap()
}

#[test]
fn each_computer_gets_its_file_of_the_recommended_models() {
    // The columns are Qwen3.5 4B, Qwen3.5 9B and Qwen3.6 35B-A3B.
    let table = [
        ("processor, 4 GB", processor(4), "- - -"),
        ("processor, 8 GB", processor(8), "Q4_K_XL Q2_K_XL -"),
        ("processor, 16 GB", processor(16), "Q4_K_XL Q4_K_XL IQ2_XXS"),
        ("processor, 32 GB", processor(32), "Q4_K_XL Q4_K_XL Q4_K_M"),
        ("processor, 64 GB", processor(64), "Q4_K_XL Q4_K_XL Q4_K_M"),
        ("GPU, 4 GB", card(4, 16), "Q4_K_XL Q4_K_XL IQ3_S"),
        ("GPU, 8 GB", card(8, 16), "Q6_K_XL Q4_K_XL IQ4_XS"),
        ("GPU, 12 GB", card(12, 32), "Q6_K_XL Q6_K_XL Q4_K_M"),
        ("GPU, 16 GB", card(16, 32), "Q6_K_XL Q6_K_XL Q4_K_M"),
        ("GPU, 24 GB", card(24, 64), "Q6_K_XL Q6_K_XL Q4_K_M"),
        ("Mac, 8 GB", mac(8), "Q4_K_XL Q2_K_XL -"),
        ("Mac, 16 GB", mac(16), "Q5_K_XL Q4_K_XL IQ2_XXS"),
        ("Mac, 24 GB", mac(24), "Q6_K_XL Q4_K_XL IQ4_NL"),
        ("Mac, 32 GB", mac(32), "Q6_K_XL Q6_K_XL IQ4_NL"),
        ("integrated, 8 GB", laptop(8), "Q4_K_XL Q2_K_XL -"),
        ("integrated, 32 GB", laptop(32), "Q4_K_XL Q4_K_XL Q4_K_M"),
    ];
    let (repositories, settings) = (published(), LlamaSettings::default());
    let wrong = table.iter().filter_map(|(name, computer, expected)| {
        let row = repositories.values();
        let row: Vec<String> = row.map(|it| chosen(it, computer, &settings)).collect();
        (row.join(" ") != *expected).then(|| format!("{name}: {row:?}, not {expected}"))
    });
    assert_eq!(wrong.collect::<Vec<_>>(), [""; 0]);
}

#[test]
fn a_repository_without_q4_k_m_gives_its_nearest() {
    let settings = LlamaSettings::default();
    for (quants, on_processor, on_gpu) in [
        (
            "Q4_0 Q4_K_S Q4_K_M Q4_K_L Q8_0 Q8_K_XL F16",
            "Q4_K_M",
            "Q8_0",
        ),
        ("IQ4_XS Q4_0 Q4_1 BF16", "IQ4_XS", "IQ4_XS"),
        ("Q3_K_M Q5_K_M Q6_K", "Q5_K_M", "Q6_K"),
        ("NVFP4 F16", "NVFP4", "NVFP4"),
        ("Q2_K F16 F32", "F16", "F16"),
        ("TQ1_0 Q2_K", "Q2_K", "Q2_K"),
        ("unnamed", "", ""),
    ] {
        let sizes = (1..).map(|at| at * GIB / 4);
        let names = quants.split(' ').map(|quant| format!("m-{quant}.gguf"));
        let files = names.zip(sizes).collect();
        assert_eq!(chosen(&files, &processor(16), &settings), on_processor);
        assert_eq!(chosen(&files, &card(8, 16), &settings), on_gpu);
    }
}

#[test]
fn the_users_settings_count() {
    let files = &published()["unsloth/Qwen3.5-4B-GGUF"];
    let with = |computer, change: fn(&mut LlamaSettings)| {
        let mut settings = LlamaSettings::default();
        change(&mut settings);
        chosen(files, &computer, &settings)
    };
    assert_eq!(with(card(24, 64), |it| it.gpu_layers = Some(0)), "Q4_K_XL");
    assert_eq!(with(processor(64), |it| it.context = Some(512)), "Q4_K_XL");
    assert_eq!(
        with(processor(64), |it| it.memory = Some(7 * GIB / 2)),
        "Q3_K_XL"
    );
}
