//! `mesh-node pull`: a model from members of this node's networks, or from the hub.

mod choice;
mod progress;

use super::loading::offer;
use super::members::{files_of, served_by_members};
use super::session::Session;
use crate::file::{self, File};
use crate::library::{endpoint, hub_settings, resolve, shelf};
use crate::print::{self, Output};
use anyhow::{Context, Result, anyhow, bail};
use choice::{Precision, choose};
use hub::{
    Hub, HubName, Members, Owner, Pick, RemoteFile, Shelf, Sources, Variant, by_quant, download,
    is_begun, is_draft, model_name, projector, variants,
};
use messages::ModelId;
use messages::model_name::{Quantization, is_spelling_of};
use node::{CONTEXT_USUAL, Capacity, gguf};
use progress::Shown;
use serde_json::json;
use std::fs;
use std::io::{self, BufReader, IsTerminal};
use std::path::{Path, PathBuf};

/// How the progress is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// A line that changes, or one for each tenth where nobody watches.
    Text,
    /// An object a second.
    Json,
}

impl Form {
    pub(super) const fn new(as_json: bool) -> Self {
        if as_json { Self::Json } else { Self::Text }
    }
}

pub(super) fn run(home: &Path, named: &str, as_json: bool) -> Result<Output> {
    let session = Session::open(home)?;
    // Only a running node reaches members. The hub is reached without one.
    if HubName::parse(named, &endpoint()).is_none() {
        session.start_node()?;
    }
    let path = pull(home, named, Form::new(as_json))?;
    let name = node::name_of(&path.display().to_string(), home).unwrap_or_default();
    offer(home, &name);
    if as_json {
        // One line, after those of the progress.
        print::line(&json!({ "model": name, "path": path }).to_string());
        return Ok(Output::default());
    }
    let example = match name.starts_with("whisper-") {
        true => "by Speak in the chat of `mesh-node console --open`".to_owned(),
        false => format!("`mesh-node run {name}`"),
    };
    let line = format!("{name} is there. The first request loads it, for example {example}.");
    Ok(Output::new(json!(null), [line]))
}

/// Downloads a model, unless it is there, and returns its file.
pub(super) fn pull(home: &Path, named: &str, form: Form) -> Result<PathBuf> {
    let Some(model) = HubName::parse(named, &endpoint()) else {
        let own = shelf(home);
        if let Some(there) = resolve(&own, named, Quantization::Any)? {
            return Ok(there.path.clone());
        }
        if let Some((name, model)) = served_by_members(home, &|name| is_spelling_of(named, name))? {
            return from_members(home, &name, model, form);
        }
        return Err(unknown(named, form));
    };
    let hub = Hub::new(hub_settings())?;
    let files = match hub.files(&model.repo) {
        Ok(files) => files,
        Err(error) => {
            // A home without the internet may have the model all the same.
            let is_it = |name: &str| is_spelling_of(named, name) || is_of(name, &model);
            let Some((name, id)) = served_by_members(home, &is_it)? else {
                return Err(error.into());
            };
            print::note(&format!("{error}. A member serves {name}"));
            return from_members(home, &name, id, form);
        }
    };
    if hub.is_token_rejected() && form == Form::Text {
        print::note("Your token for the hub has expired or is invalid. Continuing without it.");
    }
    let found = variants(&files);
    if found.is_empty() {
        let near = hub.near(&model.repo);
        bail!(
            "{} has no file in the format GGUF, which a node serves{near}",
            model.repo
        );
    }
    let folder = Shelf::downloads(home).join(spelled_before(home, &model.repo));
    let sight = projector(&files);
    // A download that was cut goes on, whatever else would fit now.
    let begun = found.iter().find(|it| is_begun(&it.files, &folder));
    let (chosen, warning) = match (by_name(&found, &model)?, begun) {
        (Some(known), _) | (None, Some(known)) => (known, None),
        (None, None) => {
            let best = best(home, (&hub, &model.repo), &found, sight)?;
            (best, too_coarse(best, &found))
        }
    };
    let mut wanted = chosen.files.clone();
    wanted.extend(sight.cloned());
    let members = with_the_same(home, &chosen.files)?;
    let title = format!("{}:{}", model.repo, chosen.quant);
    let sources = Sources {
        hub: Some((&hub, &model.repo)),
        members,
    };
    let shown = Shown::new(form, &title, warning);
    fetch(sources, &wanted, (home, &folder), shown)
}

