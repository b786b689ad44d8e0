//! Describes a loaded model for members and users.

use super::launch::Launch;
use messages::ports::processes::Loaded;
use messages::splitter::Helper;
use messages::{Compute, Digest};
use models::gguf::CacheType;
use models::ipc::protocol::Placed;
use models::plan::{CacheChoice, Speculation};
use models::{CONTEXT_MAX, LlamaConfig, ModelFile};

/// What a process has said once its model was in memory.
#[derive(Debug)]
pub(super) struct Placement {
    pub(super) placed: Placed,
    pub(super) build: String,
    /// Numbers that no other process has.
    pub(super) identity: [u64; 3],
}

impl Placement {
    /// `helpers` come with a digest of what their results depend on.
    pub(super) fn describe(
        &self,
        launch: &Launch,
        helpers: Option<&(Vec<Helper>, Digest)>,
    ) -> Loaded {
        let (config, model, placed) = (&launch.config, &launch.file, self.placed);
        let compute = self.compute(launch, helpers.map(|it| it.1));
        let helpers = helpers.map_or(&[][..], |it| &it.0);
        let (all, on_gpus) = config.bytes_of(model, placed, placed.room.cells);
        let (is_whole, mut place) = place(config, model, placed, helpers);
        let failed_gpu = config.failed_gpu.as_ref();
        place.extend(failed_gpu.map(|why| format!(". {}", why.trim_end_matches('.'))));
        Loaded {
            bytes: match config.uses_main_memory() {
                true => all.saturating_add(launch.model.state_cache),
                false => on_gpus.max(1),
            },
            context: placed.room.context,
            compute,
            sees: placed.sees,
            diarizes: placed.diarizes,
            shown_bytes: config.bytes_of(model, placed, placed.room.context),
            helpers: helpers.iter().map(|it| it.node).collect(),
            place,
            lacks_memory: lacks_memory(config, model, placed),
            is_restricted: !is_whole || failed_gpu.is_some(),
        }
    }

    fn compute(&self, launch: &Launch, helpers: Option<Digest>) -> Compute {
        let (model, placed, run) = (&launch.file, self.placed, launch.config.run(&launch.file));
        let settings = [
            run.threads,
            launch.setup.chunk,
            placed.layers,
            u32::from(run.exact),
        ];
        // Inexact results equal those of no other process.
        let mut unique: Vec<u8> = match run.exact {
            true => helpers.iter().flat_map(|digest| digest.0).collect(),
            false => self.identity.map(u64::to_le_bytes).concat(),
        };
        unique.extend(placed.room.cache_type.name().bytes());
        let projector = model.projector.iter().filter(|_| placed.sees);
        let weights = projector.fold(model.digest.0.to_vec(), |all, it| {
            [&all, &it.digest.0[..]].concat()
        });
        let parts: [&[u8]; 5] = [
            &weights,
            &placed.room.context.to_le_bytes(),
            self.build.as_bytes(),
            &settings.map(u32::to_le_bytes).concat(),
            &unique,
        ];
        Compute {
            digest: Digest::of("mesh-node llama compute v2", &parts),
            resumable: true,
        }
    }
}

const NO_MEMORY: &str = "for lack of memory";

fn lacks_memory(config: &LlamaConfig, model: &ModelFile, placed: Placed) -> bool {
    let lacks_gpu = match placed.layers {
        0 => config.is_fitted(model),
        some => some < placed.layers_all && config.run(model).gpu_layers.is_none(),
    };
    lacks_gpu || !model.header.hears() && placed.room.context < config.longest(model)
}

/// Where a model runs, how long a request may be, and why not longer. Also returns whether there is
/// no restriction.
pub(super) fn place(
    config: &LlamaConfig,
    model: &ModelFile,
    placed: Placed,
    helpers: &[Helper],
) -> (bool, String) {
    let (context, layers, all) = (placed.room.context, placed.layers, placed.layers_all);
    let gpus: Vec<&str> = config.gpus.iter().map(|gpu| &*gpu.name).collect();
    let gpus = gpus.join(", ");
    let full = match config.run(model).gpu_layers {
        None => format!(", {NO_MEMORY}"),
        Some(_) => ", as configured".to_owned(),
    };
    let at = match layers {
        0 if config.is_fitted(model) => {
            format!("on the processor, {NO_MEMORY} on {gpus}")
        }
        0 => "on the processor".to_owned(),
        some if some < all => format!("{some} of {all} layers on {gpus}{full}"),
        _ => format!("on {gpus}"),
    };
    let theirs = helpers.iter().map(|it| match it.span.layers {
        1 => format!("1 of its layers on {}, ", it.name),
        layers => format!("{layers} layers on {}, ", it.name),
    });
    let at = match String::from_iter(theirs) {
        theirs if theirs.is_empty() => at,
        theirs => format!("{theirs}{} here {at}", all.saturating_sub(1)),
    };
    let longest = config.longest(model);
    let most = model.header.context_length;
    let wanted = config.run(model).context_max;
    let why = if context < longest {
        format!(" of {longest}, {NO_MEMORY}")
    } else if most < wanted && wanted < CONTEXT_MAX {
        // The user has configured this number.
        format!(" of {wanted}, the model's maximum")
    } else {
        String::new()
    };
    let memory = placed.memory.map(in_use).unwrap_or_default();
    let is_whole = context >= longest && (config.gpus.is_empty() || layers >= all);
    if model.header.hears() {
        let speakers = match (placed.diarizes, model.speakers.is_some()) {
            (true, _) => ", tells speakers apart",
            (false, true) => ", cannot tell speakers apart: see the log",
            (false, false) => "",
        };
        return (true, format!("{at}, transcribes speech{speakers}{memory}"));
    }
    let sight = match (placed.sees, model.projector.is_some()) {
        (true, _) => ", sees pictures",
        (false, true) if !helpers.is_empty() => {
            ", cannot see pictures: a helper needs an update, or its mmproj file did not load"
        }
        (false, true) => ", cannot see pictures: its mmproj file did not load",
        (false, false) => "",
    };
    let tuning = tuning(config, model, placed) + kernels(placed);
    (
        is_whole,
        format!("{at}, context {context}{why}{tuning}{sight}{memory}"),
    )
}

