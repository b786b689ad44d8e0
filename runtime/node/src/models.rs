//! Starts the engines for model files.

use crate::config::{Config, LlamaSettings, Options};
use driver_engine::{Engines, EnginesConfig, SaveLines};
use driver_store::served;
use models::plan::Capacity;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// What a node with llama.cpp has for its models. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Models {
    pub(crate) engines: Arc<Engines>,
    pub(crate) hub: String,
    /// Bytes that models may use on GPUs.
    pub(crate) vram: u64,
}

impl Models {
    pub(crate) fn start(
        home: &Path,
        config: &Config,
        settings: &LlamaSettings,
        options: &Options,
    ) -> Result<Self, String> {
        let command = &config.engine_command;
        let machine = Capacity::of_this_machine(command, settings)?.within(options.tuning.limits);
        let machine = machine.checked((command, settings), home, !options.is_unconfined);
        if let Some(why) = machine.failed_gpu() {
            tracing::warn!("{why}");
        }
        let most = |gpu| machine.limit_on(std::slice::from_ref(gpu), settings);
        let vram = machine.gpus().map(|gpu| gpu.total.min(most(gpu))).sum();
        let served = read_served(home).unwrap_or_else(|error| {
            tracing::warn!("{}: {error}", home.join(platform::home::SERVED).display());
            Vec::new()
        });
        let engines = Engines::start(EnginesConfig {
            home: home.to_owned(),
            command: command.clone(),
            settings: settings.clone(),
            tuning: options.tuning.clone(),
            machine,
            helpers: options.helpers.clone(),
            is_confined: !options.is_unconfined,
            references: config.models.clone(),
            served,
            save: Arc::new(ServedFile(home.to_owned())),
        })?;
        let hub = options.hub.endpoint().to_owned();
        Ok(Self { engines, hub, vram })
    }
}

/// Migrates whole paths into the home, at once: what proves them is only a cache.
fn read_served(home: &Path) -> io::Result<Vec<String>> {
    let stored = served::read(home)?;
    let current = |it: &String| models::files::after_move(it, home).unwrap_or_else(|| it.clone());
    let current = Vec::from_iter(stored.iter().map(current));
    if let Err(error) = served::migrate(home, &current) {
        tracing::warn!("could not save the list of served models: {error}");
    }
    Ok(current)
}

/// The file `served` of this home.
#[derive(Debug)]
struct ServedFile(PathBuf);

impl SaveLines for ServedFile {
    fn save(&self, before: &[String], after: &[String]) -> io::Result<()> {
        served::update(&self.0, before, after)
    }
}
