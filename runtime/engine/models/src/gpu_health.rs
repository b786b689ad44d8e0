//! Checks GPUs, and remembers which have failed.
//!
//! A verdict holds until the driver, this program or the driver's settings change. The home's file
//! `cache/gpus` has them all, and is safe to delete.

use crate::Device;
use crate::ipc::process::{self, Ending};
use crate::ipc::protocol::{FromChild, Setup, ToChild};
use messages::ports::processes::GpuFault;
use messages::{Digest, Label};
use platform::{Locked, durable, files};
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::Duration;

/// The conditions under which a process uses GPUs.
#[derive(Clone, Copy, Debug)]
pub struct GpuUse<'a> {
    /// The GPUs.
    pub gpus: &'a [Device],
    /// The process's variables.
    pub environment: &'a [(String, String)],
    /// Whether it runs in the sandbox.
    pub is_confined: bool,
    /// The home's folder of caches.
    pub cache: &'a Path,
}

/// The place of one verdict.
#[derive(Clone, Debug)]
pub struct GpuRecord {
    cache: PathBuf,
    key: u64,
}

/// An error is the reason why the GPUs have failed.
type Verdict = Result<(), String>;

impl GpuUse<'_> {
    /// The record of how these GPUs run a subject, such as a model.
    #[must_use]
    pub fn record(self, subject: &str) -> GpuRecord {
        let gpus = self
            .gpus
            .iter()
            .map(|it| (&it.name, &it.description, it.software));
        let all = (
            Vec::from_iter(gpus),
            self.environment,
            self.is_confined,
            subject,
        );
        let all = postcard::to_extend(&all, Vec::new()).unwrap_or_default();
        GpuRecord {
            cache: self.cache.to_owned(),
            key: Digest::of("mesh-node gpu record", &[&all]).short(),
        }
    }

    /// Compares the first GPU with the processor, unless its verdict is known.
    pub(crate) fn check(self, command: &[String], wait: Duration) -> Verdict {
        let record = self.record("check");
        if let Some(verdict) = record.read() {
            return verdict;
        }
        let setup = Setup {
            gpus: self.gpus.iter().map(|it| it.name.to_string()).collect(),
            cache: Some(self.cache.to_string_lossy().into_owned()),
            is_unconfined: !self.is_confined,
            ..Setup::default()
        };
        let environment = process::environment(self.environment, Some(self.cache));
        let question = [ToChild::Check(Box::new(setup))];
        let verdict = match process::ask_within(command, &environment, &question, wait) {
            Ok(FromChild::Checked(None)) => Ok(()),
            Ok(FromChild::Checked(Some(what))) => Err(format!("it gives wrong results for {what}")),
            Ok(_) => return Err("the engine sent an unexpected reply".to_owned()),
            Err(it) => match fault_of(it.ending, &it.last_line) {
                Some(fault) if fault.is_lasting => Err(fault.why.to_string()),
                // Its driver may have been compiling, and have kept the result.
                _ if it.is_late && self.record("late").repeats() => {
                    Err("it does not respond".to_owned())
                }
                // The next start tries again.
                Some(_) | None => return Err(it.into()),
            },
        };
        record.write(Some(verdict.clone()));
        verdict
    }
}

/// The fault of a GPU that would explain how its process has ended.
#[must_use]
pub fn fault_of(ending: Ending, last_line: &str) -> Option<GpuFault> {
    // A bus error comes from a model file whose disk is gone.
    #[cfg(unix)]
    if ending == Ending::Signal(libc::SIGBUS) {
        return None;
    }
    ending.is_crash().then(|| GpuFault {
        why: Label::truncated(&ending.describe(last_line)),
        is_lasting: !PASSING.iter().any(|it| last_line.contains(it)),
    })
}

impl GpuRecord {
    /// Why the GPUs have failed, if they have.
    #[must_use]
    pub fn failure(&self) -> Option<String> {
        self.read()?.err()
    }

    /// Stores a failure, or forgets it.
    pub fn set_failure(&self, why: Option<String>) {
        if why != self.failure() {
            self.write(why.map(Err));
        }
    }

