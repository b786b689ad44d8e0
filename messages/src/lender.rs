//! Messages to the lender, which decides who may use this computer.

use crate::lending::{Account, Change, Demand, Denial, Limit, Rules, Used};
use crate::limits::NAME_BYTES_MAX;
use crate::ports::idle_probe::Sample;
use crate::ports::lending_store::{Loaded, Saved};
use crate::{
    Class, Coalesce, Kind, Label, ModelId, Name, NetworkId, NetworkView, NodeId, QueryId,
    RequestId, StreamId, Wall,
};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A message to the lender.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Input {
    /// From the gateway or a stream: an admission request, answered with a [`Verdict`]. Admitted
    /// work may still be denied until its first report.
    Admit(Box<Admit>),
    /// From the gateway, a stream or the stage host: usage since the last report.
    Report(Box<Report>),
    /// From the gateway or a stream: the work ended without a final report.
    Close(Work),
    /// From the gateway: the models available to clients.
    Models(Vec<Model>),
    /// From a publisher: subscribes to the lending state.
    Attach(NetworkId),
    /// From the stage host: subscribes to the lending terms.
    AttachStageHost,
    /// From the access actor: subscribes to the named keys.
    AttachAccess,
    /// From the control socket. Answered with a [`Status`].
    Admin {
        query: QueryId,
        /// Rule changes. Applied on top of the stored rules, which a user may have edited.
        changes: Vec<Change>,
        /// Whether to persist usage before responding.
        saves_usage: bool,
    },
    /// From the store: the result of a load.
    Loaded(Box<Loaded>),
    /// From the store: the result of a save.
    Saved(Box<Saved>),
    /// From the idle probe.
    Sample(Sample),
    /// From the node on shutdown: persist everything now.
    Flush,
    /// From a gossip store: its records for network-wide limits, if it has any.
    Records(Box<Records>),
    /// From the observer. The lender subscribes once a network has a limit.
    Network(Box<NetworkView>),
    /// From the waker: subscribes to the `wake` setting.
    AttachWaker,
    /// From the locator: subscribes to the `local-search` setting.
    AttachLocator,
    /// From the placer: subscribes to the lending state and the `wake` setting.
    AttachPlacer,
}

impl Input {
    #[must_use]
    pub const fn class(&self) -> Class {
        match self {
            Self::Models(_) => Class::Coalesce(Coalesce::Models),
            Self::Admit(_)
            | Self::Report(_)
            | Self::Close(_)
            | Self::Attach(_)
            | Self::AttachStageHost
            | Self::AttachAccess
            | Self::AttachWaker
            | Self::AttachLocator
            | Self::AttachPlacer
            | Self::Admin { .. }
            | Self::Loaded(_)
            | Self::Saved(_)
            | Self::Sample(_)
            | Self::Records(_)
            | Self::Network(_)
            | Self::Flush => Class::Control,
        }
    }
}

/// An admission decision.
pub type Verdict = Result<(), Box<Denial>>;

/// A unit of metered work, identified by where it entered the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Work {
    /// A member's job.
    Job(StreamId),
    /// A client's request.
    Request(RequestId),
    /// Stages hosted for members. Reported but never admitted: lending memory already permits them.
    Stages,
}

/// An admission request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Admit {
    pub work: Work,
    /// The account to charge.
    pub account: Account,
    /// The network on which a member's request arrived.
    pub network: Option<NetworkId>,
    /// The member that sent a job.
    pub member: Option<NodeId>,
    /// The model, if `demand` is not yet capped to its context length.
    pub model: Option<ModelId>,
    /// An upper bound on the work's token usage.
    pub demand: Demand,
    /// Whether to wait if the account's other work has reserved the remaining quota.
    pub may_wait: bool,
    /// The answer id of a member's job, which another computer may already have counted.
    pub answer: Option<AnswerId>,
    /// Whether it is a member's background job.
    pub is_background: bool,
}

/// Identifies an answer across all computers that work on it, without revealing its text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AnswerId(pub u64);

/// A milestone in a member's answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Milestone {
    /// This computer accepted the request.
    Begun(AnswerId),
    /// This computer generated the final token.
    Finished(AnswerId),
    /// This computer suspended a background answer, whose prompt has this many tokens.
    Suspended(AnswerId, u64),
}

/// A usage report. It includes the account, so it still counts after the lender restarts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    pub work: Work,
    /// The account to charge.
    pub account: Account,
    /// The network on which a member's request arrived.
    pub network: Option<NetworkId>,
    pub model: ModelId,
    /// The other computer: a job's sender or a request's provider.
    pub node: NodeId,
    /// The usage. The first report also counts the request itself.
    pub used: Used,
    /// Whether the work has ended.
    pub is_last: bool,
    /// Set in the first report for a member's answer, and in the report that completes it.
    pub milestone: Option<Milestone>,
    /// Whether the work embeds a passage for retrieval.
    pub is_passage: bool,
}

/// The records that the lender or the placer reads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Records {
    pub network: NetworkId,
    pub me: NodeId,
    /// Whether this is a full snapshot rather than a delta.
    pub is_all: bool,
    /// Each register with its value, or `None` if deleted.
    pub values: Vec<(Register, Option<Bytes>)>,
}

/// A record's kind, author and id.
pub type Register = (Kind, NodeId, Label<NAME_BYTES_MAX>);

/// A network's shared limits and current usage.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NetworkLimits {
    /// The default limit per person.
    pub everybody: Limit,
    /// Individual limits, by lowercase name.
    pub persons: BTreeMap<Name, Limit>,
    /// The members' invitees for whom one of those was set.
    pub invitees: BTreeMap<Name, crate::lending::Invitees>,
    /// Today's usage across all computers, for each person with a limit.
    pub used: BTreeMap<Name, Used>,
    /// When an owner last changed a limit.
    pub chosen: Wall,
    /// The network's valid keys.
    pub keys: BTreeMap<Name, crate::SharedKey>,
    /// How many of its keys have been revoked.
    pub revoked_keys: usize,
}

/// The lender's view of a model.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Model {
    pub id: ModelId,
    /// The name shown in usage reports.
    pub name: String,
    /// The maximum context length, which bounds an answer without `max_tokens`.
    pub context: u32,
}

/// The current rules and their state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    pub rules: Rules,
    /// Whether there are unsaved changes that a node restart would lose.
    pub is_unsaved: bool,
    /// Whether `when_idle` blocks lending because idle time cannot be measured.
    pub is_idle_unknown: bool,
    /// The networks that have network-wide limits.
    pub networks: Vec<(NetworkId, NetworkLimits)>,
}

/// A running node's rules and their current effect. Sent as JSON over the control socket.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct RulesInForce {
    pub rules: Rules,
    /// Whether there are unsaved changes that a restart would lose.
    pub is_unsaved: bool,
    /// Whether `when-idle` blocks lending because idle time cannot be measured.
    pub is_idle_unknown: bool,
    /// One sentence per name in `with`: what it resolves to, or why it does not resolve.
    pub helpers: Vec<String>,
    /// The networks that have network-wide limits.
    pub networks: Vec<(NetworkId, NetworkLimits)>,
}

impl RulesInForce {
    #[must_use]
    pub fn new(status: Status, helpers: Vec<String>) -> Self {
        Self {
            rules: status.rules,
            is_unsaved: status.is_unsaved,
            is_idle_unknown: status.is_idle_unknown,
            helpers,
            networks: status.networks,
        }
    }
}
