//! Messages to the splitter, which finds helpers for this node's split models, and its updates to
//! their engines.

use crate::ports::{engine, split_store, stage_link};
use crate::unserved::Unserved;
use crate::wire::stage::{Call, FromHelper, Picture, Reply, Sample, Span, Stage};
use crate::{
    Audience, Class, Coalesce, DeviceId, Digest, JobId, Micros, ModelId, NetworkId, NetworkView,
    NodeId, QueryId, Token, group,
};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};

/// The maximum number of helpers per model. Each adds a round trip to every token.
pub const HELPERS_MAX: usize = 7;
/// The maximum number of passes in flight per run: one per stage, and as many in transit.
pub const PASSES_MAX: usize = 16;

/// Startup parameters for the splitter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seed {
    /// The networks present at startup. Names are not resolved until all of them have reported.
    pub networks: Vec<NetworkId>,
}

/// A message to the splitter.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Input {
    /// From an engine: find helpers for this model, replacing the device's previous run.
    Begin(Run, Box<Model>),
    /// From an engine: run a pass on the helpers. Each pass gets an [`Update::Reply`], in order.
    Pass(Run, Pass),
    /// From an engine: the pending passes may go only to these helpers.
    Narrow(Run, Audience),
    /// From an engine: release the helpers.
    End(Run),
    /// From the transport: an event on a helper connection.
    Link(Token, stage_link::Event<FromHelper>),
    /// From the split store.
    Store(Box<split_store::Event>),
    /// From the observer: a network has changed.
    Network(Box<NetworkView>),
    /// From the control socket: resolve each name in `with`.
    Helpers(QueryId),
    /// From the control socket: a group request.
    Group(QueryId, Box<group::Request>),
}

impl Input {
    /// The message's delivery class. Frames are bounded by their connection's window.
    #[must_use]
    pub const fn class(&self) -> Class {
        match self {
            Self::Network(view) => Class::Coalesce(Coalesce::Network(view.id)),
            Self::Begin(..)
            | Self::Pass(..)
            | Self::Narrow(..)
            | Self::End(_)
            | Self::Link(..)
            | Self::Store(_)
            | Self::Helpers(_)
            | Self::Group(..) => Class::Control,
        }
    }
}

/// An engine's session with the splitter, from `Begin` until `End` or [`Update::Alone`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    pub device: DeviceId,
    /// Identifies the run. The engine never reuses a token.
    pub token: Token,
}

/// A model to split.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Model {
    pub id: ModelId,
    pub name: String,
    /// The repository that the model was downloaded from.
    pub repo: Option<String>,
    /// The helpers named by the user. If empty, the model runs on the group.
    pub with: Vec<String>,
    /// The memory cost of the model's parts.
    pub costs: Costs,
    /// The benchmark that all computers use to measure their speed.
    pub sample: Sample,
    pub requirements: Requirements,
    /// The model's architecture.
    pub architecture: String,
    /// The plan from a previous splitter incarnation, if the engine has loaded layers under it.
    pub plan: Option<SplitPlan>,
    /// Whether helpers were ever ready under that plan, in which case answers may be waiting.
    pub has_served: bool,
}

/// An update from the splitter to an engine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Update {
    /// The helpers belong to this network, so no other network may use the model. Sent before the
    /// plan.
    Network(NetworkId),
    /// No plan exists yet, for the given reason.
    Waits(Unserved),
    /// Load the owner's layers. Sent once per run.
    Planned(Box<Planned>),
    /// All helpers have loaded their stages.
    Helped {
        /// The helpers, in layer order.
        helpers: Vec<Helper>,
        /// A digest of everything that affects the helpers' output.
        digest: Digest,
    },
    /// A helper was lost or refused. The text gives its name and the reason.
    Lost(String),
    /// The reply to the oldest pending pass.
    Reply(Computed),
    /// No helpers remain, for the given reason. Ends the run.
    Alone(Unserved),
}

/// A computer that has loaded its stage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Helper {
    pub node: NodeId,
    pub name: String,
    /// The helper's layer range.
    pub span: Span,
}

/// A plan, with the details that the engine needs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Planned {
    pub plan: SplitPlan,
    /// The owner's spare memory for caching the state of finished requests, in bytes.
    pub state_cache: u64,
    /// A human-readable description of the plan.
    pub text: String,
}

