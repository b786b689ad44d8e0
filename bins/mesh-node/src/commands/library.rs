//! `mesh-node list`, `show`, `rm` and `models find`: the models on this disk.

use super::{answer_if_running, loading, other_answer};
use crate::file;
use crate::library::{endpoint, resolve, shelf};
use crate::print::Output;
use anyhow::{Context, Result, anyhow, bail};
use hub::{Kept, Owner, Shelf, gigabytes, is_busy};
use messages::model_name::Quantization;
use messages::observer::ModelState;
use node::control::{Request, Response};
use node::{BUILTIN, gguf};
use serde_json::{Value, json};
use std::fs::{self, File};
use std::io::{self, BufReader, ErrorKind};
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::Duration;

pub(super) fn row(model: &Kept) -> Value {
    json!({
        "name": model.name,
        "bytes": model.bytes,
        "path": model.path,
        "from": model.owner.name(),
        "repository": model.repo,
    })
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

/// The models that the node has, or would have at its start: each name with its file.
fn served(home: &Path) -> Vec<(String, PathBuf)> {
    let references = loading::known(home).map_or_else(
        || {
            let mut all = node::store::served::read(home).unwrap_or_default();
            all.extend(file::configured_models(home));
            all
        },
        |known| known.into_iter().map(|it| it.reference).collect(),
    );
    let files = references.iter().filter(|it| *it != BUILTIN);
    let file = |it: &String| node::name_of(it, home).zip(node::locate(it, home).ok());
    files.filter_map(file).collect()
}

/// The models on this disk, with those that are served by their paths.
fn shelf_with(home: &Path, served: &[(String, PathBuf)]) -> Shelf {
    let mut shelf = shelf(home);
    for (name, file) in served {
        shelf.add(name.clone(), file.clone());
    }
    shelf
}

/// `mesh-node list`: the models of this home, and the files that its node serves from elsewhere.
pub(super) fn list(home: &Path) -> Output {
    let (served, unfinished) = (served(home), Shelf::unfinished(home));
    let mut shelf = shelf_with(home, &served);
    // The first files of a model may be there while it lacks others.
    (shelf.models).retain(|model| unfinished.iter().all(|it| it.path != model.path));
    let served: Vec<&Kept> = served.iter().filter_map(|(_, it)| shelf.at(it)).collect();
    let own = |it: &&Kept| matches!(it.owner, Owner::MeshNode | Owner::User) || served.contains(it);
    let own: Vec<&Kept> = shelf.models.iter().filter(own).collect();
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
        let next = format!("unfinished: `mesh-node pull {named}` continues it");
        [model.name.clone(), gigabytes(model.bytes), next]
    });
    let lines = columns(rows.chain(cut).collect());
    let rows: Vec<Value> = own.iter().map(|model| row(model)).collect();
    let cut: Vec<Value> = unfinished.iter().map(row).collect();
    let output = Output::new(json!({ "models": rows, "unfinished": cut }), lines);
    if own.is_empty() && unfinished.is_empty() {
        output.note(
            "no model is downloaded yet: `mesh-node run ORG/NAME` downloads one from \
             huggingface.co, and `mesh-node models find` lists the models of other programs",
        )
    } else {
        output
    }
}

/// `mesh-node models find`: those that other programs keep.
pub(super) fn find(home: &Path) -> Output {
    let shelf = shelf(home);
    let others = |model: &&Kept| !matches!(model.owner, Owner::MeshNode | Owner::User);
    let others: Vec<&Kept> = shelf.models.iter().filter(others).collect();
    let rows = others.iter().map(|model| {
        let from = model.owner.name().to_owned();
        [model.name.clone(), gigabytes(model.bytes), from]
    });
    let lines = columns(rows.collect());
    let rows: Vec<Value> = others.iter().map(|model| row(model)).collect();
    Output::new(json!({ "models": rows }), lines).note(if others.is_empty() {
        "Ollama, LM Studio, llama.cpp and the hub's cache keep no model on this disk"
    } else {
        "`mesh-node run NAME` serves one from where it is"
    })
}

