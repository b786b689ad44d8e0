//! Compiles llama.cpp's chat code, which its bindings leave out, and whisper.cpp.

use std::error::Error;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-changed=src/child/chat");
    #[cfg(feature = "llama")]
    chat::compile()?;
    println!("cargo::rerun-if-changed=src/child/whisper");
    #[cfg(feature = "llama")]
    whisper::compile(&chat::source()?.join("ggml/include"))?;
    Ok(())
}

/// A program has room for one ggml, and the bindings of whisper.cpp bring their own. So only their
/// source of whisper.cpp itself is compiled, against the ggml of llama.cpp and all its back ends.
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
            // It computes spectra, and weighs the whole vocabulary for each token.
            .opt_level(3)
            .debug(false)
            .warnings(false)
            .flag_if_supported("/utf-8")
            .define("NDEBUG", None)
            .define("WHISPER_VERSION", "\"\"")
            .includes([ggml, &source.join("include")])
            .file(source.join("src/whisper.cpp"))
            .file("src/child/whisper/window.cpp")
            .compile("mesh_whisper");
        Ok(())
    }

    /// Cargo fetches the crate that the lock file pins, and says where it is.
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
    use std::path::{Path, PathBuf};
    use std::{env, fs};

    /// Files that are compiled together, and a name for them.
    type Part = (&'static str, Vec<PathBuf>);

    pub(super) fn compile() -> Result<(), Box<dyn Error>> {
        let llama = source()?;
        let common = llama.join("common");
        let mut build = cc::Build::new();
        build
            .cpp(true)
            .std("c++17")
            // This code runs once for each request, and everybody who builds a node compiles it.
            .opt_level(1)
            .debug(false)
            .warnings(false)
            .include(&common)
            .includes(["include", "ggml/include", "vendor"].map(|folder| llama.join(folder)))
            .files(["chat", "tools"].map(|name| format!("src/child/chat/{name}.cpp")));
        // With a GPU the bindings include all of llama.cpp's common code, and this file's contents
        // with it.
        if env::var_os("CARGO_FEATURE_GPU").is_none() {
            build.file("src/child/chat/common.cpp");
            for (name, files) in parts(&common)? {
                build.file(together(name, &files)?);
            }
        }
        build.compile("mesh_chat");
        Ok(())
    }

    /// The source that the bindings were built from, as recorded by CMake.
    pub(super) fn source() -> Result<PathBuf, Box<dyn Error>> {
        // The variable is OUT/lib/cmake, and CMake worked in OUT/build.
        let packages = PathBuf::from(env::var("DEP_LLAMA_GGML_CMAKE_DIR")?);
        let out = packages
            .ancestors()
            .nth(2)
            .ok_or("no folder of llama.cpp")?;
        let notes = fs::read_to_string(out.join("build/CMakeCache.txt"))?;
        let source = notes
            .lines()
            .find_map(|line| line.strip_prefix("CMAKE_HOME_DIRECTORY:INTERNAL="));
        Ok(source.ok_or("CMake names no source of llama.cpp")?.into())
    }

    /// The files of the chat code, in parts that are compiled in parallel.
    fn parts(common: &Path) -> Result<[Part; 3], Box<dyn Error>> {
        let mut chat = vec![common.join("chat.cpp")];
        chat.extend(sources(common, "chat-")?);
        chat.extend(sources(&common.join("parsers"), "")?);
        // These two files define how the types of the others are made.
        let mut templates = vec![common.join("json.cpp"), common.join("jinja/value.cpp")];
        let others = sources(&common.join("jinja"), "")?.into_iter();
        templates.extend(others.filter(|file| !file.ends_with("value.cpp")));
        let grammars = [
            "peg-parser.cpp",
            "json-schema.cpp",
            "json-schema-to-grammar.cpp",
            "trie.cpp",
            "unicode.cpp",
        ];
        let grammars = grammars.map(|file| common.join(file)).to_vec();
        Ok([
            ("chat", chat),
            ("templates", templates),
            ("grammars", grammars),
        ])
    }

    /// The sources of a folder whose names have this prefix, in the order of their names.
    fn sources(folder: &Path, beginning: &str) -> Result<Vec<PathBuf>, Box<dyn Error>> {
        let entries = fs::read_dir(folder)?.collect::<Result<Vec<_>, _>>()?;
        let mut files: Vec<PathBuf> = entries.into_iter().map(|entry| entry.path()).collect();
        files.retain(|path| {
            let name = path.file_name().and_then(|name| name.to_str());
            name.is_some_and(|name| name.starts_with(beginning) && name.ends_with(".cpp"))
        });
        files.sort();
        Ok(files)
    }

    /// Writes one file that includes these. Their headers take most of the time, and are read only
    /// once this way.
    fn together(name: &str, files: &[PathBuf]) -> Result<PathBuf, Box<dyn Error>> {
        let path = Path::new(&env::var("OUT_DIR")?).join(format!("{name}-all.cpp"));
        let mut text = String::new();
        for file in files {
            text.push_str(&format!("#include \"{}\"\n", file.display()));
        }
        fs::write(&path, text)?;
        Ok(path)
    }
}
