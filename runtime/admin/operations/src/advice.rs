//! Which model to begin with, by the memory and the speed of a computer. `docs/guides/models.md`
//! has the same table.

use crate::speed::Speeds;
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
    /// About the megabytes of weights that every token reads.
    pub dense: u64,
    /// The same of all its experts, of which a token reads one in [`EXPERTS_PER_USED`].
    pub experts: u64,
}

/// The recommended mixture uses 8 of its 256 experts.
pub const EXPERTS_PER_USED: u64 = 32;
/// Tokens a second that keep up with a reader.
const READING_SPEED: u32 = 8;
/// What a GPU holds besides weights: a projector, a context, and the computation.
const BESIDE_WEIGHTS: u64 = 2_000_000_000;

impl Advice {
    /// What all of them can do.
    pub const ABILITIES: Abilities = Abilities {
        pictures: true,
        tools: true,
        speech: false,
        vectors: false,
    };

    /// The tokens a second that a computer should write at a short context, where reading the
    /// weights takes nearly all the time. Dense weights get the GPU first.
    #[must_use]
    pub fn tokens_per_second(&self, speeds: Speeds) -> Option<u32> {
        let [dense, experts] = [self.dense, self.experts].map(|megabytes| megabytes as f64 * 1e6);
        let read = |dense: f64, experts: f64| dense + experts / EXPERTS_PER_USED as f64;
        let room = speeds.gpu_room.saturating_sub(BESIDE_WEIGHTS) as f64;
        let on_gpu = read(dense.min(room), (room - dense).clamp(0.0, experts));
        let parts = [
            (on_gpu, speeds.gpu),
            (read(dense, experts) - on_gpu, speeds.processor),
        ];
        let used = parts.into_iter().filter(|(bytes, _)| *bytes > 0.0);
        let seconds: f64 = used.map(|(bytes, speed)| bytes / speed as f64).sum();
        seconds
            .is_finite()
            .then(|| (1.0 / seconds).round().max(1.0) as u32)
    }
}

/// A speed in words. On a fast GPU other costs than the weights count too, so an estimate says
/// little beyond some point.
#[must_use]
pub fn expectation(tokens_per_second: u32) -> String {
    match tokens_per_second {
        ..=1 => "about 1 token a second or less: much slower than you read".to_owned(),
        slow @ ..READING_SPEED => format!("about {slow} tokens a second: slower than you read"),
        usual @ ..=40 => format!("about {usual} tokens a second: as fast as you read, or faster"),
        _ => "over 30 tokens a second: much faster than you read".to_owned(),
    }
}

/// The largest model up to this one that keeps up with a reader, or else the smallest. A speed that
/// is not known rules nothing out.
pub(crate) fn for_speeds(largest: Advice, speeds: Speeds) -> Advice {
    let keeps_up = |it: &Advice| {
        it.tokens_per_second(speeds)
            .is_none_or(|it| it >= READING_SPEED)
    };
    let fitting = ALL.into_iter().filter(|it| it.computer <= largest.computer);
    fitting.rev().find(keeps_up).unwrap_or(ALL[0])
}

/// The smallest first.
pub const ALL: [Advice; 4] = [
    Advice {
        computer: 0,
        gpu: 0,
        name: "Qwen3.5 2B",
        command: "mesh-node run unsloth/Qwen3.5-2B-GGUF",
        megabytes: 2_000,
        dense: 1_300,
        experts: 0,
    },
    Advice {
        computer: 8,
        gpu: 4,
        name: "Qwen3.5 4B",
        command: "mesh-node run unsloth/Qwen3.5-4B-GGUF",
        megabytes: 3_400,
        dense: 2_900,
        experts: 0,
    },
    Advice {
        computer: 16,
        gpu: 8,
        name: "Qwen3.5 9B",
        command: "mesh-node run unsloth/Qwen3.5-9B-GGUF",
        megabytes: 6_600,
        dense: 5_400,
        experts: 0,
    },
    Advice {
        computer: 32,
        gpu: 24,
        name: "Qwen3.6 35B-A3B",
        command: "mesh-node run unsloth/Qwen3.6-35B-A3B-GGUF",
        megabytes: 23_000,
        dense: 2_000,
        experts: 19_500,
    },
];

/// The largest model that a computer with these devices has room for.
#[must_use]
pub fn for_devices(devices: &[Device]) -> Advice {
    let shared = devices.iter().filter(|it| !has_own_memory(it));
    for_memory(shared.map(|it| it.total).max().unwrap_or(0), devices)
}

fn has_own_memory(device: &Device) -> bool {
    device.kind == DeviceKind::Gpu && !device.shares_memory()
}

/// The same for a computer with so many bytes of main memory, and with these GPUs.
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
            software: 0,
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
    fn a_slow_computer_gets_a_smaller_model_than_it_has_room_for() {
        // Gigabytes a second of the processor and the GPU, and gigabytes of the GPU's memory.
        for (name, largest, [processor, gpu, room], expected, tokens) in [
            ("two cores", 2, [12, 0, 0], 0, Some(9)),
            ("one slow core", 2, [3, 0, 0], 0, Some(2)),
            ("a desktop", 2, [35, 0, 0], 1, Some(12)),
            ("the same with 32 GB", 3, [35, 0, 0], 3, Some(13)),
            ("an 8 GB card", 2, [35, 250, 7], 2, Some(32)),
            ("a 12 GB card and 32 GB", 3, [35, 300, 11], 3, Some(54)),
            ("a Mac with 16 GB", 2, [50, 70, 10], 2, Some(13)),
            ("not measured", 2, [0, 0, 0], 2, None),
        ] {
            let [processor, gpu, gpu_room] = [processor, gpu, room].map(|it| it * 1_000_000_000);
            let speeds = Speeds {
                processor,
                gpu,
                gpu_room,
            };
            let best = for_speeds(ALL[largest], speeds);
            assert_eq!(
                (best, best.tokens_per_second(speeds)),
                (ALL[expected], tokens),
                "{name}"
            );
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
        let page = include_str!("../../../../docs/guides/models.md");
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
