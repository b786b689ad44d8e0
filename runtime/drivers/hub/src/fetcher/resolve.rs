//! What a user's text means: a model on this disk, or files of the hub.

use super::FetcherConfig;
use crate::choice::{Common, Precision, choose, gains_from_mtp};
use crate::client::{Hub, HubError};
use crate::listing::{Variant, by_quant, draft, projector, variants};
use crate::part::bytes_at;
use crate::{LocalModel, LocalModels, Owner, SPEAKERS, gigabytes};
use messages::downloader::{Downloaded, Failure};
use messages::library;
use messages::model_name::{HubName, Pick, Quantization, Unresolved};
use messages::ports::fetcher::{DownloadPlan, RemoteFile, Resolved};
use models::files::draft::Draft;
use models::gguf::Header;
use models::plan::{Capacity, LlamaSettings, can_split, why_unsplittable};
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
    let Some(named) = HubName::parse(asked, config.hub.endpoint()) else {
        return on_disk(config, asked);
    };
    let is_new = downloaded_as(&config.home, &named.repo).is_none();
    let mut with_mtp = named
        .with_mtp()
        .filter(|it| is_new && !matches!(it.pick, Pick::File(_)));
    // An earlier download has made that choice already.
    let earlier = with_mtp.take_if(|it| has_begun(&config.home, it));
    let model = earlier.unwrap_or_else(|| named.clone());
    let hub = client.insert(Hub::new(config.hub.clone()).map_err(of_hub)?);
    let files = match hub.files(&model.repo) {
        Ok(files) => files,
        Err(error) => return Ok(Resolved::Unlisted(named, error.to_string())),
    };
    let (found, repo) = (variants(&files), &model.repo);
    if found.is_empty() {
        let near = hub.near(repo);
        let why = format!("{repo} has no file in the GGUF format, which mesh-node needs{near}");
        return Err(Failure::NoChoice(why));
    }

    // A download that was cut goes on, whatever else would fit now.
    let place = LocalModels::downloads(&config.home).join(spelled_before(&config.home, repo));
    let is_begun = |it: &&Variant| {
        it.files
            .iter()
            .any(|it| bytes_at(&place.join(&it.path)) > 0)
    };
    let (chosen, warning) = match (by_name(&found, &model)?, found.iter().find(is_begun)) {
        (Some(known), _) | (None, Some(known)) => {
            check_group(config, hub, repo, known, &files)?;
            (known, None)
        }
        (None, None) => {
            let best = best(config, hub, repo, &found, &files)?;
            (best, too_coarse(best, &found))
        }
    };
    let plan = DownloadPlan {
        warning,
        ..plan_of(config, hub, repo, chosen, &files)
    };
    let twin = with_mtp.and_then(|it| plan_with_mtp(config, hub, (repo, &it.repo), chosen, &files));
    let note = hub.is_token_rejected().then(|| TOKEN_REJECTED.to_owned());
    Ok(match twin {
        Some((twin, gains)) => {
            let warning = plan.warning.clone();
            let mut plans = [plan, DownloadPlan { warning, ..twin }];
            if gains && model.pick == Pick::Best {
                plans.reverse();
            }
            Resolved::Either(Box::new(plans), note)
        }
        None => Resolved::Hub(Box::new(plan), note),
    })
}

fn plan_of(
    config: &FetcherConfig,
    hub: &Hub,
    repo: &str,
    chosen: &Variant,
    files: &[RemoteFile],
) -> DownloadPlan {
    let head = draft(files, chosen).filter(|file| usable_head(hub, repo, file).is_some());
    let all = chosen.files.iter().chain(projector(files)).chain(head);
    DownloadPlan {
        title: format!("{repo}:{}", chosen.quant),
        warning: None,
        repo: Some(repo.to_owned()),
        folder: spelled_before(&config.home, repo),
        files: all.cloned().collect(),
        weights: chosen.files.len(),
    }
}

