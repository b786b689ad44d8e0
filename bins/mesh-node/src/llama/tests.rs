use super::*;
use node::{CacheChoice, Kernels, Speculation};

#[test]
fn sizes_are_read_as_people_write_them() {
    for (text, size) in [
        ("6GiB", 6 << 30),
        ("6 GB", 6 << 30),
        ("500m", 500 << 20),
        (" 12 ", 12),
        ("1TiB", 1 << 40),
        ("6.5GiB", 13 << 29),
        ("1,5 gb", 3 << 29),
    ] {
        assert_eq!(bytes(text), Ok(size), "{text}");
    }
    for text in [
        "",
        "GiB",
        "6.5",
        "1,500MB",
        "-1",
        "6 lots",
        "99999999999999999999",
    ] {
        assert!(bytes(text).is_err(), "{text}");
    }
}

#[test]
fn a_flag_wins_over_the_table_and_the_table_over_the_machine() {
    let text = "[llama]\nthreads = 3\ncontext = 4096\nmemory = '2GiB'\nexact = true";
    let file = crate::file::File::parse(text).unwrap().0.llama;
    let flags = Llama {
        threads: Some(7),
        ..Llama::default()
    };
    let settings = flags.settings(&file);
    assert_eq!((settings.threads, settings.context), (Some(7), Some(4_096)));
    assert_eq!((settings.memory, settings.exact), (Some(2 << 30), true));
    assert_eq!(settings.parallel, None);
    let again: Llama = toml::from_str(&toml::to_string(&file.table()).unwrap()).unwrap();
    assert_eq!(again, file);
    let used = InUse {
        threads: 3,
        context: 4_096,
        parallel: 4,
        devices: Vec::new(),
        memory: 2 << 30,
    };
    let left = [
        "# llama.parallel = 4",
        "# llama.gpu_layers = 0",
        "# llama.devices: the processor, because no GPU can be used",
        "# llama.batch: 512, or 2048 for a mixture that is larger than the GPU",
        "# llama.cache_type = \"auto\"",
        "# llama.speculation = \"auto\"",
        "# llama.draft: a model's own MTP head, if it has one",
        "# llama.with: no model is split",
        "# llama.idle_unload: models stay in memory",
        "# llama.disk_cache = \"4GiB\"",
        "# llama.kernels = \"auto\"",
        "# llama.gpu_memory: no limit of its own",
        "# llama.main_memory: no limit of its own",
    ];
    assert_eq!(file.others(&Llama::default(), &used), left);
    assert_eq!(
        file.others(&flags, &used)[0],
        "# llama.threads = 7, set by a flag at startup"
    );
}

#[test]
fn tuning_is_read_in_any_case_and_a_wrong_word_names_the_right_ones() {
    let text = "[llama]\ncache_type = 'Q8_0'\nspeculation = 'off'\ndisk_cache = 0\n\
                kernels = 'Llama.cpp'\n\
                [llama.models.big]\nbatch = '2k'\ndraft = 'small'\nspeculation = ' Always'";
    let file = crate::file::File::parse(text).unwrap().0.llama;
    let flags = Llama {
        speculation: Some("AUTO".to_owned()),
        ..Llama::default()
    };
    let tuning = flags.tuning(&file);
    let q8 = CacheChoice::Fixed(node::gguf::CacheType::Q8_0);
    assert_eq!(
        (tuning.all.cache_type, tuning.all.speculation),
        (Some(q8), Some(Speculation::Auto))
    );
    let big = &tuning.models["big"];
    assert_eq!(
        (big.draft.as_deref(), big.speculation),
        (Some("small"), Some(Speculation::Always))
    );
    assert_eq!((tuning.all.batch, big.batch), (None, Some(2_048)));
    let refused = crate::file::File::parse("llama.batch = 9").unwrap_err();
    assert!(format!("{refused:?}").contains("from 32 to 8192"));
    assert_eq!(tuning.disk_cache, Some(0));
    assert_eq!(tuning.kernels, Kernels::LlamaCpp);
    let refused = format!(
        "{:?}",
        crate::file::File::parse("llama.cache_type = 'q8'").unwrap_err()
    );
    assert!(
        refused.contains("f16") && refused.contains("q4_0"),
        "{refused}"
    );
}

#[test]
fn an_engine_gets_the_switches_of_gpus_and_no_other_variables() {
    for (name, is_passed) in [
        ("GGML_METAL_NO_RESIDENCY", true),
        ("GGML_VK_DISABLE_COOPMAT", true),
        ("GGML_VK_VISIBLE_DEVICES", true),
        ("GGML_CUDA_DISABLE_GRAPHS", true),
        ("Cuda_Visible_Devices", true),
        ("GGML_BACKEND_PATH", false),
        ("HF_TOKEN", false),
    ] {
        assert_eq!(is_for_drivers(name), is_passed, "{name}");
    }
}
