//! The models that clients may name, and those of this node that its user unloads.

use super::status::snapshot_of;
use super::{library, loading};
use crate::cli::ModelsCommand;
use crate::library::reference_elsewhere;
use crate::print::Output;
use anyhow::{Result, anyhow};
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
    let is_stored = loading::set_loaded(home, &named, is_loaded)?;
    let line = if is_loaded {
        "`mesh-node status` shows the progress"
    } else {
        "unloaded"
    };
    let json = json!({ "model": model, "loaded": is_loaded });
    Ok(Output::new(json, [line]).unsaved(!is_stored))
}

/// What the running node takes for a model: the name of one that it has, or the file of another.
fn known_to_node(home: &Path, model: &str) -> Result<String> {
    if loading::is_known(home, model)? {
        return Ok(model.to_owned());
    }
    let Some(found) = reference_elsewhere(home, model)? else {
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