    /// Notes an event, and returns whether it has happened before.
    fn repeats(&self) -> bool {
        let is_repeated = self.read().is_some();
        self.write(Some(Ok(())));
        is_repeated
    }

    fn read(&self) -> Option<Verdict> {
        Some(self.all().into_iter().find(|it| it.0 == self.key)?.1)
    }

    fn all(&self) -> Vec<(u64, Verdict)> {
        let file = File::open(self.cache.join(FILE)).ok();
        let all = file.map(|it| serde_json::from_reader(io::BufReader::new(it.take(BYTES_MAX))));
        all.and_then(Result::ok).unwrap_or_default()
    }

    fn write(&self, verdict: Option<Verdict>) {
        static WRITING: Mutex<()> = Mutex::new(());
        let (_writing, mut all) = (WRITING.locked(), self.all());
        all.retain(|it| it.0 != self.key);
        all.splice(..0, verdict.map(|it| (self.key, it)));
        all.truncate(VERDICTS_MAX);
        let written = files::make_folder(&self.cache)
            .and_then(|()| durable::replace(&self.cache.join(FILE), &serde_json::to_vec(&all)?));
        if let Err(error) = written {
            tracing::warn!(%error, "could not save the state of the GPUs");
        }
    }
}

/// How back ends report a GPU that was reset, as after sleep, or whose memory a game has taken.
const PASSING: [&str; 5] = [
    "DeviceLost",
    "OutOf",
    "out of memory",
    "CUDA error",
    "ROCm error",
];
/// A driver that compiles its first programs can take a minute.
pub(crate) const CHECK_WAIT: Duration = Duration::from_secs(120);
const FILE: &str = "gpus";
const VERDICTS_MAX: usize = 128;
const BYTES_MAX: u64 = 1 << 20;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::DeviceKind;
    use crate::gguf::forge::Home;

    #[test]
    fn only_a_crash_is_a_fault_and_a_lost_device_passes() {
        let lasts = |ending, line| fault_of(ending, line).map(|it| it.is_lasting);
        assert_eq!(lasts(Ending::Signal(11), ""), Some(true));
        assert_eq!(
            lasts(Ending::Signal(6), "what(): ErrorDeviceLost"),
            Some(false)
        );
        for ending in [Ending::Signal(15), Ending::Killed, Ending::Code(1)] {
            assert_eq!(lasts(ending, ""), None);
        }
        #[cfg(unix)]
        assert_eq!(lasts(Ending::Signal(libc::SIGBUS), ""), None);
    }

    #[cfg(unix)]
    #[test]
    fn gpu_is_checked_once_for_each_driver() {
        let home = Home::new("gpu-health");
        let (cache, runs) = (home.0.join("cache"), home.0.join("runs"));
        let check = |software, end: &str| {
            let gpu = Device {
                name: Label::truncated("Vulkan0"),
                description: Label::default(),
                kind: DeviceKind::Gpu,
                total: 1,
                free: 1,
                software,
            };
            let script = format!("echo >> {} && {end}", runs.display());
            let usage = GpuUse {
                gpus: &[gpu],
                environment: &[],
                is_confined: true,
                cache: &cache,
            };
            let wait = Duration::from_secs(if end.contains("sleep") { 1 } else { 120 });
            let why = usage.check(&["/bin/sh", "-c", &script].map(String::from), wait);
            let is_stored = usage.record("check").failure() == Some(why.unwrap_err());
            (is_stored, std::fs::read(&runs).unwrap().len())
        };
        assert_eq!(check(1, "exit 1"), (false, 1));
        assert_eq!(check(1, "kill -SEGV $$"), (true, 2));
        assert_eq!(check(1, "exit 1"), (true, 2));
        assert_eq!(check(2, "exit 1"), (false, 3));
        let silent = [(); 3].map(|()| check(3, "exec sleep 60").0);
        assert_eq!(silent, [false, true, true], "it may have been compiling");
    }
}