/// The variant that the user has named; nothing if the choice is left to the node.
fn by_name<'a>(all: &'a [Variant], model: &HubName) -> Result<Option<&'a Variant>> {
    let repo = &model.repo;
    let named = match &model.pick {
        Pick::Best => return Ok(None),
        Pick::Quant(text) => by_quant(all, text),
        Pick::File(file) if is_draft(Path::new(file)) => bail!(
            "{file} is a draft model, which cannot answer by itself. To get the model that it \
             belongs to, name {repo}"
        ),
        Pick::File(file) => {
            let is_it = |of: &RemoteFile| of.path == *file;
            all.iter().find(|it| it.files.iter().any(is_it))
        }
    };
    named.map(Some).with_context(|| {
        let names = all.iter().map(|it| &*it.quant);
        let names: Vec<&str> = names.filter(|name| !name.is_empty()).collect();
        format!("{repo} has no such model, but {}", names.join(", "))
    })
}

/// The error for a name that is neither here nor a repository's. It may be a typo, or anything else
/// that the user has pasted, so the hub hears of it only if the user agrees.
pub(super) fn unknown(named: &str, form: Form) -> anyhow::Error {
    let why = format!("no member serves {named}, and it is not on this disk");
    let hub = match Hub::new(hub_settings()) {
        Ok(hub) => hub,
        Err(error) => return error.into(),
    };
    let endpoint = hub.endpoint();
    let can_ask = form == Form::Text && io::stdin().is_terminal() && io::stderr().is_terminal();
    let agrees = can_ask && {
        print::note(&format!(
            "{named} was not found. Search {endpoint} for it? [y/N]"
        ));
        let mut answer = String::new();
        io::stdin().read_line(&mut answer).is_ok() && answer.trim().starts_with(['y', 'Y'])
    };
    let next = match agrees {
        true => hub.near(named),
        false => format!(": {endpoint}/models?library=gguf lists them"),
    };
    anyhow!("{why}. To download a model, name it as ORG/NAME{next}")
}

/// The warning for a file with fewer than four bits that the user has not asked for by name.
fn too_coarse(chosen: &Variant, all: &[Variant]) -> Option<String> {
    let is_coarse = |it: &Variant| Precision::of(it) == Precision::BelowFour;
    let why = match all.iter().rfind(|it| !is_coarse(it)) {
        Some(it) => format!(
            "{} ({}) does not fit in free memory. A smaller model may answer better",
            it.quant,
            gigabytes(it.bytes())
        ),
        None => "This repository has no file with more".to_owned(),
    };
    let quant = &chosen.quant;
    is_coarse(chosen).then(|| {
        format!("{quant} has fewer than four bits per weight, which lowers quality. {why}.")
    })
}

/// Fetches files, and shows how far it is.
fn fetch(
    sources: Sources<'_>,
    wanted: &[RemoteFile],
    (home, folder): (&Path, &Path),
    mut shown: Shown<'_>,
) -> Result<PathBuf> {
    let members = sources.members.as_ref().map_or(0, |it| it.nodes.len());
    shown.begin(wanted.iter().map(|file| file.bytes).sum(), members);
    let downloaded = download(sources, wanted, folder, &mut |it| shown.tell(it));
    shown.end();
    let downloaded = downloaded.map_err(|why| anyhow!(why))?;
    for (path, digest) in downloaded.new {
        node::remember_digest(&path, digest, home).with_context(|| path.display().to_string())?;
    }
    Ok(downloaded.path)
}

/// Members who serve a model with these files, by their names and lengths. The hub knows the
/// digests.
fn with_the_same(home: &Path, files: &[RemoteFile]) -> Result<Option<Members>> {
    let first = files.first().context("there is no file")?;
    // Without their digests anybody's files would do.
    if files.iter().any(|file| file.sha256.is_none()) {
        return Ok(None);
    }
    let named = model_name(&first.path);
    let found = served_by_members(home, &|name| is_spelling_of(&named, name))?;
    let Some((name, model)) = found else {
        return Ok(None);
    };
    let lengths = files.iter().map(|file| file.bytes);
    let mut found = files_of(home, &name, model)?.ok();
    // A member's projector may be another one than the hub's.
    found
        .iter_mut()
        .for_each(|it| it.files.truncate(files.len()));
    Ok(found.filter(|it| it.files.iter().map(|file| file.bytes).eq(lengths)))
}

