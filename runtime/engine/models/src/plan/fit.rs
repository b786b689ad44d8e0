//! Estimates how well a model would fit a machine, by planning its engine.

use super::{Capacity, LlamaSettings, PlanError, for_names, gpus_of, one_too_many};
use crate::gguf::Header;
use crate::{LlamaConfig, ModelFile};
use messages::DeviceId;

/// How well this computer can serve a model.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Fit {
    /// The maximum tokens per request, including the response, or 0 if the model does not fit.
    pub context: u32,
    /// Whether the model runs entirely on GPUs.
    pub is_on_gpu: bool,
}

/// Estimates the fit of a model that is not yet downloaded, from its header and size.
///
/// # Errors
/// Fails if the settings name an unknown GPU.
pub fn fit_of(
    header: &Header,
    length: u64,
    (settings, command): (&LlamaSettings, &[String]),
) -> Result<Fit, PlanError> {
    let machine = Capacity::of_this_machine(command, settings)?;
    Ok(machine.fit(header, length, settings))
}

/// Estimates the fit of several models, each independently.
///
/// # Errors
/// Fails if the settings name an unknown GPU.
pub fn fits_of(
    models: &[(Header, u64)],
    (settings, command): (&LlamaSettings, &[String]),
) -> Result<Vec<Fit>, PlanError> {
    let machine = Capacity::of_this_machine(command, settings)?;
    Ok(models
        .iter()
        .map(|(header, length)| machine.fit(header, *length, settings))
        .collect())
}

impl Capacity {
    /// Estimates the fit of a model with this header and `length` bytes of files. Does no I/O.
    #[must_use]
    pub fn fit(&self, header: &Header, length: u64, settings: &LlamaSettings) -> Fit {
        self.fit_file(ModelFile::planned(header.clone(), length), settings)
    }

    /// Estimates the fit of a model, including its tuning, projector and draft model.
    #[must_use]
    pub fn fit_file(&self, model: ModelFile, settings: &LlamaSettings) -> Fit {
        let settings = &for_names(settings, std::slice::from_ref(&model));
        let config = self.engine_for(model, settings);
        let (model, (room, is_on_gpu)) = (&config.models[0], config.expected(0));
        let within = config.context_within(model, config.total_room(self.memory));
        let context = if config.gpus.is_empty() {
            let needed = model.bytes().saturating_add(config.cache_bytes);
            room.context * u32::from(needed <= self.memory)
        } else if config.uses_main_memory() {
            room.context.min(within)
        } else {
            room.context * u32::from(is_on_gpu || within >= room.floor)
        };
        let context = context * u32::from(one_too_many(&config, settings).is_none());
        Fit {
            context,
            is_on_gpu: is_on_gpu && context > 0,
        }
    }

    /// Plans an engine that runs only this model, on all GPUs that it may use.
    #[must_use]
    pub fn engine_for(&self, model: ModelFile, settings: &LlamaSettings) -> LlamaConfig {
        let settings = &for_names(settings, std::slice::from_ref(&model));
        // An unknown GPU in the settings is reported at node startup instead.
        let gpus = gpus_of(settings.models.get(&model.name), settings, self).unwrap_or_default();
        let mut config = LlamaConfig::new(DeviceId(0), vec![model], Vec::new());
        config.gpus = gpus.into_iter().map(|at| self.gpus[at].clone()).collect();
        super::fit(&mut config, (settings, self), self.cores, self.memory);
        config
    }
}
