//! Leaving, backups, restores, updates and settings that the page asks for. `serve` stops the node
//! for those that need it, and starts it again.

mod installer;

use super::{backup, config, doctor, owners, page_settings, service, updates};
use crate::cli::Serve;
use crate::file::{self, File};
use crate::{check, print, serve};
use anyhow::{Context, Result, anyhow, ensure};
use messages::NetworkId;
use node::operations::{
    ConfigError, Installers, KeepAccess, ListAccess, Program, ProgramSettings, Rejoin,
    SettingsChange,
};
use node::store::backup::Restored;
use node::updater::installer::Release;
use serde_json::json;
use std::fs;
use std::path::{MAIN_SEPARATOR, Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use tokio::sync::watch;
use update::{Package, Staged};

#[derive(Debug)]
pub(crate) struct PageMaintenance {
    home: PathBuf,
    /// The flags with which the node starts again.
    flags: Serve,
    /// Held so that no update deletes the running version. A build from source has none.
    package: Option<Package>,
    state: watch::Sender<State>,
    /// Held until its turn comes, so that no other node of this installation deletes it.
    staged: watch::Sender<Option<Staged>>,
    /// A download ends when this count changes.
    cancellations: AtomicUsize,
    /// It outlasts other steps, or a restart that fails again would be tried without end.
    failed_update: watch::Sender<Option<Release>>,
}

#[derive(Clone, Debug)]
enum State {
    /// With the reason why the last step has failed.
    Idle(Option<String>),
    Preparing,
    Leave(NetworkId),
    Restore(PathBuf),
    /// The configuration has changed.
    Restart,
    Update(Arc<Staged>),
    /// `mesh-node stop` has cancelled the trial.
    Stopped,
}

impl State {
    fn after(step: Result<()>) -> Self {
        let failure = step.err().as_ref().map(print::sentence);
        failure.iter().for_each(|why| tracing::error!("{why}"));
        Self::Idle(failure)
    }

    const fn needs_stop(&self) -> bool {
        !matches!(self, Self::Idle(_) | Self::Preparing)
    }
}

impl PageMaintenance {
    pub(crate) fn new(home: &Path, flags: &Serve) -> Self {
        Self {
            home: home.to_owned(),
            flags: flags.clone(),
            package: updates::package().ok(),
            state: watch::Sender::new(State::Idle(None)),
            staged: watch::Sender::new(None),
            cancellations: AtomicUsize::new(0),
            failed_update: watch::Sender::new(None),
        }
    }

    pub(crate) async fn stop_needed(&self) {
        // This holds the sender, so the wait cannot fail.
        let _ = self.state.subscribe().wait_for(State::needs_stop).await;
    }

    /// Does what was waiting for the node's stop. After an update it returns the new program,
    /// which must then replace this one, or be reported to [`Self::fail_update`].
    pub(crate) fn finish(&self) -> Option<PathBuf> {
        let state = self.state.borrow().clone();
        let done = match state {
            State::Idle(_) | State::Preparing | State::Stopped => return None,
            State::Update(staged) => return self.activate(&staged),
            State::Restart => Ok(()),
            State::Leave(network) => {
                owners::finish_leaving(&self.home, network).context("Could not leave the network")
            }
            State::Restore(file) => {
                let from = fs::File::open(&file).map_err(Into::into);
                let restored =
                    from.and_then(|it| node::store::backup::restore(&self.home, it, true));
                let _ = fs::remove_file(file);
                let client = super::client(&self.home);
                if restored.is_ok()
                    && client
                        .get(ListAccess {})
                        .is_ok_and(|it| it.access.is_empty())
                {
                    // Otherwise the page asks for a review.
                    let _ = client.run(KeepAccess {});
                }
                (restored.context("Could not restore the backup")).and_then(|it| ensure_whole(&it))
            }
        };
        self.report(done);
        None
    }

    pub(crate) fn is_stopped(&self) -> bool {
        matches!(*self.state.borrow(), State::Stopped)
    }

    /// Ends a step. The page and the log show its failure.
    pub(crate) fn report(&self, done: Result<()>) {
        self.state.send_replace(State::after(done));
    }

    /// Runs the part of a step that needs the node, unless another step has begun.
    fn begin<T>(&self, next: State, prepare: impl FnOnce() -> Result<T>) -> Result<T, ConfigError> {
        let has_begun = self.state.send_if_modified(|state| {
            let is_idle = matches!(state, State::Idle(_));
            if is_idle {
                *state = State::Preparing;
            }
            is_idle
        });
        if !has_begun {
            return Err("mesh-node is about to restart. Try again in a moment.".into());
        }
        // A restore brings its own settings, and rehearses with those.
        let can_restart = match matches!(next, State::Restore(_)) {
            true => Ok(()),
            false => serve::can_start(&self.home, &self.flags),
        };
        let can_restart =
            can_restart.context("Nothing was changed, because mesh-node would not start again");
        let prepared = can_restart
            .and_then(|()| prepare())
            .map_err(|error| print::sentence(&error).into());
        self.state.send_replace(if prepared.is_ok() {
            next
        } else {
            State::Idle(None)
        });
        prepared
    }
}

/// Restores a backup into an empty folder, and checks that a node could start there. The page
/// cannot report a failed start.
fn rehearse(backup: &Path, folder: &Path) -> Result<()> {
    node::store::backup::restore(folder, fs::File::open(backup)?, false)?;
    let check = || {
        let flags = Serve::default();
        let config = file::config(folder, &File::read(folder)?.0, &flags)?;
        check::check(&config, &flags)?;
        check::check_addresses(&config)
    };
    check().map_err(|error: anyhow::Error| {
        let why =
            format!("{error:#}").replace(&format!("{}{MAIN_SEPARATOR}", folder.display()), "");
        anyhow!("Nothing was restored, because the backup's settings do not work here: {why}")
    })
}

/// A node that restores its own backup keeps what it has. Its user must not discard the backup.
fn ensure_whole(restored: &Restored) -> Result<()> {
    ensure!(
        restored.kept.is_empty(),
        "This backup is from this computer, so only missing networks and invitations were added. \
         These differ from the backup and were not restored: {}",
        restored.kept.join(", ")
    );
    ensure!(
        restored.left.is_empty(),
        "The backup was restored, except for the networks that this computer has left"
    );
    Ok(())
}

impl Program for PageMaintenance {
    fn leave(&self, network: NetworkId) -> Result<Vec<Rejoin>, ConfigError> {
        self.begin(State::Leave(network), || {
            owners::begin_leaving(&self.home, network)
        })
    }

    fn backup(&self, file: &Path) -> Result<Vec<String>, ConfigError> {
        let output = backup::create(&self.home, file).map_err(|error| print::sentence(&error))?;
        Ok(serde_json::from_value(output.json["left_out"].clone()).unwrap_or_default())
    }

    fn restore(&self, file: &Path) -> Result<(), ConfigError> {
        self.begin(State::Restore(file.to_owned()), || {
            let folder = file.with_extension("trial");
            let tried = rehearse(file, &folder);
            let _ = fs::remove_dir_all(folder);
            tried
        })
    }

    fn settings(&self, change: SettingsChange) -> Result<ProgramSettings, ConfigError> {
        let said = |error| print::sentence(&error);
        let set_login = || {
            change
                .login
                .map_or(Ok(()), |it| service::set_at_login(&self.home, it))
        };
        let edits = page_settings::edits(&change, &self.home).map_err(said)?;
        if let Some(mode) = change.auto_update {
            config::edit(&self.home, "auto_update", json!(mode).as_str()).map_err(said)?;
        }
        let restarts = change.tailscale || !edits.is_empty();
        if !restarts {
            set_login().map_err(said)?;
        } else {
            self.begin(State::Restart, || {
                set_login()?;
                if change.tailscale {
                    super::tailscale::enable(&self.home)?;
                }
                page_settings::write(&self.home, &edits)
            })?;
        }
        let mut all = page_settings::read(&self.home).map_err(said)?;
        all.restarts = restarts;
        // The page needs it before the switch is on. A node that restarts may not answer.
        all.wake_warning = (!restarts)
            .then(|| doctor::wake_warning(&self.home))
            .flatten();
        Ok(all)
    }

    fn installers(&self) -> Option<Installers> {
        self.package.as_ref().map(|it| Installers {
            script: it.script_url(),
            windows: it.windows_url(it.version()),
        })
    }

    fn failure(&self) -> Option<String> {
        let State::Idle(failure) = &*self.state.borrow() else {
            return None;
        };
        failure.clone()
    }
}
