//! Messages to the library, and its answers.

mod inventory;

pub use inventory::{Entry, FailedModel, Inventory, ModelInfo};

use crate::observer::Asker;
use crate::ports::model_store::Event;
use crate::{Class, DeviceId, Micros, ModelId, QueryId};
use serde::{Deserialize, Serialize};

/// What a library is built from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seed {
    /// The address of the user's hub, with which a model's name may begin.
    pub hub: String,
    /// The devices that have a scheduler.
    pub devices: Vec<DeviceId>,
}

/// A message to the library.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Input {
    /// From the control socket or the gateway. It is answered once.
    Request {
        /// Names the answer.
        query: QueryId,
        /// Where the answer goes.
        asker: Asker,
        /// What is asked.
        request: Request,
    },
    /// From the model store.
    Store(Box<Event>),
    /// From the downloader: a model of this name has arrived in the home.
    Downloaded(String),
}

impl Input {
    /// Its delivery class. Any client can cause a request, so those never displace the store's.
    #[must_use]
    pub const fn class(&self) -> Class {
        match self {
            Self::Request {
                asker: Asker::Gateway,
                ..
            } => Class::Data(crate::limits::NAME_BYTES_MAX),
            Self::Request { .. } | Self::Store(_) | Self::Downloaded(_) => Class::Control,
        }
    }
}

/// What users ask of the library. It crosses the control socket, so new variants come last.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Serve a model, now and after a restart. The text is a name, or a reference to any file.
    Load(String),
    /// Take a model out of memory and out of the lists. The text is a name or a path.
    Unload(String),
    /// Look in the home for a model of this name, and offer it. Deleted models are forgotten.
    Offer(String),
    /// Resolve a name among the known models. This reads no file.
    Find(String),
    /// Keep a model in memory for this long after its last request. Zero holds once.
    KeepLoaded {
        /// Its name.
        model: String,
        /// How long.
        time: Micros,
    },
    /// List the known models.
    List,
    /// Measure this computer's speed in the background. The reply does not wait for the result.
    Measure,
}

/// What the library has done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// The change is in force and stored.
    Done,
    /// The change is in force, but its write failed and is tried again.
    Unsaved,
    /// The model that a name means.
    Found {
        /// Its own name.
        name: String,
        /// Its id.
        id: ModelId,
    },
    /// The model is new, and is offered once its file is checked.
    Offered,
    /// The time is set.
    Kept,
    /// The known models.
    Models(Vec<ModelInfo>),
}

/// Why the library has not done what was asked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Error {
    /// No model has this name.
    #[error("this computer has no model named {0}. Run `mesh-node status` to list its models")]
    NotFound(String),
    /// Different files have this name.
    #[error("{name} matches several models. Choose one of them: {}", choices.join(", "))]
    Ambiguous {
        /// The name.
        name: String,
        /// A name for each that means no other.
        choices: Vec<String>,
    },
    /// The file is missing, damaged or no model. The text names it.
    #[error("{0}")]
    Unreadable(String),
    /// No device can serve the model. The text says why.
    #[error("{0}")]
    Unservable(String),
    /// The model needs a device that has no worker.
    #[error(
        "This model needs a device that mesh-node is not using. Add the model to `models` in \
         config.toml, and restart mesh-node."
    )]
    NeedsRestart,
    /// The request takes longer than its asker waits. The library continues with it.
    #[error("mesh-node is still working on {0}. Run `mesh-node status` to see the result.")]
    Pending(String),
    /// A later request has unloaded the model.
    #[error("{0} was unloaded while its file was being checked.")]
    Cancelled(String),
    /// The node knows as many models as it can.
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

/// The library's answer.
pub type Answer = Result<Reply, Error>;

/// A request is answered within this time, if only as [`Error::Pending`]. Askers wait longer.
pub const ANSWER_WAIT: Micros = Micros::from_secs(12);
