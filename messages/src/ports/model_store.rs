//! The library's driver: model files, the `served` file and engine configurations.

use crate::library::{Inventory, ModelInfo};
use crate::model_name::Named;
use crate::ports::DriverError;
use crate::{ModelId, Token};
use serde::{Deserialize, Serialize};

/// A command from the library. Answered by one [`Event`] with the same token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Command {
    pub token: Token,
    pub operation: Operation,
}

/// A store operation. Operations may complete out of order. `Open` cancels any earlier `Apply` that
/// has not started, and each digest cancels the previous one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    /// Report the active inventory, which survives restarts of the store and the library.
    Open,
    /// List the models in the home directory.
    Scan,
    /// Read a model's headers, and its digest if that is quick.
    Inspect(String),
    /// Read a model's headers and compute its digest, however long that takes.
    Digest(String),
    /// Activate the next version of the inventory, and write the `served` file.
    Apply {
        inventory: Box<Inventory>,
        purpose: Purpose,
    },
}

/// The reason for an inventory change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Purpose {
    /// Load this model. The change is rejected if no device can serve it.
    Load(ModelId),
    /// Offer this model. The change is rejected if no device can serve it.
    Offer(ModelId),
    /// Any other change.
    Update,
}

/// A response from the store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    pub token: Token,
    pub outcome: Outcome,
}

/// The outcome of an operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    Opened {
        /// The active inventory.
        inventory: Inventory,
        /// Whether the `served` file is up to date.
        is_saved: bool,
    },
    Scanned {
        files: Vec<HomeFile>,
        /// References of entries to drop because their files were changed or deleted.
        changed: Vec<String>,
    },
    /// The response to `Inspect` or `Digest`. Error messages name the file.
    Read(Result<ModelInfo, DriverError>),
    /// The inventory was activated.
    Applied {
        /// Whether the `served` file is up to date.
        is_saved: bool,
    },
    Rejected(Rejection),
}

/// Why an inventory was rejected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Rejection {
    /// Its version does not follow the active one.
    Stale,
    /// No device can serve the model. The message gives the reason.
    Unservable(String),
    /// The model needs a device that has no worker.
    NeedsRestart,
}

/// A model in the home directory, identified only by its file name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HomeFile {
    pub name: String,
    /// The absolute path of the first file, which is also the model's reference.
    pub path: String,
    pub repo: Option<String>,
    /// Whether the model was downloaded. Downloads are offered automatically.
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
