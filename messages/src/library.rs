//! Messages to the library, and its responses.

mod inventory;

pub use inventory::{Entry, FailedModel, Inventory, ModelInfo};

use crate::observer::Asker;
use crate::ports::model_store::Event;
use crate::{Class, DeviceId, Micros, ModelId, QueryId};
use serde::{Deserialize, Serialize};

/// The library's startup parameters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seed {
    /// The URL of the user's hub, which may prefix a model name.
    pub hub: String,
    /// The devices that have a scheduler.
    pub devices: Vec<DeviceId>,
}

/// A message to the library.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Input {
    /// From the control socket or the gateway. Gets exactly one response.
    Request {
        query: QueryId,
        /// The recipient of the response.
        asker: Asker,
        request: Request,
    },
    /// From the model store.
    Store(Box<Event>),
    /// From the downloader: this model was downloaded to the home directory.
    Downloaded(String),
    /// From the placer: subscribes to the inventory.
    AttachPlacer,
    /// From the placer: it has added or deleted a download.
    Rescan,
    /// From the model store: the files of this reference have changed. Repeated until they are
    /// read.
    Changed(String),
}

impl Input {
    /// The delivery class. Any client can trigger requests, so they must not displace store events.
    #[must_use]
    pub const fn class(&self) -> Class {
        match self {
            Self::Request {
                asker: Asker::Gateway,
                ..
            }
            | Self::Changed(_) => Class::Data(crate::limits::NAME_BYTES_MAX),
            Self::Request { .. }
            | Self::Store(_)
            | Self::Downloaded(_)
            | Self::AttachPlacer
            | Self::Rescan => Class::Control,
        }
    }
}

/// A user request to the library. Sent over the control socket, so append new variants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Serve a model, now and after restarts. Takes a name or a reference to any file.
    Load(String),
    /// Unload a model and remove it from listings. Takes a name or a path.
    Unload(String),
    /// Search the home directory for this model and offer it. Also drops deleted models.
    Offer(String),
    /// Resolve a name among the known models, without disk access.
    Find(String),
    /// Keep a model loaded for this long after its last request. Zero applies only once.
    KeepLoaded {
        model: String,
        /// The idle timeout.
        time: Micros,
    },
    List,
    /// Measure this computer's speed in the background. The reply does not wait for the result.
    Measure,
}

/// The result of a successful request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// The change is applied and persisted.
    Done,
    /// The change is applied, but its write failed and will be retried.
    Unsaved,
    /// The model that the name resolves to.
    Found {
        /// The canonical name.
        name: String,
        id: ModelId,
    },
    /// The model is new, and will be offered once its file is verified.
    Offered,
    /// The idle timeout is set.
    Kept,
    Models(Vec<ModelInfo>),
}

/// Why a library request failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Error {
    /// No model has this name.
    #[error("this computer has no model named {0}. Run `mesh-node status` to list its models")]
    NotFound(String),
    /// Several different files have this name.
    #[error("{name} matches several models. Choose one of them: {}", choices.join(", "))]
    Ambiguous {
        name: String,
        /// An unambiguous name for each match.
        choices: Vec<String>,
    },
    /// The file is missing, corrupt or not a model. The message names the file.
    #[error("{0}")]
    Unreadable(String),
    /// No device can serve the model. The message gives the reason.
    #[error("{0}")]
    Unservable(String),
    /// The model needs a device that has no worker.
    #[error(
        "This model needs a device that mesh-node is not using. Add the model to `models` in \
         config.toml, and restart mesh-node."
    )]
    NeedsRestart,
    /// The request outlasted the response deadline, and continues in the background.
    #[error("mesh-node is still working on {0}. Run `mesh-node status` to see the result.")]
    Pending(String),
    /// A later request unloaded the model.
    #[error("{0} was unloaded while its file was being checked.")]
    Cancelled(String),
    /// The node's model limit is reached.
    #[error(
        "This computer has too many models. Remove some with `mesh-node rm`, and restart \
        mesh-node."
    )]
    TooMany,
    /// Too many requests are waiting, or a part of the node is restarting.
    #[error("mesh-node cannot handle models right now. Try again in a moment.")]
    Busy,
    /// The node has no library.
    #[error("this computer has no engine to run models")]
    NoEngine,
}

/// The library's response.
pub type Answer = Result<Reply, Error>;

/// The response deadline, after which the library returns [`Error::Pending`]. Callers wait longer.
pub const ANSWER_WAIT: Micros = Micros::from_secs(12);
