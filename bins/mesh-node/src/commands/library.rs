//! `mesh-node list`, `show`, `rm` and `models find`: the models on this disk.

use super::client;
use crate::library::endpoint;
use crate::print::Output;
use anyhow::{Context, Result, anyhow};
use hub::{LocalModel, LocalModels, Owner, gigabytes};
use messages::observer::ModelState;
use node::gguf;
use node::operations::{Delete, Deleted, ModelRow, Operation};
use serde_json::{Value, json};
use std::fs::File;
use std::io::BufReader;
use std::path::Path;

fn row(model: &LocalModel) -> Value {
    json!(ModelRow::from(model))
}

/// Lines with the first column as wide as its longest text.
pub(super) fn columns(rows: Vec<[String; 3]>) -> Vec<String> {
    let width = |at: usize| rows.iter().map(|row| row[at].chars().count()).max();
    let [first, second] = [0, 1].map(|at| width(at).unwrap_or_default());
    let line = |[one, two, three]: &[String; 3]| {
        let line = format!("{one:first$}  {two:>second$}  {three}");
        line.trim_end().to_owned()
    };
    rows.iter().map(line).collect()
}

/// `mesh-node list`: the models of this home, and the files that its node serves from elsewhere.
pub(super) fn list(home: &Path) -> Output {
    let (served, unfinished) = (client(home).served(), LocalModels::unfinished(home));
    let mut local = client(home).models_with(&served);
    // The first files of a model may be there while it lacks others.
    (local.models).retain(|model| unfinished.iter().all(|it| it.path != model.path));
    let served: Vec<&LocalModel> = served.iter().filter_map(|it| local.at(&it.file)).collect();
    let own =
        |it: &&LocalModel| matches!(it.owner, Owner::MeshNode | Owner::User) || served.contains(it);
    let own: Vec<&LocalModel> = local.models.iter().filter(own).collect();
    let rows = own.iter().map(|model| {
        let from = if matches!(model.owner, Owner::MeshNode | Owner::User) {
            model.repo.clone().unwrap_or_default()
        } else {
            model.path.display().to_string()
        };
        [model.name.clone(), gigabytes(model.bytes), from]
    });
    let cut = unfinished.iter().map(|model| {
        let repo = model.repo.iter();
        let named = repo.fold(model.name.clone(), |name, repo| format!("{repo}:{name}"));
        let next = format!("unfinished: run `mesh-node pull {named}` to resume");
        [model.name.clone(), gigabytes(model.bytes), next]
    });
    let lines = columns(rows.chain(cut).collect());
    let rows: Vec<Value> = own.iter().map(|model| row(model)).collect();
    let cut: Vec<Value> = unfinished.iter().map(row).collect();
    let output = Output::new(json!({ "models": rows, "unfinished": cut }), lines);
    if own.is_empty() && unfinished.is_empty() {
        output.note(
            "No models have been downloaded yet. Run `mesh-node run ORG/NAME` to download one from \
             huggingface.co, or `mesh-node models find` to list those of other programs.",
        )
    } else {
        output
    }
}

/// `mesh-node models find`: those that other programs keep.
pub(super) fn find(home: &Path) -> Output {
    let local = client(home).models_on_disk();
    let others = |model: &&LocalModel| !matches!(model.owner, Owner::MeshNode | Owner::User);
    let others: Vec<&LocalModel> = local.models.iter().filter(others).collect();
    let rows = others.iter().map(|model| {
        let from = model.owner.name().to_owned();
        [model.name.clone(), gigabytes(model.bytes), from]
    });
    let lines = columns(rows.collect());
    let rows: Vec<Value> = others.iter().map(|model| row(model)).collect();
    Output::new(json!({ "models": rows }), lines).note(if others.is_empty() {
        "No models were found from Ollama, LM Studio, llama.cpp or the Hugging Face cache."
    } else {
        "Run `mesh-node run NAME` to use one without copying it."
    })
}

/// `mesh-node ps`: what the running node has in memory.
pub(super) fn running(home: &Path) -> Result<Output> {
    let Some(node::operations::NodeStatus { snapshot, .. }) = client(home).running()? else {
        let output = Output::new(json!({ "models": [] }), [""; 0]);
        return Ok(output.note("mesh-node is not running, so no model is in memory."));
    };
    let devices = snapshot
        .devices()
        .map(|(id, fact)| (id, fact, snapshot.files(id)));
    let mut rows = Vec::new();
    let mut lines = Vec::new();
    for (id, fact, files) in devices {
        let loaded = files.iter();
        for file in
            loaded.filter(|file| matches!(file.state, ModelState::Loaded | ModelState::Loading))
        {
            let is_loading = file.state == ModelState::Loading;
            rows.push(json!({
                "name": file.name.to_string(),
                "device": id.0,
                "loading": is_loading,
                "place": file.text.to_string(),
                "running": fact.load.active,
                "waiting": fact.load.queued,
            }));
            let load = format!("{} running, {} waiting", fact.load.active, fact.load.queued);
            lines.push([file.name.to_string(), load, file.text.to_string()]);
        }
    }
    let output = Output::new(json!({ "models": rows }), columns(lines));
    Ok(if rows.is_empty() {
        output.note("No model is in memory on this computer.")
    } else {
        output
    })
}

pub(super) fn show(home: &Path, named: &str) -> Result<Output> {
    let client = client(home);
    let local = client.models_with(&client.served());
    let model = client.find_model(&local, named)?;
    let file = File::open(&model.path).with_context(|| model.path.display().to_string())?;
    let length = file.metadata()?.len();
    let header = gguf::read_header(BufReader::new(file), length);
    let header = header.map_err(|why| anyhow!("{}: {why}", model.path.display()))?;
    let shape = header.shape;
    let mut json = row(model);
    json["architecture"] = json!(header.architecture);
    json["context"] = json!(header.context_length);
    json["layers"] = json!(shape.block_count);
    json["chat_template"] = json!(header.chat_template);
    let chats = match (header.embeds(), &header.chat_template) {
        _ if header.hears() => "turns speech into text",
        _ if header.reranks() => "ranks documents for a query",
        (Ok(true), _) => "turns text into vectors",
        (_, Some(_)) => "chats",
        (_, None) => "completes text (it has no chat template)",
    };
    let mut lines = vec![
        format!("name          {}", model.name),
        format!("size          {}", gigabytes(model.bytes)),
        format!(
            "architecture  {}, {} layers",
            header.architecture, shape.block_count
        ),
        format!("context       {} tokens at most", header.context_length),
        format!("purpose       {chats}"),
        format!("from          {}", model.owner.name()),
        format!("file          {}", model.path.display()),
    ];
    let repo = model.repo.iter();
    lines.extend(repo.map(|repo| format!("page          {}/{repo}", endpoint())));
    Ok(Output::new(json, lines))
}

/// `mesh-node rm`: deletes only what mesh-node has downloaded.
pub(super) fn remove(home: &Path, named: &str) -> Result<Output> {
    // A path is relative to this process's folder.
    let outcome = Delete {
        model: named.to_owned(),
    }
    .run(&client(home))?;
    let Deleted { removed, bytes } = &outcome.value;
    let line = format!("Deleted {removed} and freed {}.", gigabytes(*bytes));
    Ok(Output::of(&outcome, [line]))
}
