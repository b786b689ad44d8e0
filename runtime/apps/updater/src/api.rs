//! The updater's messages. Later versions must understand [`Message::Turn`] and its answer, because
//! an update is exactly when versions are mixed.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Hashes that identify a computer's models. Two computers share a model if they share a hash.
pub type Models = BTreeSet<u64>;

/// A message to the updater.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// From a member that serves these models and wants to restart.
    Turn(Models),
    /// From this computer's user. It is answered at once, with the status.
    User(Request),
}

/// The updater's reply.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// The reply to a member.
    Turn(Verdict),
    /// The reply to the user.
    Status(Status),
}

/// Whether a member may restart.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    /// Not now: this computer wants to restart too, or does not serve yet.
    Wait,
    /// This computer serves a shared model meanwhile.
    Proceed,
    /// The two computers share no model.
    Unrelated,
    /// This computer runs this version, and cannot serve a shared model.
    Failed(String),
}

/// What the user asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(rename = "UpdateAction")]
pub enum Request {
    /// Changes nothing.
    Status,
    /// Asks the release server for the latest version.
    Check,
    /// Installs the latest version, without waiting for a turn.
    Install,
    /// Reads the setting again.
    Reload,
}

/// The setting `auto_update`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(rename = "AutoUpdate")]
pub enum Mode {
    /// Contacts the release server only on request.
    Off,
    /// Checks daily.
    Notify,
    /// Checks daily, and installs in turn with the computers that share a model.
    Install,
}

/// What the updater is doing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(rename = "UpdatePhase")]
pub enum Phase {
    /// It has not read its setting yet.
    #[default]
    Starting,
    /// It waits for the next check.
    Idle,
    /// It asks the release server.
    Checking,
    /// It downloads and unpacks a version.
    Downloading,
    /// It waits for its turn.
    Waiting,
    /// The node drains, and then restarts.
    Restarting,
}

/// What the user sees.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "UpdateStatus")]
pub struct Status {
    /// The setting `auto_update`, once the user has chosen.
    pub mode: Option<Mode>,
    /// The current step.
    pub phase: Phase,
    /// The latest version, if it is newer than the running one.
    pub newer: Option<String>,
    /// Why the last check or update failed, or why `newer` is not installed.
    pub failure: Option<String>,
}
