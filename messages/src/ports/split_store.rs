//! The splitter's driver: the files `helpers.json` and `group.json`, measurements of this computer,
//! and the stages that helpers fetch.

use crate::group::Group;
use crate::splitter::Costs;
use crate::wire::stage::{Offer, Sample, Span};
use crate::{ModelId, NetworkId, NodeId, Token};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Bytes of a stage that are read at once.
pub const CHUNK_BYTES: usize = 1 << 20;

/// A command of the splitter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Answer with `Loaded` and `Group`, and report `Oversized` now and at each change.
    Load,
    /// Write the names. Loads and saves run in order.
    Save(Token, Resolutions),
    /// Have the engines follow this group, and write it. It is answered with `Saved`.
    SaveGroup(Token, Option<Group>),
    /// Measure the memory that this computer has for a model, and its speed if there is a sample.
    Measure {
        /// Names the answer.
        token: Token,
        /// The model's name, whose settings count.
        model: String,
        /// What the speed is measured with.
        sample: Option<Sample>,
    },
    /// Find the length of a stage's file.
    Length {
        /// Names the answer.
        token: Token,
        /// The model.
        model: ModelId,
        /// The layers of the stage.
        span: Span,
    },
    /// Read up to [`CHUNK_BYTES`] of a stage's file.
    Read {
        /// Names the answer.
        token: Token,
        /// The model.
        model: ModelId,
        /// The layers of the stage.
        span: Span,
        /// The first byte.
        offset: u64,
    },
    /// Add advice to the status of an oversized model.
    Advise {
        /// The model's name.
        model: String,
        /// Who has room for the rest.
        advice: String,
    },
}

/// What the store reports. Errors are the system's, for users.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Event {
    /// The stored names.
    Loaded(Result<Resolutions, String>),
    /// The group that the engines follow, and the bytes that this computer has for a model.
    Group(Option<Group>, u64),
    /// Whether a save is durable.
    Saved(Token, bool),
    /// The answer to `Measure`. The speed is 0 if even the sample does not fit.
    Measured(Token, Result<Offer, String>),
    /// The answer to `Length`.
    Length(Token, Result<u64, String>),
    /// The answer to `Read`.
    Read(Token, Result<Bytes, String>),
    /// The models that are not split, and that this computer had no room for at its start.
    Oversized(Vec<Oversized>),
}

/// A model that is too large for this computer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Oversized {
    /// Its name.
    pub name: String,
    /// Whether helpers of version 1 cannot compute it.
    pub needs_v2: bool,
    /// Its architecture, if only helpers that announce it can compute it.
    pub needs_announced: Option<String>,
    /// What its parts cost, or why it cannot be split.
    pub costs: Result<Costs, String>,
    /// The longest context that it was trained for.
    pub context: u32,
    /// What this computer has for it.
    pub own: Offer,
}

/// What each name in `with` stands for, by the name in lower case.
pub type Resolutions = BTreeMap<String, Resolution>;

/// What a name was found to stand for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Resolution {
    /// These computers.
    Pinned(Pin),
    /// Nobody, because it fitted all of these.
    Ambiguous(BTreeSet<NodeId>),
    /// Nobody, because no member had it.
    Unknown,
}

/// The computers that a name stands for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pin {
    /// The network whose members may stand by for them.
    pub network: NetworkId,
    /// The computers.
    pub nodes: Vec<NodeId>,
}
