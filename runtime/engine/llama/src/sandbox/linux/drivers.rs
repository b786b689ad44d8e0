//! Locates GPU drivers installed in non-standard paths.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};

/// The paths that a GPU engine must read to load its driver.
pub(super) fn places() -> Vec<PathBuf> {
    let lists = fs::read_dir("/etc/ld.so.conf.d")
        .into_iter()
        .flatten()
        .flatten();
    let lists = lists.map(|it| it.path()).chain(["/etc/ld.so.conf".into()]);
    let system = Vec::from_iter(lists.filter_map(|it| fs::read_to_string(it).ok())).join("\n");
    named_in(&system, std::env::vars_os())
}

/// `system` is the dynamic linker's configuration.
fn named_in(system: &str, variables: impl Iterator<Item = (OsString, OsString)>) -> Vec<PathBuf> {
    let mut all = Vec::from_iter(system.lines().map(|line| PathBuf::from(line.trim())));
    for (name, list) in variables {
        if name == "LD_LIBRARY_PATH" {
            all.extend(std::env::split_paths(&list));
        } else if name == "VK_DRIVER_FILES" || name == "VK_ICD_FILENAMES" {
            for manifest in std::env::split_paths(&list) {
                all.extend(library_folder(&manifest));
                all.push(manifest);
            }
        }
    }
    // A relative path would expose the node's working directory.
    all.retain(|path| path.is_absolute());
    all
}

/// The directory of the library in a Vulkan manifest, if the manifest gives a path.
fn library_folder(manifest: &Path) -> Option<PathBuf> {
    let json: serde_json::Value = serde_json::from_slice(&fs::read(manifest).ok()?).ok()?;
    let library = json["ICD"]["library_path"].as_str();
    let library = manifest
        .parent()?
        .join(library.filter(|it| it.contains('/'))?);
    Some(library.parent()?.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::forge::Home;

    #[test]
    fn allows_only_absolute_library_paths() {
        let home = Home::new("drivers");
        let manifest = home.0.join("mesa.json");
        fs::write(&manifest, r#"{"ICD":{"library_path":"/srv/mesa/radv.so"}}"#).unwrap();
        let variables = [
            ("LD_LIBRARY_PATH", "/srv/cuda::.:lib"),
            ("XDG_CACHE_HOME", "/srv/other"),
            ("VK_DRIVER_FILES", manifest.to_str().unwrap()),
        ];
        let variables = variables.map(|(name, value)| (name.into(), value.into()));
        let found = named_in(
            "# NVIDIA\ninclude /etc/x\n /run/nvidia\n",
            variables.into_iter(),
        );
        let expected = ["/run/nvidia", "/srv/cuda", "/srv/mesa"].map(PathBuf::from);
        assert_eq!(found, [&expected[..], &[manifest]].concat());
    }
}
