//! The wire form of a manager's requests. The crate `commands` declares the operations.

use crate::Label;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Remote management actions. Models are identified by name, never by path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Manage {
    /// Show the models, the downloads, and whether the computer is paused.
    Show,
    /// Download a model from the hub or from a member.
    Get(String),
    /// Stop a download, or remove it from the list.
    Dismiss(String),
    Load(String),
    Unload(String),
    /// Delete a downloaded model.
    Delete(String),
    /// Stop lending, or lend again.
    Pause(bool),
    /// Any operation that is open to managers.
    Run {
        /// The operation's name.
        task: Label<32>,
        /// Its other fields, as a JSON object.
        input: String,
    },
}

impl Manage {
    /// Describes the change for the log.
    #[must_use]
    pub fn in_words(&self) -> Option<String> {
        Some(match self {
            Self::Show => return None,
            Self::Get(model) => format!("downloads {model}"),
            Self::Dismiss(model) => format!("stops the download of {model}"),
            Self::Load(model) => format!("loads {model}"),
            Self::Unload(model) => format!("unloads {model}"),
            Self::Delete(model) => format!("deletes {model}"),
            Self::Pause(true) => "pauses this computer".to_owned(),
            Self::Pause(false) => "resumes this computer".to_owned(),
            Self::Run { task, .. } => format!("runs the task {:?}", &**task),
        })
    }
}
