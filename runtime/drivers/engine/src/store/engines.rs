//! The inventory that is in force, and the engines' configurations that follow from it.

mod splits;

use super::files::Files;
use super::{EnginesConfig, SaveLines};
use crate::{Assignment, DiskCache};
use host::Locked;
use messages::group::Group;
use messages::library::{Entry, Inventory};
use messages::ports::model_store::{Outcome, Purpose, Rejection};
use messages::scheduler::{Input, Order};
use messages::{DeviceId, Message, Micros, ModelId};
use models::files::{SpeakerModel, Stamp};
use models::kernels::KernelConfig;
use models::plan::{Capacity, Found, LlamaSettings, PlanError, Tuner, engines, helpers_of};
use models::{Checked, LlamaConfig, ModelFile, read_group};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::watch;

/// The engines of a node, as they are planned now. They outlive the library and its store.
#[derive(Debug)]
pub struct Engines {
    home: PathBuf,
    command: Vec<String>,
    settings: LlamaSettings,
    tuner: Tuner,
    /// The machine before any model was loaded.
    machine: Capacity,
    /// The helpers of the models that are split, by the models' names.
    splits: BTreeMap<String, Vec<String>>,
    /// Marked at each change of the inventory.
    changes: watch::Sender<()>,
    is_confined: bool,
    kernels: KernelConfig,
    pub(super) files: Files,
    /// The progress of the digests that the start has left for later.
    checked: Checked,
    /// Counts each `Open`. A change that was asked for before the last one is stale.
    pub(super) epoch: AtomicU64,
    /// Locked during a whole change, and before `planned`.
    served: Mutex<Served>,
    /// Never locked during a write, because requests read it.
    planned: Mutex<Planned>,
}

/// The file `served`.
#[derive(Debug)]
struct Served {
    save: Arc<dyn SaveLines>,
    /// The lines that were read or written last.
    lines: Vec<String>,
    is_saved: bool,
}

impl Served {
    /// The lines of `loaded` are written even if they were before: a user may have deleted them.
    fn write(&mut self, lines: Vec<String>, loaded: &[String]) {
        let mut before = self.lines.clone();
        before.retain(|line| !loaded.contains(line));
        let result = if lines == before {
            Ok(())
        } else {
            self.save.save(&before, &lines)
        };
        match &result {
            Ok(()) => self.lines = lines,
            Err(error) if self.is_saved => {
                tracing::warn!("could not save the list of served models: {error}");
            }
            Err(_) => {}
        }
        self.is_saved = result.is_ok();
    }
}

#[derive(Debug, Default)]
struct Planned {
    inventory: Inventory,
    /// The file of each entry, by its reference.
    files: BTreeMap<String, ModelFile>,
    /// What the status says besides about the models of these names.
    advice: BTreeMap<String, String>,
    group: Option<Group>,
    speakers: Option<SpeakerModel>,
    engines: Vec<Assignment>,
}

impl Planned {
    /// Gives each engine its next configuration.
    fn hand_over(&self, configs: Vec<LlamaConfig>) {
        for (engine, config) in self.engines.iter().zip(configs) {
            engine.replace(config);
        }
    }

    fn configs(&self) -> Vec<Arc<LlamaConfig>> {
        self.engines.iter().map(Assignment::config).collect()
    }
}

impl Engines {
    /// Plans the engines for the configured models and for the home's downloads. There is one in
    /// any case, so that models can be added. Large files that are new keep provisional ids.
    pub fn start(config: EnginesConfig) -> Result<Arc<Self>, PlanError> {
        let reader = Files::new(&config.home);
        let first = reader.first_inventory(&config.references, &config.served);
        let (inventory, files) = (first.inventory, first.files);
        let found = Found::of(&inventory, &files);
        let disk_cache = DiskCache::new(
            config.home.join(platform::home::CACHE),
            config.tuning.disk_cache,
        );
        let all = Self {
            splits: helpers_of(&config.helpers, &found)?,
            kernels: KernelConfig::new(config.tuning.kernels, &config.home),
            tuner: Tuner::new(config.tuning, &found, &config.home),
            home: config.home,
            command: config.command,
            settings: config.settings,
            machine: config.machine,
            changes: watch::Sender::new(()),
            is_confined: config.is_confined,
            files: reader,
            checked: Checked::of(first.unread),
            epoch: AtomicU64::new(0),
            served: Mutex::new(Served {
                save: config.save,
                lines: config.served,
                is_saved: true,
            }),
            planned: Mutex::default(),
        };
        // No worker can be added later, and the first model may be served by each GPU.
        let count = if found.serves_any() {
            1
        } else {
            all.machine.gpus().count()
        };
        let mut planned = Planned {
            inventory,
            files,
            group: read_group(&all.home),
            speakers: SpeakerModel::of(&all.home),
            ..Planned::default()
        };
        let configs = all
            .engines_for(&planned, count + all.splits.len() + 1)?
            .into_iter();
        planned.engines = configs
            .map(|it| Assignment::new(it, disk_cache.clone()))
            .collect();
        *all.planned.locked() = planned;
        Ok(Arc::new(all))
    }