/// `mesh-node ps`: what the running node has in memory.
pub(super) fn running(home: &Path) -> Result<Output> {
    let snapshot = match answer_if_running(home, &Request::Status)? {
        Some(Response::Status(_, snapshot)) => snapshot,
        Some(_) => return Err(other_answer()),
        None => {
            let output = Output::new(json!({ "models": [] }), [""; 0]);
            return Ok(output.note("no node runs, so no model is in memory"));
        }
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
        output.note("no model of this node is in memory")
    } else {
        output
    })
}

/// The only model that a name or a path means.
fn find_one<'a>(shelf: &'a Shelf, named: &str) -> Result<&'a Kept> {
    let found = resolve(shelf, named, Quantization::Named)?;
    let found = found.or_else(|| shelf.at(&std::path::absolute(named).ok()?));
    found.with_context(|| {
        format!("there is no model {named} on this disk: `mesh-node list` shows them")
    })
}

/// `mesh-node show`.
pub(super) fn show(home: &Path, named: &str) -> Result<Output> {
    let shelf = shelf_with(home, &served(home));
    let model = find_one(&shelf, named)?;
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
        (Ok(true), _) => "turns texts into vectors",
        (_, Some(_)) => "chats",
        (_, None) => "continues texts: it has no template for chats",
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

/// Deletes a file. Windows keeps one as long as the engine has it, which ends a moment later.
fn delete(file: &Path) -> io::Result<()> {
    for _ in 0..DELETE_LOOKS {
        match fs::remove_file(file) {
            Err(error) if error.kind() == ErrorKind::PermissionDenied => sleep(DELETE_LOOK),
            done => return done,
        }
    }
    fs::remove_file(file)
}

const DELETE_LOOKS: u32 = 50;
const DELETE_LOOK: Duration = Duration::from_millis(100);

/// `mesh-node rm`: deletes only what mesh-node has downloaded.
pub(super) fn remove(home: &Path, named: &str) -> Result<Output> {
    if named == BUILTIN {
        bail!("the built-in model is part of the program");
    }
    let (mut shelf, unfinished) = (shelf_with(home, &served(home)), Shelf::unfinished(home));
    (shelf.models).retain(|model| unfinished.iter().all(|it| it.path != model.path));
    shelf.models.splice(..0, unfinished);
    let model = find_one(&shelf, named)?;
    if model.is_being_downloaded() {
        bail!(
            "{} is being downloaded: stop that first, in its terminal or on the page",
            model.name
        );
    }
    if model.owner != Owner::MeshNode {
        bail!(
            "{} belongs to {}, and `rm` deletes only what mesh-node has downloaded: {}",
            model.name,
            model.owner.name(),
            model.path.display()
        );
    }
    // A node that has it in memory lets it go first.
    let is_unserved = loading::release(home, &model.name, &model.path)?;
    for file in model.files() {
        delete(&file).with_context(|| file.display().to_string())?;
    }
    loading::offer(home, &model.name);
    if !is_unserved {
        let is_it = |line: &str| node::real_path(Path::new(line)) == node::real_path(&model.path);
        node::unserve(home, is_it).context("served")?;
    }
    let folder = model.path.parent();
    let mut others = shelf.models.iter().filter(|it| it.path != model.path);
    // What was copied from members has no repository, and a folder for each model.
    let is_last = !others.any(|it| match model.repo {
        Some(_) => it.repo == model.repo && it.owner == model.owner,
        None => folder.is_none_or(|folder| it.path.starts_with(folder)),
    });
    if let Some(folder) = folder.filter(|folder| is_last && !is_busy(folder)) {
        // What is left is by which the model sees, or a download that was given up.
        let _ = fs::remove_dir_all(folder);
        let _ = folder.parent().map(fs::remove_dir);
    }
    let freed = gigabytes(model.bytes);
    Ok(Output::new(
        json!({ "removed": model.name, "bytes": model.bytes }),
        [format!("{} is removed: {freed} are free again", model.name)],
    ))
}
