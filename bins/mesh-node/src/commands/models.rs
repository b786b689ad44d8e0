//! The models that clients may name, and those of this node that its user unloads.

use super::status::snapshot_of;
use super::{client, library};
use crate::cli::ModelsCommand;
use crate::print::Output;
use anyhow::Result;
use serde_json::{Value, json};
use std::path::Path;

pub(super) fn run(home: &Path, command: Option<ModelsCommand>) -> Result<Output> {
    let (model, is_loaded) = match command {
        Some(ModelsCommand::Load { model, wait: true }) => {
            return Ok(Output::of(&client(home).load_and_wait(&model)?, ["loaded"]));
        }
        Some(ModelsCommand::Load { model, .. }) => (model, true),
        Some(ModelsCommand::Unload { model }) => (model, false),
        Some(ModelsCommand::Find) => return Ok(library::find(home)),
        Some(ModelsCommand::Fit) => return super::fit::show(home),
        None => return list(home),
    };
    let outcome = client(home).load(&model, is_loaded)?;
    let line = if is_loaded {
        "Run `mesh-node status` to see the progress."
    } else {
        "unloaded"
    };
    Ok(Output::of(&outcome, [line]))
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
            "asleep": model.compute.is_asleep(),
        })
    });
    let rows: Vec<Value> = rows.collect();
    // Scripts compare whole lines.
    let names = snapshot.models().map(|model| model.name.to_string());
    let mut output = Output::new(json!({ "models": rows }), names);
    let asleep = snapshot.models().filter(|model| model.compute.is_asleep());
    let note = |name| format!("{name} is on a sleeping computer. A request wakes it.");
    output.notes.extend(asleep.map(|model| note(&model.name)));
    Ok(output)
}
