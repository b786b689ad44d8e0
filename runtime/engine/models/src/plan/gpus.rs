//! Detects and selects GPUs, and explains why any is unused.

use super::LlamaSettings;
use crate::{Device, DeviceKind};
use platform::hardware::Maker;

/// The GPUs reported by llama.cpp.
#[derive(Debug, Default)]
pub(super) struct GpuList {
    pub(super) gpus: Vec<Device>,
    /// The number of distinct GPUs. Later entries are aliases that settings may refer to.
    pub(super) separate: usize,
    /// Whether the driver query failed.
    has_failed: bool,
}

/// Lists the GPUs. If the driver fails, the node starts anyway and uses the CPU.
pub(super) fn list(command: &[String], settings: &LlamaSettings) -> Result<GpuList, String> {
    if !crate::HAS_GPU {
        if asks_for_layers(settings) {
            tracing::warn!("gpu_layers has no effect: mesh-node was built without GPU support");
        }
        return match settings.devices.first() {
            None => Ok(GpuList::default()),
            Some(name) => Err(format!(
                "the device {name} cannot be used: mesh-node was built without GPU support"
            )),
        };
    }
    let mut of_models = settings.models.values();
    let names_none = settings.devices.is_empty() && of_models.all(|it| it.devices.is_empty());
    // This lets users skip the wait for a hanging driver.
    if is_turned_off(settings) && names_none {
        return Ok(GpuList::default());
    }
    let found = crate::ipc::process::named_devices(command, &settings.environment);
    let found = found.inspect_err(|why| tracing::warn!("{why}"));
    let (has_failed, mut gpus) = (found.is_err(), found.unwrap_or_default());
    gpus.retain(|(device, _)| device.kind != DeviceKind::Processor);
    if gpus.is_empty() {
        tracing::info!("no GPU with a driver was found, so models run on the processor");
    }
    gpus.sort_by_key(|(_, is_repeated)| *is_repeated);
    Ok(GpuList {
        separate: gpus.partition_point(|(_, is_repeated)| !is_repeated),
        gpus: gpus.into_iter().map(|(gpu, _)| gpu).collect(),
        has_failed,
    })
}

fn asks_for_layers(settings: &LlamaSettings) -> bool {
    let of_models = settings.models.values().map(|own| own.gpu_layers);
    of_models
        .chain([settings.gpu_layers])
        .any(|it| it > Some(0))
}

fn is_turned_off(settings: &LlamaSettings) -> bool {
    settings.gpu_layers == Some(0) && !asks_for_layers(settings)
}

/// Explains why an installed GPU is unused, and how to fix it. `makers` are the vendors that the OS
/// reports, and `has_support` is whether this build supports GPUs.
pub(super) fn why_unused(
    makers: &[Maker],
    listed: &GpuList,
    settings: &LlamaSettings,
    has_support: bool,
) -> Option<String> {
    let has_card = listed.gpus.iter().any(|it| it.kind == DeviceKind::Gpu);
    let missing = makers.iter().find_map(|maker| match maker {
        // A laptop's integrated GPU may work while its NVIDIA GPU has no driver.
        Maker::Nvidia => (!has_card).then_some("NVIDIA"),
        Maker::Amd => listed.gpus.is_empty().then_some("AMD"),
        Maker::Apple => listed.gpus.is_empty().then_some("Apple"),
    });
    let why = match missing {
        _ if listed.has_failed && makers.is_empty() => {
            return Some(format!("No GPU is used: {NO_ANSWER}"));
        }
        None => return None,
        Some(_) if !has_support => {
            "this copy of mesh-node was built without GPU support. Install a package instead."
        }
        Some(_) if is_turned_off(settings) => "the setting gpu_layers is 0.",
        Some(_) if listed.has_failed => NO_ANSWER,
        Some(_) if cfg!(target_os = "linux") => {
            "no driver for Vulkan was found. Install the maker's driver and libvulkan1, and \
             restart mesh-node."
        }
        Some(_) => "no driver was found. Install the maker's latest one, and restart mesh-node.",
    };
    Some(format!(
        "This computer's {} GPU is not used: {why}",
        missing?
    ))
}

