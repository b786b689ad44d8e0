//! The processes of a device, one for each model in memory. The scheduler decides, and the engine's
//! driver starts, feeds and ends them.

use super::engine;
use crate::memory::{Budget, Footprint};
use crate::{Compute, Job, JobId, Micros, ModelAdvert, ModelId, NetworkId, NodeId, Token};
use serde::{Deserialize, Serialize};

/// A command of the scheduler.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Command {
    /// End all processes. Once their memory is free, send the plan, and again at each change.
    Attach(Token),
    /// Start a model's process. Its last report is `Exited`.
    Start(Box<Start>),
    /// Pass this to a model's process.
    Feed(ModelId, Feed),
    /// The answer to [`Report::Paused`].
    Resume(ModelId),
    /// Let a process save its conversations, and end it.
    Stop(ModelId),
    /// End a process at once. It exits as [`Cause::Faulty`], with this reason.
    Kill(ModelId, String),
    /// Fail for this reason, so that the supervisor paces and counts the restarts.
    Restart(String),
    /// The device has so many jobs. The idle probe must not mistake them for the owner's work.
    Jobs(usize),
    /// Send a plan whose [`Changes`] include this order.
    Plan(crate::scheduler::Order),
}

/// How a process is started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Start {
    /// Its model.
    pub model: ModelId,
    /// The models that divide the memory, this one included.
    pub together: Vec<ModelId>,
    /// The bytes that each running process has taken.
    pub taken: Vec<u64>,
    /// Whether it may load a draft model or an MTP head.
    pub may_draft: bool,
    /// Whether a missing or changed file makes the model [`Cause::Unservable`].
    pub checks_files: bool,
}

/// Input for a process.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Feed {
    /// As [`engine::Command::Begin`].
    Begin(Box<Job>),
    /// As [`engine::Command::Step`]. Without jobs it only asks for a sign of life.
    Step(Vec<JobId>),
    /// As [`engine::Command::End`].
    End(JobId),
    /// Whether other models have jobs. If so, it computes only when it has the turn.
    Shares(bool),
    /// It may run one computation.
    Turn,
    /// As [`engine::Command::Cache`]. Without a process, the disk may still have the conversation.
    Cache(super::cache::Command),
}

/// An event of the driver.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Event {
    /// What the device is to serve.
    Plan(Box<Plan>),
    /// News of a model's process.
    Child(ModelId, Report),
}

/// The models of a device, and its memory.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Plan {
    /// In the order in which they get memory.
    pub models: Vec<ModelSpec>,
    /// The name of each configured model that cannot be served, and the reason.
    pub unserved: Vec<(String, String)>,
    /// The memory.
    pub budget: Budget,
    /// The percentage of the files that is digested. Nothing is served until that has ended.
    pub checking: Option<u64>,
    /// Whether helpers compute a part of its one model.
    pub is_split: bool,
    /// Whether its GPUs differ from those of the last plan.
    pub has_new_gpus: bool,
    /// How long a process may owe an answer without a sign of life.
    pub silence_max: Micros,
    /// Why no process can be started at all.
    pub obstacle: Option<String>,
}

/// One model of a plan.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ModelSpec {
    /// Its id.
    pub id: ModelId,
    /// Its first name.
    pub name: String,
    /// One for each name, with its longest context and all that its files promise.
    pub adverts: Vec<ModelAdvert>,
    /// What the status adds to its state.
    pub remarks: Vec<String>,
    /// What it needs.
    pub footprint: Footprint,
    /// Its context if it has the device to itself.
    pub context_alone: u32,
    /// When it is loaded.
    pub policy: Policy,
    /// Whether it is a download that nobody has loaded. Memory is not kept free for those.
    pub is_on_demand: bool,
    /// What is wrong with its files. They are checked when it is new, changed or asked for.
    pub file_error: Option<String>,
    /// How long it stays in memory after its last request; `None` if it stays for good.
    pub keep_loaded: Option<Micros>,
    /// What has happened to it since the last plan.
    pub changes: Changes,
}

/// When a model is loaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Policy {
    /// At once, if it has room.
    Eager,
    /// At its first request.
    OnDemand,
    /// Not for a request: it is a download that exceeds the whole memory.
    TooLarge,
    /// Never: its user has unloaded it.
    Unloaded,
}

/// What has happened to a model between two plans.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changes {
    /// It is read from other files.
    pub files: bool,
    /// It has another projector.
    pub projector: bool,
    /// Its user has asked to load it.
    pub load: bool,
    /// A client has set `keep_alive`. Zero applies once, at the next idle moment.
    pub keep_alive: Option<Micros>,
}

/// What a process reports, or the driver about it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Report {
    /// It runs, and owes signs of life until it is loaded.
    Spawned,
    /// So many thousandths of its model are in memory.
    Loading(u16),
    /// It has computed a token. A split model repeats this when its helpers change.
    Loaded(Box<Loaded>),
    /// An event for the worker. The process is untrusted, so it may be any event.
    Job(engine::Event),
    /// It has something to compute.
    WantsTurn,
    /// It has used its turn.
    TurnOver,
    /// It is writing a conversation to the disk.
    Alive,
    /// The driver reads no more of its frames until `Resume`, so it cannot flood the scheduler.
    Paused,
    /// Only this network may use the split model.
    Network(NetworkId),
    /// The split model has a plan, which this text describes.
    Planned(String),
    /// The split model has no helper, for this reason.
    NoHelper(String),
    /// It has ended, and its memory is free.
    Exited(Box<Exit>),
}

/// A model in memory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loaded {
    /// The most that its process takes of the device's memory.
    pub bytes: u64,
    /// The tokens of a request with its answer.
    pub context: u32,
    /// What its results depend on.
    pub compute: Compute,
    /// Whether its projector has loaded.
    pub sees: bool,
    /// Whether its speaker model has loaded.
    pub diarizes: bool,
    /// The bytes that users are shown: all, and those on GPUs.
    pub shown_bytes: (u64, u64),
    /// The computers that have some of its layers.
    pub helpers: Vec<NodeId>,
    /// Where it runs, for users.
    pub place: String,
    /// Whether memory limits its context or its layers on the GPU.
    pub is_restricted: bool,
}

/// How a process has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exit {
    /// What the scheduler decides by.
    pub cause: Cause,
    /// The reason, for the clients of its jobs.
    pub why: String,
    /// The reason with advice, for the owner of a model that does not load.
    pub advice: String,
    /// Whether it was given a draft model or an MTP head.
    pub had_draft: bool,
}

/// Why a process has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    /// It was told to stop.
    Stopped,
    /// llama.cpp returned an error for its model.
    Refused,
    /// No process can serve the model: its file has changed, or it cannot be split.
    Unservable,
    /// Its sandbox could not be set up, or blocked a system call.
    Sandbox,
    /// Something else killed it: usually the system, for lack of memory.
    Killed,
    /// It aborted, or exited by itself.
    Crashed,
    /// It hung, or broke the protocol.
    Faulty,
    /// Its helpers are gone.
    HelpersLost,
    /// The splitter gave up before it had a plan.
    NoPlan,
}
