//! Decides which models are split across computers.

use super::{Found, Helpers};
use crate::gguf::{Header, Sequences};
use crate::{Device, ModelFile, means};
use messages::group::Group;
use messages::wire::stage::Offer;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// The resources that a computer offers for a stage.
#[derive(Clone, Debug, Default)]
pub struct Computer {
    /// The available memory in bytes: GPU memory if it has GPUs, otherwise RAM.
    pub room: u64,
    /// The GPUs.
    pub gpus: Vec<Device>,
    /// Where a crash on them is recorded.
    pub gpu_record: Option<crate::gpu_health::GpuRecord>,
    /// The number of compute threads.
    pub threads: u32,
    /// The engine process's program and leading arguments.
    pub command: Vec<String>,
    /// The engine process's environment variables.
    pub environment: Vec<(String, String)>,
    /// The node's home directory.
    pub home: PathBuf,
    /// The CPU kernel selection.
    pub kernels: crate::kernels::KernelConfig,
}

impl Computer {
    /// An offer of this computer's memory, without a measured speed.
    #[must_use]
    pub fn offer(&self) -> Offer {
        Offer {
            room: self.room,
            is_gpu: !self.gpus.is_empty(),
            ..Offer::default()
        }
    }
}

/// Reads the home's group. If the file is unreadable, no computer has the user's consent.
#[must_use]
pub fn read_group(home: &Path) -> Option<Group> {
    let path = home.join(platform::home::GROUP);
    let read = std::fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
    read.unwrap_or_else(|error| {
        if error.kind() != ErrorKind::NotFound {
            tracing::warn!(
                "no model can run together with other computers: {}: {error}",
                path.display()
            );
        }
        None
    })
}

/// The helpers for each split model, keyed by model name.
pub fn helpers_of(
    helpers: &Helpers,
    found: &Found,
) -> Result<BTreeMap<String, Vec<String>>, super::PlanError> {
    let mut all = helpers.models.values().flatten().chain(&helpers.largest);
    if all.any(|name| name.trim().is_empty()) {
        return Err(super::PlanError::UnnamedHelper);
    }
    let own = |model: &ModelFile| {
        let mut keys = helpers.models.iter().filter(|(_, with)| !with.is_empty());
        let (_, with) = keys.find(|(key, _)| means(key, &model.name))?;
        Some((model.name.clone(), with.clone()))
    };
    let mut splits: BTreeMap<_, _> = found.served().filter_map(own).collect();
    if !helpers.largest.is_empty() {
        match found.served().max_by_key(|model| model.bytes()) {
            Some(model) => drop(splits.insert(model.name.clone(), helpers.largest.clone())),
            None => tracing::warn!(
                "`with` has no effect without a model. Add `--model`, or run `mesh-node together \
                 MODEL`"
            ),
        }
    }
    Ok(splits)
}

/// The bytes needed for the whole model at the minimum useful context.
#[must_use]
pub fn least(model: &ModelFile) -> u64 {
    let context = model.header.context_length.min(split::CONTEXT_LEAST);
    let caches = (model.header.cache).bytes(context.into(), Sequences::unified(1));
    model.bytes().saturating_add(caches)
}

/// Whether models with this header can be split.
#[must_use]
pub fn can_split(header: &Header) -> bool {
    why_unsplittable(header).is_none()
}

/// The reason, if any, that a model with this header cannot be split.
#[must_use]
pub fn why_unsplittable(header: &Header) -> Option<&str> {
    match header.hears() || header.embeds() != Ok(false) {
        true => Some("only models that write text can be split"),
        false => header.summary.split_obstacle.as_deref(),
    }
}

impl ModelFile {
    /// Whether the model is too large for `room` bytes and can be split.
    #[must_use]
    pub fn needs_split(&self, room: u64) -> bool {
        least(self) > room && can_split(&self.header)
    }
}
