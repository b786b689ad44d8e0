//! The dependencies that each manifest names.

use super::table::{self, Crate, Layer, OWNED};
use crate::finding::Finding;
use crate::metadata::{Dependency, Package};

/// Where a new edge is written down.
const TABLE: &str = "bins/xtask/src/edges/table.rs";

/// Manifests that name what the table does not allow.
pub(super) fn check(members: &[&Package]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for member in members {
        let mut found = |what: String| findings.push(Finding::on(&member.name, what));
        let Some(row) = table::find(&member.name) else {
            found(format!("the crate is not in {TABLE}: say what it may see"));
            continue;
        };
        let folder = member.folder.as_deref().unwrap_or_default();
        if folder != row.folder {
            found(format!(
                "it lies in `{folder}`; its folder is `{}`",
                row.folder
            ));
        }
        for dependency in &member.dependencies {
            if let Some(why) = fault(row, dependency) {
                let whose = match dependency.dev {
                    true => "its tests depend",
                    false => "it depends",
                };
                found(format!("{whose} on `{}`{why}", dependency.name));
            }
        }
    }
    findings
}

/// Entries of the table that no manifest names: the row of a missing crate, or an unused foreign
/// name.
pub(super) fn stale(members: &[&Package]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for row in table::CRATES {
        let Some(member) = members.iter().find(|member| member.name == row.name) else {
            let what = format!("no crate has this name: take its row out of {TABLE}");
            findings.push(Finding::on(row.name, what));
            continue;
        };
        for (whose, listed, dev) in [
            ("it does", row.foreign, false),
            ("its tests do", row.tests, true),
        ] {
            let named = |name: &str| {
                let mut dependencies = member.dependencies.iter();
                dependencies.any(|one| one.name == name && one.dev == dev)
            };
            for name in listed.iter().filter(|name| !named(name)) {
                let what = format!("{whose} not depend on `{name}`, which {TABLE} lists");
                findings.push(Finding::on(row.name, what));
            }
        }
    }
    findings
}

/// Packages whose code is neither in the workspace nor at a source that `cargo deny` checks.
pub(super) fn local(packages: &[Package]) -> Vec<Finding> {
    let is_local = |package: &&Package| package.folder.is_none() && !package.has_source;
    let what = "it lies in a folder outside the workspace: take it from the registry";
    let local = packages.iter().filter(is_local);
    local
        .map(|package| Finding::on(&package.name, what))
        .collect()
}

/// Why a crate may not depend on another one.
fn fault(row: &Crate, dependency: &Dependency) -> Option<String> {
    let Dependency { name, dev, .. } = dependency;
    let apart = |layer| (*dev || dependency.optional) && row.layer.sees_apart(layer);
    if let Some(other) = table::find(name) {
        let (mine, theirs) = (row.layer, other.layer);
        let is_seen = mine.sees().contains(&theirs) || apart(theirs);
        return (!is_seen).then(|| format!("; {mine:?} must not see {theirs:?}"));
    }
    let mut owned = OWNED.iter();
    let owned = owned.find(|(pattern, _)| table::matches(pattern, name));
    // Dependencies of tests do not run in a node.
    let owned = owned.filter(|_| !*dev && row.layer != Layer::Free);
    if let Some((_, owners)) = owned {
        let mut layers = [row.layer]
            .into_iter()
            .chain(apart(Layer::Host).then_some(Layer::Host));
        let is_owner = layers.any(|layer| owners.has(&format!("{layer:?}")));
        if !is_owner && !owners.has(row.name) {
            return Some(format!(", which belongs to {}", owners.0));
        }
    }
    let listed = if *dev { row.tests } else { row.foreign };
    (!listed.has(name)).then(|| format!(", which its row in {TABLE} does not list"))
}
