//! The models that clients may name, and those of this node that its user unloads.

use super::status::snapshot_of;
use super::{library, order};
use crate::cli::ModelsCommand;
use crate::library::reference_elsewhere;
use crate::print::Output;
use anyhow::{Result, anyhow};
use node::control::Request;
use serde_json::{Value, json};
use std::path::Path;

pub(super) fn run(home: &Path, command: Option<ModelsCommand>) -> Result<Output> {
    let (model, is_loaded) = match command {
        Some(ModelsCommand::Load { model }) => (model, true),
        Some(ModelsCommand::Unload { model }) => (model, false),
        Some(ModelsCommand::Find) => return Ok(library::find(home)),
        Some(ModelsCommand::Fit) => return super::fit::show(home),
        None => return list(home),
    };
    let named = if is_loaded {
        known_to_node(home, &model)?
    } else {
        model.clone()
    };
    let request = Request::Load {
        model: named,
        is_loaded,
    };
    order(home, &request)?;
    let line = if is_loaded {
        "`mesh-node status` shows the progress"
    } else {
        "unloaded"
    };
    Ok(Output::new(
        json!({ "model": model, "loaded": is_loaded }),
        [line],
    ))
}

/// What the running node takes for a model: the name of one that it has, or the file of another.
fn known_to_node(home: &Path, model: &str) -> Result<String> {
    let (_, snapshot) = snapshot_of(home)?;
    let mut files = snapshot.devices().flat_map(|(id, _)| snapshot.files(id));
    let name = model.split('@').next().unwrap_or(model);
    let has_it = files.any(|file| file.name.eq_ignore_ascii_case(name));
    let found = || reference_elsewhere(home, model);
    let Some(found) = (!has_it).then(found).flatten() else {
        return Ok(model.to_owned());
    };
    // A large file takes longer to be read than a node has for its answer. The home remembers what
    // was found.
    node::resolve(&found, home).map_err(|why| anyhow!(why))?;
    Ok(found)
}

fn list(home: &Path) -> Result<Output> {
    let (_, snapshot) = snapshot_of(home)?;
    let rows = snapshot.models().map(|model| {
        json!({
            "id": model.name.to_string(),
            "digest": model.model.to_string(),
            "context": model.context,
            "family": &*model.lineage.family,
            "mode": &*model.lineage.mode,
            "inputs": model.lineage.inputs(),
        })
    });
    let rows: Vec<Value> = rows.collect();
    // Scripts compare whole lines.
    let names = snapshot.models().map(|model| model.name.to_string());
    Ok(Output::new(json!({ "models": rows }), names))
}
