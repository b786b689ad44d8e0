//! Compute devices and their backend features. ggml reports most features only in its log.

mod check;

use super::native;
pub(super) use check::find_mismatch;
use findshlibs::{SharedLibrary, TargetSharedLibrary};
use llama_cpp_2::LlamaBackendDeviceType;
use messages::{Digest, Label};
use models::ipc::bench::FEATURES_MAX;
use models::ipc::process::{Device, DeviceKind};
use platform::Locked;
use std::sync::Mutex;

static FEATURES: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Records a log line if it describes a GPU.
pub(super) fn on_log(line: &str) {
    if let Some(feature) = feature_in(line) {
        let mut all = FEATURES.locked();
        if all.len() < FEATURES_MAX && !all.contains(&feature) {
            all.push(feature);
        }
    }
}

/// The recorded GPU log lines, which backends print at startup.
pub(super) fn features() -> Vec<String> {
    FEATURES.locked().clone()
}

fn feature_in(line: &str) -> Option<String> {
    let (backend, rest) = if let Some(rest) = line.strip_prefix("ggml_vulkan: ") {
        ("Vulkan", rest.contains("matrix cores").then_some(rest)?)
    } else if let Some(rest) = line.strip_prefix("  Device ") {
        (
            if rest.contains(CAPABILITY) {
                "CUDA"
            } else {
                "ROCm"
            },
            rest,
        )
    } else {
        ("Metal: ", line.strip_prefix("ggml_metal_device_init: ")?)
    };
    Some(format!(
        "{backend}{}",
        Vec::from_iter(rest.split_whitespace()).join(" ")
    ))
}

/// Lists the devices, flagging each that duplicates a GPU listed under a preferred backend.
pub(super) fn list() -> Vec<(Device, bool)> {
    let found = llama_cpp_2::list_llama_ggml_backend_devices();
    let (features, build) = (features(), native::build(&[]));
    let is_late = found
        .iter()
        .map(|it| lacks_code(&it.name, &features, &build));
    let repeated = repeated(&Vec::from_iter(native::slots().into_iter().zip(is_late)));
    let wide = |bytes: usize| u64::try_from(bytes).unwrap_or(u64::MAX);
    let software = software();
    let devices = found.into_iter().map(|device| Device {
        software,
        name: Label::truncated(&device.name),
        description: Label::truncated(device.description.trim()),
        kind: match device.device_type {
            LlamaBackendDeviceType::Gpu => DeviceKind::Gpu,
            LlamaBackendDeviceType::IntegratedGpu => DeviceKind::Integrated,
            LlamaBackendDeviceType::Cpu
            | LlamaBackendDeviceType::Accelerator
            | LlamaBackendDeviceType::Unknown => DeviceKind::Processor,
        },
        total: wide(device.memory_total),
        free: wide(device.memory_free),
    });
    devices.zip(repeated).collect()
}

/// Identifies this program and the libraries that it has loaded, among them the GPUs' drivers.
/// ggml does not report a driver's version.
fn software() -> u64 {
    let mut all = Vec::new();
    TargetSharedLibrary::each(|library| {
        // Not every library has a build id.
        let file = std::fs::metadata(library.name()).ok();
        let stamp = file.map(|it| (it.len(), it.modified().ok()));
        all.push(
            library
                .id()
                .map_or_else(|| format!("{stamp:?}"), |id| id.to_string()),
        );
    });
    all.sort();
    Digest::of(
        "mesh-node software",
        &[VERSION.as_bytes(), all.concat().as_bytes()],
    )
    .short()
}

/// Describes everything that decides how a process computes on these GPUs, or on the processor.
pub(super) fn build_with_driver(gpus: &[String]) -> String {
    let driver = (!gpus.is_empty()).then(|| (software(), features()));
    format!("{VERSION} {} {driver:?}", native::build(gpus))
}