    fn found(&self, planned: &Planned) -> Found {
        let mut found = Found::of(&planned.inventory, &planned.files);
        let is_unchecked = planned.inventory.files().any(|file| !file.is_checked);
        found.checked = is_unchecked.then(|| self.checked.clone());
        found.advice.clone_from(&planned.advice);
        found.set_speakers(planned.speakers.as_ref());
        self.tuner.apply(&mut found);
        found
    }

    /// The engines for these models, at least `count`: those without a model wait for one.
    fn engines_for(&self, models: &Planned, count: usize) -> Result<Vec<LlamaConfig>, String> {
        let (mut found, command, home) = (self.found(models), &self.command, &self.home);
        let grouped = self.grouped(models, &found);
        let mut planned = self.split_engines(models, &mut found)?;
        let mut settings = self.settings.clone();
        let split = || self.splits.keys().chain(&grouped);
        (settings.models).retain(|key, _| !split().any(|name| models::means(key, name)));
        let whole = engines(found, command, (&settings, &self.machine), home)?;
        let idle = (0..)
            .map(DeviceId)
            .take(count.saturating_sub(planned.len()))
            .skip(whole.len());
        planned.extend(whole);
        planned.extend(idle.map(|device| LlamaConfig::new(device, Vec::new(), command.clone())));
        for engine in &mut planned {
            engine.is_confined = self.is_confined;
            engine.kernels = self.kernels.clone();
            let ids = engine.models.iter().map(ModelFile::id);
            engine.unloaded = ids.filter(|id| models.inventory.is_unloaded(*id)).collect();
        }
        Ok(planned)
    }

    pub(super) fn open(&self) -> Outcome {
        let served = self.served.locked();
        Outcome::Opened {
            inventory: self.planned.locked().inventory.clone(),
            is_saved: served.is_saved,
        }
    }

    /// The references of the entries that follow their files, which were changed or deleted, and of
    /// unusable files beside a placed copy. The files of other served models are not looked at: one
    /// may be on a disk that hangs.
    pub(super) fn changed(&self) -> Vec<String> {
        let mut files = {
            let planned = self.planned.locked();
            let (inventory, files) = (&planned.inventory, &planned.files);
            let entries = inventory.entries.iter();
            let entries =
                entries.filter(|it| it.follows_its_file() || inventory.has_placed(it.file.id));
            let with_file = |it: &Entry| Some((it.clone(), files.get(&it.file.reference)?.clone()));
            Vec::from_iter(entries.filter_map(with_file))
        };
        let is_gone = |it: &Entry| models::survey(&it.file.reference, &self.home).is_err();
        files.retain(|(it, model)| {
            model.unchanged().is_err() && (it.follows_its_file() || is_gone(it))
        });
        files.into_iter().map(|(it, _)| it.file.reference).collect()
    }

    /// The new stamps of each entry whose files exist, but have changed. A disk may hang.
    pub(super) fn overwritten(&self) -> BTreeMap<String, Vec<Stamp>> {
        let files = self.planned.locked().files.clone().into_iter();
        let all = files.map(|(it, file)| (it, Vec::from_iter(file.changes())));
        all.filter(|(_, stamps)| !stamps.is_empty()).collect()
    }

    /// Restarts the engines for speech if the speaker model has come, changed or gone.
    pub(super) fn look_for_speaker_model(&self) {
        let found = SpeakerModel::of(&self.home);
        let mut planned = self.planned.locked();
        if planned.speakers != found {
            planned.speakers = found;
            self.plan_again(&planned);
        }
    }

    /// Where the digest of a reference counts its progress.
    pub(super) fn progress_of(&self, reference: &str) -> Checked {
        let planned = self.planned.locked();
        match planned.inventory.entry(reference) {
            Some(entry) if !entry.file.is_checked => self.checked.clone(),
            Some(_) | None => Checked::default(),
        }
    }

    /// Puts an inventory into force that the library has sent in this epoch, and writes its lines.
    pub(super) fn apply(&self, epoch: u64, inventory: Inventory, purpose: Purpose) -> Outcome {
        let mut served = self.served.locked();
        if epoch != self.epoch.load(Ordering::SeqCst) {
            return Outcome::Rejected(Rejection::Stale);
        }
        let lines = inventory.lines();
        let is_loaded = |entry: &&Entry| purpose == Purpose::Load(entry.file.id);
        let loaded = inventory.entries.iter().filter(is_loaded);
        let loaded: Vec<String> = loaded.filter_map(|entry| entry.line.clone()).collect();
        if let Err(rejection) = self.replace(inventory, purpose) {
            return Outcome::Rejected(rejection);
        }
        served.write(lines, &loaded);
        let is_saved = served.is_saved;
        Outcome::Applied { is_saved }
    }

