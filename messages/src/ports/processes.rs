//! A device's engine processes, one per loaded model. The scheduler makes the decisions, and the
//! engine driver starts, feeds and stops the processes.

use super::engine;
use crate::limits::REASON_BYTES_MAX;
use crate::memory::{Budget, Footprint};
use crate::unserved::Unserved;
use crate::{Compute, Job, JobId, Label, Micros, ModelAdvert, ModelId, NetworkId, NodeId, Token};
use serde::{Deserialize, Serialize};

/// A command from the scheduler.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Command {
    /// Stop all processes. Once their memory is freed, send the plan, and resend it on each change.
    Attach(Token),
    /// Start a model's process. Its last report is `Exited`.
    Start(Box<Start>),
    /// Forward this input to a model's process.
    Feed(ModelId, Feed),
    /// The response to [`Report::Paused`].
    Resume(ModelId),
    /// Stop a process after it has saved its conversations.
    Stop(ModelId),
    /// Kill a process immediately. It exits as [`Cause::Faulty`] with this reason.
    Kill(ModelId, String),
    /// Fail with this reason, so that the supervisor applies its backoff and restart budget.
    Restart(String),
    /// The device's job count, so that the idle probe does not mistake jobs for owner activity.
    Jobs(usize),
    /// Send a plan whose [`Changes`] include this order.
    Plan(crate::scheduler::Order),
}

/// Parameters for starting a process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Start {
    pub model: ModelId,
    /// The models that share the memory, including this one.
    pub together: Vec<ModelId>,
    /// The memory used by each running process, in bytes.
    pub taken: Vec<u64>,
    /// Whether the process may load a draft model or an MTP head.
    pub may_draft: bool,
    /// Set if the model has failed on the GPUs, and runs on the processor. The driver stores a
    /// lasting fault, and otherwise forgets the stored one.
    pub gpu_fault: Option<GpuFault>,
    /// Whether a missing or changed file makes the model [`Cause::Unservable`].
    pub checks_files: bool,
}

/// A failure of a process that its GPUs may have caused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GpuFault {
    pub why: Label<REASON_BYTES_MAX>,
    /// False if sleep or a lack of memory would explain it.
    pub is_lasting: bool,
}

/// Input for a process.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Feed {
    /// As [`engine::Command::Begin`].
    Begin(Box<Job>),
    /// As [`engine::Command::Step`]. With no jobs, it acts as a liveness probe.
    Step(Vec<JobId>),
    /// As [`engine::Command::End`].
    End(JobId),
    /// Whether other models have jobs. If so, the process computes only during its turn.
    Shares(bool),
    /// Grants the process one turn to compute.
    Turn,
    /// As [`engine::Command::Cache`]. The conversation may be on disk even if no process is
    /// running.
    Cache(super::cache::Command),
}

/// An event from the driver.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Event {
    /// The models that the device should serve.
    Plan(Box<DevicePlan>),
    /// A report about a model's process.
    Child(ModelId, Report),
}

/// A device's models and memory budget.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct DevicePlan {
    /// The models, in order of priority for memory.
    pub models: Vec<ModelSpec>,
    /// The name of each configured model that cannot be served, and the reason.
    pub unserved: Vec<(String, String)>,
    pub budget: Budget,
    /// File hashing progress in percent. Nothing is served until it completes.
    pub checking: Option<u64>,
    /// Whether the device's single model is split across helpers.
    pub is_split: bool,
    /// Whether the GPUs have changed since the last plan.
    pub has_new_gpus: bool,
    /// How long a process may stay silent while a response is pending.
    pub silence_max: Micros,
    /// Why no process can be started at all.
    pub obstacle: Option<String>,
}

