//! Measures a model on this computer, in a process of its own. Nothing is sent anywhere.

mod report;

pub use report::{Agreement, BenchReport};

use crate::error::Error;
use crate::node::{Node, POLL};
use crate::outcome::Outcome;
use driver_engine::bench::{self, Measured};
use messages::observer::{ModelState, Snapshot};
use models::ipc::bench::{Task, distance};
use models::ipc::protocol::Placed;
use models::kernels::KernelConfig;
use models::plan::{CacheChoice, Capacity, LlamaSettings, Speculation};
use models::{BUILTIN, LlamaConfig, ModelFile};
use serde::Serialize;

/// Fifteen seconds: a running answer may end meanwhile, and is never cut short.
const UNLOAD_LOOKS: u32 = 300;
/// More than the text on which the devices are compared.
const REFERENCE_CONTEXT: u32 = 512;

/// How far a measurement is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct BenchProgress {
    /// What it is doing, for users.
    pub step: &'static str,
    /// Of the whole measurement.
    pub percent: u8,
}

/// Gets the progress several times a second, and returns whether to go on.
type Watch<'a> = &'a mut dyn FnMut(BenchProgress) -> bool;

/// A step, and the percentages at which it begins and ends.
type Step = (&'static str, u8, u8);

const FREEING: Step = ("Freeing the memory", 0, 0);
const LOADING: Step = ("Loading the model", 0, 15);
const SHORT: Step = ("Measuring a short conversation", 15, 30);
const LONG: Step = ("Measuring a long conversation", 30, 90);
const COMPARING: Step = ("Comparing the GPU with the processor", 90, 99);

fn progress((step, from, to): Step, percent: u8) -> BenchProgress {
    let done = u32::from(to - from) * u32::from(percent) / 100;
    let percent = from + done as u8;
    BenchProgress { step, percent }
}

impl Node {
    /// Measures a model on this disk, or without a name the one that is in use. A running node
    /// frees the memory of its models for that, and loads them again at their next request.
    pub fn bench(
        &self,
        model: Option<&str>,
        watch: Watch<'_>,
    ) -> Result<Outcome<BenchReport>, Error> {
        if !models::HAS_LLAMA || self.engine.command.is_empty() {
            return Err(Error::Refused(
                "This copy of mesh-node cannot run models.".to_owned(),
            ));
        }
        // Each step counts from zero when it has loaded its model.
        let mut percent = 0;
        let watch = &mut |it: BenchProgress| {
            percent = it.percent.max(percent);
            watch(BenchProgress { percent, ..it })
        };
        let model = self.model_to_measure(model)?;
        let _turn = self.lock_measuring()?;
        let had_models = !self.in_memory().is_empty();
        let is_alone = self.free_memory(watch)?;
        let (_, settings) = self.planned_for();
        let machine = Capacity::of_this_machine(&self.engine.command, &settings);
        let machine = machine
            .map_err(|why| Error::Refused(why.to_string()))?
            .within(self.engine.tuning.limits);
        if machine.fit_file(model.clone(), &settings).context == 0 {
            let why = format!(
                "{} does not fit in the memory that is free here.",
                model.name
            );
            return Err(Error::Refused(why));
        }
        let config = self.engine_of(&machine, model, &settings);
        let measured = bench::run(&config, Task::All, &mut |it| {
            let step = match (&it.placed, it.speeds.len()) {
                (None, _) => LOADING,
                (Some(_), 0) => SHORT,
                (Some(_), _) => LONG,
            };
            watch(progress(step, it.percent))
        });
        let agreement = self.compare((&machine, &config), &measured, watch);
        let was_disturbed = !is_alone || !self.in_memory().is_empty();
        if is_alone && was_disturbed {
            // They had to make do with the memory that the measurement left.
            self.unload_once();
        } else if !was_disturbed && measured.failure.is_none() {
            self.measure_speeds();
        }
        let report = BenchReport::new(&config, measured, agreement, (&machine, was_disturbed));
        let reloads = "Models that were in memory will load again at their next request.";
        Ok(Outcome::new(report).warn(had_models.then(|| reloads.to_owned())))
    }

    fn model_to_measure(&self, named: Option<&str>) -> Result<ModelFile, Error> {
        let (served, (capacity, settings)) = (self.served(), self.planned_for());
        let local = self.models_with(&served);
        let read = |reference: &str| {
            let mut model = models::survey(reference, &self.home)?.provisional;
            self.engine.tuning.apply(&mut model);
            // The gain of drafts depends on the text.
            (model.speculation, model.draft) = (Speculation::Off, None);
            match model.purpose().pools() || model.header.hears() {
                true => Err("only models that write text can be measured".to_owned()),
                false => Ok::<_, String>(model),
            }
        };
        let Some(named) = named else {
            let in_memory = self.in_memory();
            let all = local
                .models
                .iter()
                .filter_map(|it| read(&it.reference()).ok());
            let rank = |model: &ModelFile| {
                let is_served = served.iter().any(|it| it.name == model.name);
                let fits = capacity.fit_file(model.clone(), &settings).context > 0;
                (
                    in_memory.contains(&model.name),
                    fits,
                    is_served,
                    model.bytes(),
                )
            };
            let best = all.max_by_key(rank);
            return best.map_or_else(|| read(BUILTIN).map_err(Error::Refused), Ok);
        };
        let reference = match self.find_model(&local, named) {
            Ok(model) => model.reference(),
            Err(_) if named == BUILTIN || models::locate(named, &self.home).is_ok() => {
                named.to_owned()
            }
            Err(error) => return Err(error),
        };
        read(&reference).map_err(|why| Error::Refused(format!("{named}: {why}")))
    }

    fn engine_of(
        &self,
        machine: &Capacity,
        model: ModelFile,
        settings: &LlamaSettings,
    ) -> LlamaConfig {
        let mut config = machine.engine_for(model, settings);
        config.engine_command.clone_from(&self.engine.command);
        config.cache = (!config.gpus.is_empty()).then(|| self.home.join(platform::home::CACHE));
        config.is_confined = !self.engine.is_unconfined;
        config.kernels = KernelConfig::new(self.engine.tuning.kernels, &self.home);
        config
    }

    /// Has the processor predict the same text, if a GPU has.
    fn compare(
        &self,
        (machine, config): (&Capacity, &LlamaConfig),
        measured: &Measured,
        watch: Watch<'_>,
    ) -> Agreement {
        let Some((Placed { room, .. }, _)) =
            measured.placed.as_ref().filter(|_| !config.gpus.is_empty())
        else {
            return Agreement::NoGpu;
        };
        let mut model = config.models[0].clone();
        (model.projector, model.cache_choice) = (None, CacheChoice::Fixed(room.cache_type));
        let settings = LlamaSettings {
            threads: Some(config.run(&model).threads),
            gpu_layers: Some(0),
            context: Some(room.context.min(REFERENCE_CONTEXT)),
            parallel: Some(1),
            ..LlamaSettings::default()
        };
        let machine = machine.refreshed();
        let config = self.engine_of(&machine, model, &settings);
        if config.context_within(
            &config.models[0],
            config.total_room(config.memory_free.unwrap_or(0)),
        ) == 0
        {
            return Agreement::TooLarge;
        }
        let reference = bench::run(&config, Task::Predictions, &mut |it| {
            watch(progress(COMPARING, it.percent))
        });
        match reference.failure.is_some() || measured.predictions.is_empty() {
            true => Agreement::Failed,
            false => Agreement::of(distance(&measured.predictions, &reference.predictions)),
        }
    }

    /// The names of the running node's models that take memory.
    fn in_memory(&self) -> Vec<String> {
        (self.snapshot()).map_or_else(|_| Vec::new(), |it| in_memory(&it.snapshot))
    }

    fn unload_once(&self) {
        for model in self.in_memory() {
            // A model that stays is named in the report.
            let time = messages::Micros(0);
            let _ = self.ask_library(messages::library::Request::KeepLoaded { model, time });
        }
    }

    /// Returns whether all models have left the memory.
    fn free_memory(&self, watch: Watch<'_>) -> Result<bool, Error> {
        self.unload_once();
        for _ in 0..UNLOAD_LOOKS {
            let freed = self.wait(POLL, |_, it| in_memory(it).is_empty().then_some(()));
            // A node that has stopped holds no model either.
            if !matches!(freed, Ok(None)) {
                return Ok(true);
            }
            if !watch(progress(FREEING, 0)) {
                return Err(Error::Refused("The measurement was cancelled.".to_owned()));
            }
        }
        Ok(false)
    }
}

fn in_memory(snapshot: &Snapshot) -> Vec<String> {
    let files = snapshot.devices().flat_map(|(id, _)| snapshot.files(id));
    let loaded = files.filter(|it| matches!(it.state, ModelState::Loaded | ModelState::Loading));
    loaded.map(|it| it.name.to_string()).collect()
}
