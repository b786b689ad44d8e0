//! Builds ggml's CPU backend for the host CPU, with our kernels.
//!
//! The bindings' llama.cpp build is configured only through variables and flags, which a dependency
//! cannot set. So this crate rebuilds that one library and links the whole archive. It defines
//! every symbol in the bindings' copy, so the linker never loads that copy.
#![expect(
    clippy::disallowed_methods,
    reason = "Cargo configures a build script through its environment"
)]

use crate::chat::{cached, source};
use std::error::Error;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::{env, fs, io};

/// Maps Rust target features to ggml options.
const INSTRUCTIONS: [(&str, &str); 11] = [
    ("sse4.2", "GGML_SSE42"),
    ("avx", "GGML_AVX"),
    ("avx2", "GGML_AVX2"),
    ("bmi2", "GGML_BMI2"),
    ("f16c", "GGML_F16C"),
    ("fma", "GGML_FMA"),
    ("avxvnni", "GGML_AVX_VNNI"),
    ("avx512bw", "GGML_AVX512"),
    ("avx512bf16", "GGML_AVX512_BF16"),
    ("avx512vbmi", "GGML_AVX512_VBMI"),
    ("avx512vnni", "GGML_AVX512_VNNI"),
];

pub(super) fn compile() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=kernels");
    println!("cargo::rerun-if-env-changed=GGML_NATIVE");
    let is_on = |name| cached(name).map(|value| value.as_deref() == Some("ON"));
    if !is_on("BUILD_SHARED_LIBS")? {
        compile_back_end()?;
    } else if !is_on("MESH_KERNELS")? {
        // A shared library cannot be overridden. tools/llama/unity.cmake adds the kernels there.
        println!(
            "cargo::warning=This build lacks mesh-node's CPU kernels, because llama.cpp is built \
             as shared libraries. Link it statically, or run `make package` in a clone."
        );
        cc::Build::new()
            .cpp(true)
            .std("c++17")
            .include(source()?.join("ggml/include"))
            .file("kernels/choice.cpp")
            .compile("mesh_choice");
        return Ok(());
    }
    println!("cargo::rustc-env=MESH_KERNELS_DIGEST={:x}", digest()?);
    Ok(())
}

fn compile_back_end() -> Result<(), Box<dyn Error>> {
    // Otherwise CMake reuses the options and source directory of an earlier run.
    let _ = fs::remove_file(env::var("OUT_DIR")? + "/build/CMakeCache.txt");
    let mut config = cmake::Config::new("kernels");
    config.define("LLAMA", source()?);
    for name in ["BUILD_SHARED_LIBS", "GGML_METAL", "GGML_BLAS"] {
        config.define(name, "OFF");
    }
    for name in ["GGML_OPENMP", "GGML_LLAMAFILE"] {
        config.define(name, cached(name)?.unwrap_or_default());
    }
    if let Some(why) = why_not_native()? {
        println!("cargo::warning=The engine is not tuned for this processor, because {why}.");
        println!("cargo::rustc-env=MESH_GENERIC_CPU=1");
        config.define("GGML_NATIVE", "OFF");
        let features = env::var("CARGO_CFG_TARGET_FEATURE").unwrap_or_default();
        for (feature, option) in INSTRUCTIONS {
            if features.split(',').any(|it| it == feature) {
                config.define(option, "ON");
            }
        }
    } else {
        config.define("GGML_NATIVE", "ON");
    }
    // The bindings also read ggml's options from the environment.
    let options = INSTRUCTIONS.map(|(_, option)| option).into_iter();
    for name in options.chain(["GGML_CPU_ARM_ARCH", "GGML_CPU_REPACK"]) {
        println!("cargo::rerun-if-env-changed={name}");
        if let Some(value) = env::var_os(name) {
            config.define(name, value);
        }
    }
    // On MSVC, the cmake crate overrides the profile's flags.
    if env::var("CARGO_CFG_TARGET_ENV")? == "msvc" {
        config.cflag("/O2 /DNDEBUG").cxxflag("/O2 /DNDEBUG");
    }
    let folder = config.profile("Release").build_target("ggml-cpu").build();
    println!("cargo::rustc-link-search=native={}", folder.display());
    println!("cargo::rustc-link-lib=static:+whole-archive=mesh_ggml_cpu");
    Ok(())
}

fn why_not_native() -> Result<Option<&'static str>, env::VarError> {
    let flags = env::var("CARGO_ENCODED_RUSTFLAGS")?;
    let mut flags = flags.rsplit('\u{1f}');
    let cpu = flags.find_map(|flag| Some(flag.split_once("target-cpu=")?.1));
    let native = env::var("GGML_NATIVE").unwrap_or_default().to_uppercase();
    Ok(if env::var("HOST")? != env::var("TARGET")? {
        Some("it is cross-compiled")
    } else if ["OFF", "0", "NO", "FALSE"].contains(&&*native) {
        Some("GGML_NATIVE is off")
    } else {
        cpu.filter(|cpu| *cpu != "native")
            .map(|_| "target-cpu names another one")
    })
}

/// Hashes the kernel sources, so that a node benchmarks modified kernels again.
fn digest() -> io::Result<u64> {
    let entries = fs::read_dir("kernels")?.map(|entry| Ok(entry?.path()));
    let mut files = entries.collect::<io::Result<Vec<_>>>()?;
    files.sort();
    let mut hasher = DefaultHasher::new();
    for file in files.iter().filter(|it| it.is_file()) {
        fs::read(file)?.hash(&mut hasher);
    }
    Ok(hasher.finish())
}
