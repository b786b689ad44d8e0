//! Fits a model and its context into GPU memory, using the same logic as llama.cpp's server.

use llama_cpp_2::context::params::LlamaContextParams;
use llama_cpp_2::model::params::LlamaModelParams;
use models::config::Allocation;
use models::ipc::protocol::ModelSetup;
#[cfg(feature = "gpu")]
use {
    llama_cpp_2::model::params::FitError, std::ffi::CString, std::num::NonZeroU32, std::pin::Pin,
};

/// Tries to offload the whole model with the requested context. If that does not fit, it shrinks
/// the context down to `room.floor`, then offloads fewer layers and runs the rest on the CPU. For
/// MoE models, experts move to the CPU first.
#[cfg(feature = "gpu")]
pub(super) fn fit(
    setup: &ModelSetup,
    (room, spare): (Allocation, u64),
    params: impl Fn() -> Result<LlamaModelParams, String>,
    mut context: LlamaContextParams,
) -> Result<(LlamaModelParams, LlamaContextParams), String> {
    let path = CString::new(&*setup.parts[0]).map_err(|error| error.to_string())?;
    let spare = usize::try_from(spare).unwrap_or(usize::MAX);
    let fitted = |context: &mut LlamaContextParams, least: u32| {
        let mut params = params()?;
        let mut spares = vec![spare; llama_cpp_2::max_devices()];
        let log = llama_cpp_sys_2::GGML_LOG_LEVEL_ERROR;
        let fit = Pin::new(&mut params).fit_params(&path, context, &mut spares, least, log);
        match fit {
            Ok(_) => Ok(Some(params)),
            // The model does not fit with this much context.
            Err(FitError::Failure) => Ok(None),
            // The estimator parses the model's header just as the loader does.
            Err(FitError::Error) => Err(super::native::take_unread().unwrap_or_else(|| {
                "llama.cpp could not estimate how much memory it needs".to_owned()
            })),
        }
    };
    let wanted = context.n_ctx();
    let all = fitted(&mut context, 0)?;
    if let Some(params) = all.filter(|params| params.n_gpu_layers() < 0) {
        return Ok((params, context));
    }
    let mut context = context.with_n_ctx(None);
    let params = fitted(&mut context, room.floor)?.ok_or("the GPU's memory is full")?;
    // Unset means the model's training context, which may exceed the requested size.
    let found = context.n_ctx().or(wanted).min(wanted);
    let found = found.map(|cells| cells.max(NonZeroU32::MIN));
    Ok((params, context.with_n_ctx(found)))
}

/// A build without GPU backends is never configured to use a GPU.
#[cfg(not(feature = "gpu"))]
pub(super) fn fit(
    setup: &ModelSetup,
    (_, spare): (Allocation, u64),
    _params: impl Fn() -> Result<LlamaModelParams, String>,
    _context: LlamaContextParams,
) -> Result<(LlamaModelParams, LlamaContextParams), String> {
    let path = &setup.parts[0];
    Err(format!(
        "{path}: mesh-node found no usable GPU that would have {spare} bytes to spare"
    ))
}