/// What a loaded model's cache and its speculative decoding are like, if they are not as usual.
fn tuning(config: &LlamaConfig, model: &ModelFile, placed: Placed) -> String {
    let (kind, name) = (placed.room.cache_type, placed.room.cache_type.name());
    let cache = match model.cache_choice {
        CacheChoice::Auto if kind == CacheType::F16 => String::new(),
        CacheChoice::Auto => format!(", cache {name} for a longer context"),
        CacheChoice::Fixed(wanted) if wanted == kind => format!(", cache {name}"),
        CacheChoice::Fixed(wanted) => format!(", cache {name}, as it cannot use {}", wanted.name()),
    };
    let file = model.draft.as_ref().and_then(|it| it.path.file_stem());
    let drafter = file.map_or_else(|| "its MTP head".into(), |name| name.to_string_lossy());
    let speculation = match config.speculation(model) {
        Speculation::Off => String::new(),
        _ if placed.drafts => format!(", drafts with {drafter}"),
        _ if !placed.room.speculates => ", not enough memory for speculative decoding".to_owned(),
        _ if config.draft_bytes(model) > 0 => format!(", cannot draft with {drafter}: see the log"),
        Speculation::Auto | Speculation::Always => String::new(),
    };
    let batch = match config.batch(model) {
        usual if usual == config.chunk => String::new(),
        other => format!(", batch {other}"),
    };
    cache + &batch + &speculation
}

/// Whose kernels compute the layers that are on the processor.
const fn kernels(placed: Placed) -> &'static str {
    match (placed.kernels.attention, placed.kernels.matmul) {
        (true, true) => ", kernels mesh-node",
        (true, false) => ", kernels mesh-node for attention",
        (false, true) => ", kernels mesh-node for matrices",
        (false, false) if placed.layers < placed.layers_all => ", kernels llama.cpp",
        (false, false) => "",
    }
}

pub(super) fn gigabytes(bytes: u64) -> String {
    format!("{:.1} GB", bytes as f64 / 1e9)
}

/// How full the memory of the GPUs is, with this model and all else that is there.
fn in_use((used, all): (u64, u64)) -> String {
    let [used, all] = [used, all].map(|bytes| bytes as f64 / 1e9);
    format!(", {used:.1} of {all:.1} GB in use")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::assignment::tests::config;

    #[test]
    fn the_memory_of_gpus_is_told_as_their_makers_do() {
        let text = in_use((20_060_000_000, 24_000_000_000));
        assert_eq!(text, ", 20.1 of 24.0 GB in use");
    }

    #[test]
    fn the_status_names_the_kernels_unless_gpus_compute_everything() {
        let said = |layers, attention, matmul| {
            kernels(Placed {
                layers,
                layers_all: 9,
                kernels: models::kernels::KernelSet { attention, matmul },
                ..Placed::default()
            })
        };
        assert_eq!(said(0, true, true), ", kernels mesh-node");
        assert_eq!(said(0, true, false), ", kernels mesh-node for attention");
        assert_eq!(said(4, false, true), ", kernels mesh-node for matrices");
        assert_eq!(said(4, false, false), ", kernels llama.cpp");
        assert_eq!(said(9, false, false), "");
    }

    #[test]
    fn the_status_names_the_cache_and_the_drafter() {
        let mut config = config();
        let mut placed = Placed::default();
        let said = |config: &LlamaConfig, placed| tuning(config, &config.models[0], placed);
        placed.room.speculates = true;
        assert_eq!(said(&config, placed), "");
        placed.room.cache_type = CacheType::Q8_0;
        assert_eq!(said(&config, placed), ", cache q8_0 for a longer context");
        placed.room.cache_type = CacheType::F16;
        config.models[0].header.cache.head_bytes_per_token = 1;
        assert_eq!(
            said(&config, placed),
            ", cannot draft with its MTP head: see the log"
        );
        placed.room.speculates = false;
        assert_eq!(
            said(&config, placed),
            ", not enough memory for speculative decoding"
        );
        placed.drafts = true;
        config.models[0].cache_choice = CacheChoice::Fixed(CacheType::Q4_0);
        let expected = ", cache f16, as it cannot use q4_0, drafts with its MTP head";
        assert_eq!(said(&config, placed), expected);
    }
}