/// A call and all its inputs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pass {
    /// The sequence changes and tokens.
    pub call: Call,
    /// Image input, in place of tokens.
    pub picture: Option<Box<Picture>>,
    /// Image embeddings, or the previous stage's hidden states. Empty for tokens at the first
    /// stage.
    pub rows: Bytes,
    /// The helpers allowed to receive the pass.
    pub audience: Audience,
}

/// Tracks the commands sent to a split model's engine to determine who may receive its passes. A
/// pass can batch tokens from all jobs, so it must satisfy all their audiences.
///
/// A request that narrows its audience ends its job, but the engine may be waiting for a helper and
/// not notice. So an ended job goes to no helper that does not have it already.
#[derive(Debug, Default)]
pub struct Audiences {
    /// Each job's audience, and whether a step has included the job.
    jobs: BTreeMap<JobId, (Audience, bool)>,
    /// One audience for each `End` that the engine has yet to confirm, oldest first.
    ended: VecDeque<Audience>,
}

impl Audiences {
    /// Records a command that is about to be sent to the engine. If it ends a job that passes may
    /// contain, returns the audience to narrow the pending ones to.
    pub fn on_command(
        &mut self,
        command: &engine::Command,
        helpers: impl IntoIterator<Item = NodeId>,
    ) -> Option<Audience> {
        if let engine::Command::Begin(job) = command {
            (self.jobs).insert(job.id, (job.options.scope.audience(), false));
        } else if let engine::Command::Step(jobs) = command {
            for job in jobs {
                self.jobs.entry(*job).and_modify(|it| it.1 = true);
            }
        } else if let engine::Command::End(job) = command {
            let stepped = self.jobs.remove(job).filter(|it| it.1);
            let left = stepped.map(|it| Audience::common([&it.0, &Audience::only(helpers)]));
            self.ended.push_back(left.clone().unwrap_or_default());
            return left;
        }
        None
    }

    /// Records an event from the engine.
    pub fn on_event(&mut self, event: &engine::Event) {
        if let engine::Event::Rejected { job, .. } = event {
            self.jobs.remove(job);
        }
    }

    /// Records that the engine has processed an `End`.
    pub fn on_ended(&mut self) {
        self.ended.pop_front();
    }

    /// The audience for a pass sent now.
    pub fn common(&self) -> Audience {
        Audience::common(self.jobs.values().map(|it| &it.0).chain(&self.ended))
    }
}

impl Pass {
    /// The number of rows that the pass computes.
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

/// The complete reply to a call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Computed {
    pub rows: Bytes,
    /// The final part of the reply.
    pub end: Reply,
}

/// The memory cost of a model's parts, derived from its file header.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Costs {
    pub layers: Vec<Layer>,
    /// The period of the layer-type pattern. Cuts must fall on a multiple of it.
    pub period: u32,
    /// The size of the output head's weights, in bytes.
    pub head: u64,
    /// The size of the embedding table in bytes, unless tied to the head. It stays in main memory.
    pub table: u64,
    /// The hidden size, in values per row.
    pub width: u32,
    /// The size of the widest activation within a layer, in values per token.
    pub widest: u64,
    pub vocabulary: u64,
    /// The projector's size in bytes.
    pub projector: u64,
    /// Layer counts that a stage must avoid, because llama.cpp would misidentify the model.
    pub excluded_sizes: Vec<u32>,
}

/// One layer of a model.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layer {
    /// The size of the weights in bytes.
    pub bytes: u64,
    /// The weight bytes used per token. Mixture-of-experts layers use only some of their experts.
    pub active: u64,
    /// The sliding-window size in tokens, if any.
    pub window: Option<u32>,
    /// KV cache bytes per token.
    pub cell: u64,
    /// Recurrent state bytes per sequence.
    pub state: u64,
}

/// The user's requirements for running a split model.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Requirements {
    /// The maximum number of tokens per request.
    pub context: u32,
    /// Whether the context length must not be reduced.
    pub keeps_context: bool,
    /// The number of concurrent requests.
    pub slots: u32,
    /// Whether each request is computed separately, in its own KV cache cells.
    pub exact: bool,
    /// The number of snapshots that recurrent layers keep, memory permitting.
    pub snapshots: u32,
}

/// The part of a split that stays fixed as helpers join and leave.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SplitPlan {
    /// The combined layer range of all helpers. The owner computes the remaining layers.
    pub stage: Stage,
    /// The owner's memory use at full context, in bytes.
    pub owner: u64,
    /// The helpers' network.
    pub network: Option<NetworkId>,
    /// The initial number of helpers.
    pub helpers: u32,
    /// The expected time per token for a single answer.
    pub token: Micros,
}
