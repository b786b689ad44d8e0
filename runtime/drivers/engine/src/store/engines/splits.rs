//! The models that are split, by `with` or by the group, and those that would have to be.

use super::{Engines, Planned};
use host::Locked;
use messages::DeviceId;
use messages::ModelId;
use messages::group::Group;
use models::gpu_health::{GpuRecord, GpuUse};
use models::plan::{Capacity, Found, computer, least, split_engine};
use models::{Computer, LlamaConfig, ModelFile, Split};

/// The device of the first model that `with` splits: no computer has so many GPUs.
const FIRST_SPLIT: u16 = DeviceId::GROUP.0 + 1;

impl Engines {
    /// The engines of the split models, which it takes out of `found`. The last is the group's.
    pub(super) fn split_engines(
        &self,
        planned: &Planned,
        found: &mut Found,
    ) -> Result<Vec<LlamaConfig>, String> {
        let machine = (&self.settings, &self.machine);
        let grouped = self.grouped(planned, found).unwrap_or_default();
        let named = (FIRST_SPLIT..).map(DeviceId).zip(self.splits.clone());
        let engine = |(device, (name, with)): (DeviceId, (String, Vec<String>))| {
            let split = Split {
                with,
                repo: planned.repo_of(&name).map(str::to_owned),
                home: self.home.clone(),
            };
            split_engine(
                found,
                (device, &name, split),
                &self.command,
                machine,
                &self.home,
            )
        };
        let all = named.chain([(DeviceId::GROUP, (grouped, Vec::new()))]);
        Ok(all.map(engine).collect::<Result<_, _>>()?)
    }

    /// The name of the group's model. Of a repository's models it takes only one that needs it.
    pub(super) fn grouped(&self, planned: &Planned, found: &Found) -> Option<String> {
        let group = planned.group.as_ref()?;
        let is_meant = |model: &&ModelFile| {
            let is_download = planned
                .repo_of(&model.name)
                .is_some_and(|it| group.is_for_repo(it));
            group.model == model.name || is_download && least(model) > self.room()
        };
        let mut free = found.all().filter(|it| !self.splits.contains_key(&it.name));
        let model = free.find(is_meant);
        model.map(|it| it.name.clone())
    }

    /// The models that this computer serves by itself.
    fn whole(&self) -> Found {
        let planned = self.planned.locked();
        let mut found = self.found(&planned);
        let grouped = self.grouped(&planned, &found);
        found
            .retain(|it| !self.splits.contains_key(&it.name) && grouped.as_ref() != Some(&it.name));
        found
    }

    pub(crate) fn group(&self) -> Option<Group> {
        self.planned.locked().group.clone()
    }

    /// Moves the group's model to its engine, and that of an earlier group away from it.
    pub(crate) fn set_group(&self, group: Option<Group>) {
        let mut planned = self.planned.locked();
        if planned.group != group {
            planned.group = group;
            self.plan_again(&planned);
            self.changes.send_replace(());
        }
    }

    /// Bytes that this computer had for a model at its start.
    pub(crate) fn room(&self) -> u64 {
        let machine = (&self.settings, &self.machine);
        computer("", &self.command, machine, &self.home).map_or(0, |it| it.room)
    }

    /// This computer as it is now, for a stage of the model of this name. A helper names the model
    /// by its id, and offers the processor if a stage of that model has crashed on the GPUs.
    pub(crate) fn computer_now(
        &self,
        model: &str,
        id: Option<ModelId>,
    ) -> Result<Computer, String> {
        let (command, home) = (&self.command, &self.home);
        let machine = Capacity::of_this_machine(command, &self.settings)?;
        // A member's stage always runs in the sandbox.
        let is_confined = self.is_confined || id.is_some();
        let machine = machine.checked((command, &self.settings), home, is_confined);
        let machine = machine.within(self.machine.limits());
        let mut now = computer(model, command, (&self.settings, &machine), home)?;
        let usage = GpuUse {
            gpus: &now.gpus,
            environment: &now.environment,
            is_confined,
            cache: &home.join(platform::home::CACHE),
        };
        let id = id.filter(|_| !now.gpus.is_empty());
        now.gpu_record = id.map(|id| usage.record(&format!("stage of {id}")));
        if let Some(why) = now.gpu_record.as_ref().and_then(GpuRecord::failure) {
            tracing::warn!("this computer helps on its processor, because its GPU failed: {why}");
            let mut settings = self.settings.clone();
            settings.gpu_layers = Some(0);
            now = computer(model, command, (&settings, &machine), home)?;
        }
        now.kernels = self.kernels.clone();
        // Whole models may load at the same time, so the free memory does not show them.
        let whole = self.whole();
        let whole = whole
            .served()
            .filter(|it| !self.planned.locked().inventory.is_unloaded(it.id()));
        let taken = whole.map(least).fold(0, u64::saturating_add);
        if taken > 0 && (!self.splits.is_empty() || self.group().is_some()) {
            now.room = now.room.min(self.room().saturating_sub(taken));
        }
        Ok(now)
    }

    /// The models that are not split, and that this computer had no room for at its start. Each
    /// comes with that computer.
    pub(crate) fn too_large(&self) -> Vec<(ModelFile, Computer)> {
        let (found, machine) = (self.whole(), (&self.settings, &self.machine));
        let too_large = found.all().filter_map(|model| {
            let here = computer(&model.name, &self.command, machine, &self.home).ok()?;
            (least(model) > here.room).then(|| (model.clone(), here))
        });
        too_large.filter(|_| found.checked.is_none()).collect()
    }

    /// Adds advice to a model's status. Returns whether it is new.
    pub(crate) fn advise(&self, name: &str, advice: String) -> bool {
        let mut planned = self.planned.locked();
        let is_new = planned.advice.insert(name.to_owned(), advice.clone()) != Some(advice);
        if is_new {
            self.plan_again(&planned);
        }
        is_new
    }

    pub(super) fn plan_again(&self, planned: &Planned) {
        // The same models were planned before.
        if let Ok(engines) = self.engines_for(planned, planned.engines.len()) {
            planned.hand_over(engines);
        }
    }
}

impl Planned {
    fn repo_of(&self, name: &str) -> Option<&str> {
        let mut files = self.inventory.files().filter(|file| file.name == name);
        files.find_map(|file| file.repo.as_deref())
    }
}
