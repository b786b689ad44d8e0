//! Reads model files for the library.

use host::Locked;
use messages::library::{Entry, FailedModel, Inventory, ModelInfo};
use messages::limits::MODELS_MAX;
use messages::placer::CopyId;
use models::files::{at_main_revision, downloads_folder, home_files, placed_target};
use models::{BUILTIN, Checked, ModelFile, Surveyed, real_path, repo_of, survey};
use std::collections::{BTreeMap, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

/// Bytes that are digested while somebody waits: a fraction of a second.
const DIGESTED_AT_ONCE: u64 = 256 << 20;
/// The library enters a file in its inventory right after the read, so two would do.
const RECENT_MAX: usize = 16;

#[derive(Debug)]
pub(crate) struct Files {
    home: PathBuf,
    /// The files that were read last, the newest first.
    recent: Mutex<VecDeque<Read>>,
}

#[derive(Debug)]
struct Read {
    info: ModelInfo,
    model: ModelFile,
}

/// The models with which a node starts.
#[derive(Debug, Default)]
pub(crate) struct FirstInventory {
    pub(crate) inventory: Inventory,
    pub(crate) files: BTreeMap<String, ModelFile>,
    /// Bytes that are left to digest.
    pub(super) unread: u64,
}

impl FirstInventory {
    fn add(&mut self, Read { info, model }: Read, is_on_demand: bool, line: Option<String>) {
        let mut entries = self.inventory.entries.iter_mut();
        if let Some(known) = entries.find(|it| it.file.reference == info.reference) {
            known.line = known.line.take().or(line);
            return;
        }
        self.files.insert(info.reference.clone(), model);
        self.inventory.entries.push(Entry {
            file: info,
            is_on_demand,
            is_unloaded: false,
            line,
        });
    }
}

impl Files {
    pub(crate) fn new(home: &Path) -> Self {
        Self {
            home: home.to_owned(),
            recent: Mutex::default(),
        }
    }

    pub(super) fn home(&self) -> &Path {
        &self.home
    }

    /// Reads the models that the start names, those that were `served` before, and the downloads.
    /// It digests only as much as takes a moment, and leaves the rest to the library.
    pub(crate) fn first_inventory(&self, named: &[String], served: &[String]) -> FirstInventory {
        let added = served.iter().filter(|line| !named.contains(line));
        let follow = |main: &String| tracing::info!("following `refs/main` to {main}");
        let added = added.map(|it| (it, at_main_revision(it).inspect(follow)));
        let all = named.iter().map(|it| (it, None)).chain(added);
        let surveyed = all.map(|(it, main)| (it, survey(main.as_ref().unwrap_or(it), &self.home)));
        let surveyed: Vec<_> = surveyed.collect();
        let models = surveyed.iter().filter_map(|(_, it)| it.as_ref().ok());
        let mut first = FirstInventory {
            unread: models.map(|model| model.unread(&self.home)).sum(),
            ..FirstInventory::default()
        };
        let now = (first.unread <= DIGESTED_AT_ONCE).then(Checked::default);
        for (reference, model) in surveyed {
            let line = served.contains(reference).then(|| reference.clone());
            match model
                .map_err(String::from)
                .and_then(|model| self.read(reference, model, now.as_ref()))
            {
                Ok(read) => first.add(read, false, line),
                Err(why) => {
                    let failed = FailedModel::new(reference.clone(), why);
                    tracing::warn!("{} is not served: {}", failed.name, failed.why);
                    (first.inventory.failed).push(FailedModel { line, ..failed });
                }
            }
        }
        let downloads = home_files(&self.home).into_iter();
        let downloads = downloads.filter(|file| file.is_download);
        let downloads = downloads.filter_map(|file| self.read_quickly(&file.path).ok());
        for read in downloads.take(MODELS_MAX).filter(|it| it.info.is_checked) {
            first.add(read, true, None);
        }
        first
    }

    /// Reads the headers of a reference, and its digest if that takes only a moment.
    pub(super) fn inspect(&self, reference: &str) -> Result<ModelInfo, String> {
        self.read_quickly(reference).map(|read| self.remember(read))
    }

    /// Reads the headers and the digest of a reference.
    pub(super) fn digest(&self, reference: &str, progress: &Checked) -> Result<ModelInfo, String> {
        let read = self.read(reference, survey(reference, &self.home)?, Some(progress));
        read.map(|read| self.remember(read))
    }

    fn read_quickly(&self, reference: &str) -> Result<Read, String> {
        let model = survey(reference, &self.home)?;
        let now = (model.unread(&self.home) <= DIGESTED_AT_ONCE).then(Checked::default);
        self.read(reference, model, now.as_ref())
    }

    /// Without `digest`, the model keeps its provisional id.
    fn read(&self, asked: &str, found: Surveyed, digest: Option<&Checked>) -> Result<Read, String> {
        let reference = match asked {
            BUILTIN => BUILTIN.to_owned(),
            _ => found.reference(),
        };
        let path = placed_target(found.path()).unwrap_or_else(|| real_path(found.path()));
        let hub = platform::files::whole(&downloads_folder(&self.home));
        let model = match digest {
            Some(progress) => found.digest(&self.home, progress)?,
            None => found.provisional,
        };
        let folder = path.to_str().and_then(CopyId::folder_of);
        if digest.is_some() && folder.is_some_and(|it| !it.ends_with(&model.id().to_string())) {
            return Err("it is not the model that its network has placed there".to_owned());
        }
        let info = ModelInfo {
            reference,
            name: model.name.clone(),
            repo: hub.ok().and_then(|hub| repo_of(&hub, &path)),
            path: path.display().to_string(),
            bytes: model.bytes(),
            id: model.id(),
            is_checked: digest.is_some(),
        };
        Ok(Read { info, model })
    }

    fn remember(&self, read: Read) -> ModelInfo {
        let (info, mut recent) = (read.info.clone(), self.recent.locked());
        recent.retain(|known| known.info != info);
        recent.truncate(RECENT_MAX - 1);
        recent.push_front(read);
        info
    }

    /// The file of each entry: as it was read last, or else as it is `in_force`. Nothing if one is
    /// unknown.
    pub(super) fn of(
        &self,
        inventory: &Inventory,
        in_force: &BTreeMap<String, ModelFile>,
    ) -> Option<BTreeMap<String, ModelFile>> {
        let recent = self.recent.locked();
        let file = |info: &ModelInfo| {
            let read = recent.iter().find(|read| read.info == *info);
            let known = in_force.get(&info.reference);
            let known = known.filter(|model| model.id() == info.id);
            let model = read.map(|read| &read.model).or(known)?;
            Some((info.reference.clone(), model.clone()))
        };
        inventory.files().map(file).collect()
    }
}
