//! `mesh-node models fit`: how the models on this disk fit this computer, and which ones to get.

use super::advice::{ALL, for_devices};
use super::library::{columns, row};
use crate::file::{self, File};
use crate::library::shelf;
use crate::print::Output;
use anyhow::{Error, Result};
use hub::{Kept, gigabytes};
use node::Fit;
use node::gguf::{Header, read_header};
use serde_json::{Value, json};
use std::io::BufReader;
use std::path::Path;

pub(super) fn show(home: &Path) -> Result<Output> {
    let (config, _) = File::read(home)?;
    let (settings, command) = (
        config.llama.settings(&config.llama),
        file::engine_command()?,
    );
    let shelf = shelf(home);
    let readable = shelf
        .models
        .iter()
        .filter_map(|it| Some((it, (header_of(it)?, it.bytes))));
    let (models, headers): (Vec<&Kept>, Vec<_>) = readable.unzip();
    let fits = node::fits_of(&headers, (&settings, &command)).map_err(Error::msg)?;
    let (mut rows, mut lines) = (Vec::new(), Vec::new());
    for (model, fit) in models.into_iter().zip(fits) {
        let mut row = row(model);
        (row["context"], row["on_gpu"]) = (json!(fit.context), json!(fit.is_on_gpu));
        rows.push(row);
        lines.push([model.name.clone(), gigabytes(model.bytes), in_words(fit)]);
    }
    // A program without llama.cpp knows no device, and advises the smallest model.
    let best = for_devices(&node::devices(&command, &settings.environment).unwrap_or_default());
    let advised = ALL.iter().map(|advice| {
        json!({
            "name": advice.name,
            "repository": advice.command.rsplit(' ').next(),
            "memory_gb": advice.computer,
            "gpu_gb": advice.gpu,
            "fits": advice.computer <= best.computer,
            "best": *advice == best,
        })
    });
    let json = json!({ "models": rows, "advised": advised.collect::<Vec<Value>>() });
    let output = Output::new(json, columns(lines));
    Ok(output.note(format!(
        "{} suits this computer: {}",
        best.name, best.command
    )))
}

fn header_of(model: &Kept) -> Option<Header> {
    let file = std::fs::File::open(&model.path).ok()?;
    let length = file.metadata().ok()?.len();
    read_header(BufReader::new(file), length).ok()
}

fn in_words(Fit { context, is_on_gpu }: Fit) -> String {
    match (context, is_on_gpu) {
        (0, _) => "is larger than the free memory".to_owned(),
        (_, true) => format!("fits the GPU, with {context} tokens of context"),
        (_, false) => format!("fits the memory, with {context} tokens of context"),
    }
}
