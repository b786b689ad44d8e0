//! `mesh-node update`.
//!
//! The command stages the new version. A running node then activates it itself, and replaces its
//! own process, so that it keeps its flags, its terminal and its place in the service manager.
//!
//! To ask for that, the command writes the new program's path to [`request_path`], holds a shared
//! lock on that file, and orders a stop. The node locks the file too, and deletes it. It releases
//! its lock when it is done, after appending the reason for a refusal or a failure.

use super::client;
use crate::file::own_program;
use crate::print::{self, Output};
use anyhow::{Context, Result, ensure};
use node::control::{About, Request, Response};
use node::store::Home;
use serde_json::json;
use std::fs::{self, File, OpenOptions};
use std::io::{BufReader, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use update::{Package, Release, Staged, Version};

/// Earlier versions would take the request for a plain stop.
const FIRST_UPDATING: Version = Version::new(0, 6, 0);
const POLL: Duration = Duration::from_millis(100);
/// A minute, for the node to take the request or to answer after its restart.
const POLLS_MAX: u32 = 600;

/// The package of this program.
pub(super) fn package() -> Result<Package> {
    Ok(Package::of(own_program()?)?)
}

pub(super) fn newer_release(package: &Package) -> Result<Option<Release>> {
    node::install_tls();
    Ok(package.newer_release()?)
}

pub(super) fn run(home: &Path, only_checks: bool, as_json: bool) -> Result<Output> {
    let package = package()?;
    let installed = package.version();
    let say = |text: &str| (!as_json).then(|| print::note(text));
    let staged = match newer_release(&package)? {
        Some(release) if only_checks => {
            let newer = release.version();
            let advice = package.can_stage(&release).err().map(|it| it.to_string());
            let advice = advice
                .as_deref()
                .unwrap_or("To install it, run `mesh-node update`.");
            let json = json!({ "version": installed, "newer": newer });
            return Ok(Output::new(
                json,
                [&format!("Version {newer} is available."), advice],
            ));
        }
        Some(release) => {
            package.can_stage(&release)?;
            say(&format!("Downloading version {}…", release.version()));
            package.stage(&release)?
        }
        // Another node may have updated the installation that this one shares.
        None if !only_checks && package.root().is_some() && runs_before(home, installed)? => {
            Staged::open(own_program()?)?
        }
        None => {
            let json = json!({ "version": installed, "newer": null });
            return Ok(Output::new(
                json,
                [format!("mesh-node {installed} is up to date.")],
            ));
        }
    };
    if running(home)?.is_some() {
        say("Waiting for running answers, then restarting…");
        restart_node(home, &staged)?;
    } else {
        let _lock = Home::open(home)?;
        // Its flags are unknown, and another node may have the default ports.
        let serve = [
            "serve",
            "--api=127.0.0.1:0",
            "--console=127.0.0.1:0",
            "--home",
        ];
        let serve = serve.into_iter().map(Into::into).chain([home.into()]);
        staged.activate(home, &Vec::from_iter(serve))?;
    }
    let json = json!({ "version": staged.version(), "newer": null });
    Ok(Output::new(
        json,
        [format!("Updated mesh-node to {}.", staged.version())],
    ))
}

fn restart_node(home: &Path, staged: &Staged) -> Result<()> {
    ensure!(
        !runs_before(home, &FIRST_UPDATING)?,
        "The running version cannot update itself. Run `mesh-node stop`, then try again."
    );
    let failure = ask_node(home, staged)?;
    let is_back = poll(|| running(home).is_ok_and(|it| it.is_some()));
    ensure!(failure.is_empty(), "{failure}");
    ensure!(
        is_back && !runs_before(home, staged.version())?,
        "mesh-node has not come back with the new version. Check its log, and start it again."
    );
    Ok(())
}

/// Whether the home's node runs an earlier version than this.
fn runs_before(home: &Path, version: &Version) -> Result<bool> {
    let running = running(home)?.and_then(|it| Version::parse(&it.version).ok());
    Ok(running.is_some_and(|it| it < *version))
}

fn running(home: &Path) -> Result<Option<About>> {
    match client(home).ask_if_running(&Request::Status)? {
        Some(Response::Status(about, _)) => Ok(Some(about)),
        Some(_) => Err(super::other_answer()),
        None => Ok(None),
    }
}

fn poll(is_done: impl Fn() -> bool) -> bool {
    (0..POLLS_MAX).any(|_| {
        std::thread::sleep(POLL);
        is_done()
    })
}

/// The node empties this folder at each start, so a request never outlives it.
fn request_path(home: &Path) -> PathBuf {
    home.join(platform::home::EXPORTS).join("update")
}

/// Has the running node activate a version. Returns its reason for a failure, or an empty string.
fn ask_node(home: &Path, staged: &Staged) -> Result<String> {
    let path = request_path(home);
    let request = serde_json::to_string(&staged.program())?;
    let file = platform::files::make_folder(&home.join(platform::home::EXPORTS))
        .and_then(|()| fs::write(&path, &request))
        .and_then(|()| File::open(&path))
        .with_context(|| format!("Could not write {}", path.display()))?;
    file.lock_shared()?;
    client(home).order(&Request::Stop)?;
    ensure!(
        poll(|| !path.exists()),
        "mesh-node did not begin the update. Try again."
    );
    // The node's drain and trial have their own time limits.
    file.unlock().and_then(|()| file.lock())?;
    let answer = std::io::read_to_string(file)?;
    Ok(answer.strip_prefix(&request).unwrap_or_default().to_owned())
}

/// The node's end of a request. The command waits until it is dropped.
#[derive(Debug)]
pub(super) struct UpdateRequest(File);

impl UpdateRequest {
    /// Takes the request, unless there is none or its command has been killed.
    pub(super) fn take(home: &Path) -> Option<Self> {
        let path = request_path(home);
        let file = OpenOptions::new()
            .read(true)
            .append(true)
            .open(&path)
            .ok()?;
        let is_awaited = file.try_lock().is_err() && file.try_lock_shared().is_ok();
        let _ = fs::remove_file(path);
        is_awaited.then_some(Self(file))
    }

    pub(super) fn staged(&self) -> Result<Staged> {
        let program: PathBuf = serde_json::from_reader(BufReader::new(&self.0))?;
        Ok(Staged::open(&program)?)
    }

    pub(super) fn fail(&self, why: &str) {
        // On a full disk, the log still has the reason.
        let _ = (&self.0).write_all(why.as_bytes());
    }
}

/// An update that waits for the node to stop.
#[derive(Debug)]
pub(super) struct Pending {
    pub(super) staged: Staged,
    /// `None` if the page asked.
    pub(super) request: Option<Arc<UpdateRequest>>,
}

impl Pending {
    /// Activates the new version once the node has stopped, and returns its program.
    pub(super) fn apply(&self, home: &Path) -> Result<PathBuf> {
        let activate = || -> Result<PathBuf> {
            let _lock = Home::open(home)?;
            let arguments = crate::flags::for_restart(std::env::args_os().skip(1));
            self.staged.activate(home, &arguments)?;
            Ok(self.staged.program())
        };
        activate().inspect_err(|why| self.fail(why))
    }

    pub(super) fn fail(&self, why: &anyhow::Error) {
        self.request
            .iter()
            .for_each(|it| it.fail(&print::sentence(why)));
    }
}
