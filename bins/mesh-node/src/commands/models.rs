//! Lists the network's models, loads and unloads this node's, and sets targets.

use super::status::snapshot_of;
use super::{client, library};
use crate::cli::ModelsCommand;
use crate::print::Output;
use anyhow::Result;
use node::operations::{Availability, Keep, Load, ModelAvailability, Operation, wait_until_loaded};
use serde_json::{Value, json};
use std::path::Path;

pub(super) fn run(home: &Path, command: Option<ModelsCommand>) -> Result<Output> {
    let (model, loaded, waits) = match command {
        Some(ModelsCommand::Load { model, wait }) => (model, true, wait),
        Some(ModelsCommand::Unload { model }) => (model, false, false),
        Some(ModelsCommand::Keep {
            model,
            copies,
            grace,
            sleep_limit,
            network,
        }) => {
            let (grace_secs, sleep_limit_secs) = (grace, sleep_limit);
            return keep(
                home,
                Keep {
                    model,
                    copies,
                    network,
                    grace_secs,
                    sleep_limit_secs,
                },
            );
        }
        Some(ModelsCommand::Find) => return Ok(library::find(home)),
        Some(ModelsCommand::Fit) => return super::fit::show(home),
        None => return list(home),
    };
    // A path is relative to this process's folder.
    let outcome = Load { model, loaded }.run(&client(home))?;
    let line = if waits {
        wait_until_loaded(&client(home), &outcome.value.model)?;
        "loaded"
    } else if loaded {
        "Run `mesh-node status` to see the progress."
    } else {
        "unloaded"
    };
    Ok(Output::of(&outcome, [line]))
}

fn keep(home: &Path, asked: Keep) -> Result<Output> {
    let outcome = client(home).run(asked)?;
    let mut output = Output::of(&outcome, [described(&outcome.value)]);
    let advice = "The target is saved, and will be met when a computer can take a copy. To let \
                  one, run `mesh-node network set disk-budget SIZE` there.";
    (output.notes).extend(outcome.value.is_unmet.then(|| advice.to_owned()));
    Ok(output)
}

pub(super) fn described(it: &ModelAvailability) -> String {
    let progress = it.progress.as_ref().map(|it| format!(" {it}"));
    format!(
        "{}: {}.{}",
        it.name,
        it.summary,
        progress.unwrap_or_default()
    )
}

fn list(home: &Path) -> Result<Output> {
    let (_, snapshot) = snapshot_of(home)?;
    let availability = Availability::of(&snapshot).models;
    let rows = snapshot.models().map(|model| {
        let digest = model.model.to_string();
        let copies = availability.iter().find(|it| it.digest == digest);
        json!({
            "id": model.name.to_string(),
            "digest": digest,
            "copies": copies.map(|it| it.computers.len()),
            "survives_loss": copies.map(|it| it.survives_loss),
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
    let mut output = Output::new(
        json!({ "models": rows, "availability": availability }),
        names,
    );
    output.notes.extend(availability.iter().map(described));
    let asleep = snapshot.models().filter(|model| model.compute.is_asleep());
    let note = |name| format!("{name} is on a sleeping computer. A request wakes it.");
    output.notes.extend(asleep.map(|model| note(&model.name)));
    Ok(output)
}
