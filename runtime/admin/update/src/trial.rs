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

const POLL: Duration = Duration::from_millis(50);
/// Five minutes, because a graphics driver can take a few at its first start.
const POLLS_MAX: u32 = 6_000;
/// A trial prints only its outcome.
const OUTPUT_BYTES_MAX: u64 = 64 << 10;
/// Deeper than any folder that a node creates. It stops links that form a loop.
const DEPTH_MAX: u32 = 8;

/// The folder that exists during a trial. A node deletes it at each start, in case of a kill.
#[must_use]
pub fn trial_folder(home: &Path) -> PathBuf {
    home.join(EXPORTS).join("trial")
}

pub(crate) fn run(program: &Path, home: &Path, serve: &[OsString]) -> Result<(), Error> {
    let folder = TempFolder::new(trial_folder(home))?;
    let (snapshot, log) = (folder.0.join("home"), folder.0.join("output"));
    copy_state(home, &snapshot).map_err(Error::io(&snapshot))?;
    let mut command = Command::new(program);
    command.args(serve).arg(format!("--{TRIAL_FLAG}"));
    let status = wait(command.arg(&snapshot), &log).map_err(|it| Error::Trial(it.to_string()))?;
    let mut output = Vec::new();
    File::open(&log)
        .and_then(|it| it.take(OUTPUT_BYTES_MAX).read_to_end(&mut output))
        .map_err(Error::io(&log))?;
    let output = String::from_utf8_lossy(&output);
    if status.success() && output.lines().any(|line| line == TRIAL_PASSED) {
        return Ok(());
    }
    Err(Error::Trial(match output.trim_end().lines().last() {
        Some(line) if status.code().is_some() => line.to_owned(),
        Some(_) | None => status.to_string(),
    }))
}

fn wait(command: &mut Command, log: &Path) -> io::Result<ExitStatus> {
    let log = File::create(log)?;
    let command = command.stdin(Stdio::null()).stdout(log.try_clone()?);
    let mut child = command.stderr(log).spawn()?;
    for _ in 0..POLLS_MAX {
        if let Some(status) = child.try_wait()? {
            return Ok(status);
        }
        std::thread::sleep(POLL);
    }
    child.kill()?;
    child.wait()?;
    Err(io::Error::other("it was not ready after five minutes"))
}

/// Copies what a backup would hold, except for the list of models, which the trial would load.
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
