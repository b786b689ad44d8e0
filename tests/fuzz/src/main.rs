//! Runs the target that `FUZZ_TARGET` names under libFuzzer, with its seeds in `FUZZ_CORPUS`.
//! Without a name, it lists the targets.

#![no_main]
#![expect(
    clippy::disallowed_methods,
    clippy::expect_used,
    clippy::print_stdout,
    reason = "libFuzzer owns the command line, and a failed start ends the program"
)]

use fuzz::{TARGETS, Target};
use std::path::PathBuf;
use std::sync::LazyLock;
use std::{env, fs, panic, process};

static TARGET: LazyLock<&Target> = LazyLock::new(|| {
    let Ok(name) = env::var("FUZZ_TARGET") else {
        TARGETS.iter().for_each(|it| println!("{}", it.name));
        process::exit(0);
    };
    let target = TARGETS.iter().find(|it| it.name == name);
    target.expect("FUZZ_TARGET names a target")
});

fn prepare() {
    let seeds = (TARGET.seeds)();
    if let Some(corpus) = env::var_os("FUZZ_CORPUS").map(PathBuf::from) {
        for (number, seed) in seeds.iter().enumerate() {
            let written = fs::write(corpus.join(format!("seed-{number}")), seed);
            written.expect("FUZZ_CORPUS names a folder");
        }
    }
    // The reader of documents catches the panics of its libraries. Ours have relative paths, and
    // are findings even if they are caught.
    panic::set_hook(Box::new(|info| {
        eprintln!("{info}");
        if info
            .location()
            .is_some_and(|it| !it.file().starts_with('/'))
        {
            process::abort();
        }
    }));
}

libfuzzer_sys::fuzz_target!(init: prepare(), |bytes: &[u8]| {
    (TARGET.run)(bytes);
});
