//! Generates one test per file in `scenarios`, so that they run in parallel.

use std::error::Error;
use std::path::Path;
use std::{env, fs};

#[expect(
    clippy::disallowed_methods,
    reason = "Cargo tells a build script all by its environment"
)]
fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-changed=scenarios");
    let (mut all, mut on_hosts) = (String::new(), String::new());
    for file in fs::read_dir("scenarios")? {
        let path = file?.path();
        let stem = path.file_stem().and_then(|stem| stem.to_str());
        let name = stem.and_then(|stem| stem.split_once('_'));
        let (Some(stem), Some((_, name))) = (stem, name) else {
            return Err(format!("no number and name: {}", path.display()).into());
        };
        let test = |check: &str| {
            let path = format!("\"/scenarios/{stem}.toml\"");
            let source = format!("include_str!(concat!(env!(\"CARGO_MANIFEST_DIR\"), {path}))");
            format!("#[test]\nfn {name}() {{\n    {check}({source});\n}}\n")
        };
        all.push_str(&test("holds"));
        // Only the key is detected here. The test checks its value.
        let asks = |line: &str| line.trim_start().starts_with("hosts");
        if fs::read_to_string(&path)?.lines().any(asks) {
            on_hosts.push_str(&test("super::is_equal_on_hosts"));
        }
    }
    let hosts = "#[cfg(feature = \"conformance\")]\nmod equal_in_both_tiers";
    let text = format!("{all}\n{hosts} {{\n{on_hosts}}}\n");
    fs::write(Path::new(&env::var("OUT_DIR")?).join("scenarios.rs"), text)?;
    Ok(())
}
