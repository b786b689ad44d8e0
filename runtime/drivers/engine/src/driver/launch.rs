//! What a model's process is started with.

use super::failure::Failed;
use super::file_guard::FileGuard;
use messages::ports::processes::{Cause, GpuFault, Start};
use models::ipc::protocol::{DraftKind, DraftSetup, ModelSetup, Setup};
use models::{LlamaConfig, ModelFile};
use std::path::Path;

#[derive(Clone, Debug)]
pub(super) struct Launch {
    pub(super) setup: Setup,
    pub(super) model: ModelSetup,
    pub(super) file: ModelFile,
    pub(super) guard: FileGuard,
    /// The device, with the models that divide its memory.
    pub(super) config: LlamaConfig,
}

impl Launch {
    pub(super) fn new(
        config: &LlamaConfig,
        start: &Start,
        disk_cache: u64,
    ) -> Result<Self, Failed> {
        let id = start.model;
        let (taken, config) = match &start.gpu_fault {
            None => (&start.taken[..], config.with_only(&start.together)),
            // The device's other models use none of the main memory.
            Some(fault) => (&[][..], on_processor(config, fault).with_only(&[id])),
        };
        let at = config.models.iter().position(|model| model.id() == id);
        let at = at.ok_or_else(|| Failed::new(Cause::Refused, "its file is missing"))?;
        if start.checks_files {
            config.models[at]
                .unchanged()
                .map_err(|why| Failed::new(Cause::Unservable, why))?;
        }
        let (file, (rooms, state_cache)) = (&config.models[at], config.budget(at, taken));
        // Only models with paths in UTF-8 are served.
        let path = |path: &Path| path.to_string_lossy().into_owned();
        let draft = DraftSetup {
            path: file.draft.as_ref().map(|it| path(&it.path)),
            kind: match &file.draft {
                Some(draft) if draft.shares_cache() => DraftKind::SharingHead,
                Some(draft) if !draft.is_head() => DraftKind::Model,
                Some(_) | None => DraftKind::Head,
            },
            bytes: config.draft_bytes(file),
        };
        let drafts = start.may_draft && draft.bytes > 0 && rooms.all.iter().any(|it| it.speculates);
        let model = ModelSetup {
            id,
            parts: file.parts.iter().map(|it| path(it)).collect(),
            rooms,
            template: file.header.chat_template.clone(),
            run: config.run(file),
            // A projector comes after the model, and computes in half as much again.
            spare: config
                .spare(at, taken)
                .saturating_add(file.projector_bytes() / 2 * 3),
            state_cache,
            purpose: file.purpose(),
            hears: file.header.hears(),
            projector: file.projector.as_ref().map(|it| path(&it.path)),
            speakers: file.speakers.as_ref().map(|it| path(&it.path)),
            heads: file.header.shape.heads(),
            speculation: config.speculation(file),
            snapshots: LlamaConfig::snapshots(file),
            draft: drafts.then_some(draft),
            stage: None,
        };
        let cache = config.cache.as_ref().map(|cache| {
            let cache = cache.to_str().map(str::to_owned);
            cache.ok_or_else(|| Failed::new(Cause::Refused, "a path is too long or not UTF-8"))
        });
        let setup = Setup {
            chunk: config.batch(file),
            gpus: config.gpus.iter().map(|gpu| gpu.name.to_string()).collect(),
            cache: cache.transpose()?,
            disk_cache,
            files: model.files(),
            is_unconfined: !config.is_confined,
            kernels: config.kernels.setup(),
        };
        let file = file.clone();
        Ok(Self {
            setup,
            model,
            guard: FileGuard::new(file.clone()),
            file,
            config,
        })
    }
}

fn on_processor(config: &LlamaConfig, fault: &GpuFault) -> LlamaConfig {
    let advice = match fault.is_lasting {
        true => "Update the graphics driver, or unload the model and load it to try again",
        false => "Restart the computer to try again",
    };
    let why = fault.why.trim_end_matches('.');
    LlamaConfig {
        gpus: Vec::new(),
        cache: None,
        failed_gpu: Some(format!("The GPU failed with this model: {why}. {advice}.")),
        ..config.clone()
    }
}