/// Whether a GPU is newer than the architectures that the CUDA backend was built for. Its driver
/// would JIT-compile the older code, which takes minutes and misses the GPU's new features.
fn lacks_code(name: &str, features: &[String], build: &str) -> bool {
    let number = |text: &str| text.trim().parse::<u32>().ok();
    let own = features.iter().find_map(|line| {
        let (_, rest) = line
            .strip_prefix(&format!("{name}:"))?
            .split_once(CAPABILITY)?;
        number(rest.split('.').next()?)
    });
    let compiled = build
        .split_once("ARCHS = ")
        .and_then(|it| it.1.split('|').next());
    let newest = compiled.and_then(|all| all.split(',').filter_map(number).max());
    own.zip(newest)
        .is_some_and(|(own, newest)| own > newest / 100)
}

/// Flags duplicates. CUDA and Vulkan both list an NVIDIA card, with the same PCI slot. The first
/// device per slot that is not marked as a last resort wins.
fn repeated(devices: &[(Option<String>, bool)]) -> Vec<bool> {
    let ranked = || {
        devices
            .iter()
            .enumerate()
            .map(|(at, it)| (&it.0, (it.1, at)))
    };
    let is_repeated = |(slot, rank): (&Option<String>, _)| {
        slot.is_some() && ranked().any(|other| other.0 == slot && other.1 < rank)
    };
    ranked().map(is_repeated).collect()
}

const VERSION: &str = env!("CARGO_PKG_VERSION");
const CAPABILITY: &str = ", compute capability ";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefers_vulkan_when_cuda_lacks_architecture() {
        let build = |archs| format!("CUDA : ARCHS = {archs} | USE_GRAPHS = 1 | CPU : AVX2 = 1 | ");
        let (packaged, newer) = (build("500,610,750,800,860,890,900"), build("860,1200"));
        for (card, capability, build, has_vulkan, expected) in [
            ("GeForce RTX 4090", "8.9", &packaged, true, "CUDA0"),
            ("RTX 5000 Ada Generation", "8.9", &packaged, true, "CUDA0"),
            ("GeForce RTX 5070", "12.0", &packaged, true, "Vulkan0"),
            ("GeForce RTX 5070", "12.0", &packaged, false, "CUDA0"),
            ("GeForce RTX 5070", "12.0", &newer, true, "CUDA0"),
        ] {
            let line = format!("  Device 0: NVIDIA {card}, compute capability {capability}, VMM\n");
            let features = Vec::from_iter(feature_in(&line));
            let names = &["CUDA0", "Vulkan0"][..=usize::from(has_vulkan)];
            let device = |name: &&str| (Some("01".to_owned()), lacks_code(name, &features, build));
            let repeated = repeated(&Vec::from_iter(names.iter().map(device)));
            let used = names
                .iter()
                .zip(repeated)
                .filter(|it| !it.1)
                .map(|it| *it.0);
            assert_eq!(Vec::from_iter(used), [expected], "{card}, {build}");
        }
    }

    #[test]
    fn deduplicates_gpus_by_slot() {
        let slots = [Some("01"), Some("02"), Some("01"), None, None];
        let devices = slots.map(|slot| (slot.map(str::to_owned), false));
        assert_eq!(repeated(&devices), [false, false, true, false, false]);
    }

    #[test]
    fn keeps_only_gpu_log_lines() {
        for (line, expected) in [
            (
                "ggml_vulkan: 0 = RX | matrix cores: none\n",
                Some("Vulkan0 = RX | matrix cores: none"),
            ),
            (
                "ggml_metal_device_init: has bfloat    = true\n",
                Some("Metal: has bfloat = true"),
            ),
            (
                "  Device 1: Radeon, gfx1100 (0x1100)\n",
                Some("ROCm1: Radeon, gfx1100 (0x1100)"),
            ),
            ("ggml_vulkan: Found 1 Vulkan devices:\n", None),
            (
                "llama_model_loader: loaded meta data from /srv/anna/a.gguf\n",
                None,
            ),
        ] {
            assert_eq!(feature_in(line).as_deref(), expected);
        }
    }
}
