//! How well a model would fit a machine, by the plan that its engine would get.

use super::{Capacity, LlamaSettings, one_too_many};
use crate::gguf::Header;
use crate::{CONTEXT_USUAL, LlamaConfig, ModelFile};
use messages::DeviceId;

/// How well this computer can serve a model.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Fit {
    /// Tokens of a request with its answer; 0 where the model has no room.
    pub context: u32,
    /// Whether GPUs compute all of it.
    pub is_on_gpu: bool,
}

/// How well this computer can serve a model that it does not have yet, by its header and length.
///
/// # Errors
/// The settings name a GPU that is not there.
pub fn fit_of(
    header: &Header,
    length: u64,
    (settings, command): (&LlamaSettings, &[String]),
) -> Result<Fit, String> {
    let machine = Capacity::of_this_machine(command, settings)?;
    Ok(machine.fit(header, length, settings))
}

/// The same for several models, each by itself.
///
/// # Errors
/// The settings name a GPU that is not there.
pub fn fits_of(
    models: &[(Header, u64)],
    (settings, command): (&LlamaSettings, &[String]),
) -> Result<Vec<Fit>, String> {
    let machine = Capacity::of_this_machine(command, settings)?;
    Ok(models
        .iter()
        .map(|(header, length)| machine.fit(header, *length, settings))
        .collect())
}

impl Capacity {
    /// How well this machine can serve a model with this header and `length` bytes of files. Pure.
    #[must_use]
    pub fn fit(&self, header: &Header, length: u64, settings: &LlamaSettings) -> Fit {
        let model = ModelFile::planned(header.clone(), length);
        let mut config = LlamaConfig::new(DeviceId(0), vec![model], Vec::new());
        if settings.gpu_layers != Some(0) {
            config.gpus = self.gpus().cloned().collect();
        }
        super::fit(&mut config, settings, 1, self.memory);
        let model = &config.models[0];
        if config.gpus.is_empty() {
            let needed = length.saturating_add(config.cache_bytes);
            let has_room = needed <= self.memory && one_too_many(&config, settings).is_none();
            return Fit {
                context: if has_room { config.context(0) } else { 0 },
                is_on_gpu: false,
            };
        }
        let all = config.total_room(self.memory);
        let on_gpus = config.context_within(model, config.gpu_room().min(all));
        let is_on_gpu = on_gpus >= config.longest(model).min(CONTEXT_USUAL);
        let context = match is_on_gpu {
            true => on_gpus,
            // The processor computes the rest.
            false => config.context_within(model, all),
        };
        Fit {
            context: context.min(config.context(0)),
            is_on_gpu,
        }
    }
}
