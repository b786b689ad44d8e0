//! Starts a new program on a snapshot of the home. Whatever it migrates or breaks there is thrown
//! away, so a failed trial needs no rollback.

use crate::{Error, TempFolder};
use platform::home::{ENTRIES, EXPORTS, Kind, SERVED};
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

/// The flag of `serve` that names the snapshot. Earlier versions pass it, so it must never change.
pub const TRIAL_FLAG: &str = "trial";
/// The line that a successful trial prints. It must never change either.
pub const TRIAL_PASSED: &str = "trial passed";
/// The file in the snapshot that lists the models to try, one reference on each line.
pub const TRIAL_MODELS: &str = "trial-models";

const POLL: Duration = Duration::from_millis(50);
/// Five minutes for the start and for each model, because a graphics driver can take a few.
const POLLS_MAX: u32 = 6_000;
/// A trial prints only its outcomes.
const OUTPUT_BYTES_MAX: u64 = 64 << 10;
/// Deeper than any folder that a node creates. It stops links that form a loop.
const DEPTH_MAX: u32 = 8;

/// In the trial's folder: a file that is locked while it runs, and one that cancels it.
const RUNNING: &str = "running";
const CANCELLED: &str = "cancelled";

/// A trial in progress. The node answers no commands meanwhile, so they look at its folder.
#[derive(Debug)]
pub struct Trial {
    home: PathBuf,
    // Windows deletes no open file, so this is dropped first.
    _running: File,
    folder: TempFolder,
}

impl Trial {
    /// The caller must hold the home's lock.
    ///
    /// # Errors
    /// The file system's.
    pub fn begin(home: &Path) -> Result<Self, Error> {
        let folder = TempFolder::new(folder_in(home))?;
        let running = File::create(folder.0.join(RUNNING)).and_then(|it| it.lock().map(|()| it));
        Ok(Self {
            home: home.to_owned(),
            _running: running.map_err(Error::io(&folder.0))?,
            folder,
        })
    }

    /// Whether one is in progress in this home.
    #[must_use]
    pub fn runs_in(home: &Path) -> bool {
        File::open(folder_in(home).join(RUNNING)).is_ok_and(|it| it.try_lock_shared().is_err())
    }

    /// Cancels the one in this home. Returns whether there is one.
    #[must_use]
    pub fn cancel_in(home: &Path) -> bool {
        Self::runs_in(home) && File::create(folder_in(home).join(CANCELLED)).is_ok()
    }

    /// Whether another process has cancelled it.
    #[must_use]
    pub fn is_cancelled(&self) -> bool {
        self.folder.0.join(CANCELLED).exists()
    }
}

/// A node deletes it at each start, in case of a kill.
fn folder_in(home: &Path) -> PathBuf {
    home.join(EXPORTS).join("trial")
}

/// Returns the output of a passed trial.
pub(crate) fn run(
    program: &Path,
    trial: &Trial,
    serve: &[OsString],
    models: &[&str],
) -> Result<String, Error> {
    let Trial { home, folder, .. } = trial;
    let (snapshot, log) = (folder.0.join("home"), folder.0.join("output"));
    copy_state(home, &snapshot)
        .and_then(|()| fs::write(snapshot.join(TRIAL_MODELS), models.join("\n")))
        .map_err(Error::io(&snapshot))?;
    let mut command = Command::new(program);
    command.args(serve).arg(format!("--{TRIAL_FLAG}"));
    let status = wait(command.arg(&snapshot), &log, models.len() + 1, trial)
        .map_err(|it| Error::Trial(it.to_string()))?;
    let mut output = Vec::new();
    File::open(&log)
        .and_then(|it| it.take(OUTPUT_BYTES_MAX).read_to_end(&mut output))
        .map_err(Error::io(&log))?;
    let output = String::from_utf8_lossy(&output);
    if status.success() && output.lines().any(|line| line == TRIAL_PASSED) {
        return Ok(output.into_owned());
    }
    Err(Error::Trial(match output.trim_end().lines().last() {
        _ if status.code().is_none() => format!("it crashed, with {status}"),
        Some(line) => line.to_owned(),
        None => "it stopped without giving a reason".to_owned(),
    }))
}

/// Each of the first `steps` outputs gives it more time.
fn wait(command: &mut Command, log: &Path, steps: usize, trial: &Trial) -> io::Result<ExitStatus> {
    let log = File::create(log)?;
    let command = command.stdin(Stdio::null()).stdout(log.try_clone()?);
    let mut child = command.stderr(log.try_clone()?).spawn()?;
    let length = || log.metadata().map(|it| it.len()).ok();
    let (mut polls, mut steps, mut printed) = (0, steps, length());
    while polls < POLLS_MAX {
        if let Some(status) = child.try_wait()? {
            return Ok(status);
        }
        if trial.is_cancelled() {
            child.kill()?;
        }
        std::thread::sleep(POLL);
        polls += 1;
        if steps > 0 && printed != length() {
            (polls, steps, printed) = (0, steps - 1, length());
        }
    }
    child.kill()?;
    child.wait()?;
    Err(io::Error::other("it made no progress for five minutes"))
}

/// Copies what a backup would hold, except for the list of models: the trial loads them one by one.
fn copy_state(home: &Path, to: &Path) -> io::Result<()> {
    platform::files::make_folder(to)?;
    ENTRIES
        .iter()
        .filter(|(name, kind)| matches!(kind, Kind::Database | Kind::Data) && *name != SERVED)
        .try_for_each(|(name, _)| copy(&home.join(name), &to.join(name), DEPTH_MAX))
}

/// Follows links, because a copied link would let the trial write to the original.
fn copy(from: &Path, to: &Path, depth: u32) -> io::Result<()> {
    if from.is_file() {
        fs::copy(from, to)?;
    } else if from.is_dir() && depth > 0 {
        platform::files::make_folder(to)?;
        for entry in fs::read_dir(from)? {
            let name = entry?.file_name();
            copy(&from.join(&name), &to.join(&name), depth - 1)?;
        }
    }
    Ok(())
}
