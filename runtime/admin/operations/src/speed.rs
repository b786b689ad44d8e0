//! How fast this computer reads weights, measured with made-up layers. The result stays in the file
//! `cache/speed`, which can be deleted at any time.

use crate::error::Error;
use crate::node::{Node, POLL, now};
use messages::wire::stage::Sample;
use messages::{Digest, Wall};
use models::kernels::KernelConfig;
use models::plan::{Capacity, LlamaSettings, Tuning, computer};
use platform::{files, home};
use serde::{Deserialize, Serialize};
use std::fs::{self, File, OpenOptions};
use std::io::Read;
use std::path::Path;

/// 340 MB in `Q4_K`: several times the largest caches of processors and GPUs at home.
const SAMPLE: Sample = Sample {
    kind: 12,
    width: 2_560,
    layers: 8,
};
/// The computer may have been busy, so a result counts for a day.
const VALID_MICROS: u64 = 24 * 3_600 * 1_000_000;
/// A failure counts for ten minutes, so that no page repeats it each second.
const FAILURE_MICROS: u64 = 600 * 1_000_000;
/// A short measurement of another command ends within ten seconds.
const LOCK_TRIES: u32 = 200;
const FILE: &str = "speed";
const BYTES_MAX: u64 = 1_024;

/// How engines are started on this computer.
#[derive(Clone, Debug, Default)]
pub struct Engine {
    /// The program of an engine's process, and its first arguments.
    pub command: Vec<String>,
    /// The user's tuning.
    pub tuning: Tuning,
    /// Whether the user has turned the sandbox off.
    pub is_unconfined: bool,
}

/// Bytes of weights a second, for one token; 0 where that is not known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Speeds {
    /// On the processor.
    pub processor: u64,
    /// On the GPUs.
    pub gpu: u64,
    /// The bytes that the GPUs have for a model.
    pub gpu_room: u64,
}

#[derive(Debug, Serialize, Deserialize)]
struct Stored {
    /// A digest of the program, the devices and the settings.
    key: u64,
    at: Wall,
    speeds: Speeds,
}

impl Stored {
    const fn holds(&self, now: Wall) -> bool {
        let Speeds {
            processor,
            gpu,
            gpu_room,
        } = self.speeds;
        let has_failed = processor == 0 || gpu == 0 && gpu_room > 0;
        let valid = if has_failed {
            FAILURE_MICROS
        } else {
            VALID_MICROS
        };
        self.at.0.abs_diff(now.0) < valid
    }
}

impl Node {
    /// The speeds, if they were measured lately. Those of a program without engines are zero.
    pub(crate) fn known_speeds(&self) -> Option<Speeds> {
        if !models::HAS_LLAMA || self.engine.command.is_empty() {
            return Some(Speeds::default());
        }
        let stored = self.stored_speeds().filter(|it| it.holds(now()));
        stored.map(|it| it.speeds)
    }

    /// The last result for these devices and settings.
    fn stored_speeds(&self) -> Option<Stored> {
        let (file, mut bytes) = (
            File::open(self.home.join(home::CACHE).join(FILE)),
            Vec::new(),
        );
        file.ok()?.take(BYTES_MAX).read_to_end(&mut bytes).ok()?;
        let stored: Stored = serde_json::from_slice(&bytes).ok()?;
        (stored.key == self.speed_key()).then_some(stored)
    }

    /// The known speeds, or else new ones. While the computer is busy, older ones or none.
    pub(crate) fn speeds(&self) -> Option<Speeds> {
        if let Some(known) = self.known_speeds() {
            return Some(known);
        }
        if !self.home.is_dir() {
            // Advice is no reason to make a home.
            let folder = std::env::temp_dir().join(format!("mesh-node-speed-{}", now().0));
            fs::create_dir(&folder).ok()?;
            let speeds = self.measure_in(&folder);
            let _ = fs::remove_dir_all(folder);
            return Some(speeds);
        }
        match (!self.is_computing()).then(|| self.lock_measuring()) {
            Some(Ok(_turn)) => Some(self.known_speeds().unwrap_or_else(|| self.measure_speeds())),
            Some(Err(_)) | None => self.stored_speeds().map(|it| it.speeds),
        }
    }

