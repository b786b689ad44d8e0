//! The library's driver: model files, the file `served`, and the engines' configurations.

use crate::library::{Inventory, ModelInfo};
use crate::model_name::Named;
use crate::{ModelId, Token};
use serde::{Deserialize, Serialize};

/// A command of the library. It is answered by one [`Event`] with its token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Command {
    /// Names the answer.
    pub token: Token,
    /// What to do.
    pub operation: Operation,
}

/// What the store does. Operations may overtake each other. `Open` voids each earlier `Apply` that
/// has not begun, and a digest cancels the one before it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    /// Report the inventory that is in force. It outlives the store and the library.
    Open,
    /// List the models in the home.
    Scan,
    /// Read the headers of a reference, and its digest if that takes only a moment.
    Inspect(String),
    /// Read the headers and the digest of a reference, however long that takes.
    Digest(String),
    /// Put the next version of the inventory into force, and write its lines.
    Apply {
        /// The inventory.
        inventory: Box<Inventory>,
        /// What it is for.
        purpose: Purpose,
    },
}

/// Why the inventory changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Purpose {
    /// This model is to be in memory. Nothing changes if no device can serve it.
    Load(ModelId),
    /// This model is to be offered. Nothing changes if no device can serve it.
    Offer(ModelId),
    /// Anything else.
    Update,
}

/// An answer of the store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// Of the command.
    pub token: Token,
    /// What came of it.
    pub outcome: Outcome,
}

/// What came of an operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The answer to `Open`.
    Opened {
        /// The inventory that is in force.
        inventory: Inventory,
        /// Whether its lines are written.
        is_saved: bool,
    },
    /// The answer to `Scan`.
    Scanned {
        /// The models in the home.
        files: Vec<HomeFile>,
        /// The references of entries that follow their files, which were changed or deleted.
        changed: Vec<String>,
    },
    /// The answer to `Inspect` and `Digest`. An error is a sentence that names the file.
    Read(Result<ModelInfo, String>),
    /// The inventory is in force.
    Applied {
        /// Whether its lines are written.
        is_saved: bool,
    },
    /// The inventory is not in force.
    Rejected(Rejection),
}

/// Why an inventory was not put into force.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Rejection {
    /// It does not follow the version that is in force.
    Stale,
    /// No device can serve the model. The text says why.
    Unservable(String),
    /// The model needs a device that has no worker.
    NeedsRestart,
}

/// A model in the home, by its file's name alone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HomeFile {
    /// Its name for users.
    pub name: String,
    /// The absolute path of its first file, which is its reference too.
    pub path: String,
    /// The repository from which it was downloaded.
    pub repo: Option<String>,
    /// Whether it was downloaded. Such models are offered before anybody asks for them.
    pub is_download: bool,
}

impl Named for HomeFile {
    fn name(&self) -> &str {
        &self.name
    }

    fn repo(&self) -> Option<&str> {
        self.repo.as_deref()
    }

    fn path(&self) -> &str {
        &self.path
    }
}
