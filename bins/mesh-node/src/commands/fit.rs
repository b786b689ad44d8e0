//! `mesh-node models fit`: how the models on this disk fit this computer, and which ones to get.

use super::client;
use super::library::columns;
use crate::file::{self, File};
use crate::print::Output;
use anyhow::{Error, Result};
use hub::gigabytes;
use node::Capacity;
use node::operations::{Computer, Engine, Fits, Measure, ModelFit, Node, Operation};
use std::path::Path;

/// A client that knows this computer's devices and the user's settings.
pub(super) fn planning_client(home: &Path) -> Result<Node> {
    let (config, _) = File::read(home)?;
    let (settings, command) = (
        config.llama.settings(&config.llama),
        file::engine_command()?,
    );
    let capacity = Capacity::of_this_machine(&command, &settings).map_err(Error::msg)?;
    let engine = Engine {
        command,
        tuning: config.llama.tuning(&config.llama),
        is_unconfined: config.is_unconfined(),
    };
    let capacity = capacity.checked((&engine.command, &settings), home, !engine.is_unconfined);
    let capacity = capacity.within(engine.tuning.limits);
    let computer = Computer { capacity, settings };
    Ok(client(home).with_computer(computer).with_engine(engine))
}

/// The recommended model, and how fast it should be.
pub(super) fn recommendation(fits: &Fits) -> String {
    let best = fits.advised.iter().find(|it| it.best);
    let speed = best
        .and_then(|it| it.expect.as_ref())
        .map(|it| format!(" ({it})"));
    let busy =
        || (!fits.measured).then(|| " by its memory; it is too busy for a speed test".to_owned());
    let speed = speed.or_else(busy);
    format!(
        "{} suits this computer{}",
        fits.best.name,
        speed.unwrap_or_default()
    )
}

pub(super) fn show(home: &Path) -> Result<Output> {
    let outcome = Measure {}.run(&planning_client(home)?)?;
    let line = |it: &ModelFit| {
        [
            it.model.name.clone(),
            gigabytes(it.model.bytes),
            in_words(it),
        ]
    };
    let fits = &outcome.value;
    let mut output = Output::of(&outcome, columns(fits.models.iter().map(line).collect()));
    output.notes.extend(fits.unused_gpu.clone());
    Ok(output.note(format!("{}: {}", recommendation(fits), fits.best.command)))
}

fn in_words(fit: &ModelFit) -> String {
    let context = fit.context;
    match (context, fit.on_gpu) {
        (0, _) => "too large for the free memory".to_owned(),
        (_, true) => format!("fits on the GPU, with {context} tokens of context"),
        (_, false) => format!("fits in memory, with {context} tokens of context"),
    }
}