/// One model in a plan.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ModelSpec {
    pub id: ModelId,
    /// The model's primary name.
    pub name: String,
    /// One advert per name, with the maximum context and the capabilities that the files declare.
    pub adverts: Vec<ModelAdvert>,
    /// Notes appended to the model's status.
    pub remarks: Vec<String>,
    pub footprint: Footprint,
    /// The context length if this is the only model on the device.
    pub context_alone: u32,
    /// When to load the model.
    pub policy: Policy,
    /// Whether this is a download that nobody has loaded. No memory is reserved for such models.
    pub is_on_demand: bool,
    /// Any problem with the files, which are checked when the model is added, changed or requested.
    pub file_error: Option<String>,
    /// The stored fault of the device's GPUs with this model.
    pub gpu_fault: Option<GpuFault>,
    /// The idle timeout after the last request, or `None` to stay loaded.
    pub keep_loaded: Option<Micros>,
    /// Changes since the last plan.
    pub changes: Changes,
}

/// When a model is loaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Policy {
    /// Immediately, if it fits.
    Eager,
    /// On the first request.
    OnDemand,
    /// Never on demand: the download is larger than the device's total memory.
    TooLarge,
    /// Never: the user has unloaded it.
    Unloaded,
}

/// Changes to a model between two plans.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changes {
    /// The model's files have changed.
    pub files: bool,
    pub projector: bool,
    /// The user has requested a load.
    pub load: bool,
    /// A client has set `keep_alive`. Zero applies once, at the next idle moment.
    pub keep_alive: Option<Micros>,
}

/// A report from or about a process.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Report {
    /// The process has started, and must signal liveness until it has loaded.
    Spawned,
    /// Load progress, in thousandths.
    Loading(u16),
    /// The process has computed a token. A split model repeats this when its helpers change.
    Loaded(Box<Loaded>),
    /// An event for the worker. The process is untrusted, so it may be any event.
    Job(engine::Event),
    /// The process has work to do.
    WantsTurn,
    /// The process has finished its turn.
    TurnOver,
    /// A liveness signal while the process writes a conversation to disk.
    Alive,
    /// Backpressure: the driver reads no more frames from the process until `Resume`.
    Paused,
    /// Only this network may use the split model.
    Network(NetworkId),
    /// The split model has a plan, described by this text.
    Planned(String),
    /// The split model has no helper, for this reason.
    NoHelper(Unserved),
    /// The process has exited and its memory is freed.
    Exited(Box<Exit>),
}

/// A loaded model.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loaded {
    /// An upper bound on the process's use of device memory.
    pub bytes: u64,
    /// The context length per request, including the answer.
    pub context: u32,
    pub compute: Compute,
    /// Whether the vision projector is loaded.
    pub sees: bool,
    /// Whether the speaker diarisation model is loaded.
    pub diarizes: bool,
    /// Memory use shown to users, in bytes: total and on GPUs.
    pub shown_bytes: (u64, u64),
    /// The computers that host some of the layers.
    pub helpers: Vec<NodeId>,
    /// Where the model runs, as shown to users.
    pub place: String,
    /// Whether the context length or the number of GPU layers is limited.
    pub is_restricted: bool,
    /// Whether memory is the cause, and no setting.
    pub lacks_memory: bool,
}

/// Details of a process exit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exit {
    /// The cause, which determines the scheduler's response.
    pub cause: Cause,
    /// The reason given to clients with jobs in the process.
    pub why: String,
    /// The reason plus advice, shown to the owner if the model fails to load.
    pub advice: String,
    /// Whether the process had a draft model or an MTP head.
    pub had_draft: bool,
    pub gpu_fault: Option<GpuFault>,
}

/// Why a process exited.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    /// It was stopped on request.
    Stopped,
    /// llama.cpp returned an error for the model.
    Refused,
    /// The model cannot be served: its file has changed, or it cannot be split.
    Unservable,
    /// The sandbox failed to start or blocked a system call.
    Sandbox,
    /// It was killed externally, usually by the OS for lack of memory.
    Killed,
    Crashed,
    /// It hung or violated the protocol.
    Faulty,
    HelpersLost,
    /// The splitter gave up without finding a plan.
    NoPlan,
}
