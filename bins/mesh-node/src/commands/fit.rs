//! `mesh-node models fit`: how the models on this disk fit this computer, and which ones to get.

use super::client;
use super::library::columns;
use crate::file::{self, File};
use crate::print::Output;
use anyhow::{Error, Result};
use hub::gigabytes;
use node::Capacity;
use node::commands::{Computer, ModelFit};
use std::path::Path;

pub(super) fn show(home: &Path) -> Result<Output> {
    let (config, _) = File::read(home)?;
    let settings = config.llama.settings(&config.llama);
    let capacity = Capacity::of_this_machine(&file::engine_command()?, &settings);
    let capacity = capacity.map_err(Error::msg)?;
    let outcome = client(home)
        .with_computer(Computer { capacity, settings })
        .fit()?;
    let line = |it: &ModelFit| {
        [
            it.model.name.clone(),
            gigabytes(it.model.bytes),
            in_words(it),
        ]
    };
    let (lines, best) = (outcome.value.models.iter().map(line), outcome.value.best);
    let output = Output::of(&outcome, columns(lines.collect()));
    Ok(output.note(format!(
        "{} suits this computer: {}",
        best.name, best.command
    )))
}

fn in_words(fit: &ModelFit) -> String {
    let context = fit.context;
    match (context, fit.on_gpu) {
        (0, _) => "too large for the free memory".to_owned(),
        (_, true) => format!("fits on the GPU, with {context} tokens of context"),
        (_, false) => format!("fits in memory, with {context} tokens of context"),
    }
}
