//! Messages to the splitter, which finds helpers for this node's split models, and its updates to
//! their engines.

use crate::ports::{split_store, stage_link};
use crate::wire::stage::{Call, FromHelper, Reply, Sample, Stage};
use crate::{
    Class, Coalesce, DeviceId, Digest, Micros, ModelId, NetworkId, NetworkView, QueryId, Token,
};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// What a splitter is built from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seed {
    /// The networks at the node's start. No name is looked up until all of them have reported.
    pub networks: Vec<NetworkId>,
}

/// A message to the splitter.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Input {
    /// From an engine: find a helper for this model. It replaces the device's earlier run.
    Begin(Run, Box<Model>),
    /// From an engine: have the helper compute. The next call follows the [`Update::Reply`].
    Call(Run, Call),
    /// From an engine: the helper is not needed any more.
    End(Run),
    /// From the transport: an event of the connection to a helper.
    Link(Token, stage_link::Event<FromHelper>),
    /// From its store.
    Store(Box<split_store::Event>),
    /// From the observer: a network has changed.
    Network(Box<NetworkView>),
    /// From the lender: whether this node's user lends nothing now.
    Held(bool),
    /// From the control socket: whom does each name in `with` stand for?
    Helpers(QueryId),
}

impl Input {
    /// Its delivery class. Frames are bounded by the window of their connection.
    #[must_use]
    pub const fn class(&self) -> Class {
        match self {
            Self::Network(view) => Class::Coalesce(Coalesce::Network(view.id)),
            Self::Begin(..)
            | Self::Call(..)
            | Self::End(_)
            | Self::Link(..)
            | Self::Store(_)
            | Self::Held(_)
            | Self::Helpers(_) => Class::Control,
        }
    }
}

/// One use of the splitter by an engine, from `Begin` until `End` or [`Update::Alone`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// The engine's device.
    pub device: DeviceId,
    /// The engine never uses a token twice.
    pub token: Token,
}

/// A model that is to be split.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Model {
    /// Its id.
    pub id: ModelId,
    /// Its name.
    pub name: String,
    /// The helpers that its user has named.
    pub with: Vec<String>,
    /// What its parts cost.
    pub costs: Costs,
    /// What both computers measure their speed with.
    pub sample: Sample,
    /// How it is to be run.
    pub requirements: Requirements,
    /// The bytes of a stage's file: with one layer, with two, and so on.
    pub stage_bytes: Vec<u64>,
    /// The plan of an earlier splitter, if the engine has loaded its layers by one.
    pub plan: Option<Plan>,
    /// Whether a helper has been ready under that plan, so that answers may be waiting.
    pub has_served: bool,
}

/// What the splitter tells an engine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Update {
    /// There is no plan yet, for this reason.
    Waits(String),
    /// Load the owner's layers. It comes once in a run.
    Planned(Box<Planned>),
    /// A helper has loaded its stage.
    Helped {
        /// What users call it.
        name: String,
        /// What its results depend on.
        digest: Digest,
    },
    /// A helper is lost or has refused. The text has its name and the reason.
    Lost(String),
    /// The answer to a call.
    Reply(Computed),
    /// Nobody is left, for this reason. The run is over.
    Alone(String),
}

/// A plan, as its engine needs it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Planned {
    /// The plan.
    pub plan: Plan,
    /// Bytes that the owner has left for the states of ended requests.
    pub state_cache: u64,
    /// The plan in words.
    pub text: String,
}

/// The whole reply to a call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Computed {
    /// All rows.
    pub rows: Bytes,
    /// The part that ends them.
    pub end: Reply,
}

/// What the parts of a model cost, by the header of its file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Costs {
    /// Its layers.
    pub layers: Vec<Layer>,
    /// A cut is at a multiple of this, because the kinds of its layers repeat after so many.
    pub period: u32,
    /// Bytes of the weights behind the last layer.
    pub head: u64,
    /// Bytes of the embeddings, where they are not those weights. They stay in main memory.
    pub table: u64,
    /// Numbers of a row.
    pub width: u32,
    /// Numbers for each token in the widest place within a layer.
    pub widest: u64,
    /// Tokens of the vocabulary.
    pub vocabulary: u64,
    /// Bytes that a layer caches for each token.
    pub cell: u64,
}

/// One layer of a model.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layer {
    /// Bytes of its weights.
    pub bytes: u64,
    /// Those of them that one token uses: a mixture has experts that it does not.
    pub active: u64,
    /// The tokens that it sees, if it has a sliding window.
    pub window: Option<u32>,
}

/// How the owner's user wants the model to be run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Requirements {
    /// Tokens of a request at most.
    pub context: u32,
    /// Whether no shorter context will do.
    pub keeps_context: bool,
    /// Requests that are computed at once.
    pub slots: u32,
    /// Whether each request is computed alone, in cells of its own.
    pub exact: bool,
}

/// What goes where.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// The helper's part. The length of its file is filled in when a helper loads it.
    pub stage: Stage,
    /// Bytes of memory that the owner takes when the context is full.
    pub owner: u64,
    /// The same for the helper.
    pub helper: u64,
    /// The time to expect for each token of a single answer.
    pub token: Micros,
}
