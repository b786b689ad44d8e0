//! What the engine of a split model reads from its file.

use super::blocking;
use super::files::Source;
use super::process::setup_of;
use messages::splitter::{Costs, Model, Planned, Requirements};
use models::config::{LlamaConfig, Split};
use models::files::ModelFile;
use models::gguf::Layout;
use models::ipc::protocol::ModelSetup;
use models::plan::Speculation;
use std::path::PathBuf;

pub(crate) struct Splittable {
    /// What the splitter needs to know of it.
    pub(crate) model: Model,
    layout: Layout,
    files: Vec<PathBuf>,
    home: PathBuf,
}

impl Splittable {
    /// Fails with the reason why the model can never be split.
    pub(crate) async fn read(
        file: &ModelFile,
        config: &LlamaConfig,
        split: &Split,
    ) -> Result<Self, String> {
        let run = config.run(file);
        let requirements = Requirements {
            context: config.longest(file),
            keeps_context: run.keeps_context,
            slots: run.slots,
            exact: run.exact,
            snapshots: match config.speculation(file) {
                Speculation::Off => 0,
                Speculation::Auto | Speculation::Always => LlamaConfig::snapshots(file),
            },
        };
        let (file, Split { with, repo, home }) = (file.clone(), split.clone());
        blocking(move || {
            let layout = file.layout()?;
            let costs = costs_of(&file, &layout);
            if costs.layers.len() <= costs.period as usize {
                return Err("it has too few layers to be split".to_owned());
            }
            let model = Model {
                id: file.id(),
                name: file.name,
                repo,
                with,
                architecture: layout.architecture().to_owned(),
                costs,
                sample: layout.sample(),
                requirements,
                plan: None,
                has_served: false,
            };
            Ok(Self {
                model,
                layout,
                files: file.parts,
                home,
            })
        })
        .await
    }

    /// The owner's stage, in place of the whole model.
    pub(crate) async fn setup(
        &self,
        planned: &Planned,
        whole: ModelSetup,
    ) -> Result<ModelSetup, String> {
        let (stage, home) = (planned.plan.stage, self.home.clone());
        let (view, files) = (self.layout.last(stage.span.end()), self.files.clone());
        let name = format!("own-{}-{}", self.model.id, stage.span.end());
        let source = blocking(move || Source { view, files }.readable(&home, &name)).await?;
        let own = ModelSetup {
            state_cache: planned.state_cache,
            ..whole
        };
        Ok(setup_of(source, (None, planned.plan.helpers), stage, own))
    }
}

/// What the parts of a model cost, with its projector.
pub(super) fn costs_of(file: &ModelFile, layout: &Layout) -> Costs {
    Costs {
        // It computes in half as much again.
        projector: file.projector_bytes() / 2 * 3,
        ..layout.costs()
    }
}