    fn replace(&self, inventory: Inventory, purpose: Purpose) -> Result<(), Rejection> {
        let mut planned = self.planned.locked();
        if inventory.version != planned.inventory.version + 1 {
            return Err(Rejection::Stale);
        }
        let files = self.files.of(&inventory, &planned.files);
        let next = Planned {
            files: files.ok_or(Rejection::Stale)?,
            inventory,
            advice: planned.advice.clone(),
            group: planned.group.clone(),
            speakers: planned.speakers.clone(),
            engines: Vec::new(),
        };
        let found = self.found(&next);
        let engines = self.engines_for(&next, planned.engines.len());
        let engines = engines.map_err(Rejection::Unservable)?;
        if let Purpose::Load(id) | Purpose::Offer(id) = purpose {
            let model = found.model(id).ok_or(Rejection::Stale)?;
            check_served(model, &planned.configs(), &engines)?;
        }
        let failed = next.inventory.failed.iter();
        for new in failed.filter(|it| !planned.inventory.failed.contains(it)) {
            tracing::warn!("{} is not served: {}", new.name, new.why);
        }
        (planned.inventory, planned.files) = (next.inventory, next.files);
        planned.hand_over(engines);
        self.changes.send_replace(());
        Ok(())
    }

    pub(crate) fn home(&self) -> &Path {
        &self.home
    }

    pub(crate) fn changes(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    /// What each engine's worker is started with: its device and its requests at once.
    #[must_use]
    pub fn devices(&self) -> Vec<(DeviceId, u32)> {
        let planned = self.planned.locked();
        let engines = planned.configs().into_iter();
        engines
            .map(|config| (config.device, config.slots_max()))
            .collect()
    }

    /// The messages that put a change into force which has not come from the library.
    pub fn replan(&self) -> impl Iterator<Item = Message> {
        let order = |(device, _)| Message::Scheduler(device, Input::Order(Order::Replan));
        self.devices().into_iter().map(order)
    }

    /// What the engine of a device is to serve.
    #[must_use]
    pub fn assignment(&self, device: DeviceId) -> Option<Assignment> {
        let planned = self.planned.locked();
        let mut engines = planned.engines.iter();
        engines.find(|it| it.config().device == device).cloned()
    }

    /// The machine before any model was loaded.
    #[must_use]
    pub const fn machine(&self) -> &Capacity {
        &self.machine
    }

    /// The names of the models that are served, or may be.
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        let configs = self.planned.locked().configs();
        let models = configs.iter().flat_map(|engine| &engine.models);
        let names = models.flat_map(|model| std::iter::once(&model.name).chain(&model.also));
        names.cloned().collect()
    }

    /// The files of a model that is served.
    #[must_use]
    pub fn file(&self, id: ModelId) -> Option<ModelFile> {
        let configs = self.planned.locked().configs();
        let mut models = configs.iter().flat_map(|engine| &engine.models);
        models.find(|model| model.id() == id).cloned()
    }

    /// Has models leave memory after so long without a request.
    pub fn unload_idle_after(&self, time: Option<Duration>) {
        let micros = |time: Duration| Micros(u64::try_from(time.as_micros()).unwrap_or(u64::MAX));
        for engine in &self.planned.locked().engines {
            engine.unload_idle_after(time.map(micros));
        }
    }

    /// Whether an engine computes an answer.
    #[must_use]
    pub fn are_answering(&self) -> bool {
        let planned = self.planned.locked();
        planned.engines.iter().any(|it| it.jobs() > 0)
    }
}

/// Checks that the next plan serves a model, and needs no further worker for it or for any model
/// that is served now.
fn check_served(
    model: &ModelFile,
    now: &[Arc<LlamaConfig>],
    next: &[LlamaConfig],
) -> Result<(), Rejection> {
    if !next.iter().any(|it| it.model(model.id()).is_some()) {
        let mut refused = next.iter().flat_map(|engine| &engine.unserved);
        let why = refused.rfind(|refused| refused.name == model.name);
        let why = why.map_or("it cannot be served", |it| &it.why);
        return Err(Rejection::Unservable(why.to_owned()));
    }
    let further = next.iter().skip(now.len());
    let mut elsewhere = further.flat_map(|it| &it.models).map(ModelFile::id);
    if elsewhere.any(|id| id == model.id() || now.iter().any(|it| it.model(id).is_some())) {
        return Err(Rejection::NeedsRestart);
    }
    Ok(())
}
