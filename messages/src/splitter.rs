//! Messages to the splitter, which finds helpers for this node's split models, and its updates to
//! their engines.

use crate::ports::{engine, split_store, stage_link};
use crate::wire::stage::{Call, FromHelper, Picture, Reply, Sample, Span, Stage};
use crate::{
    Audience, Class, Coalesce, DeviceId, Digest, JobId, Micros, ModelId, NetworkId, NetworkView,
    NodeId, QueryId, Token, group,
};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The computers that share a model with its owner. Each adds a round trip to every token.
pub const HELPERS_MAX: usize = 7;
/// Passes of one run that may wait for their replies: one for each stage, and as many in between.
pub const PASSES_MAX: usize = 16;

/// What a splitter is built from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seed {
    /// The networks at the node's start. No name is looked up until all of them have reported.
    pub networks: Vec<NetworkId>,
}

/// A message to the splitter.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Input {
    /// From an engine: find helpers for this model. It replaces the device's earlier run.
    Begin(Run, Box<Model>),
    /// From an engine: have the helpers compute. Passes get their [`Update::Reply`] in order.
    Pass(Run, Pass),
    /// From an engine: the helpers are not needed any more.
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
    /// From the control socket: about the group.
    Group(QueryId, Box<group::Request>),
}

impl Input {
    /// Its delivery class. Frames are bounded by the window of their connection.
    #[must_use]
    pub const fn class(&self) -> Class {
        match self {
            Self::Network(view) => Class::Coalesce(Coalesce::Network(view.id)),
            Self::Begin(..)
            | Self::Pass(..)
            | Self::End(_)
            | Self::Link(..)
            | Self::Store(_)
            | Self::Held(_)
            | Self::Helpers(_)
            | Self::Group(..) => Class::Control,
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
    /// The repository from which it was downloaded.
    pub repo: Option<String>,
    /// The helpers that its user has named. Without any it is the group's model.
    pub with: Vec<String>,
    /// What its parts cost.
    pub costs: Costs,
    /// What all computers measure their speed with.
    pub sample: Sample,
    /// How it is to be run.
    pub requirements: Requirements,
    /// Whether helpers of version 1 cannot compute it.
    pub needs_v2: bool,
    /// Its architecture, if only helpers that announce it can compute it.
    pub needs_announced: Option<String>,
    /// Whether it has a projector for pictures.
    pub has_projector: bool,
    /// The plan of an earlier splitter, if the engine has loaded its layers by one.
    pub plan: Option<Plan>,
    /// Whether helpers have been ready under that plan, so that answers may be waiting.
    pub has_served: bool,
}

/// What the splitter tells an engine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Update {
    /// The helpers come from this network, so no other one may use the model. It precedes the plan.
    Network(NetworkId),
    /// There is no plan yet, for this reason.
    Waits(String),
    /// Load the owner's layers. It comes once in a run.
    Planned(Box<Planned>),
    /// All helpers have loaded their stages.
    Helped {
        /// In the order of their layers.
        helpers: Vec<Helper>,
        /// What their results depend on.
        digest: Digest,
    },
    /// A helper is lost or has refused. The text has its name and the reason.
    Lost(String),
    /// The answer to the oldest pass.
    Reply(Computed),
    /// Nobody is left, for this reason. The run is over.
    Alone(String),
}

/// A computer that has loaded its stage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Helper {
    /// Its id.
    pub node: NodeId,
    /// What users call it.
    pub name: String,
    /// Its layers.
    pub span: Span,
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

/// A call with all that goes into it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pass {
    /// The changes and the tokens.
    pub call: Call,
    /// What it reads in place of tokens.
    pub picture: Option<Box<Picture>>,
    /// The rows of a picture, or of the stage before. Empty for tokens at the first stage.
    pub rows: Bytes,
    /// The helpers that may get it.
    pub audience: Audience,
}

/// Follows the commands of a split model's engine, to say who may get its passes. One pass can have
/// tokens of all jobs, so all their audiences apply to it.
#[derive(Debug, Default)]
pub struct Audiences(BTreeMap<JobId, (Audience, Presence)>);

/// An engine may compute a job until it has read its `End`. The answer to a later step proves that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Presence {
    /// No step has named it, so no pass has any of it.
    Waiting,
    Running,
    Ended,
    Confirming,
}

impl Audiences {
    /// The engine is about to get this command.
    pub fn on_command(&mut self, command: &engine::Command) {
        if let engine::Command::Begin(job) = command {
            if job.options.scope.computers.is_some() {
                (self.0).insert(job.id, (job.options.scope.audience(), Presence::Waiting));
            }
        } else if let engine::Command::End(job) = command {
            self.end(*job);
        } else if let engine::Command::Step(jobs) = command {
            for job in jobs {
                self.0.entry(*job).and_modify(|it| it.1 = Presence::Running);
            }
            let ended = self.0.values_mut().filter(|it| it.1 == Presence::Ended);
            ended.for_each(|it| it.1 = Presence::Confirming);
        }
    }

    /// The engine has sent this event.
    pub fn on_event(&mut self, event: &engine::Event) {
        if let engine::Event::Stepped(_) = event {
            self.0.retain(|_, it| it.1 != Presence::Confirming);
        } else if let engine::Event::Rejected { job, .. } = event {
            self.end(*job);
        }
    }

    fn end(&mut self, job: JobId) {
        if let Some((audience, presence)) = self.0.remove(&job)
            && presence != Presence::Waiting
        {
            self.0.insert(job, (audience, Presence::Ended));
        }
    }

    /// The audience of a pass that the engine sends now.
    pub fn common(&self) -> Audience {
        Audience::common(self.0.values().map(|it| &it.0))
    }
}

impl Pass {
    /// The number of rows that it computes.
    #[must_use]
    pub fn count(&self) -> usize {
        let picture = self.picture.as_ref();
        picture.map_or(self.call.tokens.len(), |picture| picture.places.len())
    }
}

impl From<Call> for Pass {
    fn from(call: Call) -> Self {
        Self {
            call,
            ..Self::default()
        }
    }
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
    /// Bytes of its projector.
    pub projector: u64,
    /// No stage may have so many layers: llama.cpp would take it for another model.
    pub excluded_sizes: Vec<u32>,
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
    /// Bytes that it caches for each token.
    pub cell: u64,
    /// Bytes of its recurrent state, for each sequence.
    pub state: u64,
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
    /// The snapshots that its recurrent layers keep, if there is room for them.
    pub snapshots: u32,
}

/// What stays the same while helpers come and go.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// The layers of all helpers together. The owner has those behind them.
    pub stage: Stage,
    /// Bytes of memory that the owner takes when the context is full.
    pub owner: u64,
    /// The network of the helpers.
    pub network: Option<NetworkId>,
    /// The number of helpers at the start.
    pub helpers: u32,
    /// Whether the model takes pictures, for which each helper needs version 2.
    pub sees: bool,
    /// The time to expect for each token of a single answer.
    pub token: Micros,
}
