//! What a user's text means: a model on this disk, or files of the hub.

use super::FetcherConfig;
use crate::choice::{Precision, choose};
use crate::client::{Hub, HubError};
use crate::listing::{Variant, by_quant, draft, projector, variants};
use crate::part::bytes_at;
use crate::{LocalModel, LocalModels, Owner, SPEAKERS, gigabytes};
use messages::downloader::{Downloaded, Failure};
use messages::library;
use messages::model_name::{HubName, Pick, Quantization, Unresolved};
use messages::ports::fetcher::{Plan, RemoteFile, Resolved};
use models::plan::{Capacity, LlamaSettings, can_split};
use models::{CONTEXT_USUAL, gguf, is_draft, locate, read_group};
use std::io::BufReader;
use std::path::Path;

const TOKEN_REJECTED: &str =
    "Your token for the hub has expired or is invalid. Continuing without it.";

/// Leaves the hub's client in `client`, if the text names a repository.
pub(super) fn resolve(
    config: &FetcherConfig,
    asked: &str,
    client: &mut Option<Hub>,
) -> Result<Resolved, Failure> {
    if asked.trim().eq_ignore_ascii_case(SPEAKERS) {
        return speakers(config, client);
    }
    let Some(model) = HubName::parse(asked, config.hub.endpoint()) else {
        return on_disk(config, asked);
    };
    let hub = client.insert(Hub::new(config.hub.clone()).map_err(of_hub)?);
    let files = match hub.files(&model.repo) {
        Ok(files) => files,
        Err(error) => return Ok(Resolved::Unlisted(model, error.to_string())),
    };
    let (found, repo) = (variants(&files), &model.repo);
    if found.is_empty() {
        let near = hub.near(repo);
        let why = format!("{repo} has no file in the GGUF format, which mesh-node needs{near}");
        return Err(Failure::NoChoice(why));
    }
    let (folder, sight) = (spelled_before(&config.home, repo), projector(&files));
    // A download that was cut goes on, whatever else would fit now.
    let place = LocalModels::downloads(&config.home).join(&folder);
    let is_begun = |it: &&Variant| {
        it.files
            .iter()
            .any(|it| bytes_at(&place.join(&it.path)) > 0)
    };
    let (chosen, warning) = match (by_name(&found, &model)?, found.iter().find(is_begun)) {
        (Some(known), _) | (None, Some(known)) => (known, None),
        (None, None) => {
            let best = best(config, hub, repo, &found, sight)?;
            (best, too_coarse(best, &found))
        }
    };
    let head = draft(&files, chosen).filter(|file| is_usable_head(hub, repo, file));
    let plan = Plan {
        title: format!("{repo}:{}", chosen.quant),
        warning,
        repo: Some(model.repo.clone()),
        folder,
        files: (chosen.files.iter().chain(sight).chain(head).cloned()).collect(),
        weights: chosen.files.len(),
    };
    let note = hub.is_token_rejected().then(|| TOKEN_REJECTED.to_owned());
    Ok(Resolved::Hub(Box::new(plan), note))
}

fn speakers(config: &FetcherConfig, client: &mut Option<Hub>) -> Result<Resolved, Failure> {
    if let Some(path) = models::speaker_model(&config.home) {
        if !config.speakers.is_at(&path) {
            let why = format!("{} is damaged. Delete it, and try again", path.display());
            return Err(Failure::Disk(why));
        }
        let (name, path) = (SPEAKERS.to_owned(), path.display().to_string());
        return Ok(Resolved::OnDisk(Downloaded { name, path }));
    }
    *client = Some(Hub::plain(&config.speakers.server).map_err(of_hub)?);
    Ok(Resolved::Hub(Box::new(config.speakers.plan()), None))
}

/// Whether an engine can use an MTP file. Others would take gigabytes for nothing.
fn is_usable_head(hub: &Hub, repo: &str, file: &RemoteFile) -> bool {
    let beginning = hub.beginning(repo, file).ok().map(BufReader::new);
    let header = beginning.and_then(|it| gguf::read_header(it, file.bytes).ok());
    header.is_some_and(|header| header.has_mtp_head())
}

#[expect(clippy::needless_pass_by_value, reason = "it is passed to `map_err`")]
fn of_hub(error: HubError) -> Failure {
    Failure::Hub(error.to_string())
}

fn on_disk(config: &FetcherConfig, asked: &str) -> Result<Resolved, Failure> {
    let local = LocalModels::look(&config.home, &config.places);
    match local.resolve(asked, config.hub.endpoint(), Quantization::Any) {
        Ok(model) if is_whole(&config.home, model) => Ok(Resolved::OnDisk(Downloaded {
            name: model.name.clone(),
            path: model.path.display().to_string(),
        })),
        Ok(LocalModel {
            name,
            repo: Some(repo),
            ..
        }) => Err(Failure::NoChoice(format!(
            "{name} is only partly downloaded. To resume, download {repo}:{name}"
        ))),
        Ok(_) | Err(Unresolved::NotFound) => Ok(Resolved::Name),
        Err(Unresolved::Ambiguous(choices)) => {
            let name = asked.to_owned();
            let ambiguous = library::Error::Ambiguous { name, choices };
            Err(Failure::NoChoice(ambiguous.to_string()))
        }
    }
}

