use super::*;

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
        "# llama.with: no model is split",
        "# llama.idle_unload: models stay in memory",
    ];
    assert_eq!(file.others(&Llama::default(), &used), left);
    assert_eq!(
        file.others(&flags, &used)[0],
        "# llama.threads = 7, a flag of the running node"
    );
}