const NO_ANSWER: &str =
    "the graphics driver did not answer. Restart mesh-node, and update the driver if that fails.";

/// Firmware can reserve memory for an integrated GPU, hiding it from the OS. A GPU with more memory
/// than the `total` RAM is therefore treated as discrete.
pub(super) fn mark_reserved(gpus: &mut [Device], total: u64) {
    for gpu in gpus.iter_mut().filter(|gpu| gpu.total > total) {
        gpu.kind = DeviceKind::Gpu;
    }
}

/// Selects the GPUs named by the user, or else all distinct ones. Integrated GPUs are used only if
/// there is no discrete GPU.
pub(super) fn choose(
    gpus: &[Device],
    separate: usize,
    named: &[String],
) -> Result<Vec<usize>, String> {
    if !named.is_empty() {
        return named.iter().map(|name| find(gpus, name)).collect();
    }
    let of = |kind| (0..separate).filter(move |at| gpus[*at].kind == kind);
    let own: Vec<usize> = of(DeviceKind::Gpu).collect();
    if own.is_empty() {
        return Ok(of(DeviceKind::Integrated).collect());
    }
    Ok(own)
}

pub(super) fn find(gpus: &[Device], name: &str) -> Result<usize, String> {
    let found = gpus
        .iter()
        .position(|gpu| gpu.name.eq_ignore_ascii_case(name));
    let names: Vec<&str> = gpus.iter().map(|gpu| &*gpu.name).collect();
    found.ok_or_else(|| {
        if names.is_empty() {
            format!("device {name} was not found: no GPU is available")
        } else {
            format!(
                "device {name} was not found. Available devices: {}",
                names.join(", ")
            )
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use DeviceKind::{Gpu, Integrated};
    use Maker::{Amd, Apple, Nvidia};

    #[test]
    fn explains_why_installed_gpu_is_unused() {
        let said = |makers: &[Maker], found: Option<&[DeviceKind]>, gpu_layers, has_support| {
            let gpu = |kind: &DeviceKind| crate::plan::tests::gpu(0, *kind, 1);
            let listed = GpuList {
                gpus: found.unwrap_or_default().iter().map(gpu).collect(),
                separate: 0,
                has_failed: found.is_none(),
            };
            let settings = LlamaSettings {
                gpu_layers,
                ..LlamaSettings::default()
            };
            why_unused(makers, &listed, &settings, has_support).unwrap_or_default()
        };
        for (said, expected) in [
            (said(&[], Some(&[]), None, true), ""),
            (said(&[], Some(&[]), None, false), ""),
            (said(&[Nvidia, Amd], Some(&[Gpu]), None, true), ""),
            (said(&[Amd], Some(&[Integrated]), None, true), ""),
            (said(&[Apple], Some(&[Gpu]), None, true), ""),
            (
                said(&[Amd, Nvidia], Some(&[Integrated]), None, true),
                "NVIDIA GPU is not used: no",
            ),
            (
                said(&[Amd], Some(&[]), None, true),
                "AMD GPU is not used: no driver",
            ),
            (
                said(&[Apple], None, None, true),
                "Apple GPU is not used: the graphics driver did",
            ),
            (
                said(&[], None, None, true),
                "No GPU is used: the graphics driver did not",
            ),
            (said(&[Nvidia], Some(&[]), Some(0), true), "gpu_layers is 0"),
            (
                said(&[Nvidia], Some(&[]), None, false),
                "without GPU support",
            ),
        ] {
            let is_right = said.contains(expected) && said.is_empty() == expected.is_empty();
            assert!(is_right, "{said:?} is not {expected:?}");
        }
    }
}