/// A download may have been cut between two files. A copy from members may also have been cut
/// before it was compared with the id that its folder is named after.
fn is_whole(home: &Path, model: &LocalModel) -> bool {
    let Ok(below) = model.path.strip_prefix(LocalModels::of_members(home)) else {
        return model.owner != Owner::MeshNode || locate(&model.reference(), home).is_ok();
    };
    let found = models::resolve(&model.reference(), home);
    model.projector_parts().is_empty()
        && found.is_ok_and(|it| below.starts_with(it.id().to_string()))
}

/// A repository's name as the folder of an earlier download has it: the hub takes any letters.
fn spelled_before(home: &Path, repo: &str) -> String {
    let local = LocalModels::look(home, &crate::Places::default()).models;
    let own = local.into_iter().chain(LocalModels::unfinished(home));
    let mut repos = own
        .filter(|it| it.owner == Owner::MeshNode)
        .filter_map(|it| it.repo);
    let known = repos.find(|known| known.eq_ignore_ascii_case(repo));
    known.unwrap_or_else(|| repo.to_owned())
}

/// The variant that the user has named; nothing if the choice is left to the node.
fn by_name<'a>(all: &'a [Variant], model: &HubName) -> Result<Option<&'a Variant>, Failure> {
    let repo = &model.repo;
    let named = match &model.pick {
        Pick::Best => return Ok(None),
        Pick::Quant(text) => by_quant(all, text),
        Pick::File(file) if is_draft(Path::new(file)) => {
            return Err(Failure::NoChoice(format!(
                "{file} is a draft model, which cannot answer by itself. To get the model that \
                 it belongs to, download {repo}"
            )));
        }
        Pick::File(file) => {
            let is_it = |of: &RemoteFile| of.path == *file;
            all.iter().find(|it| it.files.iter().any(is_it))
        }
    };
    named.map(Some).ok_or_else(|| {
        let names = all.iter().map(|it| &*it.quant);
        let names: Vec<&str> = names.filter(|name| !name.is_empty()).collect();
        Failure::NoChoice(format!(
            "{repo} has no such model. It has {}",
            names.join(", ")
        ))
    })
}

/// The variant that suits this computer, or the group that its user has agreed to for it.
fn best<'a>(
    config: &FetcherConfig,
    hub: &Hub,
    repo: &str,
    found: &'a [Variant],
    projector: Option<&RemoteFile>,
) -> Result<&'a Variant, Failure> {
    // Larger models of Whisper are slower than speech on a usual processor.
    if let Some(usual) = found.iter().find(|it| it.quant == "SMALL") {
        return Ok(usual);
    }
    // All have the same network, and the smallest one's header is read soonest.
    let smallest = found.last().and_then(|it| Some((it, it.files.first()?)));
    let (smallest, first) =
        smallest.ok_or_else(|| Failure::NoChoice(format!("{repo} is empty")))?;
    let header = BufReader::new(hub.beginning(repo, first).map_err(of_hub)?);
    let header = gguf::read_header(header, first.bytes);
    let header = header.map_err(|why| Failure::NoChoice(format!("{}: {why}", first.path)))?;
    let computer = Capacity::of_this_machine(&config.engine_command, &config.llama);
    let computer = computer.map_err(Failure::NoChoice)?;
    let listing = (found, projector.map_or(0, |file| file.bytes));
    let group = read_group(&config.home).filter(|it| it.is_for_repo(repo) && can_split(&header));
    let together = group.and_then(|group| {
        let fits = Vec::from_iter(
            found
                .iter()
                .filter(|it| it.bytes() + listing.1 <= group.holds)
                .cloned(),
        );
        // The group's size has left room for the caches already.
        let all = (
            &Capacity::new(u64::MAX / 4, Vec::new()),
            &LlamaSettings::default(),
        );
        let chosen = choose((&fits, 0), &header, all)?;
        found
            .iter()
            .find(|it| it.quant == chosen.quant && it.bytes() == chosen.bytes())
    });
    let chosen = together.or_else(|| choose(listing, &header, (&computer, &config.llama)));
    chosen.ok_or_else(|| {
        let usual = header.context_length.min(CONTEXT_USUAL);
        let why = format!(
            "this computer has too little free memory for {repo}: its smallest model needs {} \
             plus room for {usual} tokens. Close other programs, or choose a smaller model. To \
             get it anyway, download {repo}:{}",
            gigabytes(smallest.bytes()),
            smallest.quant
        );
        let (repo, bytes) = (repo.to_owned(), smallest.bytes() + listing.1);
        match can_split(&header) {
            true => Failure::TooLarge { why, repo, bytes },
            false => Failure::NoChoice(why),
        }
    })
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
        None => "No better version is available".to_owned(),
    };
    let quant = &chosen.quant;
    is_coarse(chosen)
        .then(|| format!("{quant} is heavily compressed, so its answers are worse. {why}."))
}
