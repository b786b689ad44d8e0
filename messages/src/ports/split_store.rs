//! The splitter's driver. It stores `helpers.json` and `group.json`, benchmarks this computer, and
//! reads the stages that helpers fetch.

use crate::group::Group;
use crate::ports::DriverError;
use crate::splitter::Costs;
use crate::wire::stage::{Offer, Sample, Span};
use crate::{ModelId, NetworkId, NodeId, Token};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The read size for stage files.
pub const CHUNK_BYTES: usize = 1 << 20;

/// A command from the splitter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Reply with `Loaded` and `Group`, and subscribe to `Oversized`.
    Load,
    /// Save the name resolutions. Loads and saves run in order.
    Save(Token, Resolutions),
    /// Apply this group to the engines and save it. Answered by `Saved`.
    SaveGroup(Token, Option<Group>),
    /// Measure the memory available for a model, and the speed if a sample is given.
    Measure {
        token: Token,
        /// The name of the model whose settings apply.
        model: String,
        /// The sample to benchmark with.
        sample: Option<Sample>,
    },
    /// Get the size of a stage's file.
    Length {
        token: Token,
        model: ModelId,
        span: Span,
    },
    /// Read up to [`CHUNK_BYTES`] of a stage's file.
    Read {
        token: Token,
        model: ModelId,
        span: Span,
        /// The byte offset to read from.
        offset: u64,
    },
    /// Add advice to the status of an oversized model.
    Advise {
        model: String,
        /// The advice, which names computers with room for the rest of the model.
        advice: String,
    },
}

/// An event from the store. Errors are OS messages, shown to users.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Event {
    /// The stored name resolutions.
    Loaded(Result<Resolutions, DriverError>),
    /// The active group, and the bytes available for a model on this computer.
    Group(Option<Group>, u64),
    /// Whether a save is durable.
    Saved(Token, bool),
    /// The response to `Measure`. The speed is 0 if even the sample does not fit.
    Measured(Token, Result<Offer, DriverError>),
    Length(Token, Result<u64, DriverError>),
    Read(Token, Result<Bytes, DriverError>),
    /// Unsplit models that did not fit this computer at startup.
    Oversized(Vec<Oversized>),
}

/// A model that is too large for this computer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Oversized {
    pub name: String,
    /// The cost of the model's parts, or why it cannot be split.
    pub costs: Result<Costs, DriverError>,
    /// The maximum context length that the model was trained for.
    pub context: u32,
    /// The resources that this computer has for the model.
    pub own: Offer,
}

/// The resolution of each name in `with`, by lowercase name.
pub type Resolutions = BTreeMap<String, Resolution>;

/// The result of resolving a name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Resolution {
    /// The name is pinned to these computers.
    Pinned(Pin),
    /// Unresolved, because the name matched all of these nodes.
    Ambiguous(BTreeSet<NodeId>),
    /// Unresolved, because no member has the name.
    Unknown,
}

/// The computers that a name is pinned to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pin {
    pub network: NetworkId,
    pub nodes: Vec<NodeId>,
    /// The membership of each, once seen. A new invitation does not make it a helper again.
    #[serde(default = "crate::Tenures::unknown")]
    pub tenures: crate::Tenures,
}
