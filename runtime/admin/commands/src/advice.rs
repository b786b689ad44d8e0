//! Which model to begin with, by the memory of a computer. `docs/MODELS.md` has the same table.

use messages::Abilities;
use models::{Device, DeviceKind};

/// A model that is good today.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Advice {
    /// The least memory of a computer for it, in GB.
    pub computer: u64,
    /// The same for a GPU.
    pub gpu: u64,
    /// Its name for people.
    pub name: &'static str,
    /// What gets it.
    pub command: &'static str,
    /// About the size of its download, with four bits a weight and its projector.
    pub megabytes: u64,
}

impl Advice {
    /// What all of them can do.
    pub const ABILITIES: Abilities = Abilities {
        pictures: true,
        tools: true,
        speech: false,
        vectors: false,
    };
}

/// The smallest first.
pub const ALL: [Advice; 4] = [
    Advice {
        computer: 0,
        gpu: 0,
        name: "Qwen3.5 2B",
        command: "mesh-node run unsloth/Qwen3.5-2B-GGUF",
        megabytes: 2_000,
    },
    Advice {
        computer: 8,
        gpu: 4,
        name: "Qwen3.5 4B",
        command: "mesh-node run unsloth/Qwen3.5-4B-GGUF",
        megabytes: 3_400,
    },
    Advice {
        computer: 16,
        gpu: 8,
        name: "Qwen3.5 9B",
        command: "mesh-node run unsloth/Qwen3.5-9B-GGUF",
        megabytes: 6_600,
    },
    Advice {
        computer: 32,
        gpu: 24,
        name: "Qwen3.6 35B-A3B",
        command: "mesh-node run unsloth/Qwen3.6-35B-A3B-GGUF",
        megabytes: 23_000,
    },
];

/// The best model for a computer with these devices.
#[must_use]
pub fn for_devices(devices: &[Device]) -> Advice {
    let shared = devices.iter().filter(|it| !has_own_memory(it));
    for_memory(shared.map(|it| it.total).max().unwrap_or(0), devices)
}

fn has_own_memory(device: &Device) -> bool {
    device.kind == DeviceKind::Gpu && !device.shares_memory()
}

/// The best model for a computer with so many bytes of main memory, and with these GPUs.
pub(crate) fn for_memory<'a>(main: u64, gpus: impl IntoIterator<Item = &'a Device>) -> Advice {
    // A computer reports a little less than it was sold with.
    let gigabytes = |bytes: u64| bytes.saturating_add(1 << 30) / 1_000_000_000;
    let gpus = gpus.into_iter().filter(|it| has_own_memory(it));
    let computer = gigabytes(main);
    let gpu = gpus.map(|it| gigabytes(it.total)).max().unwrap_or(0);
    let suits = |advice: &&Advice| computer >= advice.computer || gpu >= advice.gpu;
    ALL.iter().rfind(suits).copied().unwrap_or(ALL[0])
}

#[cfg(test)]
mod tests {
    use super::*;
    use messages::Label;

    fn device(kind: DeviceKind, gb: u64) -> Device {
        Device {
            name: Label::default(),
            description: Label::default(),
            kind,
            total: gb * 1_000_000_000,
            free: 0,
        }
    }

    #[test]
    fn a_large_computer_or_gpu_gets_a_large_model() {
        for (computer, gpu, expected) in [(4, 0, 0), (8, 0, 1), (16, 4, 2), (8, 8, 2), (15, 24, 3)]
        {
            let devices = [
                device(DeviceKind::Processor, computer),
                device(DeviceKind::Gpu, gpu),
            ];
            assert_eq!(for_devices(&devices), ALL[expected], "{computer} {gpu}");
        }
    }

    #[test]
    fn a_macs_gpu_is_no_second_memory() {
        let mut gpu = device(DeviceKind::Gpu, 8);
        gpu.description = Label::truncated("Apple M2");
        assert_eq!(
            for_devices(&[device(DeviceKind::Processor, 12), gpu]),
            ALL[1]
        );
    }

    #[test]
    fn the_manual_has_the_same_models() {
        let page = include_str!("../../../../docs/MODELS.md");
        for advice in ALL {
            let memory = format!("| {} GB", advice.computer.max(4));
            let row = page.lines().find(|line| line.contains(advice.command));
            let row = row.unwrap_or_else(|| panic!("no row has {}", advice.command));
            assert!(
                row.starts_with(&memory) && row.contains(advice.name),
                "{row}"
            );
        }
    }
}
