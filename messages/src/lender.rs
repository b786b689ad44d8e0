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
    /// From the gateway or a stream: may this work begin? The answer is a [`Verdict`]. A denial may
    /// follow a grant until the first report.
    Admit(Box<Admit>),
    /// From the gateway, a stream or the stage host: what work has used since its last report.
    Report(Box<Report>),
    /// From the gateway or a stream: the work has ended without a last report.
    Close(Work),
    /// From the gateway: the models that clients can name.
    Models(Vec<Model>),
    /// From a publisher: tell it whether the owner lends, now and at each change.
    Attach(NetworkId),
    /// From the splitter: the same.
    AttachSplitter,
    /// From the stage host: tell it the terms, now and at each change.
    AttachStageHost,
    /// From the actor for access: tell it the named keys, now and at each change.
    AttachAccess,
    /// From the control socket. The answer is a [`Status`].
    Admin {
        /// Names the answer.
        query: QueryId,
        /// Changes of the rules. They apply to the stored rules, which a user may have edited.
        changes: Vec<Change>,
        /// Whether the usage is to be stored before the answer.
        saves_usage: bool,
    },
    /// From the store: the answer to a load.
    Loaded(Box<Loaded>),
    /// From the store: the answer to a save.
    Saved(Box<Saved>),
    /// From the idle probe.
    Sample(Sample),
    /// From the node, which stops: store everything now.
    Flush,
    /// From a gossip store that has any: the records behind network-wide limits.
    Records(Box<Records>),
    /// From the observer, which the lender follows once a network has a limit.
    Network(Box<NetworkView>),
    /// From the waker: tell it its switch, now and at each change.
    AttachWaker,
    /// From the locator: the same.
    AttachLocator,
}

impl Input {
    /// Its delivery class.
    #[must_use]
    pub const fn class(&self) -> Class {
        match self {
            Self::Models(_) => Class::Coalesce(Coalesce::Models),
            Self::Admit(_)
            | Self::Report(_)
            | Self::Close(_)
            | Self::Attach(_)
            | Self::AttachSplitter
            | Self::AttachStageHost
            | Self::AttachAccess
            | Self::AttachWaker
            | Self::AttachLocator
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

/// Whether some work may begin.
pub type Verdict = Result<(), Box<Denial>>;

/// Work that is counted, named by where it entered the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Work {
    /// A member's job.
    Job(StreamId),
    /// A client's request.
    Request(RequestId),
    /// The stages of members' models. They are only reported: lending memory is their admission.
    Stages,
}

/// Work that wants to begin.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Admit {
    /// Which work.
    pub work: Work,
    /// Who pays for it.
    pub account: Account,
    /// The network in which a member has asked.
    pub network: Option<NetworkId>,
    /// Its model, if `demand` is not bounded by that model's context yet.
    pub model: Option<ModelId>,
    /// The most that it can take.
    pub demand: Demand,
    /// Whether it waits while other work of its account has reserved the rest of a limit.
    pub may_wait: bool,
    /// The answer of a member's job. Another computer may have counted it already.
    pub answer: Option<AnswerId>,
}

/// Identifies an answer at each computer that works on it. It reveals nothing of the text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AnswerId(pub u64);

/// How far a member's answer is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Milestone {
    /// This computer has accepted it.
    Begun(AnswerId),
    /// This computer has written its last token.
    Finished(AnswerId),
}

/// A batch of usage. It names its account, so a lender that has restarted still counts it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// Which work.
    pub work: Work,
    /// Who pays for it.
    pub account: Account,
    /// The network in which a member has asked.
    pub network: Option<NetworkId>,
    /// Its model.
    pub model: ModelId,
    /// The other computer: the one that sent a job, or the one that serves a request.
    pub node: NodeId,
    /// The first report counts the request itself.
    pub used: Used,
    /// Whether the work has ended.
    pub is_last: bool,
    /// Set in the first report about a member's answer, and in the one that completes it.
    pub milestone: Option<Milestone>,
    /// Whether the work embeds a passage for a question.
    pub is_passage: bool,
}

/// Records of the kinds `Limit` and `Usage`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Records {
    /// Their network.
    pub network: NetworkId,
    /// This node.
    pub me: NodeId,
    /// Whether these replace all earlier ones. Otherwise they are the ones that have changed.
    pub is_all: bool,
    /// Each register with its value; `None` where it is gone.
    pub values: Vec<(Register, Option<Bytes>)>,
}

/// The kind, the author and the id of a record.
pub type Register = (Kind, NodeId, Label<NAME_BYTES_MAX>);

/// The limits that hold for a whole network, and how much of them is used.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NetworkLimits {
    /// For each person who has no other.
    pub everybody: Limit,
    /// By names in lower case.
    pub persons: BTreeMap<Name, Limit>,
    /// What all computers together have served each person with a limit today.
    pub used: BTreeMap<Name, Used>,
    /// When an owner last changed a limit.
    pub chosen: Wall,
}

/// What the lender knows of a model.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Model {
    /// Which model.
    pub id: ModelId,
    /// Its name in the usage.
    pub name: String,
    /// Its longest context, which bounds an answer without `max_tokens`.
    pub context: u32,
}

/// The rules in force.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// The rules.
    pub rules: Rules,
    /// Whether they are not stored yet, so that a restart of the node would undo a change.
    pub is_unsaved: bool,
    /// Whether `when_idle` lends nothing because the idle time cannot be measured.
    pub is_idle_unknown: bool,
    /// The networks that have network-wide limits.
    pub networks: Vec<(NetworkId, NetworkLimits)>,
}

/// The rules of a running node, and what follows from them now. The control socket sends it as
/// JSON.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct RulesInForce {
    /// The rules.
    pub rules: Rules,
    /// Whether they could not be stored yet, so that a restart would undo a change.
    pub is_unsaved: bool,
    /// Whether `when-idle` lends nothing because the idle time cannot be measured.
    pub is_idle_unknown: bool,
    /// A sentence for each name in `with`: whom it stands for, or why for nobody.
    pub helpers: Vec<String>,
    /// The networks that have network-wide limits.
    pub networks: Vec<(NetworkId, NetworkLimits)>,
}

impl RulesInForce {
    /// Joins the answers of the lender and the splitter.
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