/// The chosen quantisation with its MTP head, if the hub has that, and whether it is better here.
fn plan_with_mtp(
    config: &FetcherConfig,
    hub: &Hub,
    (repo, other): (&str, &str),
    chosen: &Variant,
    files: &[RemoteFile],
) -> Option<(DownloadPlan, bool)> {
    // A split model cannot draft with its head.
    if read_group(&config.home).is_some_and(|it| it.is_for_repo(repo)) {
        return None;
    }
    let theirs = hub.files(other).ok()?;
    let twin = variants(&theirs)
        .into_iter()
        .find(|it| it.quant == chosen.quant)?;
    // Members' copies of either are verified by these digests.
    let mut weights = twin.files.iter().chain(&chosen.files);
    weights.all(|it| it.sha256.is_some()).then_some(())?;
    let with_mtp = common(config, hub, other, &twin, &theirs).ok()?;
    let plain = common(config, hub, repo, chosen, files).ok()?;
    let computer = Capacity::of_this_machine(&config.engine_command, &config.llama).ok()?;
    let both = [(chosen, &plain), (&twin, &with_mtp)];
    let gains = gains_from_mtp(both, (&computer, &config.llama));
    Some((plan_of(config, hub, other, &twin, &theirs), gains))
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

/// An MTP file, if an engine can use it. Others would take gigabytes for nothing.
fn usable_head(hub: &Hub, repo: &str, file: &RemoteFile) -> Option<Draft> {
    let header = hub.header(repo, file).ok().filter(Header::has_mtp_head)?;
    Some(Draft::planned(header, file.bytes))
}

/// Reads the headers that decide how a repository's models fit.
fn common(
    config: &FetcherConfig,
    hub: &Hub,
    repo: &str,
    variant: &Variant,
    files: &[RemoteFile],
) -> Result<Common, Failure> {
    let first = variant.files.first();
    let first = first.ok_or_else(|| Failure::NoChoice(format!("{repo} is empty")))?;
    let mut header = hub.header(repo, first)?;
    // It counts only the weights in its own file.
    let files_per_first = variant.bytes() as f64 / first.bytes.max(1) as f64;
    header.summary.parameters = (header.summary.parameters as f64 * files_per_first) as u64;
    Ok(Common {
        header,
        projector: projector(files).map_or(0, |file| file.bytes),
        draft: draft(files, variant).and_then(|file| usable_head(hub, repo, file)),
        tuning: config.tuning.clone(),
    })
}

/// Refuses a file that its user wants to run together with others, if it can run neither so nor
/// here alone.
fn check_group(
    config: &FetcherConfig,
    hub: &Hub,
    repo: &str,
    variant: &Variant,
    files: &[RemoteFile],
) -> Result<(), Failure> {
    if !read_group(&config.home).is_some_and(|it| it.is_for_repo(repo)) {
        return Ok(());
    }
    let common = common(config, hub, repo, variant, files)?;
    let Some(why) = why_unsplittable(&common.header) else {
        return Ok(());
    };
    let computer = Capacity::of_this_machine(&config.engine_command, &config.llama);
    let computer = computer.map_err(|why| Failure::NoChoice(why.into()))?;
    match computer
        .fit_file(common.model(variant, 1), &config.llama)
        .context
    {
        0 => Err(Failure::NoChoice(format!(
            "{repo} is too large for this computer, and cannot run together with others: {why}"
        ))),
        _ => Ok(()),
    }
}

impl Hub {
    fn header(&self, repo: &str, file: &RemoteFile) -> Result<Header, Failure> {
        let beginning = BufReader::new(self.beginning(repo, file).map_err(of_hub)?);
        let header = gguf::read_header(beginning, file.bytes);
        header.map_err(|why| Failure::NoChoice(format!("{}: {why}", file.path)))
    }

    /// Reads the header of a repository's smallest model.
    pub fn check_splittable(&self, repo: &str) -> Result<(), crate::HubError> {
        let name = HubName::parse(repo, self.endpoint());
        let unknown = |why: &str| crate::HubError::Unknown(format!("{repo} {why}"));
        let repo = &name
            .ok_or_else(|| unknown("is not the name of a repository"))?
            .repo;
        let all = variants(&self.files(repo)?);
        let first = all.last().and_then(|it| it.files.first());
        let header = self.header(repo, first.ok_or_else(|| unknown("has no model"))?);
        match why_unsplittable(&header.map_err(|why| crate::HubError::Odd(why.to_string()))?) {
            Some(why) => Err(unknown(&format!("cannot run together with others: {why}"))),
            None => Ok(()),
        }
    }
}

#[expect(clippy::needless_pass_by_value, reason = "it is passed to `map_err`")]
fn of_hub(error: HubError) -> Failure {
    Failure::Hub(error.to_string())
}

fn on_disk(config: &FetcherConfig, asked: &str) -> Result<Resolved, Failure> {
    let local = LocalModels::look(&config.home, &config.places);
    match local.resolve(asked, config.hub.endpoint(), Quantization::Any) {
        Ok(model) if is_whole(&config.home, model) => {
            // A network's copy moves when it is pulled, and a link to it does not follow.
            let placed = models::files::placed_target(&model.path);
            let path = placed.as_ref().unwrap_or(&model.path).display().to_string();
            let name = placed.and_then(|_| models::name_of(&path, &config.home));
            let name = name.unwrap_or_else(|| model.name.clone());
            Ok(Resolved::OnDisk(Downloaded { name, path }))
        }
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
    downloaded_as(home, repo).unwrap_or_else(|| repo.to_owned())
}

fn downloaded_as(home: &Path, repo: &str) -> Option<String> {
    downloads(home, repo).find_map(|it| it.repo)
}

/// Whether a download of this model is finished or begun.
fn has_begun(home: &Path, model: &HubName) -> bool {
    let quant = if let Pick::Quant(it) = &model.pick {
        it.to_ascii_uppercase()
    } else {
        String::new()
    };
    downloads(home, &model.repo).any(|it| it.name.to_ascii_uppercase().ends_with(&quant))
}

fn downloads(home: &Path, repo: &str) -> impl Iterator<Item = LocalModel> {
    let local = LocalModels::look(home, &crate::Places::default()).models;
    let own = local.into_iter().chain(LocalModels::unfinished(home));
    own.filter(move |it| {
        let is_of = it
            .repo
            .as_ref()
            .is_some_and(|it| it.eq_ignore_ascii_case(repo));
        is_of && it.owner == Owner::MeshNode
    })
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
    files: &[RemoteFile],
) -> Result<&'a Variant, Failure> {
    // Larger models of Whisper are slower than speech on a usual processor.
    if let Some(usual) = found.iter().find(|it| it.quant == "SMALL") {
        return Ok(usual);
    }
    // All have the same network, and the smallest one's header is read soonest.
    let smallest = found.last();
    let smallest = smallest.ok_or_else(|| Failure::NoChoice(format!("{repo} is empty")))?;
    let common = common(config, hub, repo, smallest, files)?;
    let header = &common.header;
    let computer = Capacity::of_this_machine(&config.engine_command, &config.llama);
    let computer = computer.map_err(|why| Failure::NoChoice(why.into()))?;
    let group = read_group(&config.home).filter(|it| it.is_for_repo(repo) && can_split(header));
    let together = group.and_then(|group| {
        let fits = Vec::from_iter(
            found
                .iter()
                .filter(|it| it.bytes() + common.projector <= group.holds)
                .cloned(),
        );
        // The group's size has left room for the caches already.
        let all = (
            &Capacity::new(u64::MAX / 4, Vec::new()),
            &LlamaSettings::default(),
        );
        let chosen = choose(&fits, &common, all)?;
        found
            .iter()
            .find(|it| it.quant == chosen.quant && it.bytes() == chosen.bytes())
    });
    let chosen = together.or_else(|| choose(found, &common, (&computer, &config.llama)));
    chosen.ok_or_else(|| {
        let usual = header.context_length.min(CONTEXT_USUAL);
        let why = format!(
            "this computer has too little free memory for {repo}: its smallest model needs {} \
             plus room for {usual} tokens. Close other programs, or choose a smaller model. To \
             get it anyway, download {repo}:{}",
            gigabytes(smallest.bytes()),
            smallest.quant
        );
        let (repo, bytes) = (repo.to_owned(), smallest.bytes() + common.projector);
        match can_split(header) {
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
