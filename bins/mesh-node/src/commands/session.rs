//! A node that runs as long as commands need it.

use super::client;
use super::status::snapshot_of;
use crate::print;
use crate::serve::{NOT_READY, READY};
use anyhow::{Context, Result, bail};
use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

/// One of the commands that keep a node running, if the first of them started it.
pub(super) struct Session<'a> {
    home: &'a Path,
    lock: fs::File,
}

impl<'a> Session<'a> {
    pub(super) fn open(home: &'a Path) -> Result<Self> {
        platform::files::make_folder(home).with_context(|| home.display().to_string())?;
        let path = home.join(platform::home::RUN_LOCK);
        let mut options = fs::OpenOptions::new();
        let options = options.read(true).write(true).create(true).truncate(false);
        let lock = options.open(&path);
        let lock = lock.with_context(|| path.display().to_string())?;
        lock.lock_shared()?;
        Ok(Self { home, lock })
    }

    /// The file that names the node which a command started.
    fn started(&self) -> PathBuf {
        self.home.join(platform::home::RUN_NODE)
    }

    /// Starts a node, unless one runs.
    pub(super) fn start_node(&self) -> Result<()> {
        if client(self.home).running()?.is_some() {
            return Ok(());
        }
        if start(self.home, &mut serve(self.home)?)? {
            let (about, _) = snapshot_of(self.home)?;
            fs::write(self.started(), about.boot.to_string())?;
        }
        Ok(())
    }
}

/// Whether a command has started the running node, and will stop it.
pub(super) fn is_temporary(home: &Path) -> bool {
    let started = fs::read_to_string(home.join(platform::home::RUN_NODE));
    started.is_ok_and(|it| snapshot_of(home).is_ok_and(|(about, _)| about.boot.to_string() == it))
}

pub(super) const KEEPS_RUNNING: &str = "mesh-node keeps running until you log out or run \
    `mesh-node stop`. To start it at every login, run `mesh-node service install`.";

/// Starts a node that outlives this command and its terminal.
pub(super) fn start_for_good(home: &Path) -> Result<()> {
    let mut command = serve(home)?;
    command
        .arg("--log-file")
        .arg(home.join(platform::home::LOG));
    #[cfg(unix)]
    std::os::unix::process::CommandExt::process_group(&mut command, 0);
    // `CREATE_NO_WINDOW` and `CREATE_NEW_PROCESS_GROUP`.
    #[cfg(windows)]
    std::os::windows::process::CommandExt::creation_flags(&mut command, 0x0800_0200);
    start(home, &mut command).map(drop)
}

fn serve(home: &Path) -> Result<Command> {
    let mut command = Command::new(std::env::current_exe()?);
    command.arg("--home").arg(home).arg("serve");
    Ok(command)
}

/// A usual start takes a few seconds.
const SLOW_START: Duration = Duration::from_secs(30);

/// Waits until a node answers. Returns whether it is the one of this command.
fn start(home: &Path, command: &mut Command) -> Result<bool> {
    let log = home.join(platform::home::RUN_LOG);
    let errors = fs::File::create(&log).with_context(|| log.display().to_string())?;
    let command = command.stdin(Stdio::null()).stdout(Stdio::piped());
    let mut node = command.stderr(errors).spawn()?;
    let lines = node
        .stdout
        .take()
        .context("Could not read the output of mesh-node.")?;
    let mut lines = BufReader::new(lines).lines().map_while(Result::ok);
    let (starting, started) = mpsc::channel::<()>();
    std::thread::spawn(move || {
        if started.recv_timeout(SLOW_START) == Err(mpsc::RecvTimeoutError::Timeout) {
            print::note("mesh-node is still starting. A graphics driver can take a few minutes.");
        }
    });
    let is_up = lines.any(|line| line == READY || line.starts_with(NOT_READY));
    drop(starting);
    if is_up {
        return Ok(true);
    }
    let _ = node.wait();
    // Another command may have started one at the same moment.
    if client(home).running()?.is_some() {
        return Ok(false);
    }
    let text = fs::read_to_string(&log).unwrap_or_default();
    let last = text.lines().last().unwrap_or("its log is empty");
    bail!("could not start: {last}")
}

impl Drop for Session<'_> {
    /// The last command stops the node that the first one started, and no other.
    fn drop(&mut self) {
        let _ = self.lock.unlock();
        let started = fs::read_to_string(self.started()).unwrap_or_default();
        if started.is_empty() || self.lock.try_lock().is_err() {
            return;
        }
        let is_ours = is_temporary(self.home);
        let _ = fs::remove_file(self.started());
        if is_ours {
            print::note(
                "mesh-node stops when this command ends. To keep it running, run `mesh-node \
                 service install`.",
            );
            let _ = super::stop(self.home);
        }
    }
}
