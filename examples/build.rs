//! Cuts the Rust code out of the manual, for `tests/manual.rs` to compile.

use std::error::Error;
use std::path::PathBuf;

const MANUAL: &str = "../docs/guides/embedding.md";
const CONTRIBUTING: &str = "../CONTRIBUTING.md";
const README: &str = "../README.md";

#[expect(
    clippy::disallowed_methods,
    reason = "Cargo names the folder for a build script's files in a variable"
)]
fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed={MANUAL}");
    let manual = std::fs::read_to_string(MANUAL)?;
    let mut programs: Vec<String> = Vec::new();
    for after in manual.split("```rust").skip(1) {
        let (code, _) = after.split_once("```").ok_or("a block has no end")?;
        // A block without `main` adds to the program before it.
        match programs.last_mut().filter(|_| !code.contains("fn main")) {
            Some(program) => program.push_str(code),
            None => programs.push(code.to_owned()),
        }
    }
    println!("cargo::rerun-if-changed={README}");
    let readme = std::fs::read_to_string(README)?;
    let test = readme
        .split("```")
        .find_map(|block| block.strip_prefix("rust"));
    programs.push(test.ok_or("the README has no test")?.to_owned());
    println!("cargo::rerun-if-changed={CONTRIBUTING}");
    let guide = std::fs::read_to_string(CONTRIBUTING)?;
    let (_, last) = guide.rsplit_once("```rust").ok_or("no actor")?;
    programs.extend(last.split("```").next().map(str::to_owned));
    let modules = programs.iter().enumerate();
    let modules = modules.map(|(at, code)| format!("mod program_{at} {{{code}}}\n"));
    let file = PathBuf::from(std::env::var("OUT_DIR")?).join("manual.rs");
    Ok(std::fs::write(file, modules.collect::<String>())?)
}