/// Whether a member's model is one of a hub's repository, by its name.
fn is_of(name: &str, of: &HubName) -> bool {
    let lower = name.to_ascii_lowercase();
    let repo = of.repo.rsplit('/').next().unwrap_or(&of.repo);
    let repo = repo.to_ascii_lowercase();
    let family = repo.strip_suffix("-gguf").unwrap_or(&repo);
    lower.starts_with(family)
        && match &of.pick {
            Pick::Best => true,
            Pick::Quant(quant) => lower.ends_with(&quant.to_ascii_lowercase()),
            Pick::File(file) => is_spelling_of(&model_name(file), name),
        }
}

/// Copies a model that members serve.
fn from_members(home: &Path, name: &str, model: ModelId, form: Form) -> Result<PathBuf> {
    let members = files_of(home, name, model)?;
    let members = members.map_err(|why| anyhow!("{name} cannot be copied: {why}"))?;
    let wanted = members.files.iter().map(|file| RemoteFile {
        path: file.name.to_string(),
        bytes: file.bytes,
        sha256: None,
    });
    let wanted: Vec<RemoteFile> = wanted.collect();
    let folder = Shelf::of_members(home).join(model.to_string());
    // One that sent something else spoils what several send together, not what others send alone.
    let alone = members.nodes.iter().map(|node| members.only(*node));
    let alone: Vec<Members> = alone.filter(|_| members.nodes.len() > 1).collect();
    let mut last = anyhow!("what members gave is not the {name} that they serve");
    let has_others = !alone.is_empty();
    for members in std::iter::once(members).chain(alone) {
        let is_first = members.nodes.len() > 1 || !has_others;
        let sources = Sources {
            hub: None,
            members: Some(members),
        };
        let shown = Shown::new(form, name, None);
        let path = match fetch(sources, &wanted, (home, &folder), shown) {
            Ok(path) => path,
            // The same command goes on where it stopped.
            Err(error) if is_first => return Err(error),
            Err(error) => {
                last = error;
                continue;
            }
        };
        // The members' signed records name the model by its digest.
        let found = node::resolve(&path.display().to_string(), home).map(|found| found.id());
        if found.as_ref() == Ok(&model) {
            return Ok(path);
        }
        fs::remove_dir_all(&folder).with_context(|| folder.display().to_string())?;
    }
    Err(last)
}

/// A repository's name as the folder of an earlier download has it: the hub takes any letters.
fn spelled_before(home: &Path, repo: &str) -> String {
    let shelf = shelf(home).models.into_iter();
    let own = shelf.filter(|model| model.owner == Owner::MeshNode);
    let mut repos = own.filter_map(|model| model.repo);
    let known = repos.find(|known| known.eq_ignore_ascii_case(repo));
    known.unwrap_or_else(|| repo.to_owned())
}

/// The variant that suits this computer.
fn best<'a>(
    home: &Path,
    (hub, repo): (&Hub, &str),
    found: &'a [Variant],
    projector: Option<&RemoteFile>,
) -> Result<&'a Variant> {
    // Larger models of Whisper are slower than speech on a usual processor.
    if let Some(usual) = found.iter().find(|it| it.quant == "SMALL") {
        return Ok(usual);
    }
    let (config, _) = File::read(home)?;
    let settings = config.llama.settings(&config.llama);
    let command = file::engine_command()?;
    let last = found.last().context("there is no model")?;
    // All have the same network, and the smallest one's header is read soonest.
    let first = last.files.first().context("there is no file")?;
    let header = BufReader::new(hub.beginning(repo, first)?);
    let header = gguf::read_header(header, first.bytes);
    let header = header.map_err(|why| anyhow!("{}: {why}", first.path))?;
    let computer = Capacity::of_this_machine(&command, &settings).map_err(|why| anyhow!(why))?;
    let listing = (found, projector.map_or(0, |file| file.bytes));
    choose(listing, &header, (&computer, &settings)).with_context(|| {
        let usual = header.context_length.min(CONTEXT_USUAL);
        format!(
            "this computer has too little free memory for {repo}: its smallest model takes {} and \
             room for {usual} tokens. Close other programs, or choose a smaller model; with \
             {repo}:{} you get that one all the same",
            gigabytes(last.bytes()),
            last.quant
        )
    })
}

pub(super) fn gigabytes(bytes: u64) -> String {
    match bytes {
        0..1_000_000_000 => format!("{} MB", bytes.div_ceil(1_000_000)),
        _ => format!("{:.1} GB", bytes as f64 / 1e9),
    }
}
