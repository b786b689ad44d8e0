//! `mesh-node devices`.

use crate::print::Output;
use crate::{file, llama};
use anyhow::{Result, bail};
use node::{Device, DeviceKind, HAS_GPU};
use serde_json::json;

/// Shows what llama.cpp can compute on here.
pub(super) fn show() -> Result<Output> {
    if !cfg!(feature = "llama") {
        bail!("This copy of mesh-node was built without llama.cpp.");
    }
    let found = node::devices(&file::engine_command()?, &llama::for_drivers());
    let found = found.map_err(anyhow::Error::msg)?;
    let row = |device: &Device| {
        json!({
            "name": device.name.to_string(),
            "description": device.description.to_string(),
            "kind": kind(device.kind),
            "memory": device.total,
            "free": device.free,
        })
    };
    let line = |device: &Device| {
        let (name, about) = (&*device.name, &device.description);
        let (total, free) = (gib(device.total), gib(device.free));
        format!("{name:<10} {about}, {free} of {total} GiB free")
    };
    let rows: Vec<_> = found.iter().map(row).collect();
    let json = json!({ "devices": rows, "gpu_support": HAS_GPU });
    let output = Output::new(json, found.iter().map(line));
    let has_none = found
        .iter()
        .all(|device| device.kind == DeviceKind::Processor);
    Ok(match (HAS_GPU, has_none) {
        (true, false) => output,
        (true, true) => output.note(
            "No GPU was found. If this computer has one, install the manufacturer's driver. On \
             Linux, also install libvulkan1.",
        ),
        (false, _) => output.note(
            "This copy of mesh-node was built without GPU support. See docs/guides/models.md.",
        ),
    })
}

const fn kind(kind: DeviceKind) -> &'static str {
    match kind {
        DeviceKind::Gpu => "gpu",
        DeviceKind::Integrated => "integrated",
        DeviceKind::Processor => "processor",
    }
}

fn gib(bytes: u64) -> String {
    let tenths = bytes / (1 << 30) * 10 + bytes % (1 << 30) * 10 / (1 << 30);
    format!("{}.{}", tenths / 10, tenths % 10)
}
