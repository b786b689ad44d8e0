//! What clients tell [`Turns`](crate::Turns) and a [`Turn`](crate::Turn).

use actor::{Audience, NodeId};
use serde::{Deserialize, Serialize};

/// Names a running turn. Its client draws it.
pub type TurnId = u64;
/// The digest of a browser's secret.
pub type Browser = [u8; 16];

/// What the parent is told.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// Start a turn.
    Begin(Box<Question>),
    /// Which turns of this browser are running?
    List(Browser),
    /// The user has unlinked this computer. The node's own id means all others.
    Unlinked(NodeId),
    /// From a turn: somebody else's computer has seen this conversation, private or not.
    Exposed(u64, bool),
    /// From a turn: it has ended, but neither its chat nor its draft has room for its answer.
    Unsaved(TurnId),
    /// From a turn: a deletion has moved its question to this chat.
    Moved(TurnId, u64),
    /// From a turn: it has ended, and whether its answer is only in its draft.
    Finished(TurnId, bool),
}

/// The parent's reply.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// Whether the turn runs.
    Begun(Result<(), Refusal>),
    /// Each turn with its stored chat.
    Running(Vec<(TurnId, Option<u64>)>),
    /// All turns have been told.
    Told,
}

/// Why a turn does not begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Refusal {
    /// A driver is not running yet.
    Starting,
    /// The chat is being answered.
    Running,
    /// Its last answer waits for room on the disk.
    Unsaved,
    /// There are too many turns or servers.
    Full,
}

/// What a turn begins with. The texts are too large for a message, so the drivers read them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Question {
    /// The turn.
    pub id: TurnId,
    /// Who may watch it.
    pub browser: Browser,
    /// Whether that is the node's own user.
    pub is_owner: bool,
    /// Its stored chat. Without one, it ends when its first watcher leaves.
    pub chat: Option<u64>,
    /// Names its conversation, stored or not.
    pub conversation: u64,
    /// The model's name.
    pub model: String,
    /// Where it may run.
    pub place: Place,
    /// What its client's headers allow.
    pub audience: Audience,
    /// The tools that its user has turned on.
    pub tools: Option<Selection>,
}

/// Where a chat runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Place {
    /// On any computer.
    #[default]
    Any,
    /// On the user's own ones.
    Mine,
    /// On this one.
    Only(NodeId),
}

/// The tools that a user has turned on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Selection {
    /// The node's own.
    pub built_in: Vec<String>,
    /// MCP servers.
    pub servers: Vec<String>,
    /// A shared prompt's selection among them, by the name of a tool or a server.
    pub only: Option<Vec<String>>,
    /// Single tools of the servers that are off, each as `SERVER/TOOL`.
    pub off: Vec<String>,
}

/// What a turn is told or asked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Give the journal from this byte on.
    Read(u64),
    /// The same for a watcher, once there is more. The client that began the turn is watcher 0.
    Follow(u64, u64),
    /// That watcher has left.
    Leave(u64),
    /// The user has pressed Stop.
    Stop,
    /// What would "Always" cover for the call that this step has proposed?
    Proposed(u32),
    /// Whether the user approves that call.
    Approve(u32, bool),
    /// From now on it may run only there. A wider choice applies to the next turn.
    Narrow(Place),
    /// As [`Message::Unlinked`].
    Unlinked(NodeId),
    /// From now on only these tools and servers are on.
    Keep(Vec<String>),
    /// From now on these single tools are off too.
    TurnOff(Vec<String>),
}

/// A turn's reply.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// A part of the journal, and whether more follows already. It may end within a line.
    Lines(String, bool),
    /// The digest of a proposed call.
    Digest(String),
    /// Whether the request has applied.
    Done(bool),
}
