//! What only the program that runs a node can do: change its own settings, restart the node around
//! a step, and update itself.

use crate::{ConfigError, Error, Node, Rejoin, operations};
use messages::NetworkId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use updater::{Answer, Message, Request, Status, UPDATER};

operations! { node, asked;
    /// Begin a step of an update, and return the status without waiting for its end. A node that
    /// was built from source refuses.
    binary "update" Update { step: Request } -> Status, Local => update(node, asked.step);
    /// Write the usage and an export of the database, which is in `state-NUMBER` in the home's
    /// cache then.
    binary "export_state" ExportState { number: u64 } -> (), Local => export(node, asked.number);
    /// Leave a network, and restart. Returns the invitations of members who were away.
    json "leave" LeaveAndRestart { network: NetworkId } -> Vec<Rejoin>, Local
        => with_program(node, |it| it.leave(asked.network));
    /// Write a backup to a new file, and return what it lacks.
    json "backup" WriteBackup { file: PathBuf } -> Vec<String>, Local
        => with_program(node, |it| it.backup(&asked.file));
    /// Restore the backup in a file, delete that file, and restart.
    json "restore" RestoreAndRestart { file: PathBuf } -> (), Local
        => with_program(node, |it| it.restore(&asked.file));
    /// Change the program's settings, and return all of them.
    json "program_settings" ChangeSettings { change: SettingsChange } -> ProgramSettings, Local
        => with_program(node, |it| it.settings(asked.change));
}

fn with_program<T>(
    node: &Node,
    step: impl FnOnce(&dyn Program) -> Result<T, ConfigError>,
) -> Result<T, Error> {
    step(node.program().ok_or(Error::NotOffered)?).map_err(Error::refused)
}

fn update(node: &Node, step: Request) -> Result<Status, Error> {
    match node.ask_app(UPDATER, &Message::User(step))? {
        Answer::Status(status) => Ok(status),
        Answer::Turn(_) => Err(Error::OtherAnswer),
    }
}

fn export(node: &Node, number: u64) -> Result<(), Error> {
    node.run(crate::SaveUsage {})?;
    let database = &node.parts()?.networks.config.database;
    driver_store::backup::export_running(&node.home, database, number).map_err(Error::refused)
}

/// The program's part of these operations. Leaving and restoring need the node stopped, so it stops
/// the node after the answer, and starts it again. Each call blocks.
pub trait Program: std::fmt::Debug + Send + Sync {
    /// Leaves a network. Returns the invitations of members who were away.
    fn leave(&self, network: NetworkId) -> Result<Vec<Rejoin>, ConfigError>;
    /// Writes a backup to a new file. Returns what it lacks.
    fn backup(&self, file: &Path) -> Result<Vec<String>, ConfigError>;
    /// Restores the backup in a file, and deletes that file.
    fn restore(&self, file: &Path) -> Result<(), ConfigError>;
    /// Why the last leaving or restore failed after its request was answered.
    fn failure(&self) -> Option<String>;
    /// Changes settings, and returns all of them.
    fn settings(&self, change: SettingsChange) -> Result<ProgramSettings, ConfigError>;
    /// Where other computers get this program, if it is a published release.
    fn installers(&self) -> Option<Installers>;
}

/// The addresses of a release's installers.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Installers {
    /// The script for Linux and macOS.
    pub script: String,
    /// The setup program for Windows.
    pub windows: String,
}

/// An absent field stays as it is, and 0 removes a limit. All but the first two restart the node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SettingsChange {
    /// Whether the node starts at login.
    pub login: Option<bool>,
    /// Whether it checks for new versions, and installs them.
    pub auto_update: Option<updater::Mode>,
    /// Serve phones and guests over HTTPS, with `tailscale serve`.
    pub tailscale: bool,
    /// Bytes on each GPU.
    pub gpu_memory: Option<u64>,
    /// Bytes of main memory.
    pub main_memory: Option<u64>,
    /// Tokens, by the name of the model.
    pub contexts: BTreeMap<String, u32>,
}

/// The settings that the page can change.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ProgramSettings {
    /// Whether the node starts at login.
    pub login: bool,
    /// Whether it was started with flags, which a start at login would lack.
    pub flags: bool,
    /// Whether Tailscale is installed.
    pub tailscale: bool,
    /// Bytes on each GPU.
    pub gpu_memory: Option<u64>,
    /// Bytes of main memory.
    pub main_memory: Option<u64>,
    /// Bytes on each device. The lower limit applies.
    pub memory: Option<u64>,
    /// Tokens, by the name of the model.
    pub contexts: BTreeMap<String, u32>,
    /// Whether this change restarts the node.
    pub restarts: bool,
    /// Why members could not wake this computer.
    pub wake_warning: Option<String>,
}
