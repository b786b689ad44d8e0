use super::*;
use crate::listing::{projector, variants};
use messages::Label;
use messages::ports::fetcher::RemoteFile;
use models::gguf::{Cache, read_header};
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

fn chosen(files: &BTreeMap<String, u64>, computer: &Capacity, settings: &LlamaSettings) -> String {
    let file = |(path, bytes): (&String, &u64)| RemoteFile {
        path: path.clone(),
        bytes: *bytes,
        sha256: None,
    };
    let files: Vec<RemoteFile> = files.iter().map(file).collect();
    let (all, projector) = (variants(&files), projector(&files).map_or(0, |it| it.bytes));
    let chosen = choose((&all, projector), &header(), (computer, settings));
    chosen.map_or("-", |it| &it.quant).to_owned()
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
