//! What can be expected.

use super::fault::Actor;
use crate::scenario::values::{Nodes, Span, Who};
use crate::{About, Mode};
use serde::{Deserialize, Serialize};

/// What can be expected: `that = { answered = "a" }`,
/// `that = { jobs = { node = 0, at_most = 16 } }`, `that = "connected"`. A text alone, or in `of`,
/// names requests. A number that is counted must lie between `at_least` and `at_most`; without
/// `at_most` it has no upper bound.
///
/// Every scenario also expects that each request ends exactly once within `limit` (or before nodes
/// must recover, which end theirs), that its client's text is the beginning of an uninterrupted
/// run's text, that an error names no defect of the node unless a mailbox had no room for text, and
/// that no actor crashes unless a fault kills it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Expectation {
    /// The text is that of an uninterrupted run, to the last byte.
    Answered(String),
    /// The request ends with this error.
    Failed(FailedWith),
    /// No wait is longer: from the request to the first piece of text, between two pieces, or from
    /// the last piece to the end.
    Pause(AtMost),
    /// No wait between two pieces of text is longer.
    Gap(AtMost),
    /// The time from the request to the first piece of text.
    First(AtMost),
    /// The time from the request to the end.
    Took(AtMost),
    /// The provider that began to serve the request.
    ServedBy { of: String, node: Who },
    /// Each client has the whole text, or an error that names the reason.
    EndsCleanly(String),
    /// How many of the requests a node began to answer.
    Serves(Serves),
    /// How many providers each answer has.
    Providers(CountOf),
    /// How many questions went to another node than the one before in their conversation.
    Moved(CountOf),
    /// These nodes have active sessions with each other.
    Active(Nodes),
    /// Sessions connect all nodes that are up, directly or through others.
    Connected,
    /// Active sessions of a node.
    Sessions(NumberAt),
    /// No session between these two groups is active.
    Apart { between: Vec<Who>, and: Vec<Who> },
    /// A node that becomes active with a peer was admitted by it within the second before. Only
    /// with `always = true`.
    Admitted,
    /// Between each two of these nodes is exactly one connection, and both agree which one.
    OneLink(Nodes),
    /// How two nodes are really connected, or what prevents a connection.
    Path { from: usize, to: usize, is: PathIs },
    /// Why the node's last dial to another failed, as the node was told.
    DialFailed {
        from: usize,
        to: usize,
        with: DialErrorKind,
    },
    /// The node shows users, as in `mesh-node status`, that it dialled the member `of` in vain, and
    /// why the last dial failed.
    Unreached {
        node: usize,
        of: usize,
        with: DialErrorKind,
    },
    /// Jobs that the engines of a node hold.
    Jobs(NumberAt),
    /// Bytes of an answer that wait for its client, at the client's node.
    Unread { of: String, at_most: u64 },
    /// Bytes that wait in the transport of a node because peers do not read.
    Unsent(NumberAt),
    /// Messages that wait on a node, in all mailboxes together.
    Waiting(NumberAt),
    /// Tokens that all engines have drawn.
    Drawn(Number),
    /// Packets of the whole run.
    Packets(Number),
    /// Bytes that all nodes have sent since the last fault, or since the world began.
    Bytes(Number),
    /// Bytes sent since the last fault by the node that sent most.
    MostBytes(Number),
    /// Dials that a node has begun.
    Dials(NumberAt),
    /// Jobs that wait for a slot of a node.
    Queued(NumberAt),
    /// How often a node has refused a job that came by a stream, for this reason.
    Refusals(Refusals),
    /// How often a node's session with another has ended, with this text in the reason.
    Ended(EndedWith),
    /// The models that a client of a node sees.
    Models { node: Who, are: Vec<String> },
    /// The models of a node's library, sorted: each path, followed by `served`, `unchecked`,
    /// `offered`, `unloaded` or `failed`.
    Library { node: Who, has: Vec<String> },
    /// The names of the models that a `scheduled` node has in working processes, sorted.
    InMemory { node: Who, has: Vec<String> },
    /// The chats on a node's disk, sorted. Each is its messages with spaces between them.
    Chats { node: Who, has: Vec<String> },
    /// The names of the files that a node has received, sorted.
    Received { node: Who, has: Vec<String> },
    /// The downloaded files of a node: each name, followed by `whole`, `begun` or `wrong`. Those
    /// that only members have given begin with `copy of`, and come first.
    Downloaded { node: Who, has: Vec<String> },
    /// Mebibytes that the hub has sent to a node, rounded up.
    FromHub(NumberAt),
    /// Gibibytes that the stages of members take on a node, rounded up.
    Lent(NumberAt),
    /// The stages on a node's disk, whole or not.
    Stages(NumberAt),
    /// An actor is alive.
    Alive { node: Who, actor: Actor },
    /// These nodes hold the same records.
    Agree(Nodes),
    /// Registers that a node holds, deleted ones included.
    Records(NumberAt),
    /// What a node's disk holds of a record of the node `of`.
    Record(RecordIs),
    /// A figure of a node's gossip store, as a console shows it.
    RecordFigure(FigureAt),
    /// Every record of a node that others hold is on its own disk, in the same or a newer version.
    Durable(Who),
    /// What a tool may do at a node, by the records of all members on that node's disk.
    Permission { node: Who, tool: String, is: Mode },
    /// The text of a prompt at a node. Without `is`, the node shows no such prompt.
    Prompt {
        node: Who,
        prompt: String,
        is: Option<String>,
    },
    /// How often users at a node got an answer with this text.
    Told(Told),
    /// An actor has failed so often that it is retried once a minute, and users see why.
    Parked { node: Who, actor: Actor },
    /// The program version of the node `of`, as a node shows it to users.
    Version { node: usize, of: usize, is: String },
    /// No packet was ever sent from one of these groups to the other.
    Silent { between: Vec<Who>, and: Vec<Who> },
    /// All faults of these nodes end, and no path connects them with the other nodes any more. Then
    /// their sessions, lists of models and records must agree, their clients are answered, and
    /// nothing is left of requests that are over. The run ends with this expectation, after all
    /// others of its moment: if it has a moment, the others need one too. It takes one network
    /// without `controllers`, and a file without `hosts`. No node recovers from what users want:
    /// `unload`, `relay_refuses`, `accepting`, `share`, tickets that expire.
    Recovers(Nodes),
    /// The mesh comes to rest, and then agrees with the [reference
    /// model](../internals/checks.md#the-reference-model). Each error since the last such moment
    /// needs a cause. This takes time, so later items happen later. It takes one network in which
    /// all nodes can reach each other unless they are cut, and disks and engines that work again.
    Settles,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct FailedWith {
    pub(crate) of: String,
    pub(crate) with: FailureKind,
    /// A busy error must name a time to retry after, and at most this one.
    pub(crate) retry_at_most: Option<Span>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Serves {
    pub(crate) node: Who,
    pub(crate) of: String,
    #[serde(default)]
    pub(crate) at_least: u64,
    #[serde(default = "any", skip_serializing_if = "is_any")]
    pub(crate) at_most: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct CountOf {
    pub(crate) of: String,
    #[serde(default)]
    pub(crate) at_least: u64,
    #[serde(default = "any", skip_serializing_if = "is_any")]
    pub(crate) at_most: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Refusals {
    pub(crate) node: Who,
    pub(crate) with: RefusalKind,
    #[serde(default)]
    pub(crate) at_least: u64,
    #[serde(default = "any", skip_serializing_if = "is_any")]
    pub(crate) at_most: u64,
}

/// A session's two ends, a part of the reason for its end, and how often.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct EndedWith {
    pub(crate) node: usize,
    pub(crate) with: usize,
    pub(crate) saying: String,
    #[serde(default)]
    pub(crate) at_least: u64,
    #[serde(default = "any", skip_serializing_if = "is_any")]
    pub(crate) at_most: u64,
}

/// A node, whose session or prompt, and its value. None if there is no record.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RecordIs {
    pub(crate) node: Who,
    pub(crate) of: usize,
    pub(crate) about: About,
    #[serde(default)]
    pub(crate) id: u64,
    /// The value. Without it the disk holds nothing, or a deletion.
    pub(crate) is: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct FigureAt {
    pub(crate) node: Who,
    /// One of `"records"`, `"taken"`, `"known already"`, `"refused"` and `"dropped"`.
    pub(crate) figure: String,
    #[serde(default)]
    pub(crate) at_least: u64,
    #[serde(default = "any", skip_serializing_if = "is_any")]
    pub(crate) at_most: u64,
}

/// A node, a part of the answers that users got there, and how often.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Told {
    pub(crate) node: Who,
    pub(crate) saying: String,
    #[serde(default)]
    pub(crate) at_least: u64,
    #[serde(default = "any", skip_serializing_if = "is_any")]
    pub(crate) at_most: u64,
}

const fn any() -> u64 {
    u64::MAX
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes it so")]
const fn is_any(number: &u64) -> bool {
    *number == any()
}

/// Why a provider refuses a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[doc(alias = "refusal")]
pub(crate) enum RefusalKind {
    /// The worker is full.
    Busy,
    /// The node does not serve the model.
    NoModel,
    /// Prompt and answer do not fit the model's context.
    ContextExceeded,
    /// The prompt has other tokens here than at the first provider.
    PromptMismatch,
    /// The engine cannot do what the job asks for.
    Unsupported,
    /// The sender is not an admitted member.
    NotAdmitted,
    /// The engine failed or restarted during the job.
    EngineFailed,
    /// The sender read nothing for too long.
    TooSlow,
    /// The node is leaving.
    Draining,
}

/// The error with which a request ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[doc(alias = "failure")]
pub(crate) enum FailureKind {
    /// No connected node serves the model.
    UnknownModel,
    /// The node is not a member of the model's network any more.
    NotMember,
    /// Prompt and answer do not fit the model's context.
    ContextExceeded,
    /// Every provider is full.
    Busy,
    /// The person has reached a daily limit at every provider.
    Limited,
    /// The engine cannot do what the request asks for.
    Unsupported,
    /// Providers failed, and no other one is tried.
    ProvidersLost,
    /// No token came in time.
    DeadlineExceeded,
    /// The computer that has the model did not wake.
    NotWoken,
    /// The node has a defect.
    Internal,
    /// The request's actor died.
    Broken,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct AtMost {
    pub(crate) of: String,
    pub(crate) at_most: Span,
}

/// How two nodes are connected, or what prevented the last dial.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[doc(alias = "connection")]
pub(crate) enum PathIs {
    /// They are connected directly.
    Direct,
    /// They are connected through the relay.
    Relayed,
    /// Another node has the address that was dialled.
    SomebodyElse,
    /// No node has the address, or it cannot be reached from there.
    Unroutable,
    /// The box does not return packets from inside to its own outside address.
    NoHairpin,
    /// The box has no such mapping, or the node inside has not sent to this sender.
    Filtered,
    /// A firewall blocks all UDP.
    UdpBlocked,
}

/// Why a dial failed, as far as a node can tell.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[doc(alias = "dial_error")]
pub(crate) enum DialErrorKind {
    /// No node answered.
    TimedOut,
    /// Another node answered.
    WrongPeer,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct NumberAt {
    pub(crate) node: Who,
    #[serde(default)]
    pub(crate) at_least: u64,
    pub(crate) at_most: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Number {
    #[serde(default)]
    pub(crate) at_least: u64,
    pub(crate) at_most: u64,
}
