//! Compiles our kernels, whisper.cpp, and the chat and MTP shims missing from llama.cpp's bindings.
//! Also checks the Vulkan shaders.

#[cfg(feature = "llama")]
#[path = "build/kernels.rs"]
mod kernels;

use std::error::Error;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-changed=src/chat");
    println!("cargo::rerun-if-changed=src/speculation/nextn.cpp");
    println!("cargo::rerun-if-changed=src/graph/callback.cpp");
    #[cfg(feature = "llama")]
    kernels::compile()?;
    #[cfg(feature = "llama")]
    chat::compile()?;
    #[cfg(feature = "gpu")]
    shaders::check(&chat::build_folder()?)?;
    println!("cargo::rerun-if-changed=src/whisper");
    #[cfg(feature = "llama")]
    whisper::compile(&chat::source()?.join("ggml/include"))?;
    Ok(())
}

/// llama.cpp silently skips shaders that `glslc` cannot compile.
#[cfg(feature = "gpu")]
mod shaders {
    use std::path::Path;

    /// The CMake variables that record which features `glslc` supports.
    const FEATURES: [(&str, &str); 4] = [
        ("COOPMAT", "cooperative matrices"),
        ("COOPMAT2", "NVIDIA's cooperative matrices"),
        ("INTEGER_DOT", "integer dot products"),
        ("BFLOAT16", "bfloat16"),
    ];

    pub(super) fn check(build: &Path) -> Result<(), String> {
        let generator =
            "ggml/src/ggml-vulkan/vulkan-shaders-gen-prefix/src/vulkan-shaders-gen-build";
        let Ok(cache) = std::fs::read_to_string(build.join(generator).join("CMakeCache.txt"))
        else {
            return Ok(());
        };
        let lacks = |name| !cache.contains(&format!("GGML_VULKAN_{name}_GLSLC_SUPPORT:"));
        let lacking = FEATURES.into_iter().filter(|(name, _)| lacks(*name));
        let lacking = Vec::from_iter(lacking.map(|(_, words)| words)).join(", ");
        let why = format!(
            "glslc cannot compile {lacking}, so graphics cards will read prompts slowly. Install \
             a current shaderc, run `cargo clean -p llama-cpp-sys-2` for this profile, and build \
             again"
        );
        match lacking.is_empty() {
            true => {}
            false if cfg!(feature = "portable") => return Err(why),
            false => println!("cargo::warning={why}"),
        }
        Ok(())
    }
}

/// A binary can link only one ggml, and the whisper.cpp bindings bundle their own. So compile only
/// their whisper.cpp source, against llama.cpp's ggml and all its backends.
#[cfg(feature = "llama")]
#[expect(
    clippy::disallowed_methods,
    reason = "Cargo tells a build script all by its environment"
)]
mod whisper {
    use std::env;
    use std::error::Error;
    use std::path::{Path, PathBuf};
    use std::process::{Command, Stdio};

    pub(super) fn compile(ggml: &Path) -> Result<(), Box<dyn Error>> {
        let source = source()?;
        cc::Build::new()
            .cpp(true)
            .std("c++17")
            // It computes spectrograms and scores the whole vocabulary for every token.
            .opt_level(3)
            .debug(false)
            .warnings(false)
            .flag_if_supported("/utf-8")
            .define("NDEBUG", None)
            .define("WHISPER_VERSION", "\"\"")
            .includes([ggml, &source.join("include")])
            .file(source.join("src/whisper.cpp"))
            .file("src/whisper/window.cpp")
            .compile("mesh_whisper");
        Ok(())
    }

    /// Locates the source of the crate version pinned in the lock file, fetching it if needed.
    fn source() -> Result<PathBuf, Box<dyn Error>> {
        let answer = Command::new(env::var("CARGO")?)
            .args([
                "metadata",
                "--format-version=1",
                "--features=whisper-source",
            ])
            .args(["--filter-platform", &env::var("TARGET")?])
            .stderr(Stdio::inherit())
            .output()?;
        let metadata: serde_json::Value = serde_json::from_slice(&answer.stdout)?;
        let mut packages = metadata["packages"].as_array().into_iter().flatten();
        let package = packages.find(|package| package["name"] == "whisper-rs-sys");
        let manifest = package.and_then(|package| package["manifest_path"].as_str());
        let manifest = manifest.ok_or("Cargo names no source of whisper.cpp")?;
        Ok(Path::new(manifest).with_file_name("whisper.cpp"))
    }
}

#[cfg(feature = "llama")]
#[expect(
    clippy::disallowed_methods,
    reason = "Cargo tells a build script all by its environment"
)]
mod chat {
    use std::error::Error;
    use std::path::PathBuf;
    use std::{env, fs};

    pub(super) fn compile() -> Result<(), Box<dyn Error>> {
        let llama = source()?;
        let folders = ["common", "src", "include", "ggml/include", "vendor"];
        cc::Build::new()
            .cpp(true)
            .std("c++17")
            // This code runs only once per request, so favour compile time.
            .opt_level(1)
            .debug(false)
            .warnings(false)
            .includes(folders.map(|folder| llama.join(folder)))
            .files(["chat", "tools"].map(|name| format!("src/chat/{name}.cpp")))
            .files(["src/speculation/nextn.cpp", "src/graph/callback.cpp"])
            .compile("mesh_chat");
        Ok(())
    }

    /// The source that the bindings were built from, as recorded by CMake.
    pub(super) fn source() -> Result<PathBuf, Box<dyn Error>> {
        let source = cached("CMAKE_HOME_DIRECTORY")?;
        Ok(source.ok_or("CMake names no source of llama.cpp")?.into())
    }

    pub(super) fn build_folder() -> Result<PathBuf, Box<dyn Error>> {
        // The variable is OUT/lib/cmake.
        let packages = PathBuf::from(env::var("DEP_LLAMA_GGML_CMAKE_DIR")?);
        let out = packages.ancestors().nth(2);
        Ok(out.ok_or("no folder of llama.cpp")?.join("build"))
    }

    /// Reads a variable from llama.cpp's CMake cache.
    pub(super) fn cached(name: &str) -> Result<Option<String>, Box<dyn Error>> {
        let notes = fs::read_to_string(build_folder()?.join("CMakeCache.txt"))?;
        let prefix = format!("{name}:");
        let value = notes
            .lines()
            .find_map(|line| line.strip_prefix(&prefix)?.split_once('='));
        Ok(value.map(|(_, value)| value.to_owned()))
    }
}