    /// Whether the running node loads a model or writes an answer.
    fn is_computing(&self) -> bool {
        self.snapshot().is_ok_and(|status| {
            let mut devices = status.snapshot.devices();
            devices.any(|(_, it)| it.is_loading || it.load.active > 0)
        })
    }

    /// Measures the speeds, and remembers them if it can. The caller has the lock.
    pub(crate) fn measure_speeds(&self) -> Speeds {
        let before = self.stored_speeds().map(|it| it.speeds).unwrap_or_default();
        // Other programs only ever make a result worse.
        let mut speeds = self.measure_in(&self.home);
        speeds.processor = speeds.processor.max(before.processor);
        speeds.gpu = speeds.gpu.max(before.gpu);
        let (key, at) = (self.speed_key(), now());
        let stored = serde_json::to_vec(&Stored { key, at, speeds });
        let path = self.home.join(home::CACHE).join(FILE);
        let _ = driver_store::replace(&path, &stored.unwrap_or_default());
        speeds
    }

    fn measure_in(&self, home: &Path) -> Speeds {
        let (capacity, settings) = self.planned_for();
        let (command, most) = (&self.engine.command, settings.memory.unwrap_or(u64::MAX));
        let measure = |settings: &LlamaSettings| {
            let mut computer = computer("", command, (settings, &capacity), home).ok()?;
            computer.kernels = KernelConfig::new(self.engine.tuning.kernels, home);
            driver_engine::measure_speed(&computer, SAMPLE)
        };
        let gpus = capacity.gpus().filter(|_| settings.gpu_layers != Some(0));
        let gpu_room = gpus.map(|gpu| models::gpu_room(gpu.total, most)).sum();
        let without_gpus = LlamaSettings {
            gpu_layers: Some(0),
            ..settings.clone()
        };
        Speeds {
            processor: measure(&without_gpus).unwrap_or(0),
            gpu: (gpu_room > 0)
                .then(|| measure(&settings))
                .flatten()
                .unwrap_or(0),
            gpu_room,
        }
    }

    fn speed_key(&self) -> u64 {
        let (capacity, settings) = self.planned_for();
        let gpus = Vec::from_iter(capacity.gpus().map(|gpu| (&gpu.name, &gpu.description)));
        let settings = (settings.threads, settings.gpu_layers, settings.memory);
        let all = (
            env!("CARGO_PKG_VERSION"),
            gpus,
            settings,
            self.engine.tuning.kernels,
        );
        Digest::of("mesh-node speed", &[format!("{all:?}").as_bytes()]).short()
    }

    /// The computer with the main memory that is free now, and its settings.
    pub(crate) fn planned_for(&self) -> (Capacity, LlamaSettings) {
        match self.computer.as_deref() {
            Some(it) => (it.capacity.refreshed(), it.settings.clone()),
            None => (
                Capacity::new(0, Vec::new()).refreshed(),
                LlamaSettings::default(),
            ),
        }
    }

    /// Two measurements at once would spoil each other. The lock ends with the file.
    pub(crate) fn lock_measuring(&self) -> Result<File, Error> {
        let folder = self.home.join(home::CACHE);
        files::make_folder(&folder).map_err(Error::file(&folder))?;
        let (path, mut options) = (folder.join("speed.lock"), OpenOptions::new());
        let file = files::open_private(options.write(true).create(true).truncate(false), &path);
        let file = file.map_err(Error::file(&path))?;
        for _ in 0..LOCK_TRIES {
            if file.try_lock().is_ok() {
                return Ok(file);
            }
            std::thread::sleep(POLL);
        }
        Err(Error::Measuring)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_result_counts_for_a_day_and_a_failure_for_minutes() {
        for ([processor, gpu, gpu_room], minutes, expected) in [
            ([9, 0, 0], 600, true),
            ([9, 0, 0], 1_500, false),
            ([0, 0, 0], 1, true),
            ([0, 0, 0], 11, false),
            ([9, 0, 8], 11, false),
        ] {
            let speeds = Speeds {
                processor,
                gpu,
                gpu_room,
            };
            let stored = Stored {
                key: 1,
                at: Wall(0),
                speeds,
            };
            assert_eq!(
                stored.holds(Wall(minutes * 60_000_000)),
                expected,
                "{stored:?}"
            );
        }
    }
}
