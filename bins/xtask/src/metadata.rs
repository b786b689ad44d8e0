//! The data of `cargo metadata` about the packages.

use crate::workspace::Workspace;
use anyhow::{Context, Result};
use serde_json::Value;
use std::path::Path;

#[derive(Clone, Debug)]
pub(crate) struct Package {
    pub(crate) name: String,
    /// Its folder from the root, where it lies in this workspace.
    pub(crate) folder: Option<String>,
    /// Whether it comes from a registry or a repository.
    pub(crate) has_source: bool,
    pub(crate) dependencies: Vec<Dependency>,
}

#[derive(Clone, Debug)]
pub(crate) struct Dependency {
    pub(crate) name: String,
    /// Whether only tests, examples and benchmarks see it.
    pub(crate) dev: bool,
    /// Whether it is behind a feature.
    pub(crate) optional: bool,
}

/// Every package that is built on some platform of `deny.toml`, this workspace's included.
pub(crate) fn packages(workspace: &Workspace) -> Result<Vec<Package>> {
    let deny = workspace.read("deny.toml")?;
    let targets = platforms(&deny)?;
    let targets = targets.iter();
    let targets = targets.flat_map(|target| ["--filter-platform", target]);
    let arguments = ["metadata", "--format-version", "1"].into_iter();
    let json = workspace.cargo(&arguments.chain(targets).collect::<Vec<_>>())?;
    let value: Value = serde_json::from_str(&json).context("cargo metadata is not JSON")?;
    let root = value["workspace_root"].as_str();
    let root = root.context("cargo metadata names no root")?;
    let packages = value["packages"].as_array();
    let packages = packages.context("cargo metadata has no packages")?;
    packages.iter().map(|value| package(value, root)).collect()
}

/// The platforms that `deny.toml` lists.
fn platforms(deny: &str) -> Result<Vec<String>> {
    let deny: toml::Table = toml::from_str(deny).context("deny.toml cannot be read")?;
    let list = deny.get("graph").and_then(|table| table.get("targets"));
    let list = list.context("deny.toml has no `targets` in `graph`")?;
    let texts = list.clone().try_into();
    texts.context("`targets` in deny.toml is no list of texts")
}

fn package(value: &Value, root: &str) -> Result<Package> {
    let text = |field: &str| value[field].as_str().map(str::to_owned);
    let manifest = text("manifest_path").context("a package without a manifest")?;
    let folder = Path::new(&manifest)
        .parent()
        .and_then(|folder| folder.strip_prefix(root).ok());
    let has_source = !value["source"].is_null();
    let dependencies = value["dependencies"]
        .as_array()
        .map_or(&[][..], Vec::as_slice);
    Ok(Package {
        name: text("name").context("a package without a name")?,
        // Vendored sources lie inside the root and are not the workspace's own.
        folder: folder
            .filter(|_| !has_source)
            .map(|folder| folder.to_string_lossy().replace('\\', "/")),
        has_source,
        dependencies: dependencies.iter().map(dependency).collect::<Result<_>>()?,
    })
}

fn dependency(value: &Value) -> Result<Dependency> {
    let name = value["name"]
        .as_str()
        .context("a dependency without a name")?;
    Ok(Dependency {
        name: name.to_owned(),
        dev: value["kind"].as_str() == Some("dev"),
        optional: value["optional"].as_bool() == Some(true),
    })
}
